/**
 * Entries that have rotted and that nobody else has: an operator lets their node go on without them (`raftmq recover --force-single-node`), and
 * empty ones are applied in their place. Slot file `given-up`, on such a node alone: JSON [[offset,end,first,last],…], ascending.
 */
import { FRAME_HEADER_BYTES, FrameKind, writePlainEntry } from '../../message/entry-frame.ts'
import type { BadRange } from '../segment/corrupt-ranges.ts'
import { storeErrors } from '../common/errors.ts'
import type { FileSystem } from '../fs/file-system.ts'
import type { EntryBytes } from '../commitlog/log-reader.ts'
import { SLOT_VALUE_BYTES_MAX, SlotFile } from '../fs/slot-file.ts'

/** Made at once. */
const ENTRIES_MAX = 1_024

export class UnrecoverableEntries {
  readonly #fileSystem: FileSystem
  readonly #path: string
  #ranges: readonly BadRange[]

  private constructor(fileSystem: FileSystem, path: string, ranges: readonly BadRange[]) {
    this.#fileSystem = fileSystem
    this.#path = path
    this.#ranges = ranges
  }

  static async open(fileSystem: FileSystem, path: string): Promise<UnrecoverableEntries> {
    const value = await SlotFile.peek(fileSystem, path)
    return new UnrecoverableEntries(fileSystem, path, value === undefined ? [] : decode(value, path))
  }

  /** Ascending. */
  get ranges(): readonly BadRange[] {
    return this.#ranges
  }

  /** Durable when it resolves. Throws `STORE_UNREADABLE` where the log is damaged in too many places. */
  async add(ranges: readonly BadRange[]): Promise<void> {
    const all = [...this.#ranges, ...ranges].sort((a, b) => a.offset - b.offset)
    const value = Buffer.from(JSON.stringify(all.map(({ offset, end, first, last }) => [offset, end, first, last])))
    if (value.length > SLOT_VALUE_BYTES_MAX) {
      throw storeErrors.create(
        'STORE_UNREADABLE',
        `the CommitLog is damaged in ${all.length} places: too many to go on`,
      )
    }
    const slots = await SlotFile.open(this.#fileSystem, this.#path)
    try {
      await slots.save(value)
    } finally {
      await slots.close()
    }
    // It may have been made just now: its name is to stay, too.
    await this.#fileSystem.fsyncFolder(this.#path.slice(0, this.#path.lastIndexOf('/')))
    this.#ranges = all
  }

  /** What is applied from entry `first` on, at most up to `last`; undefined where that one is not given up. */
  entriesFrom(first: number, last: number, termAt: (index: number) => number | undefined): EntryBytes | undefined {
    const range = this.#ranges.find((one) => first >= one.first && first <= one.last)
    if (range === undefined) return undefined
    const end = Math.min(last, range.last, first + ENTRIES_MAX - 1)
    const bytes: Buffer[] = []
    for (let index = first; index <= end; index++) {
      const frame = Buffer.alloc(FRAME_HEADER_BYTES)
      // The last one ends where they did: what is derived from the log stands there then.
      const offset = index === range.last ? range.end - frame.length : range.offset
      const place = { index, term: termAt(index) ?? 0, offset, timestampMs: 0, previousCrc: 0, endsSegment: false }
      writePlainEntry(FrameKind.empty, undefined, frame, 0, place)
      bytes.push(frame)
    }
    return { first, last: end, bytes }
  }
}

function decode(value: Buffer, path: string): BadRange[] {
  const rows: unknown = JSON.parse(value.toString())
  const ranges = Array.isArray(rows) ? rows.flatMap(rangeOf) : []
  if (!Array.isArray(rows) || ranges.length < rows.length) {
    throw storeErrors.create('STORE_NEWER_FORMAT', `${path} is of a form that this version does not know`)
  }
  return ranges
}

function rangeOf(row: unknown): BadRange[] {
  if (!Array.isArray(row)) return []
  const [offset, end, first, last]: readonly unknown[] = row
  const isRange =
    typeof offset === 'number' && typeof end === 'number' && typeof first === 'number' && typeof last === 'number'
  return isRange ? [{ offset, end, first, last }] : []
}
