/**
 * What consumer groups have done with a message. It counts as consumed only if a node has delivered it, the group has
 * then committed or acknowledged it, and the log has no later retry or dead letter of it.
 *
 * A consumer returns a failed message before it commits. So the group's position is always read first, and the search
 * for copies follows.
 */
import { pace } from '../../../lib/pacing.ts'
import { popRetryTopics, retriedTopic } from '../../../message/pop-retries.ts'
import { findProperty, PropertyName } from '../../../message/properties.ts'
import { realDestination } from '../../../message/real-destination.ts'
import { recordProperties } from '../../../message/record.ts'
import { type GroupStatus, STATUS_SKEW_MS } from '../../../message/status.ts'
import {
  dlqTopic,
  isDlqTopic,
  isRetryTopic,
  RESEND_GROUP,
  RESEND_HELD_GROUP,
  retryTopic,
} from '../../../message/topic-name.ts'
import type { MessageState } from '../../foundation/progress/consumer-kind.ts'
import { parseSubscription } from '../../foundation/sessions/subscription.ts'
import type { Witness } from '../../messaging/consume/delivery-history.ts'
import { FilterCache } from '../../messaging/consume/filter-cache.ts'
import { isRetryOf } from '../../messaging/consume/retry-topics.ts'
import type { Messaging } from '../../messaging/messaging.ts'
import { type Found, idOf, isSurvivor, retryIdOf, SCHEDULE_TOPICS, type Search } from './search.ts'
import { type Position, unlessBug, type Witnesses } from './witnesses.ts'

export interface GroupStatesDeps extends Messaging {
  readonly witnesses: Witnesses
}

/**
 * `message` and `record` are absent if another broker group has the original, and `record` also if it can no longer be
 * read.
 */
interface Subject {
  readonly topic: string
  readonly id: string | undefined
  readonly storedAtMs: number
  readonly message?: Found | undefined
  readonly record?: Buffer | undefined
}

/** A group, and the newest record of the message that concerns it. */
interface Trail {
  readonly group: string
  latest: Found | undefined
  state: MessageState | undefined
}

/**
 * Where the replicated tables place a consumer group relative to a record. `passed`: the group's position is beyond the
 * record. `ahead`: the record is still ahead of it. Both need a `Witness` to tell what has happened.
 */
type Place = MessageState | 'passed' | { readonly state: 'ahead'; readonly committed: number | undefined }

/** Each round follows the copies that have appeared since the last one. */
const ROUNDS_MAX = 4
/** Comparing a filter with a message may include compiling it (`pacing.ts`). */
const GROUP_UNITS = 300

const unknown = (reason: GroupStatus['reason']): MessageState => ({ state: 'unknown', reason })
const positionOf = (group: string, { topic, queueId, queueOffset }: Found): Position => ({
  topic,
  group,
  queueId,
  queueOffset,
})

/** Whether its topic may have a message with the same ID and another body. */
async function mayShareId(search: Search, message: Found): Promise<boolean> {
  const key = idOf(message) ?? ''
  let isShared = false
  const visit = (other: Found): boolean => {
    isShared = idOf(other) === key && other.bodyCrc !== message.bodyCrc
    return isShared
  }
  return !(await search.each({ topic: message.topic, key, visit })) || isShared
}

export class GroupStates {
  readonly #deps: GroupStatesDeps
  readonly #filters = new FilterCache()

  constructor(deps: GroupStatesDeps) {
    this.#deps = deps
  }

  ofMessage(search: Search, message: Found, record: Buffer | undefined, groups: readonly string[]) {
    const { topic, storeTimestampMs: storedAtMs } = message
    return this.#follow(search, { topic, id: retryIdOf(message), storedAtMs, message, record }, groups)
  }

  /** Leaves out the groups that have no copy of the message here. */
  ofCopies(search: Search, subject: Pick<Subject, 'topic' | 'id' | 'storedAtMs'>, groups: readonly string[]) {
    return this.#follow(search, subject, groups)
  }

  async #follow(search: Search, subject: Subject, groups: readonly string[]): Promise<GroupStatus[]> {
    const trails = groups.map((group): Trail => ({ group, latest: subject.message, state: undefined }))
    let open = trails
    for (let round = 0; round < ROUNDS_MAX && open.length > 0 && !search.isOver; round++) {
      await this.#judge(search, subject, open)
      open = await this.#advance(search, subject, open)
    }
    for (const trail of open) trail.state = unknown('incomplete')
    // Copies are found by their ID, which producers choose and may reuse. A copy with another body may therefore be of
    // another message, or merely be compressed differently.
    const { message } = subject
    const doubtful = trails.filter(({ latest }) => latest?.bodyCrc !== message?.bodyCrc)
    if (message !== undefined && doubtful.length > 0 && (await mayShareId(search, message))) {
      for (const trail of doubtful) trail.state = unknown('sharedId')
    }
    return trails.flatMap(({ group, latest, state }) => {
      const copiedAtMs = latest === subject.message ? undefined : latest?.storeTimestampMs
      return state === undefined ? [] : { group, copiedAtMs, ...state }
    })
  }

  /** Sets the state of each group as if it had no later copy. */
  async #judge(search: Search, subject: Subject, trails: readonly Trail[]): Promise<void> {
    const { witnesses, poppedBatches, clock } = this.#deps
    const placed: { trail: Trail; latest: Found; place: Place }[] = []
    for (const trail of trails) {
      const { group, latest } = trail
      if (latest === undefined) continue
      await pace(clock, 10 + poppedBatches.inFlight(positionOf(group, latest)) / 20, search.owner)
      placed.push({ trail, latest, place: await this.#placeOf(search, subject, group, latest) })
    }
    const found = await witnesses.of(placed.map(({ trail, latest }) => positionOf(trail.group, latest)))
    for (const [at, { trail, latest, place }] of placed.entries()) {
      await pace(clock, GROUP_UNITS, search.owner)
      const position = positionOf(trail.group, latest)
      const witness = found[at]
      const isCopy = latest !== subject.message
      const state =
        place === 'passed'
          ? this.#passed(subject, latest, position, witness)
          : place.state === 'ahead'
            ? this.#ahead(subject, position, place.committed, witness)
            : { client: place.state === 'inFlight' ? this.#holderOf(position, witness) : undefined, ...place }
      const isRetry = isCopy && state.state === 'waiting'
      // The attempt is known only for a retry or a popped message, because a pulling consumer may repeat a message
      // without the broker's knowledge.
      const isCounted = isCopy || (place !== 'passed' && place.state === 'inFlight')
      const attempt = state.attempt ?? (isCounted ? Math.max(0, latest.reconsumeTimes) + 1 : undefined)
      trail.state = { ...state, attempt, state: isRetry ? 'retrying' : state.state }
    }
  }

  async #placeOf(search: Search, subject: Subject, group: string, latest: Found): Promise<Place> {
    const { offsets, poppedBatches, clients, progress, deliveryHistory, witnesses, store, clock } = this.#deps
    const position = positionOf(group, latest)
    const { topic, queueId, queueOffset } = position
    const isCopy = latest !== subject.message
    if (isCopy && SCHEDULE_TOPICS.includes(topic)) {
      return (await search.isScheduled(latest))
        ? { state: 'retrying', nextAtMs: search.dueAtMs(latest) }
        : unknown('untraceable')
    }
    const isDeleted = isCopy && !isSurvivor(latest) && !store.isQueued(topic, queueId, latest.offset)
    if (isCopy && isDlqTopic(topic)) return this.#deadLetter(latest, isDeleted)
    if (isDeleted) return unknown('untraceable')
    if (clients.consumerGroup(group)?.messageModel === 'BROADCASTING') return unknown('broadcasting')
    const own = progress.stateOf(position, latest)
    if (own !== undefined) return own

    const poppedBatch = poppedBatches.holding(position, queueOffset)
    if (poppedBatch !== undefined) {
      const holder = deliveryHistory.holders.get(poppedBatch)
      return {
        state: 'inFlight',
        reason: holder?.isPostponed === true ? 'postponed' : undefined,
        client: witnesses.clientAt(group, holder?.address) ?? holder?.address,
        nextAtMs: poppedBatch.popTimeMs + poppedBatch.invisibleMs,
      }
    }
    const ordered = poppedBatches.ordered.deliveryOf(position, queueOffset)
    if (ordered === undefined) {
      const committed = offsets.get(topic, group, queueId)
      return committed !== undefined && committed > queueOffset ? 'passed' : { state: 'ahead', committed }
    }
    if (ordered.isAcknowledged) return 'passed'
    const { attempt, nextAttempt, visibleMs, isPostponed } = ordered
    if (visibleMs <= clock.nowMs()) return { state: 'retrying', attempt: nextAttempt }
    return { state: 'inFlight', reason: isPostponed ? 'postponed' : undefined, attempt, nextAtMs: visibleMs }
  }

  #deadLetter({ topic, queueId, queueOffset, reconsumeTimes }: Found, isDeleted: boolean): MessageState {
    const { offsets, store } = this.#deps
    const isBefore = (group: string): boolean => queueOffset < (offsets.get(topic, group, queueId) ?? 0)
    const isRemoved = isDeleted || queueOffset < store.queue(topic, queueId).min
    const progress = isBefore(RESEND_GROUP) ? 'resent' : isBefore(RESEND_HELD_GROUP) ? 'held' : undefined
    return { state: 'deadLettered', reason: isRemoved ? 'removed' : progress, attempt: Math.max(1, reconsumeTimes) }
  }

  /** The group has yet to commit the record. */
  #ahead(subject: Subject, position: Position, committed: number | undefined, witness?: Witness): MessageState {
    const { store, clients, witnesses } = this.#deps
    const { topic, group, queueId, queueOffset } = position
    const min = store.queue(topic, queueId).min
    const client = witnesses.clientAt(group, witness?.reader.address)
    const hasRead = witness !== undefined && queueOffset < witness.reader.next
    const isGone = queueOffset < min || (topic === subject.topic && subject.record === undefined)
    if (hasRead && client !== undefined) {
      const isGiven =
        isGone || queueOffset < witness.reader.from ? undefined : this.#isGiven(subject, position, witness)
      if (isGiven === undefined) return { ...unknown('uncommitted'), client }
      return isGiven ? { state: 'inFlight', client } : { state: 'filtered' }
    }
    if (isGone) return { state: 'expired' }
    const isOffline = clients.consumerGroup(group) === undefined
    const wasGiven = witness !== undefined && this.#isGiven(subject, position, witness) === true
    return {
      state: 'waiting',
      reason: wasGiven ? 'interrupted' : committed === undefined ? 'noOffset' : isOffline ? 'noConsumer' : undefined,
      ahead: committed === undefined ? undefined : store.queue(topic, queueId).count(committed, queueOffset),
    }
  }

  /** The group has committed or acknowledged the record, or skipped it. */
  #passed(subject: Subject, latest: Found, position: Position, witness?: Witness): MessageState {
    const { offsets, groups, store, messageHomes } = this.#deps
    const { topic, group, queueId, queueOffset } = position
    // If the message has been removed, nothing can be concluded: it would get no retry even if it had failed, and a
    // read that covers its position may have found only a gap that compaction left.
    const isRemoved = queueOffset < store.queue(topic, queueId).min
    if (isRemoved || (latest === subject.message && subject.record === undefined)) return unknown('removed')
    const isGiven = witness && this.#isGiven(subject, position, witness)
    if (isGiven === undefined && offsets.isMoved(topic, group, queueId)) return unknown('reset')
    if (isGiven === false) return { state: 'filtered' }
    const mayLackCopies =
      subject.id === undefined ||
      latest.offset < store.logStart ||
      isSurvivor(latest) ||
      (groups.get(group)?.retryQueueNums ?? 1) <= 0 ||
      messageHomes.homeOfRetries(subject.topic) !== undefined
    if (mayLackCopies) return unknown('untraceable')
    // Without a witness, replicated state still proves that the group is done with it.
    return isGiven === undefined
      ? { state: 'committed', reason: 'passed' }
      : { state: 'consumed', client: this.#holderOf(position, witness) }
  }

  /**
   * Whether the read that covered the record gave it to the application. Undefined if there was none, or its filter is
   * in doubt.
   */
  #isGiven({ topic, record }: Subject, position: Position, { read }: Witness): boolean | undefined {
    if (read === undefined) return undefined
    if (read.isWithheld === true) return false
    let accepts: boolean
    try {
      const { data, filter, tagsCodes } = parseSubscription({ topic, version: 0, ...read }, this.#filters.compile)
      if (filter === undefined && tagsCodes === undefined) return true
      if (record === undefined) return undefined
      // The broker compares the hash codes of tags, and clients the tags themselves.
      const tag = findProperty(recordProperties(record, 0), PropertyName.TAGS)
      accepts = filter?.accepts(record) ?? (tag !== undefined && data.tagsSet.includes(tag))
    } catch (error) {
      return unlessBug(error)
    }
    // A pop delivers retries without filtering them, but the client may filter them itself. The outcome for a retry
    // that does not match is therefore unknown.
    return accepts || (isRetryTopic(position.topic) ? undefined : false)
  }

  #holderOf({ group, queueOffset }: Position, witness: Witness | undefined): string | undefined {
    if (witness === undefined || queueOffset < witness.reader.from || queueOffset >= witness.reader.next) {
      return undefined
    }
    return this.#deps.witnesses.clientAt(group, witness.reader.address) ?? witness.reader.address
  }

  /** Moves each trail to its newest copy, and returns those that have moved. */
  async #advance(search: Search, subject: Subject, trails: readonly Trail[]): Promise<Trail[]> {
    const { groups, queueLocations } = this.#deps
    const { topic, id: key, message, storedAtMs } = subject
    if (key === undefined) return []
    // Retries normally follow their message in the log, so the search starts at its offset. Compaction and the move of
    // a static queue write a message again after its retries, so then it goes by time.
    const isInOrder = message !== undefined && !queueLocations.isStatic(topic) && !isSurvivor(message)
    const range = isInOrder ? { fromOffset: message.offset + 1 } : { beginMs: storedAtMs - STATUS_SKEW_MS }
    const byTopic = new Map<string, Trail[]>()
    for (const trail of trails) {
      for (const name of [retryTopic(trail.group), ...popRetryTopics(topic, trail.group), dlqTopic(trail.group)]) {
        if (name !== topic) byTopic.set(name, [...(byTopic.get(name) ?? []), trail])
      }
    }

    const moved = new Set<Trail>()
    const offer = (copy: Found, name: string): boolean => {
      const origin = findProperty(copy.properties, PropertyName.RETRY_TOPIC)
      // Compare by suffix, because an ordered Java consumer records the original topic without its namespace.
      const isOfTopic = origin === undefined || `%${topic}`.endsWith(`%${retriedTopic(name, origin)}`)
      // The origin cannot be checked for a dead letter, because its retry names the topic that the dead letter came
      // from.
      if (!isOfTopic && !isDlqTopic(topic)) return false
      const owners = (byTopic.get(name) ?? []).filter(
        ({ group }) => isDlqTopic(name) || isRetryOf(groups, group, { topic: name, properties: copy.properties }),
      )
      for (const trail of owners) {
        if (trail.latest !== message && copy.offset <= (trail.latest?.offset ?? -1)) continue
        trail.latest = copy
        moved.add(trail)
      }
      return owners.length === byTopic.get(name)?.length
    }
    const incomplete = new Set<Trail>()
    for (const name of SCHEDULE_TOPICS) {
      const visit = (copy: Found): boolean => {
        offer(copy, realDestination(copy)?.topic ?? '')
        return false
      }
      if (!(await search.each({ topic: name, key, visit, ...range }))) for (const trail of trails) incomplete.add(trail)
    }
    for (const [name, owners] of byTopic) {
      if (!(await search.each({ topic: name, key, visit: (copy) => offer(copy, name), ...range }))) {
        for (const trail of owners) incomplete.add(trail)
      }
    }
    for (const trail of incomplete) trail.state = unknown('incomplete')
    return [...moved].filter((trail) => !incomplete.has(trail))
  }
}
