/**
 * The recent rates and lags of all topics and consumer groups. Every node derives them from its own replica and keeps
 * them in memory, so a new leader has the history from before its election.
 */
import { errorCode } from '../../../lib/errors.ts'
import { workMeter } from '../../../lib/pacing.ts'
import { LiteAttribute } from '../../../domain/topic-flags.ts'
import { sumOf } from '../../foundation/common/budgets.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import type { GroupQueue } from '../../foundation/metadata/consumer-offsets.ts'
import { type Backlog, type ConsumerProgress, NO_GROUP } from '../../foundation/progress/consumer-progress.ts'
import { messagesIn, storedIn } from '../admin/group-lags.ts'
import { oldestMsOf } from '../metrics/consumer-lag.ts'

const HISTORY_MS = 15 * 60_000
const PERIOD_MS = 10_000
/** A large cluster is sampled less often, which bounds both the share of the CPU and the number of samples. */
const PERIOD_PER_SERIES_MS = 2
const PERIOD_PER_QUEUE_MS = 0.25
const SERIES_MAX = 100_000
const RATE_WINDOW_MS = 30_000
/** Long enough for the commits of a slow consumer to even out. */
const TREND_WINDOW_MS = 120_000

/** NaN is unknown. `oldestMs` is Infinity without a lag. */
interface Sample {
  readonly stored: number
  readonly lag: number
  readonly oldestMs: number
}

interface Round {
  readonly id: number
  readonly monotonicMs: number
  readonly nowMs: number
  readonly isLeader: boolean
}

/** A group's position in a queue in which it has a lag. */
interface Motion {
  readonly next: number
  /** For how long it has been there. Time without a leader does not count. */
  readonly stillMs: number
  /** Its oldest unconsumed message, and for how long that has been the oldest while the group had consumers. */
  readonly first: number
  readonly firstStillMs: number
  /** The monotonic time of the round that last found it further on. */
  readonly advancedMs: number | undefined
}

const STRIDE = 4

/**
 * The samples of a topic, or of one consumer group in it. A sample that equals the previous one is not stored, so an
 * idle series has only one.
 */
class Series {
  /** The round and the fields of each sample. Objects would take three times the memory. */
  #values: number[] = []
  lastRound = 0
  /** Identifies the first unconsumed message of each queue. Their store times are read again only when this changes. */
  firsts = ''
  /** By queueId. */
  motions: ReadonlyMap<number, Motion> | undefined

  add(round: number, sample: Sample, firstRound: number): void {
    this.lastRound = round
    const { stored, lag, oldestMs } = sample
    const values = this.#values
    const isSame = [stored, lag, oldestMs].every((value, at) => Object.is(value, values.at(at + 1 - STRIDE)))
    let from = 0
    while ((values[from + STRIDE] ?? Infinity) <= firstRound) from += STRIDE
    if (from > 0 || !isSame) this.#values = values.slice(from).concat(isSame ? [] : [round, stored, lag, oldestMs])
  }

  /** Undefined before the first sample. */
  at(round: number): Sample | undefined {
    const values = this.#values
    let at = values.length - STRIDE
    while ((values[at] ?? 0) > round) at -= STRIDE
    if (at < 0) return undefined
    return { stored: values[at + 1] ?? NaN, lag: values[at + 2] ?? NaN, oldestMs: values[at + 3] ?? NaN }
  }
}

const known = (value: number): number | undefined => (Number.isNaN(value) ? undefined : value)

export class TrafficHistory {
  readonly #deps: Foundation
  /** By topic, then by group. The series of `NO_GROUP` has all retained messages as its lag. */
  readonly #series = new Map<string, Map<string, Series>>()
  /** The completed rounds of sampling, oldest first. */
  readonly #rounds: Round[] = []
  #size = 0
  #lastId = 0
  #periodMs = PERIOD_MS

  constructor(deps: Foundation) {
    this.#deps = deps
    // A node without a leader does not know how far its replica is behind.
    const isDue = (): boolean => deps.leadership.view.leader !== null
    deps.tasks.every({ name: 'traffic-history', periodMs: () => this.#periodMs, isDue }, () => this.#sample())
  }

  /** A topic of the same name starts a new history. */
  topicDeleted(topic: string): void {
    this.#size -= this.#series.get(topic)?.size ?? 0
    this.#series.delete(topic)
  }

  /** The sums over `topics`. Rounds from before the group began to read any of them are left out. */
  async history(topics: readonly string[], group = NO_GROUP) {
    const { clock } = this.#deps
    const spend = workMeter(clock)
    const hasSeries = topics.some((topic) => this.#series.get(topic)?.has(group) === true)
    const points = []
    let before: Round | undefined
    for (const round of this.#rounds.slice()) {
      const sum = { inPerSecond: 0, outPerSecond: 0, lag: 0, oldestMs: Infinity }
      let isRecorded = false
      for (const topic of topics) {
        const byGroup = this.#series.get(topic)
        const series = byGroup?.get(group)
        const sample = series?.at(round.id)
        // The group has never read this topic here, so it may have all of its messages left. The lag is unknown unless
        // the topic is empty.
        if (series === undefined && byGroup?.get(NO_GROUP)?.at(round.id)?.lag !== 0) {
          sum.lag = NaN
          sum.oldestMs = NaN
        }
        if (series !== undefined && sample !== undefined) {
          const rates = ratesOf(series, before, round)
          isRecorded = true
          sum.inPerSecond += rates.stored
          sum.outPerSecond += rates.consumed
          sum.lag += sample.lag
          sum.oldestMs = Math.min(sum.oldestMs, sample.oldestMs)
        }
        await spend(2)
      }
      before = round
      if (!isRecorded && hasSeries) continue
      const consumption = {
        outPerSecond: known(sum.outPerSecond),
        lag: known(sum.lag),
        lagAgeMs: known(Math.max(0, round.nowMs - sum.oldestMs)),
      }
      const agoMs = clock.monotonicMs() - round.monotonicMs
      points.push({ agoMs, inPerSecond: known(sum.inPerSecond), ...(group !== NO_GROUP && consumption) })
    }
    return { periodMs: this.#periodMs, points }
  }

  /** The recent rates of a topic. Its groups' rates are added up. */
  async rates(topic: string, spend: ReturnType<typeof workMeter>) {
    const last = this.#rounds.at(-1)
    const byGroup = this.#series.get(topic)
    const own = byGroup?.get(NO_GROUP)
    if (last === undefined || byGroup === undefined || own === undefined) return {}
    const earlier = this.#rounds.slice(0, -1)
    const isRecent = (round: Round): boolean =>
      round === earlier.at(-1) || last.monotonicMs - round.monotonicMs < RATE_WINDOW_MS + PERIOD_MS / 2
    const window = earlier.filter(isRecent)
    const since = (series: Series) => window.find(({ id }) => series.at(id) !== undefined)
    let consumed = since(own) === undefined ? NaN : 0
    for (const [group, series] of byGroup) {
      const first = since(series)
      if (group !== NO_GROUP && first !== undefined) consumed += ratesOf(series, first, last).consumed
      await spend()
    }
    return { inPerSecond: known(ratesOf(own, since(own), last).stored), outPerSecond: known(consumed) }
  }

  /**
   * The rates at which messages of `topics` have lately arrived and been consumed. Undefined until there are two rounds
   * in the same role, or with `isLeaderOnly` as the leader.
   */
  trend(topics: readonly string[], group: string, isLeaderOnly: boolean) {
    const all = topics.flatMap((topic) => this.#series.get(topic)?.get(group) ?? [])
    const sum = { stored: 0, consumed: 0, windowMs: 0 }
    for (let at = this.#rounds.length - 1; sum.windowMs < TREND_WINDOW_MS; at--) {
      const from = this.#rounds[at - 1]
      const to = this.#rounds[at]
      if (from === undefined || to === undefined || (isLeaderOnly && !from.isLeader)) break
      const rates = all.map((series) => ratesOf(series, from, to)).filter(({ consumed }) => !Number.isNaN(consumed))
      if (rates.length === 0) continue
      const ms = to.monotonicMs - from.monotonicMs
      sum.windowMs += ms
      // Whole messages, so that equal rates stay equal.
      sum.stored += Math.round((sumOf(rates, ({ stored }) => stored) * ms) / 1_000)
      sum.consumed += Math.round((sumOf(rates, ({ consumed }) => consumed) * ms) / 1_000)
    }
    const { stored, consumed, windowMs } = sum
    if (windowMs === 0) return undefined
    return { inPerSecond: (1_000 * stored) / windowMs, outPerSecond: (1_000 * consumed) / windowMs, windowMs }
  }

  /**
   * For a queue with a lag: how long the group has been at `next` and at `first`, also under other leaders, and when it
   * moved.
   */
  motionOf({ topic, group, queueId }: GroupQueue, next: number, first: number) {
    const before = this.#series.get(topic)?.get(group)?.motions?.get(queueId)
    const nowMs = this.#deps.clock.monotonicMs()
    const { stillMs, firstStillMs, advancedMs } = moved(before, { next, first }, 0, nowMs)
    return { stillMs, firstStillMs, advancedAgoMs: advancedMs && nowMs - advancedMs }
  }

  async #sample(): Promise<void> {
    const { topics, progress, leadership, clock } = this.#deps
    const monotonicMs = clock.monotonicMs()
    const nowMs = clock.nowMs()
    const round: Round = { id: ++this.#lastId, monotonicMs, nowMs, isLeader: leadership.isReady }
    const spend = workMeter(clock)
    const readersOf = progress.allReaders()
    while ((this.#rounds[0]?.monotonicMs ?? Infinity) < monotonicMs - HISTORY_MS) this.#rounds.shift()
    let queues = 0
    for (const { topicName: topic } of Array.from(topics.all())) {
      queues += await this.#record(round, topic, NO_GROUP, spend)
      for (const group of readersOf(topic)) {
        for (const name of [topic, ...progress.retryTopicsOf({ topic, group })]) {
          queues += await this.#record(round, name, group, spend)
        }
      }
    }
    for (const [topic, byGroup] of this.#series) {
      for (const [group, { lastRound }] of byGroup) if (lastRound !== round.id && byGroup.delete(group)) this.#size--
      if (byGroup.size === 0) this.#series.delete(topic)
      await spend(byGroup.size / 10)
    }
    this.#rounds.push(round)
    this.#periodMs = Math.max(PERIOD_MS, this.#size * PERIOD_PER_SERIES_MS, queues * PERIOD_PER_QUEUE_MS)
  }

  /** Returns the number of queues that it has examined. */
  async #record(round: Round, topic: string, group: string, spend: ReturnType<typeof workMeter>): Promise<number> {
    await spend(5)
    const byGroup = this.#series.get(topic) ?? new Map<string, Series>()
    let series = byGroup.get(group)
    if (series === undefined) {
      if (this.#size >= SERIES_MAX) return 0
      this.#size++
      series = new Series()
      byGroup.set(group, series)
      this.#series.set(topic, byGroup)
    }
    if (series.lastRound === round.id) return 0
    const stored = storedIn(this.#deps, topic)
    const spans = this.#deps.progress.spans(topic)
    let lag = messagesIn(this.#deps.store, topic, spans)
    let oldestMs = Infinity
    let motions: Series['motions']
    if (group !== NO_GROUP && lag > 0) {
      const backlog = await this.#backlogOf(round, topic, group, spans)
      lag = backlog?.messages ?? NaN
      if (backlog !== undefined && lag > 0) motions = this.#motionsIn(round, topic, backlog, series)
      if (lag !== 0) oldestMs = backlog === undefined ? NaN : await this.#oldestMs(round, topic, backlog, series)
    }
    series.motions = motions
    series.add(round.id, { stored, lag, oldestMs }, this.#rounds[0]?.id ?? round.id)
    await spend(2 * spans.length)
    return spans.length
  }

  #motionsIn({ monotonicMs }: Round, topic: string, { group, spans }: Backlog, series: Series): Series['motions'] {
    // Whole milliseconds, or a sum of periods could fall short of a limit by a rounding error.
    const sinceMs = Math.round(monotonicMs - (this.#rounds.at(-1)?.monotonicMs ?? monotonicMs))
    const elapsedMs = Math.min(2 * this.#periodMs, sinceMs)
    const { progress, clients } = this.#deps
    const isAttended = clients.consumerGroup(group) !== undefined || (progress.consumersOf(group)?.length ?? 0) > 0
    return new Map(
      spans.map(({ queueId, min: first }): [number, Motion] => {
        const next = progress.nextOf({ topic, group, queueId }, 'replicated')
        const motion = moved(series.motions?.get(queueId), { next, first }, elapsedMs, monotonicMs)
        return [queueId, isAttended ? motion : { ...motion, firstStillMs: 0 }]
      }),
    )
  }

  /** A follower knows neither the filters of the connected consumers nor the lag of a lite group. */
  async #backlogOf({ isLeader }: Round, topic: string, group: string, spans: Spans): Promise<Backlog | undefined> {
    const { progress, groups } = this.#deps
    if (isLeader) return progress.lagOf({ topic, group })
    if (groups.get(group)?.attributes[LiteAttribute.bindTopic] !== undefined) return undefined
    for await (const backlog of progress.backlogs(topic, { basis: 'replicated', groups: [group], spans })) {
      return backlog
    }
    return { group, messages: 0, spans: [], isLocated: true }
  }

  async #oldestMs({ id, isLeader }: Round, topic: string, backlog: Backlog, series: Series): Promise<number> {
    const { store } = this.#deps
    const firsts = backlog.spans.map(({ queueId, min }) => `${queueId}:${min}`).join()
    const previous = series.firsts === firsts ? series.at(id)?.oldestMs : undefined
    if (!backlog.isLocated) return NaN
    if (previous !== undefined && Number.isFinite(previous)) return previous
    // The time of a tiered message needs a request to the object store, which only the leader makes.
    if (!isLeader && backlog.spans.some(({ queueId, min }) => min < store.localMin(topic, queueId))) return NaN
    series.firsts = firsts
    try {
      return (await oldestMsOf(store, topic, backlog)) ?? NaN
    } catch (error) {
      // Ignore a message that cannot be read. The reads of consumers report it.
      if (errorCode(error) === undefined || errorCode(error) === 'RMQ_ASSERTION') throw error
      return NaN
    }
  }
}

function moved(
  before: Motion | undefined,
  at: Pick<Motion, 'next' | 'first'>,
  elapsedMs: number,
  nowMs: number,
): Motion {
  const { next, first } = at
  const hasAdvanced = before !== undefined && (next > before.next || first > before.first)
  return {
    ...at,
    stillMs: before?.next === next ? before.stillMs + elapsedMs : 0,
    firstStillMs: before?.first === first ? before.firstStillMs + elapsedMs : 0,
    advancedMs: hasAdvanced ? nowMs : before?.next === next ? before.advancedMs : undefined,
  }
}

type Spans = ReturnType<ConsumerProgress['spans']>

/**
 * Messages stored and consumed per second between two rounds. The consumption is unknown if this node's role has
 * changed in between, because a leader and a follower count the lag differently.
 */
function ratesOf(series: Series, from: Round | undefined, to: Round): { stored: number; consumed: number } {
  const first = from && series.at(from.id)
  const last = series.at(to.id)
  if (from === undefined || first === undefined || last === undefined) return { stored: NaN, consumed: NaN }
  const perSecond = (messages: number): number => Math.max(0, (1_000 * messages) / (to.monotonicMs - from.monotonicMs))
  const stored = last.stored - first.stored
  const consumed = from.isLeader === to.isLeader ? stored - (last.lag - first.lag) : NaN
  return { stored: perSecond(stored), consumed: perSecond(consumed) }
}
