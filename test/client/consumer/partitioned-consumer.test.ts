/** A consumer is partitioned from the broker, and its queues are reassigned in the meantime. */
import { expect, test } from 'vitest'
import { PushConsumer } from '../../../src/client/consumer/push-consumer.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { nodeSockets, type Sockets, type StreamSocket } from '../../../src/net/sockets.ts'
import { opened } from '../../support/open.ts'
import { clusterWithTopic } from '../../support/sending.ts'
import { until } from '../../support/until.ts'

/** Sockets for one client that can be partitioned and healed. */
function partitionableSockets(): { readonly sockets: Sockets; partition(): void; heal(): void } {
  const open = new Set<StreamSocket>()
  let isDisconnected = false
  const nowhere = { host: '127.0.0.1', port: 1 }
  return {
    sockets: {
      listen: (deps) => nodeSockets.listen(deps),
      connect(endpoint, connected) {
        const socket = nodeSockets.connect(isDisconnected ? nowhere : endpoint, connected)
        open.add(socket)
        return socket
      },
    },
    partition() {
      isDisconnected = true
      for (const socket of open) socket.destroy()
    },
    heal() {
      isDisconnected = false
    },
  }
}

test.each([
  ['', false],
  [', even with a commit in flight', true],
])('a reconnecting consumer does not rewind the group’s offset%s', async (_, isCommitInFlight) => {
  const fake = await clusterWithTopic()
  fake.createTopic('Q', 1)
  for (let n = 0; n < 10; n++) fake.put('Q', 0, `${n}`)
  // Preset the offset, so that members do not commit an initial one.
  fake.offsets.set('G Q 0', 0)
  const commits: number[] = []
  fake.fault = ({ code, fields }) => {
    const isOurs = code === RequestCode.UPDATE_CONSUMER_OFFSET && fields.get('topic') === 'Q'
    if (!isOurs) return undefined
    commits.push(Number(fields.get('commitOffset')))
    return isCommitInFlight && commits.at(-1) === 5 && commits.indexOf(5) === commits.length - 1 ? 'silence' : undefined
  }
  const options = {
    namesrv: fake.namesrv,
    group: 'G',
    from: 'first',
    commitIntervalMs: 50,
    closeTimeoutMs: 100,
  } as const
  const network = partitionableSockets()
  const isBack = Promise.withResolvers<void>()
  const first = opened(new PushConsumer({ ...options, sockets: network.sockets, concurrency: 2 }).subscribe('Q'))
  await first.run(async (message) => {
    const body = message.body.toString()
    if (body === '5') await isBack.promise
    if (body === '6') await new Promise(() => undefined)
  })
  await until('offset 5 is committed', () => commits.at(-1) === 5)
  network.partition()
  // A heartbeat that was sent just before the partition would register the client again.
  await until('the broker has read everything from the first consumer', () => fake.connections().length === 0)
  fake.clients.delete(first.clientId)
  const second = opened(new PushConsumer(options).subscribe('Q'))
  await second.run(() => undefined)
  await until('the second consumer has caught up', () => fake.committed('G', 'Q', 0) === 10)
  isBack.resolve()
  network.heal()
  await until('the first consumer has reconnected', () => fake.clients.has(first.clientId))
  fake.put('Q', 0, 'new')
  await until('the new message is consumed', () => fake.committed('G', 'Q', 0) === 11)
  expect(commits).toEqual(commits.toSorted((a, b) => a - b))
})
