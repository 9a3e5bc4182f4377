/**
 * The messages stored recently in topics that have a deduplication window, by digest (`message-key.ts`). Entries are
 * persisted and dropped in chunks, because a row per message would dominate every checkpoint.
 */
import { assert, present } from '../../../lib/assert.ts'
import { arrayOf, type Guarded, isNumber, isString, shape, tupleOf } from '../../../lib/guards.ts'
import { TableRows } from '../../foundation/metadata/table-rows.ts'
import { sumOf } from '../../foundation/common/budgets.ts'

/** One message in a window. `uniqueKey` is as in `MessageKey`. See `StoredSend` for the other fields. */
export type WindowEntry = readonly [
  digest: string,
  storedMs: number,
  offset: number,
  queueOffset: number,
  queueId: number,
  timerMs: number,
  uniqueKey: string,
]

/** The `offset` of an entry that came with a queue from another group. No record starts there. */
export const IN_OTHER_LOG = 0

const ChunkRow = shape({
  topic: isString,
  serial: isNumber,
  untilMs: isNumber,
  entries: arrayOf(tupleOf<[...WindowEntry]>(isString, isNumber, isNumber, isNumber, isNumber, isNumber, isString)),
})

interface Chunk extends Pick<Guarded<typeof ChunkRow>, 'topic' | 'serial'> {
  /** When its last entry expires. */
  untilMs: number
  readonly entries: WindowEntry[]
}

interface TopicWindow {
  readonly topic: string
  readonly byDigest: Map<string, WindowEntry>
  /** Oldest first; never empty. */
  readonly chunks: Chunk[]
}

const CHUNK_ENTRIES = 256
const ENTRY_BYTES = 240
const EVICTED_FRACTION = 1 / 64

const keyOf = ({ topic, serial }: Chunk): string => `${topic}/${serial}`

export class TopicWindows {
  readonly rows = new TableRows<Chunk>({
    name: 'deduplicationKeys',
    bytes: ({ entries }) => sumOf(entries, (entry) => ENTRY_BYTES + entry[6].length),
  })
  readonly #windows = new Map<string, TopicWindow>()
  #size = 0

  has(topic: string): boolean {
    return this.#windows.has(topic)
  }

  /** The latest message with this digest, which may have expired. */
  find(topic: string, digest: string): WindowEntry | undefined {
    return this.#windows.get(topic)?.byDigest.get(digest)
  }

  /** Oldest first. */
  *entriesOf(topic: string): Generator<WindowEntry> {
    for (const { entries } of Array.from(this.#windows.get(topic)?.chunks ?? [])) yield* entries
  }

  add(topic: string, windowMs: number, entry: WindowEntry): void {
    const [digest, storedMs] = entry
    const window = this.#windowOf(topic)
    let chunk = window.chunks.at(-1)
    if (chunk === undefined || chunk.entries.length === CHUNK_ENTRIES) {
      chunk = { topic, serial: (chunk?.serial ?? -1) + 1, untilMs: 0, entries: [] }
      window.chunks.push(chunk)
    }
    chunk.entries.push(entry)
    chunk.untilMs = Math.max(chunk.untilMs, storedMs + windowMs)
    this.rows.set(keyOf(chunk), chunk)
    window.byDigest.set(digest, entry)
    this.#size++
    while (hasExpired(window, storedMs)) this.#dropOldest(window)
  }

  /**
   * Drops expired entries first, and then those of the largest topics of the owner with the most entries. A busy topic
   * therefore cannot displace the others, and neither can many small ones.
   */
  limitTo(maxEntries: number, nowMs: number, ownerOf: (topic: string) => string = () => ''): void {
    if (this.#size <= maxEntries) return
    for (const window of this.#windows.values()) while (hasExpired(window, nowMs)) this.#dropOldest(window)
    // Ranking visits every topic, so each eviction frees a fraction of the limit instead of a single entry.
    const targetEntries = maxEntries - Math.floor(maxEntries * EVICTED_FRACTION)
    while (this.#size > targetEntries) {
      const [largest, ...rest] = this.#ranked(ownerOf)
      const { windows, size } = present(largest, 'an owner of entries')
      const end = Math.max(targetEntries, this.#size - Math.max(CHUNK_ENTRIES, size - (rest[0]?.size ?? 0)))
      // Each topic that has at least half as many entries as the largest drops its oldest chunk.
      const smallest = (windows[0]?.byDigest.size ?? 0) / 2
      for (const window of windows) if (this.#size > end && window.byDigest.size >= smallest) this.#dropOldest(window)
    }
  }

  /** Owners and their windows, largest first. Names break ties, because the order of a map differs between replicas. */
  #ranked(ownerOf: (topic: string) => string): { readonly size: number; readonly windows: TopicWindow[] }[] {
    const owners = new Map<string, { owner: string; size: number; windows: TopicWindow[] }>()
    for (const window of this.#windows.values()) {
      const owner = ownerOf(window.topic)
      const share = owners.getOrInsertComputed(owner, () => ({ owner, size: 0, windows: [] }))
      share.size += window.byDigest.size
      share.windows.push(window)
    }
    const ranked = [...owners.values()].sort((a, b) => b.size - a.size || (a.owner < b.owner ? -1 : 1))
    ranked[0]?.windows.sort((a, b) => b.byDigest.size - a.byDigest.size || (a.topic < b.topic ? -1 : 1))
    return ranked
  }

  /** Forgets the chunk with this row key, and the older ones of its topic. */
  forgetThrough(key: string): void {
    const window = this.#windows.get(this.rows.get(key)?.topic ?? '')
    if (window !== undefined) while (this.rows.has(key)) this.#dropOldest(window)
  }

  forgetTopic(topic: string): void {
    const window = this.#windows.get(topic)
    if (window === undefined) return
    while (window.chunks.length > 0) this.#dropOldest(window)
  }

  load(rows: readonly (readonly [key: string, value: unknown])[]): void {
    const chunks = rows.map(([key, row]): Chunk => {
      assert(ChunkRow(row), 'invalid deduplication window row %', key)
      return { topic: row.topic, serial: row.serial, untilMs: row.untilMs, entries: [...row.entries] }
    })
    chunks.sort((a, b) => a.serial - b.serial)
    this.rows.restore(chunks.map((chunk) => [keyOf(chunk), chunk]))
    this.#windows.clear()
    this.#size = 0
    for (const chunk of chunks) {
      const window = this.#windowOf(chunk.topic)
      window.chunks.push(chunk)
      for (const entry of chunk.entries) window.byDigest.set(entry[0], entry)
      this.#size += chunk.entries.length
    }
  }

  #windowOf(topic: string): TopicWindow {
    return this.#windows.getOrInsertComputed(topic, () => ({ topic, byDigest: new Map(), chunks: [] }))
  }

  #dropOldest({ topic, byDigest, chunks }: TopicWindow): void {
    const chunk = chunks.shift()
    assert(chunk !== undefined, 'a deduplication window has at least one chunk')
    for (const entry of chunk.entries) if (byDigest.get(entry[0]) === entry) byDigest.delete(entry[0])
    this.#size -= chunk.entries.length
    this.rows.delete(keyOf(chunk))
    if (chunks.length === 0) this.#windows.delete(topic)
  }
}

const hasExpired = ({ chunks }: TopicWindow, nowMs: number): boolean => (chunks[0]?.untilMs ?? Infinity) <= nowMs
