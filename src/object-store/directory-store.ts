/** An object store in a directory, which several hosts may share. Each object is a file that is renamed into place. */
import { randomUUID } from 'node:crypto'
import { constants, type FileHandle, mkdir, open, readdir, rm, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { CANNOT_SYNC_DIRECTORY } from '../lib/directories.ts'
import { errorCode } from '../lib/errors.ts'
import { PRIVATE_DIRECTORY, PRIVATE_FILE } from '../lib/private-files.ts'
import { Semaphore } from '../lib/semaphore.ts'
import {
  type CallOptions,
  checkDirectory,
  checkKey,
  chunksOf,
  type GetOptions,
  isKey,
  notFound,
  type ObjectData,
  type ObjectInfo,
  type ObjectStore,
  type ObjectStoreDeps,
} from './object-store.ts'
import { Requests } from './requests.ts'
import { fsyncDirectory, rename } from '../lib/platform.ts'

/** Holds the files that are being written. No key starts with a dot. */
const PARTIAL = '.partial'
/** A partial file that was not written to for this long belongs to a process that was killed. */
const ABANDONED_AFTER_MS = 24 * 3_600_000
const WAITING_MAX = 1_024
const FILES_PER_REQUEST = 100

const isDenied = (error: unknown): boolean => ['EACCES', 'EPERM', 'EROFS', 'ENOTDIR'].includes(errorCode(error) ?? '')

export class DirectoryStore implements ObjectStore {
  readonly url: string
  readonly #requests: Requests
  /** A call on a hung mount cannot be cancelled and keeps a thread of the pool that the CommitLog also needs. */
  readonly #threads = new Semaphore(1)
  #hasSwept = false
  #hasSeenRoot = false

  /**
   * `path` is absolute. It is created by the first `put`, but not again if it vanishes, as a file system may when it is
   * unmounted.
   */
  constructor(path: string, deps: ObjectStoreDeps) {
    this.url = path
    this.#requests = new Requests(deps)
  }

  async put(key: string, data: ObjectData, options?: CallOptions): Promise<void> {
    checkKey(key)
    const path = join(this.url, key)
    const partial = join(this.url, PARTIAL, randomUUID())
    // An append cannot be repeated, and a second fsync would succeed without the pages that the first has dropped.
    const write = (step: () => Promise<void>): Promise<void> => this.#request(`write ${path}`, options, step, 'once')
    try {
      await write(async () => {
        if (!this.#hasSeenRoot) await makeDirectories(this.url)
        this.#hasSeenRoot = true
        await makeDirectories(dirname(partial), this.url)
        await withFile(partial, 'wx', async (file) => this.#sweep((await file.stat()).mtimeMs))
      })
      // The file is not kept open between requests, so a request that times out leaves nothing to close.
      for await (const chunk of chunksOf(data)) {
        await write(() => withFile(partial, constants.O_WRONLY | constants.O_APPEND, (file) => file.appendFile(chunk)))
      }
      await write(async () => {
        await withFile(partial, 'r+', (file) => file.sync())
        await makeDirectories(dirname(path), this.url)
        await rename(partial, path)
        // Another writer may have created a directory of the key without having synced its parent yet.
        for (let at = dirname(path); at.length >= this.url.length && at !== dirname(at); at = dirname(at)) {
          await syncDirectory(at)
        }
      })
    } catch (error) {
      const removed = this.#request(`delete ${partial}`, {}, () => rm(partial, { force: true }), 'once').catch(
        () => undefined,
      )
      // If the directory does not answer, the caller must not wait for a second timeout.
      if (errorCode(error) !== 'OBJECT_STORE_UNAVAILABLE' && options?.signal?.aborted !== true) await removed
      throw error
    }
  }

  async get(key: string, options: GetOptions = {}): Promise<Buffer> {
    checkKey(key)
    const { range } = options
    const path = join(this.url, key)
    const read = async (file: FileHandle): Promise<Buffer | undefined> => {
      if (range === undefined) return file.readFile()
      const bytes = Buffer.allocUnsafe(range.length)
      for (let at = 0; at < bytes.length;) {
        const { bytesRead } = await file.read(bytes, at, bytes.length - at, range.position + at)
        if (bytesRead === 0) return undefined
        at += bytesRead
      }
      return bytes
    }
    const bytes = await this.#request(`read ${path}`, options, () => unlessMissing(withFile(path, 'r', read)))
    if (bytes === undefined) throw notFound(this.url, key, range)
    this.#hasSeenRoot = true
    return bytes
  }

  async *list(directory: string, options?: CallOptions): AsyncGenerator<ObjectInfo> {
    checkDirectory(directory)
    const path = join(this.url, directory)
    const names = (await this.#request(`list ${path}`, options, () => unlessMissing(readdir(path)))) ?? []
    this.#hasSeenRoot ||= names.length > 0
    for (let first = 0; first < names.length; first += FILES_PER_REQUEST) {
      const keys = names.slice(first, first + FILES_PER_REQUEST).map((name) => directory + name)
      const page = await this.#request(`list ${path}`, options, async () => {
        const found = []
        for (const key of keys.filter(isKey)) found.push({ key, stats: await unlessMissing(stat(join(this.url, key))) })
        return found
      })
      for (const { key, stats } of page) {
        if (stats?.isDirectory() === true) yield* this.list(`${key}/`, options)
        else if (stats !== undefined) yield { key, bytes: stats.size, modifiedMs: Math.floor(stats.mtimeMs) }
      }
    }
  }

  /** Directories remain, because removing one would race with a writer on another host. */
  async delete(key: string, options?: CallOptions): Promise<void> {
    checkKey(key)
    const path = join(this.url, key)
    await this.#request(`delete ${path}`, options, async () => {
      await rm(path, { force: true })
      await unlessMissing(syncDirectory(dirname(path)))
    })
  }

  close(): void {}

  #request<T>(
    what: string,
    options: CallOptions | undefined,
    run: () => Promise<T>,
    how: keyof Requests = 'retried',
  ): Promise<T> {
    return this.#requests[how]({ what, signal: options?.signal, isDenied }, async (signal) => {
      if (this.#threads.waiting >= WAITING_MAX) throw new Error(`${WAITING_MAX} earlier requests are waiting`)
      return this.#threads.run(() => {
        signal.throwIfAborted()
        return run()
      })
    })
  }

  /** `nowMs` is by the clock of the file server. */
  async #sweep(nowMs: number): Promise<void> {
    if (this.#hasSwept) return
    this.#hasSwept = true
    for (const name of await readdir(join(this.url, PARTIAL))) {
      const path = join(this.url, PARTIAL, name)
      const modifiedMs = (await unlessMissing(stat(path)))?.mtimeMs ?? nowMs
      if (modifiedMs < nowMs - ABANDONED_AFTER_MS) await rm(path, { force: true })
    }
  }
}

async function withFile<T>(path: string, flags: string | number, use: (file: FileHandle) => Promise<T>): Promise<T> {
  await using file = await open(path, flags, PRIVATE_FILE)
  return await use(file)
}

function unlessMissing<T>(work: Promise<T>): Promise<T | undefined> {
  return work.catch((error: unknown) => {
    if (errorCode(error) !== 'ENOENT') throw error
    return undefined
  })
}

/**
 * Like the functions of `lib/directories.ts`, which would block the event loop on a hung mount. `root` is not created.
 */
async function makeDirectories(path: string, root?: string): Promise<void> {
  if ((await unlessMissing(stat(path))) !== undefined) return
  if (path === root) throw new Error(`${root} no longer exists; mount it, or create it`)
  await makeDirectories(dirname(path), root)
  await mkdir(path, PRIVATE_DIRECTORY).catch((error: unknown) => {
    if (errorCode(error) !== 'EEXIST') throw error
  })
  await syncDirectory(dirname(path))
}

function syncDirectory(path: string): Promise<void> {
  return fsyncDirectory(path).catch((error: unknown) => {
    if (!CANNOT_SYNC_DIRECTORY.has(errorCode(error))) throw error
  })
}
