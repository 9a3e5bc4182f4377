/** Checks quorum and log arithmetic against naive models. */
import { fc, test } from '@fast-check/vitest'
import { describe, expect } from 'vitest'
import { LogRuns } from '../../src/raft/state/log-runs.ts'
import { Memberships } from '../../src/raft/membership/memberships.ts'
import { Inflights } from '../../src/raft/replication/inflights.ts'
import { Progress } from '../../src/raft/replication/progress.ts'
import { hasQuorum, quorumValue, tally } from '../../src/raft/membership/quorum.ts'
import type { Membership } from '../../src/raft/protocol/types.ts'
import { runsOf } from './core-harness.ts'

const ids = ['a', 'b', 'c', 'd', 'e', 'f', 'g']
const inSet = (bits: number) => (id: string) => ((bits >> ids.indexOf(id)) & 1) === 1
const membershipOf = (index: number): Membership => ({ voters: [`v${index}`], outgoing: [], learners: [] })
const voters = fc.subarray(ids, { minLength: 1 })
const membership: fc.Arbitrary<Membership> = fc.record({
  voters,
  outgoing: fc.oneof(fc.constant<string[]>([]), voters),
  learners: fc.constant<string[]>([]),
})
const values = fc.tuple(...ids.map(() => fc.nat(20))).map((each) => new Map(ids.map((id, at) => [id, each[at] ?? 0])))

/** All majorities of the given voters. */
function majorities(group: readonly string[]): string[][] {
  const all = Array.from({ length: 2 ** group.length }, (_, bits) => group.filter((_, at) => (bits >> at) & 1))
  return all.filter((set) => set.length * 2 > group.length)
}

describe('quorums', () => {
  test.prop([membership, values], { numRuns: 300 })(
    'quorumValue is the highest value held by a majority of each configuration',
    (members, value) => {
      const reached = (group: readonly string[]): number =>
        group.length === 0
          ? Infinity
          : Math.max(...majorities(group).map((set) => Math.min(...set.map((id) => value.get(id) ?? 0))))
      expect(quorumValue(members, (id) => value.get(id) ?? 0)).toBe(
        Math.min(reached(members.voters), reached(members.outgoing)),
      )
    },
  )

  test.prop([membership, fc.array(fc.constantFrom(true, false, undefined), { minLength: 7, maxLength: 7 })], {
    numRuns: 300,
  })('an election is decided exactly when the missing votes cannot change it', (members, votes) => {
    const voteOf = (id: string): boolean | undefined => votes[ids.indexOf(id)]
    const wins = (open: boolean): boolean => hasQuorum(members, (id) => voteOf(id) ?? open)
    expect(tally(members, voteOf)).toBe(wins(false) ? 'won' : wins(true) ? 'pending' : 'lost')
  })

  test.prop([fc.uniqueArray(fc.constantFrom(...ids), { minLength: 1 }), fc.nat(127), fc.nat(127)], { numRuns: 300 })(
    'any two quorums intersect',
    (group, first, second) => {
      const members = { voters: group, outgoing: [], learners: [] }
      if (!hasQuorum(members, inSet(first)) || !hasQuorum(members, inSet(second))) return
      expect(group.some((id) => inSet(first)(id) && inSet(second)(id))).toBe(true)
    },
  )
})

/** Non-decreasing terms, one per entry. */
const terms = fc.array(fc.nat(3), { maxLength: 30 }).map((steps) => {
  let term = 1
  return steps.map((step) => {
    if (step === 3) term += 1
    return term
  })
})

describe('LogRuns behaves like an array of terms', () => {
  test.prop([terms, fc.nat(30)])('term lookups, bounds and slices', (log, at) => {
    const runs = new LogRuns({ index: 0, term: 0 }, runsOf(log))
    expect(runs.lastIndex).toBe(log.length)
    expect(runs.lastTerm).toBe(log.at(-1) ?? 0)
    const first = Math.min(at, log.length) + 1
    for (let index = 0; index <= log.length + 2; index++) {
      expect(runs.termAt(index)).toBe(index === 0 ? 0 : log[index - 1])
    }
    if (log.length > 0) expect(runs.slice(first, log.length)).toEqual(runsOf(log.slice(first - 1), first - 1))
  })

  test.prop([terms, terms, fc.nat(30), fc.nat(30)])(
    'append, truncation and compaction',
    (log, more, truncateAt, start) => {
      const runs = new LogRuns({ index: 0, term: 0 }, runsOf(log))
      const kept = Math.min(truncateAt, log.length)
      runs.truncateAfter(kept)
      const lastTerm = log[kept - 1] ?? 0
      const tail = more.map((term) => term + lastTerm)
      runs.append(runsOf(tail, kept))
      const expected = [...log.slice(0, kept), ...tail]
      const from = Math.min(start, expected.length)
      runs.compactTo({ index: from, term: expected[from - 1] ?? 0 })
      expect(runs.start.index).toBe(from)
      for (let index = from; index <= expected.length + 1; index++) {
        expect(runs.termAt(index)).toBe(index === 0 ? 0 : expected[index - 1])
      }
      if (from > 0) expect(runs.termAt(from - 1)).toBeUndefined()
      expect(runs.toRuns()).toEqual(runsOf(expected.slice(from), from))
    },
  )

  test.prop([terms, terms, fc.nat(30)])('the first conflicting index', (log, other, after) => {
    const runs = new LogRuns({ index: 0, term: 0 }, runsOf(log))
    const prev = Math.min(after, log.length)
    if (other.length === 0) return
    let index = prev + 1
    while (index <= prev + other.length && log[index - 1] === other[index - prev - 1]) index++
    expect(runs.findConflict(runsOf(other, prev))).toBe(index)
  })

  test.prop([terms, fc.nat(32), fc.integer({ min: 0, max: 12 })])(
    'the highest possible match for (index, term)',
    (log, index, term) => {
      const runs = new LogRuns({ index: 0, term: 0 }, runsOf(log))
      let at = Math.min(index, log.length)
      while (at > 0 && (log[at - 1] ?? 0) > term) at--
      expect(runs.findConflictByTerm(index, term)).toEqual({ index: at, term: at === 0 ? 0 : log[at - 1] })
    },
  )

  test.prop([terms, fc.integer({ min: 1, max: 30 }), fc.integer({ min: 1, max: 4 })])(
    'ranges limited to a number of runs',
    (log, first, maxRuns) => {
      if (first > log.length) return
      const runs = new LogRuns({ index: 0, term: 0 }, runsOf(log))
      const last = runs.limitRange(first, maxRuns)
      const termCount = new Set(log.slice(first - 1, last)).size
      expect(termCount).toBeLessThanOrEqual(maxRuns)
      if (last < log.length) expect(new Set(log.slice(first - 1, last + 1)).size).toBe(maxRuns + 1)
    },
  )
})

describe('memberships', () => {
  test.prop([fc.uniqueArray(fc.integer({ min: 1, max: 40 }), { maxLength: 8 }), fc.nat(40), fc.nat(40)])(
    'the last retained membership is in effect',
    (indexes, truncateAt, start) => {
      indexes.sort((a, b) => a - b)
      const memberships = new Memberships(membershipOf(0), [], 0)
      for (const index of indexes) memberships.append({ index, membership: membershipOf(index) })
      const kept = [0, ...indexes].filter((index) => index <= truncateAt)
      memberships.truncateAfter(truncateAt)
      expect(memberships.currentIndex).toBe(kept.at(-1))
      memberships.compactTo(Math.min(start, truncateAt))
      expect(memberships.currentIndex).toBe(kept.at(-1))
      expect(memberships.current.voters).toEqual([`v${kept.at(-1)}`])
      expect(memberships.at(truncateAt).index).toBe(kept.at(-1))
    },
  )
})

describe('the in-flight window', () => {
  test.prop([
    fc.array(fc.oneof(fc.record({ send: fc.integer({ min: 1, max: 9 }) }), fc.record({ ack: fc.nat(60) })), {
      maxLength: 40,
    }),
  ])('counts messages and bytes, and keeps match below next', (steps) => {
    const window = { maxInflightMessages: 5, maxInflightBytes: 40 }
    const inflights = new Inflights(window)
    const progress = new Progress({ id: 'b', next: 1, session: 1, nowMs: 0, window })
    progress.becomeReplicate()
    let flights: { last: number; bytes: number }[] = []
    for (const step of steps) {
      if ('send' in step) {
        if (!progress.windowOpen) continue
        const last = progress.next + step.send - 1
        progress.sent(last, step.send * 3)
        inflights.add(last, step.send * 3)
        flights.push({ last, bytes: step.send * 3 })
      } else {
        const match = Math.min(step.ack, progress.next - 1)
        progress.acked(match, match, 0)
        inflights.freeTo(match)
        flights = flights.filter((flight) => flight.last > match)
      }
      expect(inflights.count).toBe(flights.length)
      expect(inflights.bytes).toBe(flights.reduce((sum, flight) => sum + flight.bytes, 0))
      expect(progress.match).toBeLessThan(progress.next)
      expect(progress.windowOpen).toBe(flights.length < 5 && inflights.bytes < 40)
    }
  })
})
