import { expect, test } from 'vitest'
import { type ObservedFault, faultOutcomes, unattributedLosses } from '../../../src/tools/compare/outcomes.ts'
import { TIMELINE } from '../../../src/tools/compare/results.ts'
import type { HistoryEvent } from '../../../src/tools/history/events.ts'

const acknowledged = (sequence: number, atMs: number): HistoryEvent => ({
  type: 'acknowledged',
  atMs,
  producer: 0,
  sequence,
  queue: 'T@broker-a@0',
  queueOffset: sequence,
  mayBeDuplicate: false,
})
const messageId = (sequence: number) => ({ producer: 0, sequence })
const fault = (atMs: number, startMs: number, lengthMs: number): ObservedFault => ({
  atMs,
  gap: { startMs, lengthMs },
  declared: [],
})

test('attributes each lost message to the fault that followed its acknowledgement', () => {
  const events = [100, 900, 990, 1_010, 1_400, 2_600, 2_990, 3_500].map((atMs, index) => acknowledged(index, atMs))
  // The acknowledgement at 1,010 was in flight when the leader was killed at 1,000, so the gap starts after it.
  const faults = [fault(1_000, 1_010, 390), fault(3_000, 2_990, 510)]
  const lost = [2, 3, 6].map(messageId)
  const [first, second] = faultOutcomes({ events, lost, faults })
  expect(first).toMatchObject({ gapMs: 390, acknowledged: 4, lost: 2, oldestLostMs: 10 })
  expect(second).toMatchObject({ gapMs: 510, acknowledged: 3, lost: 1, oldestLostMs: 10 })
  expect(unattributedLosses({ events, lost, faults })).toBe(0)
})

test('reports the age of the oldest lost message', () => {
  const events = [acknowledged(0, 100), acknowledged(1, 2_000)]
  const [only] = faultOutcomes({ events, lost: [messageId(0)], faults: [fault(2_100, 2_000, 300)] })
  expect(only).toMatchObject({ lost: 1, oldestLostMs: 2_000 })
})

test('counts losses that cannot be attributed to a fault', () => {
  const events = [acknowledged(0, 100), acknowledged(1, 2_000)]
  const faults = [fault(500, 500, 300)]
  expect(unattributedLosses({ events, lost: [messageId(1)], faults })).toBe(1)
  expect(unattributedLosses({ events, lost: [messageId(1)], faults: [] })).toBe(1)
})

test('the timeline covers the acknowledgements around a fault and ends at the next fault', () => {
  const { fromMs, stepMs } = TIMELINE
  const events = [1_000 + fromMs - 1, 1_000 + fromMs, 1_000, 1_000 + stepMs - 1, 90_000].map((atMs, index) =>
    acknowledged(index, atMs),
  )
  const [only] = faultOutcomes({ events, lost: [], faults: [fault(1_000, 1_000, 1)] })
  const nonEmpty = [...(only?.timeline.entries() ?? [])].filter(([, count]) => count > 0)
  expect(only?.timeline).toHaveLength((TIMELINE.toMs - fromMs) / stepMs)
  expect(nonEmpty).toEqual([
    [0, 1],
    [-fromMs / stepMs, 2],
  ])
  const faults = [fault(1_000, 1_000, 1), fault(2_020, 2_000, 1)]
  const [first] = faultOutcomes({ events, lost: [], faults })
  expect(first?.timeline).toHaveLength((1_000 - fromMs) / stepMs)
})
