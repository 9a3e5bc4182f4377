import { expect, test } from 'vitest'
import { LostEntries } from '../../../src/broker/maintenance/lost-entries.ts'
import { silentLog } from '../../../src/lib/log.ts'
import type { Membership } from '../../../src/raft/protocol/types.ts'
import type { BadRange } from '../../../src/store/segment/corrupt-ranges.ts'
import { ManualClock } from '../../support/manual-clock.ts'

const range = (index: number): BadRange => ({ offset: index * 100, end: (index + 1) * 100, first: index, last: index })

/** A leader that has applied 49 entries and has a new learner n1. Entry 3 is corrupt. */
class Damaged {
  readonly clock = new ManualClock()
  readonly errors: string[] = []
  readonly status = { id: 'n0', role: 'leader' as 'leader' | 'follower', appliedIndex: 49 }
  members: Membership = { voters: ['n0'], outgoing: [], learners: ['n1'] }
  bad: readonly BadRange[] = [range(3)]
  /** The times at which entry 3 was reread. */
  readonly againMs: number[] = []
  readonly givenUp: (readonly number[])[] = []
  isKnown = true
  readonly lost = new LostEntries({
    log: {
      badRanges: () => this.bad,
      readAgain: ({ first }) => Promise.resolve(void (first === 3 && this.againMs.push(this.clock.monotonicMs()))),
      giveUp: (span) => {
        this.givenUp.push(span.map(({ first }) => first))
        if (this.isKnown) this.bad = this.bad.filter((one) => !span.includes(one))
        return Promise.resolve(this.isKnown)
      },
    },
    store: { messagesIn: () => Promise.resolve([]) },
    replica: { status: () => ({ ...this.status, members: this.members }) },
    clock: this.clock,
    logger: { ...silentLog, error: (_fields, text) => this.errors.push(text) },
  })

  /** Checks twice a second, like `CorruptionRepair`. */
  async pass(seconds: number, others: readonly string[] = ['n1']): Promise<void> {
    for (let half = 0; half < 2 * seconds; half++) {
      this.lost.tidy()
      for (const one of this.bad) await this.lost.look(one, others)
      this.clock.advance(500)
    }
  }
}

test('a leader marks entries without a replica as lost after rereading them for a minute', async () => {
  const of = new Damaged()
  await of.pass(60)
  expect(of.againMs).toEqual([1_000, 5_000, 20_000, 50_000])
  expect(of.givenUp).toEqual([])
  await of.pass(1)
  expect(of.givenUp).toEqual([[3]])
})

test('a single node rereads corrupt entries but does not replace them until a new member needs them', async () => {
  const of = new Damaged()
  await of.pass(600, [])
  expect([of.againMs.length, of.givenUp]).toEqual([4, []])
  // The disk may have recovered in the meantime.
  await of.pass(60)
  expect([of.againMs.length, of.givenUp]).toEqual([8, []])
  await of.pass(1)
  expect(of.givenUp).toEqual([[3]])
})

test.each<[string, (of: Damaged) => void]>([
  ['a member that may have a copy has not responded', (of) => (of.members = { ...of.members, learners: ['n1', 'n2'] })],
  ['an outgoing voter has not responded', (of) => (of.members = { ...of.members, outgoing: ['n0', 'n2'] })],
  ['this node is not the leader', (of) => (of.status.role = 'follower')],
  ['this node has not applied the entry', (of) => (of.status.appliedIndex = 2)],
])('does not mark an entry as lost while %s', async (_name, change) => {
  const of = new Damaged()
  change(of)
  await of.pass(120)
  expect(of.givenUp).toEqual([])
})

test('restarts the grace period if an entry was readable in between', async () => {
  const of = new Damaged()
  await of.pass(55)
  const { bad } = of
  of.bad = []
  await of.pass(1)
  of.lost.tidy()
  of.bad = bad
  await of.pass(55)
  expect(of.givenUp).toEqual([])
})

test('replaces adjacent corrupt ranges together, once all have passed the grace period', async () => {
  const of = new Damaged()
  await of.pass(30)
  of.bad = [range(3), range(4), range(6)]
  await of.pass(60)
  expect(of.givenUp).toEqual([])
  await of.pass(1)
  expect(of.givenUp).toEqual([[3, 4], [6]])
})

test('does not replace a range larger than 64 MiB', async () => {
  const of = new Damaged()
  of.bad = [{ ...range(3), end: 300 + 64 * 1024 * 1024 + 1 }]
  await of.pass(120)
  expect(of.givenUp).toEqual([])
  expect(of.errors).toEqual([expect.stringContaining('more than 64 MiB of consecutive entries are corrupt')])
})

test('logs once why a member cannot complete its initial sync, and keeps retrying', async () => {
  const of = new Damaged()
  of.isKnown = false
  await of.pass(600)
  expect(of.givenUp.length).toBe(9)
  expect(of.errors).toEqual([expect.stringContaining('may have changed topics, groups or offsets')])
})
