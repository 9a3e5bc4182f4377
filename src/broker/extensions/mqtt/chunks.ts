/**
 * Byte strings in the order of their queue offsets, packed into chunks outside the heap. The chunks are also the rows
 * of a snapshot, so a million items need about ten thousand objects, in memory and while a snapshot is loaded.
 *
 * Deleting an item only lists it as dead, in a small row of its own. A chunk is rewritten once a quarter of it is dead.
 * The layout depends only on the order of changes, so it is the same on every replica.
 *
 *     at  bytes  field of an item
 *     0   4      size, including this header
 *     4   6      queueOffset
 *     10  6      expiry in milliseconds since the epoch, or 0
 */
import { assert } from '../../../lib/assert.ts'
import { arrayOf, isCount } from '../../../lib/guards.ts'
import { partitionPoint } from '../../../lib/partition-point.ts'

export const ITEM_HEADER_BYTES = 16
/**
 * Below `MALLOC_MMAP_THRESHOLD_`, so that a chunk needs no memory mapping of its own. A larger item gets its own chunk.
 */
const CHUNK_BYTES = 16_000
const DATA = 'c'
const DEAD = 'd'

interface Chunk {
  /** No item has a lower queue offset. */
  readonly from: number
  /** The first `size` bytes never change, so that views of them remain valid. */
  bytes: Buffer
  size: number
  /** The positions of deleted items. */
  dead: Set<number> | undefined
  deadBytes: number
  /** No item expires earlier. */
  expiresAtMs: number
}

export const queueOffsetOf = (item: Buffer): number => item.readUIntBE(4, 6)
const expiryOf = (bytes: Buffer, at = 0): number => bytes.readUIntBE(at + 10, 6) || Infinity

export function writeItemHeader(item: Buffer, queueOffset: number, expiresAtMs: number): void {
  item.writeUInt32BE(item.length, 0)
  item.writeUIntBE(queueOffset, 4, 6)
  item.writeUIntBE(expiresAtMs < 2 ** 48 ? Math.max(1, expiresAtMs) : 0, 10, 6)
}

const keyOf = (kind: string, from: number): string => kind + String(from).padStart(16, '0')
const liveBytes = ({ size, deadBytes }: Chunk): number => size - deadBytes
const emptyChunk = (from: number, bytes: Buffer = Buffer.alloc(0)): Chunk => ({
  from,
  bytes,
  size: 0,
  dead: undefined,
  deadBytes: 0,
  expiresAtMs: Infinity,
})

function* itemsOf({ bytes, size, dead }: Chunk): Generator<Buffer, void, void> {
  for (let at = 0, end; at < size; at = end) {
    end = at + bytes.readUInt32BE(at)
    if (dead?.has(at) !== true) yield bytes.subarray(at, end)
  }
}

/** The position of a live item, or -1. */
function positionIn({ bytes, size, dead }: Chunk, queueOffset: number): number {
  for (let at = 0; at < size; at += bytes.readUInt32BE(at)) {
    if (bytes.readUIntBE(at + 4, 6) === queueOffset && dead?.has(at) !== true) return at
  }
  return -1
}

/** Makes the expiry of a chunk exact, and visits its items. */
function updateExpiry(chunk: Chunk, visit?: (queueOffset: number, expiresAtMs: number) => unknown): void {
  const { bytes, size, dead } = chunk
  chunk.expiresAtMs = Infinity
  for (let at = 0; at < size; at += bytes.readUInt32BE(at)) {
    if (dead?.has(at) === true) continue
    chunk.expiresAtMs = Math.min(chunk.expiresAtMs, expiryOf(bytes, at))
    visit?.(bytes.readUIntBE(at + 4, 6), expiryOf(bytes, at))
  }
}

function reallocate(chunk: Chunk, capacity: number): void {
  const bytes = Buffer.allocUnsafeSlow(capacity)
  chunk.bytes.copy(bytes, 0, 0, chunk.size)
  chunk.bytes = bytes
}

export class Chunks {
  /** In order. Each has a live item. */
  #chunks: Chunk[] = []
  /** The chunks whose rows have changed since the last snapshot, by `from`. */
  readonly #changed = { [DATA]: new Set<number>(), [DEAD]: new Set<number>() }
  /** See `BudgetedRows.changes`. A KiB counts as a row. */
  readonly changes = [
    { keys: this.#changed[DATA], rowsEach: CHUNK_BYTES >> 10 },
    { keys: this.#changed[DEAD], rowsEach: 1 },
  ]

  get(queueOffset: number): Buffer | undefined {
    const chunk = this.#chunks[this.#indexOf(queueOffset)]
    const at = chunk === undefined ? -1 : positionIn(chunk, queueOffset)
    return at < 0 ? undefined : chunk?.bytes.subarray(at, at + chunk.bytes.readUInt32BE(at))
  }

  /**
   * The items from `queueOffset` on. The iterator remains valid during changes, but may still yield an item that was
   * deleted.
   */
  *from(queueOffset: number): Generator<Buffer, void, void> {
    let next = queueOffset
    let at = Math.max(0, this.#indexOf(next))
    for (let chunk = this.#chunks[at]; chunk !== undefined; chunk = this.#chunks[at]) {
      const items = [...itemsOf(chunk)].filter((item) => queueOffsetOf(item) >= next)
      const last = items.at(-1)
      yield* items
      if (last === undefined) at++
      else {
        next = queueOffsetOf(last) + 1
        at = Math.max(0, this.#indexOf(next))
      }
    }
  }

  /** The queue offsets of about `count` items that have expired. */
  expired(nowMs: number, count: number): number[] {
    const found: number[] = []
    for (const chunk of this.#chunks) {
      if (chunk.expiresAtMs > nowMs) continue
      updateExpiry(chunk, (queueOffset, expiresAtMs) => expiresAtMs <= nowMs && found.push(queueOffset))
      if (found.length >= count) break
    }
    return found
  }

  /** Copies an item whose queue offset is higher than all others. */
  append(item: Buffer): void {
    let chunk = this.#chunks.at(-1)
    if (chunk === undefined || chunk.size + item.length > CHUNK_BYTES) {
      if (chunk !== undefined && chunk.bytes.length > 1.05 * chunk.size) reallocate(chunk, chunk.size)
      chunk = emptyChunk(queueOffsetOf(item))
      this.#chunks.push(chunk)
    }
    this.#append(chunk, item)
    // The item has started a new chunk. The previous one was allowed more dead bytes while it was the last, so it may
    // need compaction now.
    if (chunk.size === item.length) this.#compact(this.#chunks.length - 2)
  }

  /** The item must exist. */
  delete(queueOffset: number): void {
    const index = this.#indexOf(queueOffset)
    const chunk = this.#chunks[index]
    const at = chunk === undefined ? -1 : positionIn(chunk, queueOffset)
    assert(chunk !== undefined && at >= 0, 'there is no item at queueOffset %', queueOffset)
    chunk.dead = (chunk.dead ?? new Set<number>()).add(at)
    chunk.deadBytes += chunk.bytes.readUInt32BE(at)
    this.#changed[DEAD].add(chunk.from)
    this.#compact(index)
  }

  takeChanges(): Map<string, unknown> {
    const changes = new Map<string, unknown>()
    for (const kind of [DATA, DEAD] as const) {
      for (const from of this.#changed[kind]) {
        const chunk = this.#chunks[this.#indexOf(from)]
        changes.set(keyOf(kind, from), chunk?.from === from ? rowOf(kind, chunk) : undefined)
      }
      this.#changed[kind].clear()
    }
    return changes
  }

  *rows(): Generator<readonly [key: string, value: unknown]> {
    for (const chunk of this.#chunks) yield [keyOf(DATA, chunk.from), rowOf(DATA, chunk)]
    for (const chunk of this.#chunks) if (chunk.dead !== undefined) yield [keyOf(DEAD, chunk.from), rowOf(DEAD, chunk)]
  }

  load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    const byKey = new Map(rows)
    this.#chunks = []
    for (const [key, value] of byKey) {
      if (!key.startsWith(DATA)) continue
      const from = Number(key.slice(1))
      const dead = byKey.get(keyOf(DEAD, from)) ?? []
      assert(value instanceof Uint8Array && arrayOf(isCount)(dead), 'the chunk % is invalid', key)
      const chunk = emptyChunk(from, Buffer.from(value.buffer, value.byteOffset, value.length))
      chunk.size = value.length
      if (dead.length > 0) chunk.dead = new Set(dead)
      for (const at of dead) chunk.deadBytes += chunk.bytes.readUInt32BE(at)
      updateExpiry(chunk)
      this.#chunks.push(chunk)
    }
    this.#chunks.sort((a, b) => a.from - b.from)
    for (const changed of Object.values(this.#changed)) changed.clear()
  }

  /** The position of the chunk that would have the item; -1 if the item lies before the first chunk. */
  #indexOf(queueOffset: number): number {
    return partitionPoint(this.#chunks, ({ from }) => from <= queueOffset) - 1
  }

  #append(chunk: Chunk, item: Buffer): void {
    const size = chunk.size + item.length
    if (size > chunk.bytes.length) reallocate(chunk, Math.max(size, Math.min(CHUNK_BYTES, 4 * size)))
    item.copy(chunk.bytes, chunk.size)
    chunk.size = size
    chunk.expiresAtMs = Math.min(chunk.expiresAtMs, expiryOf(item))
    this.#changed[DATA].add(chunk.from)
  }

  /** Rewrites a chunk if enough of it is dead, together with the neighbours that fit. */
  #compact(index: number): void {
    const chunks = this.#chunks
    const chunk = chunks[index]
    if (chunk === undefined) return
    // The last chunk may waste more, so that replacing one item again and again seldom rewrites it.
    const wasteMax = (index === chunks.length - 1 ? CHUNK_BYTES : chunk.size) / 4
    let bytes = liveBytes(chunk)
    if (bytes > 0 && chunk.deadBytes <= wasteMax) return
    const joins = (other: Chunk | undefined): boolean => {
      const fits = other !== undefined && bytes + liveBytes(other) <= CHUNK_BYTES
      if (fits) bytes += liveBytes(other)
      return fits
    }
    const first = joins(chunks[index - 1]) ? index - 1 : index
    const parts = chunks.slice(first, joins(chunks[index + 1]) ? index + 2 : index + 1)
    const items = parts.flatMap((part) => [...itemsOf(part)])
    for (const { from } of parts) for (const changed of Object.values(this.#changed)) changed.add(from)
    if (items[0] === undefined) return void chunks.splice(first, parts.length)
    const merged = emptyChunk(queueOffsetOf(items[0]), Buffer.allocUnsafeSlow(bytes))
    for (const item of items) this.#append(merged, item)
    chunks.splice(first, parts.length, merged)
  }
}

const rowOf = (kind: string, { bytes, size, dead }: Chunk): unknown =>
  kind === DATA ? bytes.subarray(0, size) : dead && [...dead]
