import { expect, test } from 'vitest'
import { type Election, lossIntervalOf } from '../../../../src/broker/foundation/group/loss-interval.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'

/** Entry N was stored at second N. Entries up to 10 are deleted, and entry 40 is corrupt. */
const log: Election['log'] = fakeDeps({
  state: () => ({
    start: { index: 10, term: 2 },
    runs: [
      { term: 3, first: 11, last: 30 },
      { term: 5, first: 31, last: 40 },
      { term: 6, first: 41, last: 41 },
    ],
    memberships: [],
  }),
  timestampAt: (index) => (index === 40 ? undefined : index * 1_000),
})

test.each<[string, Partial<Election>, number[]]>([
  ['starts at the last entry of the declared term', {}, [29_750, 60_250]],
  ['ends when the lease of the former leader does', { leaseMs: 1_000 }, [29_750, 61_250]],
  ['starts at the last intact entry after an offline recovery', { intactIndex: 20 }, [19_750, 60_250]],
  ['starts at the log start if the declared term ends there', { declaredTerm: 2 }, [9_750, 60_250]],
  ['is unknown if the end of the declared term is deleted', { declaredTerm: 1 }, []],
  ['is unknown if the end of the declared term is corrupt', { declaredTerm: 5 }, []],
  ['tolerates a leader whose clock is slightly behind', { nowMs: 29_600 }, [29_750, 29_850]],
  ['is unknown if the clock was set back', { nowMs: 29_000, leaseMs: 1_000 }, []],
])('the interval %s', (_name, election, expected) => {
  const interval = lossIntervalOf({
    log,
    declaredTerm: 3,
    intactIndex: Infinity,
    leaseMs: 0,
    nowMs: 60_000,
    ...election,
  })
  expect(Object.values(interval)).toEqual(expected)
})
