/**
 * A `FileSystem` wrapper that delays, throttles or fails operations. The list of faults can be replaced while the node
 * runs, and every fault that matches an operation's kind and path applies to it.
 *
 *     a disk 50 times slower      { on: 'sync', delayMs: 5 }
 *     a disk of 2 MB/s            { on: 'write', bytesPerSecond: 2_000_000 }
 *     a failed fsync              { on: 'sync', code: 'EIO', path: 'commitlog', times: 1 }
 *     a stalled disk              { on: 'write', hangs: true }, { on: 'sync', hangs: true }
 *     a full disk                 { on: 'write', code: 'ENOSPC' }
 *     other files on the volume   { on: 'space', usedRatio: 0.92 }
 *     a read-only file system     { on: 'write', code: 'EROFS' }, { on: 'name', code: 'EROFS' }
 */
import { type Clock, sleep } from '../../lib/clock.ts'
import type { Log } from '../../lib/log.ts'
import type { FileSystem, DirectoryLock, OpenFile, OpenMode } from '../../store/index.ts'

/** `name`: creating, renaming or removing a file or directory. `space`: asking for the free space. */
export type DiskOperation = 'read' | 'write' | 'sync' | 'name' | 'space'

export interface DiskFault {
  readonly on: DiskOperation
  /** Applies only to paths that contain this string. Default: all paths. */
  readonly path?: string
  /** The number of operations it applies to. Default: unlimited. */
  readonly times?: number
  /** Added latency. */
  readonly delayMs?: number
  /** The operation waits until the fault is removed. */
  readonly hangs?: boolean
  /** Throughput limit shared by all matching operations. */
  readonly bytesPerSecond?: number
  /** Fails the operation with this system error code, without performing it. */
  readonly code?: string
  /** For `space`: at least this fraction of the volume is reported as used. */
  readonly usedRatio?: number
}

interface Active {
  readonly fault: DiskFault
  left: number
  /** When the operations queued by `bytesPerSecond` will have finished. */
  freeAtMs: number
}

export class FaultyDisk implements FileSystem {
  readonly #disk: FileSystem
  readonly #clock: Clock
  #active: readonly Active[] = []
  #replaced = Promise.withResolvers<void>()

  constructor(disk: FileSystem, clock: Clock) {
    this.#disk = disk
    this.#clock = clock
  }

  /** Replaces the faults. Delays already in progress continue. */
  set(faults: readonly DiskFault[]): void {
    this.#active = faults.map((fault) => ({ fault, left: fault.times ?? Infinity, freeAtMs: 0 }))
    this.#replaced.resolve()
    this.#replaced = Promise.withResolvers<void>()
  }

  lock(path: string): Promise<DirectoryLock> {
    return this.#disk.lock(path)
  }

  async open(path: string, mode: OpenMode): Promise<OpenFile> {
    if (mode !== 'read' && mode !== 'write') await this.#inject('name', path, 0)
    return this.#wrap(await this.#disk.open(path, mode), path)
  }

  async mkdir(path: string): Promise<void> {
    await this.#inject('name', path, 0)
    await this.#disk.mkdir(path)
  }

  readSync(path: string, target: Uint8Array, position: number): number {
    this.#throwInjectedError('read', path)
    return this.#disk.readSync(path, target, position)
  }

  readdir(path: string): Promise<string[]> {
    return this.#disk.readdir(path)
  }

  stat(path: string): Promise<{ readonly size: number; readonly isDirectory: boolean } | undefined> {
    return this.#disk.stat(path)
  }

  async rename(from: string, to: string): Promise<void> {
    await this.#inject('name', from, 0)
    await this.#disk.rename(from, to)
  }

  async unlink(path: string, mayShrink?: () => boolean): Promise<void> {
    await this.#inject('name', path, 0)
    await this.#disk.unlink(path, mayShrink)
  }

  async removeDirectory(path: string): Promise<void> {
    await this.#inject('name', path, 0)
    await this.#disk.removeDirectory(path)
  }

  async fsyncDirectory(path: string): Promise<void> {
    await this.#inject('sync', path, 0)
    await this.#disk.fsyncDirectory(path)
  }

  isLink(path: string): Promise<boolean> {
    return this.#disk.isLink(path)
  }

  restrict(path: string, log: Log): Promise<void> {
    return this.#disk.restrict(path, log)
  }

  async space(path: string): Promise<{ readonly totalBytes: number; readonly freeBytes: number }> {
    await this.#inject('space', path, 0)
    const { totalBytes, freeBytes } = await this.#disk.space(path)
    const usedRatio = this.#active.find((active) => matches(active, 'space', path))?.fault.usedRatio ?? 0
    return { totalBytes, freeBytes: Math.min(freeBytes, Math.floor(totalBytes * (1 - usedRatio))) }
  }

  #wrap(file: OpenFile, path: string): OpenFile {
    const faulty = this.#withFaults(file, path)
    // Without faults, a write completes as early as on the real disk, which may be synchronously.
    return switchedFile(() => (this.#active.length === 0 ? file : faulty))
  }

  #withFaults(file: OpenFile, path: string): OpenFile {
    return {
      pread: async (target, position) => {
        await this.#inject('read', path, target.length)
        return file.pread(target, position)
      },
      writev: async (buffers, position) => {
        await this.#inject('write', path, lengthOf(buffers))
        await file.writev(buffers, position)
      },
      writevDurable: async (buffers, position) => {
        await this.#inject('write', path, lengthOf(buffers))
        try {
          await this.#inject('sync', path, 0)
        } catch (error) {
          // The sync fails after the write, so the bytes are readable but not durable.
          await file.writev(buffers, position)
          throw error
        }
        await file.writevDurable(buffers, position)
      },
      fdatasync: async () => {
        await this.#inject('sync', path, 0)
        await file.fdatasync()
      },
      truncate: async (length) => {
        await this.#inject('write', path, 0)
        await file.truncate(length)
      },
      size: () => file.size(),
      close: () => file.close(),
      [Symbol.asyncDispose]: () => file.close(),
    }
  }

  async #inject(on: DiskOperation, path: string, bytes: number): Promise<void> {
    const isHung = (): boolean => this.#active.some((one) => one.fault.hangs === true && matches(one, on, path))
    while (isHung()) await this.#replaced.promise
    const waitMs = this.#waitMs(on, path, bytes)
    if (waitMs > 0) await sleep(this.#clock, waitMs)
    this.#throwInjectedError(on, path)
  }

  #waitMs(on: DiskOperation, path: string, bytes: number): number {
    const nowMs = this.#clock.monotonicMs()
    let waitMs = 0
    for (const active of this.#active) {
      const { fault } = active
      if (fault.code !== undefined || !matches(active, on, path)) continue
      active.left--
      waitMs = Math.max(waitMs, fault.delayMs ?? 0)
      if (fault.bytesPerSecond === undefined) continue
      active.freeAtMs = Math.max(active.freeAtMs, nowMs) + (bytes * 1_000) / fault.bytesPerSecond
      waitMs = Math.max(waitMs, active.freeAtMs - nowMs)
    }
    return waitMs
  }

  #throwInjectedError(on: DiskOperation, path: string): void {
    const active = this.#active.find((one) => one.fault.code !== undefined && matches(one, on, path))
    if (active === undefined) return
    active.left--
    const { code = '' } = active.fault
    throw Object.assign(new Error(`${code}: injected, ${on} ${path}`), { code, path })
  }
}

/** Passes each operation to the file that `current` returns at that time. */
export function switchedFile(current: () => OpenFile): OpenFile {
  return {
    pread: (target, position) => current().pread(target, position),
    writev: (buffers, position) => current().writev(buffers, position),
    writevDurable: (buffers, position) => current().writevDurable(buffers, position),
    fdatasync: () => current().fdatasync(),
    truncate: (length) => current().truncate(length),
    size: () => current().size(),
    close: () => current().close(),
    [Symbol.asyncDispose]: () => current().close(),
  }
}

function matches({ fault, left }: Active, on: DiskOperation, path: string): boolean {
  return left > 0 && fault.on === on && (fault.path === undefined || path.includes(fault.path))
}

function lengthOf(buffers: readonly Uint8Array[]): number {
  return buffers.reduce((sum, { length }) => sum + length, 0)
}
