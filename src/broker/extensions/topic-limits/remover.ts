/** Raises floors on the leader: for the limits that discard messages, and for purges. */
import type { Cause } from '../../../domain/contracts/retention.ts'
import type { Alarm } from '../../../lib/alarm.ts'
import { collectPaced, workMeter } from '../../../lib/pacing.ts'
import { CLOCK_SKEW_MS, type MessageStore } from '../../../store/index.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { limitsOf } from '../../foundation/metadata/topic-limits.ts'
import type { TopicConfig } from '../../foundation/metadata/topics.ts'
import type { RetentionService } from '../../foundation/maintenance/retention-service.ts'
import type { LimitBase, Tail } from './contents.ts'
import type { Span } from '../../foundation/progress/subscription-matches.ts'
import type { Scope } from '../../foundation/common/scopes.ts'
import type { Unconsumed } from './deletions.ts'
import { floorCommands, type Raise } from './floors.ts'
import { READ_UNITS } from '../../foundation/progress/consumer-progress.ts'
import { countUnconsumed, protectedGroups } from './unconsumed.ts'
import type { Task } from '../../foundation/tasks/task.ts'
import type { InTerm } from '../../foundation/tasks/terms.ts'

export interface RemoverDeps extends LimitBase {
  /** Its time does not follow a wall clock that jumps ahead. */
  readonly retention: RetentionService
}

interface Schedule {
  readonly topic: TopicConfig
  /** When the topic is examined next, in monotonic time. */
  dueMs: number
  /** Whether the topic has a size limit, and has grown since it was last examined. */
  isGrown: boolean
}

/** Spans that start at the minimum of their queue, or at the end of the same queue's span in an earlier step. */
type Step = readonly [Cause, readonly Span[]]

const PERIOD_MS = 1_000
/**
 * Every topic is examined at least this often, because copies from other groups and changed options can make messages
 * expire sooner than was planned.
 */
const PERIOD_MAX_MS = 60_000
/** Messages may outlive their maximum age by this fraction of it, so that a long age needs few entries. */
const AGE_SLACK = 1 / 100
/**
 * After a pass, the remover pauses this long per queue that it has examined: 5 s for 10,000 queues. That bounds the
 * time and the log space that limits take.
 */
const PAUSE_PER_QUEUE_MS = 0.5
/** The topics, queues and counts in one entry, unless a single topic has more. */
const ROWS_PER_ENTRY = 2_000
const PURGE_ATTEMPTS = 5

export class Remover {
  readonly arrivalScope: Scope
  readonly #deps: InTerm<RemoverDeps>
  readonly #task: Task
  readonly #alarm: Alarm
  #schedules = new Map<string, Schedule>()
  /**
   * The version of the topics from which `#schedules` was built, and the time at which it is rebuilt even without a
   * change.
   */
  #listed = { version: -1, untilMs: 0 }
  #nextPassMs = 0

  constructor(deps: InTerm<RemoverDeps>) {
    this.#deps = deps
    this.arrivalScope = deps.floors.scopeOf('discards')
    this.#task = deps.tasks.define({ name: 'topic-limits' })
    this.#alarm = deps.term.alarm(() => void this.#run())
    this.#arm()
  }

  applied(): void {
    if (this.#deps.topics.version.counter !== this.#listed.version) this.#arm()
  }

  arrived(topic: string): void {
    const schedule = this.#schedules.get(topic)
    if (schedule === undefined || schedule.isGrown || discardedAbove(schedule.topic) === undefined) return
    schedule.isGrown = true
    if (!this.#task.isRunning()) this.#alarm.fireBy(this.#nextPassMs)
  }

  /**
   * Removes the spans that `select` returns, and resolves with them and their entry. Rejects like `Proposals.command`.
   */
  async purge(
    topic: string,
    select: () => Promise<readonly Span[]>,
  ): Promise<{ spans: readonly Span[]; raise?: Raise }> {
    const { floors } = this.#deps
    for (let attempt = 0; attempt < PURGE_ATTEMPTS; attempt++) {
      await this.#open([topic])
      const version = floors.versionOf(topic)
      const spans = await select()
      const raise = await this.#raiseOf(topic, version, [['purge', spans]])
      if (raise === undefined) return { spans: [] }
      if ((await this.#propose([raise]))[0] === true) return { spans, raise }
    }
    throw brokerError('BROKER_BUSY', `topic ${topic} kept changing during the purge; repeat it`)
  }

  /** Counts deleted messages that no floor covers. Rejects like `Proposals.command`. */
  async count(cause: Cause, unconsumed: Unconsumed): Promise<void> {
    let left = [...new Set(unconsumed.map(([topic]) => topic))]
    await this.#open(left)
    for (let attempt = 0; attempt < PURGE_ATTEMPTS && left.length > 0; attempt++) {
      const results = await this.#propose(
        left.map((topic) => ({
          topic,
          version: this.#deps.floors.versionOf(topic) ?? 0,
          floors: [],
          counts: [[cause, unconsumed.filter(([one]) => one === topic)]],
        })),
      )
      left = left.filter((_topic, at) => results[at] !== true)
    }
  }

  /** The messages of `spans` that were stored before a time. */
  async before(topic: string, spans: readonly Span[], timestampMs: number): Promise<Span[]> {
    const { store, contents, clock } = this.#deps
    const spend = workMeter(clock)
    const found: Span[] = []
    for (const { queueId, min, max } of spans) {
      await spend(READ_UNITS)
      const firstMs = (await contents.timeAt(topic, queueId, min)) ?? -Infinity
      // A timestamp in the future is not trusted. The search below finds out when such a message was really stored.
      if (firstMs >= timestampMs && firstMs <= clock.nowMs() + CLOCK_SKEW_MS) continue
      const end = Math.min(max, await store.queueOffsetByTime(topic, queueId, timestampMs, 'lower'))
      if (end > min) found.push({ queueId, min, max: end })
      await spend(10 * READ_UNITS)
    }
    return found
  }

  /** A group without such limits has no timer. */
  #arm(): void {
    const { floors, topics, retentionPolicy } = this.#deps
    if (this.#task.isRunning() || (!floors.anyTopic('discards') && !retentionPolicy.hasDefaultAges)) return
    let dueMs = topics.version.counter === this.#listed.version ? this.#listed.untilMs : 0
    if (dueMs > 0) for (const one of this.#schedules.values()) dueMs = Math.min(dueMs, one.isGrown ? 0 : one.dueMs)
    this.#alarm.fireBy(Math.max(dueMs, this.#nextPassMs))
  }

  async #run(): Promise<void> {
    const { clock, contents, floors } = this.#deps
    let queues = 0
    await this.#task.attempt(async () => {
      await this.#list()
      const nowMs = clock.monotonicMs()
      const isDue = (one: Schedule): Schedule | undefined => (one.isGrown || one.dueMs <= nowMs ? one : undefined)
      const due = await collectPaced(clock, this.#schedules.values(), isDue, 0.1)
      await this.#open(due.flatMap(({ topic: { topicName } }) => (contents.hasQueues(topicName) ? topicName : [])))
      const spend = workMeter(clock)
      let planned: { raise: Raise; done: () => void }[] = []
      let rows = 0
      for (const [at, schedule] of due.entries()) {
        if (!this.#task.isActive) return
        const { topicName: topic } = schedule.topic
        // The topic stays due until its floors are applied.
        Object.assign(schedule, { dueMs: 0, isGrown: false })
        await this.#attempt(topic, async () => {
          const version = floors.versionOf(topic)
          const spans = contents.spans(topic)
          queues += spans.length
          const { steps, delayMs } = await this.#examine(schedule.topic, spans)
          const raise = await this.#raiseOf(topic, version, steps)
          const done = (): void => {
            schedule.dueMs = clock.monotonicMs() + delayMs
          }
          if (raise === undefined) done()
          else planned.push({ raise, done })
          rows += raise === undefined ? 0 : raise.counts.reduce((sum, [, all]) => sum + all.length, raise.floors.length)
          await spend(READ_UNITS + spans.length)
        })
        if (rows < ROWS_PER_ENTRY && at < due.length - 1) continue
        const results = await this.#propose(planned.map(({ raise }) => raise))
        for (const [n, { done }] of planned.entries()) if (results[n] === true) done()
        planned = []
        rows = 0
      }
    })
    this.#nextPassMs = clock.monotonicMs() + Math.max(PERIOD_MS, queues * PAUSE_PER_QUEUE_MS)
    this.#arm()
  }

  /** The next pass repeats what has failed. */
  async #attempt(topic: string, work: () => Promise<void>): Promise<void> {
    try {
      await work()
    } catch (error) {
      this.#task.skipped(topic, error)
    }
  }

  async #list(): Promise<void> {
    const { topics, floors, retentionPolicy, clock } = this.#deps
    const { counter: version } = topics.version
    if (version === this.#listed.version && clock.monotonicMs() < this.#listed.untilMs) return
    this.#listed = { version, untilMs: clock.monotonicMs() + PERIOD_MAX_MS }
    const candidates = retentionPolicy.hasDefaultAges
      ? topics.all()
      : floors.topicsThat('discards').flatMap((name) => topics.get(name) ?? [])
    const schedules = await collectPaced(clock, candidates, (topic) => {
      if (!limitsOf(topic).discards && this.#maxAgeMs(topic) === Infinity) return undefined
      const known = this.#schedules.get(topic.topicName)
      return [topic.topicName, known?.topic === topic ? known : { topic, dueMs: 0, isGrown: false }] as const
    })
    this.#schedules = new Map(schedules)
  }

  /**
   * The age at which this class removes the topic's messages. Without a limit of its own, the log's retention does
   * that, unless tiered storage or compaction keeps the topic beyond the log.
   */
  #maxAgeMs(topic: TopicConfig): number {
    const { retentionPolicy } = this.#deps
    return limitsOf(topic).maxAgeMs ?? (retentionPolicy.keeperOf(topic) ? retentionPolicy.maxAgeMs(topic) : Infinity)
  }

  /** What the limits remove now, and how soon more may expire. */
  async #examine(topic: TopicConfig, spans: readonly Tail[]): Promise<{ steps: Step[]; delayMs: number }> {
    const { contents, retention, topics } = this.#deps
    const { topicName: name } = topic
    const maxAgeMs = this.#maxAgeMs(topic)
    const maxBytes = discardedAbove(topic)
    const steps: Step[] = []
    let left = spans
    let delayMs = PERIOD_MAX_MS
    if (maxAgeMs < Infinity) {
      const expired = await this.#expired(topic, spans, retention.nowMs() - maxAgeMs)
      const ends = new Map(expired.map(({ queueId, max }) => [queueId, max]))
      steps.push(['age', expired])
      left = spans.map((span) => ({ ...span, min: ends.get(span.queueId) ?? span.min }))
      const ageMs = retention.nowMs() - ((await contents.oldestMs(name, left)) ?? Infinity)
      delayMs = Math.min(delayMs, Math.max(maxAgeMs * AGE_SLACK, maxAgeMs - Math.max(0, ageMs)))
    }
    if (maxBytes !== undefined) steps.push(['bytes', await contents.excessOf(name, left, maxBytes)])
    // A limit that has been lifted meanwhile must not remove anything.
    return { steps: topics.get(name) === topic ? steps : [], delayMs }
  }

  async #expired(topic: TopicConfig, spans: readonly Span[], cutoffMs: number): Promise<Span[]> {
    const { store, progress, retention } = this.#deps
    const { topicName: name } = topic
    const { agePolicy, maxAgeMs, rejects } = limitsOf(topic)
    const isProtected = agePolicy === 'reject' || (maxAgeMs === undefined && (rejects || retention.hasBuiltInAge))
    const unconsumed = isProtected
      ? await progress.slowest(name, { basis: 'reported', spans, groups: protectedGroups(progress, topic) })
      : undefined
    const ends = new Map(unconsumed?.spans.map(({ queueId, min }) => [queueId, min]))
    const step = unsettledStep(store, retention.nowMs(), cutoffMs)
    const candidates: Span[] = []
    for (const { queueId, min, max: end } of spans) {
      let max = ends.get(queueId) ?? end
      if (step !== undefined) {
        max = await store.queueOffsetAt(name, queueId, step.offset, {
          min: store.olderPart(name, queueId, min).end,
          max,
        })
      }
      if (min < max) candidates.push({ queueId, min, max })
    }
    return this.before(name, candidates, cutoffMs)
  }

  /** Undefined if the steps remove nothing. `version` must have been read before they were planned. */
  async #raiseOf(topic: string, version: number | undefined, steps: readonly Step[]): Promise<Raise | undefined> {
    const floors = new Map<number, number>()
    const counts: Raise['counts'][number][] = []
    for (const [cause, all] of steps) {
      const spans = all.filter(({ min, max }) => min < max)
      for (const { queueId, max } of spans) floors.set(queueId, max)
      if (spans.length > 0) counts.push([cause, await countUnconsumed(this.#deps, topic, spans)])
    }
    // No row has version 0, so the command is refused for a topic without a row, and is planned again.
    return floors.size === 0 ? undefined : { topic, version: version ?? 0, floors: [...floors], counts }
  }

  async #open(topics: readonly string[]): Promise<void> {
    const { floors, proposals } = this.#deps
    const missing = topics.filter((topic) => floors.versionOf(topic) === undefined)
    while (missing.length > 0) await proposals.command(floorCommands.open(missing.splice(0, ROWS_PER_ENTRY)))
  }

  async #propose(raises: readonly Raise[]): Promise<readonly unknown[]> {
    return raises.length === 0 ? [] : await this.#deps.proposals.command(floorCommands.raise(raises))
  }
}

/**
 * Finds a backward step of the clock after which no message may expire yet. Messages that were stored after the clock
 * was set back look older than they are. They cannot be older than the last entry before the step, so they expire only
 * once that entry has.
 */
export function unsettledStep(
  { clockSteps }: MessageStore,
  nowMs: number,
  cutoffMs: number,
): MessageStore['clockSteps'][number] | undefined {
  return clockSteps.find(({ fromMs, toMs }) => toMs < cutoffMs && fromMs >= cutoffMs && fromMs <= nowMs + CLOCK_SKEW_MS)
}

function discardedAbove(topic: TopicConfig): number | undefined {
  const { maxBytes, bytesPolicy } = limitsOf(topic)
  return bytesPolicy === 'discard' ? maxBytes : undefined
}
