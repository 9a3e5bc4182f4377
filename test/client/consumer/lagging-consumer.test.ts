import { expect, test } from 'vitest'
import { PushConsumer } from '../../../src/client/consumer/push-consumer.ts'
import { nodeSockets, type Sockets } from '../../../src/net/sockets.ts'
import { opened } from '../../support/open.ts'
import { clusterWithTopic } from '../../support/sending.ts'
import { until } from '../../support/until.ts'

const PULL_BATCH = 4

/** Sockets that record everything written to them. */
function recordingSockets(): { readonly sockets: Sockets; readonly written: () => string } {
  let written = ''
  const connect: Sockets['connect'] = (endpoint, connected) => {
    const socket = nodeSockets.connect(endpoint, connected)
    const write = socket.write.bind(socket)
    return Object.assign(socket, {
      write(bytes: Buffer) {
        written += bytes.toString('latin1')
        return write(bytes)
      },
    })
  }
  return { sockets: { ...nodeSockets, connect }, written: () => written }
}

async function laggingBy(count: number, more: { sockets?: Sockets; maxMessagesPerQueue?: number }) {
  const fake = await clusterWithTopic()
  for (let n = 0; n < count; n++) fake.put('T', 0, `${n}`)
  const options = { namesrv: fake.namesrv, group: 'G', from: 'first', pullBatch: PULL_BATCH } as const
  return opened(new PushConsumer({ ...options, ...more }).subscribe('T'))
}

test('sends the next pull before dispatching only if the consumer is lagging', async () => {
  const { sockets, written } = recordingSockets()
  const consumer = await laggingBy(3 * PULL_BATCH, { sockets })
  const hadPulled: boolean[] = []
  await consumer.run(({ queueOffset }) => {
    if (queueOffset % PULL_BATCH === 0) {
      hadPulled.push(written().includes(`"queueOffset":"${queueOffset + PULL_BATCH}"`))
    }
  })
  await until('the third pull', () => hadPulled.length === 3)
  expect(hadPulled).toEqual([true, true, false])
})

test('dispatches messages when a lagging consumer’s buffer is full', async () => {
  const consumer = await laggingBy(3 * PULL_BATCH, { maxMessagesPerQueue: PULL_BATCH })
  const seen: number[] = []
  await consumer.run(({ queueOffset }) => void seen.push(queueOffset))
  await until('all', () => seen.length === 3 * PULL_BATCH)
  expect(seen).toEqual(Array.from({ length: 3 * PULL_BATCH }, (_, n) => n))
})
