import { expect, test } from 'vitest'
import { LostEntries } from '../../../../src/broker/foundation/maintenance/lost-entries.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import type { Membership } from '../../../../src/raft/protocol/types.ts'
import type { CorruptRange } from '../../../../src/store/segment/corrupt-ranges.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

const range = (index: number): CorruptRange => ({
  offset: index * 100,
  end: (index + 1) * 100,
  first: index,
  last: index,
})

/** A leader that has applied 49 entries and has a new learner n1. Entry 3 is corrupt. */
class CorruptLeader {
  readonly clock = new ManualClock()
  readonly errors: string[] = []
  readonly status = { id: 'n0', role: 'leader' as 'leader' | 'follower', appliedIndex: 49 }
  members: Membership = { voters: ['n0'], outgoing: [], learners: ['n1'] }
  bad: readonly CorruptRange[] = [range(3)]
  /** The times at which entry 3 was reread. */
  readonly rereadsMs: number[] = []
  readonly markedLost: (readonly number[])[] = []
  isKnown = true
  readonly lost = new LostEntries(
    fakeDeps({
      state: {
        log: {
          corruptRanges: () => this.bad,
          recheck: ({ first }) => Promise.resolve(void (first === 3 && this.rereadsMs.push(this.clock.monotonicMs()))),
          markLost: (span) => {
            this.markedLost.push(span.map(({ first }) => first))
            if (this.isKnown) this.bad = this.bad.filter((candidate) => !span.includes(candidate))
            return Promise.resolve(this.isKnown)
          },
        },
      },
      store: { messagesIn: () => Promise.resolve([]) },
      replica: { status: () => ({ ...this.status, members: this.members }) },
      clock: this.clock,
      log: { ...silentLog, error: (_fields, text) => this.errors.push(text) },
    }),
  )

  /** Checks twice a second, like `CorruptionRepair`. */
  async advance(seconds: number, others: readonly string[] = ['n1']): Promise<void> {
    for (let half = 0; half < 2 * seconds; half++) {
      this.lost.prune()
      for (const candidate of this.bad) await this.lost.check(candidate, others)
      this.clock.advance(500)
    }
  }
}

test('a leader marks entries without a replica as lost after rereading them for a minute', async () => {
  const leader = new CorruptLeader()
  await leader.advance(60)
  expect(leader.rereadsMs).toEqual([1_000, 5_000, 20_000, 50_000])
  expect(leader.markedLost).toEqual([])
  await leader.advance(1)
  expect(leader.markedLost).toEqual([[3]])
})

test('a single node rereads corrupt entries but does not replace them until a new member needs them', async () => {
  const leader = new CorruptLeader()
  await leader.advance(600, [])
  expect([leader.rereadsMs.length, leader.markedLost]).toEqual([4, []])
  // The disk may have recovered in the meantime.
  await leader.advance(60)
  expect([leader.rereadsMs.length, leader.markedLost]).toEqual([8, []])
  await leader.advance(1)
  expect(leader.markedLost).toEqual([[3]])
})

test.each<[string, (leader: CorruptLeader) => void]>([
  [
    'a member that may have a copy has not responded',
    (leader) => {
      leader.members = { ...leader.members, learners: ['n1', 'n2'] }
    },
  ],
  [
    'an outgoing voter has not responded',
    (leader) => {
      leader.members = { ...leader.members, outgoing: ['n0', 'n2'] }
    },
  ],
  [
    'this node is not the leader',
    (leader) => {
      leader.status.role = 'follower'
    },
  ],
  [
    'this node has not applied the entry',
    (leader) => {
      leader.status.appliedIndex = 2
    },
  ],
])('does not mark an entry as lost while %s', async (_name, change) => {
  const leader = new CorruptLeader()
  change(leader)
  await leader.advance(120)
  expect(leader.markedLost).toEqual([])
})

test('restarts the grace period if an entry was readable in between', async () => {
  const leader = new CorruptLeader()
  await leader.advance(55)
  const { bad } = leader
  leader.bad = []
  await leader.advance(1)
  leader.lost.prune()
  leader.bad = bad
  await leader.advance(55)
  expect(leader.markedLost).toEqual([])
})

test('replaces adjacent corrupt ranges together, once all have passed the grace period', async () => {
  const leader = new CorruptLeader()
  await leader.advance(30)
  leader.bad = [range(3), range(4), range(6)]
  await leader.advance(60)
  expect(leader.markedLost).toEqual([])
  await leader.advance(1)
  expect(leader.markedLost).toEqual([[3, 4], [6]])
})

test('does not replace a range larger than 64 MiB', async () => {
  const leader = new CorruptLeader()
  leader.bad = [{ ...range(3), end: 300 + 64 * 1024 * 1024 + 1 }]
  await leader.advance(120)
  expect(leader.markedLost).toEqual([])
  expect(leader.errors).toEqual([expect.stringContaining('more than 64 MiB of consecutive entries are corrupt')])
})

test('logs once why a member cannot complete its initial sync, and keeps retrying', async () => {
  const leader = new CorruptLeader()
  leader.isKnown = false
  await leader.advance(600)
  expect(leader.markedLost.length).toBe(9)
  expect(leader.errors).toEqual([expect.stringContaining('may have changed topics, groups or offsets')])
})
