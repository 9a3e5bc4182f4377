/** Takes a mirror through the phases of a promotion. Each phase follows from the mirror's row, so the next leader continues it. */
import { errorCode } from '../../../lib/errors.ts'
import type { Log } from '../../../lib/log.ts'
import type { MirrorProblem, MirrorProgress } from '../../../lib/mirrors.ts'
import { popRetryTopics } from '../../../message/pop-retries.ts'
import { draftFrom, realDestination } from '../../../message/real-destination.ts'
import { isRetryTopic, retryTopic } from '../../../message/topic-name.ts'
import type { OffsetCommits } from '../../messaging/consume/offset-commits.ts'
import type { PullResets } from '../../messaging/consume/pull-resets.ts'
import type { LongPolls } from '../../messaging/delivery/long-polls.ts'
import { BROKER_OWNER } from '../../foundation/limits/owner.ts'
import { type ConsumerOffsets, offsetCommands } from '../../foundation/metadata/consumer-offsets.ts'
import { keyParts } from '../../foundation/metadata/table-rows.ts'
import { clampQueueCount, type TopicConfig, type Topics } from '../../foundation/metadata/topics.ts'
import { busy } from '../../foundation/replication/proposal-outcomes.ts'
import type { OffsetSync } from './offset-sync.ts'
import { mirrorOperations } from './operations.ts'
import { concerns, type Handover, isDestinedFor, raftmqHandover } from './pending.ts'
import { type MirrorSession, reasonOf } from './session.ts'
import { scan, type SourceOffsets } from './source.ts'
import { Stager, type StagingDeps, stagingQueue, unstage } from './staging.ts'
import { StockHandover } from './stock-handover.ts'
import { chunksOf, type ClosedTopics, mirrorCommands } from './tables.ts'
import type { TopicSync } from './topic-sync.ts'

export interface PromoterDeps extends StagingDeps {
  readonly topics: Pick<Topics, 'get'>
  readonly closedTopics: ClosedTopics
  readonly offsets: ConsumerOffsets
  readonly commits: Pick<OffsetCommits, 'forget'>
  readonly resets: Pick<PullResets, 'set'>
  readonly polls: Pick<LongPolls, 'wakeAll'>
  readonly log: Log
}

/** The part of a running mirror that a promotion uses. */
export interface Copy {
  readonly topics: TopicSync
  readonly offsets: OffsetSync
  /** Compares the definitions, and looks for brokers that no group copies. */
  survey(): Promise<void>
  problems(): MirrorProblem[]
  progress(): MirrorProgress
}

/** A forced promotion considers the source lost once it has been silent for this long. */
const LOST_MS = 5_000
/** After failing for this long, a forced promotion continues without the source, and any other is cancelled. */
const FORCED_PATIENCE_MS = 10_000
const PATIENCE_MS = 30_000
/** The source is fenced once catching up takes less than this, or has been tried `CATCH_UPS_MAX` times. */
const CAUGHT_UP_MS = 1_000
const CATCH_UPS_MAX = 5
const OBSTACLES_MAX = 50
const READS_AT_A_TIME = 64
const RESETS_PER_COMMAND = 100

const refusedCodes: ReadonlySet<unknown> = new Set(['BROKER_NO_PERMISSION', 'BROKER_ILLEGAL_OPERATION'])

export class Promoter {
  readonly #deps: PromoterDeps
  readonly #session: MirrorSession
  readonly #copy: Copy
  #handover: Handover | undefined
  #failingSinceMs: number | undefined

  constructor(deps: PromoterDeps, session: MirrorSession, copy: Copy) {
    this.#deps = deps
    this.#session = session
    this.#copy = copy
  }

  /** What would block a promotion now. */
  async check(): Promise<string[]> {
    const obstacles = await this.#obstacles()
    try {
      await (await this.#connect()).checkFence?.(this.#configs)
      return obstacles
    } catch (error) {
      return [`the source cannot be fenced: ${reasonOf(error)}`, ...obstacles]
    }
  }

  /** What a promotion would leave behind now. */
  async #obstacles(): Promise<string[]> {
    await this.#copy.survey()
    const unreadable = await (await this.#connect()).obstacles()
    return limited([...this.#copy.problems().map(({ message }) => message), ...unreadable])
  }

  /** Tries to complete the present phase. */
  async step(): Promise<void> {
    const session = this.#session
    const { phase, isForced } = session.mirror
    if (phase === 'opening') return this.#open()
    if (phase === 'promoted') return this.#retire()
    if (isForced && session.silentMs >= LOST_MS)
      return this.#abandon(`the source is unreachable: ${session.failure ?? 'it does not respond'}`)
    if (phase === 'cancelling' && !isForced) return this.#cancel()
    try {
      await (phase === 'fencing' ? this.#cutOver() : this.#prepare())
      this.#failingSinceMs = undefined
    } catch (error) {
      const [reason, nowMs] = [reasonOf(error), this.#deps.clock.monotonicMs()]
      const failedMs = nowMs - (this.#failingSinceMs ??= nowMs)
      if (!refusedCodes.has(errorCode(error)) && failedMs < (isForced ? FORCED_PATIENCE_MS : PATIENCE_MS)) throw error
      this.#failingSinceMs = undefined
      await (session.mirror.isForced ? this.#abandon(reason) : this.#refuse([reason]))
    }
  }

  async #connect(): Promise<Handover> {
    const session = this.#session
    try {
      await session.source.call(mirrorOperations.describeMirrorSource, {})
      return (this.#handover ??= raftmqHandover(session))
    } catch (error) {
      if (errorCode(error) !== 'BROKER_UNSUPPORTED') throw error
      return (this.#handover ??= new StockHandover(session, this.#isSelected))
    }
  }

  readonly #isSelected = (topic: string): boolean => this.#deps.closedTopics.get(topic)?.id === this.#session.mirror.id

  /** The topics that both sides have, as they are defined here. */
  get #configs(): TopicConfig[] {
    return [...this.#copy.topics.followers.keys()].flatMap((topic) => this.#deps.topics.get(topic) ?? [])
  }

  async #prepare(): Promise<void> {
    const { clock } = this.#deps
    const obstacles = await this.#obstacles()
    if (obstacles.length > 0 && !this.#session.mirror.isForced) return this.#refuse(obstacles)
    await (await this.#connect()).prepare()
    for (let round = 0, tookMs = Infinity; round < CATCH_UPS_MAX && tookMs > CAUGHT_UP_MS; round++) {
      const startMs = clock.monotonicMs()
      await this.#catchUp()
      tookMs = clock.monotonicMs() - startMs
    }
    await this.#session.change(this.#session.mirror.isForced ? ['preparing', 'cancelling'] : ['preparing'], {
      phase: 'fencing',
    })
  }

  async #cutOver(): Promise<void> {
    const session = this.#session
    const { source } = session
    const { epoch } = source
    const handover = await this.#connect()
    const unreadable = await handover.obstacles()
    await this.#copy.topics.sync()
    const fenced = this.#configs
    await handover.fence(fenced)
    const offsets = await source.offsets()
    const stager = new Stager(this.#deps, session)
    await this.#stage(handover, offsets, stager)
    await this.#catchUp()
    await this.#copy.offsets.apply(offsets)
    await this.#copy.topics.sync()
    if (this.#configs.some(({ topicName }, at) => topicName !== fenced[at]?.topicName))
      throw busy('the source has created a topic during the promotion')
    await source.locate()
    if (source.epoch !== epoch) throw busy('the master of the source has changed during the promotion')
    const unfit =
      stager.unfit === 0 ? [] : [`${stager.unfit} pending messages have too many properties to be carried over`]
    const obstacles = limited([...this.#copy.problems().map(({ message }) => message), ...unreadable, ...unfit])
    if (obstacles.length > 0 && !session.mirror.isForced) return this.#refuse(obstacles)
    await session.change(['fencing'], {
      phase: 'opening',
      progress: this.#copy.progress(),
      promotion: { atMs: this.#deps.clock.nowMs(), obstacles, isComplete: true, carried: stager.carried },
      needsRetirement: !handover.keepsDelivering,
    })
  }

  async #stage(handover: Handover, offsets: SourceOffsets, stager: Stager): Promise<void> {
    /** The unacknowledged messages of POP retry queues, by `topic@queueId`, with the time at which each is visible again. */
    const popped = new Map<string, Map<number, number>>()
    for await (const item of handover.pending(offsets)) {
      if (this.#session.mirror.phase !== 'fencing') throw busy('the promotion was cancelled')
      if ('message' in item) {
        const destination = realDestination(item.message)
        if (destination === undefined || !isDestinedFor(this.#isSelected, item.message)) continue
        await stager.addMessage(draftFrom(item.message, destination), item.dueMs, handover.keepsDelivering)
      } else if (this.#isSelected(item.queue.topic)) await stager.addRows(item.queue)
      else {
        const key = `${item.queue.topic}@${item.queue.queueId}`
        const queueOffsets = popped.get(key) ?? new Map<number, number>()
        for (const row of item.queue.rows)
          if (row.kind === 'pop') for (const one of row.offsets) queueOffsets.set(one, row.popTimeMs + row.invisibleMs)
        popped.set(key, queueOffsets)
      }
    }
    await this.#stageRetries(offsets, popped, stager)
    await stager.flush()
  }

  /**
   * Stages the unconsumed retries of the mirrored topics. A retry topic cannot be copied as a whole, because it may serve other topics too,
   * and because consumers of the copy write to it here.
   */
  async #stageRetries(
    offsets: SourceOffsets,
    popped: ReadonlyMap<string, ReadonlyMap<number, number>>,
    stager: Stager,
  ) {
    const { source } = this.#session
    const { configs } = await source.topics()
    const readers = new Map<string, string>()
    for (const key of offsets.keys()) {
      const [topic, group] = keyParts(key)
      if (this.#isSelected(topic)) for (const name of popRetryTopics(topic, group)) readers.set(name, group)
    }
    for (const group of new Set([...offsets.keys()].map((key) => keyParts(key)[1])))
      readers.set(retryTopic(group), group)
    const queues = [...readers].flatMap(([topic, group]) =>
      Array.from({ length: clampQueueCount(configs.get(topic)?.readQueueNums ?? 0) }, (_, queueId) => {
        const committed = offsets.get(`${topic}@${group}`)?.get(queueId) ?? 0
        const unacknowledged = popped.get(`${topic}@${queueId}`) ?? new Map<number, number>()
        const from = [...unacknowledged.keys()].reduce((a, b) => Math.min(a, b), committed)
        return { topic, queueId, committed, unacknowledged, from }
      }),
    )
    for (const chunk of chunksOf(queues, READS_AT_A_TIME)) {
      const ends = await Promise.all(chunk.map((queue) => source.end(queue)))
      for (const queue of chunk.filter(({ from }, at) => from < (ends[at] ?? 0))) {
        for await (const message of scan(source, queue, queue.from)) {
          const isPending = message.queueOffset >= queue.committed || queue.unacknowledged.has(message.queueOffset)
          if (isPending && concerns(this.#isSelected, queue.topic, message.properties))
            await stager.addMessage(message, queue.unacknowledged.get(message.queueOffset) ?? 0, false)
        }
      }
    }
  }

  async #catchUp(): Promise<void> {
    await Promise.all(Array.from(this.#copy.topics.queues(), (follower) => follower.catchUp()))
  }

  #refuse(obstacles: readonly string[]): Promise<void> {
    const promotion = { atMs: this.#deps.clock.nowMs(), obstacles, isComplete: false }
    const { phase } = this.#session.mirror
    return this.#session.change([phase], { phase: phase === 'preparing' ? 'copying' : 'cancelling', promotion })
  }

  async #cancel(): Promise<void> {
    const session = this.#session
    await this.#copy.topics.sync()
    await (await this.#connect()).unfence(this.#configs)
    await session.propose(mirrorCommands.restart(stagingQueue(session.mirror), 0, false))
    await session.change(['cancelling'], { phase: 'copying' })
  }

  /** Continues with what has been copied. */
  #abandon(reason: string): Promise<void> {
    const progress = this.#copy.progress()
    const known = progress.problems.flatMap(({ kind, message }) => (kind === 'unreachable' ? [] : message))
    const promotion = { atMs: this.#deps.clock.nowMs(), obstacles: limited([reason, ...known]), isComplete: false }
    return this.#session.change(['preparing', 'fencing', 'cancelling'], { phase: 'opening', progress, promotion })
  }

  async #open(): Promise<void> {
    const session = this.#session
    const { name, promotion } = session.mirror
    await this.#resetConsumers(promotion?.isComplete === true && promotion.obstacles.length === 0)
    await unstage(this.#deps, session)
    await session.change(['opening'], { phase: 'promoted' })
    this.#deps.log.warn({ mirror: name, ...promotion }, 'the mirror is promoted, and its topics accept writes')
  }

  /**
   * Resets the consumer groups to their offsets here, as an administrator would. A consumer that switches clusters without a restart keeps
   * its own offsets, and would skip messages: it may have read more than was copied, or returned a message too late for it to be carried
   * over, and its retry topic has different queue offsets here.
   */
  async #resetConsumers(isLossless: boolean): Promise<void> {
    const { closedTopics, offsets, store, commits, resets, polls } = this.#deps
    const consumed = closedTopics
      .topicsOf(this.#session.mirror.id)
      .flatMap((topic) =>
        offsets
          .groupsOfTopic(topic)
          .flatMap((group) => (isLossless && closedTopics.isReadHere(topic, group) ? [] : { topic, group })),
      )
    const retried = [...new Set(consumed.map(({ group }) => group))].map((group) => ({
      topic: retryTopic(group),
      group,
    }))
    const rows = [...consumed, ...retried]
    for (const chunk of chunksOf(rows, RESETS_PER_COMMAND)) {
      const clamped = chunk.map(({ topic, group }) => {
        const own = Array.from(offsets.ofTopic(topic, group), ([queueId, offset]) => {
          return [queueId, Math.min(offset, store.queueBounds(topic, queueId)?.max ?? 0)] as const
        })
        return { topic, group, offsets: new Map(own.length === 0 && isRetryTopic(topic) ? [[0, 0]] : own) }
      })
      commits.forget((topic, group) => chunk.some((row) => row.topic === topic && row.group === group))
      await this.#session.propose(offsetCommands.reset(clamped))
      for (const row of clamped) resets.set(row.topic, row.group, row.offsets, BROKER_OWNER)
    }
    polls.wakeAll()
  }

  async #retire(): Promise<void> {
    const session = this.#session
    await session.source.call(mirrorOperations.retireFencedPending, { id: session.mirror.id })
    await session.change(['promoted'], { needsRetirement: false })
  }
}

const limited = (obstacles: readonly string[]): string[] =>
  obstacles.length <= OBSTACLES_MAX
    ? [...obstacles]
    : [...obstacles.slice(0, OBSTACLES_MAX), `and ${obstacles.length - OBSTACLES_MAX} more`]
