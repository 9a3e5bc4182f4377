import { describe, expect, test } from 'vitest'
import { modeCommands } from '../../../../src/broker/foundation/metadata/group-mode.ts'
import { lossCommands } from '../../../../src/broker/foundation/metadata/losses.ts'
import type { RecordDraft } from '../../../../src/message/record.ts'
import { encodeBatch } from '../../../../src/message/batch.ts'
import { errorCode } from '../../../../src/lib/errors.ts'
import { batchDraft, draftLength } from '../../../../src/message/batch-draft.ts'
import { collectGarbage } from '../../../support/collect-garbage.ts'
import { record, setup } from './proposals-fixture.ts'
import { recordDrafts } from '../../../message/drafts.ts'

describe('LocalProposals', () => {
  test('acknowledges records at commit, but commands and large entries after apply', async () => {
    const { proposals, send, outcomes, clock } = setup({ maxInFlightBytes: 2 ** 30, maxEntryBytes: 2 ** 21 })
    send('a')
    clock.turn()
    const command = proposals.command(lossCommands.open({ term: 1, maxBytes: 1, isUnclean: false }))
    clock.turn()
    proposals.committed(2)
    expect(outcomes).toEqual(['stored 0'])
    proposals.applied({ index: 1, term: 3 }, undefined)
    proposals.applied({ index: 2, term: 3 }, 'done')
    expect(outcomes).toEqual(['stored 0'])
    await expect(command).resolves.toBe('done')
    send('a', 1, 2 ** 20)
    clock.turn()
    proposals.committed(3)
    expect(outcomes).toEqual(['stored 0'])
    proposals.applied({ index: 3, term: 3 }, undefined)
    expect(outcomes).toEqual(['stored 0', 'stored 1'])
  })

  test('does not retain the draft of an in-flight send', async () => {
    const { proposals, clock, log } = setup()
    const send = (): WeakRef<RecordDraft> => {
      const draft = record('a')
      proposals.records([draft], () => {})
      return new WeakRef(draft)
    }
    const sent = send()
    clock.turn()
    expect(log.entries).toHaveLength(1)
    log.entries = []
    await collectGarbage()
    expect(sent.deref()).toBeUndefined()
  })

  test('batches one turn’s sends into one entry with consecutive queueOffsets per queue', () => {
    const { send, clock, log, proposals, outcomes } = setup()
    send('a')
    send('b')
    send('a', 2)
    expect(log.entries).toHaveLength(0)
    clock.turn()
    expect(log.entries.map((draft) => draft.entry.queueOffsets)).toEqual([[0, 0, 1, 2]])
    expect(outcomes).toEqual([])
    proposals.applied({ index: 1, term: 3 }, undefined)
    expect(outcomes).toEqual(['stored 0', 'stored 0', 'stored 1,2'])
    expect(proposals.inFlightBytes).toBe(0)
  })

  test('fails truncated entries with an unknown outcome as soon as this node leads again', () => {
    const { send, clock, log, leadership, proposals, outcomes } = setup()
    for (const topic of ['a', 'b', 'c']) {
      send(topic)
      clock.turn()
    }
    // Deposed. The next leader truncates the last two entries and fails before committing any replacement.
    leadership.isReady = false
    proposals.roleChanged()
    log.entries.length = 1
    proposals.applied({ index: 1, term: 3 }, undefined)
    leadership.isReady = true
    leadership.term = 5
    log.term = 5
    proposals.roleChanged()
    expect(outcomes).toEqual(['stored 0', 'BROKER_OUTCOME_UNKNOWN', 'BROKER_OUTCOME_UNKNOWN'])
    send('d')
    clock.turn()
    proposals.applied({ index: 2, term: 5 }, undefined)
    expect(outcomes.slice(3)).toEqual(['stored 0'])
    expect(proposals.inFlightBytes).toBe(0)
  })

  test('does not count truncated entries against the backlog after re-election', () => {
    const { send, clock, log, leadership, proposals, outcomes } = setup({
      queueWaitMs: 200,
      maxEntryBytes: 1_000_000,
      maxInFlightBytes: 10_000_000,
    })
    for (let at = 0; at < 4; at++) {
      send('a', 1, 100_000)
      clock.turn()
    }
    expect(log.entries).toHaveLength(4)
    // No follower acknowledges, so the log becomes backlogged. The next leader truncates its tail.
    clock.advance(400)
    leadership.isReady = false
    proposals.roleChanged()
    log.entries.length = 1
    leadership.term = 6
    log.term = 6
    leadership.isReady = true
    proposals.roleChanged()
    clock.advance(400)
    send('b')
    clock.turn()
    expect(log.entries).toHaveLength(2)
    proposals.applied({ index: 2, term: 6 }, undefined)
    expect(outcomes.at(-1)).toBe('stored 0')
  })

  test('limits an entry to maxEntryBytes', () => {
    const { send, clock, log } = setup()
    for (let at = 0; at < 5; at++) send('a', 1, 4_000)
    clock.turn()
    expect(log.entries.map((draft) => draft.entry.records.length)).toEqual([2, 2, 1])
  })

  test('puts a command in its own entry, in order with the surrounding records', async () => {
    const { send, clock, log, proposals } = setup()
    send('a')
    const created = proposals.command({ table: 't', op: 'o', args: [1] })
    send('a')
    clock.turn()
    expect(log.entries.map((draft) => [draft.entry.records.length, draft.entry.command !== undefined])).toEqual([
      [1, false],
      [0, true],
      [1, false],
    ])
    proposals.applied({ index: 2, term: 3 }, 'result')
    await expect(created).resolves.toBe('result')
  })

  test('limits the waiting commands of each owner', async () => {
    const { clock, proposals } = setup({ maxInFlightBytes: 2 ** 30 })
    const command = (owner: string) => proposals.command({ table: 't', op: 'o', args: [], owner })
    for (let count = 0; count < 2_048; count++) void command('shop')
    await expect(command('shop')).rejects.toMatchObject({ code: 'BROKER_BUSY' })
    const other = command('honest')
    for (let index = 1; index <= 2_049; index++) {
      clock.turn()
      proposals.applied({ index, term: 3 }, index)
    }
    await expect(other).resolves.toBe(2_049)
    const again = command('shop')
    clock.turn()
    proposals.applied({ index: 2_050, term: 3 }, 'again')
    await expect(again).resolves.toBe('again')
  })

  test('rejects a second mode change until the first is resolved', async () => {
    const { proposals, clock, log, outcomes } = setup()
    const first = proposals.command(modeCommands.set({ flush: 'sync' }))
    await expect(proposals.command(modeCommands.set({ flush: 'async' }))).rejects.toThrow('is in progress')
    clock.turn()
    expect(log.proposing).toEqual(['mode'])
    // The first change timed out, but may still be in the log.
    const timedOut = first.catch(() => outcomes.push('unknown'))
    clock.advance(2600)
    await timedOut
    await expect(proposals.command(modeCommands.set({ flush: 'async' }))).rejects.toThrow('is in progress')
    proposals.applied({ index: 1, term: 3 }, undefined)
    const second = proposals.command(modeCommands.set({ flush: 'async' }))
    clock.turn()
    proposals.applied({ index: 2, term: 3 }, undefined)
    await second
    expect(outcomes).toEqual(['unknown'])
  })

  test('rejects a mode change while a loss report is in flight', async () => {
    const { proposals, clock } = setup()
    const report = proposals.command(lossCommands.seen(2, { node: 'n1', messages: 1, bytes: 1 }))
    await expect(proposals.command(modeCommands.set({ flush: 'sync' }))).rejects.toThrow('a loss report is in progress')
    clock.turn()
    proposals.applied({ index: 1, term: 3 }, undefined)
    await report
    const change = proposals.command(modeCommands.set({ flush: 'sync' }))
    clock.turn()
    proposals.applied({ index: 2, term: 3 }, undefined)
    await change
  })

  test('allows a mode change after an earlier one was dropped without being proposed', async () => {
    const { proposals, clock, leadership } = setup()
    const first = proposals.command(modeCommands.set({ flush: 'sync' }))
    leadership.isReady = false
    proposals.roleChanged()
    clock.turn()
    await expect(first).rejects.toThrow('leadership changed')
    leadership.isReady = true
    const second = proposals.command(modeCommands.set({ flush: 'sync' }))
    clock.turn()
    proposals.applied({ index: 1, term: 3 }, undefined)
    await second
  })

  test('rejects sends beyond maxInFlightBytes with BROKER_BUSY instead of queueing them', () => {
    const { send, outcomes, clock, log } = setup({ maxInFlightBytes: 500 })
    for (let at = 0; at < 10; at++) send('a', 1, 100)
    expect(outcomes.filter((code) => code === 'BROKER_BUSY')).toHaveLength(8)
    clock.turn()
    expect(log.entries[0]?.entry.records).toHaveLength(2)
  })

  test('admits a single send larger than maxInFlightBytes, which could otherwise never be stored', () => {
    const { send, outcomes, clock, log } = setup({ maxInFlightBytes: 500 })
    for (const bytes of [600, 1]) send('a', 1, bytes)
    clock.turn()
    expect(log.entries.flatMap(({ entry }) => recordDrafts(entry.records).map(({ body }) => body.length))).toEqual([
      600,
    ])
    expect(outcomes).toEqual(['BROKER_BUSY'])
  })

  test('fails with BROKER_NOT_LEADER on a follower, or if leadership is lost before proposing', () => {
    const { send, outcomes, leadership, clock, proposals, log } = setup()
    send('a')
    leadership.isReady = false
    proposals.roleChanged()
    clock.turn()
    send('a')
    expect(outcomes).toEqual(['BROKER_NOT_LEADER', 'BROKER_NOT_LEADER'])
    expect(proposals.admissionError(0)).toMatchObject({ code: 'BROKER_NOT_LEADER' })
    expect(log.entries).toEqual([])
  })

  test('holds requests during a leadership transfer, then fails them with BROKER_NOT_LEADER', () => {
    const { send, outcomes, clock, proposals, log, leadership } = setup()
    log.rejection = 'transferring'
    send('a')
    clock.turn()
    expect(outcomes).toEqual([])
    leadership.isReady = false
    proposals.roleChanged()
    clock.turn()
    expect(outcomes).toEqual(['BROKER_NOT_LEADER'])
  })

  test('reports an entry overwritten by another leader as not stored', () => {
    const { send, outcomes, clock, proposals, leadership } = setup()
    send('a')
    clock.turn()
    leadership.isReady = false
    proposals.roleChanged()
    expect(outcomes).toEqual([])
    proposals.applied({ index: 1, term: 4 }, undefined)
    expect(outcomes).toEqual(['BROKER_NOT_LEADER'])
  })

  test('reports a deposed leader’s entry as stored if the next leader commits it', () => {
    const { send, outcomes, clock, proposals, leadership } = setup()
    send('a')
    clock.turn()
    leadership.isReady = false
    proposals.roleChanged()
    proposals.applied({ index: 1, term: 3 }, undefined)
    expect(outcomes).toEqual(['stored 0'])
  })

  test('without a quorum, a proposed request has an unknown outcome after 2.5 s and a queued one is busy', () => {
    const { send, outcomes, clock, log, proposals } = setup()
    send('a')
    clock.turn()
    log.rejection = 'busy'
    send('b')
    clock.advance(1_970)
    expect(outcomes).toEqual([])
    clock.advance(30)
    expect(outcomes).toEqual(['BROKER_BUSY'])
    clock.advance(450)
    expect(outcomes).toEqual(['BROKER_BUSY'])
    clock.advance(100)
    expect(outcomes).toEqual(['BROKER_BUSY', 'BROKER_OUTCOME_UNKNOWN'])
    // The unresolved entry is still in the log, so its bytes still count.
    expect(proposals.inFlightBytes).toBeGreaterThan(0)
    proposals.applied({ index: 1, term: 3 }, undefined)
    expect(proposals.inFlightBytes).toBe(0)
    expect(outcomes).toHaveLength(2)
  })

  test('a backlogged log rejects records beyond its drain rate on arrival, but admits commands', async () => {
    const { send, outcomes, clock, log, proposals } = setup({ maxInFlightBytes: 10_000_000, maxEntryBytes: 1_000_000 })
    send('a', 1, 500_000)
    clock.advance(2_000)
    proposals.applied({ index: 1, term: 3 }, undefined)
    expect(outcomes).toEqual(['stored 0'])
    // 500,000 bytes drained in 2 s, so 300,000 bytes drain in the allowance of 1.2 s.
    for (let at = 0; at < 10; at++) send('a', 1, 70_000)
    expect(outcomes.filter((code) => code === 'BROKER_BUSY')).toHaveLength(6)
    expect(proposals.admissionError(100_000)).toMatchObject({ code: 'BROKER_BUSY' })
    expect(proposals.admissionError(10_000)).toBeUndefined()
    const command = proposals.command({ table: 't', op: 'o', args: [1] })
    clock.turn()
    clock.advance(100)
    for (let index = 2; index <= log.entries.length; index++) {
      proposals.applied({ index, term: 3 }, 'result')
      clock.turn()
    }
    await expect(command).resolves.toBe('result')
    expect(outcomes.filter((code) => code.startsWith('stored'))).toHaveLength(5)
  })

  describe('beside large messages', () => {
    const LARGE = 4 << 20

    /**
     * Runs `tick` every 10 ms on a log that stores `bytesPerMs`, one entry at a time. Returns the count of each
     * outcome.
     */
    function run(bytesPerMs: number, tick: (ms: number, send: (bytes: number) => void) => void) {
      const { clock, log, proposals } = setup({ maxInFlightBytes: 64 << 20, maxEntryBytes: 512 << 10 })
      const counts: Record<string, number> = {}
      const send = (bytes: number): void =>
        proposals.records([{ ...record('a'), body: body.subarray(0, bytes) }], (error) => {
          const key = `${bytes} ${errorCode(error) ?? 'stored'}`
          counts[key] = (counts[key] ?? 0) + 1
        })
      const body = Buffer.alloc(LARGE)
      let applied = 0
      let budget = 0
      for (let ms = 0; ms < 13_000; ms += 10) {
        if (ms < 10_000) tick(ms, send)
        clock.advance(10)
        budget += 10 * bytesPerMs
        for (let next = log.entries[applied]; next !== undefined; next = log.entries[applied]) {
          const bytes = next.entry.records.reduce((sum, draft) => sum + draftLength(draft), 0)
          if (bytes > budget) break
          budget -= bytes
          proposals.applied({ index: ++applied, term: 3 }, undefined)
        }
        if (applied === log.entries.length) budget = 0
      }
      return counts
    }

    test.each([100, 400, 1_500])('small sends wait for a 4 MiB message that takes %i ms', (largeMs) => {
      const counts = run(LARGE / largeMs, (ms, send) => {
        if (ms % 2_000 === 500) send(LARGE)
        for (let at = 0; at < 10; at++) send(100)
      })
      expect(counts).toEqual({ '100 stored': 10_000, [`${LARGE} stored`]: 5 })
    })

    test('a large message is admitted behind a small one whose flush is slow', () => {
      const { send, clock, proposals } = setup({ maxInFlightBytes: 64 << 20 })
      send('a')
      clock.advance(400)
      expect(proposals.admissionError(LARGE)).toBeUndefined()
    })

    test('an overload of large messages is shed, and small sends still succeed', () => {
      const counts = run(LARGE / 400, (ms, send) => {
        if (ms % 50 === 0) send(LARGE)
        send(100)
      })
      expect(Object.keys(counts).sort()).toEqual(['100 stored', `${LARGE} BROKER_BUSY`, `${LARGE} stored`])
      expect(counts[`${LARGE} stored`]).toBeGreaterThan(15)
    })

    test('an overload of small messages is shed before any has an unknown outcome', () => {
      const counts = run(LARGE / 400, (ms, send) => {
        if (ms % 2_000 === 0) send(LARGE)
        for (let at = 0; at < 30; at++) send(10_000)
      })
      expect(counts['10000 BROKER_BUSY']).toBeGreaterThan(15_000)
      expect(counts['10000 stored']).toBeGreaterThan(7_000)
      expect(Object.keys(counts).join()).not.toContain('UNKNOWN')
    })
  })

  test('a stalled log rejects queued sends after 2 s, and new sends immediately from then on', () => {
    const { send, outcomes, clock, log } = setup({ maxInFlightBytes: 100_000_000, maxEntryBytes: 4_000_000 })
    for (let at = 0; at < 7; at++) send('a', 1, 500_000)
    clock.advance(1_970)
    expect(log.entries).toHaveLength(1)
    expect(outcomes).toEqual([])
    clock.advance(30)
    expect(outcomes).toEqual(['BROKER_BUSY', 'BROKER_BUSY'])
    send('a')
    expect(outcomes).toHaveLength(3)
  })

  test('after a process pause, handles completed I/O before checking timeouts', () => {
    const { send, outcomes, clock, log, proposals } = setup({ maxInFlightBytes: 100_000_000, maxEntryBytes: 4_000_000 })
    for (let at = 0; at < 3; at++) send('a', 1, 1_100_000)
    clock.turn()
    clock.stall(2_600)
    expect(outcomes).toEqual([])
    for (let index = 1; index <= log.entries.length; index++) {
      proposals.applied({ index, term: 3 }, undefined)
      clock.turn()
    }
    clock.advance(20)
    expect(outcomes).toEqual(['stored 0', 'stored 1', 'stored 2'])
  })

  test('appends a record of any size when the log has no backlog', () => {
    const { send, outcomes, clock, log, proposals } = setup({ maxInFlightBytes: 100_000_000 })
    send('a', 1, 4_000_000)
    send('a', 1, 4_000_000)
    clock.turn()
    expect(log.entries).toHaveLength(1)
    proposals.applied({ index: 1, term: 3 }, undefined)
    clock.turn()
    proposals.applied({ index: 2, term: 3 }, undefined)
    expect(outcomes).toEqual(['stored 0', 'stored 1'])
  })

  test('does not mistake a leadership transfer for a backlog', () => {
    const { send, outcomes, clock, log, proposals } = setup({ maxInFlightBytes: 10_000_000 })
    send('a', 1, 1_000)
    clock.advance(20)
    log.rejection = 'transferring'
    clock.advance(600)
    proposals.applied({ index: 1, term: 3 }, undefined)
    for (let at = 0; at < 100; at++) send('a', 1, 5_000)
    clock.advance(400)
    expect(outcomes).toEqual(['stored 0'])
    log.rejection = undefined
    clock.advance(50)
    for (let index = 2; index <= log.entries.length; index++) proposals.applied({ index, term: 3 }, undefined)
    expect(outcomes).toHaveLength(101)
    expect(outcomes.every((outcome) => outcome.startsWith('stored'))).toBe(true)
  })

  test('rejects records for a topic until its deletion is resolved', async () => {
    const { send, outcomes, clock, proposals } = setup()
    const deleted = (): Promise<unknown> => proposals.command({ table: 'topics', op: 'delete', args: ['a'] })
    const timedOut = expect(deleted()).rejects.toMatchObject({ code: 'BROKER_OUTCOME_UNKNOWN' })
    send('a')
    send('b')
    expect(outcomes).toEqual(['BROKER_BUSY'])
    clock.advance(2_600)
    await timedOut
    send('a')
    // A retried deletion is queued after the first.
    const retried = deleted()
    for (const index of [1, 2]) proposals.applied({ index, term: 3 }, undefined)
    clock.turn()
    send('a')
    expect(outcomes.filter((outcome) => outcome === 'BROKER_BUSY')).toHaveLength(3)
    proposals.applied({ index: 3, term: 3 }, undefined)
    await retried
    send('a')
    expect(outcomes.filter((outcome) => outcome === 'BROKER_BUSY')).toHaveLength(3)
  })

  test('async replication acknowledges locally stable records, but commands only after their commit', async () => {
    const created = setup({ maxUnreplicatedBytes: 10_000 })
    const { send, outcomes, clock, proposals } = created
    created.mode = 'async'
    const command = proposals.command({ table: 't', op: 'o', args: [] })
    let isResolved = false
    void command.then(() => {
      isResolved = true
    })
    send('a')
    clock.turn()
    proposals.stable(2)
    await Promise.resolve()
    expect([outcomes, isResolved]).toEqual([['stored 0'], false])
    proposals.applied({ index: 1, term: 3 }, undefined)
    await expect(command).resolves.toBeUndefined()
  })

  test('async replication does not mistake another leader’s stable entry for its own', () => {
    const created = setup({ maxUnreplicatedBytes: 10_000 })
    const { send, outcomes, clock, proposals, leadership } = created
    created.mode = 'async'
    send('a')
    clock.turn()
    leadership.isReady = false
    proposals.stable(1)
    leadership.isReady = true
    leadership.term = 5
    proposals.stable(1)
    expect(outcomes).toEqual([])
  })

  test('async replication respects maxUnreplicatedBytes and maxUnreplicatedMs', () => {
    const created = setup({ maxUnreplicatedBytes: 1_000 })
    const { send, outcomes, clock, proposals } = created
    created.mode = 'async'
    send('a', 1, 600)
    clock.turn()
    proposals.stable(1)
    send('a', 1, 600)
    clock.turn()
    proposals.stable(2)
    expect(outcomes).toEqual(['stored 0'])
    proposals.applied({ index: 1, term: 3 }, undefined)
    proposals.stable(2)
    expect(outcomes).toEqual(['stored 0', 'stored 1'])
    clock.advance(1_100)
    send('a')
    clock.turn()
    proposals.stable(3)
    expect(outcomes).toHaveLength(2)
  })

  test('runs its timer only while proposals are pending', () => {
    const { send, outcomes, clock, proposals } = setup()
    expect(clock.armed).toBe(0)
    send('a')
    clock.advance(100)
    expect(clock.armed).toBe(1)
    proposals.applied({ index: 1, term: 3 }, undefined)
    clock.advance(100)
    expect([outcomes, clock.armed]).toEqual([['stored 0'], 0])
    send('b')
    clock.advance(2_600)
    expect(outcomes).toEqual(['stored 0', 'BROKER_OUTCOME_UNKNOWN'])
  })

  test('fails every pending request on close', () => {
    const { send, outcomes, clock, proposals } = setup()
    send('a')
    clock.turn()
    send('b')
    proposals.close()
    expect(outcomes.toSorted()).toEqual(['BROKER_NOT_LEADER', 'BROKER_OUTCOME_UNKNOWN'])
  })
})

test('assigns each message of a batch its own queueOffset, and continues after them', () => {
  const { proposals, clock, outcomes, send } = setup()
  const one = { flag: 0, body: Buffer.from('x'), properties: '' }
  const batch = encodeBatch([one, one, one])
  send('T')
  proposals.records([batchDraft(record('T'), batch, { start: 0, end: batch.length })], (_error, stored) => {
    outcomes.push(`batch ${stored?.map(({ queueOffset, offset }) => `${queueOffset}@${offset}`).join()}`)
  })
  send('T')
  clock.advance(0)
  proposals.applied({ index: 1, term: 3 }, undefined)
  expect(outcomes).toEqual(['stored 0', 'batch 1@100,2@200,3@300', 'stored 4'])
})
