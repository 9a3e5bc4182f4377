import { getEventListeners } from 'node:events'
import { setImmediate as turn } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { resolveGroupOptions } from '../../../src/client/consumer/group-options.ts'
import { HeldQueues } from '../../../src/client/consumer/held-queues.ts'
import { QueueFeed } from '../../../src/client/consumer/queue-feed.ts'
import { QueueLocks } from '../../../src/client/consumer/queue-locks.ts'
import { ClientCore } from '../../../src/client/core/client-core.ts'
import type { MessageQueue } from '../../../src/client/core/message-queue.ts'
import { resolveClientOptions } from '../../../src/client/core/options.ts'
import { subscriptionOf } from '../../../src/client/core/subscription.ts'
import { TopicRates } from '../../../src/client/core/topic-rates.ts'
import { deferred } from '../../../src/lib/deferred.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { LockBatchResponseBody } from '../../../src/remoting/bodies/queue.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { answerWith } from '../../support/answer.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { opened } from '../../support/open.ts'
import { clusterWithTopic } from '../../support/sending.ts'
import { until } from '../../support/until.ts'

const queue: MessageQueue = { topic: 'T', brokerName: 'a', queueId: 0 }
const closing = new AbortController().signal

test('a queue that comes back while its lock is being freed is begun', async () => {
  const clock = new ManualClock()
  const unlocked = deferred<void>()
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
        return answerWith(LockBatchResponseBody.encode({ lockOKMQSet: [queue] }))
      },
      callLeader: (_at, call) => call('a:2', {}),
    },
    group: 'G',
    timeoutMs: 1_000,
    onLost: () => undefined,
    onRegained: () => undefined,
  })
  const place = deferred<undefined>()
  let begun = 0
  const held = new HeldQueues({
    group: 'G',
    world: { clock, log: silentLog, closing },
    handOver: () => Promise.resolve(),
    locks,
    newFeed: () => {
      begun += 1
      return place.promise
    },
    again: () => undefined,
  })
  await held.assign('T', { queues: [queue], isShared: true })
  await until('its place is asked for', () => begun === 1)
  await held.assign('T', { queues: [], isShared: true })
  place.resolve(undefined)
  await until('its lock is being freed', () => unlocks === 1)
  await held.assign('T', { queues: [queue], isShared: true })
  unlocked.resolve()
  await until('its place is asked for again', () => {
    clock.advance(200)
    return begun === 2
  })
})

test('a queue that cannot be begun for long is warned of once', async () => {
  const clock = new ManualClock()
  const warnings: string[] = []
  const log = { ...silentLog, warn: (_: object, message: string): unknown => warnings.push(message) }
  let failed = 0
  const held = new HeldQueues({
    group: 'G',
    world: { clock, log, closing },
    handOver: () => Promise.resolve(),
    locks: undefined,
    newFeed: () => Promise.reject(new Error('the offsets cannot be read')),
    again: () => (failed += 1),
  })
  for (let round = 1; round <= 10; round++) {
    await held.assign('T', { queues: [queue], isShared: false })
    await until('it failed', () => failed === round)
    // The turn in which it is known to be over.
    await turn()
    clock.advance(1_000)
  }
  expect(warnings).toEqual(['beginning queues of a fails, and is tried again'])
})

test('a queue that was held in order and is given up leaves nothing behind', async () => {
  const clock = new ManualClock()
  const { signal } = new AbortController()
  const fake = await clusterWithTopic()
  const core = opened(new ClientCore({ options: resolveClientOptions({ namesrv: fake.namesrv, clock }) }))
  const feed = new QueueFeed({
    core,
    options: {
      ...resolveGroupOptions({ namesrv: fake.namesrv, group: 'G' }),
      storesOffsets: true,
      keepsHandled: false,
    },
    at: { queue, startOffset: 0, subscription: subscriptionOf('T', '*', 0) },
    isOpen: () => true,
    isPaused: () => true,
    rates: new TopicRates(),
    onMessages: () => undefined,
  })
  const handedOver = deferred<void>()
  const locks = new QueueLocks({
    core: {
      options: core.options,
      clientId: 'me',
      closing: signal,
      invoke: () => Promise.resolve(answerWith(LockBatchResponseBody.encode({ lockOKMQSet: [queue] }))),
      callLeader: (_at, call) => call('a:2', {}),
    },
    group: 'G',
    timeoutMs: 1_000,
    onLost: () => undefined,
    onRegained: () => undefined,
  })
  const held = new HeldQueues({
    group: 'G',
    world: { clock, log: silentLog, closing: signal },
    handOver: () => Promise.resolve(handedOver.resolve()),
    locks,
    newFeed: () => Promise.resolve(feed),
    again: () => undefined,
  })
  await held.assign('T', { queues: [queue], isShared: true })
  await until('it is held', () => held.feeds.length === 1)
  await held.assign('T', { queues: [], isShared: true })
  await handedOver.promise
  await turn()
  expect(getEventListeners(signal, 'abort')).toEqual([])
})
