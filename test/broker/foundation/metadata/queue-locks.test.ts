import { expect, test } from 'vitest'
import { QueueLocks } from '../../../../src/broker/foundation/metadata/queue-locks.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

const HOUR_MS = 3_600_000
const queue = { topic: 'T', queueId: 0 }

/** The lock table of a new leader that inherited a lock. */
function setup(): { locks: QueueLocks; clock: ManualClock } {
  const clock = new ManualClock()
  const locks: QueueLocks = new QueueLocks({
    proposals: {
      commandWithRecords: async ({ op, args }) => {
        locks.apply(op, args)
        return []
      },
    },
    clock,
    leaseMs: 60_000,
  })
  locks.load([['CG@T@0', 'gone']])
  locks.elected(2)
  return { locks, clock }
}

test('an inherited lock expires a minute after the election, regardless of when it is requested', async () => {
  const { locks, clock } = setup()
  expect(await locks.lock('CG', 'new', [queue], 'shop')).toEqual([])
  clock.advance(HOUR_MS)
  expect(await locks.lock('CG', 'new', [queue], 'shop')).toEqual([queue])
})

test('a group counts as locked only after a member acquires or renews a lock on this leader', async () => {
  const { locks } = setup()
  expect(locks.isGroupLocked('CG')).toBe(false)
  await locks.lock('CG', 'gone', [queue], 'shop')
  expect(locks.isGroupLocked('CG')).toBe(true)
})
