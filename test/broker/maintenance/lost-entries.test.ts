import { expect, test } from 'vitest'
import { LostEntries } from '../../../src/broker/maintenance/lost-entries.ts'
import { silentLog } from '../../../src/lib/log.ts'
import type { Membership } from '../../../src/raft/protocol/types.ts'
import type { BadRange } from '../../../src/store/segment/corrupt-ranges.ts'
import { ManualClock } from '../../support/manual-clock.ts'

const range = (index: number): BadRange => ({ offset: index * 100, end: (index + 1) * 100, first: index, last: index })

/** A leader that has applied 49 entries, to which n1 was added; entry 3 has rotted. */
class Damaged {
  readonly clock = new ManualClock()
  readonly errors: string[] = []
  readonly status = { id: 'n0', role: 'leader' as 'leader' | 'follower', appliedIndex: 49 }
  members: Membership = { voters: ['n0'], outgoing: [], learners: ['n1'] }
  bad: readonly BadRange[] = [range(3)]
  /** When the disk was asked again for entry 3. */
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

  /** Looks twice a second, as `CorruptionRepair` does. */
  async pass(seconds: number, others: readonly string[] = ['n1']): Promise<void> {
    for (let half = 0; half < 2 * seconds; half++) {
      this.lost.tidy()
      for (const one of this.bad) await this.lost.look(one, others)
      this.clock.advance(500)
    }
  }
}

test('a leader gives up what no member has once its disk was asked for it again, for a minute', async () => {
  const of = new Damaged()
  await of.pass(60)
  expect(of.againMs).toEqual([1_000, 5_000, 20_000, 50_000])
  expect(of.givenUp).toEqual([])
  await of.pass(1)
  expect(of.givenUp).toEqual([[3]])
})

test('a node by itself asks its disk, and leaves its log as it is until there is a member to be filled', async () => {
  const of = new Damaged()
  await of.pass(600, [])
  expect([of.againMs.length, of.givenUp]).toEqual([4, []])
  // The disk may have come to itself since.
  await of.pass(60)
  expect([of.againMs.length, of.givenUp]).toEqual([8, []])
  await of.pass(1)
  expect(of.givenUp).toEqual([[3]])
})

test.each<[string, (of: Damaged) => void]>([
  ['a member has not answered, which may have it', (of) => (of.members = { ...of.members, learners: ['n1', 'n2'] })],
  ['so has one that a change is about to take out', (of) => (of.members = { ...of.members, outgoing: ['n0', 'n2'] })],
  ['this node does not lead', (of) => (of.status.role = 'follower')],
  ['this node has not applied it', (of) => (of.status.appliedIndex = 2)],
])('nothing is given up while %s', async (_name, change) => {
  const of = new Damaged()
  change(of)
  await of.pass(120)
  expect(of.givenUp).toEqual([])
})

test('what was sound for a moment is damaged anew', async () => {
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

test('damage that hangs together is given up as one, once all of it was looked at for so long', async () => {
  const of = new Damaged()
  await of.pass(30)
  of.bad = [range(3), range(4), range(6)]
  await of.pass(60)
  expect(of.givenUp).toEqual([])
  await of.pass(1)
  expect(of.givenUp).toEqual([[3, 4], [6]])
})

test('nor is a stretch that no memory should hold', async () => {
  const of = new Damaged()
  of.bad = [{ ...range(3), end: 300 + 64 * 1024 * 1024 + 1 }]
  await of.pass(120)
  expect(of.givenUp).toEqual([])
  expect(of.errors).toEqual([expect.stringContaining('more than 64 MiB in a row have rotted')])
})

test('an operator is told once why a member cannot be filled, and it is tried again', async () => {
  const of = new Damaged()
  of.isKnown = false
  await of.pass(600)
  expect(of.givenUp.length).toBe(9)
  expect(of.errors).toEqual([expect.stringContaining('may have changed topics, groups or offsets')])
})
