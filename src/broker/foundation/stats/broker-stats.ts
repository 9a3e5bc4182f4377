/**
 * Send and consume statistics: totals, rates, and per-topic and per-group values over a minute, an hour and a day
 * (RocketMQ BrokerStatsManager, StatsItemSet, StoreStatsService, BrokerStats). They are not replicated and reset on
 * restart.
 */
import type { Clock } from '../../../lib/clock.ts'
import { errorCode } from '../../../lib/errors.ts'
import { countsSince, Histogram } from '../../../lib/histogram.ts'
import { SetMap } from '../../../lib/set-map.ts'
import { BUSY_CAUSES, busyCauseOf } from '../common/errors.ts'
import { topicGroupKey } from '../common/group-keys.ts'
import { type MessagesDraft, draftMessages, draftLength } from '../../../message/batch-draft.ts'
import { messagesInRecord } from '../../../message/batch-record.ts'
import { type RecordDraft, recordSize, recordStoreTimestampMs } from '../../../message/record.ts'
import { isSystemGroup } from '../../../message/topic-name.ts'
import { topicCommands } from '../metadata/topics.ts'
import { groupCommands } from '../metadata/subscription-groups.ts'
import type { Command } from '../common/ports.ts'
import type { Budget } from '../limits/ledger.ts'
import { BROKER_OWNER, type OwnerSource, ownerOf } from '../limits/owner.ts'
import type { Tasks } from '../tasks/tasks.ts'

/** The statistic names are RocketMQ's, except for the last two. */
export const StatName = {
  TOPIC_PUT_NUMS: 'TOPIC_PUT_NUMS',
  TOPIC_PUT_SIZE: 'TOPIC_PUT_SIZE',
  GROUP_GET_NUMS: 'GROUP_GET_NUMS',
  GROUP_GET_SIZE: 'GROUP_GET_SIZE',
  GROUP_GET_LATENCY: 'GROUP_GET_LATENCY',
  SNDBCK_PUT_NUMS: 'SNDBCK_PUT_NUMS',
  BROKER_PUT_NUMS: 'BROKER_PUT_NUMS',
  BROKER_GET_NUMS: 'BROKER_GET_NUMS',
  CORRUPT_NUMS: 'CORRUPT_NUMS',
  GROUP_FAILED_NUMS: 'GROUP_FAILED_NUMS',
} as const
export type StatName = (typeof StatName)[keyof typeof StatName]

export interface StatSnapshot {
  readonly sum: number
  /** Per second. */
  readonly tps: number
  /** Average value per recorded event. */
  readonly avgpt: number
}

export interface StatReport {
  readonly minute: StatSnapshot
  readonly hour: StatSnapshot
  readonly day: StatSnapshot
}

/**
 * A flat array with three numbers per sample, oldest first: the time, the sum and the number of events. Objects would
 * take three times the memory.
 */
type Samples = number[]
const SAMPLE_LENGTH = 3

interface Item {
  readonly owner: string
  sum: number
  times: number
  minute: Samples
  hour: Samples
  day: Samples
}

/** Counters since startup; `rates` derives rates from them. */
const counterNames = [
  'putMessages',
  'putRequests',
  'putBytes',
  'putFailed',
  'getFound',
  'getMissed',
  'getMessages',
] as const
export type CounterName = (typeof counterNames)[number]
type Counters = Record<CounterName, number>

interface CounterSample {
  readonly atMs: number
  readonly counters: Counters
}

/** The memory of an item with all of its samples. */
const ITEM_BYTES = 1_280
const SECOND_MS = 1_000
const MINUTE_SAMPLE_MS = 10_000
const HOUR_SAMPLE_MS = 600_000
const DAY_SAMPLE_MS = 3_600_000
const DAY_MS = 86_400_000
/** Samples kept: RocketMQ StatsItem keeps 7, 7 and 25. */
const MINUTE_SAMPLES = 7
const HOUR_SAMPLES = 7
const DAY_SAMPLES = 25
const RATE_SECONDS = [10, 60, 600] as const
/** These errors are ordinary answers, so they do not count as rejections. */
const NOT_REJECTIONS: ReadonlySet<string> = new Set([
  'BROKER_NOT_FOUND',
  'BROKER_CONSUMER_OFFLINE',
  'BROKER_NEEDS_TICKET',
])

export interface BrokerStatsDeps {
  readonly clock: Clock
  /** The key of the BROKER_* statistics. */
  readonly clusterName: string
  /**
   * An item is charged to the requester whose event creates it. If the budget has no room for an item, its events count
   * only toward the totals.
   */
  readonly budget: Budget
  /** Recorded by the layers below. */
  readonly latencies?: { readonly commit: Histogram; readonly fsync: Histogram }
  readonly tasks: Tasks
}

export class BrokerStats {
  readonly latencies: Readonly<Record<'send' | 'commit' | 'fsync' | 'read' | 'delivery', Histogram>>
  /** By error code. Some start at 0, because Prometheus cannot see the first increase of a new series. */
  readonly rejections = new Map(
    ['BROKER_NOT_LEADER', 'BROKER_DISK_FULL', 'BROKER_OUTCOME_UNKNOWN'].map((code) => [code, 0]),
  )
  /** The rejections with `BROKER_BUSY`, by cause. They are not in `rejections`. */
  readonly busyRejections = new Map(BUSY_CAUSES.map((cause) => [cause, 0]))
  readonly elections = { campaigns: 0, leaderChanges: 0 }
  #campaignTerm = 0
  #leaderTerm = 0
  /** Readings of the send latency buckets, for the last minute. */
  readonly #sendCounts: ArrayLike<number>[] = [[]]
  readonly #deps: BrokerStatsDeps
  /** By name, then by key. */
  readonly #items = new Map<string, Map<string, Item>>()
  /** The keys of the form `topic@group`. */
  readonly #keysByTopic = new SetMap()
  readonly #keysByGroup = new SetMap()
  /** Caches the items of each topic, so that the send path needs one lookup. */
  readonly #puts = new Map<string, readonly Item[]>()
  readonly #counters: Counters = zeroCounters()
  /** One sample per second, for ten minutes. */
  readonly #seconds: CounterSample[] = []
  #yesterday = { put: 0, get: 0 }
  #today = { put: 0, get: 0 }
  #day: number

  constructor(deps: BrokerStatsDeps) {
    this.#deps = deps
    const { commit = new Histogram(), fsync = new Histogram() } = deps.latencies ?? {}
    this.latencies = { send: new Histogram(), commit, fsync, read: new Histogram(), delivery: new Histogram() }
    this.#day = Math.floor(deps.clock.nowMs() / DAY_MS)
    this.#seconds.push(this.#counterSample())
    const every = (periodMs: number, work: () => void): void =>
      void deps.tasks.every({ name: 'statistics', periodMs }, work)
    every(SECOND_MS, () => this.#sampleSecond())
    every(MINUTE_SAMPLE_MS, () => this.#sample('minute', MINUTE_SAMPLES))
    every(HOUR_SAMPLE_MS, () => this.#sample('hour', HOUR_SAMPLES))
    every(DAY_SAMPLE_MS, () => this.#sample('day', DAY_SAMPLES))
  }

  get counters(): Readonly<Counters> {
    return this.#counters
  }

  /** Counts the stored messages of one send. */
  put({ topic, messages, bytes }: PutCounts, requester?: OwnerSource): void {
    this.#counters.putRequests++
    this.#counters.putMessages += messages
    this.#counters.putBytes += bytes
    const [nums, size, all] = this.#puts.get(topic) ?? this.#itemsOfPuts(topic, requester)
    count(nums, messages)
    count(size, bytes)
    count(all, messages)
  }

  /** Counts messages that the leader wrote itself, such as due or committed ones, each under its own topic. */
  delivered(messages: readonly RecordDraft[]): void {
    for (const message of messages) this.put(putCountsOf(message))
  }

  putFailed(): void {
    this.#counters.putFailed++
  }

  /** Returns the start time to pass to `finished`. */
  started(): number {
    return this.#deps.clock.monotonicMs()
  }

  finished(operation: 'send' | 'read', startedMs: number): void {
    this.latencies[operation].record(this.#deps.clock.monotonicMs() - startedMs)
  }

  /** The send latency buckets of about the last minute. */
  get recentSendCounts(): number[] {
    return countsSince(this.latencies.send.counts, this.#sendCounts[0] ?? [])
  }

  rejected(error: Error, count = 1): void {
    const code = errorCode(error) ?? 'UNKNOWN'
    if (code === 'BROKER_BUSY') {
      const cause = busyCauseOf(error)
      this.busyRejections.set(cause, (this.busyRejections.get(cause) ?? 0) + count)
    } else if (!NOT_REJECTIONS.has(code)) this.rejections.set(code, (this.rejections.get(code) ?? 0) + count)
  }

  /** Counts each term at most once. The only voter of a group becomes leader without being seen as a candidate. */
  roleChanged({
    role,
    term,
    leader,
  }: {
    readonly role: string
    readonly term: number
    readonly leader: string | null
  }): void {
    if ((role === 'candidate' || role === 'leader') && term > this.#campaignTerm) {
      this.#campaignTerm = term
      this.elections.campaigns++
    }
    if (leader !== null && term > this.#leaderTerm) {
      this.#leaderTerm = term
      this.elections.leaderChanges++
    }
  }

  /** Counts messages delivered to a consumer. `slices` hold their records. */
  got(topic: string, group: string, { count: messages, bytes, slices }: Delivered, requester?: OwnerSource): void {
    // System groups are left out of the delivery latency. Tools use them to browse old messages, which says nothing
    // about the delay of real consumers.
    if (!isSystemGroup(group)) {
      const nowMs = this.#deps.clock.nowMs()
      for (const slice of slices) {
        for (let at = 0; at < slice.length; at += recordSize(slice, at)) {
          this.latencies.delivery.record(
            Math.max(0, nowMs - recordStoreTimestampMs(slice, at)),
            messagesInRecord(slice, at),
          )
        }
      }
    }
    this.#counters.getFound++
    this.#counters.getMessages += messages
    const key = topicGroupKey(topic, group)
    this.add('GROUP_GET_NUMS', key, messages, requester)
    this.add('GROUP_GET_SIZE', key, bytes, requester)
    this.add('BROKER_GET_NUMS', this.#deps.clusterName, messages)
  }

  getMissed(): void {
    this.#counters.getMissed++
  }

  sentBack(topic: string, group: string, requester: OwnerSource): void {
    this.add('SNDBCK_PUT_NUMS', topicGroupKey(topic, group), 1, requester)
    this.failed(group, requester)
  }

  /** Counts a delivery that has become a retry or a dead letter, in whichever topic. */
  failed(group: string, requester?: OwnerSource): void {
    this.add('GROUP_FAILED_NUMS', topicGroupKey('', group), 1, requester)
  }

  add(name: StatName, key: string, value: number, requester?: OwnerSource): void {
    count(this.#item(name, key, requester), value)
  }

  #itemsOfPuts(topic: string, requester?: OwnerSource): readonly (Item | undefined)[] {
    const own = [this.#item('TOPIC_PUT_NUMS', topic, requester), this.#item('TOPIC_PUT_SIZE', topic, requester)]
    const items = [...own, this.#item('BROKER_PUT_NUMS', this.#deps.clusterName)]
    if (items.every((item) => item !== undefined)) this.#puts.set(topic, items)
    return items
  }

  /** Returns undefined if the budget has no room for a new item. */
  #item(name: StatName, key: string, requester?: OwnerSource): Item | undefined {
    const items = this.#items.getOrInsertComputed(name, () => new Map())
    let item = items.get(key)
    if (item === undefined) {
      const owner = requester === undefined ? BROKER_OWNER : ownerOf(requester)
      if (!this.#deps.budget.fits(owner, ITEM_BYTES)) return undefined
      // An initial zero sample lets a new item report values before the first sampling.
      const start = [this.#deps.clock.monotonicMs(), 0, 0]
      item = { owner, sum: 0, times: 0, minute: start, hour: start, day: start }
      items.set(key, item)
      this.#index('add', key)
      this.#deps.budget.charge(owner, ITEM_BYTES)
    }
    return item
  }

  /** Returns undefined if nothing was recorded for the name and key. */
  report(name: string, key: string): StatReport | undefined {
    const item = this.#items.get(name)?.get(key)
    if (item === undefined) return undefined
    return {
      minute: this.#snapshot(item, 'minute'),
      hour: this.#snapshot(item, 'hour'),
      day: this.#snapshot(item, 'day'),
    }
  }

  /** Totals by key since startup, or since the topic was created. */
  sums(name: StatName): (readonly [key: string, sum: number])[] {
    return Array.from(this.#items.get(name) ?? [], ([key, { sum }]) => [key, sum] as const)
  }

  /** The rate per second over the last minute. */
  tps(name: StatName, key: string): number {
    return this.report(name, key)?.minute.tps ?? 0
  }

  /** Drops the statistics of a deleted topic or group on every node, which frees capacity for new items. */
  applied(command: Command): void {
    const { name: topic } = topicCommands.delete.argsOf(command) ?? {}
    if (topic !== undefined) {
      this.#puts.delete(topic)
      this.#forget([topic, ...this.#keysByTopic.get(topic)])
    }
    const { name: group } = groupCommands.delete.argsOf(command) ?? {}
    if (group !== undefined) this.#forget(this.#keysByGroup.get(group))
  }

  /** A counter's rate per second over the last 10, 60 and 600 seconds. */
  rates(name: CounterName): number[] {
    const nowMs = this.#deps.clock.monotonicMs()
    return RATE_SECONDS.map((seconds) => {
      const index = Math.max(0, this.#seconds.length - 1 - seconds)
      const from = this.#seconds[index]
      if (from === undefined || nowMs <= from.atMs) return 0
      return ((this.#counters[name] - from.counters[name]) * 1_000) / (nowMs - from.atMs)
    })
  }

  /** Messages stored and consumed up to the last two midnights (UTC) and now. */
  get days(): { readonly yesterdayMorning: Totals; readonly todayMorning: Totals; readonly now: Totals } {
    return { yesterdayMorning: this.#yesterday, todayMorning: this.#today, now: this.#totals() }
  }

  #forget(keys: readonly string[]): void {
    for (const key of keys) {
      this.#index('delete', key)
      for (const items of this.#items.values()) {
        const item = items.get(key)
        if (item !== undefined && items.delete(key)) this.#deps.budget.release(item.owner, ITEM_BYTES)
      }
    }
  }

  #index(change: 'add' | 'delete', key: string): void {
    const [topic = '', group] = key.split('@')
    if (group === undefined) return
    this.#keysByTopic[change](topic, key)
    this.#keysByGroup[change](group, key)
  }

  #totals(): Totals {
    return { put: this.#counters.putMessages, get: this.#counters.getMessages }
  }

  #counterSample(): CounterSample {
    return { atMs: this.#deps.clock.monotonicMs(), counters: { ...this.#counters } }
  }

  #sampleSecond(): void {
    this.#seconds.push(this.#counterSample())
    if (this.#seconds.length > 601) this.#seconds.shift()
    const day = Math.floor(this.#deps.clock.nowMs() / DAY_MS)
    if (day <= this.#day) return
    this.#day = day
    this.#yesterday = this.#today
    this.#today = this.#totals()
  }

  #sample(window: 'minute' | 'hour' | 'day', keep: number): void {
    if (window === 'minute' && this.#sendCounts.push(this.latencies.send.counts.slice()) > keep) {
      this.#sendCounts.shift()
    }
    const nowMs = this.#deps.clock.monotonicMs()
    for (const items of this.#items.values()) {
      for (const item of items.values()) {
        item[window] = item[window].slice((1 - keep) * SAMPLE_LENGTH).concat(nowMs, item.sum, item.times)
      }
    }
  }

  #snapshot(item: Item, window: 'minute' | 'hour' | 'day'): StatSnapshot {
    const [firstMs = 0, firstSum = 0, firstTimes = 0] = item[window]
    const sum = item.sum - firstSum
    const times = item.times - firstTimes
    const elapsedMs = this.#deps.clock.monotonicMs() - firstMs
    return { sum, tps: elapsedMs <= 0 ? 0 : (sum * 1_000) / elapsedMs, avgpt: times === 0 ? 0 : sum / times }
  }
}

interface Delivered {
  readonly count: number
  readonly bytes: number
  readonly slices: readonly Buffer[]
}

export interface Totals {
  readonly put: number
  readonly get: number
}

function zeroCounters(): Counters {
  return { putMessages: 0, putRequests: 0, putBytes: 0, putFailed: 0, getFound: 0, getMissed: 0, getMessages: 0 }
}

function count(item: Item | undefined, value: number): void {
  if (item === undefined) return
  item.sum += value
  item.times++
}

/** The messages of one send, which are all of one topic. */
export interface PutCounts {
  readonly topic: string
  readonly messages: number
  /** Their size in the log. */
  readonly bytes: number
}

/** Call it before proposing, so that the completion callback does not keep the draft in memory. */
export function putCountsOf(draft: MessagesDraft): PutCounts {
  return { topic: draft.topic, messages: draftMessages(draft), bytes: draftLength(draft) }
}
