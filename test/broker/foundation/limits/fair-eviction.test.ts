/** Bounded maps in which one user's entries must not displace another's. */
import { expect, test } from 'vitest'
import { outcomeUnknown } from '../../../../src/broker/foundation/replication/proposal-outcomes.ts'
import { brokerError } from '../../../../src/broker/foundation/common/errors.ts'
import { UnknownOutcomes } from '../../../../src/broker/messaging/produce/unknown-outcomes.ts'
import { errorCode } from '../../../../src/lib/errors.ts'
import { evictFairly } from '../../../../src/lib/evict-oldest.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

test.each([
  ['abbbbbbb', 1, '01234567'],
  ['abbbbbbbb', 1, '0345678'],
  ['abbbbcccc', 1, '0234678'],
  ['abcdefghi', 1, '2345678'],
  ['abbbb', 2, '034'],
])('of entries with the owners %s and the size %i, a limit of 8 keeps %s', (owners, size, kept) => {
  const entries = new Map(owners.split('').map((owner, at) => [at, { owner }]))
  expect(evictFairly(entries, 8, () => size)).toHaveLength(owners.length - kept.length)
  expect([...entries.keys()].join('')).toBe(kept)
})

test("a flood of unknown outcomes does not turn another user's into a rejection", () => {
  const outcomes = new UnknownOutcomes(new ManualClock())
  const fail = (owner: string, id: number, error: Error) =>
    errorCode(outcomes.errorFor(owner, `UNIQ_KEY\u0001${id}\u0002`, error, owner))
  const unknown = outcomeUnknown('timed out')
  fail('bank', 0, unknown)
  for (let id = 0; id < 66_000; id++) fail('shop', id, unknown)
  const full = brokerError('BROKER_DISK_FULL', 'full')
  expect([fail('bank', 0, full), fail('shop', 0, full)]).toEqual(['BROKER_OUTCOME_UNKNOWN', 'BROKER_DISK_FULL'])
})
