/**
 * Finds the candidates for a topic filter among messages, by the levels of their topics. Unlike a tree, it answers
 * `+/+/alarm` without visiting every prefix, and it keeps the order of queue offsets, by which results are paged.
 *
 * Levels are hashed into a fixed number of lists, so that a topic costs the same memory whatever its levels are.
 */
import { crc32 } from 'node:zlib'
import { partitionPoint } from '../../lib/partition-point.ts'
import { INDEXED_LEVELS } from './topics.ts'

const LISTS = 65_536
/** The list of all messages. */
const ALL = -1

interface List {
  /** Ascending. Those of deleted messages are removed in bulk. */
  queueOffsets: number[]
  liveCount: number
}

/** Wildcards select no list. */
function listsOf(topicOrFilter: string): Set<number> {
  const lists = new Set([ALL])
  for (const [depth, level] of topicOrFilter.split('/', INDEXED_LEVELS).entries())
    if (level !== '+' && level !== '#') lists.add(crc32(`${depth}/${level}`) % LISTS)
  return lists
}

export class TopicIndex {
  readonly #lists = new Map<number, List>()
  readonly #isLive: (queueOffset: number) => boolean

  constructor(isLive: (queueOffset: number) => boolean) {
    this.#isLive = isLive
  }

  /** `queueOffset` must be higher than all before it. */
  add(topic: string, queueOffset: number): void {
    for (const id of listsOf(topic)) {
      const list = this.#lists.get(id)
      if (list === undefined) this.#lists.set(id, { queueOffsets: [queueOffset], liveCount: 1 })
      else {
        list.queueOffsets.push(queueOffset)
        list.liveCount++
      }
    }
  }

  /** Called when the message of `topic` is no longer live. */
  delete(topic: string): void {
    for (const id of listsOf(topic)) {
      const list = this.#lists.get(id)
      if (list === undefined || --list.liveCount === 0) this.#lists.delete(id)
      else if (list.queueOffsets.length > 2 * list.liveCount) list.queueOffsets = list.queueOffsets.filter(this.#isLive)
    }
  }

  clear(): void {
    this.#lists.clear()
  }

  /** Ascending queue offsets from `from` on, among which are those of all live messages that match `filter`. */
  *candidates(filter: string, from: number): Generator<number, void, void> {
    const shortest = Array.from(listsOf(filter), (id) => this.#lists.get(id)?.queueOffsets ?? []).reduce((a, b) =>
      b.length < a.length ? b : a,
    )
    for (let at = partitionPoint(shortest, (queueOffset) => queueOffset < from); at < shortest.length; at++)
      yield shortest[at] ?? 0
  }
}
