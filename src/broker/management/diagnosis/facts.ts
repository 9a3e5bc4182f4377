/** Collects what the leader knows about consumer groups, for `decide`. */
import { LiteAttribute, Perm } from '../../../domain/topic-flags.ts'
import type { workMeter } from '../../../lib/pacing.ts'
import { isRetryTopic } from '../../../message/topic-name.ts'
import { sumOf } from '../../foundation/common/budgets.ts'
import type { GroupQueue } from '../../foundation/metadata/consumer-offsets.ts'
import { type Backlog, READ_UNITS } from '../../foundation/progress/consumer-progress.ts'
import { mismatchesAmong } from '../../foundation/sessions/subscription-mismatch.ts'
import type { Messaging } from '../../messaging/messaging.ts'
import { unlessBug, type Witnesses } from '../message-status/witnesses.ts'
import { oldestMsOf } from '../metrics/consumer-lag.ts'
import type { TrafficHistory } from '../traffic/traffic-history.ts'
import type { Arrivals } from './arrivals.ts'
import type { AttemptHistory } from './attempt-history.ts'
import type { GroupFacts, QueueFacts, StallFacts } from './decide.ts'

export interface FactsDeps extends Messaging {
  readonly witnesses: Witnesses
  readonly trafficHistory: TrafficHistory
}

export interface Inquiry {
  readonly limitMs: number
  /** The other topics of a group are left out. */
  readonly mayView: (topic: string, group: string) => boolean
  readonly spend: ReturnType<typeof workMeter>
}

/** A stall whose reader has yet to be looked up. */
type OpenStall = { -readonly [Name in keyof StallFacts]: StallFacts[Name] }

/** As many as the other nodes accept in one request. */
const WITNESSES_MAX = 1_024

export class FactFinder {
  readonly #deps: FactsDeps
  readonly #attempts: AttemptHistory
  readonly #arrivals: Arrivals

  constructor(deps: FactsDeps, attempts: AttemptHistory, arrivals: Arrivals) {
    this.#deps = deps
    this.#attempts = attempts
    this.#arrivals = arrivals
  }

  /** The other nodes are asked about the stalled queues of all `groups` together. */
  async of(groups: readonly string[], inquiry: Inquiry): Promise<Map<string, GroupFacts>> {
    const { witnesses } = this.#deps
    const all = new Map<string, GroupFacts>()
    const stalls: (GroupQueue & { readonly queueOffset: number; readonly stall: OpenStall })[] = []
    for (const group of groups) {
      const facts = await this.#ofGroup(group, inquiry)
      all.set(group, facts)
      for (const { topic, queueId, stall } of facts.queues) {
        if (stall === undefined || (facts.clients === 0 && stall.popped === undefined)) continue
        stalls.push({ topic, group, queueId, queueOffset: stall.queueOffset, stall })
      }
    }
    while (stalls.length > 0) {
      const asked = stalls.splice(0, WITNESSES_MAX)
      const found = await witnesses.of(asked)
      for (const [at, { group, queueOffset, stall }] of asked.entries()) {
        const { address = '', next = 0 } = found[at]?.reader ?? {}
        stall.reader = { address, client: witnesses.clientAt(group, address), hasMessage: queueOffset < next }
        await inquiry.spend(2)
      }
    }
    return all
  }

  /**
   * By the group's offsets and by its subscriptions. Offsets alone would miss a consumer that hangs on its first
   * message and has never committed one.
   */
  topicsOf(group: string): string[] {
    const { groups, offsets, clients, progress } = this.#deps
    const parent = groups.get(group)?.attributes[LiteAttribute.bindTopic]
    if (parent !== undefined) return [parent]
    const members = clients.consumerGroup(group)
    const names = new Set([
      ...(members?.messageModel === 'BROADCASTING' ? [] : offsets.topicsOfGroup(group)),
      ...(members?.subscriptions.keys() ?? []),
      ...clients.mixedSubscriptions(group).flatMap(({ subscribed }) => [...subscribed.filters.keys()]),
    ])
    return [...new Set([...names, ...[...names].flatMap((topic) => progress.retryTopicsOf({ topic, group }))])]
  }

  async #ofGroup(group: string, inquiry: Inquiry): Promise<GroupFacts> {
    const { groups, topics, clients, progress, trafficHistory, store, identity, clock } = this.#deps
    const { limitMs, mayView, spend } = inquiry
    const names = this.topicsOf(group).filter((topic) => mayView(topic, group))
    const queues: QueueFacts[] = []
    const unreadable: GroupFacts['unreadable'][number][] = []
    let unlocated = 0
    await spend(5)
    for (const topic of names) {
      const backlog = await progress.lagOf({ topic, group })
      const { spans, isLocated, messages } = backlog
      await spend(5)
      if (!isLocated) {
        // These spans may start too early, so they show only that nothing is late.
        const oldestMs = await oldestMsOf(store, topic, backlog).catch(unlessBug)
        if (clock.nowMs() - (oldestMs ?? 0) >= limitMs) unlocated += messages
        await spend(spans.length * READ_UNITS)
        continue
      }
      const readQueues = topics.get(topic)?.readQueueNums ?? Infinity
      const hidden = spans.filter(({ queueId }) => queueId >= readQueues)
      if (hidden.length > 0) {
        const lastQueueId = Math.max(...hidden.map(({ queueId }) => queueId))
        unreadable.push({ topic, readQueues, lastQueueId, messages: sumOf(hidden, (span) => span.messages) })
      }
      for (const span of spans) {
        if (span.queueId < readQueues) queues.push(await this.#ofQueue({ topic, group, ...span }, inquiry))
      }
    }
    const members = clients.consumerGroup(group)
    const isBroadcasting = members?.messageModel === 'BROADCASTING'
    const isFiltered = names.some((topic) => progress.isFiltered({ topic, group }))
    const isLate = unlocated > 0 || queues.some(({ ageMs }) => ageMs >= limitMs)
    // A follower knows neither the filters nor the positions of broadcasting members.
    const trend = isLate ? trafficHistory.trend(names, group, isFiltered || isBroadcasting) : undefined
    await spend(isLate ? 5 * names.length : 0)
    return {
      broker: identity.brokerName,
      limitMs,
      isEnabled: groups.get(group)?.consumeEnable !== false,
      clients: clients.clientIds(group).length,
      queues,
      unlocated,
      unreadable,
      trend: trend && { isFiltered, ...trend },
      attempts: this.#attempts.of(group),
      mismatches: mismatchesAmong(clients.mixedSubscriptions(group), (topic) => mayView(topic, group)),
      // A broadcasting consumer that pulls by itself sends its own filter with each pull.
      servesEachMember:
        clients.filtersOf(group, false) !== undefined || (isBroadcasting && members.consumeType === 'CONSUME_ACTIVELY'),
    }
  }

  async #ofQueue(queue: GroupQueue & Backlog['spans'][number], { limitMs, spend }: Inquiry): Promise<QueueFacts> {
    const { clients, progress, poppedBatches, deliveryHistory, trafficHistory, clock } = this.#deps
    const { topic, group, queueId, min, messages } = queue
    await spend(READ_UNITS)
    const ageMs = await this.#ageOf(queue, min)
    const next = progress.nextOf(queue, 'replicated')
    const { stillMs = 0, advancedAgoMs } = trafficHistory.motionOf(queue, next) ?? {}
    const facts = { topic, queueId, messages, ageMs: ageMs ?? 0, advancedAgoMs }
    // Popped messages that wait for their acknowledgement block no others.
    if (progress.hasOwnPosition(queue) || messages <= poppedBatches.inFlight(queue)) return facts
    if (clients.consumerGroup(group)?.messageModel === 'BROADCASTING') return facts
    // The leader knows the exact time, but only since its election.
    const sinceMs = deliveryHistory.unchangedSinceMs(queue)
    const unchangedMs = Math.max(stillMs, clock.nowMs() - sinceMs)
    if (unchangedMs < limitMs || progress.nextOf(queue, 'reported') > next) return facts
    // Consumers that appear soon after an election have only reconnected.
    const arrivedMs = this.#arrivals.firstAfter(group, sinceMs + limitMs / 2)
    if (arrivedMs !== undefined && clock.nowMs() - arrivedMs < limitMs) return { isStarting: true, ...facts }
    const queueOffset = Math.max(min, next)
    const storedAgoMs = queueOffset === min ? ageMs : await this.#ageOf(queue, queueOffset)
    const waitedMs = Math.min(unchangedMs, storedAgoMs ?? Infinity)
    return waitedMs < limitMs ? facts : { stall: this.#stallOf(queue, queueOffset, waitedMs), ...facts }
  }

  #stallOf(queue: GroupQueue, queueOffset: number, waitedMs: number): StallFacts {
    const { topics, forbidden, locks, poppedBatches, clients, clock, options } = this.#deps
    const { topic, group } = queue
    const popped = poppedBatches.ordered.deliveryOf(queue, queueOffset)
    const isReadable = ((topics.get(topic)?.perm ?? Perm.read) & options.brokerPermission & Perm.read) !== 0
    return {
      queueOffset,
      waitedMs,
      isForbidden: !isReadable || forbidden.isReadForbidden(group, topic),
      isSubscribed:
        isRetryTopic(topic) ||
        clients.consumerGroup(group)?.subscriptions.has(topic) === true ||
        clients.mixedSubscriptions(group).some(({ subscribed }) => subscribed.filters.has(topic)),
      isAtInFlightLimit: poppedBatches.inFlight(queue) >= options.popInflightMessageThreshold,
      locker: locks.holderOf(group, queue),
      popped: popped && { attempt: popped.attempt, isInvisible: popped.visibleMs > clock.nowMs() },
    }
  }

  async #ageOf({ topic, queueId }: GroupQueue, queueOffset: number): Promise<number | undefined> {
    const { store, clock } = this.#deps
    const storedMs = await store.timeOfQueueOffset(topic, queueId, queueOffset, true).catch(unlessBug)
    return storedMs === undefined ? undefined : Math.max(0, clock.nowMs() - storedMs)
  }
}
