/**
 * The sync mark: a lower bound on the durable end of the log. It is written lazily after flushes, outside the
 * acknowledgement path. Both copies are lowered before the log is truncated below it.
 *
 * It also stores what a scan cannot recover from corrupt bytes: the latest term runs and the last membership. Slot file
 * with the JSON value {"at":[offset,index,term,crc,timestampMs],"runs":…,"memberships":…}.
 */
import type { Clock, Timer } from '../../lib/clock.ts'
import { toError } from '../../lib/errors.ts'
import { shape } from '../../lib/guards.ts'
import { storeErrors } from '../common/errors.ts'
import type { FileSystem } from '../fs/file-system.ts'
import { throwUnlessExhausted } from '../fs/resource-retry.ts'
import type { LogOutline, MembershipBytes, TermRun } from '../segment/log-outline.ts'
import { type LogPosition, isPositionFields, positionFields, positionOf } from '../common/log-position.ts'
import { isOutlineFields, outlineFields, outlineOf } from '../segment/segment-index.ts'
import { openSlots, type SequenceFloor, SLOT_VALUE_BYTES_MAX, type SlotFile } from '../fs/slot-file.ts'

/** Maximum term runs stored with the mark. */
const RUNS_MAX = 32
const isMark = shape({ at: isPositionFields, ...isOutlineFields.fields })

export interface MarkContent {
  readonly position: LogPosition
  /** The latest term runs up to the mark. Older ones may be omitted. */
  readonly runs: readonly TermRun[]
  /** The last membership up to the mark, if it is known. */
  readonly memberships: readonly MembershipBytes[]
}

export interface SyncMarkDeps {
  readonly clock: Clock
  /** Delay between a flush and the write of the mark. */
  readonly delayMs: number
  /** The mark to write now; undefined while a truncation is pending. */
  readonly content: () => MarkContent | undefined
  readonly onFailed: (error: Error) => void
}

export class SyncMarkFile {
  readonly #slots: SlotFile
  readonly #stat: () => Promise<unknown>
  #content: MarkContent | undefined
  #isInBothCopies = true

  private constructor(slots: SlotFile, stat: () => Promise<unknown>, content: MarkContent | undefined) {
    this.#slots = slots
    this.#stat = stat
    this.#content = content
  }

  static async open(fileSystem: FileSystem, path: string, floor: SequenceFloor): Promise<SyncMarkFile> {
    const { slots, value } = await openSlots(fileSystem, path, isMark, floor)
    return new SyncMarkFile(
      slots,
      () => fileSystem.stat(path),
      value && { position: positionOf(value.at), ...outlineOf(value) },
    )
  }

  /** False if the data directory was deleted or moved while the node is running. */
  async exists(): Promise<boolean> {
    // Other disk errors are left to the read and write paths.
    return (await this.#stat().catch(() => true)) !== undefined
  }

  /** The last written mark, if any. */
  get content(): MarkContent | undefined {
    return this.#content
  }

  get isInBothCopies(): boolean {
    return this.#isInBothCopies
  }

  /** Advances the mark, or repeats it. One copy suffices, because the older copy is still a valid lower bound. */
  async advance(content: MarkContent): Promise<void> {
    await this.#slots.advance(encode(content))
    this.#isInBothCopies = content.position.offset === this.#content?.position.offset
    this.#content = content
  }

  /** Sets a possibly lower mark, in both copies. */
  async set(content: MarkContent): Promise<void> {
    await this.#slots.save(encode(content))
    this.#isInBothCopies = true
    this.#content = content
  }

  close(): Promise<void> {
    return this.#slots.close()
  }
}

/** Schedules writes of the sync mark after flushes. */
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

  /** Schedules a write after the durable position advanced. */
  advanced(): void {
    if (this.#closed) return
    this.#timer ??= this.#deps.clock.after(this.#deps.delayMs, () => {
      this.#timer = undefined
      this.#writeAndCheck().catch((error: unknown) => {
        this.#deps.onFailed(toError(error))
      })
    })
  }

  /** Lowers the mark to `content.position` before a truncation. */
  async lower(content: MarkContent): Promise<void> {
    await this.#writing
    if (this.offset > content.position.offset) await this.#exclusively(() => this.#file.set(content))
  }

  /** Writes the mark now if it has advanced. */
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

  async #writeAndCheck(): Promise<void> {
    await this.#write()
    // Once the log is idle, write the mark to the other copy too. Otherwise losing the newer copy would lower the mark,
    // and recovery could miss that a segment was shortened.
    if (!this.#file.isInBothCopies) this.advanced()
    if ((await this.#file.exists()) || this.#closed) return
    // Data flushed to unlinked files is lost when the process exits.
    throw storeErrors.create('STORE_FILE_MISSING', 'the data directory was deleted or moved while the node was running')
  }

  async #write(): Promise<void> {
    const content = this.#deps.content()
    if (this.#closed || content === undefined || this.#writing !== undefined || content.position.offset < this.offset) {
      return
    }
    if (content.position.offset === this.offset && this.#file.isInBothCopies) return
    // On a full disk, the old mark remains a valid lower bound; the next flush retries.
    await this.#exclusively(() => this.#file.advance(content).catch(throwUnlessExhausted))
  }

  #exclusively(work: () => Promise<void>): Promise<void> {
    const writing = work().finally(() => {
      this.#writing = undefined
    })
    this.#writing = writing
    return writing
  }
}

/** Builds the mark for `position`, which must be within `outline`. */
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
  // A membership that does not fit the slot is omitted and recovered from the log.
  if (value.length <= SLOT_VALUE_BYTES_MAX) return value
  return Buffer.from(
    JSON.stringify({ at: positionFields(content.position), ...outlineFields({ ...content, memberships: [] }) }),
  )
}
