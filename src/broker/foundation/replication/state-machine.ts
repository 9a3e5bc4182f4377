/**
 * Applies committed entries in order: first the table command, then the records to their queues. Leader and followers
 * run the same code, and the result depends only on the entry (Raft §2, replicated state machines).
 */
import { assert } from '../../../lib/assert.ts'
import { BufferLoan } from '../../../lib/buffer-pool.ts'
import { type Clock, sleep, nextTurn } from '../../../lib/clock.ts'
import { errorCode, toError } from '../../../lib/errors.ts'
import {
  FrameKind,
  frameCommand,
  frameIndex,
  frameKind,
  frameLength,
  frameRecordCount,
  frameTerm,
  frameTimestampMs,
} from '../../../message/entry-frame.ts'
import { SENDS_TABLE } from '../../../message/send-id.ts'
import type { EntryId } from '../../../raft/protocol/types.ts'
import type { EntryBytes, UnrecoverableEntries } from '../../../store/index.ts'
import { brokerError } from '../common/errors.ts'
import type { Command, ReplicatedTable } from '../common/ports.ts'
import { decodeCommand } from '../metadata/command-codec.ts'
import { BROKER_OWNER } from '../limits/owner.ts'
import { restartedQueue, removedLogicalQueues } from './queue-restarts.ts'

/** A committed entry as read from the log. */
export interface AppliedEntry {
  readonly id: EntryId
  readonly timestampMs: number
  /** Undefined if the entry has no command. */
  readonly command: Uint8Array | undefined
  readonly recordCount: number
  /** The whole frame. Valid only while the entry is being applied. */
  readonly frame: Buffer
}

export interface StateMachineDeps {
  /**
   * Reads committed entries from `first`, up to about `maxBytes`. Async only if it needs the disk. The frames are
   * lent.
   */
  readonly readEntries: (
    first: number,
    last: number,
    maxBytes: number,
    loan: BufferLoan,
  ) => readonly AppliedEntry[] | Promise<readonly AppliedEntry[]>
  readonly tables: ReadonlyMap<string, ReplicatedTable>
  /** Why a command of `table` has no effect, which is then its result. It must be deterministic. */
  readonly refusal?: (table: ReplicatedTable) => Error | undefined
  /** See `RowOwners.chargeTo`. */
  readonly chargeTo: (owner: string) => void
  /** Called before an entry is applied. */
  readonly begin: (entry: AppliedEntry) => void
  /**
   * Adds the entry's records to their queues and indexes. Called for every entry, since it also advances their
   * position.
   */
  readonly dispatch: (entry: AppliedEntry, command: Command | undefined) => void
  /**
   * Called for a command that the tables already reflect. After a snapshot is installed, queues are rebuilt from the
   * log start while the tables are at a later entry, so a topic deletion must still remove its queues.
   */
  readonly skipped: (entry: AppliedEntry, command: Command) => void
  /** Called after an entry is applied. `result` is the return value of its command. */
  readonly applied: (entry: AppliedEntry, command: Command | undefined, result: unknown) => void
  /** Called after each batch, to wake held requests. */
  readonly batchApplied: (index: number) => void
  /**
   * Backpressure while replaying a long log: returns a promise if memory use is too high, resolved when it has dropped.
   */
  readonly backpressure: () => Promise<void> | undefined
  readonly fatal: (error: Error) => void
  readonly clock: Clock
}

/** Bytes applied before yielding to the event loop. */
const BATCH_BYTES = 1 << 20
const BATCH_MS = 10
const TIMED_RECORDS_MIN = 64

interface Waiter {
  readonly index: number
  readonly wake: () => void
}

export class StateMachine {
  readonly #deps: StateMachineDeps
  #appliedIndex: number
  /** Table commands up to this index are covered by the snapshot and are not applied again. */
  #tablesIndex: number
  #commitIndex = 0
  #running = false
  #stopped = false
  /**
   * Identifies the current run. A stopped run may still be waiting for the disk, and must do nothing when it resumes.
   */
  #generation = 0
  #waiters: Waiter[] = []

  constructor(deps: StateMachineDeps, start: { readonly appliedIndex: number; readonly tablesIndex: number }) {
    this.#deps = deps
    this.#appliedIndex = start.appliedIndex
    this.#tablesIndex = start.tablesIndex
  }

  get appliedIndex(): number {
    return this.#appliedIndex
  }

  /** The highest index that this node knows to be committed. */
  get committedIndex(): number {
    return Math.max(this.#appliedIndex, this.#commitIndex)
  }

  /**
   * A number that stays the same for as long as every change of the tables is reported through `applied`. Installing a
   * snapshot replaces the tables without such reports, so it starts a new epoch. Undefined during the installation, and
   * while entries that the tables already reflect are replayed.
   */
  get epoch(): number | undefined {
    return this.#stopped || this.#appliedIndex < this.#tablesIndex ? undefined : this.#generation
  }

  /** Whether all entries known to be committed are applied. */
  get isCaughtUp(): boolean {
    return !this.#running && !this.#stopped
  }

  /**
   * Advances the commit index. Entries are applied immediately if `isAwaited`, and otherwise at the end of the turn,
   * after pending responses have been sent.
   */
  committed(index: number, isAwaited = false): void {
    if (index <= this.#commitIndex) return
    this.#commitIndex = index
    if (this.#running || this.#stopped) return
    if (isAwaited) return this.#start()
    this.#running = true
    const generation = this.#generation
    this.#deps.clock.endOfTurn(() => {
      if (generation === this.#generation) this.#start()
    })
  }

  /** Resolves when everything up to `index` is applied. */
  whenApplied(index: number): Promise<void> {
    if (index <= this.#appliedIndex) return Promise.resolve()
    return new Promise((wake) => this.#waiters.push({ index, wake }))
  }

  /** Stops between two entries without waiting, because the run may be blocked forever on an unrepairable entry. */
  stop(): void {
    this.#stopped = true
    this.#running = false
    this.#generation++
  }

  /** Resumes from the positions of a newly installed snapshot. */
  restart(start: { readonly appliedIndex: number; readonly tablesIndex: number }): void {
    assert(!this.#running, 'the state machine must be stopped before a restart')
    this.#appliedIndex = start.appliedIndex
    this.#tablesIndex = start.tablesIndex
    this.#stopped = false
    if (this.#commitIndex > this.#appliedIndex) this.#start()
  }

  #start(): void {
    this.#running = true
    const generation = this.#generation
    this.#run(generation).catch((error: unknown) => {
      if (generation !== this.#generation) return
      this.#running = false
      this.#deps.fatal(toError(error))
    })
  }

  async #run(generation: number): Promise<void> {
    while (this.#appliedIndex < this.#commitIndex) {
      const loan = new BufferLoan()
      const found = this.#deps.readEntries(this.#appliedIndex + 1, this.#commitIndex, BATCH_BYTES, loan)
      // Entries in the tail cache are applied synchronously. Only disk reads are awaited.
      const entries = found instanceof Promise ? await found : found
      if (generation !== this.#generation) return
      assert(entries.length > 0, 'committed entries must be readable')
      let deadlineMs: number | undefined
      for (const entry of entries) {
        this.#apply(entry)
        if (generation !== this.#generation) return
        // `BATCH_BYTES` alone does not bound the time of a batch: a command, or many records that are each indexed
        // under many names, can be small and still slow to apply. Check the clock after such entries.
        if (entry.command === undefined && entry.recordCount < TIMED_RECORDS_MIN) continue
        const nowMs = this.#deps.clock.monotonicMs()
        if (nowMs > (deadlineMs ??= nowMs + BATCH_MS)) break
      }
      loan.end()
      this.#deps.batchApplied(this.#appliedIndex)
      this.#wake()
      const backpressure = this.#deps.backpressure()
      if (backpressure !== undefined) await backpressure
      if (generation === this.#generation && this.#appliedIndex < this.#commitIndex) await nextTurn(this.#deps.clock)
      if (generation !== this.#generation) return
    }
    this.#running = false
  }

  #apply(entry: AppliedEntry): void {
    assert(entry.id.index === this.#appliedIndex + 1, 'entry % follows %', entry.id.index, this.#appliedIndex)
    assert(entry.id.index <= this.#commitIndex, 'cannot apply an uncommitted entry')
    this.#deps.begin(entry)
    const command = entry.command && decodeCommand(entry.command)
    const isSkipped = entry.id.index <= this.#tablesIndex
    let result: unknown
    if (command !== undefined && isSkipped) this.#deps.skipped(entry, command)
    else if (command !== undefined) {
      const table = this.#deps.tables.get(command.table)
      assert(table !== undefined, 'unknown table %', command.table)
      this.#deps.chargeTo(command.owner ?? BROKER_OWNER)
      result = this.#deps.refusal?.(table) ?? table.apply(command.op, command.args, entry)
      const restarted = restartedQueue(command)
      if (restarted !== undefined) for (const other of this.#deps.tables.values()) other.queueRestarted?.(restarted)
      const removed = removedLogicalQueues(command)
      if (removed !== undefined) for (const other of this.#deps.tables.values()) other.logicalQueuesRemoved?.(removed)
      if (command.receipts !== undefined) this.#deps.tables.get(SENDS_TABLE)?.apply('stored', command.receipts, entry)
      this.#deps.chargeTo(BROKER_OWNER)
    }
    this.#deps.dispatch(entry, command)
    this.#appliedIndex = entry.id.index
    this.#deps.applied(entry, isSkipped ? undefined : command, result)
  }

  #wake(): void {
    if (this.#waiters.length === 0) return
    const waiters = this.#waiters
    this.#waiters = waiters.filter((waiter) => waiter.index > this.#appliedIndex)
    for (const waiter of waiters) if (waiter.index <= this.#appliedIndex) waiter.wake()
  }
}

interface EntryLog {
  read(
    first: number,
    last: number,
    maxBytes: number,
    loan?: BufferLoan,
  ): EntryBytes | undefined | Promise<EntryBytes | undefined>
}

interface LogWithTerms extends EntryLog {
  termAt(index: number): number | undefined
}

/** How long to wait for a repair from a peer before rereading corrupt entries. */
const REPAIR_WAIT_MS = 200

/** Wraps `log` so that unrecoverable entries are read as empty entries. */
export function skippingUnrecoverable(log: LogWithTerms, unrecoverable: UnrecoverableEntries): EntryLog {
  if (unrecoverable.ranges.length === 0) return log
  return {
    read(first, last, maxBytes, loan) {
      const found = log.read(first, last, maxBytes, loan)
      if (!(found instanceof Promise)) return found
      return found.catch((error: unknown) => {
        const empty =
          errorCode(error) === 'STORE_CORRUPT'
            ? unrecoverable.entriesFrom(first, last, log.termAt.bind(log))
            : undefined
        if (empty === undefined) throw error
        return empty
      })
    },
  }
}

/** Reads entries for the state machine. On corruption, retries until the entries are repaired from a peer. */
export function entryReader(log: EntryLog, clock: Clock): StateMachineDeps['readEntries'] {
  const read: StateMachineDeps['readEntries'] = (first, last, maxBytes, loan) => {
    const found = log.read(first, last, maxBytes, loan)
    if (!(found instanceof Promise)) return split(found, first)
    return found.then(
      (entries) => split(entries, first),
      async (error: unknown) => {
        if (errorCode(error) !== 'STORE_CORRUPT') throw error
        await sleep(clock, REPAIR_WAIT_MS)
        return read(first, last, maxBytes, loan)
      },
    )
  }
  return read
}

function split(entries: { readonly bytes: readonly Uint8Array[] } | undefined, first: number): readonly AppliedEntry[] {
  if (entries === undefined) throw brokerError('BROKER_REJECTED', `committed entry ${first} is not in the log`)
  const applied: AppliedEntry[] = []
  for (const bytes of entries.bytes) {
    const buffer = Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
    for (let at = 0; at < buffer.length;) {
      const length = frameLength(buffer, at)
      assert(length > 0 && at + length <= buffer.length, 'frame must be complete')
      applied.push(entryAt(buffer.subarray(at, at + length)))
      at += length
    }
  }
  return applied
}

function entryAt(frame: Buffer): AppliedEntry {
  const command = isData(frame) ? frameCommand(frame, 0) : undefined
  return {
    id: { index: frameIndex(frame, 0), term: frameTerm(frame, 0) },
    timestampMs: frameTimestampMs(frame, 0),
    // Copy it, because a table may retain a view of the command's bytes.
    command: command === undefined ? undefined : Buffer.from(command),
    recordCount: frameRecordCount(frame, 0),
    frame,
  }
}

function isData(frame: Buffer): boolean {
  return frameKind(frame, 0) === FrameKind.data
}
