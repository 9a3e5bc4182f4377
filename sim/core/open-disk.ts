/** Implements the Raft driver's storage interfaces on a simulated disk, for one process. */
import type { Random } from '../../src/lib/prng.ts'
import { raftErrors } from '../../src/raft/protocol/errors.ts'
import type { EntryBytes, LogState, LogStore, SnapshotSource, StableStore } from '../../src/raft/protocol/ports.ts'
import type {
  EntryId,
  HardState,
  Index,
  Membership,
  MembershipEntry,
  TermRun,
  SnapshotMeta,
} from '../../src/raft/protocol/types.ts'
import type { Change, Disk, DiskFaults, Image } from './disk.ts'
import type { Entry } from '../checkers/entry.ts'

export type DiskWork = 'save' | 'write' | 'sync' | 'read'

export interface DiskDeps {
  readonly random: Random
  /** Calls `done` after `delayMs`, unless the process has died. */
  readonly later: (delayMs: number, done: () => void, work: DiskWork) => void
  /** A digest of the entries up to `index`. It serves as the state machine's snapshot. */
  readonly digestAt: (index: Index) => number
  /** Frames encode a membership as a negative number: -1 refers to the first element. */
  readonly memberships: Membership[]
  /** Called when frames do not match their message. This network never corrupts data, so it indicates a sender bug. */
  readonly rejected: (error: Error) => void
  /** Reports every entry that this process writes to the checkers. */
  readonly onWrite: (index: Index, entry: Entry, prevTerm: number) => void
  /** Called when the leader's log conflicts with the entries that this process committed after `index`. */
  readonly diverged: (index: Index) => void
}

const FRAME_BYTES = 32
const WRITE_MS = 0.5
/** The maximum delay of a background sync in async flush. */
const FLUSH_MS = 150

export class OpenDisk implements LogStore<number>, StableStore {
  readonly #disk: Disk
  readonly #deps: DiskDeps
  readonly #faults: () => DiskFaults
  readonly #image: Image
  #changes = 0
  #written = 0
  #synced = 0
  /** Unsynced truncations: the sequence number of each change and the last index it keeps. */
  #pendingTruncations: { readonly change: number; readonly index: Index }[] = []
  #isSyncRequired = true
  #isFlushing = false
  #isInstallingSnapshot = false

  constructor(disk: Disk, deps: DiskDeps, faults: () => DiskFaults) {
    this.#disk = disk
    this.#deps = deps
    this.#faults = faults
    this.#image = disk.image()
  }

  get lastIndex(): Index {
    return this.#image.start.index + this.#image.entries.length
  }

  get startIndex(): Index {
    return this.#image.start.index
  }

  entryAt(index: Index): Entry | undefined {
    return this.#image.entries[index - this.#image.start.index - 1]
  }

  load(): HardState {
    return this.#disk.hard
  }

  save(state: HardState): Promise<void> {
    this.#disk.beginSave(state)
    return this.#sync('save', () => this.#disk.endSave(state))
  }

  state(): LogState {
    const { start, base, entries } = this.#image
    const runs: { term: number; first: number; last: number }[] = []
    const memberships: MembershipEntry[] = base === undefined ? [] : [base]
    for (const [at, entry] of entries.entries()) {
      const index = start.index + 1 + at
      const run = runs.at(-1)
      if (run?.term === entry.term) run.last = index
      else runs.push({ term: entry.term, first: index, last: index })
      const membership = this.#deps.memberships[-entry.value - 1]
      if (entry.value < 0 && membership !== undefined) memberships.push({ index, membership })
    }
    return { start, runs, memberships }
  }

  append(id: EntryId, draft: number): void {
    this.#write(id.index, { term: id.term, value: draft })
  }

  appendEmpty(id: EntryId): void {
    this.#write(id.index, { term: id.term, value: 0 })
  }

  appendMembership(id: EntryId, membership: Membership): void {
    this.#write(id.index, { term: id.term, value: -this.#deps.memberships.push(membership) })
  }

  appendFrames(entries: EntryBytes, runs: readonly TermRun[]): void {
    const frames = this.#framesOf(entries, runs)
    let at = entries.first
    for (const frame of frames) this.#write(at++, frame)
  }

  validateFrames(entries: EntryBytes, runs: readonly TermRun[]): string | undefined {
    try {
      this.#framesOf(entries, runs)
      return undefined
    } catch (error) {
      return String(error)
    }
  }

  #framesOf(entries: EntryBytes, runs: readonly TermRun[]): Entry[] {
    const frames: Entry[] = []
    let index = entries.first
    for (const bytes of entries.bytes) {
      const numbers = new Float64Array(bytes.buffer, bytes.byteOffset, bytes.byteLength / 8)
      for (let at = 0; at < numbers.length; at += 4) {
        const [frameIndex, term = -1, value = 0] = numbers.subarray(at, at + 3)
        const run = runs.find((each) => each.first <= index && index <= each.last)
        if (frameIndex !== index || run?.term !== term) {
          throw this.#invalidFrames(`expected frame (${index}, ${run?.term}), got (${frameIndex}, ${term})`)
        }
        frames.push({ term, value })
        index++
      }
    }
    if (index !== entries.last + 1) {
      throw this.#invalidFrames(`expected frames to end at ${entries.last}, got ${index - 1}`)
    }
    return frames
  }

  #invalidFrames(reason: string): Error {
    const error = raftErrors.create('RAFT_BAD_ENTRIES', reason)
    this.#deps.rejected(error)
    return error
  }

  conflictsWithCommitted(index: Index): void {
    this.#deps.diverged(index)
  }

  truncateAfter(index: Index): boolean {
    this.#change((image) => {
      image.entries.length = index - image.start.index
    })
    this.#pendingTruncations.push({ change: this.#changes, index })
    return true
  }

  stable(): Promise<void> {
    const upTo = this.#changes
    // Truncations are synced in every flush mode.
    if (this.#isSyncRequired || this.#pendingTruncations.length > 0) return this.#sync('sync', () => this.#syncTo(upTo))
    return new Promise((resolve) => {
      const { random, later } = this.#deps
      const written = (): void => {
        this.#writeTo(upTo)
        this.#flushLater()
        resolve()
      }
      later(random.next() * WRITE_MS, written, 'write')
    })
  }

  /** The unsynced marker is modeled as becoming durable immediately. */
  setDurable(durable: boolean): void {
    this.#isSyncRequired = durable
    if (!durable) this.#disk.isUnsynced = true
  }

  flush(): Promise<void> {
    const upTo = this.#changes
    return this.#sync('sync', () => this.#syncTo(upTo))
  }

  /** Excludes entries with a pending truncation. */
  durableIndex(): Index {
    return Math.min(this.#disk.lastDurableIndex, ...this.#pendingTruncations.map(({ index }) => index))
  }

  read(first: Index, last: Index, maxBytes: number): EntryBytes | undefined | Promise<EntryBytes | undefined> {
    const { slowReadRate, slowReadMs } = this.#faults()
    if (this.#deps.random.next() >= slowReadRate) return this.#read(first, last, maxBytes)
    // Read now: later log changes must not affect the result.
    const entries = this.#read(first, last, maxBytes)
    return new Promise((resolve) => {
      this.#deps.later(this.#deps.random.next() * slowReadMs, () => resolve(entries), 'read')
    })
  }

  byteLength(first: Index, last: Index): number {
    return (last - first + 1) * FRAME_BYTES
  }

  /** Retention: drops the committed entries up to `index`. */
  dropUpTo(index: Index): void {
    this.#change((image) => this.#truncatePrefix(image, index))
  }

  #truncatePrefix(image: Image, index: Index): void {
    const dropped = index - image.start.index
    const last = image.entries[dropped - 1]
    if (dropped <= 0 || last === undefined) return
    for (let at = 0; at < dropped; at++) {
      const membership = this.#deps.memberships[-(image.entries[at]?.value ?? 0) - 1]
      if (membership !== undefined) image.base = { index: image.start.index + 1 + at, membership }
    }
    image.entries.splice(0, dropped)
    image.start = { index, term: last.term }
  }

  openSnapshot(): Promise<SnapshotSource> {
    const { start, base } = this.#image
    if (base === undefined) throw new Error('a compacted log must have a base membership')
    const state = new Float64Array(64).fill(this.#deps.digestAt(start.index))
    const bytes = new Uint8Array(state.buffer)
    const meta: SnapshotMeta = { start, membership: base, byteLength: bytes.byteLength }
    return Promise.resolve({
      meta,
      read: (position: number, length: number) =>
        new Promise<Uint8Array>((resolve) => {
          this.#deps.later(this.#deps.random.next(), () => resolve(bytes.slice(position, position + length)), 'sync')
        }),
      close() {},
    })
  }

  #writeTo(upTo: number): void {
    if (upTo <= this.#written) return
    this.#disk.writeFirst(upTo - this.#written)
    this.#written = upTo
  }

  #syncTo(upTo: number): void {
    if (upTo > this.#synced) this.#disk.syncFirst(upTo - this.#synced)
    this.#synced = Math.max(this.#synced, upTo)
    this.#written = Math.max(this.#written, upTo)
    this.#pendingTruncations = this.#pendingTruncations.filter(({ change }) => change > this.#synced)
    if (this.#isSyncRequired && this.#synced === this.#changes) this.#disk.isUnsynced = false
  }

  /** Syncs written changes in the background, for async flush. */
  #flushLater(): void {
    if (this.#isFlushing || this.#written === this.#synced) return
    this.#isFlushing = true
    const { random, later } = this.#deps
    const upTo = this.#written
    const flushed = (): void => {
      this.#isFlushing = false
      this.#syncTo(upTo)
      this.#flushLater()
    }
    later(random.next() * FLUSH_MS, flushed, 'sync')
  }

  async installSnapshot(meta: SnapshotMeta, chunks: AsyncIterable<Uint8Array>): Promise<LogState> {
    if (this.#isInstallingSnapshot) throw new Error('a snapshot is already being installed')
    this.#isInstallingSnapshot = true
    try {
      const parts: Uint8Array[] = []
      for await (const chunk of chunks) parts.push(chunk)
      const bytes = new Uint8Array(meta.byteLength)
      let at = 0
      for (const part of parts) {
        bytes.set(part, at)
        at += part.byteLength
      }
      const digests = new Float64Array(bytes.buffer)
      const expected = this.#deps.digestAt(meta.start.index)
      if (at !== meta.byteLength || digests.some((digest) => digest !== expected)) {
        throw new Error(`the snapshot at index ${meta.start.index} does not match the committed state`)
      }
      await this.#sync('sync', () => {
        const { index, term } = meta.start
        // Compaction may have reached or passed the snapshot since the transfer began.
        if (index <= this.startIndex || this.entryAt(index)?.term === term) this.#truncatePrefix(this.#image, index)
        else Object.assign(this.#image, { start: meta.start, base: meta.membership, entries: [] })
        this.#disk.replace(this.#image)
        this.#synced = this.#changes
        this.#written = this.#changes
        this.#pendingTruncations = []
      })
      if (meta.start.index < this.startIndex) {
        throw raftErrors.create('RAFT_BAD_ENTRIES', 'the snapshot is older than the log start')
      }
      return this.state()
    } finally {
      this.#isInstallingSnapshot = false
    }
  }

  #read(first: Index, last: Index, maxBytes: number): EntryBytes | undefined {
    if (first <= this.#image.start.index || last > this.lastIndex) return undefined
    const count = Math.min(last - first + 1, Math.max(1, Math.floor(maxBytes / FRAME_BYTES)))
    const numbers = new Float64Array(count * 4)
    for (let at = 0; at < count; at++) {
      const entry = this.entryAt(first + at)
      if (entry === undefined) return undefined
      numbers[at * 4] = first + at
      numbers[at * 4 + 1] = entry.term
      numbers[at * 4 + 2] = entry.value
    }
    return { first, last: first + count - 1, bytes: [new Uint8Array(numbers.buffer)] }
  }

  #write(index: Index, entry: Entry): void {
    if (index !== this.lastIndex + 1) throw new Error(`non-contiguous append: entry ${index} after ${this.lastIndex}`)
    const prevTerm = this.#image.entries.at(-1)?.term ?? this.#image.start.term
    this.#deps.onWrite(index, entry, prevTerm)
    this.#change((image) => image.entries.push(entry))
  }

  #change(change: Change): void {
    change(this.#image)
    this.#changes++
    this.#disk.change(change)
  }

  #sync(work: DiskWork, done: () => void): Promise<void> {
    const { maxSyncMs, slowSyncRate, slowSyncMs } = this.#faults()
    const { random, later } = this.#deps
    const slow = random.next() < slowSyncRate
    const drawnMs = random.next() * (slow ? slowSyncMs : maxSyncMs)
    const delayMs = work === 'sync' ? (this.#disk.nextSyncMs ?? drawnMs) : drawnMs
    if (work === 'sync') this.#disk.nextSyncMs = undefined
    const fails = this.#disk.failNextSync
    this.#disk.failNextSync = false
    return new Promise((resolve, reject) => {
      later(
        delayMs,
        () => {
          if (fails) return reject(new Error('injected: fsync failed'))
          done()
          resolve()
        },
        work,
      )
    })
  }
}
