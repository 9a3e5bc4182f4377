/**
 * The sync mark: a place up to which the log is known to be durable. A lower bound: it is written some time after the
 * flushes, off the way of acknowledgements; but lowered, both copies, before the log is cut below it.
 *
 * With it goes what a scan of damaged bytes could not tell: whose terms the entries before the mark are of, and the last
 * membership. Value of the slots: JSON {"at":[offset,index,term,crc,timestampMs],"runs":…,"memberships":…}.
 */
import type { Clock, Timer } from '../../lib/clock.ts'
import { errorCode, toError } from '../../lib/errors.ts'
import { storeErrors } from '../common/errors.ts'
import type { FileSystem } from '../fs/file-system.ts'
import { LACK_OF_ROOM } from '../fs/resource-retry.ts'
import type { LogOutline, MembershipBytes, TermRun } from '../segment/log-outline.ts'
import { type LogPosition, asPosition, positionFields } from '../common/log-position.ts'
import { asOutline, outlineFields } from '../segment/segment-index.ts'
import { openSlots, SLOT_VALUE_BYTES_MAX, type SlotFile } from '../fs/slot-file.ts'

/** Term runs told with the mark, at most. */
const RUNS_MAX = 32

export interface MarkContent {
  readonly position: LogPosition
  /** The last runs up to the mark; older ones may be left out. */
  readonly runs: readonly TermRun[]
  /** The last membership up to the mark, if it is known. */
  readonly memberships: readonly MembershipBytes[]
}

export interface SyncMarkDeps {
  readonly clock: Clock
  /** How long after an advance it is written, at least. */
  readonly delayMs: number
  /** What may be written now; undefined while that is in doubt. */
  readonly content: () => MarkContent | undefined
  readonly onFailed: (error: Error) => void
}

export class SyncMarkFile {
  readonly #slots: SlotFile
  readonly #stat: () => Promise<unknown>
  #content: MarkContent | undefined

  private constructor(slots: SlotFile, stat: () => Promise<unknown>, content: MarkContent | undefined) {
    this.#slots = slots
    this.#stat = stat
    this.#content = content
  }

  static async open(fileSystem: FileSystem, path: string): Promise<SyncMarkFile> {
    const { slots, value } = await openSlots(fileSystem, path, decode)
    return new SyncMarkFile(slots, () => fileSystem.stat(path), value)
  }

  /** False: somebody deletes, or has moved, the folder of a node that runs. */
  async hasName(): Promise<boolean> {
    // Another trouble of the disk is for those who read and write.
    return (await this.#stat().catch(() => true)) !== undefined
  }

  /** What was written last; undefined before the first time. */
  get content(): MarkContent | undefined {
    return this.#content
  }

  /** Writes a mark that is not below the last: one copy is enough, the other one is a lower bound too. */
  async advance(content: MarkContent): Promise<void> {
    await this.#slots.advance(encode(content))
    this.#content = content
  }

  /** Writes a mark that may be below the last: both copies. */
  async set(content: MarkContent): Promise<void> {
    await this.#slots.save(encode(content))
    this.#content = content
  }

  close(): Promise<void> {
    return this.#slots.close()
  }
}

/** Writes the mark after flushes, now and then. */
export class SyncMark {
  readonly #file: SyncMarkFile
  readonly #deps: SyncMarkDeps
  #timer: Timer | undefined
  #writing: Promise<void> | undefined
  #closed = false

  constructor(file: SyncMarkFile, deps: SyncMarkDeps) {
    this.#file = file
    this.#deps = deps
  }

  /** Offset of the mark on disk. */
  get offset(): number {
    return this.#file.content?.position.offset ?? 0
  }

  /** More is durable: the mark follows soon. */
  advanced(): void {
    if (this.#closed) return
    this.#timer ??= this.#deps.clock.after(this.#deps.delayMs, () => {
      this.#timer = undefined
      this.#follow().catch((error: unknown) => {
        this.#deps.onFailed(toError(error))
      })
    })
  }

  /** Before the log is cut behind `content.position`: the mark is not beyond it when this resolves. */
  async lower(content: MarkContent): Promise<void> {
    await this.#writing
    if (this.offset > content.position.offset) await this.#exclusively(() => this.#file.set(content))
  }

  /** Writes it now, if there is something new. */
  async flush(): Promise<void> {
    await this.#writing
    await this.#write()
  }

  async close(): Promise<void> {
    this.#closed = true
    this.#timer?.cancel()
    await this.#writing?.catch(() => undefined)
    await this.#file.close()
  }

  async #follow(): Promise<void> {
    await this.#write()
    if ((await this.#file.hasName()) || this.#closed) return
    // What is flushed into files without a name is gone with the process.
    throw storeErrors.create('STORE_FILE_MISSING', 'the data folder was deleted or moved while its node ran')
  }

  async #write(): Promise<void> {
    const content = this.#deps.content()
    if (content === undefined || this.#writing !== undefined || content.position.offset <= this.offset) return
    await this.#exclusively(async () => {
      try {
        await this.#file.advance(content)
      } catch (error) {
        // It stays a lower bound, and follows the next flush.
        if (!LACK_OF_ROOM.has(errorCode(error) ?? '')) throw error
      }
    })
  }

  #exclusively(work: () => Promise<void>): Promise<void> {
    const writing = work().finally(() => {
      this.#writing = undefined
    })
    this.#writing = writing
    return writing
  }
}

/** What the mark at `position` says, out of an outline that reaches at least to it. */
export function markContent(outline: LogOutline, position: LogPosition): MarkContent {
  const membership = outline.membershipAt(position.index)
  return {
    position,
    runs: outline.runsBetween(outline.start.index + 1, position.index).slice(-RUNS_MAX),
    memberships: membership === undefined ? [] : [membership],
  }
}

function encode(content: MarkContent): Buffer {
  const value = Buffer.from(JSON.stringify({ at: positionFields(content.position), ...outlineFields(content) }))
  // A membership too long for its place is found in the log instead.
  if (value.length <= SLOT_VALUE_BYTES_MAX) return value
  return Buffer.from(
    JSON.stringify({ at: positionFields(content.position), ...outlineFields({ ...content, memberships: [] }) }),
  )
}

function decode(value: Buffer): MarkContent | undefined {
  const fields: unknown = JSON.parse(value.toString())
  if (typeof fields !== 'object' || fields === null || !('at' in fields)) return undefined
  const position = asPosition(fields.at)
  const outline = asOutline(fields)
  return position === undefined || outline === undefined ? undefined : { position, ...outline }
}
