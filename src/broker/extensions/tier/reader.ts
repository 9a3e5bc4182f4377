/**
 * Serves the messages that have left the log, on any node. A read that cannot be completed in time rejects with
 * `BROKER_TIER_UNAVAILABLE`, so the consumer retries at the same offset. The read continues in the background and fills
 * the cache.
 */
import { errorCode, errorMessage } from '../../../lib/errors.ts'
import { lruCache } from '../../../lib/lru-cache.ts'
import { FairShares } from '../../../lib/fair-shares.ts'
import { pace, workMeter } from '../../../lib/pacing.ts'
import { partitionPoint } from '../../../lib/partition-point.ts'
import { RESPONSE_DEADLINE_MS } from '../../../domain/wait-limits.ts'
import {
  asInnerBatch,
  DECOMPRESSED_BYTES_PER_UNIT,
  isBatchRecord,
  messageInRecord,
  plainRecordSize,
  unpackedRecords,
} from '../../../message/batch-record.ts'
import { indexedRanges, locateIndexed } from '../../../message/properties.ts'
import {
  recordOffset,
  recordPropertiesStart,
  recordQueueId,
  recordQueueOffset,
  recordSize,
  recordStoreTimestampMs,
  recordTopic,
} from '../../../message/record.ts'
import { javaHashCode, javaHashCodeOfBytes } from '../../../message/tags-code.ts'
import {
  BatchCache,
  type KeyPage,
  type KeyQuery,
  matchesKey,
  type OlderMessages,
  type OlderRead,
  type PullRequest,
  type QueueRange,
  SCAN_UNITS,
  keyMatchUnits,
} from '../../../store/index.ts'
import { brokerError, busy } from '../../foundation/common/errors.ts'
import { BROKER_OWNER } from '../../foundation/limits/owner.ts'
import { type Scope, within } from '../../foundation/common/scopes.ts'
import { seriesOf } from './manifest.ts'
import {
  bodyStart,
  type Entry,
  keyHash,
  type ObjectRef,
  offsetHash,
  PAGE_BYTES,
  type Series,
  seriesKey,
} from './objects.ts'
import type { PageCache } from './page-cache.ts'
import type { TierBase } from './remote.ts'
import {
  blocksSince,
  childrenWithKey,
  entriesOf,
  type Extent,
  hasTopic,
  locate,
  positionsOfKey,
  type Read,
} from './tree.ts'

export interface TierReaderDeps extends TierBase {
  readonly cache: PageCache
}

/** One queue, as the manifest had it when a read began. */
interface View {
  readonly roots: readonly ObjectRef[]
  readonly series: Series
  readonly owner: string
  readonly read: Read
}

/** A queue that was read recently. */
interface Stream {
  readonly roots: readonly ObjectRef[]
  /** The last few extents that reads of the queue have located. */
  extents: readonly Extent[]
  readMs: number
  /** The queueOffset after the extent whose successor is being prefetched. */
  prefetchedAfter?: number
}

/** A message in the order of a search, which visits a pack by position and not by CommitLog offset. */
interface Place {
  readonly pack: string
  readonly position: number
  /** Distinguishes the messages of a batch record. */
  readonly offset: number
}

const cursorOf = ({ pack, position, offset }: Place): string => `${position} ${offset} ${pack}`

function placeOf(cursor: string): Place | undefined {
  const [, position, offset, pack] = /^(\d+) (\d+) (.+)$/.exec(cursor) ?? []
  return pack === undefined ? undefined : { pack, position: Number(position), offset: Number(offset) }
}

const inLogOrder = ({ found }: KeyPage<string>): Buffer[] =>
  found.map(({ record }) => record).sort((a, b) => recordOffset(a, 0) - recordOffset(b, 0))

interface KeySearch {
  readonly hash: number
  readonly owner: string
  readonly maxCount: number
  readonly isOldestFirst: boolean
  /** Resumes a search that runs from the newest to the oldest. */
  readonly after?: Place | undefined
  mayMatch(ref: ObjectRef): boolean
  /** Whether a catalog of catalogs is worth descending into. */
  isRelevant(read: Read, catalog: ObjectRef): Promise<boolean>
  readonly isAbandoned?: KeyQuery['isAbandoned']
  /** The matching messages of a stored record, oldest first. */
  matches(record: Buffer): readonly Buffer[] | Promise<readonly Buffer[]>
}

/** The longest wait for the object store. */
const WAIT_MS = RESPONSE_DEADLINE_MS
/**
 * While the store is stalled, reads wait only long enough to be served from the cache, so that a loop over many queues
 * is not held up.
 */
const STALLED_WAIT_MS = 20
/**
 * A report may ask for a store time in every queue. To bound its duration, all reports together wait for the store only
 * during the first second of each 5 s period.
 */
const REPORT_WAIT_MS = 1_000
const REPORT_PERIOD_MS = 5_000
const TIMES_MAX = 20_000
const SCAN_BYTES = 4 * 1024 * 1024
const EXTENTS_PER_PULL = 4
const READ_AHEAD_MAX = 2 * 1024 * 1024
const STREAMS_MAX = 1_024
const EXTENTS_PER_STREAM = 3
const LOCATED_BLOCKS_MAX = 32_768
const STREAM_IDLE_MS = 10_000
/** Bounds on one lookup by key. A probe covers up to 256 MiB of messages. */
const PROBES_MAX = 4_096
const PARALLEL_PROBES = 8
/**
 * The most candidates, records with the hash of the key, that one lookup examines. The limit is high because a pack may
 * have tens of thousands outside the time range, such as all messages with one tag.
 */
const CANDIDATES_MAX = 262_144
const CANDIDATE_BYTES_MAX = 256 * 1024 * 1024
/**
 * A lookup that has examined more candidates or bytes than this is long. It continues after its request has timed out,
 * so each owner may run only `LONG_LOOKUPS_PER_OWNER` long lookups at a time.
 */
const LONG_CANDIDATES = 2_048
const LONG_BYTES = 32 * 1024 * 1024
const LONG_LOOKUPS_PER_OWNER = 4
const CANDIDATES_PER_TURN = 256
/** The work of examining a candidate (`pacing.ts`). */
const CANDIDATE_UNITS = 10
const FOUND_BYTES_MAX = 15 * 1024 * 1024

export class TierReader implements OlderMessages {
  readonly #deps: TierReaderDeps
  /** Least recently read first. */
  readonly #streams = lruCache<string, Stream>(STREAMS_MAX)
  readonly #spans = indexedRanges()

  /** Store times by position. Retention and the lag metrics ask for the same ones again and again. */
  readonly #times = lruCache<string, number>(TIMES_MAX)
  readonly #batches = new BatchCache()
  readonly #longLookups = new FairShares()
  #reportsSinceMs = -Infinity
  /** An upper bound on the number of blocks in the extents of `#streams`. */
  #locatedBlocks = 0

  readonly keeps: Scope

  constructor(deps: TierReaderDeps) {
    this.#deps = deps
    const { tieredTopics } = deps
    this.keeps = within(tieredTopics.has, (topic) => tieredTopics.get(topic)?.uploadedOffset !== undefined)
  }

  minQueueOffset(topic: string, queueId: number): number {
    return this.#deps.tieredTopics.get(topic)?.queues[queueId]?.[0] ?? 0
  }

  async read(request: PullRequest, end: number): Promise<OlderRead> {
    return this.#inTime(() => this.#pull(this.#view(request, request.owner), request, end))
  }

  async firstTime(range: QueueRange, isForReport = false): Promise<number | undefined> {
    const { clock } = this.#deps
    const view = this.#view(range)
    const key = `${seriesKey(view.series)} ${range.from}`
    const find = async (): Promise<number | undefined> => {
      const request = { ...range, queueOffset: range.from, maxCount: 1, maxBytes: 1 }
      const [record] = (await this.#pull(view, request, range.end)).slices
      if (record === undefined) return undefined
      this.#times.set(key, recordStoreTimestampMs(record, 0))
      return recordStoreTimestampMs(record, 0)
    }
    if (this.#times.has(key)) return this.#times.get(key)
    if (!isForReport) return this.#inTime(find)
    const startedMs = clock.monotonicMs()
    if (startedMs - this.#reportsSinceMs > REPORT_PERIOD_MS) this.#reportsSinceMs = startedMs
    return this.#inTime(find, Math.max(1, this.#reportsSinceMs + REPORT_WAIT_MS - startedMs))
  }

  firstAtTime(range: QueueRange, timestampMs: number): Promise<number | undefined> {
    return this.#inTime(async () => {
      const { read, roots, series } = this.#view(range)
      for await (const { pack, block } of blocksSince(read, roots, series, { from: range.from, timestampMs })) {
        if (block.first >= range.end) return undefined
        for (const record of unpackedRecords(await readBlock(read, pack, block), this.#batches, range.from)) {
          if (recordQueueOffset(record, 0) >= range.end) return undefined
          if (recordStoreTimestampMs(record, 0) >= timestampMs) return recordQueueOffset(record, 0)
        }
      }
      return undefined
    })
  }

  /** An estimate, from the average size of the topic's tiered messages. */
  bytes({ topic, queueId, from, end }: QueueRange): number {
    const { tieredTopics, store } = this.#deps
    const { messages = 0, bytes = 0 } = tieredTopics.get(topic) ?? {}
    return Math.round((store.queue(topic, queueId).distance(from, end) * bytes) / Math.max(1, messages))
  }

  async byKey(query: KeyQuery, accept: (record: Buffer) => boolean): Promise<readonly Buffer[]> {
    const page = await this.pageByKey(query, accept, '')
    // An empty result would say that the message does not exist.
    if (page.found.length === 0 && page.next !== undefined) throw tooMuch()
    return inLogOrder(page)
  }

  readonly pageByKey = (query: KeyQuery, accept: (record: Buffer) => boolean, cursor: string) => {
    const { tieredTopics, store } = this.#deps
    const topicId = tieredTopics.get(query.topic)?.id ?? 0
    const isMatch = (record: Buffer): boolean => {
      const timestampMs = recordStoreTimestampMs(record, 0)
      return timestampMs >= query.beginMs && timestampMs <= query.endMs && matchesKey(record, query) && accept(record)
    }
    const spend = workMeter(this.#deps.clock, query.owner)
    const search: KeySearch = {
      hash: keyHash(topicId, javaHashCode(query.key), query.isTag === true),
      owner: query.owner ?? BROKER_OWNER,
      maxCount: query.isUnique === true ? 1 : query.maxCount,
      // Stock clients derive the start of the time range from the unique id, and leave its end open. The message is
      // then near the start of the range.
      isOldestFirst: query.isUnique === true && query.beginMs > 0,
      after: placeOf(cursor),
      mayMatch: ({ from, minMs, maxMs }) => from < store.logStart && maxMs >= query.beginMs && minMs <= query.endMs,
      isRelevant: (read, catalog) => hasTopic(read, catalog, topicId),
      isAbandoned: query.isAbandoned,
      matches: async (record) => {
        if (isBatchRecord(record, 0) && isMatch(record)) return [asInnerBatch(record, this.#batches)]
        const matches: Buffer[] = []
        for (const message of unpackedRecords(record, this.#batches)) {
          if (isMatch(message)) matches.push(message)
          const turn = spend(keyMatchUnits(message))
          if (turn !== undefined) await turn
        }
        return matches
      },
    }
    return this.#inTime(() => this.#search(search))
  }

  async recordAt(offset: number, owner = BROKER_OWNER): Promise<Buffer | undefined> {
    const search: KeySearch = {
      hash: offsetHash(offset),
      owner,
      maxCount: 1,
      isOldestFirst: false,
      mayMatch: ({ from, to }) => from <= offset && offset < to,
      isRelevant: () => Promise.resolve(true),
      matches: (record) => {
        const message = messageInRecord(record, 0, offset - recordOffset(record, 0), this.#batches)
        return message === undefined ? [] : [message]
      },
    }
    if (!this.#deps.manifest.roots.some((root) => search.mayMatch(root))) return undefined
    const { found, next } = await this.#inTime(() => this.#search(search))
    if (found.length === 0 && next !== undefined) throw tooMuch()
    return found[0]?.record
  }

  #view({ topic, queueId }: Pick<QueueRange, 'topic' | 'queueId'>, owner = `topic ${topic}`): View {
    const { tieredTopics, manifest, store, cache } = this.#deps
    const row = tieredTopics.get(topic)
    // A follower with a full disk deletes segments before it can apply the entries that record their upload.
    if (row === undefined || (row.uploadedOffset ?? 0) < store.logStart) {
      throw brokerError(
        'BROKER_TIER_UNAVAILABLE',
        `this node does not have the current manifest of topic ${topic} yet; retry`,
      )
    }
    const read: Read = (ref, position, length) => cache.read(ref, position, length, owner)
    return { roots: manifest.roots, series: seriesOf(row, queueId), owner, read }
  }

  /**
   * Rejects with `BROKER_TIER_UNAVAILABLE` if `run` takes too long. With `patienceMs`, the wait is at most that long,
   * and a timeout does not count as a failure of the store.
   */
  #inTime<T>(run: () => Promise<T>, patienceMs?: number): Promise<T> {
    const { clock, cache, remote } = this.#deps
    return new Promise((resolve, reject) => {
      let isSettled = false
      const fail = (error: unknown, isCounted = true): void => {
        if (isSettled) return
        isSettled = true
        const code = errorCode(error)
        if (code === 'RMQ_ASSERTION' || code === 'BROKER_REJECTED') return reject(error)
        // An owner that asks for too much at once is not a fault of the store.
        if (isCounted && code !== 'BROKER_BUSY') remote.failed('read', error)
        reject(brokerError('BROKER_TIER_UNAVAILABLE', `cannot read from tiered storage now: ${errorMessage(error)}`))
      }
      const work = run()
      const waitMs = Math.min(patienceMs ?? Infinity, cache.stalledMs >= WAIT_MS ? STALLED_WAIT_MS : WAIT_MS)
      const timer = clock.after(waitMs, () => fail(new Error('the object store is slow'), patienceMs === undefined))
      work.finally(() => timer.cancel()).then(resolve, fail)
    })
  }

  async #pull(view: View, request: PullRequest, end: number): Promise<OlderRead> {
    const { maxCount, maxBytes, tagsCodes, accept, queueOffset } = request
    const result = { slices: [] as Buffer[], count: 0, bytes: 0, nextQueueOffset: queueOffset }
    let scanned = 0
    let scannedBytes = 0

    /** Returns whether the pull may go on. */
    const take = (block: Buffer): boolean => {
      for (const record of unpackedRecords(block, this.#batches, result.nextQueueOffset)) {
        const position = recordQueueOffset(record, 0)
        // As in the log, a result ends at a gap.
        if (result.count > 0 && position > result.nextQueueOffset) return false
        if (position >= end) {
          result.nextQueueOffset = end
          return false
        }
        if (result.count > 0 && result.bytes + record.length > maxBytes) return false
        if (request.mayExamine?.(record) === false) return false
        result.nextQueueOffset = position + 1
        if ((tagsCodes?.has(this.#tagsCodeOf(record)) ?? true) && (accept?.(record) ?? true)) {
          // With a filter, the record is copied. A view would keep a whole run of pages in memory for the few records
          // that match.
          append(result.slices, tagsCodes === undefined && accept === undefined ? record : Buffer.from(record))
          result.count++
          result.bytes += record.length
        }
        scannedBytes += record.length
        if (result.count >= maxCount || ++scanned >= Math.max(SCAN_UNITS, maxCount)) return false
      }
      return scannedBytes - result.bytes < SCAN_BYTES
    }

    try {
      for (let extents = 0; extents < EXTENTS_PER_PULL && result.nextQueueOffset < end; extents++) {
        const extent = await this.#extentAt(view, result.nextQueueOffset)
        if (extent === undefined) return result.count > 0 ? result : { ...result, nextQueueOffset: end }
        const first = partitionPoint(extent.blocks, (block) => block.end <= result.nextQueueOffset)
        for (const block of extent.blocks.slice(first)) {
          if (maxCount > 1) this.#readAhead(view, extent, block, end)
          if (!take(await readBlock(view.read, extent.pack, block))) return result
        }
      }
    } catch (error) {
      // If the pull has made progress, return what it has. The next pull starts at the failed message, and reports the
      // error.
      if (result.nextQueueOffset === queueOffset) throw error
    }
    return result
  }

  #tagsCodeOf(record: Buffer): number {
    const spans = this.#spans
    locateIndexed(record, recordPropertiesStart(record, 0), record.length, spans)
    return spans.tags < 0 ? 0 : javaHashCodeOfBytes(record, spans.tags, spans.tagsEnd)
  }

  #streamOf({ series, roots }: View): Stream {
    const key = seriesKey(series)
    const nowMs = this.#deps.clock.monotonicMs()
    const known = this.#streams.get(key)
    // If the roots have changed, the cached extents are dropped, because their packs may have been replaced and will be
    // deleted.
    const stream = known?.roots === roots ? known : { roots, extents: [], readMs: nowMs }
    stream.readMs = nowMs
    this.#streams.set(key, stream)
    for (const oldest of this.#streams.rvalues()) {
      if (oldest === undefined || nowMs - oldest.readMs < STREAM_IDLE_MS) break
      this.#streams.pop()
    }
    return stream
  }

  async #extentAt(view: View, queueOffset: number): Promise<Extent | undefined> {
    const stream = this.#streamOf(view)
    const known = stream.extents.find(({ first, end }) => first <= queueOffset && queueOffset < end)
    if (known !== undefined) return known
    const extent = await locate(view.read, view.roots, view.series, queueOffset)
    if (extent === undefined) return undefined
    this.#locatedBlocks += extent.blocks.length
    if (this.#locatedBlocks > LOCATED_BLOCKS_MAX) {
      for (const other of this.#streams.values()) other.extents = []
      this.#locatedBlocks = extent.blocks.length
    }
    stream.extents = [...stream.extents, extent].slice(-EXTENTS_PER_STREAM)
    return extent
  }

  /**
   * Prefetches what follows `block` in its queue. All queues that are being read share a third of the cache for
   * prefetching.
   */
  #readAhead(view: View, extent: Extent, block: Entry, end: number): void {
    const { cache, options } = this.#deps
    const aheadBytes = Math.min(READ_AHEAD_MAX, Math.floor(options.tierCacheBytes / (3 * this.#streams.size || 1)))
    const prefetch = ({ pack, blocks }: Extent, { where }: Entry): number => {
      const { where: lastWhere, bytes: lastBytes } = blocks.at(-1) ?? block
      const position = bodyStart(pack) + where
      const remaining = lastWhere + lastBytes - where
      // Prefetch only when less than half of the read-ahead window is cached, so that the requests are few and large.
      if (!cache.has(pack, position + Math.min(remaining - 1, aheadBytes >>> 1))) {
        cache.prefetch(pack, position, Math.min(remaining, aheadBytes), view.owner)
      }
      return remaining
    }
    if (prefetch(extent, block) > aheadBytes / 2 || extent.end >= end) return
    const stream = this.#streamOf(view)
    if (stream.prefetchedAfter === extent.end) return
    stream.prefetchedAfter = extent.end
    // A failure is ignored here. The pull that reaches the next extent repeats the read, and reports the error.
    this.#extentAt(view, extent.end)
      .then((next) => next?.blocks[0] && prefetch(next, next.blocks[0]))
      .catch(() => undefined)
  }

  /** The matches, oldest first. */
  #search(search: KeySearch): Promise<KeyPage<string>> {
    const { owner } = search
    let isLong = false
    const admitLong = (): void => {
      if (isLong) return
      if (this.#longLookups.of(owner) >= LONG_LOOKUPS_PER_OWNER) {
        throw busy(`${LONG_LOOKUPS_PER_OWNER} long lookups of ${owner} are in progress; retry later`, 'pendingRequests')
      }
      this.#longLookups.add(owner, 1)
      isLong = true
    }
    const found = this.#visit(search, admitLong)
    const release = (): void => this.#longLookups.add(owner, isLong ? -1 : 0)
    found.then(release, release)
    return found
  }

  /** Reads the candidates until enough of them match, or a limit of the work is reached. */
  async #visit(search: KeySearch, admitLong: () => void): Promise<KeyPage<string>> {
    const { cache, clock } = this.#deps
    const { owner, maxCount, after } = search
    const read: Read = (ref, position, length) => cache.read(ref, position, length, owner)
    const found: KeyPage<string>['found'][number][] = []
    /** The place up to which everything was examined. */
    let next: string | undefined
    const giveUp = (): KeyPage<string> => {
      if (next === undefined) throw tooMuch()
      return { found, next }
    }
    let candidates = 0
    let candidateBytes = 0
    let bytes = 0
    for await (const candidate of candidatesOf(search, read, this.#deps.manifest.roots)) {
      if (candidate === 'tooManyProbes') return giveUp()
      const { pack, position } = candidate
      if (++candidates > CANDIDATES_MAX || candidateBytes > CANDIDATE_BYTES_MAX) return giveUp()
      if (search.isAbandoned?.() === true) return giveUp()
      if (candidates > LONG_CANDIDATES || candidateBytes > LONG_BYTES) admitLong()
      if (candidates % CANDIDATES_PER_TURN === 0) await pace(clock, CANDIDATES_PER_TURN * CANDIDATE_UNITS, owner)
      const start = bodyStart(pack) + position
      if (!cache.has(pack, start)) candidateBytes += PAGE_BYTES
      const record = await read(pack, start, recordSize(await read(pack, start, 4), 0))
      const plainSize = plainRecordSize(record, 0)
      candidateBytes += plainSize
      if (plainSize > record.length) await pace(clock, plainSize / DECOMPRESSED_BYTES_PER_UNIT, owner)
      const end = pack.key === after?.pack && position === after.position ? after.offset : Infinity
      const matches = (await search.matches(record)).filter((match) => recordOffset(match, 0) < end)
      const isFound = matches.length > 0 && (await this.#isCurrent(read, pack, position, record))
      for (const match of isFound ? inOrderOf(search, matches) : []) {
        const cursor = cursorOf({ pack: pack.key, position, offset: recordOffset(match, 0) })
        found.push({ record: Buffer.from(match), cursor })
        bytes += match.length
        if (found.length >= maxCount || bytes >= FOUND_BYTES_MAX) return { found, next: cursor }
      }
      // A page that has only read its first record again has not advanced.
      if (end === Infinity || isFound) next = cursorOf({ pack: pack.key, position, offset: 0 })
    }
    return { found, next: undefined }
  }

  /**
   * Whether the record at `position` belongs to its queue as it is now, rather than to a deleted one of the same name.
   */
  async #isCurrent(read: Read, pack: ObjectRef, position: number, record: Buffer): Promise<boolean> {
    const row = this.#deps.tieredTopics.get(recordTopic(record, 0))
    const blocks = row === undefined ? [] : await entriesOf(read, pack, seriesOf(row, recordQueueId(record, 0)))
    return blocks.some(({ where, bytes }) => where <= position && position < where + bytes)
  }
}

const tooMuch = (): Error =>
  brokerError('BROKER_REJECTED', 'the lookup covers too much of tiered storage; give a shorter time range')

const inOrderOf = <T>({ isOldestFirst }: KeySearch, items: readonly T[]): T[] =>
  isOldestFirst ? [...items] : items.toReversed()

/** The records whose key has the hash of the search. Objects are visited in order, a few at a time. */
async function* candidatesOf(
  search: KeySearch,
  read: Read,
  roots: readonly ObjectRef[],
): AsyncGenerator<{ readonly pack: ObjectRef; readonly position: number } | 'tooManyProbes'> {
  const { hash, after } = search
  let isResumed = after === undefined
  const eligible = (refs: readonly ObjectRef[]): ObjectRef[] =>
    inOrderOf(search, refs).filter((ref) => search.mayMatch(ref))
  const expand = async (catalog: ObjectRef): Promise<ObjectRef[]> =>
    catalog.level > 1 && !(await search.isRelevant(read, catalog))
      ? []
      : eligible(await childrenWithKey(read, catalog, hash))
  const pending = eligible(roots)
  let probes = 0
  while (pending.length > 0) {
    const arePacks = pending[0]?.level === 0
    isResumed ||= pending[0]?.key === after?.pack
    if (arePacks && !isResumed) {
      pending.shift()
      continue
    }
    const count = pending.slice(0, PARALLEL_PROBES).findIndex(({ level }) => (level === 0) !== arePacks)
    const batch = pending.splice(0, count < 0 ? PARALLEL_PROBES : count)
    probes += batch.length
    if (probes > PROBES_MAX) {
      yield 'tooManyProbes'
      return
    }
    if (!arePacks) {
      pending.unshift(...(await Promise.all(batch.map(expand))).flat())
      continue
    }
    const hits = await Promise.all(batch.map(async (pack) => [pack, await positionsOfKey(read, pack, hash)] as const))
    for (const [pack, positions] of hits) {
      const last = pack.key === after?.pack ? after.position : Infinity
      const rest = positions.filter((position) => position <= last).sort((a, b) => a - b)
      for (const position of inOrderOf(search, rest)) yield { pack, position }
    }
  }
}

const readBlock = (read: Read, pack: ObjectRef, { where, bytes }: Entry): Promise<Buffer> =>
  read(pack, bodyStart(pack) + where, bytes)

/** Adds a record to the slices of a result. Adjacent records share one, which makes for fewer writes to the socket. */
function append(slices: Buffer[], record: Buffer): void {
  const last = slices.at(-1)
  if (last?.buffer === record.buffer && last.byteOffset + last.length === record.byteOffset) {
    slices[slices.length - 1] = Buffer.from(last.buffer, last.byteOffset, last.length + record.length)
  } else slices.push(record)
}
