/**
 * A set of large numbered files with random access. At most `maxOpenFiles` stay open; files in use are never closed.
 */
import { storeErrors, syncOrFail } from '../common/errors.ts'
import type { FileSystem, OpenFile } from '../fs/file-system.ts'
import { tolerantReader } from '../fs/tolerant-read.ts'

interface Handle {
  readonly opened: Promise<OpenFile>
  users: number
  /** Evicted from the table; the last user closes it. */
  isRetired: boolean
}

export interface PageFilesOptions {
  readonly fileSystem: FileSystem
  readonly directory: string
  /** File name suffix. */
  readonly suffix: string
  readonly maxOpenFiles: number
  /** Deletes existing files. Numbering restarts at 0, so high-numbered ones would otherwise linger. */
  readonly discardExisting?: boolean
}

export class PageFiles {
  readonly #options: PageFilesOptions
  /** Least recently used first. */
  readonly #handles = new Map<number, Handle>()
  /** Written since their last sync. */
  readonly #unsynced = new Set<number>()
  readonly #known: Set<number>
  /** A file may have been created since the directory's last fsync, possibly by a process that was killed. */
  #directoryUnsynced: boolean
  #isClosed = false

  private constructor(options: PageFilesOptions, known: Set<number>) {
    this.#options = options
    this.#known = known
    this.#directoryUnsynced = known.size > 0
  }

  static async open(options: PageFilesOptions): Promise<PageFiles> {
    const { fileSystem, directory, suffix, discardExisting = false } = options
    if (discardExisting) await fileSystem.removeDirectory(directory)
    await fileSystem.mkdir(directory)
    const known = new Set<number>()
    for (const name of await fileSystem.readdir(directory)) {
      if (name.endsWith(suffix)) known.add(Number.parseInt(name, 10))
    }
    return new PageFiles(options, known)
  }

  numbers(): number[] {
    return [...this.#known].sort((a, b) => a - b)
  }

  /** Reads into `target`, zero-filling beyond the end of the file. Unreadable sectors appear as corrupt data. */
  async read(fileNumber: number, target: Buffer, position: number): Promise<void> {
    const bytesRead = this.#known.has(fileNumber)
      ? await this.#use(fileNumber, (file) => tolerantReader(file).pread(target, position))
      : 0
    if (bytesRead < target.length) target.fill(0, bytesRead)
  }

  async write(fileNumber: number, buffers: readonly Uint8Array[], position: number): Promise<void> {
    if (!this.#known.has(fileNumber)) {
      this.#known.add(fileNumber)
      this.#directoryUnsynced = true
    }
    this.#unsynced.add(fileNumber)
    await this.#use(fileNumber, async (file) => file.writev(buffers, position))
  }

  /** Makes all earlier writes durable. Rejects with the fatal `STORE_SYNC_FAILED`. */
  async sync(): Promise<void> {
    const unsynced = [...this.#unsynced]
    const isDirectoryUnsynced = this.#directoryUnsynced
    this.#unsynced.clear()
    this.#directoryUnsynced = false
    const { fileSystem, directory } = this.#options
    await syncOrFail(directory, async () => {
      for (const fileNumber of unsynced) await this.#use(fileNumber, (file) => file.fdatasync())
      if (isDirectoryUnsynced) await fileSystem.fsyncDirectory(directory)
    })
  }

  /** Deletes a file. Reads in progress still complete. */
  async remove(fileNumber: number): Promise<void> {
    this.#known.delete(fileNumber)
    this.#unsynced.delete(fileNumber)
    const handle = this.#handles.get(fileNumber)
    this.#handles.delete(fileNumber)
    if (handle !== undefined) await retire(handle)
    await this.#options.fileSystem.unlink(this.pathOf(fileNumber))
  }

  async bytesOnDisk(): Promise<number> {
    let bytes = 0
    for (const fileNumber of this.#known) {
      bytes += (await this.#options.fileSystem.stat(this.pathOf(fileNumber)))?.size ?? 0
    }
    return bytes
  }

  /** Operations in progress still complete; later ones are rejected. */
  async close(): Promise<void> {
    this.#isClosed = true
    const handles = [...this.#handles.values()]
    this.#handles.clear()
    for (const handle of handles) await retire(handle)
  }

  async #use<T>(fileNumber: number, work: (file: OpenFile) => Promise<T>): Promise<T> {
    if (this.#isClosed) throw storeErrors.create('STORE_CLOSED', `${this.#options.directory} is closed`)
    const handle = this.#handle(fileNumber)
    handle.users++
    try {
      return await work(await handle.opened)
    } finally {
      handle.users--
      if (handle.isRetired) await retire(handle)
      else await this.#closeOldest()
    }
  }

  #handle(fileNumber: number): Handle {
    let handle = this.#handles.get(fileNumber)
    if (handle === undefined) {
      const opened = this.#options.fileSystem.open(this.pathOf(fileNumber), 'createIndex')
      handle = { opened, users: 0, isRetired: false }
      // Do not cache a failed open.
      opened.catch(() => this.#handles.delete(fileNumber))
    } else {
      this.#handles.delete(fileNumber)
    }
    this.#handles.set(fileNumber, handle)
    return handle
  }

  async #closeOldest(): Promise<void> {
    if (this.#handles.size <= this.#options.maxOpenFiles) return
    for (const [fileNumber, handle] of this.#handles) {
      if (handle.users > 0) continue
      this.#handles.delete(fileNumber)
      await retire(handle)
      return
    }
  }

  pathOf(fileNumber: number): string {
    return `${this.#options.directory}/${String(fileNumber).padStart(8, '0')}${this.#options.suffix}`
  }
}

/** Closes an evicted file once it is no longer in use. */
async function retire(handle: Handle): Promise<void> {
  handle.isRetired = true
  if (handle.users === 0) await (await handle.opened).close()
}
