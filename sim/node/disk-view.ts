/**
 * One process's view of a simulated disk. Operations take virtual time, inject faults and are reported to the checkers.
 */
import { toError } from '../../src/lib/errors.ts'
import type { DiskSpace } from '../../src/store/fs/file-system.ts'
import type { OpenDatabase } from '../../src/store/metadata/database.ts'
import type { Inode, Sync } from '../../testkit/disk/inode.ts'
import {
  hang,
  MemoryFileSystem,
  type Operation,
  systemError,
  type Write,
} from '../../testkit/disk/memory-file-system.ts'
import type { ProcessClock } from '../runtime/process-clock.ts'
import type { Scheduler } from '../runtime/scheduler.ts'
import type { Disk } from './disk.ts'
import type { ExpiredMessages } from './expired-messages.ts'
import { unpadded } from './unpadded.ts'
import type { WriteLog } from './write-log.ts'

export interface DiskViewDeps {
  readonly disk: Disk
  /** Notified of writes and syncs. */
  readonly writes: WriteLog
  /** Notified of deleted files. */
  readonly expired: ExpiredMessages
  readonly clock: ProcessClock
  readonly scheduler: Scheduler
  /** Called before every change. Returns true if the process dies at this point. */
  readonly injectCrash: () => boolean
}

const READ_MS = 0.02
const WRITE_MS = 0.03
/** The share of writes that complete synchronously, as small writes do in production. */
const SYNCHRONOUS_WRITE_RATE = 0.5
const HANG_POLL_MS = 100
/** The free space that a nearly full disk reports. */
const LOW_SPACE_BYTES = 1024
/** The size of a volume that other files share. */
const SHARED_BYTES = 240e9
/** The free space that a database needs for a write. */
const DATABASE_WRITE_BYTES = 2_048

export const FAILED_WRITE = 'write to a full disk'

export class DiskView extends MemoryFileSystem {
  readonly #deps: DiskViewDeps
  readonly #disk: Disk

  constructor(deps: DiskViewDeps) {
    super(deps.disk)
    this.#deps = deps
    this.#disk = deps.disk
  }

  get capacityBytes(): number {
    return this.#disk.faults.capacityBytes
  }

  readonly openDatabase: OpenDatabase = async (directory) => {
    await this.enter('open', directory)
    const disk = this.#disk
    let isClosed = false
    // As with LevelDB, a write to a full disk closes the database, and opening it again needs space.
    return disk.database(directory).view(async (isWrite) => {
      await this.enter(isWrite ? 'writev' : 'pread', directory)
      if (!disk.limitsDatabases || !(isWrite || isClosed)) return
      if (isWrite) disk.countWrite()
      isClosed = disk.faults.capacityBytes - disk.usedBytes < DATABASE_WRITE_BYTES
      if (!isClosed) return
      disk.counts.add(FAILED_WRITE)
      throw Object.assign(new Error(`${directory}: No space left on device`), { code: 'ENOSPC' })
    })
  }

  override async rename(from: string, to: string): Promise<void> {
    await super.rename(from, to)
    if (to.endsWith('/staged-snapshot')) this.#disk.counts.add('snapshot installed')
  }

  override async space(): Promise<DiskSpace> {
    const space = await super.space()
    const { foreignRatio } = this.#disk.faults
    if (foreignRatio > 0) return { totalBytes: SHARED_BYTES, freeBytes: Math.floor(SHARED_BYTES * (1 - foreignRatio)) }
    if (!this.#disk.faults.reportsLowSpace || space.freeBytes <= LOW_SPACE_BYTES) return space
    return { totalBytes: this.#disk.usedBytes + LOW_SPACE_BYTES, freeBytes: LOW_SPACE_BYTES }
  }

  protected enter(operation: Operation, path: string): Promise<void> {
    if (operation === 'open' || operation === 'pread' || operation === 'inspect') return this.#after(READ_MS)
    if (operation === 'fdatasync' || operation === 'fsyncDirectory') return this.#sync(path)
    return this.#change(path, operation === 'create' || operation === 'startSync' ? 0 : WRITE_MS)
  }

  protected override scheduleWrite(path: string, write: () => void): Promise<void> | undefined {
    const { random, faults } = this.#disk
    if (faults.isReadOnly || faults.hangs === 'everything' || random.next() >= SYNCHRONOUS_WRITE_RATE) {
      return super.scheduleWrite(path, write)
    }
    if (this.#deps.injectCrash()) return hang()
    try {
      write()
      return undefined
    } catch (error) {
      return Promise.reject(toError(error))
    }
  }

  protected override applyWrite(write: Write): readonly Sync[] {
    const { path, buffers, position, isDurable } = write
    const { faults } = this.#disk
    if (faults.lacksDescriptors === true && path.includes('/commitlog/')) throw systemError('EMFILE', path)
    if (faults.failsJournalWrite === true && isDurable && path.endsWith('.journal')) {
      faults.failsJournalWrite = false
      this.#disk.counts.add('failed journal write')
      throw systemError('EMFILE', path)
    }
    // A write of frames may end with a separate buffer of padding.
    const last = buffers.length > 1 ? buffers.at(-1) : undefined
    const isPadded = last !== undefined && last.length > 0 && unpadded(Buffer.from(last)).length === 0
    if (isPadded) this.#disk.counts.add('padded write')
    this.#disk.countWrite()
    let syncs: readonly Sync[]
    try {
      syncs = super.applyWrite(write)
    } catch (error) {
      this.#disk.counts.add(FAILED_WRITE)
      throw error
    }
    if (isDurable && path.endsWith('.journal')) {
      this.#disk.counts.add('journal write')
      return [...syncs, this.#deps.writes.journaled(Number(Buffer.concat(buffers).readBigUInt64BE(8)))]
    }
    return [...syncs, this.#deps.writes.wrote(path, position, Buffer.concat(isPadded ? buffers.slice(0, -1) : buffers))]
  }

  protected override applyTruncate(path: string, inode: Inode, length: number): void {
    super.applyTruncate(path, inode, length)
    this.#deps.writes.truncated(path, length)
  }

  protected override applyUnlink(path: string): void {
    this.#deps.expired.beforeUnlink(path, this.#disk)
    super.applyUnlink(path)
    this.#deps.writes.unlinked(path)
  }

  protected override startSync(path: string, inode: Inode): readonly Sync[] {
    return [...super.startSync(path, inode), this.#deps.writes.beginSync(path)]
  }

  async #change(path: string, delayMs: number): Promise<void> {
    if (this.#deps.injectCrash()) return hang()
    await this.#after(delayMs)
    if (!this.#disk.faults.isReadOnly) return
    this.#disk.counts.add('write to a read-only disk')
    throw systemError('EROFS', path)
  }

  async #sync(path: string): Promise<void> {
    const { random, faults, counts } = this.#disk
    const isSlow = random.next() < faults.slowSyncRate
    if (isSlow) counts.add('slow sync')
    await this.#after((faults.addedSyncMs ?? 0) + random.next() * (isSlow ? faults.slowSyncMs : faults.maxSyncMs))
    while (this.#disk.faults.hangs !== undefined) await this.#after(HANG_POLL_MS)
    if (faults.failingSyncs <= 0) return
    faults.failingSyncs--
    counts.add('failed sync')
    throw systemError('EIO', path)
  }

  /** Never resolves if the process dies first. */
  #after(delayMs: number): Promise<void> {
    const { scheduler, clock } = this.#deps
    return new Promise((resolve) => {
      const complete = (): void => {
        if (this.#disk.faults.hangs === 'everything') scheduler.after(HANG_POLL_MS, complete)
        else clock.input(resolve)
      }
      scheduler.after(delayMs, complete)
    })
  }
}
