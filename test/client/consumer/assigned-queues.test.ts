import { getEventListeners } from 'node:events'
import { setImmediate as turn } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { resolveGroupOptions } from '../../../src/client/consumer/group-options.ts'
import { AssignedQueues } from '../../../src/client/consumer/assigned-queues.ts'
import { QueueFeed } from '../../../src/client/consumer/queue-feed.ts'
import { QueueLocks } from '../../../src/client/consumer/queue-locks.ts'
import { ClientCore } from '../../../src/client/core/client-core.ts'
import type { MessageQueue } from '../../../src/client/core/message-queue.ts'
import { resolveClientOptions } from '../../../src/client/core/options.ts'
import { subscriptionOf } from '../../../src/client/core/subscription.ts'
import { TopicRates } from '../../../src/client/core/topic-rates.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { LockBatchResponseBody } from '../../../src/remoting/bodies/queue.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { responseWith } from '../../support/response.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { opened } from '../../support/open.ts'
import { clusterWithTopic } from '../../support/sending.ts'
import { until } from '../../support/until.ts'

const queue: MessageQueue = { topic: 'T', brokerName: 'a', queueId: 0 }
const closing = new AbortController().signal

test('restarts a queue that is reassigned while its lock is being released', async () => {
  const clock = new ManualClock()
  const unlocked = Promise.withResolvers<void>()
  let unlocks = 0
  const locks = new QueueLocks({
    core: {
      options: resolveClientOptions({ namesrv: 'a:1', clock }),
      clientId: 'me',
      closing,
      invoke: async (_address, { code }) => {
        if (code === RequestCode.UNLOCK_BATCH_MQ) {
          unlocks += 1
          await unlocked.promise
        }
        return responseWith(LockBatchResponseBody.encode({ lockOKMQSet: [queue] }))
      },
      callLeader: (_at, call) => call('a:2', {}),
    },
    group: 'G',
    timeoutMs: 1_000,
    onLost: () => undefined,
    onRegained: () => undefined,
  })
  const position = Promise.withResolvers<undefined>()
  let started = 0
  const held = new AssignedQueues({
    onStart: () => undefined,
    group: 'G',
    runtime: { clock, log: silentLog, closing },
    commitRevoked: () => Promise.resolve(),
    locks,
    newFeed: () => {
      started += 1
      return position.promise
    },
    rebalanceLater: () => undefined,
  })
  await held.assign('T', { queues: [queue], isShared: true })
  await until('the feed is starting', () => started === 1)
  await held.assign('T', { queues: [], isShared: true })
  position.resolve(undefined)
  await until('the lock is being released', () => unlocks === 1)
  await held.assign('T', { queues: [queue], isShared: true })
  unlocked.resolve()
  await until('the feed is starting again', () => {
    clock.advance(200)
    return started === 2
  })
})

test('warns once when a queue persistently fails to start', async () => {
  const clock = new ManualClock()
  const warnings: string[] = []
  const log = { ...silentLog, warn: (_: object, message: string): unknown => warnings.push(message) }
  let failed = 0
  const held = new AssignedQueues({
    onStart: () => undefined,
    group: 'G',
    runtime: { clock, log, closing },
    commitRevoked: () => Promise.resolve(),
    locks: undefined,
    newFeed: () => Promise.reject(new Error('the offsets cannot be read')),
    rebalanceLater: () => {
      failed += 1
    },
  })
  for (let round = 1; round <= 10; round++) {
    await held.assign('T', { queues: [queue], isShared: false })
    await until('the start fails', () => failed === round)
    // Let the failed start finish its cleanup.
    await turn()
    clock.advance(1_000)
  }
  expect(warnings).toEqual(['failed to start consuming queues of a; retrying'])
})

test('revoking an ordered queue leaves no abort listener', async () => {
  const clock = new ManualClock()
  const { signal } = new AbortController()
  const fake = await clusterWithTopic()
  const core = opened(new ClientCore({ options: resolveClientOptions({ namesrv: fake.namesrv, clock }) }))
  const feed = new QueueFeed({
    core,
    options: {
      ...resolveGroupOptions({ namesrv: fake.namesrv, group: 'G' }),
      commitsAutomatically: true,
      retainsHandled: false,
    },
    at: { queue, startOffset: 0, subscription: subscriptionOf('T', '*', 0) },
    isOwned: () => true,
    isPaused: () => true,
    rates: new TopicRates(),
    shares: { readerOf: () => undefined, wants: () => true },
    sendBack: () => Promise.resolve(),
    onMessages: () => undefined,
    onStopped: () => Promise.resolve(),
  })
  const handedOver = Promise.withResolvers<void>()
  const locks = new QueueLocks({
    core: {
      options: core.options,
      clientId: 'me',
      closing: signal,
      invoke: () => Promise.resolve(responseWith(LockBatchResponseBody.encode({ lockOKMQSet: [queue] }))),
      callLeader: (_at, call) => call('a:2', {}),
    },
    group: 'G',
    timeoutMs: 1_000,
    onLost: () => undefined,
    onRegained: () => undefined,
  })
  const held = new AssignedQueues({
    onStart: () => undefined,
    group: 'G',
    runtime: { clock, log: silentLog, closing: signal },
    commitRevoked: () => Promise.resolve(handedOver.resolve()),
    locks,
    newFeed: () => Promise.resolve(feed),
    rebalanceLater: () => undefined,
  })
  await held.assign('T', { queues: [queue], isShared: true })
  await until('the feed is running', () => held.feeds.length === 1)
  await held.assign('T', { queues: [], isShared: true })
  await handedOver.promise
  await turn()
  expect(getEventListeners(signal, 'abort')).toEqual([])
})
