/**
 * A hash table of topics keyed by their UTF-8 bytes. With many topics, decoding a string per record would dominate the
 * queue lookup. Uses open addressing with linear probing and a load factor of at most 0.5.
 *
 * It is a cache. Clients can choose names with equal hashes, so it omits a topic that would need a long search.
 *
 * Hashes and copies of the names are stored contiguously, for CPU cache locality.
 */
import { javaHashCodeOfBytes } from '../../message/tags-code.ts'

export interface TopicRow {
  /** The topic name in UTF-8, as stored in records. */
  readonly bytes: Buffer
  /** Java's hash code of the topic. */
  readonly hash: number
}

const SLOTS_MIN = 64
/** Integers per slot: the hash, the name's offset in `#names`, and its length. */
const INTS_PER_SLOT = 3
const PROBES_MAX = 128
/** The length in a slot whose topic was removed. Searches continue past it. */
const REMOVED = -1

export class TopicTable<Row extends TopicRow> {
  #keys = new Int32Array(SLOTS_MIN * INTS_PER_SLOT)
  #rows: (Row | undefined)[] = emptySlots(SLOTS_MIN)
  #names = new Uint8Array(0)
  #namesEnd = 0
  /** Names in `#names`, including those of removed topics. */
  #count = 0
  #removedCount = 0

  /** Finds the topic named `bytes[start, start + length)`, whose `topicHash` is `hash`. */
  find(bytes: Buffer, start: number, length: number, hash: number): Row | undefined {
    const slot = this.#slotOf(bytes, start, length, hash)
    return slot < 0 ? undefined : this.#rows[slot]
  }

  /** The topic must not be present yet. */
  add(row: Row): void {
    if (this.#count * 2 >= this.#rows.length) this.#rebuild()
    this.#insert(row)
  }

  remove({ bytes, hash }: Row): void {
    const slot = this.#slotOf(bytes, 0, bytes.length, hash)
    if (slot < 0) return
    this.#keys[slot * INTS_PER_SLOT + 2] = REMOVED
    if (++this.#removedCount * 2 > this.#count) this.#rebuild()
  }

  clear(): void {
    this.#reset(SLOTS_MIN)
  }

  /** -1 if there is none. */
  #slotOf(bytes: Buffer, start: number, length: number, hash: number): number {
    const mask = this.#rows.length - 1
    let slot = spread(hash) & mask
    for (let probes = 0; probes < PROBES_MAX && this.#rows[slot] !== undefined; probes++) {
      const key = slot * INTS_PER_SLOT
      const isCandidate = this.#keys[key] === hash && this.#keys[key + 2] === length
      if (isCandidate && bytesEqual(this.#names, this.#keys[key + 1] ?? 0, bytes, start, length)) return slot
      slot = (slot + 1) & mask
    }
    return -1
  }

  #insert(row: Row): void {
    const mask = this.#rows.length - 1
    let slot = spread(row.hash) & mask
    for (let probes = 1; this.#rows[slot] !== undefined; slot = (slot + 1) & mask) if (++probes > PROBES_MAX) return
    this.#rows[slot] = row
    const key = slot * INTS_PER_SLOT
    this.#keys[key] = row.hash
    this.#keys[key + 1] = this.#storeName(row.bytes)
    this.#keys[key + 2] = row.bytes.length
    this.#count++
  }

  /** Copies the name into `#names` and returns its offset. */
  #storeName(name: Buffer): number {
    const at = this.#namesEnd
    this.#namesEnd += name.length
    if (this.#namesEnd > this.#names.length) {
      const names = new Uint8Array(this.#namesEnd * 2)
      names.set(this.#names)
      this.#names = names
    }
    this.#names.set(name, at)
    return at
  }

  /**
   * Drops the removed topics and resizes the table, so that the number of topics can grow by half before the next
   * rebuild.
   */
  #rebuild(): void {
    const rows = this.#rows.filter((_, slot) => this.#keys[slot * INTS_PER_SLOT + 2] !== REMOVED)
    this.#reset(Math.max(SLOTS_MIN, 2 ** Math.ceil(Math.log2(3 * (this.#count - this.#removedCount)))))
    for (const row of rows) if (row !== undefined) this.#insert(row)
  }

  #reset(slots: number): void {
    this.#keys = new Int32Array(slots * INTS_PER_SLOT)
    this.#rows = emptySlots(slots)
    this.#names = new Uint8Array(0)
    this.#namesEnd = 0
    this.#count = 0
    this.#removedCount = 0
  }
}

export function topicHash(bytes: Buffer, start: number, length: number): number {
  return javaHashCodeOfBytes(bytes, start, start + length)
}

/** Compares `length` bytes, starting from the end, where generated topic names usually differ. */
export function bytesEqual(a: Uint8Array, aStart: number, b: Uint8Array, bStart: number, length: number): boolean {
  for (let i = length - 1; i >= 0; i--) if (a[aStart + i] !== b[bStart + i]) return false
  return true
}

/** Mixes the hash, so that names that differ only in their last digits do not cluster. */
function spread(hash: number): number {
  return Math.imul(hash ^ (hash >>> 15), 0x2c1b3c6d) >>> 12
}

function emptySlots<Row>(slots: number): (Row | undefined)[] {
  return Array.from({ length: slots }, () => undefined)
}
