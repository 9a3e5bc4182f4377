/**
 * The disk of one simulated machine. Written data survives a process crash; only synced data survives a power loss. The
 * log and the hard state are separate files, with no write ordering between them.
 */
import {
  emptyHardState,
  type EntryId,
  type HardState,
  type Index,
  type MembershipEntry,
} from '../../src/raft/protocol/types.ts'
import type { Random } from '../../src/lib/prng.ts'
import type { Entry } from '../checkers/entry.ts'

export interface DiskFaults {
  readonly maxSyncMs: number
  readonly slowSyncRate: number
  readonly slowSyncMs: number
  /** The fraction of reads that miss the cache. `slowReadMs` is their maximum latency. */
  readonly slowReadRate: number
  readonly slowReadMs: number
}

export const healthyDisk: DiskFaults = { maxSyncMs: 2, slowSyncRate: 0, slowSyncMs: 0, slowReadRate: 0, slowReadMs: 0 }

/** The log entries after `start`. */
export interface Image {
  start: EntryId
  base: MembershipEntry | undefined
  entries: Entry[]
}

export type Change = (image: Image) => void

export class Disk {
  #durable: Image = { start: { index: 0, term: 0 }, base: undefined, entries: [] }
  /** The log including unsynced writes. */
  #written: Image = copyOf(this.#durable)
  #durableHard: HardState = emptyHardState
  /** Log changes that are not durable yet, oldest first. */
  #pending: Change[] = []
  /** The number of pending changes that are written but not synced. */
  #writtenCount = 0
  /** On-disk marker that the node has acknowledged unsynced entries. */
  isUnsynced = false
  #pendingHard: HardState | undefined
  /** For the checker: the node committed entries that the group later lost in a way that its flush mode permits. */
  hasLostEntries = false
  failNextSync = false
  /** Overrides the duration of the next log sync. */
  nextSyncMs: number | undefined
  /** Distinguishes successive disks of the same machine. */
  readonly serial: number

  constructor(serial: number) {
    this.serial = serial
  }

  get hard(): HardState {
    return this.#durableHard
  }

  get startIndex(): Index {
    return this.#durable.start.index
  }

  get lastDurableIndex(): Index {
    return this.#durable.start.index + this.#durable.entries.length
  }

  /** The durable entry at `index`. */
  entryAt(index: Index): Entry | undefined {
    return this.#durable.entries[index - this.#durable.start.index - 1]
  }

  /** Whether the entry is written at `index` (so it survives a process crash), or precedes the start of the log. */
  isWritten(index: Index, { term, value }: Entry): boolean {
    const { start, entries } = this.#written
    if (index <= start.index) return true
    const written = entries[index - start.index - 1]
    return written?.term === term && written.value === value
  }

  /** Process crash: written changes survive, along with a random prefix of the unwritten ones. */
  crash(random: Random): void {
    const reached = random.integer(this.#writtenCount, this.#pending.length)
    this.writeFirst(reached - this.#writtenCount)
    this.#pending.length = reached
    this.#crashHard(random)
  }

  /**
   * Power loss: a random prefix of the unsynced changes survives. If any were acknowledged, the log becomes untrusted.
   */
  cutPower(random: Random): void {
    const reached = random.integer(0, this.#pending.length)
    for (const change of this.#pending.slice(0, reached)) change(this.#durable)
    this.#discardPending()
    this.#crashHard(random)
    if (this.isUnsynced && this.#durableHard.trusted) {
      this.#durableHard = { ...this.#durableHard, trusted: false, keptDurable: true }
    }
    this.isUnsynced = false
  }

  /** Scripted power loss in async flush: drops the last `count` entries and marks the log untrusted. */
  losePower(count: number): void {
    this.image()
    this.#durable.entries.length -= count
    this.#discardPending()
    this.#durableHard = { ...this.#durableHard, trusted: false }
  }

  /** The log that a starting process recovers. Recovery syncs it first. */
  image(): Image {
    this.syncFirst(this.#writtenCount)
    this.#discardPending()
    this.isUnsynced = false
    return copyOf(this.#durable)
  }

  change(change: Change): void {
    this.#pending.push(change)
  }

  /** Writes the next `count` pending changes. */
  writeFirst(count: number): void {
    const from = this.#writtenCount
    for (const change of this.#pending.slice(from, from + count)) change(this.#written)
    this.#writtenCount += count
  }

  /** Makes the first `count` pending changes durable. */
  syncFirst(count: number): void {
    this.writeFirst(Math.max(0, count - this.#writtenCount))
    for (const change of this.#pending.splice(0, count)) change(this.#durable)
    this.#writtenCount -= count
  }

  beginSave(state: HardState): void {
    this.#pendingHard = state
  }

  endSave(state: HardState): void {
    this.#durableHard = state
    this.#pendingHard = undefined
  }

  replace(image: Image): void {
    this.#durable = copyOf(image)
    this.#discardPending()
  }

  #discardPending(): void {
    this.#pending = []
    this.#writtenCount = 0
    this.#written = copyOf(this.#durable)
  }

  #crashHard(random: Random): void {
    if (this.#pendingHard !== undefined && random.next() < 0.5) this.#durableHard = this.#pendingHard
    this.#pendingHard = undefined
  }
}

function copyOf(image: Image): Image {
  return { start: image.start, base: image.base, entries: [...image.entries] }
}
