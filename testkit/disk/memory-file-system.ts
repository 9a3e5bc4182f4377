/**
 * The store's `FileSystem` on a `Volume`. Subclasses decide when each operation runs and whether it fails:
 * `FaultyFileSystem` for unit tests, and the simulator's `DiskView` in virtual time.
 */
import { storeErrors } from '../../src/store/common/errors.ts'
import type { DiskSpace, FileSystem, DirectoryLock, OpenFile, OpenMode } from '../../src/store/fs/file-system.ts'
import { Inode, type Sync } from './inode.ts'
import { directoryOf, isIn, type Volume } from './volume.ts'

/**
 * The steps that a subclass can delay or fail. `create` follows `open` for a new file, `startSync` precedes the
 * `fdatasync` of a whole file, and `inspect` covers `stat`, `readdir`, `space` and `close`.
 */
export type Operation =
  | 'open'
  | 'create'
  | 'inspect'
  | 'pread'
  | 'writev'
  | 'truncate'
  | 'startSync'
  | 'fdatasync'
  | 'mkdir'
  | 'rename'
  | 'unlink'
  | 'fsyncDirectory'

export interface Write {
  readonly path: string
  readonly inode: Inode
  readonly buffers: readonly Uint8Array[]
  readonly position: number
  readonly isDurable: boolean
}

export abstract class MemoryFileSystem implements FileSystem {
  /** Delays the result of a sync that has failed, as a descheduled thread does. */
  afterFailedSync: Promise<void> | undefined
  readonly volume: Volume
  /** Directories that are locked. */
  locks = new Set<string>()
  /** Limit on the total size of all files. A write beyond it is applied in part and fails with `ENOSPC`. */
  abstract readonly capacityBytes: number

  constructor(volume: Volume) {
    this.volume = volume
  }

  /** Resolves when the operation may take effect. Rejects to fail it, and never settles if the process has died. */
  protected abstract enter(operation: Operation, path: string): Promise<void>

  async lock(path: string): Promise<DirectoryLock> {
    await this.mkdir(path)
    const { locks } = this
    if (locks.has(path)) throw storeErrors.create('STORE_LOCKED', `${path} is in use`)
    locks.add(path)
    return { release: () => Promise.resolve(void locks.delete(path)) }
  }

  async open(path: string, mode: OpenMode): Promise<OpenFile> {
    const { volume } = this
    await this.enter('open', path)
    if (!volume.names.has(path)) {
      if (mode === 'read' || mode === 'write' || !volume.directories.has(directoryOf(path))) {
        throw systemError('ENOENT', path)
      }
      await this.enter('create', path)
    }
    // Checked again because a concurrent call may have created the file.
    if (!volume.names.has(path)) volume.change({ kind: 'create', path, inode: new Inode() })
    else if (mode === 'createNew') throw systemError('EEXIST', path)
    return this.#file(path, this.inode(path))
  }

  async mkdir(path: string): Promise<void> {
    await this.enter('mkdir', path)
    const parts = path.split('/')
    for (let length = 1; length <= parts.length; length++) this.volume.directories.add(parts.slice(0, length).join('/'))
  }

  readSync(path: string, target: Uint8Array, position: number): number {
    return this.inode(path).read(target, position)
  }

  async readdir(path: string): Promise<string[]> {
    await this.enter('inspect', path)
    const { directories, names } = this.volume
    if (!directories.has(path)) throw systemError('ENOENT', path)
    const children = [...new Set([...names.keys(), ...directories])].filter((other) => directoryOf(other) === path)
    return children
      .map((child) => child.slice(path.length + 1))
      .filter((name) => name !== '')
      .sort()
  }

  async stat(path: string): Promise<{ size: number; isDirectory: boolean } | undefined> {
    await this.enter('inspect', path)
    if (this.volume.directories.has(path)) return { size: 0, isDirectory: true }
    const inode = this.volume.names.get(path)
    return inode === undefined ? undefined : { size: inode.size, isDirectory: false }
  }

  isLink(): Promise<boolean> {
    return Promise.resolve(false)
  }

  /** Nobody else can read this process's memory. */
  restrict(): Promise<void> {
    return Promise.resolve()
  }

  async rename(from: string, to: string): Promise<void> {
    await this.enter('rename', from)
    if (this.volume.directories.has(from)) return this.volume.moveDirectory(from, to)
    if (!this.volume.names.has(from)) throw systemError('ENOENT', from)
    this.volume.change({ kind: 'rename', from, to })
  }

  async unlink(path: string): Promise<void> {
    await this.enter('unlink', path)
    if (this.volume.names.has(path)) this.applyUnlink(path)
  }

  async removeDirectory(path: string): Promise<void> {
    await this.enter('unlink', path)
    for (const other of this.volume.names.keys()) if (isIn(other, path)) this.applyUnlink(other)
    this.volume.removeDirectory(path)
  }

  async fsyncDirectory(path: string): Promise<void> {
    await this.enter('fsyncDirectory', path)
    this.volume.syncNames(path)
  }

  async space(): Promise<DiskSpace> {
    await this.enter('inspect', '')
    const totalBytes = Math.min(this.capacityBytes, 2 ** 40)
    return { totalBytes, freeBytes: Math.max(0, totalBytes - this.volume.usedBytes) }
  }

  /** @throws `ENOENT` */
  inode(path: string): Inode {
    const inode = this.volume.names.get(path)
    if (inode === undefined) throw systemError('ENOENT', path)
    return inode
  }

  /** Runs a plain write. An override may run it at once and return undefined, as `OpenFile.writev` allows. */
  protected scheduleWrite(path: string, write: () => void): Promise<void> | undefined {
    return this.enter('writev', path).then(write)
  }

  protected applyWrite({ path, inode, buffers, position }: Write): readonly Sync[] {
    const bytes = Buffer.concat(buffers)
    const freeBytes = this.capacityBytes === Infinity ? Infinity : this.capacityBytes - this.volume.usedBytes
    const allocatedBytes = this.volume.isCopyOnWrite ? Math.min(0, inode.size - position) : inode.size - position
    if (Math.max(0, bytes.length - allocatedBytes) <= freeBytes) return [inode.write(position, bytes)]
    const fitting = Math.max(0, allocatedBytes + Math.max(0, freeBytes))
    inode.write(position, bytes.subarray(0, fitting))
    throw systemError('ENOSPC', path)
  }

  protected applyTruncate(_path: string, inode: Inode, length: number): void {
    inode.truncate(length)
  }

  protected applyUnlink(path: string): void {
    this.volume.change({ kind: 'unlink', path })
  }

  protected startSync(_path: string, inode: Inode): readonly Sync[] {
    return [inode.sync()]
  }

  #file(path: string, inode: Inode): OpenFile {
    let isOpen = true
    let reportedErrors = inode.syncErrors
    const finishSync = async (syncs: readonly Sync[]): Promise<void> => {
      try {
        await this.enter('fdatasync', path)
      } catch (error) {
        for (const { lose } of syncs) lose()
        reportedErrors = ++inode.syncErrors
        await this.afterFailedSync
        throw error
      }
      if (reportedErrors < inode.syncErrors) {
        reportedErrors = inode.syncErrors
        throw systemError('EIO', path)
      }
      for (const { settle } of syncs) settle()
    }
    const enter = (operation: Operation): Promise<void> =>
      isOpen ? this.enter(operation, path) : Promise.reject(systemError('EBADF', path))
    const close = async (): Promise<void> => {
      await this.enter('inspect', path)
      isOpen = false
    }
    return {
      pread: async (target, position) => {
        await enter('pread')
        if (!isOpen) throw systemError('EBADF', path)
        if (inode.badSectorsIn(position, target.length).length > 0) throw systemError('EIO', path)
        return inode.read(target, position)
      },
      writev: (buffers, position) => {
        if (!isOpen) return Promise.reject(systemError('EBADF', path))
        return this.scheduleWrite(
          path,
          () => void this.applyWrite({ path, inode, buffers, position, isDurable: false }),
        )
      },
      writevDurable: async (buffers, position) => {
        await enter('writev')
        await finishSync(this.applyWrite({ path, inode, buffers, position, isDurable: true }))
      },
      fdatasync: async () => {
        await enter('startSync')
        await finishSync(this.startSync(path, inode))
      },
      truncate: async (length) => {
        await enter('truncate')
        this.applyTruncate(path, inode, length)
      },
      size: async () => {
        await enter('pread')
        return inode.size
      },
      close,
      [Symbol.asyncDispose]: close,
    }
  }
}

/** An error with one of Node's system error codes. */
export const systemError = (code: string, path: string): Error => Object.assign(new Error(`${code}: ${path}`), { code })

/** The result of an operation whose process has died. */
export const hang = (): Promise<never> => new Promise(() => undefined)
