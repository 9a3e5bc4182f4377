/** The `FileSystem` implementation on `node:fs`. */
import fs from 'node:fs'
import { dirname, resolve } from 'node:path'
import { sleep, systemClock } from '../../lib/clock.ts'
import { errorCode, toError } from '../../lib/errors.ts'
import { PRIVATE_DIRECTORY, PRIVATE_FILE, restrictDirectory } from '../../lib/private-files.ts'
import { inBackground } from './background-io.ts'
import type { FileSystem, OpenFile, OpenMode } from './file-system.ts'
import { lockDirectory } from './directory-lock.ts'
import { SmallWrites } from './small-writes.ts'
import { fsyncDirectory, platformHas, rename } from '../../lib/platform.ts'

const FLAGS: Readonly<Record<OpenMode, number>> = {
  read: fs.constants.O_RDONLY,
  write: fs.constants.O_RDWR,
  create: fs.constants.O_RDWR | fs.constants.O_CREAT,
  createIndex: fs.constants.O_RDWR | fs.constants.O_CREAT,
  createNew: fs.constants.O_RDWR | fs.constants.O_CREAT | fs.constants.O_EXCL,
}

/** POSIX guarantees at least 16 buffers per call; Linux and macOS accept 1,024. */
const BUFFERS_PER_CALL = 1024

const DURABLE_FLAGS = platformHas.durableWrites ? fs.constants.O_WRONLY | fs.constants.O_DSYNC : undefined

class NodeFile implements OpenFile {
  readonly #fd: number
  readonly #path: string
  /** Undefined for O_DSYNC descriptors, whose writes always block on the disk. */
  readonly #inlineWrites: SmallWrites | undefined
  /** A second descriptor with O_DSYNC, opened on the first durable write. */
  #durable: NodeFile | undefined
  #opening: Promise<NodeFile> | undefined
  readonly #isIndex: boolean
  /** Background operations, which `close` must not overtake: the descriptor's number would be reused. */
  readonly #background = new Set<Promise<unknown>>()
  #closed = false

  constructor(fd: number, path: string, inlineWrites: SmallWrites | undefined, isIndex: boolean) {
    this.#fd = fd
    this.#isIndex = isIndex
    this.#path = path
    this.#inlineWrites = inlineWrites
  }

  pread(target: Uint8Array, position: number): Promise<number> {
    return this.#inBackground(() => this.#read(target, position))
  }

  async #inBackground<Result>(operation: () => Promise<Result>): Promise<Result> {
    const result = inBackground(operation)
    this.#background.add(result)
    try {
      return await result
    } finally {
      this.#background.delete(result)
    }
  }

  async #read(target: Uint8Array, position: number): Promise<number> {
    let done = 0
    while (done < target.length) {
      const bytesRead = await new Promise<number>((resolve, reject) => {
        fs.read(this.#fd, target, done, target.length - done, position + done, (error, bytes) =>
          error === null ? resolve(bytes) : reject(error),
        )
      })
      if (bytesRead === 0) break
      done += bytesRead
    }
    return done
  }

  writev(buffers: readonly Uint8Array[], position: number): Promise<void> | undefined {
    let length = 0
    for (const buffer of buffers) length += buffer.length
    const inlineWrites = this.#inlineWrites
    if (buffers.length > BUFFERS_PER_CALL || inlineWrites?.shouldWriteInline(length) !== true) {
      return this.#isIndex
        ? this.#inBackground(() => this.#writeAll(buffers, position))
        : this.#writeAll(buffers, position)
    }
    try {
      const written = inlineWrites.measured(() => writeSync(this.#fd, buffers, position))
      return written === length ? undefined : this.#finish(buffers, written, position + written)
    } catch (error) {
      return Promise.reject(toError(error))
    }
  }

  async #writeAll(buffers: readonly Uint8Array[], position: number): Promise<void> {
    let at = position
    for (let from = 0; from < buffers.length; from += BUFFERS_PER_CALL) {
      const batch = buffers.slice(from, from + BUFFERS_PER_CALL)
      let length = 0
      for (const buffer of batch) length += buffer.length
      const written = await this.#write(batch, length, at)
      if (written < length) await this.#finish(batch, written, at + written)
      at += length
    }
  }

  async writevDurable(buffers: readonly Uint8Array[], position: number): Promise<void> {
    if (this.#durable !== undefined) return this.#durable.writev(buffers, position)
    if (DURABLE_FLAGS === undefined) {
      await this.writev(buffers, position)
      await this.fdatasync()
      return
    }
    this.#opening ??= openFlags(this.#path, DURABLE_FLAGS, undefined)
    // Only the first write awaits the open. Later ones start in the same turn and overlap with applying committed
    // entries.
    try {
      this.#durable = await this.#opening
    } catch (error) {
      // Running out of descriptors is transient, so let the retry open the file again.
      this.#opening = undefined
      throw error
    }
    await this.#durable.writev(buffers, position)
  }

  /** Completes a short write (full disk, signal). Retrying the remainder surfaces the error, if there is one. */
  async #finish(buffers: readonly Uint8Array[], skip: number, position: number): Promise<void> {
    let at = position
    let skipBytes = skip
    for (const buffer of buffers) {
      if (skipBytes >= buffer.length) {
        skipBytes -= buffer.length
        continue
      }
      let rest = buffer.subarray(skipBytes)
      skipBytes = 0
      while (rest.length > 0) {
        const written = await this.#write([rest], rest.length, at)
        at += written
        rest = rest.subarray(written)
      }
    }
  }

  /** Returns the number of bytes written. */
  #write(buffers: readonly Uint8Array[], length: number, position: number): Promise<number> {
    return new Promise((resolve, reject) => {
      const callback = (error: Error | null, written: number): void =>
        error === null ? resolve(written) : reject(error)
      const [first] = buffers
      if (buffers.length === 1 && first !== undefined) fs.write(this.#fd, first, 0, length, position, callback)
      else fs.writev(this.#fd, buffers, position, callback)
    })
  }

  fdatasync(): Promise<void> {
    const sync = (): Promise<void> => done((callback) => fs.fdatasync(this.#fd, callback))
    const guarded = (): Promise<void> => this.#inlineWrites?.duringSync(sync) ?? sync()
    return this.#isIndex ? this.#inBackground(guarded) : guarded()
  }

  truncate(length: number): Promise<void> {
    return done((callback) => fs.ftruncate(this.#fd, length, callback))
  }

  size(): Promise<number> {
    return new Promise((resolve, reject) => {
      fs.fstat(this.#fd, (error, stats) => (error === null ? resolve(stats.size) : reject(error)))
    })
  }

  async close(): Promise<void> {
    if (this.#closed) return
    this.#closed = true
    while (this.#background.size > 0) await Promise.allSettled(this.#background)
    await done((callback) => fs.close(this.#fd, callback))
    await this.#opening?.then((file) => file.close())
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }
}

function writeSync(fd: number, buffers: readonly Uint8Array[], position: number): number {
  const [first] = buffers
  return buffers.length === 1 && first !== undefined
    ? fs.writeSync(fd, first, 0, first.length, position)
    : fs.writevSync(fd, buffers, position)
}

function openFlags(
  path: string,
  flags: number,
  inlineWrites: SmallWrites | undefined,
  isIndex = false,
): Promise<NodeFile> {
  return new Promise((resolve, reject) => {
    fs.open(path, flags, PRIVATE_FILE, (error, fd) =>
      error === null ? resolve(new NodeFile(fd, path, inlineWrites, isIndex)) : reject(error),
    )
  })
}

function done(call: (callback: (error: NodeJS.ErrnoException | null) => void) => void): Promise<void> {
  return new Promise((resolve, reject) => {
    call((error) => (error === null || error === undefined ? resolve() : reject(error)))
  })
}

/** Maps ENOENT to undefined. */
async function unlessMissing<T>(work: Promise<T>): Promise<T | undefined> {
  try {
    return await work
  } catch (error) {
    if (errorCode(error) === 'ENOENT') return undefined
    throw error
  }
}

/** Tolerates EEXIST, because nodes that start together may race to create a shared parent. */
async function mkdirIfMissing(path: string): Promise<void> {
  try {
    await fs.promises.mkdir(path, PRIVATE_DIRECTORY)
  } catch (error) {
    if (errorCode(error) !== 'EEXIST' || !(await fs.promises.stat(path)).isDirectory()) throw error
  }
}

const SHRINK_STEP_BYTES = 4 * 1024 * 1024

/**
 * Frees an unlinked file in steps, and leaves the disk to others for half of the time. Freeing a whole segment at once
 * can block writes to the log for seconds.
 */
async function shrink(file: fs.promises.FileHandle, mayShrink: () => boolean): Promise<void> {
  const { size, nlink } = await file.stat()
  // Another hard link, such as an operator's copy, still needs the contents.
  if (nlink > 0) return
  for (let length = size - SHRINK_STEP_BYTES; length > 0 && mayShrink(); length -= SHRINK_STEP_BYTES) {
    const startMs = systemClock.monotonicMs()
    await inBackground(() => file.truncate(length))
    await sleep(systemClock, systemClock.monotonicMs() - startMs)
  }
}

export const nodeFileSystem: FileSystem = {
  lock: (path) => lockDirectory(nodeFileSystem, path),
  open(path, mode) {
    const open = (): Promise<OpenFile> =>
      openFlags(path, FLAGS[mode], new SmallWrites(systemClock), mode === 'createIndex')
    return mode === 'read' || mode === 'createIndex' ? inBackground(open) : open()
  },
  readSync(path, target, position) {
    const fd = fs.openSync(path, FLAGS.read)
    try {
      let done = 0
      while (done < target.length) {
        const bytesRead = fs.readSync(fd, target, done, target.length - done, position + done)
        if (bytesRead === 0) break
        done += bytesRead
      }
      return done
    } finally {
      fs.closeSync(fd)
    }
  },
  async mkdir(path) {
    // One level at a time: Node's recursive mkdir loops forever under a parent such as /proc on Linux.
    const missing: string[] = []
    let directory = resolve(path)
    let stats = await unlessMissing(fs.promises.stat(directory))
    for (
      ;
      stats === undefined && directory !== dirname(directory);
      stats = await unlessMissing(fs.promises.stat(directory))
    ) {
      missing.push(directory)
      directory = dirname(directory)
    }
    if (stats?.isDirectory() !== true) missing.push(directory)
    for (const name of missing.toReversed()) {
      await mkdirIfMissing(name)
      // A directory is durable only once its entry in the parent is.
      await this.fsyncDirectory(dirname(name))
    }
  },
  async readdir(path) {
    return (await fs.promises.readdir(path)).sort()
  },
  async stat(path) {
    const stats = await unlessMissing(fs.promises.stat(path))
    return stats === undefined ? undefined : { size: stats.size, isDirectory: stats.isDirectory() }
  },
  async isLink(path) {
    return (await unlessMissing(fs.promises.lstat(path)))?.isSymbolicLink() === true
  },
  restrict: restrictDirectory,
  rename,
  async unlink(path, mayShrink) {
    // An open descriptor keeps the file's blocks allocated after the unlink, so that `shrink` can free them in steps.
    const file = mayShrink?.() === true ? await fs.promises.open(path, 'r+').catch(() => undefined) : undefined
    try {
      await unlessMissing(inBackground(() => fs.promises.unlink(path)))
      // Closing frees whatever a failed step has left.
      if (file !== undefined && mayShrink !== undefined) await shrink(file, mayShrink).catch(() => undefined)
    } finally {
      if (file !== undefined) await inBackground(() => file.close())
    }
  },
  removeDirectory: (path) => fs.promises.rm(path, { recursive: true, force: true }),
  fsyncDirectory: (path) => unlessMissing(fsyncDirectory(path)),
  async space(path) {
    // The counts are in `frsize`. `bsize` is the best size of a transfer, 256 times as large on Docker Desktop.
    const { blocks, bfree, bavail, frsize } = await fs.promises.statfs(path)
    // Reserved blocks count as neither used nor available, as in df and RocketMQ.
    return { totalBytes: (blocks - bfree + bavail) * frsize, freeBytes: bavail * frsize }
  },
}
