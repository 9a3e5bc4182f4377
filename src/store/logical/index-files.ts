/**
 * The files of the logical queues. They are opened on first use, so that a node without logical queues does no I/O for
 * them.
 */
import { storeErrors } from '../common/errors.ts'
import type { FileSystem } from '../fs/file-system.ts'
import { PageFiles } from '../pages/page-files.ts'

export interface IndexFilesDeps {
  readonly fileSystem: FileSystem
  /** Shared with the key index, and deleted with it before a rebuild. */
  readonly directory: string
  readonly maxOpenFiles: number
}

/**
 * Each kind has its own `PageFiles` and a single writer, because one writer's `sync` would not cover the writes that
 * another has in progress.
 */
export type FileKind = 'names' | 'run' | 'merged'

export class IndexFiles {
  readonly #deps: IndexFilesDeps
  readonly #kept: ReadonlySet<number>
  readonly #opened = new Map<FileKind, Promise<PageFiles>>()
  /** Files that the next checkpoint no longer refers to. */
  #obsolete: (readonly [FileKind, number])[] = []
  #nextNumber: number
  #isClosed = false

  /**
   * `kept` has the numbers of the files that the checkpoint refers to. Other files were left by a crash, and are
   * deleted.
   */
  constructor(deps: IndexFilesDeps, nextNumber: number, kept: Iterable<number>) {
    this.#deps = deps
    this.#nextNumber = nextNumber
    this.#kept = new Set(kept)
  }

  get nextNumber(): number {
    return this.#nextNumber
  }

  get hasObsolete(): boolean {
    return this.#obsolete.length > 0
  }

  takeNumber(): number {
    return this.#nextNumber++
  }

  of(kind: FileKind): Promise<PageFiles> {
    let opened = this.#opened.get(kind)
    if (opened === undefined) {
      opened = this.#open(kind)
      this.#opened.set(kind, opened)
      opened.catch(() => this.#opened.delete(kind))
    }
    return opened
  }

  retire(kind: FileKind, number: number): void {
    this.#obsolete.push([kind, number])
  }

  /** Called when a checkpoint is captured. Returns a function that deletes the files that it no longer needs. */
  capture(): () => Promise<void> {
    const obsolete = [...this.#obsolete]
    return async () => {
      for (const [kind, number] of obsolete) await (await this.of(kind)).remove(number)
      this.#obsolete = this.#obsolete.slice(obsolete.length)
    }
  }

  async bytesOnDisk(): Promise<number> {
    let bytes = 0
    for (const files of this.#opened.values()) bytes += await (await files).bytesOnDisk()
    return bytes
  }

  async close(): Promise<void> {
    this.#isClosed = true
    for (const opened of this.#opened.values()) await (await opened.catch(() => undefined))?.close()
  }

  async #open(kind: FileKind): Promise<PageFiles> {
    if (this.#isClosed) throw storeErrors.create('STORE_CLOSED', 'the index of logical queues is closed')
    const files = await PageFiles.open({ suffix: `.${kind}`, ...this.#deps })
    for (const number of files.numbers()) if (!this.#kept.has(number)) await files.remove(number)
    return files
  }
}
