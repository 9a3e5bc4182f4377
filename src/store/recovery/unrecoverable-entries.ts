/**
 * Corrupt entries that no replica can repair and that an operator chose to skip with forced single-node recovery. No-op
 * entries are applied in their place. Slot file `unrecoverable`, present only on such a node, with the JSON value
 * [[offset,end,first,last],…] in ascending order.
 */
import { arrayOf, isNumber, tupleOf } from '../../lib/guards.ts'
import { FRAME_HEADER_BYTES, FrameKind, writePlainEntry } from '../../message/entry-frame.ts'
import type { CorruptRange } from '../segment/corrupt-ranges.ts'
import { storeErrors } from '../common/errors.ts'
import type { FileSystem } from '../fs/file-system.ts'
import type { EntryBytes } from '../commitlog/log-reader.ts'
import { parseSlot, SLOT_VALUE_BYTES_MAX, SlotFile } from '../fs/slot-file.ts'

/** Maximum placeholder entries per batch. */
const ENTRIES_MAX = 1_024
const isRows = arrayOf(tupleOf(isNumber, isNumber, isNumber, isNumber))

export class UnrecoverableEntries {
  readonly #fileSystem: FileSystem
  readonly #path: string
  #ranges: readonly CorruptRange[]

  private constructor(fileSystem: FileSystem, path: string, ranges: readonly CorruptRange[]) {
    this.#fileSystem = fileSystem
    this.#path = path
    this.#ranges = ranges
  }

  static async open(fileSystem: FileSystem, path: string): Promise<UnrecoverableEntries> {
    const value = await SlotFile.peek(fileSystem, path)
    const rows = value === undefined ? [] : parseSlot(value, isRows, path)
    const ranges = rows.map(([offset, end, first, last]) => ({ offset, end, first, last }))
    return new UnrecoverableEntries(fileSystem, path, ranges)
  }

  /** Ascending. */
  get ranges(): readonly CorruptRange[] {
    return this.#ranges
  }

  /** Durable on resolution. Throws `STORE_UNREADABLE` if the ranges do not fit the slot file. */
  async add(ranges: readonly CorruptRange[]): Promise<void> {
    const all = [...this.#ranges, ...ranges].sort((a, b) => a.offset - b.offset)
    const value = Buffer.from(JSON.stringify(all.map(({ offset, end, first, last }) => [offset, end, first, last])))
    if (value.length > SLOT_VALUE_BYTES_MAX) {
      throw storeErrors.create(
        'STORE_UNREADABLE',
        `the CommitLog has ${all.length} corrupt ranges, too many to recover; restore the directory from a backup`,
      )
    }
    await using slots = await SlotFile.open(this.#fileSystem, this.#path)
    await slots.save(value)
    // The file may be new, so its directory entry must be durable too.
    await this.#fileSystem.fsyncDirectory(this.#path.slice(0, this.#path.lastIndexOf('/')))
    this.#ranges = all
  }

  /** Placeholders for the entries from `first` up to `last`; undefined if `first` is not unrecoverable. */
  entriesFrom(first: number, last: number, termAt: (index: number) => number | undefined): EntryBytes | undefined {
    const range = this.#ranges.find((candidate) => first >= candidate.first && first <= candidate.last)
    if (range === undefined) return undefined
    const end = Math.min(last, range.last, first + ENTRIES_MAX - 1)
    const bytes: Buffer[] = []
    for (let index = first; index <= end; index++) {
      const frame = Buffer.alloc(FRAME_HEADER_BYTES)
      // The last placeholder ends where the range does, so that the applied offset is correct.
      const offset = index === range.last ? range.end - frame.length : range.offset
      const position = { index, term: termAt(index) ?? 0, offset, timestampMs: 0, previousCrc: 0, endsSegment: false }
      writePlainEntry(FrameKind.empty, undefined, frame, 0, position)
      bytes.push(frame)
    }
    return { first, last: end, bytes }
  }
}
