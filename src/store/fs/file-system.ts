/**
 * The store's file system interface. `node-file-system.ts` implements it on the real disk; the test implementation
 * loses, tears and reorders unsynced writes. Both pass one contract suite.
 *
 * Crash model (see docs/internals/store.md): writes and length changes since a file's last fsync may persist fully,
 * partly or not at all. Creations, renames and removals since a directory's last fsync may or may not persist. Errors
 * carry Node.js codes (`ENOSPC`, `EIO`, `ENOENT`, …).
 */
import type { Log } from '../../lib/log.ts'

/** The atomic write unit: a power loss tears writes only at sector boundaries. */
export const SECTOR_BYTES = 512

/**
 * - `read`: read-only; must exist
 * - `write`: read-write; must exist
 * - `create`: read-write; created if missing
 * - `createIndex`: like `create`, for files that are written concurrently and must not delay writes to the log
 * - `createNew`: read-write; fails with `EEXIST` if it exists
 */
export type OpenMode = 'read' | 'write' | 'create' | 'createIndex' | 'createNew'

export interface OpenFile extends AsyncDisposable {
  /** Fills `target` from `position`. Returns the bytes read, which are fewer only at the end of the file. */
  pread(target: Uint8Array, position: number): Promise<number>
  /**
   * Writes the buffers consecutively at `position`, extending the file if needed. Returns undefined if it completed
   * synchronously. After a rejection, any part may have been written.
   */
  writev(buffers: readonly Uint8Array[], position: number): Promise<void> | undefined
  /**
   * Like `writev`, but these bytes and the length needed to read them are durable on resolution; earlier writes need
   * not be. Uses O_DSYNC where available, otherwise a write and an fsync.
   */
  writevDurable(buffers: readonly Uint8Array[], position: number): Promise<void>
  /** Makes all earlier writes and the file length durable. After a rejection the contents are unknown. */
  fdatasync(): Promise<void>
  /** Truncates or zero-extends the file to `length`. Durable after `fdatasync`. */
  truncate(length: number): Promise<void>
  size(): Promise<number>
  /** Idempotent. */
  close(): Promise<void>
}

export type ReadableFile = Pick<OpenFile, 'pread'>

export interface DirectoryLock {
  /** Idempotent. */
  release(): Promise<void>
}

export interface FileSystem {
  /**
   * Locks the directory exclusively, creating it if needed, until the lock is released or the process ends. Rejects
   * with `STORE_LOCKED` while it is held by this or another process, and like `rejectRocketMqStore`.
   */
  lock(path: string): Promise<DirectoryLock>
  open(path: string, mode: OpenMode): Promise<OpenFile>
  /** Durably creates the directory and its parents if they are missing. */
  mkdir(path: string): Promise<void>
  /** A synchronous `pread` by path, for truncating the log at an entry that is not in memory. */
  readSync(path: string, target: Uint8Array, position: number): number
  /** The sorted names in the directory. */
  readdir(path: string): Promise<string[]>
  /** Undefined if the path does not exist. */
  stat(path: string): Promise<{ readonly size: number; readonly isDirectory: boolean } | undefined>
  /** Whether the path is a symbolic link, possibly dangling. */
  isLink(path: string): Promise<boolean>
  /** Restricts a directory to its owner, if it exists. Logs a warning on failure; never rejects. */
  restrict(path: string, log: Log): Promise<void>
  /** Overwrites `to` if it exists. */
  rename(from: string, to: string): Promise<void>
  /**
   * Succeeds if the file does not exist. While `mayShrink` returns true, a large file's space may be freed in steps, so
   * that other writes need not wait. It must return false while the file is being read.
   */
  unlink(path: string, mayShrink?: () => boolean): Promise<void>
  /** Removes a directory recursively. Succeeds if it does not exist. */
  removeDirectory(path: string): Promise<void>
  /** Makes creations, renames and removals in the directory durable. */
  fsyncDirectory(path: string): Promise<void>
  /** The capacity of the file system that contains `path`. */
  space(path: string): Promise<DiskSpace>
}

export interface DiskSpace {
  /** Used plus available bytes. */
  readonly totalBytes: number
  /** Bytes available to this process. */
  readonly freeBytes: number
}

/** Disk usage as a fraction from 0 to 1. */
export function usedRatio({ totalBytes, freeBytes }: DiskSpace): number {
  return totalBytes === 0 ? 0 : 1 - freeBytes / totalBytes
}

/** Reads exactly `length` bytes; undefined if the file is too short. */
export async function readExactly(file: ReadableFile, position: number, length: number): Promise<Buffer | undefined> {
  const buffer = Buffer.allocUnsafe(length)
  const bytesRead = await file.pread(buffer, position)
  return bytesRead === length ? buffer : undefined
}

/** Reads the whole file; undefined if it does not exist. `wrap` can add error handling (`tolerant-read.ts`). */
export async function readFile(
  fileSystem: FileSystem,
  path: string,
  wrap: (file: ReadableFile) => ReadableFile = (file) => file,
): Promise<Buffer | undefined> {
  const found = await fileSystem.stat(path)
  if (found === undefined || found.isDirectory) return undefined
  await using file = await fileSystem.open(path, 'read')
  const buffer = Buffer.allocUnsafe(await file.size())
  return buffer.subarray(0, await wrap(file).pread(buffer, 0))
}

/** Durably replaces the content of a file, but not atomically. A new name is durable only with its directory. */
export async function writeFile(fileSystem: FileSystem, path: string, bytes: Buffer): Promise<void> {
  await using file = await fileSystem.open(path, 'create')
  await file.truncate(0)
  await file.writev([bytes], 0)
  await file.fdatasync()
}
