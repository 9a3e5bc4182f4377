/**
 * A bounded LRU pool of read-only segment descriptors. When descriptors run out, idle ones are closed first; if that
 * does not help, the reader fails, never the writer.
 */
import { type Clock, sleep } from '../../lib/clock.ts'
import { errorCode } from '../../lib/errors.ts'
import type { FileSystem, OpenFile } from './file-system.ts'

interface Descriptor {
  readonly file: Promise<OpenFile>
  users: number
  /** Evicted from the pool; the last user closes it. */
  isEvicted: boolean
}

export interface DescriptorPoolDeps {
  readonly fileSystem: FileSystem
  readonly clock: Clock
  /** The path of the segment that starts at `offset`. */
  readonly pathOf: (offset: number) => string
  readonly maxOpen: number
}

const MAX_ATTEMPTS = 4
const RETRY_MS = 20

export class DescriptorPool {
  readonly #deps: DescriptorPoolDeps
  /** By segment start offset, least recently used first. */
  readonly #open = new Map<number, Descriptor>()
  /** The offset of each `use` in progress, including those of evicted descriptors. */
  readonly #uses: number[] = []

  constructor(deps: DescriptorPoolDeps) {
    this.#deps = deps
  }

  /** Runs `work` with the open file. Also rejects if opening fails. */
  async use<T>(offset: number, work: (file: OpenFile) => Promise<T>): Promise<T> {
    const descriptor = this.#open.get(offset) ?? { file: this.#openFile(offset), users: 0, isEvicted: false }
    // Reinsert to mark it as most recently used.
    this.#open.delete(offset)
    this.#open.set(offset, descriptor)
    descriptor.users++
    this.#uses.push(offset)
    try {
      return await work(await descriptor.file)
    } catch (error) {
      // Do not cache a failed open.
      await descriptor.file.catch(() => this.#drop(offset, descriptor))
      throw error
    } finally {
      descriptor.users--
      this.#uses.splice(this.#uses.indexOf(offset), 1)
      if (descriptor.isEvicted) this.#release(descriptor)
      else this.#shrink(this.#deps.maxOpen)
    }
  }

  isInUse(offset: number): boolean {
    return this.#uses.includes(offset)
  }

  /** Evicts the descriptor of a deleted or replaced file. */
  evict(offset: number): void {
    const descriptor = this.#open.get(offset)
    if (descriptor !== undefined) this.#drop(offset, descriptor)
  }

  closeIdle(): void {
    this.#shrink(0)
  }

  /** Closes all descriptors. Those in use are closed by their last user. */
  close(): void {
    for (const [offset, descriptor] of this.#open) this.#drop(offset, descriptor)
  }

  async #openFile(offset: number): Promise<OpenFile> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.#deps.fileSystem.open(this.#deps.pathOf(offset), 'read')
      } catch (error) {
        const code = errorCode(error)
        if ((code !== 'EMFILE' && code !== 'ENFILE') || attempt === MAX_ATTEMPTS) throw error
        this.closeIdle()
        await sleep(this.#deps.clock, RETRY_MS)
      }
    }
  }

  #shrink(to: number): void {
    for (const [offset, descriptor] of this.#open) {
      if (this.#open.size <= to) return
      if (descriptor.users === 0) this.#drop(offset, descriptor)
    }
  }

  #drop(offset: number, descriptor: Descriptor): void {
    if (descriptor.isEvicted) return
    descriptor.isEvicted = true
    if (this.#open.get(offset) === descriptor) this.#open.delete(offset)
    this.#release(descriptor)
  }

  #release(descriptor: Descriptor): void {
    if (descriptor.users > 0) return
    // The descriptor is read-only, so a failed close loses nothing.
    descriptor.file.then((file) => file.close()).catch(() => undefined)
  }
}
