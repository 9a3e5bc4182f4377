/**
 * Finds messages by their topics, with a few bytes for each. Both indexes hold only queue offsets, and return
 * candidates that the caller must check.
 */
import { hash, randomBytes } from 'node:crypto'
import { crc32 } from 'node:zlib'
import { partitionPoint } from '../../../lib/partition-point.ts'
import { INDEXED_LEVELS } from './topics.ts'

const LISTS = 65_536
const BLOCK_LENGTH = 256

/**
 * Ascending queue offsets, in blocks that are not empty. In one long array, each deletion would move half of the items
 * on average.
 */
type List = number[][]

const blockOf = (list: List, queueOffset: number): number =>
  partitionPoint(list, (block) => (block.at(-1) ?? 0) < queueOffset)
const positionOf = (block: readonly number[], queueOffset: number): number =>
  partitionPoint(block, (other) => other < queueOffset)

/** The ids of the lists that the levels of a topic or filter are hashed to. A wildcard level has no list. */
function listsOf(topicOrFilter: string): Set<number> {
  const lists = new Set<number>()
  for (const [depth, level] of topicOrFilter.split('/', INDEXED_LEVELS).entries()) {
    if (level !== '+' && level !== '#') lists.add(crc32(`${depth}/${level}`) % LISTS)
  }
  return lists
}

/**
 * Finds the candidates for a topic filter by the levels of their topics. Unlike a tree, it answers `+/+/alarm` without
 * visiting every prefix, and it keeps the order of queue offsets, by which results are paged.
 *
 * Levels are hashed into a fixed number of lists, so that a topic costs the same memory whatever its levels are.
 */
export class LevelIndex {
  readonly #lists = new Map<number, List>()

  /** `queueOffset` must be higher than all others. */
  add(topic: string, queueOffset: number): void {
    for (const id of listsOf(topic)) {
      const list = this.#lists.get(id)
      const block = list?.at(-1)
      if (list === undefined) this.#lists.set(id, [[queueOffset]])
      else if (block === undefined || block.length >= BLOCK_LENGTH) list.push([queueOffset])
      // The block is full. Copy it to free the spare capacity, up to 50%, that `push` has reserved.
      else if (block.push(queueOffset) === BLOCK_LENGTH) list[list.length - 1] = block.slice()
    }
  }

  delete(topic: string, queueOffset: number): void {
    for (const id of listsOf(topic)) {
      const list = this.#lists.get(id) ?? []
      const at = blockOf(list, queueOffset)
      const block = list[at] ?? []
      const next = list[at + 1]
      const rest = block.toSpliced(positionOf(block, queueOffset), 1)
      if (next !== undefined && rest.length + next.length <= BLOCK_LENGTH) list.splice(at, 2, rest.concat(next))
      else if (rest.length > 0) list[at] = rest
      else list.splice(at, 1)
      if (list.length === 0) this.#lists.delete(id)
    }
  }

  /**
   * Ascending queue offsets from `from` on, among which are those of all messages that match `filter`. Undefined if the
   * filter has only wildcards.
   */
  candidates(filter: string, from: number): Iterable<number> | undefined {
    const lists = Array.from(listsOf(filter), (id) => this.#lists.get(id) ?? [])
    const [shortest] = lists.sort((a, b) => a.length - b.length || (a[0]?.length ?? 0) - (b[0]?.length ?? 0))
    return shortest && listFrom(shortest, from)
  }
}

function* listFrom(list: List, from: number): Generator<number, void, void> {
  for (let at = blockOf(list, from); ; at++) {
    const block = list[at]
    if (block === undefined) return
    yield* block.slice(positionOf(block, from))
  }
}

/** Keeps clients from choosing topics that collide. It affects no result, so replicas need not share it. */
const SECRET = randomBytes(12).toString('base64')
const SLOTS_MIN = 16

/** Never 0, which marks a free slot. */
export const topicHash = (topic: string): number =>
  Number.parseInt(hash('sha1', SECRET + topic).slice(0, 8), 16) | 0 || 1

/** Queue offsets by `topicHash`: a hash table with linear probing, outside the heap. */
export class ExactIndex {
  #hashes = new Int32Array(SLOTS_MIN)
  #queueOffsets = new Float64Array(SLOTS_MIN)
  #size = 0

  get size(): number {
    return this.#size
  }

  /** The first result of `check` other than undefined. */
  find<T>(code: number, check: (queueOffset: number) => T | undefined): T | undefined {
    const mask = this.#hashes.length - 1
    for (let slot = code & mask; this.#hashes[slot] !== 0; slot = (slot + 1) & mask) {
      const found = this.#hashes[slot] === code ? check(this.#queueOffsets[slot] ?? 0) : undefined
      if (found !== undefined) return found
    }
    return undefined
  }

  add(code: number, queueOffset: number): void {
    if (++this.#size > 0.75 * this.#hashes.length) this.#resize(2 * this.#hashes.length)
    this.#put(code, queueOffset)
  }

  /** The pair must be present. */
  delete(code: number, queueOffset: number): void {
    const hashes = this.#hashes
    const queueOffsets = this.#queueOffsets
    const mask = this.#hashes.length - 1
    let free = code & mask
    while (hashes[free] !== code || queueOffsets[free] !== queueOffset) free = (free + 1) & mask
    // Move back the following entries that the gap would hide (Knuth, algorithm 6.4 R).
    for (let slot = (free + 1) & mask; ; slot = (slot + 1) & mask) {
      const other = hashes[slot] ?? 0
      if (other === 0) break
      if (((slot - other) & mask) < ((slot - free) & mask)) continue
      hashes[free] = other
      queueOffsets[free] = queueOffsets[slot] ?? 0
      free = slot
    }
    hashes[free] = 0
    if (--this.#size < hashes.length / 8 && hashes.length > SLOTS_MIN) this.#resize(hashes.length / 2)
  }

  #put(code: number, queueOffset: number): void {
    const mask = this.#hashes.length - 1
    let slot = code & mask
    while (this.#hashes[slot] !== 0) slot = (slot + 1) & mask
    this.#hashes[slot] = code
    this.#queueOffsets[slot] = queueOffset
  }

  #resize(slots: number): void {
    const hashes = this.#hashes
    const queueOffsets = this.#queueOffsets
    this.#hashes = new Int32Array(slots)
    this.#queueOffsets = new Float64Array(slots)
    hashes.forEach((code, slot) => code === 0 || this.#put(code, queueOffsets[slot] ?? 0))
  }
}
