/** A consumer that its brokers lose sight of for a while: others have its queues meanwhile, and it does not know. */
import { expect, test } from 'vitest'
import { PushConsumer } from '../../../src/client/consumer/push-consumer.ts'
import { deferred } from '../../../src/lib/deferred.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { nodeSockets, type Sockets, type StreamSocket } from '../../../src/net/sockets.ts'
import { opened } from '../../support/open.ts'
import { clusterWithTopic } from '../../support/sending.ts'
import { until } from '../../support/until.ts'

/** A network that one client alone is on. */
function cable(): { readonly sockets: Sockets; cut(): void; mend(): void } {
  const open = new Set<StreamSocket>()
  let isCut = false
  const nowhere = { host: '127.0.0.1', port: 1 }
  return {
    sockets: {
      listen: (deps) => nodeSockets.listen(deps),
      connect(place, connected) {
        const socket = nodeSockets.connect(isCut ? nowhere : place, connected)
        open.add(socket)
        return socket
      },
    },
    cut() {
      isCut = true
      for (const socket of open) socket.destroy()
    },
    mend() {
      isCut = false
    },
  }
}

test.each([
  ['', false],
  [', nor by a commit that was on its way', true],
])('a consumer that comes back does not take its group back to where it was itself%s', async (_, isOnItsWay) => {
  const fake = await clusterWithTopic()
  fake.createTopic('Q', 1)
  for (let n = 0; n < 10; n++) fake.put('Q', 0, `${n}`)
  // Where a group begins that has no place yet each member may store, too.
  fake.offsets.set('G Q 0', 0)
  const commits: number[] = []
  fake.fault = ({ code, fields }) => {
    const isOurs = code === RequestCode.UPDATE_CONSUMER_OFFSET && fields.get('topic') === 'Q'
    if (!isOurs) return undefined
    commits.push(Number(fields.get('commitOffset')))
    return isOnItsWay && commits.at(-1) === 5 && commits.indexOf(5) === commits.length - 1 ? 'silence' : undefined
  }
  const options = {
    namesrv: fake.namesrv,
    group: 'G',
    from: 'first',
    commitIntervalMs: 50,
    closeTimeoutMs: 100,
  } as const
  const line = cable()
  const isBack = deferred<void>()
  const first = opened(new PushConsumer({ ...options, sockets: line.sockets, concurrency: 2 }).subscribe('Q'))
  await first.run(async (message) => {
    const body = message.body.toString()
    if (body === '5') await isBack.promise
    if (body === '6') await new Promise(() => undefined)
  })
  await until('it is at the sixth', () => commits.at(-1) === 5)
  line.cut()
  fake.clients.delete(first.clientId)
  const second = opened(new PushConsumer(options).subscribe('Q'))
  await second.run(() => undefined)
  await until('the other one is through', () => fake.committed('G', 'Q', 0) === 10)
  isBack.resolve()
  line.mend()
  await until('it is back', () => fake.clients.has(first.clientId))
  fake.put('Q', 0, 'new')
  await until('the new message is consumed', () => fake.committed('G', 'Q', 0) === 11)
  expect(commits).toEqual(commits.toSorted((a, b) => a - b))
})
