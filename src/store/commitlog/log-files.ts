/**
 * The log's files as the group commit sees them: one file that grows, its beginning, its end. Steps are idempotent: one
 * that met a full disk is done again.
 */
import { present } from '../../lib/assert.ts'
import { errorCode } from '../../lib/errors.ts'
import type { DescriptorPool } from '../fs/descriptor-pool.ts'
import { synced } from '../common/errors.ts'
import type { FileSystem, OpenFile } from '../fs/file-system.ts'
import type { CommitTarget } from './commit-target.ts'
import { LACK_OF_ROOM } from '../fs/resource-retry.ts'
import type { LogPosition } from '../common/log-position.ts'
import type { Padding } from '../segment/padding.ts'
import { segmentName } from '../segment/segment.ts'

export interface LogFilesDeps {
  readonly fileSystem: FileSystem
  /** The folder of the segments. */
  readonly folder: string
  readonly descriptors: DescriptorPool
  readonly padding: Padding
  /**
   * Called before the log is cut, with the segments that end behind `to`: when it resolves, nothing on disk says that
   * more is durable than `to`.
   */
  readonly beforeTruncate: (to: LogPosition, segments: readonly number[]) => Promise<void>
}

export class LogFiles implements CommitTarget {
  readonly #deps: LogFilesDeps
  /** Offsets of the segments on disk, ascending; the last one is being written. */
  #starts: number[]
  #file: OpenFile
  /** The cut under way, once `beforeTruncate` was called for it: done again after a full disk, some of its files may be gone. */
  #announced: LogPosition | undefined

  constructor(deps: LogFilesDeps, starts: readonly number[], file: OpenFile) {
    this.#deps = deps
    this.#starts = [...starts]
    this.#file = file
  }

  write(buffers: readonly Buffer[], offset: number): Promise<void> | undefined {
    return this.#file.writev(buffers, offset - this.#current)
  }

  writeDurable(buffers: readonly Buffer[], offset: number): Promise<void> {
    const { padding } = this.#deps
    const file = this.#file
    const position = offset - this.#current
    let length = 0
    for (const buffer of buffers) length += buffer.length
    const ahead = padding.after(position, length)
    if (ahead === undefined) return file.writevDurable(buffers, position)
    return padding
      .measured(() => file.writevDurable([...buffers, ahead], position))
      .catch((error: unknown) => {
        throwUnlessLackOfRoom(error)
        // The frames alone may fit.
        return file.writevDurable(buffers, position)
      })
  }

  async sync(): Promise<void> {
    await syncFile(this.#file)
  }

  async roll(start: LogPosition): Promise<void> {
    await endSegment(this.#file, start.offset - this.#current)
    const next = await beginSegment(this.#deps, start.offset)
    const full = this.#file
    this.#file = next
    this.#deps.padding.gone()
    if (this.#current !== start.offset) this.#starts.push(start.offset)
    await full.close()
  }

  async truncate(to: LogPosition): Promise<void> {
    const { fileSystem, folder, descriptors, beforeTruncate } = this.#deps
    if (this.#announced !== to) {
      const cut = this.#starts.filter((_, at) => (this.#starts[at + 1] ?? Infinity) > to.offset)
      await beforeTruncate(to, cut)
      this.#announced = to
    }
    // Later segments go first, durably: a segment is never followed by one that does not begin at its end.
    while (this.#current > to.offset) {
      await this.#file.close()
      const gone = this.#current
      await fileSystem.unlink(`${folder}/${segmentName(gone)}`)
      await fileSystem.fsyncFolder(folder)
      descriptors.forget(gone)
      const before = present(this.#starts.at(-2), 'segment before')
      this.#file = await fileSystem.open(`${folder}/${segmentName(before)}`, 'write')
      this.#starts.pop()
    }
    await this.#file.truncate(to.offset - this.#current)
    this.#deps.padding.gone()
    await syncFile(this.#file)
    this.#announced = undefined
  }

  /** Everything was replaced by one empty segment, which begins at `start`. */
  async reset(start: number, file: OpenFile): Promise<void> {
    await this.#file.close()
    this.#starts = [start]
    this.#file = file
    this.#deps.padding.gone()
  }

  /** Retention removed the segments that begin before `offset`. */
  dropped(offset: number): void {
    this.#starts = this.#starts.filter((start) => start >= offset)
  }

  /** `end`: where the log ends, if all of it is written. Padding that stays is cut off by the next start. */
  async close(end: LogPosition | undefined): Promise<void> {
    const length = (end?.offset ?? Infinity) - this.#current
    try {
      if (this.#deps.padding.isBehind(length)) await this.#file.truncate(length).catch(throwUnlessLackOfRoom)
    } finally {
      await this.#file.close()
    }
  }

  get #current(): number {
    return present(this.#starts.at(-1), 'segment that is written')
  }
}

function throwUnlessLackOfRoom(error: unknown): void {
  if (!LACK_OF_ROOM.has(errorCode(error) ?? '')) throw error
}

/**
 * Makes a full segment durable, and as long as its frames: before another one follows it. It is cut whatever its length seems to
 * be, for the cache may show a cut that a process before this one made and whose sync failed.
 */
export async function endSegment(file: OpenFile, length: number): Promise<void> {
  await file.truncate(length)
  await syncFile(file)
}

/** Makes the empty file of a segment, durably. */
export async function beginSegment(
  deps: { readonly fileSystem: FileSystem; readonly folder: string; readonly descriptors: DescriptorPool },
  offset: number,
): Promise<OpenFile> {
  const path = `${deps.folder}/${segmentName(offset)}`
  const file = await open()
  try {
    await file.truncate(0)
    await syncFile(file)
    await deps.fileSystem.fsyncFolder(deps.folder)
    return file
  } catch (error) {
    await file.close()
    throw error
  }

  async function open(): Promise<OpenFile> {
    try {
      return await deps.fileSystem.open(path, 'create')
    } catch (error) {
      if (errorCode(error) !== 'EMFILE') throw error
      // The writer comes before idle readers.
      deps.descriptors.closeIdle()
      return deps.fileSystem.open(path, 'create')
    }
  }
}

/** A failed sync is final: the cache may have dropped what it could not write (see docs/internals/store.md). */
export function syncFile(file: OpenFile): Promise<void> {
  return synced('the CommitLog', () => file.fdatasync())
}
