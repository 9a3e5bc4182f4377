import { fc, it } from '@fast-check/vitest'
import { describe, expect, test } from 'vitest'
import {
  type Decision,
  decideFitness,
  FIRST_DECISION,
} from '../../../../src/broker/foundation/group/fitness-decision.ts'
import {
  CHECK_PERIOD_MS,
  type Observation,
  type ObservedMember,
} from '../../../../src/broker/foundation/group/fitness-observation.ts'
import type { Report } from '../../../../src/broker/foundation/group/fitness-reports.ts'

const LIMIT_MS = 2_000

function member(
  id: string,
  report: Partial<Report> = {},
  follower: Partial<ObservedMember['follower']> = {},
): ObservedMember {
  return {
    id,
    isVoter: true,
    report: { term: 1, hasLeader: true, appliedIndex: 9, nameServers: [], flushMs: 2, ...report },
    isStarved: false,
    delayMs: 0,
    unansweredMs: 0,
    dialFailure: undefined,
    follower: { match: 9, isSynced: true, isHealthy: true, lastContactMs: 10, ...follower },
  }
}

const well: Observation = {
  limitMs: LIMIT_MS,
  slowDiskLimitMs: 500,
  contactTimeoutMs: 500,
  role: 'leader',
  leader: 'n0',
  quorum: 2,
  isTransferring: false,
  leaderlessMs: 0,
  isDiskFull: false,
  isDiskSlow: false,
  isDiskTooSlow: false,
  flushMs: 2,
  writeLagMs: 0,
  commitLagMs: 0,
  applyLagMs: 0,
  groupLagMs: 0,
  isGroupLagKnown: true,
  withoutDescriptorsMs: 0,
  isStarved: false,
  missesNameServers: false,
  isCutOffFromNameServers: false,
  isCutOffFromBalancer: false,
  members: [member('n1'), member('n2')],
}

const slowDisk = (flushMs: number) => ({ flushMs, isDiskSlow: flushMs > 500, isDiskTooSlow: flushMs > 500 })
const lasting = (forMs: number, change: Partial<Observation>): Observation[] =>
  Array.from({ length: forMs / CHECK_PERIOD_MS }, () => ({ ...well, ...change }))

function decisionsOf(observations: readonly Observation[]): Decision[] {
  let decision = FIRST_DECISION
  return observations.map((now) => {
    decision = decideFitness(decision, now)
    return decision
  })
}

/** Leadership does not move, so each of them fails. */
const attemptsOf = (observations: readonly Observation[]) =>
  decisionsOf(observations).flatMap(({ handover: { to } }, at) =>
    to === undefined ? [] : { to, at, atMs: (at + 1) * CHECK_PERIOD_MS },
  )

const often = <T>(usual: T, other: fc.Arbitrary<T>): fc.Arbitrary<T> =>
  fc.oneof({ weight: 4, arbitrary: fc.constant(usual) }, { weight: 1, arbitrary: other })
const rarely = often(false, fc.constant(true))
const durationMs = often(0, fc.nat(6_000))

const anyMember = (id: string): fc.Arbitrary<ObservedMember> =>
  fc
    .record({
      isLearner: rarely,
      isIll: rarely,
      isSyncing: rarely,
      lastContactMs: durationMs,
      delayMs: durationMs,
      flushMs: often<number | undefined>(2, fc.option(fc.nat(3_000), { nil: undefined })),
    })
    .map(({ isLearner, isIll, isSyncing, lastContactMs, delayMs, flushMs }) => ({
      ...member(id, { flushMs }, { isHealthy: !isIll, isSynced: !isSyncing, lastContactMs }),
      isVoter: !isLearner,
      delayMs,
    }))

const anyChange = fc.record({
  role: often<Observation['role']>('leader', fc.constantFrom('follower', 'alone')),
  leader: fc.constantFrom('n1', null),
  isTransferring: rarely,
  leaderlessMs: durationMs,
  isDiskFull: rarely,
  isDiskTooSlow: fc.boolean(),
  flushMs: fc.nat(4_000),
  writeLagMs: durationMs,
  commitLagMs: durationMs,
  applyLagMs: durationMs,
  groupLagMs: durationMs,
  withoutDescriptorsMs: durationMs,
  isCutOffFromNameServers: rarely,
  isCutOffFromBalancer: rarely,
  members: fc.tuple(anyMember('n1'), anyMember('n2')),
})
const anyHistory = fc
  .array(fc.tuple(fc.integer({ min: 1, max: 30 }), anyChange), { minLength: 1, maxLength: 10 })
  .map((phases) => phases.flatMap(([checks, change]) => lasting(checks * CHECK_PERIOD_MS, change)))

describe('whatever a node observes', () => {
  it.prop([anyHistory])('it sheds its clients or hands over only with a fault, which is also a symptom', (history) => {
    const wrong = decisionsOf(history).filter(({ fault, symptom, isStale, isShedding, handover }, at) => {
      if (isStale && (!isShedding || history[at]?.role !== 'follower')) return true
      return fault === undefined ? isShedding || handover.to !== undefined : symptom === undefined
    })
    expect(wrong).toEqual([])
  })

  it.prop([anyHistory])('its successor is a voter that has been better throughout the limit', (history) => {
    for (const { to, at } of attemptsOf(history)) {
      const recent = history.slice(0, at + 1).slice(-LIMIT_MS / CHECK_PERIOD_MS)
      expect([recent.length * CHECK_PERIOD_MS, history[at]?.isTransferring]).toEqual([LIMIT_MS, false])
      const isBetter = ({ role, members, flushMs }: Observation): boolean => {
        const { isVoter, follower, report } = members.find(({ id }) => id === to) ?? {}
        if (role !== 'leader' || isVoter !== true || follower?.isSynced !== true || follower.lastContactMs > 500) {
          return false
        }
        return follower.isHealthy || 2 * (report?.flushMs ?? Infinity) <= flushMs
      }
      expect(recent.filter((now) => !isBetter(now))).toEqual([])
    }
  })

  it.prop([anyHistory])('it never tries two handovers within the limit', (history) => {
    const timesMs = attemptsOf(history).map(({ atMs }) => atMs)
    expect(timesMs.filter((atMs, at) => atMs - (timesMs[at - 1] ?? 0) < LIMIT_MS)).toEqual([])
  })

  it.prop([
    anyHistory,
    fc.constantFrom<Partial<Observation>>(slowDisk(600), slowDisk(5_000), { isDiskFull: true }, { applyLagMs: 4_000 }),
  ])('it hands over within a minute if it alone has a lasting fault', (history, fault) => {
    expect(attemptsOf([...history, ...lasting(60_000, fault)]).at(-1)?.at).toBeGreaterThanOrEqual(history.length)
  })

  it.prop([anyHistory, fc.constantFrom('leader', 'follower')])('it is fit as soon as all is well', (history, role) => {
    const last = decisionsOf([...history, { ...well, role }]).at(-1)
    expect(last).toMatchObject({ fault: undefined, symptom: undefined, isStale: false, isShedding: false })
  })
})

describe('disks that are all slow', () => {
  it.prop([
    fc.integer({ min: 100, max: 5_000 }),
    fc.array(fc.array(fc.nat(99), { minLength: 3, maxLength: 3 }), { minLength: 30 }),
  ])('cause no handover while they differ by less than a factor of two', (baseMs, phases) => {
    const history = phases.flatMap((percents) => {
      const [ownMs = 0, ...othersMs] = percents.map((percent) => baseMs * (1 + percent / 100))
      const members = othersMs.map((flushMs, at) => member(`n${at + 1}`, { flushMs }, { isHealthy: flushMs <= 500 }))
      return lasting(2_000, { ...slowDisk(ownMs), members })
    })
    expect(attemptsOf(history)).toEqual([])
  })

  test.each([
    [2, 2_000],
    [100, 4_000],
    [200, 8_000],
    [400, 16_000],
    [401, undefined],
  ])('a leader that needs 800 ms hands over to a member that needs %i ms after %s ms', (flushMs, expectedMs) => {
    const members = [member('n1', { flushMs })]
    expect(attemptsOf(lasting(60_000, { ...slowDisk(800), members }))[0]?.atMs).toBe(expectedMs)
  })

  test('a leader whose disk hangs hands over even to a slow member', () => {
    const members = [member('n1', { flushMs: 700 }, { isHealthy: false })]
    const history = lasting(10_000, { members }).map((now, at) => ({ ...now, ...slowDisk(at * CHECK_PERIOD_MS) }))
    expect(attemptsOf(history)[0]).toMatchObject({ to: 'n1' })
  })

  test.each([
    [900, false],
    [2_000, true],
  ])('a follower that needs %i ms and is briefly behind sheds its clients: %s', (flushMs, isShedding) => {
    const now = { ...well, ...slowDisk(flushMs), role: 'follower', leader: 'n1', groupLagMs: 400 } as const
    expect(decideFitness(FIRST_DECISION, now)).toMatchObject({ isShedding })
  })
})

const successorOf = (...members: ObservedMember[]) => attemptsOf(lasting(2_000, { ...slowDisk(800), members }))[0]?.to

const backoffAfter = (ms: number) =>
  decisionsOf([...lasting(2_000, slowDisk(800)), ...lasting(ms, { role: 'follower' })]).at(-1)?.handover.backoffMs

describe('a handover', () => {
  test('goes to the member that lacks the fewest entries, unless it has a symptom', () => {
    expect(successorOf(member('n1', {}, { match: 8 }), member('n2'))).toBe('n2')
    expect(successorOf(member('n1', {}, { match: 8 }), member('n2', {}, { isHealthy: false }))).toBe('n1')
    expect(successorOf(member('n1', {}, { match: 0 }))).toBeUndefined()
  })

  test('goes to a healthy member that has not reported its latency', () => {
    const members = [member('n1', { flushMs: undefined }, { isHealthy: false }), { ...member('n2'), report: undefined }]
    expect(attemptsOf(lasting(2_000, { ...slowDisk(800), members }))).toMatchObject([{ to: 'n2' }])
  })

  test('that fails is repeated less and less often', () => {
    const seconds = attemptsOf(lasting(125_000, slowDisk(5_000))).map(({ atMs }) => atMs / 1_000)
    expect(seconds).toEqual([2, 4, 8, 16, 32, 62, 92, 122])
  })

  test.each([800, 5_000])('that brings flushes of %i ms to the successor doubles the wait for the next', (flushMs) => {
    const members = [member('n1', { backoffMs: 8_000 }), member('n2')]
    const decisions = decisionsOf(lasting(8_000, { ...slowDisk(flushMs), members }))
    expect(decisions.filter(({ handover }) => handover.to !== undefined)).toEqual([decisions.at(-1)])
    expect(decisions.at(-1)?.handover.backoffMs).toBe(16_000)
  })

  test('that has helped for a while does not delay the remedy of an outage', () => {
    const members = [member('n1', { backoffMs: 60_000 }), member('n2')]
    const waitMs = (flushMs: number) =>
      attemptsOf([...lasting(5_000, { members }), ...lasting(60_000, { ...slowDisk(flushMs), members })])[0]?.atMs
    expect([waitMs(5_000), waitMs(800)]).toEqual([7_000, 65_000])
  })

  test('is forgotten after five minutes', () => {
    expect([backoffAfter(299_000), backoffAfter(300_000)]).toEqual([4_000, 0])
  })
})

describe('a follower that is behind', () => {
  const behind = { role: 'follower', leader: 'n1', groupLagMs: 6_000 } as const
  const causeAfter = (...changes: Partial<Observation>[]) =>
    decisionsOf(changes.map((change) => ({ ...well, ...behind, ...change }))).at(-1)?.fault?.cause
  const cutOff = { leader: null, leaderlessMs: 2 * LIMIT_MS }
  const justLost = { leader: null, leaderlessMs: CHECK_PERIOD_MS }
  const linked = (forMs: number) => lasting(forMs, behind)

  test('is catching up after a restart, and once its link has returned', () => {
    expect([causeAfter({ ...justLost, isGroupLagKnown: false }), causeAfter(cutOff, ...linked(LIMIT_MS))]).toEqual([
      'catching-up',
      'catching-up',
    ])
  })

  test('has a network fault if it loses the leader again before it has caught up', () => {
    expect(causeAfter(cutOff, ...linked(LIMIT_MS), justLost)).toBe('peer-network')
  })

  test('still has a network fault if its link works only for moments', () => {
    const slow = { members: [{ ...member('n1'), delayMs: LIMIT_MS / 2 }, member('n2')] }
    expect(causeAfter(cutOff, ...linked(1_200), slow, ...linked(1_200))).toBe('peer-network')
  })
})
