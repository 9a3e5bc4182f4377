import { describe, expect, test } from 'vitest'
import type { Basis } from '../../../../src/broker/foundation/progress/consumer-progress.ts'
import { compileFilter, parseSubscription } from '../../../../src/broker/foundation/sessions/subscription.ts'
import { GAP_STEP } from '../../../../src/domain/queue-gaps.ts'
import { type MessageSpec, StoreHarness } from '../../../store/consumequeue/store-harness.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { progressOver } from './progress-fixture.ts'
import { HeldMessages } from '../../../../src/broker/foundation/maintenance/held-messages.ts'
import { LogHolds } from '../../../../src/broker/foundation/maintenance/log-holds.ts'
import { LeaseSilences } from '../../../../src/broker/foundation/leases/silences.ts'
import { ReaderHolds } from '../../../../src/broker/foundation/progress/reader-holds.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { testTerms } from '../../../support/tasks.ts'
import { topicConfig } from '../../../../src/broker/foundation/metadata/topics.ts'

const reader = { topic: 'T', group: 'g' }
const tagged = (at: number) => ({ tag: at % 500 === 499 ? 'rare' : 'common' })

const unelected = {
  leaseSilences: new LeaseSilences(),
  leadership: { term: 0 },
  proposals: { commandWithRecords: () => expect.fail('nothing is proposed') },
  ...testTerms(fakeDeps({ clock: new ManualClock(), leadership: { isReady: true, term: 0 } }), fakeDeps({})),
}

async function setUp() {
  const harness = await StoreHarness.create()
  const fixture = progressOver(harness.store)
  return {
    ...fixture,
    harness,
    firstUnconsumed: async ({ before = Infinity, hasKeeper = false } = {}) => {
      const held = new HeldMessages(
        fakeDeps({
          ...fixture,
          store: harness.store,
          logHolds: new LogHolds(),
          readerHolds: new ReaderHolds(fakeDeps({ ...fixture, ...unelected, store: harness.store })),
          topics: { get: (topic) => topicConfig(topic) },
          retentionPolicy: { keeperOf: () => (hasKeeper ? { name: 'tier', keeps: () => true } : undefined) },
        }),
      )
      const rules = { expiredOffset: 0, expiredMs: 0, keepsUnconsumed: true, needsSpace: true, isFull: true }
      return held.oldest(await held.select(before, { ...rules, keepsExpired: false, yielding: new Set() }))
    },
    send: (count: number, specOf: (at: number) => Partial<MessageSpec> = () => ({})) => {
      for (let at = 0; at < count; at++) harness.send({ topic: 'T', queueId: 0, ...specOf(at) })
    },
    commit: (queueOffset: number, group = 'g', topic = 'T') =>
      fixture.offsets.move({ topic, group, queueId: 0 }, queueOffset),
    subscribe: (expression: string, type = 'TAG') =>
      fixture.subscriptions.set('g', parseSubscription({ topic: 'T', expression, type, version: 1 }, compileFilter)),
    count: async (basis: Basis) => (await fixture.progress.slowest('T', { basis }))?.messages ?? 0,
    offsetOf: (queueOffset: number, topic = 'T') => harness.modelQueue(topic, 0).messages[queueOffset]?.offset,
  }
}

describe('a backlog', () => {
  test('starts at the committed offset, and leaves out deleted messages', async () => {
    const { harness, progress, send, commit } = await setUp()
    send(10)
    send(2, () => ({ queueId: 1 }))
    commit(3)
    expect((await progress.lagOf(reader)).messages).toBe(7 + 2)
    harness.store.setFloors((_topic, queueId) => (queueId === 0 ? 8 : 2))
    expect((await progress.lagOf(reader)).spans).toEqual([{ queueId: 0, min: 8, max: 10, messages: 2 }])
  })

  test.each([3e12, GAP_STEP])('leaves out a gap that ends at %d', async (base) => {
    const { harness, send, commit, subscribe, count } = await setUp()
    harness.modelQueue('T', 0).skipsTo = GAP_STEP - 700
    send(600, tagged)
    commit(GAP_STEP - 50)
    expect(await count('replicated')).toBe(0)
    harness.modelQueue('T', 0).skipsTo = base
    send(2_000, tagged)
    expect(await count('replicated')).toBe(2_000)
    commit(0)
    expect([await count('replicated'), await count('receivable')]).toEqual([2_600, 2_600])
    subscribe('rare')
    expect(await count('receivable')).toBe(1 + 4)
  })

  test('has the unacknowledged messages that still exist', async () => {
    const { harness, progress, send, commit } = await setUp()
    send(10)
    commit(8)
    progress.register({ unacknowledgedOf: () => ({ count: 3, first: 1, queueOffsets: [6, 1, 4] }) })
    expect((await progress.lagOf(reader)).spans).toMatchObject([{ min: 1, messages: 3 + 2 }])
    harness.store.setFloors(() => 2)
    expect((await progress.lagOf(reader)).spans).toMatchObject([{ min: 4, messages: 2 + 2 }])
    const spans = [{ queueId: 0, min: 2, max: 5 }]
    expect((await progress.slowest('T', { basis: 'reported', spans }))?.messages).toBe(1)
  })

  test('rests on what only this leader knows unless it must be replicated', async () => {
    const { progress, send, commit, count } = await setUp()
    send(10)
    commit(2)
    let reported = 6
    progress.register({ reportedNextOf: () => reported })
    expect([await count('replicated'), await count('reported')]).toEqual([8, 4])
    reported = 1
    progress.register({ countOf: () => Promise.resolve(3) })
    expect([await count('replicated'), await count('reported')]).toEqual([9, 3])
  })

  test.each([
    ['TAG', 'rare || other'],
    ['SQL92', "TAGS = 'rare'"],
  ])('is receivable only where it passes the %s filter of the connected consumers', async (type, expression) => {
    const { progress, subscriptions, send, commit, subscribe, count } = await setUp()
    send(2_400, tagged)
    commit(500)
    subscribe(expression, type)
    expect((await progress.lagOf(reader)).spans).toMatchObject([{ min: 999, messages: 3 }])
    send(500, tagged)
    expect([await count('receivable'), await count('reported')]).toEqual([4, 2_400])
    subscribe('common')
    expect(await count('receivable')).toBe(2_396)
    subscriptions.clear()
    expect(await count('receivable')).toBe(2_400)
  })

  test('includes the retries of the group when it is receivable', async () => {
    const { progress, send, commit, count } = await setUp()
    progress.register({ retryTopicsOf: ({ topic, group }) => [`%RETRY%${group}_${topic}`] })
    send(5)
    commit(5)
    send(3, () => ({ topic: '%RETRY%g_T' }))
    send(7, () => ({ topic: '%RETRY%g_eu_T' }))
    expect([await count('receivable'), await count('reported')]).toEqual([3, 0])
  })

  test('does not reuse the matches of a deleted topic', async () => {
    const { harness, matches, send, commit, subscribe, count } = await setUp()
    commit(0)
    subscribe('rare')
    send(5, () => ({ tag: 'common' }))
    expect(await count('receivable')).toBe(0)
    harness.deleteTopic('T')
    matches.topicDeleted()
    send(5, () => ({ tag: 'rare' }))
    expect(await count('receivable')).toBe(5)
  })

  test('has the messages that there was no time to examine', async () => {
    const { clock, send, commit, subscribe, count } = await setUp()
    commit(0)
    send(1_000, () => ({ tag: 'common' }))
    const counts = new Set<number>()
    for (let round = 0; round < 40; round++) {
      subscribe("TAGS = 'rare'", 'SQL92')
      counts.add(await count('receivable'))
    }
    expect([...counts]).toEqual([0, 1_000])
    clock.elapsedMs += 1_000
    expect(await count('receivable')).toBe(0)
  })
})

describe('the first unconsumed message of the log', () => {
  test('is that of the slowest group, whatever its filter', async () => {
    const { firstUnconsumed, send, commit, subscribe, offsetOf } = await setUp()
    send(10)
    commit(4)
    commit(7, 'faster')
    commit(0, 'TOOLS_CONSUMER')
    subscribe('rare')
    expect(await firstUnconsumed()).toMatchObject({ ...reader, offset: offsetOf(4) })
    expect(await firstUnconsumed({ before: offsetOf(0) ?? 0 })).toBeUndefined()
    expect(await firstUnconsumed({ hasKeeper: true })).toBeUndefined()
    for (const group of ['g', 'faster']) commit(10, group)
    expect(await firstUnconsumed()).toBeUndefined()
  })

  test.each([
    ['T', true],
    ['%DLQ%g', true],
    ['TRANS_CHECK_MAX_TIME_TOPIC', true],
    ['traces', false],
    ['cluster_REPLY_TOPIC', false],
    ['SCHEDULE_TOPIC_XXXX', false],
  ])('in %s, which has no readers, exists: %s', async (topic, exists) => {
    const { firstUnconsumed, send } = await setUp()
    send(1, () => ({ topic }))
    expect((await firstUnconsumed())?.topic).toBe(exists ? topic : undefined)
  })

  test('among dead letters is the first that has not been resent, even if a group has read it', async () => {
    const { firstUnconsumed, send, commit, offsetOf } = await setUp()
    const topic = '%DLQ%g'
    send(3, () => ({ topic }))
    commit(3, 'alerting', topic)
    expect(await firstUnconsumed()).toMatchObject({ offset: offsetOf(0, topic) })
    commit(2, 'raftmq_dlq', topic)
    expect(await firstUnconsumed()).toMatchObject({ offset: offsetOf(2, topic) })
    commit(3, 'raftmq_dlq', topic)
    expect(await firstUnconsumed()).toBeUndefined()
  })

  test('considers readers that have no offsets, and those of light message queues', async () => {
    const { progress, firstUnconsumed, send, commit, offsetOf } = await setUp()
    send(10, (at) => ({ names: at % 2 === 0 ? [] : ['%LMQ%odd'] }))
    commit(10)
    commit(3, 'light', '%LMQ%odd')
    expect(await firstUnconsumed()).toMatchObject({ topic: 'T', group: 'light', offset: offsetOf(7) })
    progress.register({ readersOf: () => ['devices'], nextOf: ({ group }) => (group === 'devices' ? 2 : undefined) })
    expect(await firstUnconsumed()).toMatchObject({ topic: 'T', group: 'devices', offset: offsetOf(2) })
  })
})
