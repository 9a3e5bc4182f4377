/** The disk of a simulated machine: a `Volume` plus fault settings and a model of the LevelDB databases on it. */
import type { Random } from '../../src/lib/prng.ts'
import { isIn, Volume } from '../../testkit/disk/volume.ts'
import type { Counts } from '../runtime/counts.ts'
import { SimulatedDatabase } from './simulated-database.ts'

export interface DiskFaults {
  readonly maxSyncMs: number
  /** Added to the duration of every sync. */
  addedSyncMs?: number
  slowSyncRate: number
  readonly slowSyncMs: number
  /** Limit on the total size of all files; writes beyond it fail with `ENOSPC`. */
  capacityBytes: number
  /** Another program takes all free space just before the write with this number, counted from now. */
  fillsAtWrite?: number | undefined
  /** Reports that it is nearly full, but accepts every write. */
  reportsLowSpace: boolean
  /** The share of a large volume that other files use; 0 for a volume of its own. */
  foreignRatio: number
  isReadOnly: boolean
  /** These operations do not complete until the fault ends. */
  hangs?: 'syncs' | 'everything'
  /** The number of upcoming syncs that fail with `EIO`. */
  failingSyncs: number
  /** The next write to a journal finds no descriptor, while all other calls succeed. */
  failsJournalWrite?: boolean
  /** No write to the log finds a descriptor. */
  lacksDescriptors?: boolean
}

export const noDiskFaults = (): DiskFaults => ({
  maxSyncMs: 1,
  slowSyncRate: 0,
  slowSyncMs: 0,
  capacityBytes: Infinity,
  reportsLowSpace: false,
  foreignRatio: 0,
  isReadOnly: false,
  failingSyncs: 0,
})

export class Disk extends Volume {
  readonly random: Random
  readonly counts: Counts
  faults = noDiskFaults()
  /** It replaced an earlier disk of the same machine. */
  isReplacement = false
  /** Corruption was injected. It is repaired only where it is read. */
  isCorrupted = false
  /** Whether its databases need free space too. */
  limitsDatabases = false
  readonly #databases = new Map<string, SimulatedDatabase>()

  constructor(random: Random, counts: Counts) {
    super()
    this.random = random
    this.counts = counts
  }

  /** Called before every write. */
  countWrite(): void {
    const { faults } = this
    if (faults.fillsAtWrite === undefined || --faults.fillsAtWrite > 0) return
    faults.fillsAtWrite = undefined
    faults.capacityBytes = Math.min(faults.capacityBytes, this.usedBytes)
  }

  database(directory: string): SimulatedDatabase {
    let database = this.#databases.get(directory)
    if (database === undefined) {
      database = new SimulatedDatabase()
      this.#databases.set(directory, database)
    }
    this.directories.add(directory)
    return database
  }

  override moveDirectory(from: string, to: string): void {
    super.moveDirectory(from, to)
    for (const [directory, database] of Array.from(this.#databases)) {
      if (!isIn(directory, from)) continue
      this.#databases.delete(directory)
      this.#databases.set(to + directory.slice(from.length), database)
    }
  }

  override removeDirectory(path: string): void {
    super.removeDirectory(path)
    for (const directory of this.#databases.keys()) if (isIn(directory, path)) this.#databases.delete(directory)
  }

  override powerLoss(random: Random, keep?: number): void {
    super.powerLoss(random, keep)
    for (const database of this.#databases.values()) database.crash(random)
  }
}
