import { expect, test } from 'vitest'
import { QueueLocks } from '../../../src/client/consumer/queue-locks.ts'
import type { Request } from '../../../src/client/core/broker-client.ts'
import { clientErrors } from '../../../src/client/core/errors.ts'
import type { MessageQueue } from '../../../src/client/core/message-queue.ts'
import { resolveClientOptions } from '../../../src/client/core/options.ts'
import { LockBatchRequestBody, LockBatchResponseBody } from '../../../src/remoting/bodies/queue.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { RemotingCommand } from '../../../src/remoting/command.ts'
import { responseWith } from '../../support/response.ts'
import { ManualClock } from '../../support/manual-clock.ts'

const queue: MessageQueue = { topic: 'T', brokerName: 'a', queueId: 0 }
const other: MessageQueue = { topic: 'T', brokerName: 'a', queueId: 1 }

/** Locks backed by a stub whose behavior is controlled through `broker`. */
function locksAt(clock: ManualClock) {
  const broker = { isDown: false, granted: [queue, other] as readonly MessageQueue[], unlocked: [] as MessageQueue[] }
  const lost: MessageQueue[] = []
  const regained: MessageQueue[] = []
  const invoke = async (_address: string, { code, body }: Request): Promise<RemotingCommand> => {
    if (broker.isDown) throw clientErrors.create('CLIENT_TIMEOUT', 'away')
    const { mqSet } = LockBatchRequestBody.decode(body ?? Buffer.alloc(0))
    if (code === RequestCode.UNLOCK_BATCH_MQ) broker.unlocked.push(...mqSet)
    const lockOKMQSet = broker.granted.filter(({ queueId }) => mqSet.some((requested) => requested.queueId === queueId))
    return responseWith(LockBatchResponseBody.encode({ lockOKMQSet: [...lockOKMQSet] }))
  }
  const locks = new QueueLocks({
    core: {
      options: resolveClientOptions({ namesrv: 'a:1', clock }),
      clientId: 'me',
      closing: new AbortController().signal,
      invoke,
      callLeader: (_at, call) => call('a:2', {}),
    },
    group: 'G',
    timeoutMs: 1_000,
    onLost: (of) => lost.push(of),
    onRegained: (of) => regained.push(of),
  })
  return { locks, broker, lost, regained }
}

test('a lock is valid for 30 s from its last successful request', async () => {
  const clock = new ManualClock()
  const { locks } = locksAt(clock)
  expect(locks.isHeld(queue)).toBe(false)
  expect(await locks.acquire(queue)).toBe(true)
  clock.advance(20_000)
  await locks.renew()
  clock.advance(29_999)
  expect(locks.isHeld(queue)).toBe(true)
  clock.advance(1)
  expect(locks.isHeld(queue)).toBe(false)
})

test('does not acquire a lock held by another member', async () => {
  const { locks, broker } = locksAt(new ManualClock())
  broker.granted = [other]
  expect(await locks.acquire(queue)).toBe(false)
  expect(locks.isHeld(queue)).toBe(false)
})

test('regains a locally expired lock that is renewed within the lease', async () => {
  const clock = new ManualClock()
  const { locks, broker, lost, regained } = locksAt(clock)
  await locks.acquire(queue)
  broker.isDown = true
  clock.advance(40_000)
  await locks.renew()
  expect(locks.isHeld(queue)).toBe(false)
  broker.isDown = false
  await locks.renew()
  expect([locks.isHeld(queue), lost, regained]).toEqual([true, [], [queue]])
})

test('treats a lock as lost after the lease expires, even if the broker grants it again', async () => {
  const clock = new ManualClock()
  const { locks, broker, lost } = locksAt(clock)
  await locks.acquire(queue)
  clock.advance(60_000)
  await locks.renew()
  expect([locks.isHeld(queue), lost, broker.unlocked]).toEqual([false, [queue], []])
  await locks.release([queue])
  expect(broker.unlocked).toEqual([queue])
})

test('detects expiry by wall clock after a machine suspend', async () => {
  const clock = new ManualClock()
  const { locks, lost } = locksAt(clock)
  await locks.acquire(queue)
  clock.jumpWall(3_600_000)
  expect(locks.isHeld(queue)).toBe(false)
  await locks.renew()
  expect([locks.isHeld(queue), lost]).toEqual([false, [queue]])
})

test('loses only the lock that a renewal omits', async () => {
  const { locks, broker, lost } = locksAt(new ManualClock())
  await locks.acquire(queue)
  await locks.acquire(other)
  broker.granted = [other]
  await locks.renew()
  expect([locks.isHeld(queue), locks.isHeld(other), lost]).toEqual([false, true, [queue]])
})

test('releasing all locks includes one still being acquired', async () => {
  const { locks, broker } = locksAt(new ManualClock())
  const taking = locks.acquire(queue)
  await locks.releaseAll()
  expect([await taking, locks.isHeld(queue), broker.unlocked]).toEqual([true, false, [queue]])
})

test('releasing a lock unlocks it on the broker', async () => {
  const { locks, broker } = locksAt(new ManualClock())
  await locks.acquire(queue)
  await locks.acquire(other)
  await locks.release([queue, { ...queue, queueId: 7 }])
  expect([locks.isHeld(queue), locks.isHeld(other), broker.unlocked]).toEqual([false, true, [queue]])
  await locks.releaseAll()
  expect(broker.unlocked).toEqual([queue, other])
})
