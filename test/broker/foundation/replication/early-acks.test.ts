/** Early acknowledgements stay within their bounds under any interleaving of events. */
import { fc, test } from '@fast-check/vitest'
import { describe, expect } from 'vitest'
import { modeCommands } from '../../../../src/broker/foundation/metadata/group-mode.ts'
import type { Draft } from '../../../../src/broker/foundation/replication/proposal-flight.ts'
import type { AckWhen } from '../../../../src/broker/foundation/common/ports.ts'
import { LocalProposals } from '../../../../src/broker/foundation/replication/proposals.ts'
import { QueueCounters } from '../../../../src/broker/foundation/replication/queue-counters.ts'
import type { RecordDraft } from '../../../../src/message/record.ts'
import { recordLength } from '../../../../src/message/record-writer.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { draft, recordDrafts } from '../../../message/drafts.ts'

const MAX_BYTES = 2_000
const MAX_MS = 500

function record(bytes: number): RecordDraft {
  return draft({ topic: 'a', queueId: 0, body: Buffer.alloc(bytes), properties: Buffer.alloc(0) })
}

/** One send: its log index and whether it was acknowledged. */
interface Sent {
  readonly bytes: number
  readonly when: AckWhen
  index: number
  acknowledged: boolean
}

/** Proposals over a scripted log, with a record of all sends. */
class Fixture {
  readonly clock = new ManualClock()
  readonly proposals: LocalProposals
  readonly sent: Sent[] = []
  readonly leadership = { isReady: true, isReadOnly: false, term: 1 }
  mode: 'sync' | 'async' = 'sync'
  lastIndex = 0
  commit = 0
  stable = 0
  /** When each entry was proposed. */
  readonly proposedMs = new Map<number, number>()
  readonly #terms = new Map<number, number>()
  readonly #byRecord = new Map<RecordDraft, Sent>()

  constructor() {
    this.proposals = new LocalProposals(
      fakeDeps({
        isQueueClosed: () => false,
        owners: { admit: () => ({ release() {} }) },
        log: {
          propose: (draft: Draft) => {
            this.lastIndex++
            this.proposedMs.set(this.lastIndex, this.clock.monotonicMs())
            this.#terms.set(this.lastIndex, this.leadership.term)
            for (const item of recordDrafts(draft.entry.records)) {
              const sent = this.#byRecord.get(item)
              if (sent !== undefined) sent.index = this.lastIndex
            }
            draft.placed = { offsets: draft.entry.records.map(() => 0), timestampMs: 1 }
            return { index: this.lastIndex, term: this.leadership.term }
          },
          proposalRejection: () => (this.leadership.isReady ? undefined : 'notLeader'),
          flush: () => {},
          expedite: () => {},
        },
        leadership: this.leadership,
        counters: new QueueCounters({ nextQueueOffset: () => 0 }),
        replication: () => this.mode,
        mayBegin: () => true,
        gate: { isClosed: () => true, close() {} },
        proposing: () => {},
        formatError: () => undefined,
        clock: this.clock,
        options: {
          maxInFlightBytes: 100_000,
          maxEntryBytes: 4_000,
          proposalTimeoutMs: 2_500,
          queueWaitMs: 1_000,
          maxUnflushedBytes: Infinity,
          expediteBytes: Infinity,
          maxUnreplicatedBytes: MAX_BYTES,
          maxUnreplicatedMs: MAX_MS,
        },
      }),
    )
  }

  send(bytes: number, when: AckWhen): void {
    const draft = record(bytes)
    const sent: Sent = { bytes: recordLength(draft), when, index: 0, acknowledged: false }
    this.#byRecord.set(draft, sent)
    this.sent.push(sent)
    const done = (error: Error | undefined): void => {
      if (error !== undefined) return
      sent.acknowledged = true
      if (sent.index <= this.commit) return
      // Check at the moment of the early acknowledgement, not only between steps.
      expect([this.mode, sent.when]).toEqual(['async', 'byMode'])
      expect(sent.index).toBeLessThanOrEqual(this.stable)
      expect(this.unreplicated()).toBeLessThanOrEqual(MAX_BYTES)
      expect(this.clock.monotonicMs() - (this.proposedMs.get(this.commit + 1) ?? 0)).toBeLessThanOrEqual(MAX_MS)
    }
    this.proposals.records([draft], done, when)
  }

  unreplicated(): number {
    return this.sent
      .filter((item) => item.acknowledged && item.index > this.commit)
      .reduce((sum, item) => sum + item.bytes, 0)
  }

  sync(count: number): void {
    this.stable = Math.min(this.lastIndex, this.stable + count)
    this.proposals.stable(this.stable)
  }

  commitNext(count: number): void {
    for (let left = count; left > 0 && this.commit < this.lastIndex; left--) {
      this.commit++
      const term = this.#terms.get(this.commit) ?? 0
      this.proposals.applied({ index: this.commit, term }, undefined)
    }
    this.proposals.stable(this.stable)
  }

  /** Another leader takes over for a while and truncates this node's log after `lastIndex`. */
  truncateAfter(lastIndex: number): void {
    this.leadership.isReady = false
    this.proposals.roleChanged()
    this.lastIndex = lastIndex
    this.stable = lastIndex
    this.loseLeadership()
  }

  /** Another leader takes over and commits the log, and then this node is re-elected. */
  loseLeadership(): void {
    this.leadership.isReady = false
    this.proposals.roleChanged()
    this.clock.turn()
    this.proposals.stable(this.stable)
    this.commitNext(this.lastIndex)
    this.leadership.term += 2
    this.leadership.isReady = true
    this.proposals.roleChanged()
  }
}

type Step =
  | readonly ['send', number, AckWhen]
  | readonly ['sync' | 'commit' | 'wait', number]
  | readonly ['mode', 'sync' | 'async']
  | readonly ['leave']

const ackWhen = fc.constantFrom<AckWhen>('byMode', 'applied')
const step: fc.Arbitrary<Step> = fc.oneof(
  { weight: 6, arbitrary: fc.tuple(fc.constant('send' as const), fc.integer({ min: 0, max: 1_200 }), ackWhen) },
  { weight: 4, arbitrary: fc.tuple(fc.constant('sync' as const), fc.integer({ min: 1, max: 4 })) },
  { weight: 2, arbitrary: fc.tuple(fc.constant('commit' as const), fc.integer({ min: 1, max: 3 })) },
  { weight: 2, arbitrary: fc.tuple(fc.constant('wait' as const), fc.integer({ min: 1, max: 400 })) },
  { weight: 1, arbitrary: fc.tuple(fc.constant('mode' as const), fc.constantFrom('sync' as const, 'async' as const)) },
  { weight: 1, arbitrary: fc.constant(['leave'] as const) },
)

describe('early acknowledgements', () => {
  test.prop([fc.array(step, { maxLength: 80 })], { numRuns: 400 })(
    'never exceed their bounds, in any mode and across mode and leader changes',
    (steps) => {
      const fixture = new Fixture()
      for (const each of steps) {
        if (each[0] === 'send') fixture.send(each[1], each[2])
        else if (each[0] === 'sync') fixture.sync(each[1])
        else if (each[0] === 'commit') fixture.commitNext(each[1])
        else if (each[0] === 'wait') fixture.clock.advance(each[1])
        else if (each[0] === 'mode') fixture.mode = each[1]
        else fixture.loseLeadership()
        fixture.clock.turn()
        expect(fixture.proposals.unreplicatedBytes).toBe(fixture.unreplicated())
        expect(fixture.unreplicated()).toBeLessThanOrEqual(MAX_BYTES)
      }
      fixture.commitNext(fixture.lastIndex)
      expect(fixture.proposals.unreplicatedBytes).toBe(0)
      fixture.proposals.close()
    },
  )

  test('stop at the bound without followers, and resume after the commit', () => {
    const fixture = new Fixture()
    fixture.mode = 'async'
    for (let at = 0; at < 10; at++) {
      fixture.send(500, 'byMode')
      fixture.clock.turn()
      fixture.sync(1)
    }
    const acknowledgedSends = fixture.sent.filter(({ acknowledged }) => acknowledged)
    expect(acknowledgedSends.length).toBeGreaterThan(0)
    expect(acknowledgedSends.length).toBeLessThan(10)
    fixture.commitNext(10)
    expect(fixture.sent.every(({ acknowledged }) => acknowledged)).toBe(true)
  })

  test('apply to a message, but not to a half message in the same entry', () => {
    const fixture = new Fixture()
    fixture.mode = 'async'
    fixture.send(10, 'byMode')
    fixture.send(10, 'applied')
    fixture.clock.turn()
    expect(fixture.sent.map(({ acknowledged }) => acknowledged)).toEqual([false, false])
    fixture.sync(1)
    expect(fixture.sent.map(({ acknowledged }) => acknowledged)).toEqual([true, false])
    fixture.commitNext(1)
    expect(fixture.sent.map(({ acknowledged }) => acknowledged)).toEqual([true, true])
  })

  test('do not apply to entries after a pending switch to sync replication', async () => {
    const fixture = new Fixture()
    fixture.mode = 'async'
    const acknowledged = (): boolean[] => fixture.sent.map((item) => item.acknowledged)
    fixture.send(10, 'byMode')
    const change = fixture.proposals.command(modeCommands.set({ replication: 'sync' }))
    for (const bytes of [10, 20]) fixture.send(bytes, 'byMode')
    fixture.clock.turn()
    fixture.sync(3)
    expect(acknowledged()).toEqual([true, false, false])
    // Another leader truncates the switch and what follows. This node is re-elected, still with async replication.
    change.catch(() => undefined)
    fixture.truncateAfter(1)
    fixture.send(10, 'byMode')
    fixture.clock.turn()
    fixture.sync(1)
    expect(acknowledged()).toEqual([true, false, false, true])
    await expect(change).rejects.toThrow('truncated by another leader')
  })

  test('never apply to commands', async () => {
    const fixture = new Fixture()
    fixture.mode = 'async'
    let isDone = false
    const done = fixture.proposals.command(modeCommands.set({ replication: 'sync' })).then(() => {
      isDone = true
    })
    fixture.clock.turn()
    fixture.sync(1)
    await Promise.resolve()
    expect(isDone).toBe(false)
    fixture.commitNext(1)
    await done
  })
})
