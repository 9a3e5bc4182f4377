/**
 * The leader's part of a drain: it hands scheduled messages and POP retries to other groups, and gives up the metadata
 * role. It depends only on replicated state, so the next leader continues. It also moves the POP retries that a static
 * topic leaves behind.
 */
import { collectPaced } from '../../../lib/pacing.ts'
import { findProperty, PropertyName } from '../../../message/properties.ts'
import { type Destination, draftFrom, realDestination } from '../../../message/real-destination.ts'
import type { RecordDraft } from '../../../message/record.ts'
import { isRetryTopic, RETRY_TOPIC_PREFIX } from '../../../message/topic-name.ts'
import { popRetryReaders, type RetryTables } from '../../messaging/consume/retry-topics.ts'
import type { Pops } from '../../messaging/pop/pops.ts'
import { KEEP } from '../../messaging/schedule/timer-schedule.ts'
import type { DrainGuard } from './guard.ts'
import type { Successors } from './successors.ts'
import { type DrainBase, drainCommands } from './table.ts'
import { subscribedTopicOf } from '../../../message/pop-retries.ts'
import type { InTerm } from '../../foundation/tasks/terms.ts'

export interface MoverDeps extends DrainBase, RetryTables {
  /** The scheduled messages that this node has proposed to move since it started. */
  readonly moved: { count: number }
  readonly drainGuard: DrainGuard
  readonly successors: Successors
  readonly pops: Pops
}

const TICK_MS = 500
/** A message that is due within this time is delivered by this group, because moving it could make it late. */
const SOON_MS = 3_000
/**
 * The maximum number of messages in the outbox for one target. A message cannot be delivered while it is in the outbox,
 * so this limits how many are delayed if the target goes down.
 */
const BACKLOG_MAX = 8_192
/**
 * Each pass reads every timer message, so the pause before the next one grows with the number of messages that could
 * not be moved.
 */
const PAUSE_MS_PER_KEPT = 0.2
const RETRIES_PERIOD_MS = 5_000
/** `movedUntilMs` is raised by this much more than necessary, so that most batches need no log entry to raise it. */
const MOVED_MARGIN_MS = 3_600_000

export class Mover {
  readonly #deps: InTerm<MoverDeps>

  constructor(deps: InTerm<MoverDeps>) {
    this.#deps = deps
    // The steps of a drain are separate tasks, so that a slow or failing step does not delay the others.
    this.#every('drain-reopening', () => this.#reopen())
    this.#every('drain-metadata', () => this.#moveMetadata())
    this.#every('drain-scheduled-messages', () => this.#moveScheduled())
    this.#every('drain-pop-retries', () => this.#moveRetries())
  }

  get #isDraining(): boolean {
    return this.#deps.term.isCurrent && this.#deps.cluster.ownState === 'draining'
  }

  /** `work` resolves with the pause before its next run, in milliseconds. */
  #every(name: string, work: () => Promise<number | void>): void {
    const { tasks, drainTable, successors, clock } = this.#deps
    let dueMs = 0
    const isDue = (): boolean => dueMs <= clock.monotonicMs()
    const run = async (): Promise<void> => {
      const pauseMs = (await work()) ?? 0
      dueMs = clock.monotonicMs() + pauseMs
    }
    tasks.every({ name, periodMs: TICK_MS, isDue }, () =>
      drainTable.isClosed || successors.others('active', 'draining').length > 0 ? run() : undefined,
    )
  }

  /** Reopens a group that an interrupted removal has left closed, once it is no longer draining. */
  async #reopen(): Promise<void> {
    const { drainTable, drainGuard, proposals } = this.#deps
    if (drainTable.isClosed && !drainGuard.isActive) await proposals.command(drainCommands.open())
  }

  async #moveMetadata(): Promise<void> {
    const { cluster, successors } = this.#deps
    if (!this.#isDraining || !cluster.isMetadataGroup) return
    await successors.lookUp([])
    const to = successors.any()
    if (to !== undefined) await cluster.moveMetadata(to)
  }

  async #moveScheduled(): Promise<number> {
    const { schedule, successors, drainTable, proposals, topics, messageHomes, outbox, clock } = this.#deps
    if (!this.#isDraining) return 0
    // Once a target is skipped, it is skipped for the whole pass, so that later messages do not overtake.
    const skipped = new Set<string>()
    let kept = 0
    await schedule.moveAll({
      isWanted: () => this.#isDraining,
      async prepare(messages) {
        await successors.lookUp(messages.flatMap((message) => consumedTopicOf(message) ?? []))
        const lastMs = Math.max(0, ...messages.map(dueMsOf))
        if (lastMs > drainTable.movedUntilMs) await proposals.command(drainCommands.moved(lastMs + MOVED_MARGIN_MS))
      },
      move: (message) => {
        const destination = realDestination(message)
        // A message whose topic has been deleted is dropped, as it would be when it is due. A topic that has moved to
        // another group is not deleted.
        if (destination === undefined) return undefined
        if (!topics.has(destination.topic) && messageHomes.homeOf({ ...message, ...destination }) === undefined) {
          return undefined
        }
        const target = dueMsOf(message) < clock.nowMs() + SOON_MS ? undefined : this.#targetOf(message, destination)
        if (target !== undefined && outbox.backlogOf(target) >= BACKLOG_MAX) skipped.add(target)
        if (target === undefined || skipped.has(target)) {
          kept++
          return KEEP
        }
        this.#deps.moved.count++
        return messageHomes.handTo(target, draftFrom(message))
      },
    })
    return kept * PAUSE_MS_PER_KEPT
  }

  /** The group that should hold a timer message until it is due. */
  #targetOf(message: RecordDraft, { topic, queueId }: Destination): string | undefined {
    const { messageHomes, drainGuard, successors } = this.#deps
    // Such a topic moves with its queues. The message goes to the queue's new group, so it stays here until the queue
    // has moved.
    if (drainGuard.movesItself(topic)) return messageHomes.homeOf({ ...message, topic, queueId })
    const target = successors.of(consumedTopicOf(message) ?? topic, queueId)
    // Any group can take a retry, because consumers read their retry topic in every group that has it.
    return target ?? (isRetryTopic(topic) ? successors.any() : undefined)
  }

  /**
   * Moves unread POP retries to other groups. They are popped with no invisible time, so they are redelivered at once,
   * and `MessageHomes` routes that redelivery. Resolves with the pause before the next run.
   */
  async #moveRetries(): Promise<number> {
    const { topics, store, offsets, successors, messageHomes, pops, clock } = this.#deps
    const unreadIn = (topic: string) =>
      popRetryReaders(this.#deps, topic).flatMap(({ group, topic: popped }) =>
        store
          .queueIds(topic)
          .filter((queueId) => {
            const { min, max } = store.queue(topic, queueId)
            return Math.max(min, offsets.get(topic, group, queueId) ?? 0) < max
          })
          .map((queueId) => ({ topic, group, queueId, popped })),
      )
    const unread = (await collectPaced(clock, topics.namesWithPrefix(RETRY_TOPIC_PREFIX), unreadIn, 3)).flat()
    let count = 0
    for (const { popped, ...queue } of unread) {
      if (this.#isDraining) await successors.lookUp([popped])
      if (messageHomes.homeOfRetries(popped) !== undefined) count += await pops.expire(queue)
    }
    return count > 0 || this.#isDraining ? 0 : RETRIES_PERIOD_MS
  }
}

const dueMsOf = ({ properties }: RecordDraft): number =>
  Number(findProperty(properties, PropertyName.TIMER_OUT_MS)) || 0

/**
 * The topic through which consumers subscribe to a timer message. For a retry, that is the original topic rather than
 * the retry topic in which the message will be stored.
 */
function consumedTopicOf(message: RecordDraft): string | undefined {
  const { properties } = message
  const topic = realDestination(message)?.topic
  return topic === undefined ? undefined : subscribedTopicOf({ topic, properties })
}
