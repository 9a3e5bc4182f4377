import { describe, expect, test } from 'vitest'
import type { AllowedLoss } from '../../../src/tools/history/allowed-losses.ts'
import { checkHistory, HistoryChecker, type ReportOptions } from '../../../src/tools/history/checker.ts'
import { type DeliveryOrder, FOREIGN, type HistoryEvent } from '../../../src/tools/history/events.ts'
import type { FindingKind } from '../../../src/tools/history/findings.ts'
import { excusedText, judge } from '../../../src/tools/verify/verdict.ts'

const queue = 'T@broker-a@0'
const group = 'G'
const id = (sequence: number) => ({ atMs: 0, producer: 1, sequence })
const sent = (sequence: number): HistoryEvent => ({ type: 'sent', ...id(sequence) })
const ack = (sequence: number, queueOffset = sequence, other = {}): HistoryEvent => {
  return { type: 'acknowledged', queue, queueOffset, mayBeDuplicate: false, ...id(sequence), ...other }
}
const read = (sequence: number, queueOffset = sequence, other = {}): HistoryEvent => {
  return { type: 'received', reader: 'r', queue, queueOffset, ...id(sequence), ...other }
}
const deliver = (sequence: number, queueOffset = sequence, other = {}): HistoryEvent => {
  return { type: 'delivered', group, queue, queueOffset, ...id(sequence), ...other }
}
const ended = (type: 'failed' | 'indeterminate', sequence: number): HistoryEvent => ({
  type,
  code: 'X',
  ...id(sequence),
})
const subscribe = (order: DeliveryOrder = 'none', from: 'first' | 'last' = 'first', name = group): HistoryEvent => {
  return { type: 'subscribed', atMs: 0, group: name, from, order }
}
const commit = (queueOffset: number, isProvisional = false): HistoryEvent => {
  return { type: 'committed', atMs: 0, group, queue, queueOffset, isProvisional }
}
const unflushedCommit = (queueOffset: number): HistoryEvent => {
  return { type: 'committed', atMs: 0, group, queue, queueOffset, mayBeUnflushed: true }
}
const passed = (queueOffset: number): HistoryEvent => ({ type: 'passed', atMs: 0, group, queue, queueOffset })
const healed: HistoryEvent = { type: 'healed', atMs: 0, resumeWithinMs: 100 }
const audit: HistoryEvent = { type: 'audit', atMs: 0 }
const expired = (queueOffset: number): HistoryEvent => ({ type: 'expired', atMs: 0, queue, queueOffset })
/** Messages that were sent one after the other, and are all in the store. */
const stored = (count: number): HistoryEvent[] => Array.from({ length: count }, (_, n) => [ack(n), read(n)]).flat()
const between = (fromMs: number, untilMs: number, maxMessages: number, includesCommitted = false): AllowedLoss => {
  return { fromMs, untilMs, maxMessages, includesCommitted }
}
const loss = (maxBytes: number, includesCommitted = false) => ({
  allowedLosses: [between(0, 0, Math.floor(maxBytes / 100), includesCommitted)],
})

/** Where the queue continues after a recovery. */
const BASE = 3e12

const check = (events: readonly HistoryEvent[], options: Partial<ReportOptions> = {}) =>
  checkHistory(events, { isComplete: true, ...options })

type Case = [title: string, expected: FindingKind[], events: HistoryEvent[], options?: Partial<ReportOptions>]

const run = (cases: readonly Case[]): void => {
  for (const [title, expected, events, options] of cases) {
    test(`${expected.length === 0 ? 'allows' : 'detects'} ${title}`, async () => {
      expect((await check(events, options)).findings.map(({ kind }) => kind)).toEqual(expected)
    })
  }
}

describe('the store', () => {
  const twice = { mayBeDuplicate: true }
  const other = { reader: 's' }
  const replica = { reader: 's', isPartial: true }
  run([
    ['a clean history', [], [sent(0), sent(1), ...stored(2)]],
    ['a lost message', ['lost'], [...stored(1), ack(1)]],
    ['the loss of every message', ['lost'], [ack(0)]],
    ['an unread message if reading did not finish', [], [...stored(1), ack(1)], { isComplete: false }],
    ['a message that one replica lacks', ['lost'], [...stored(2), read(0, 0, other)]],
    ['a second copy', ['duplicated'], [...stored(1), read(0, 1)]],
    ['a second copy after a retry', [], [ack(0, 1, twice), read(0, 0), read(0, 1)]],
    [
      'a second copy from an idempotent producer',
      ['duplicated'],
      [ack(0, 1, twice), read(0, 0), read(0, 1)],
      { isIdempotent: true },
    ],
    [
      'the presence and absence of unknown outcomes',
      [],
      [ended('indeterminate', 0), ended('indeterminate', 1), read(0)],
    ],
    ['a stored message whose send failed', ['resurrected'], [ended('failed', 0), read(0)]],
    ['a message that was never sent', ['unsent'], [read(0)]],
    ['foreign messages', [], [...stored(1), read(0, 1, FOREIGN), read(0, 2, FOREIGN), ack(1, 3), read(1, 3)]],
    ['a message at another position', ['moved'], [ack(0, 7), read(0, 6)]],
    ['a position that changes', ['changed'], [...stored(1), sent(1), read(1, 0)]],
    ['replicas that differ', ['changed'], [...stored(1), sent(1), read(1, 0, replica)]],
    ['a partial reader that stops early', [], [...stored(2), read(0, 0, replica)]],
    [
      'two durable acknowledgements of a position',
      ['lost', 'changed'],
      [ack(0, 0, { isDurable: true }), ack(1, 0, { isDurable: true }), read(0)],
    ],
    ['a consumed message that disappears', ['changed'], [subscribe(), ...stored(1), sent(1), deliver(0), deliver(1)]],
    [
      'a message that is first consumed during the audit',
      [],
      [subscribe(), ...stored(1), sent(1), audit, deliver(0), deliver(1)],
    ],
    [
      'a later send at an earlier position',
      ['disordered'],
      [ack(0, 5), ack(1, 4, { producer: 2 }), read(1, 4, { producer: 2 }), read(0, 5)],
    ],
    ['concurrent sends in either order', [], [sent(0), sent(1), ack(0, 5), ack(1, 4), read(1, 4), read(0, 5)]],
    ['a gap in the offsets', ['hole'], [sent(0), sent(1), read(0, 0), read(1, 2)]],
  ])
})

describe('retention', () => {
  const sends = [ack(0), ack(1), ack(2)]
  run([
    ["what precedes a reader's first message", [], [...sends, read(1), read(2)], { hasRetention: true }],
    ['a later loss', ['lost'], [...sends, read(1)], { hasRetention: true }],
    ['expired messages that nobody received', [], [subscribe(), ...sends, expired(2), read(2), deliver(2)]],
    ['a loss at the minimum offset', ['lost'], [...sends, expired(1), read(2)]],
  ])
})

describe('a declared loss', () => {
  /** Messages 1 and 2 are lost, and message 3 reuses the position of the first. */
  const failover = [subscribe('queue'), ack(0), ack(1), ack(2), ack(3, 1)]
  const after = [deliver(0), deliver(3, 1), read(0), read(3, 1)]
  const consumed = [...failover, deliver(0), deliver(1), read(0), read(3, 1)]
  run([
    ['an undeclared loss once, not also as a missed delivery', ['lost', 'lost'], [...failover, ...after]],
    ['a loss within the bound', [], [...failover, ...after], loss(200)],
    ['a loss beyond the bound', ['overBound'], [...failover, ...after], loss(199)],
    ['the loss of a durable send', ['lost'], [ack(0, 0, { isDurable: true })], loss(200, true)],
    ['the loss of a consumed message', ['changed', 'skipped'], consumed, loss(200)],
    [
      'a successor that the consumer of a lost committed message misses',
      ['changed', 'skipped'],
      consumed,
      loss(200, true),
    ],
    [
      'the loss of a consumed message if it includes committed entries',
      [],
      [subscribe('queue'), ...stored(1), ack(1), deliver(0), deliver(1)],
      loss(200, true),
    ],
    [
      'a surviving message that was not delivered',
      ['undelivered'],
      [...failover, deliver(0), read(0), read(3, 1)],
      loss(200, true),
    ],
  ])
})

describe('the gap of a recovery', () => {
  const before = [subscribe('queue'), ...stored(1), ack(1), ack(2), deliver(0)]
  const after = [ack(3, BASE), read(3, BASE), deliver(3, BASE)]
  const damage = loss(200, true)
  run([
    ['lost messages in it', [], [...before, deliver(1), ...after], damage],
    ['a delivered message in it if only the power failed', ['changed'], [...before, deliver(1), ...after], loss(200)],
    ['the gap itself if only the power failed', ['hole'], [...before, ...after], { ...loss(200), isDense: true }],
    ['messages in it without a declared loss', ['lost', 'lost'], [...before, ...after]],
    ['a lost message that is handled after one beyond it', [], [...before, ...after, deliver(1)], damage],
    ['a stored message that is handled then', ['reordered'], [...before, read(1), ...after, deliver(1)], damage],
    ['a stored message that is skipped with it', ['skipped'], [...before, read(1), ...after], damage],
    ['a reader that misses the first message after it', ['hole'], [...stored(1), sent(1), read(1, BASE + 1)]],
    [
      'a consumed position that is used again instead',
      ['changed', 'skipped'],
      [...before, deliver(1), ack(3, 1), read(3, 1), deliver(3, 1)],
      damage,
    ],
    ['an idle queue whose backlog lies in it', [], [...before, ...after, healed, { type: 'fault', atMs: 500 }], damage],
  ])
})

const at = (atMs: number, event: HistoryEvent): HistoryEvent => ({ ...event, atMs })
const reachedAt = (reachedMs: number, events: readonly HistoryEvent[]): HistoryEvent[] =>
  events.map((event) => (event.type === 'committed' ? { ...event, reachedMs } : event))
const within = (...allowedLosses: AllowedLoss[]) => ({ allowedLosses })

describe('the interval of a declared loss', () => {
  const lostAt = (...timesMs: number[]) => timesMs.map((atMs, n) => at(atMs, ack(n)))
  const powerLoss = within(between(100, 200, 9, true))
  /** A consumer has received a message that is then replaced. */
  const replacedAt = (atMs: number) => [
    subscribe(),
    at(atMs, sent(0)),
    at(atMs, deliver(0)),
    ...[ack(1, 0), deliver(1, 0), read(1, 0)].map((event) => at(300, event)),
  ]
  const undoneAt = (atMs: number) => [
    subscribe(),
    at(atMs - 1, commit(0, true)),
    at(atMs, unflushedCommit(5)),
    at(300, commit(3, true)),
  ]
  run([
    ['losses at both of its ends', [], lostAt(100, 200), within(between(100, 200, 2))],
    ['a loss just before it', ['lost'], lostAt(99, 100), within(between(100, 200, 2))],
    ['a loss just after it', ['lost'], lostAt(200, 201), within(between(100, 200, 2))],
    ['a send that began in it', [], [at(200, sent(0)), at(900, ack(0))], within(between(100, 200, 1))],
    ['a loss between two of them', ['lost'], lostAt(250), within(between(100, 200, 9), between(300, 400, 9))],
    [
      'one message beyond its bound, although another loss has room',
      ['overBound'],
      lostAt(100, 150, 200),
      within(between(100, 200, 2), between(300, 400, 9)),
    ],
    ['two that overlap and are both full', [], lostAt(150, 250), within(between(100, 300, 1), between(100, 200, 1))],
    ['a consumed message that is replaced in it', ['changed'], replacedAt(150), powerLoss],
    ['a consumed message that disappears in it', [], replacedAt(150).slice(0, 3), powerLoss],
    ['a consumed message that disappears before it', ['changed'], replacedAt(99).slice(0, 3), powerLoss],
    ['a consumed message that disappears after it', ['changed'], replacedAt(201).slice(0, 3), powerLoss],
    ['an offset that was committed in it and goes back', [], undoneAt(150), powerLoss],
    ['an offset that was committed before it and goes back', ['regressed'], undoneAt(99), powerLoss],
    ['an offset that was committed after it and goes back', ['regressed'], undoneAt(202), powerLoss],
    ['an offset that was reached in it, committed after it and ignored', [], reachedAt(150, undoneAt(202)), powerLoss],
    [
      'a message that a consumer misses at the position of a lost one',
      ['changed', 'skipped'],
      [...replacedAt(150).slice(0, 4), at(300, read(1, 0))],
      powerLoss,
    ],
  ])
})

describe('live consumers', () => {
  const elsewhere = { queue: 'T@broker-b@0' }
  const second = { producer: 2 }
  const twoKeys = [ack(0), ack(1, 1, second), read(0), read(1, 1, second), deliver(1, 1, second), deliver(0)]
  const nowhere = { queue: undefined, queueOffset: undefined }
  run([
    ['redelivery after a rebalance', [], [subscribe('queue'), ...stored(3), ...[0, 1, 0, 1, 2].map((n) => deliver(n))]],
    ['a delivery before its acknowledgement', [], [subscribe('queue'), sent(0), deliver(0), ack(0), read(0)]],
    ['a group that stops', ['undelivered'], [subscribe(), ...stored(2), deliver(0)]],
    ['a backlog while the group is still running', [], [subscribe(), ...stored(2), deliver(0)], { isDrained: false }],
    [
      'one of two groups that stops',
      ['undelivered'],
      [subscribe(), subscribe('none', 'first', 'H'), ...stored(1), deliver(0)],
    ],
    [
      'a queue that is never consumed',
      ['undelivered'],
      [subscribe(), ...stored(1), deliver(0), ack(1, 0, elsewhere), read(1, 0, elsewhere)],
    ],
    ['a skipped message', ['skipped'], [subscribe(), ...stored(3), deliver(0), deliver(2)]],
    [
      'a skipped message with an unknown outcome',
      ['skipped'],
      [subscribe(), ended('indeterminate', 0), ack(1), read(0), read(1), deliver(1)],
    ],
    ['a commit past a message that was not delivered', ['skipped'], [subscribe(), ...stored(2), deliver(0), commit(2)]],
    [
      'a group that starts at the end to miss earlier messages',
      [],
      [...stored(1), subscribe('queue', 'last'), ack(1), read(1), deliver(1)],
    ],
    [
      'a group that starts at the end and misses later messages',
      ['undelivered'],
      [...stored(1), subscribe('none', 'last'), ack(1), read(1)],
    ],
    ['a late group that misses earlier messages', ['undelivered'], [...stored(1), subscribe()]],
    [
      'deliveries without positions',
      [],
      [subscribe('key'), sent(0), deliver(0, 0, nowhere), ...stored(2), deliver(1, 1, nowhere)],
    ],
    ['any order for a concurrent group', [], [subscribe(), ...stored(2), deliver(1), deliver(0)]],
    ['a key out of order', ['reordered'], [subscribe('key'), ...stored(2), deliver(1), deliver(0)]],
    ['different keys in any order', [], [subscribe('key'), ...twoKeys]],
    ['a position that an ordered group skips at first', ['skipped'], [subscribe('queue'), ...twoKeys]],
    ['an offset that goes back, once', ['regressed'], [subscribe(), commit(5), commit(3, true), commit(4, true)]],
    ['the loss of a provisional offset', [], [subscribe(), commit(3), commit(5, true), commit(3, true)]],
    ['the loss of an unflushed offset', ['regressed'], [subscribe(), unflushedCommit(5), commit(3, true)], loss(100)],
    [
      'the loss of an unflushed offset in a power loss',
      [],
      [subscribe(), commit(3), unflushedCommit(5), commit(3, true)],
      loss(100, true),
    ],
    [
      'the loss of a flushed offset in a power loss',
      ['regressed'],
      [subscribe(), commit(3), unflushedCommit(5), commit(2, true)],
      loss(100, true),
    ],
    [
      'a message that is missed where a power loss removed one of another run',
      ['changed', 'skipped'],
      [subscribe(), passed(0), ...stored(2), deliver(1)],
      loss(100, true),
    ],
    [
      'a message in the place of one of another run',
      ['changed', 'skipped'],
      [subscribe(), passed(0), ...stored(2), deliver(1)],
    ],
    ['a queue that resumes in time', [], [subscribe(), ...stored(1), healed, deliver(0, 0, { atMs: 100 })]],
    ['a queue that resumes late', ['stalled'], [subscribe(), ...stored(1), healed, deliver(0, 0, { atMs: 101 })]],
    [
      'a stall that only redeliveries interrupt',
      ['stalled'],
      [subscribe(), ...stored(2), deliver(0), healed, deliver(0), deliver(1, 1, { atMs: 101 })],
    ],
    [
      'a delay that the next fault causes',
      [],
      [subscribe(), ...stored(1), healed, { type: 'fault', atMs: 50 }, deliver(0, 0, { atMs: 500 })],
    ],
  ])
})

test('lists a lost message once even if several readers miss it', async () => {
  const report = await check([...stored(1), ack(1), read(0, 0, { reader: 's' })])
  expect(report).toMatchObject({ lost: [{ producer: 1, sequence: 1 }], counts: { lost: 2 } })
})

test('counts redeliveries and allowed duplicates', async () => {
  const report = await check([
    subscribe(),
    ack(0, 1, { mayBeDuplicate: true }),
    read(0, 0),
    read(0, 1),
    deliver(0, 0),
    deliver(0, 1),
  ])
  expect(report).toMatchObject({ received: 2, delivered: 1, redelivered: 1, allowedDuplicates: 1, findings: [] })
})

test('limits the findings of each kind but not their counts', async () => {
  const lost = Array.from({ length: 50 }, (_, n) => ack(n + 10))
  const commits = Array.from({ length: 9 }, (_, n) => commit(9 - n))
  const { findings, counts } = await checkHistory([subscribe(), ...lost, ...commits], {
    isComplete: true,
    maxFindings: 2,
  })
  expect(findings.map(({ kind }) => kind)).toEqual(['lost', 'lost', 'regressed', 'regressed'])
  expect(counts).toMatchObject({ lost: 50, regressed: 8 })
})

test('tracks verified, lost and duplicated messages while the load runs', () => {
  const checker = new HistoryChecker()
  const append = (...events: HistoryEvent[]): void => events.forEach((event) => checker.append(event))
  append(subscribe(), ack(0), ack(1), ack(2), deliver(0), deliver(0))
  expect(checker.progress).toEqual({ verified: 1, lost: 0, storedTwice: 0 })
  append(deliver(3, 1), ack(3, 1), deliver(0, 3))
  expect(checker.progress).toEqual({ verified: 2, lost: 1, storedTwice: 1 })
  expect([...checker.backlog(group)]).toEqual([{ producer: 1, sequence: 2 }])
  append(ack(4, BASE), deliver(4, BASE))
  expect(checker.progress).toMatchObject({ verified: 3, lost: 2 })
})

test('counts what a power loss excuses, so that verify reports it', async () => {
  const events = [subscribe(), unflushedCommit(1), commit(0, true), ...stored(2), deliver(0), deliver(1)]
  const report = await check(events, loss(100, true))
  expect(report).toMatchObject({ findings: [], excused: { regressed: 1 } })
  const evidence = { silentBrokers: [], nodes: 3, missingNodes: 0, readError: null }
  const { safety } = judge({ ...evidence, report, sends: { acknowledged: 2, unacknowledged: 0 } })
  expect(safety.status).toBe('passed')
  expect(safety.checks.find(({ name }) => name === 'offset regressions')).toMatchObject({
    found: '1',
    result: 'reported',
  })
  expect(excusedText(report.excused)).toBe(
    ' Consumers noticed the loss too, as the report explains: 1 offset regressions.',
  )
  expect(excusedText((await check(events)).excused)).toBe('')
})

test('finds one skipped message among 200,000, at offsets beyond 32 bits', async () => {
  const count = 200_000
  const skipped = 123_456
  function* events(): Generator<HistoryEvent> {
    yield subscribe('queue')
    for (let n = 0; n < count; n++) {
      yield* [ack(n, 2 ** 40 + n), read(n, 2 ** 40 + n)]
      if (n !== skipped) yield deliver(n, 2 ** 40 + n)
    }
  }
  const { findings } = await checkHistory(events(), { isComplete: true })
  expect(findings).toEqual([{ kind: 'skipped', text: expect.stringContaining('message 1/123456') }])
})
