/**
 * Lets flushes overlap. Consecutive writes to a segment share a page, which the kernel writes only once at a time, so
 * they could not. Each flush therefore goes to the segment's page cache, and durably to pages of its own in a ring.
 *
 *     segment   | ... synced | 1 | 2 | 3 | 4 |          written in order, and synced whenever a half is full
 *     journal   | 1 . | 2 . . . | 3 . | 4 . |   old   |   each record is one durable write
 *               '------- half -------''----- half ----'
 *
 * A half is overwritten only when the segment has its records. A journal belongs to one segment, and is removed before
 * that is truncated or sealed, so every record in it is part of the log. `replay-journal.ts` restores them. The
 * manifest lists the journal while it is in use, because no other file would show that it is missing.
 */
import { present } from '../../lib/assert.ts'
import { syncOrFail } from '../common/errors.ts'
import type { Manifest } from '../directory/manifest.ts'
import type { FileSystem, OpenFile } from '../fs/file-system.ts'
import { isExhaustion } from '../fs/resource-retry.ts'
import { PADDING_BYTE } from '../segment/padding.ts'
import { JOURNAL_SUFFIX, NEW_JOURNAL_SUFFIX } from '../segment/segment.ts'
import { encodedBytes, encodeHeader, encodeRecord, PAGE_BYTES } from './journal-format.ts'

/** Each takes one of the pool's eight threads. */
export const MAX_FLUSHES = 6
/** A half takes this many of the largest records, so that those in flight are never overwritten. */
const RECORDS_PER_HALF = MAX_FLUSHES + 1
const MAX_RECORD_PAGES = 64
const SEGMENT_SHARE = 1 / 8
/** On a full disk, the space that was just released from the reserve is needed for other things. */
const FREE_SPACE_FACTOR = 32

export interface JournalPlace {
  readonly fileSystem: FileSystem
  readonly directory: string
  readonly manifest: Manifest
  readonly segment: { readonly path: string; readonly start: number }
}

export interface JournalDeps extends JournalPlace {
  readonly segment: { readonly path: string; readonly start: number; readonly maxBytes: number }
}

/** A flush whose bytes are in the segment's page cache. */
export interface Flush {
  /** Resolves when these bytes are durable. Those of earlier flushes need not be. */
  readonly durable: Promise<void>
}

export class Journal {
  readonly #deps: JournalDeps
  readonly #generation: number
  readonly #maxRecordBytes: number
  readonly #halfBytes: number
  /**
   * Linux reports a failed write once to each open file, so of two syncs on one handle, the wrong one could fail. Each
   * flush in flight, and the syncs of the segment, therefore have a handle to themselves.
   */
  readonly #idle: OpenFile[] = []
  readonly #opened: OpenFile[] = []
  #segment: OpenFile | undefined
  /** Never rejects. */
  readonly #creation: Promise<void>
  #isClosed = false
  #half = 0
  #usedBytes = 0
  /** The latest sync of the segment. Once one has failed, all later ones do. */
  #synced: Promise<void> = Promise.resolve()

  /** Creates the file in the background. If that fails, the journal takes nothing. */
  constructor(deps: JournalDeps) {
    this.#deps = deps
    this.#generation = deps.manifest.journal.generation
    const pages = Math.floor((deps.segment.maxBytes * SEGMENT_SHARE) / (2 * RECORDS_PER_HALF * PAGE_BYTES))
    this.#maxRecordBytes = Math.max(1, Math.min(pages, MAX_RECORD_PAGES)) * PAGE_BYTES
    this.#halfBytes = RECORDS_PER_HALF * this.#maxRecordBytes
    this.#creation = this.#create().catch(() => undefined)
  }

  takes(bytes: number): boolean {
    return this.#segment !== undefined && encodedBytes(bytes) <= this.#maxRecordBytes
  }

  /** One call at a time. The log must be durable up to `durableOffset`, and in flight from there to `offset`. */
  async write(buffers: readonly Buffer[], offset: number, durableOffset: number): Promise<Flush> {
    const bytes = Buffer.concat(buffers)
    if (this.#usedBytes + encodedBytes(bytes.length) > this.#halfBytes) {
      // It began when the other half was full.
      await this.#synced
      this.#half = 1 - this.#half
      this.#usedBytes = 0
      this.#syncSegment().catch(() => undefined)
    }
    await present(this.#segment, 'the segment').writev([bytes], offset - this.#deps.segment.start)
    const position = PAGE_BYTES + this.#half * this.#halfBytes + this.#usedBytes
    const pages = encodeRecord({ offset, bytes }, durableOffset, position)
    this.#usedBytes += pages.length
    return { durable: this.#writeDurable(pages, position) }
  }

  /** Makes the segment durable by itself, and durably removes the journal. No flush may be in flight. Idempotent. */
  async remove(): Promise<void> {
    await this.#creation
    if (this.#segment !== undefined) await this.#syncSegment()
    await this.close()
    await retireJournal(this.#deps, this.#generation)
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#segment = undefined
    await Promise.all(this.#opened.splice(0).map((file) => file.close()))
  }

  async #writeDurable(pages: Buffer, position: number): Promise<void> {
    const file = present(this.#idle.pop(), 'an idle handle')
    try {
      await file.writevDurable([pages], position)
    } catch (error) {
      // A copy-on-write file system needs space for an overwrite too.
      if (!isExhaustion(error)) throw error
      await this.#syncSegment()
    } finally {
      this.#idle.push(file)
    }
  }

  #syncSegment(): Promise<void> {
    const file = present(this.#segment, 'the segment')
    this.#synced = this.#synced.then(() => syncOrFail('the CommitLog', () => file.fdatasync()))
    return this.#synced
  }

  /** The file gets its name when it is complete, so that an invalid sector in it is always corrupt. */
  async #create(): Promise<void> {
    const { fileSystem, directory, manifest, segment } = this.#deps
    const bytes = PAGE_BYTES + 2 * this.#halfBytes
    if ((await fileSystem.space(directory)).freeBytes < FREE_SPACE_FACTOR * bytes) return
    const file = await this.#open(segment.path + NEW_JOURNAL_SUFFIX, 'create')
    await file.truncate(0)
    await file.writev([encodeHeader(this.#generation, bytes)], 0)
    // A larger write would get larger units of the page cache (folios), which neighboring records would then share.
    const page = Buffer.alloc(PAGE_BYTES, PADDING_BYTE)
    for (let position = PAGE_BYTES; position < bytes && !this.#isClosed; position += PAGE_BYTES) {
      await file.writev([page], position)
    }
    if (this.#isClosed) return
    await file.fdatasync()
    await fileSystem.rename(segment.path + NEW_JOURNAL_SUFFIX, segment.path + JOURNAL_SUFFIX)
    await fileSystem.fsyncDirectory(directory)
    await manifest.setJournal({ generation: this.#generation, segment: segment.start })
    while (this.#idle.length < MAX_FLUSHES) this.#idle.push(await this.#open(segment.path + JOURNAL_SUFFIX, 'write'))
    this.#segment = await this.#open(segment.path, 'write')
  }

  async #open(path: string, mode: 'create' | 'write'): Promise<OpenFile> {
    const file = await this.#deps.fileSystem.open(path, mode)
    this.#opened.push(file)
    if (!this.#isClosed) return file
    await this.close()
    throw new Error('the journal is closed')
  }
}

/** Durably removes a journal whose records are all durable in its segment. Idempotent. */
export async function retireJournal(place: JournalPlace, generation: number): Promise<void> {
  const { fileSystem, directory, manifest, segment } = place
  await manifest.setJournal({ generation: generation + 1 })
  for (const suffix of [JOURNAL_SUFFIX, NEW_JOURNAL_SUFFIX]) await fileSystem.unlink(segment.path + suffix)
  await fileSystem.fsyncDirectory(directory)
}
