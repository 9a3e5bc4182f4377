/**
 * The latest queue offset of each key, in memory of a fixed size (Kafka SkimpyOffsetMap). It stores 128 bits of each
 * key's SHA-256, salted so that producers cannot choose keys that collide or crowd a part of the table.
 */
import { createHash } from 'node:crypto'

/** Four words of the hash, then the offset relative to `base`, plus one. A slot whose last word is 0 is free. */
const SLOT_WORDS = 5
const SLOT_BYTES = 4 * SLOT_WORDS
const LOAD_MAX = 0.8
const DISTANCE_MAX = 2 ** 32 - 2

export class OffsetMap {
  readonly #slots: Uint32Array
  readonly #capacity: number
  readonly #salt: string
  #base: number | undefined
  #size = 0

  /** The map allocates less than `maxBytes` if a smaller table can hold `maxKeys`. */
  constructor({ maxKeys, maxBytes, salt }: { maxKeys: number; maxBytes: number; salt: string }) {
    const slots = Math.max(2, Math.min(Math.ceil((maxKeys + 1) / LOAD_MAX), Math.floor(maxBytes / SLOT_BYTES)))
    this.#slots = new Uint32Array(slots * SLOT_WORDS)
    this.#capacity = Math.floor(slots * LOAD_MAX)
    this.#salt = salt
  }

  /** Offsets must ascend. Returns false if there is no room. */
  set(key: Uint8Array, queueOffset: number): boolean {
    // oxlint-disable-next-line raftmq/no-offset-difference -- an encoding, not a count
    const distance = queueOffset - (this.#base ??= queueOffset)
    const hash = this.#hash(key)
    const at = this.#find(hash)
    const isNew = this.#slots[at + 4] === 0
    if (distance > DISTANCE_MAX || (isNew && this.#size === this.#capacity)) return false
    if (isNew) this.#size++
    for (let word = 0; word < 4; word++) this.#slots[at + word] = hash.readUInt32LE(4 * word)
    this.#slots[at + 4] = distance + 1
    return true
  }

  /** -1 if the key is absent. */
  get(key: Uint8Array): number {
    if (this.#base === undefined) return -1
    const stored = this.#slots[this.#find(this.#hash(key)) + 4] ?? 0
    return stored === 0 ? -1 : this.#base + stored - 1
  }

  #hash(key: Uint8Array): Buffer {
    return createHash('sha256').update(this.#salt).update(key).digest()
  }

  /** The slot of `hash`, or the free one that it would take. */
  #find(hash: Buffer): number {
    const slots = this.#slots
    let at = (hash.readUInt32LE(16) % (slots.length / SLOT_WORDS)) * SLOT_WORDS
    for (; slots[at + 4] !== 0; at = (at + SLOT_WORDS) % slots.length) {
      let word = 0
      while (word < 4 && slots[at + word] === hash.readUInt32LE(4 * word)) word++
      if (word === 4) break
    }
    return at
  }
}
