/**
 * Replicated table of pending half messages. The half topic's single queue lists all half messages; this table marks
 * those that have ended (committed, rolled back, discarded or re-appended). The mark is in the same entry as its
 * effect, so a transaction ends exactly once across failovers.
 *
 * A row is a bitmap of 1,024 half messages. Rows below the first pending message are deleted, and long-pending messages
 * are re-appended periodically, so the table covers only recent messages.
 */
import { assert } from '../../../lib/assert.ts'
import { command, commandHandlers, defineCommands, isAnyNumber } from '../../foundation/common/commands.ts'
import { arrayOf } from '../../../lib/guards.ts'
import type { ReplicatedTable } from '../../foundation/common/ports.ts'
import { RowTable } from '../../foundation/metadata/table-rows.ts'
import type { OpenTransactions } from '../deduplication/deduplicator.ts'

/** The serialized name of the half message table. */
const TABLE = 'halfMessages'
const FROM = 'from'
const MESSAGES_PER_ROW = 1024
/** The number of bits that are set in each byte. */
const ONES = Array.from({ length: 256 }, (_, byte) => byte.toString(2).replaceAll('0', '').length)

const EXEMPTION = { exempt: 'a recent half message costs one bit; the message itself is on disk' }

export const halfMessageCommands = defineCommands(TABLE, {
  /** Marks messages of the half queue as ended. */
  end: command({ queueOffsets: arrayOf(isAnyNumber) }),
})

export class PendingHalfMessages extends RowTable<Buffer | number> implements ReplicatedTable, OpenTransactions {
  readonly name = TABLE
  readonly budget = EXEMPTION
  #from = 0

  constructor() {
    super(EXEMPTION, {
      encode,
      decode: (value) => {
        if (typeof value === 'number') return value
        assert(typeof value === 'string', 'a half message row must be a base64 bitmap')
        return Buffer.from(value, 'base64')
      },
    })
  }

  /** The first queueOffset that may be pending; all earlier ones have ended. */
  get from(): number {
    return this.#from
  }

  /** Whether the half message at `queueOffset`, which must exist, is pending. */
  isPending(queueOffset: number): boolean {
    return queueOffset >= this.#from && !this.#isEnded(queueOffset)
  }

  /** The first pending queueOffset in `[at, end)`. */
  next(at: number, end: number): number | undefined {
    const queueOffset = this.#firstNotEnded(Math.max(at, this.#from))
    return queueOffset < end ? queueOffset : undefined
  }

  /** The number of pending messages before `end`. It reads whole bytes, so that a scrape can afford it. */
  count(end: number): number {
    let pending = Math.max(0, end - this.#from)
    const first = this.#from - (this.#from % MESSAGES_PER_ROW)
    for (let start = first; start < end; start += MESSAGES_PER_ROW) {
      const row = this.stored.get(keyOf(start))
      if (!Buffer.isBuffer(row)) continue
      for (const byte of row) pending -= ONES[byte] ?? 0
    }
    // The first row also marks the messages before `from`.
    return end > this.#from ? pending + (this.#from - first) : 0
  }

  readonly apply = commandHandlers(halfMessageCommands, {
    end: ({ queueOffsets }) => {
      for (const queueOffset of queueOffsets) {
        assert(this.isPending(queueOffset), 'a half message must end only once')
        this.#mark(queueOffset)
      }
      this.#advance()
    },
  })

  override load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    super.load(rows)
    const from = this.stored.get(FROM)
    this.#from = typeof from === 'number' ? from : 0
  }

  #isEnded(queueOffset: number): boolean {
    const row = this.stored.get(keyOf(queueOffset))
    if (!Buffer.isBuffer(row)) return false
    const bit = queueOffset % MESSAGES_PER_ROW
    return ((row[bit >>> 3] ?? 0) & (1 << (bit & 7))) !== 0
  }

  /**
   * The first queueOffset from `at` that has not ended; it may not exist yet. Skips whole bytes, because an hour of
   * ended messages may follow one that is still pending.
   */
  #firstNotEnded(at: number): number {
    let queueOffset = at
    for (;;) {
      const row = this.stored.get(keyOf(queueOffset))
      if (!Buffer.isBuffer(row)) return queueOffset
      for (let bit = queueOffset % MESSAGES_PER_ROW; bit < MESSAGES_PER_ROW;) {
        const rest = (row[bit >>> 3] ?? 0) >>> (bit & 7)
        if ((rest & 1) === 0) return queueOffset
        const step = rest === 0xff ? 8 : 1
        bit += step
        queueOffset += step
      }
    }
  }

  #mark(queueOffset: number): void {
    const key = keyOf(queueOffset)
    let row = this.stored.get(key)
    if (!Buffer.isBuffer(row)) {
      row = Buffer.alloc(MESSAGES_PER_ROW / 8)
      this.stored.set(key, row)
    } else this.stored.touch(key)
    const bit = queueOffset % MESSAGES_PER_ROW
    row[bit >>> 3] = (row[bit >>> 3] ?? 0) | (1 << (bit & 7))
  }

  #advance(): void {
    const before = this.#from
    this.#from = this.#firstNotEnded(before)
    if (this.#from === before) return
    const kept = Math.floor(this.#from / MESSAGES_PER_ROW)
    for (let row = Math.floor(before / MESSAGES_PER_ROW); row < kept; row++) {
      this.stored.delete(keyOf(row * MESSAGES_PER_ROW))
    }
    this.stored.set(FROM, this.#from)
  }
}

/** Keys have a fixed width, so that rows sort in queue order. */
function keyOf(queueOffset: number): string {
  return Math.floor(queueOffset / MESSAGES_PER_ROW)
    .toString(36)
    .padStart(9, '0')
}

function encode(row: Buffer | number): string | number {
  return typeof row === 'number' ? row : row.toString('base64')
}
