/**
 * What this node may have acknowledged and another leader cut off: written to the folder `lost` before the log is cut.
 *
 *     lost/00000000000000104857-7-all.frames     offset of the first byte that was cut, term, all messages or `wait`: only
 *                                                those that did not wait
 *     ….pending                                  the cut is under way, or a crash came between: settled at the next open
 *     ….resent                                   which of its messages were sent again: their offsets, one a line
 *
 * A file holds frames as they lay in the log (docs/internals/store.md), back to back. One cut is at most what a leader may have
 * uncommitted; of more than `LOST_FILES_MAX` files the oldest go.
 */
import { errorCode } from '../../lib/errors.ts'
import {
  frameCommand,
  frameIndex,
  frameOffset,
  frameRecordCount,
  frameRecordsStart,
  frameTerm,
} from '../../message/entry-frame.ts'
import { findProperty, PropertyName } from '../../message/properties.ts'
import { decodeRecords, type StoredMessage } from '../../message/record.ts'
import type { Early } from '../directory/early-ack-file.ts'
import { type FileSystem, readFile } from '../fs/file-system.ts'
import { soundFrames } from '../segment/frame-parser.ts'

export const LOST_FILES_MAX = 64

export interface LostFile {
  readonly name: string
  readonly term: number
  readonly messages: readonly StoredMessage[]
  /** Offsets of those that were sent again. */
  readonly resent: ReadonlySet<number>
}

const NAME = /^(\d{20})-(\d+)-(all|wait)\.(frames|pending)$/
const OFFSET_DIGITS = 20
/** Of a `.resent`: all are equally long, so that one that a crash tore is written over. */
const LINE_BYTES = OFFSET_DIGITS + 1

export class LostMessages {
  readonly #fileSystem: FileSystem
  readonly #folder: string

  /** `folder` is made when there is something to put in. */
  constructor(fileSystem: FileSystem, folder: string) {
    this.#fileSystem = fileSystem
    this.#folder = folder
  }

  /**
   * Keeps those of `frames` that were acknowledged early, durably. They begin at `offset` of the log. Done again after a
   * crash it ends the same.
   */
  async setAside(offset: number, frames: readonly Buffer[], early: Early): Promise<void> {
    const isOfTerm = (frame: Buffer): boolean => frameTerm(frame, 0) === early.term
    await this.#keep(
      offset,
      frames.filter((frame) => isOfTerm(frame) && mayBeAcknowledged(frame, early.all)),
      early,
    )
  }

  /** The same of what was committed, whatever its term; it is told as lost in `term`. */
  async setAsideCommitted(offset: number, frames: readonly Buffer[], term: number): Promise<void> {
    await this.#keep(
      offset,
      frames.filter((frame) => mayBeAcknowledged(frame, true)),
      { term, all: true },
    )
  }

  async #keep(offset: number, kept: readonly Buffer[], early: Early): Promise<void> {
    if (kept.length === 0) return
    await this.#fileSystem.mkdir(this.#folder)
    const name = `${offsetText(offset)}-${early.term}-${early.all ? 'all' : 'wait'}.pending`
    await this.#write(`${this.#folder}/${name}`, kept)
  }

  async #write(path: string, frames: readonly Buffer[]): Promise<void> {
    const bytes = Buffer.concat(frames)
    const before = await readFile(this.#fileSystem, path.replace(/pending$/, 'frames'))
    // A peer gave back some of what was cut before, and that is cut again: it is there, and with it what nobody gave back.
    if (before?.subarray(0, bytes.length).equals(bytes) === true) return
    const file = await this.#fileSystem.open(`${path}.part`, 'create')
    try {
      await file.truncate(0)
      await file.writev([bytes], 0)
      await file.fdatasync()
    } finally {
      await file.close()
    }
    await this.#fileSystem.rename(`${path}.part`, path)
    await this.#fileSystem.fsyncFolder(this.#folder)
  }

  /**
   * The log was cut, or it was not: `isCut` knows for each frame. A crash may have come when only the last of its segments had gone:
   * what was in those is set aside by itself, and the rest of the file is void, as it will be cut again or stay.
   */
  async settle(isCut: (index: number, term: number) => boolean): Promise<void> {
    for (const name of await this.#names()) {
      const path = `${this.#folder}/${name}`
      if (name.endsWith('.part')) await this.#fileSystem.unlink(path)
      if (!name.endsWith('.pending')) continue
      const frames = soundFrames((await readFile(this.#fileSystem, path)) ?? Buffer.alloc(0))
      const gone = frames.filter((frame) => isCut(frameIndex(frame, 0), frameTerm(frame, 0)))
      const [first] = gone
      if (first !== undefined && gone.length === frames.length) {
        await this.#fileSystem.rename(path, path.replace(/pending$/, 'frames'))
        continue
      }
      const rest = name.slice(OFFSET_DIGITS).replace(/pending$/, 'frames')
      if (first !== undefined) await this.#write(`${this.#folder}/${offsetText(frameOffset(first, 0))}${rest}`, gone)
      await this.#fileSystem.unlink(path)
    }
    const old = (await this.#names()).filter((name) => NAME.test(name)).slice(0, -LOST_FILES_MAX)
    for (const name of old) {
      await this.#fileSystem.unlink(`${this.#folder}/${name}`)
      await this.#fileSystem.unlink(this.#resentPath(name))
    }
    if (old.length > 0) await this.#fileSystem.fsyncFolder(this.#folder)
  }

  /** All files that are settled, oldest first. */
  async list(): Promise<LostFile[]> {
    const files: LostFile[] = []
    for await (const file of this.#settled()) files.push({ ...file, resent: await this.#resent(file.name) })
    return files
  }

  /**
   * How many messages of `term` were set aside, and the bytes of their bodies. A node asks this while it works: of what was
   * lost since it was first started, which may be gigabytes, it reads that term alone, and one file at a time.
   */
  async count(term: number): Promise<{ readonly messages: number; readonly bytes: number }> {
    const sum = { messages: 0, bytes: 0 }
    for await (const { messages } of this.#settled(term)) {
      sum.messages += messages.length
      for (const { body } of messages) sum.bytes += body.length
    }
    return sum
  }

  /** Files that are settled, oldest first: all, or those of one term. */
  async *#settled(ofTerm?: number): AsyncGenerator<Omit<LostFile, 'resent'>> {
    for (const name of await this.#names()) {
      const [, , digits, which, state] = NAME.exec(name) ?? []
      const term = Number(digits)
      if (digits === undefined || state === 'pending' || (ofTerm !== undefined && term !== ofTerm)) continue
      const bytes = (await readFile(this.#fileSystem, `${this.#folder}/${name}`)) ?? Buffer.alloc(0)
      yield { name, term, messages: soundFrames(bytes).flatMap((frame) => messagesOf(frame, which === 'all')) }
    }
  }

  /** The message at `offset` of the file `name` was sent again. */
  async markResent(name: string, offset: number): Promise<void> {
    const file = await this.#fileSystem.open(this.#resentPath(name), 'create')
    try {
      const size = await file.size()
      await file.writev([Buffer.from(`${offsetText(offset)}\n`)], size - (size % LINE_BYTES))
      await file.fdatasync()
    } finally {
      await file.close()
    }
    await this.#fileSystem.fsyncFolder(this.#folder)
  }

  async #resent(name: string): Promise<ReadonlySet<number>> {
    const bytes = await readFile(this.#fileSystem, this.#resentPath(name))
    const lines = bytes?.toString('latin1').match(/\d{20}(?=\n)/g) ?? []
    return new Set(lines.map(Number))
  }

  #resentPath(name: string): string {
    return `${this.#folder}/${name.replace(/frames$|pending$/, 'resent')}`
  }

  async #names(): Promise<readonly string[]> {
    try {
      return await this.#fileSystem.readdir(this.#folder)
    } catch (error) {
      if (errorCode(error) === 'ENOENT') return []
      throw error
    }
  }
}

const offsetText = (offset: number): string => String(offset).padStart(OFFSET_DIGITS, '0')

/** Records beside a command, which is acknowledged after its commit, are the broker's own: the next leader makes them anew. */
function mayBeAcknowledged(frame: Buffer, all: boolean): boolean {
  if (frameRecordCount(frame, 0) === 0 || frameCommand(frame, 0) !== undefined) return false
  return all || messagesOf(frame, false).length > 0
}

function messagesOf(frame: Buffer, all: boolean): StoredMessage[] {
  const messages = decodeRecords(frame.subarray(frameRecordsStart(frame, 0)))
  if (all) return messages
  return messages.filter(({ properties }) => {
    const value = findProperty(properties, PropertyName.WAIT)
    return value !== undefined && value.toLowerCase() !== 'true'
  })
}
