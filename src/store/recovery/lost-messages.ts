/**
 * Archives possibly acknowledged messages in the directory `lost` before a new leader truncates them.
 *
 *     lost/00000000000000104857-7-all.frames     first truncated offset, term, and `all` for all messages or
 *                                                `wait` for only those sent with WAIT=false
 *     ….pending                                  the truncation is in progress or was interrupted; resolved on open
 *     ….resent                                   offsets of the messages that were resent, one per line
 *
 * A file holds consecutive frames in log format (docs/internals/store.md), bounded by the leader's uncommitted limit.
 * Only the newest `LOST_FILES_MAX` files are kept.
 */
import { isReceipts } from '../../message/send-id.ts'
import { errorCode } from '../../lib/errors.ts'
import {
  frameCommand,
  frameIndex,
  frameOffset,
  frameRecordCount,
  frameRecordsStart,
  frameTerm,
} from '../../message/entry-frame.ts'
import { unpackedRecords } from '../../message/batch-record.ts'
import { findProperty, PropertyName } from '../../message/properties.ts'
import { decodeRecord, type StoredMessage } from '../../message/record.ts'
import type { EarlyAckState } from '../directory/early-ack-file.ts'
import { type FileSystem, readFile, writeFile } from '../fs/file-system.ts'
import { validFrames } from '../segment/frame-parser.ts'

export const LOST_FILES_MAX = 64

export interface LostFile {
  readonly name: string
  readonly term: number
  /** The CommitLog offset at which the log was truncated. */
  readonly offset: number
  readonly messages: readonly StoredMessage[]
  /** Whether the file is empty or has bytes that are not valid frames, so that `messages` is incomplete. */
  readonly isCorrupt: boolean
  /** Offsets of the messages that were resent. */
  readonly resent: ReadonlySet<number>
}

const NAME = /^(\d{20})-(\d+)-(all|wait)\.(frames|pending)$/
const OFFSET_DIGITS = 20
/** Lines in a `.resent` file have a fixed length, so that a torn one is overwritten. */
const LINE_BYTES = OFFSET_DIGITS + 1

export class LostMessages {
  readonly #fileSystem: FileSystem
  readonly #directory: string

  /** The directory is created on first use. */
  constructor(fileSystem: FileSystem, directory: string) {
    this.#fileSystem = fileSystem
    this.#directory = directory
  }

  /** Durably archives the `frames`, starting at log `offset`, that were acknowledged before commit. Idempotent. */
  async archive(offset: number, frames: readonly Buffer[], early: EarlyAckState): Promise<void> {
    const isOfTerm = (frame: Buffer): boolean => frameTerm(frame, 0) === early.term
    await this.#archive(
      offset,
      frames.filter((frame) => isOfTerm(frame) && mayBeAcknowledged(frame, early.all)),
      early,
    )
  }

  /** Archives committed frames of any term, and reports them as lost in `term`. */
  async archiveCommitted(offset: number, frames: readonly Buffer[], term: number): Promise<void> {
    await this.#archive(
      offset,
      frames.filter((frame) => mayBeAcknowledged(frame, true)),
      { term, all: true },
    )
  }

  async #archive(offset: number, frames: readonly Buffer[], early: EarlyAckState): Promise<void> {
    if (frames.length === 0) return
    await this.#fileSystem.mkdir(this.#directory)
    const name = `${offsetText(offset)}-${early.term}-${early.all ? 'all' : 'wait'}.pending`
    await this.#write(`${this.#directory}/${name}`, frames)
  }

  async #write(path: string, frames: readonly Buffer[]): Promise<void> {
    const bytes = Buffer.concat(frames)
    const existing = await readFile(this.#fileSystem, path.replace(/pending$/, 'frames'))
    // A peer restored a prefix of an earlier truncation, now truncated again. Keep the existing, more complete file.
    if (existing?.subarray(0, bytes.length).equals(bytes) === true) return
    await writeFile(this.#fileSystem, `${path}.part`, bytes)
    await this.#fileSystem.rename(`${path}.part`, path)
    await this.#fileSystem.fsyncDirectory(this.#directory)
  }

  /**
   * Resolves pending files; `isTruncated` reports whether a frame has left the log. After a crash that deleted only the
   * last segments, just their frames are archived. The others either stay in the log or are truncated again.
   */
  async resolvePending(isTruncated: (index: number, term: number) => boolean): Promise<void> {
    for (const name of await this.#names()) {
      const path = `${this.#directory}/${name}`
      if (name.endsWith('.part')) await this.#fileSystem.unlink(path)
      if (!name.endsWith('.pending')) continue
      const frames = validFrames((await readFile(this.#fileSystem, path)) ?? Buffer.alloc(0))
      const truncated = frames.filter((frame) => isTruncated(frameIndex(frame, 0), frameTerm(frame, 0)))
      const [first] = truncated
      if (first !== undefined && truncated.length === frames.length) {
        await this.#fileSystem.rename(path, path.replace(/pending$/, 'frames'))
        continue
      }
      const rest = name.slice(OFFSET_DIGITS).replace(/pending$/, 'frames')
      if (first !== undefined) {
        await this.#write(`${this.#directory}/${offsetText(frameOffset(first, 0))}${rest}`, truncated)
      }
      await this.#fileSystem.unlink(path)
    }
    const old = (await this.#names()).filter((name) => NAME.test(name)).slice(0, -LOST_FILES_MAX)
    for (const name of old) {
      await this.#fileSystem.unlink(`${this.#directory}/${name}`)
      await this.#fileSystem.unlink(this.#resentPath(name))
    }
    if (old.length > 0) await this.#fileSystem.fsyncDirectory(this.#directory)
  }

  /** All completed files, oldest first. */
  async list(): Promise<LostFile[]> {
    const files: LostFile[] = []
    for await (const file of this.#completedFiles()) files.push({ ...file, resent: await this.#resent(file.name) })
    return files
  }

  /**
   * The number and total body size of the messages archived for `term`. Runs on a live node and the archive may be
   * gigabytes, so it reads only that term's files, one at a time.
   */
  async count(term: number): Promise<{ readonly messages: number; readonly bytes: number }> {
    const sum = { messages: 0, bytes: 0 }
    for await (const { messages } of this.#completedFiles(term)) {
      sum.messages += messages.length
      for (const { body } of messages) sum.bytes += body.length
    }
    return sum
  }

  /** By term, the number of messages that are marked as resent. It reads no file, so it is cheap enough to poll. */
  async resentCounts(): Promise<Record<string, number>> {
    const counts: Record<string, number> = {}
    for (const name of await this.#names()) {
      const [, , term] = NAME.exec(name) ?? []
      if (term === undefined || name.endsWith('.pending')) continue
      const size = (await this.#fileSystem.stat(this.#resentPath(name)))?.size ?? 0
      counts[term] = (counts[term] ?? 0) + Math.floor(size / LINE_BYTES)
    }
    return counts
  }

  /** Yields the completed files, oldest first, optionally for one term. */
  async *#completedFiles(ofTerm?: number): AsyncGenerator<Omit<LostFile, 'resent'>> {
    for (const name of await this.#names()) {
      const [, offset, digits, scope, state] = NAME.exec(name) ?? []
      const term = Number(digits)
      if (digits === undefined || state === 'pending' || (ofTerm !== undefined && term !== ofTerm)) continue
      const bytes = (await readFile(this.#fileSystem, `${this.#directory}/${name}`)) ?? Buffer.alloc(0)
      const frames = validFrames(bytes)
      const isCorrupt = frames.length === 0 || frames.reduce((sum, { length }) => sum + length, 0) < bytes.length
      yield {
        name,
        term,
        offset: Number(offset),
        isCorrupt,
        messages: frames.flatMap((frame) => messagesOf(frame, scope === 'all')),
      }
    }
  }

  /** Records that the message at `offset` in the file `name` was resent. */
  async markResent(name: string, offsets: readonly number[]): Promise<void> {
    await using file = await this.#fileSystem.open(this.#resentPath(name), 'create')
    const size = await file.size()
    await file.writev(
      [Buffer.from(offsets.map((offset) => `${offsetText(offset)}\n`).join(''))],
      size - (size % LINE_BYTES),
    )
    await file.fdatasync()
    await this.#fileSystem.fsyncDirectory(this.#directory)
  }

  async #resent(name: string): Promise<ReadonlySet<number>> {
    const bytes = await readFile(this.#fileSystem, this.#resentPath(name))
    const lines = bytes?.toString('latin1').match(/\d{20}(?=\n)/g) ?? []
    return new Set(lines.map(Number))
  }

  #resentPath(name: string): string {
    return `${this.#directory}/${name.replace(/frames$|pending$/, 'resent')}`
  }

  async #names(): Promise<readonly string[]> {
    try {
      return await this.#fileSystem.readdir(this.#directory)
    } catch (error) {
      if (errorCode(error) === 'ENOENT') return []
      throw error
    }
  }
}

const offsetText = (offset: number): string => String(offset).padStart(OFFSET_DIGITS, '0')

/**
 * Records in an entry with a command, other than the receipts of sends, are broker-internal and acknowledged only after
 * commit; the next leader recreates them.
 */
function mayBeAcknowledged(frame: Buffer, all: boolean): boolean {
  if (frameRecordCount(frame, 0) === 0) return false
  const command = frameCommand(frame, 0)
  if (command !== undefined && !isReceipts(command)) return false
  return all || messagesOf(frame, false).length > 0
}

function messagesOf(frame: Buffer, all: boolean): StoredMessage[] {
  const messages = Array.from(unpackedRecords(frame.subarray(frameRecordsStart(frame, 0))), (record) =>
    decodeRecord(record, 0),
  )
  if (all) return messages
  return messages.filter(({ properties }) => {
    const value = findProperty(properties, PropertyName.WAIT)
    return value !== undefined && value.toLowerCase() !== 'true'
  })
}
