import { describe, expect, test } from 'vitest'
import { checkHistory } from '../../../src/tools/load/checkers.ts'
import type { FindingKind, Report } from '../../../src/tools/load/checkers.ts'
import type { HistoryEvent } from '../../../src/tools/load/history.ts'

const queue = 'T@broker-a@0'
const sent = (sequence: number): HistoryEvent => ({ type: 'sent', atMs: sequence, producer: 1, sequence })
const acknowledged = (sequence: number, queueOffset: number, mayBeTwice = false): HistoryEvent => ({
  type: 'acknowledged',
  atMs: sequence,
  producer: 1,
  sequence,
  queue,
  queueOffset,
  mayBeTwice,
})
const received = (sequence: number, queueOffset: number, reader = 'r'): HistoryEvent => ({
  type: 'received',
  atMs: 100,
  reader,
  producer: 1,
  sequence,
  queue,
  queueOffset,
})
const ended = (type: 'failed' | 'undecided', sequence: number): HistoryEvent => ({
  type,
  atMs: sequence,
  producer: 1,
  sequence,
  code: 'CLIENT_X',
})

const check = (events: readonly HistoryEvent[]): Promise<Report> =>
  checkHistory(events, { isOrdered: () => true, isComplete: true })
const findingKinds = (report: Report): FindingKind[] => report.findings.map((finding) => finding.kind)

describe('a clean history', () => {
  test('has no findings', async () => {
    const report = await check([
      sent(0),
      sent(1),
      acknowledged(0, 0),
      acknowledged(1, 1),
      received(0, 0),
      received(1, 1),
    ])
    expect(report.findings).toEqual([])
    expect(report).toMatchObject({ sent: 2, acknowledged: 2, received: 2, redelivered: 0, allowedDuplicates: 0 })
  })

  test('may contain redeliveries and duplicates of a retried send', async () => {
    const report = await check([acknowledged(0, 1, true), received(0, 0), received(0, 1), received(0, 1)])
    expect(report.findings).toEqual([])
    expect(report).toMatchObject({ redelivered: 1, allowedDuplicates: 1 })
  })

  test('may or may not contain a message whose send had an unknown outcome', async () => {
    expect((await check([ended('undecided', 0), acknowledged(1, 0), received(1, 0)])).findings).toEqual([])
    expect((await check([ended('undecided', 0), received(0, 0)])).findings).toEqual([])
  })
})

const checkWithRetention = (events: readonly HistoryEvent[]): Promise<Report> =>
  checkHistory(events, { isOrdered: () => true, isComplete: true, hasRetention: true })

describe('with retention enabled', () => {
  const late = [sent(1), acknowledged(1, 0), sent(2), acknowledged(2, 1), sent(3), acknowledged(3, 2)]

  test('messages below the first offset received are not lost', async () => {
    expect((await checkWithRetention([...late, received(2, 1), received(3, 2)])).findings).toEqual([])
  })

  test('later messages, and messages in a queue that was never read, are lost', async () => {
    expect(findingKinds(await checkWithRetention([...late, received(2, 1)]))).toEqual(['lost'])
    const elsewhere: HistoryEvent = {
      type: 'received',
      atMs: 9,
      reader: 'r',
      producer: 1,
      sequence: 9,
      queue: 'T@b@1',
      queueOffset: 0,
    }
    expect(findingKinds(await checkWithRetention([...late, elsewhere]))).toEqual(['lost', 'lost', 'lost'])
  })
})

describe('detects the violation', () => {
  const violations: [FindingKind, HistoryEvent[]][] = [
    ['lost', [acknowledged(0, 0), acknowledged(1, 1), received(0, 0)]],
    ['duplicated', [acknowledged(0, 0), received(0, 0), received(0, 1)]],
    ['resurrected', [ended('failed', 0), received(0, 0)]],
    ['moved', [acknowledged(0, 7), received(0, 6)]],
    ['changed', [acknowledged(0, 0), received(0, 0), received(1, 0)]],
    ['disordered', [acknowledged(0, 5), acknowledged(1, 4), received(0, 5), received(1, 4)]],
    ['hole', [received(0, 0), received(1, 2)]],
  ]
  test.each(violations)('%s', async (kind, events) => {
    const report = await check(events)
    expect(findingKinds(report)).toEqual([kind])
    expect(report.counts[kind]).toBe(1)
  })

  test('lost, listing each message once even if several readers miss it', async () => {
    const report = await check([acknowledged(0, 0), acknowledged(1, 1), received(0, 0), received(0, 0, 's')])
    expect(report.lost).toEqual([{ producer: 1, sequence: 1 }])
    expect(report.counts.lost).toBe(2)
  })

  test('changed, when two readers receive different messages at one position', async () => {
    const report = await checkHistory([received(0, 0, 'a'), received(1, 0, 'b')], {
      isOrdered: () => false,
      isComplete: false,
    })
    expect(findingKinds(report)).toEqual(['changed'])
  })

  test('disordered, ignoring lost messages whose positions were reused', async () => {
    const reused = [acknowledged(0, 0), acknowledged(1, 1), acknowledged(2, 2), acknowledged(3, 1), acknowledged(4, 2)]
    const kept = [received(0, 0), received(3, 1), received(4, 2)]
    expect(new Set(findingKinds(await check([...reused, ...kept])))).toEqual(new Set(['lost']))
    const swapped = [acknowledged(5, 4), acknowledged(6, 3), received(6, 3), received(5, 4)]
    const report = await check([...reused, ...kept, ...swapped])
    expect(report.counts).toMatchObject({ lost: 2, disordered: 1 })
  })

  test('of one kind even if another kind exceeds maxFindings', async () => {
    const lost = Array.from({ length: 500 }, (_, n) => acknowledged(n + 10, n + 10))
    const report = await check([...lost, acknowledged(0, 5), received(0, 5), acknowledged(1, 4), received(1, 4)])
    expect(findingKinds(report)).toContain('disordered')
  })

  test('and limits the list of findings but not the counts', async () => {
    const events = Array.from({ length: 50 }, (_, n) => acknowledged(n, n))
    const report = await checkHistory([...events, received(0, 0)], {
      isOrdered: () => true,
      isComplete: true,
      maxFindings: 3,
    })
    expect(report.findings).toHaveLength(3)
    expect(report.counts.lost).toBe(49)
  })
})
