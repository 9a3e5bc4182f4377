/** A simulated machine with one node, whose disk persists across process restarts. */
import type { Tables } from '../../src/broker/features.ts'
import type { ReplicatedState } from '../../src/broker/foundation/node/replicated-state.ts'
import { openDataDirectory, openNodeState, type NodeState } from '../../src/server/node-state.ts'
import type { BrokerParts } from '../../src/server/running-broker.ts'
import { silentLog } from '../../src/lib/log.ts'
import { seededRandom } from '../../src/lib/prng.ts'
import type { OpenDatabase } from '../../src/store/metadata/database.ts'
import { memoryBoundsOf, nodeConfiguration, RESERVED_HOURS } from '../../sim/node/node-options.ts'
import { SimulatedDatabase } from '../../sim/node/simulated-database.ts'
import { withClockRunning } from '../store/commitlog/log-support.ts'
import { FaultyFileSystem } from '../../testkit/disk/faulty-file-system.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { detachedTables } from '../support/tables.ts'

const host = '10.0.0.1'
/** The node's options. */
export const { options } = nodeConfiguration(
  { id: 'n0', host, group: [{ id: 'n0', host }] },
  { flush: 'async', replication: 'sync', reservedHours: RESERVED_HOURS, memory: memoryBoundsOf(false) },
)

export class Machine {
  readonly clock: ManualClock
  readonly disk: FaultyFileSystem
  readonly databases = new Map<string, SimulatedDatabase>()
  #boots = 1
  /** Awaited before database rows are read. */
  beforeRead: (directory: string) => Promise<void> = () => Promise.resolve()
  beforeWrite: (directory: string) => Promise<void> = () => Promise.resolve()
  fatal: (error: Error) => void = (error) => {
    throw error
  }

  constructor(clock = new ManualClock(), disk = new FaultyFileSystem()) {
    this.clock = clock
    this.disk = disk
  }

  /** Discards unsynced data in files and databases. Unsynced file data survives with probability `keep`. */
  losePower(keep = 0, random = seededRandom(1)): void {
    this.#boots++
    this.disk.crash(random, keep)
    for (const database of this.databases.values()) database.crash({ next: () => 0, integer: (low) => low })
  }

  /** Another machine with the same disk, including what is not synced. */
  copy(): Machine {
    const other = new Machine(new ManualClock(), this.disk.copy())
    other.#boots = this.#boots
    for (const [directory, database] of this.databases) other.databases.set(directory, database.copy())
    return other
  }

  /** Uses up all free disk space. */
  async fillDisk(): Promise<void> {
    const { totalBytes, freeBytes } = await this.disk.space()
    this.disk.capacityBytes = totalBytes - freeBytes
  }

  /** The dependencies of a new process. */
  process(): BrokerParts {
    return {
      log: silentLog,
      clock: this.clock,
      random: seededRandom(1),
      pid: 1,
      fileSystem: this.disk.process(),
      openDatabase: this.#openDatabase,
      bootId: () => `boot ${this.#boots}`,
    }
  }

  async open(): Promise<{ readonly state: NodeState; readonly tables: ReplicatedState<Tables> }> {
    const { clock, fatal } = this
    const parts = this.process()
    this.disk.locks.clear()
    const tables = detachedTables(clock)
    const deps = { options, parts, tables, fatal, onDiskFull() {}, onCorruption() {} }
    const directory = await withClockRunning(clock, openDataDirectory(options, parts))
    return { state: await openNodeState(directory, deps), tables }
  }

  readonly #openDatabase: OpenDatabase = (directory) => {
    const database = this.databases.getOrInsertComputed(directory, () => new SimulatedDatabase())
    return Promise.resolve(database.view((isWrite) => (isWrite ? this.beforeWrite : this.beforeRead)(directory)))
  }
}
