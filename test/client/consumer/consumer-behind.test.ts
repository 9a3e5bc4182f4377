import { expect, test } from 'vitest'
import { PushConsumer } from '../../../src/client/consumer/push-consumer.ts'
import { nodeSockets, type Sockets } from '../../../src/net/sockets.ts'
import { opened } from '../../support/open.ts'
import { clusterWithTopic } from '../../support/sending.ts'
import { until } from '../../support/until.ts'

const PULL_BATCH = 4

/** Sockets that keep all that they were given to write. */
function tapped(): { readonly sockets: Sockets; readonly written: () => string } {
  let written = ''
  const connect: Sockets['connect'] = (place, connected) => {
    const socket = nodeSockets.connect(place, connected)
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

async function behindBy(count: number, more: { sockets?: Sockets; maxMessagesPerQueue?: number }) {
  const fake = await clusterWithTopic()
  for (let n = 0; n < count; n++) fake.put('T', 0, `${n}`)
  const options = { namesrv: fake.namesrv, group: 'G', from: 'first', pullBatch: PULL_BATCH } as const
  return opened(new PushConsumer({ ...options, ...more }).subscribe('T'))
}

test('a consumer that is behind has asked for more before it handles what came, and one that is not handles first', async () => {
  const { sockets, written } = tapped()
  const consumer = await behindBy(3 * PULL_BATCH, { sockets })
  const hadAsked: boolean[] = []
  await consumer.run(({ queueOffset }) => {
    if (queueOffset % PULL_BATCH === 0) hadAsked.push(written().includes(`"queueOffset":"${queueOffset + PULL_BATCH}"`))
  })
  await until('the third pull', () => hadAsked.length === 3)
  expect(hadAsked).toEqual([true, true, false])
})

test('a consumer that is behind and has no room to ask for more handles what came all the same', async () => {
  const consumer = await behindBy(3 * PULL_BATCH, { maxMessagesPerQueue: PULL_BATCH })
  const seen: number[] = []
  await consumer.run(({ queueOffset }) => void seen.push(queueOffset))
  await until('all', () => seen.length === 3 * PULL_BATCH)
  expect(seen).toEqual(Array.from({ length: 3 * PULL_BATCH }, (_, n) => n))
})
