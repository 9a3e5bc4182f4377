/** Collects what the leader knows about consumer groups, for `decide`. */
import type { HandlerReport } from '../../../domain/handler-report.ts'
import { LiteAttribute, Perm } from '../../../domain/topic-flags.ts'
import type { workMeter } from '../../../lib/pacing.ts'
import { isLmq } from '../../../message/logical-queues.ts'
import { poppedTopicOf } from '../../../message/pop-retries.ts'
import { dlqTopic, isRetryTopic } from '../../../message/topic-name.ts'
import { sumOf } from '../../foundation/common/budgets.ts'
import type { GroupQueue } from '../../foundation/metadata/consumer-offsets.ts'
import { type Backlog, READ_UNITS } from '../../foundation/progress/consumer-progress.ts'
import type { HeldKey } from '../../foundation/progress/consumer-kind.ts'
import { mismatchesAmong } from '../../foundation/sessions/subscription-mismatch.ts'
import type { MemberOffsets } from '../../messaging/broadcasting/member-offsets.ts'
import type { Messaging } from '../../messaging/messaging.ts'
import { unlessBug, type Witnesses } from '../message-status/witnesses.ts'
import { oldestMsOf } from '../metrics/consumer-lag.ts'
import type { TrafficHistory } from '../traffic/traffic-history.ts'
import type { Arrivals } from './arrivals.ts'
import { type AttemptHistory, PERIOD_MS, WINDOWS_MS } from './attempt-history.ts'
import type { GroupFacts, QueueFacts, StallFacts } from './decide.ts'
import { observedHandling, reportedHandling } from './handling.ts'
import { leftBacklogs } from './left-members.ts'

export interface FactsDeps extends Messaging {
  readonly witnesses: Witnesses
  readonly trafficHistory: TrafficHistory
  readonly memberOffsets: MemberOffsets
}

export interface Inquiry {
  readonly limitMs: number
  /** The other topics of a group are left out. */
  readonly mayView: (topic: string, group: string) => boolean
  readonly spend: ReturnType<typeof workMeter>
}

/** A stall whose reader and handling have yet to be looked up. */
type OpenStall = { -readonly [Name in keyof StallFacts]: StallFacts[Name] } & {
  /** The end of what its reader has been sent. */
  sentTo?: number | undefined
}

interface Stalled extends GroupQueue {
  readonly queueOffset: number
  readonly stall: OpenStall
}

/** As many as the other nodes accept in one request. */
const WITNESSES_MAX = 1_024
/** The consumers that are asked about their handlers, all at once. The others count as silent. */
const ASKED_MAX = 128
const ASK_TIMEOUT_MS = 1_000
/** A message that was stored more recently may still be on its way to the consumer. */
const TRANSIT_MS = 5_000

const heldBy = (client: string | undefined, hasMessage = true) => ({ reader: { client, address: '', hasMessage } })

export class FactFinder {
  readonly #deps: FactsDeps
  readonly #attempts: AttemptHistory
  readonly #arrivals: Arrivals

  constructor(deps: FactsDeps, attempts: AttemptHistory, arrivals: Arrivals) {
    this.#deps = deps
    this.#attempts = attempts
    this.#arrivals = arrivals
  }

  /** The other nodes, and then the consumers, are asked about the stalled queues of all `groups` together. */
  async of(groups: readonly string[], inquiry: Inquiry): Promise<Map<string, GroupFacts>> {
    const { witnesses } = this.#deps
    const all = new Map<string, GroupFacts>()
    const stalls: Stalled[] = []
    for (const group of groups) {
      const facts = await this.#ofGroup(group, inquiry)
      all.set(group, facts)
      for (const { topic, queueId, stall } of facts.queues) {
        if (stall === undefined) continue
        // A consumer knows the messages of a key only by their place in the parent topic.
        if (stall.popped === undefined ? facts.clients === 0 : isLmq(topic)) continue
        stalls.push({ topic, group, queueId, queueOffset: stall.queueOffset, stall })
      }
    }
    const unread = stalls.filter(({ stall }) => stall.reader === undefined)
    while (unread.length > 0) {
      const asked = unread.splice(0, WITNESSES_MAX)
      const found = await witnesses.of(asked)
      for (const [at, { group, queueOffset, stall }] of asked.entries()) {
        const { address = '', next = 0 } = found[at]?.reader ?? {}
        stall.reader = { address, client: witnesses.clientAt(group, address), hasMessage: queueOffset < next }
        stall.sentTo = next
        await inquiry.spend(2)
      }
    }
    await this.#askConsumers(stalls, inquiry)
    return all
  }

  async #askConsumers(stalls: readonly Stalled[], { limitMs, spend }: Inquiry): Promise<void> {
    const { identity } = this.#deps
    const clientOf = ({ stall }: Stalled): string => stall.reader?.client ?? stall.locker ?? ''
    const byClient = Map.groupBy(stalls, (one) => `${one.group} ${clientOf(one)}`).values()
    const asked = byClient.filter(([one]) => one !== undefined && clientOf(one) !== '').take(ASKED_MAX)
    const answers = asked.map(async (own) => ({
      own,
      report: own[0] && (await this.#ask(own[0].group, clientOf(own[0]))),
    }))
    for (const { own, report } of await Promise.all(answers)) {
      if (report === undefined) continue
      for (const { stall, ...queue } of own) {
        const head = { ...queue, brokerName: identity.brokerName, waitedMs: stall.waitedMs, limitMs }
        stall.handling = await reportedHandling(head, report, () => this.#countReceived(queue, stall))
        await spend(READ_UNITS + report.calls.length / 20)
      }
    }
  }

  async #ask(group: string, clientId: string): Promise<HandlerReport | undefined> {
    const { clients, relay } = this.#deps
    const member = clients.consumer(group, clientId)
    const fields = { consumerGroup: group, clientId, jstackEnable: 'false' }
    const query = { kind: 'runningInfo', fields, body: Buffer.alloc(0), wantsHandlers: true } as const
    return member && (await relay.query(member, query, ASK_TIMEOUT_MS).catch(unlessBug))?.handlers
  }

  /** The messages from the first unconsumed one on that its reader has surely received. */
  async #countReceived({ topic, group, queueId }: GroupQueue, { queueOffset, sentTo = 0 }: OpenStall): Promise<number> {
    const { store, progress, clients, reader, clock } = this.#deps
    // Nothing shows which messages these filters have withheld.
    if (reader.hasFilter(group) || clients.hasMixedSubscriptions(group)) return 0
    const fresh = await store.queueOffsetByTime(topic, queueId, clock.nowMs() - TRANSIT_MS, 'lower').catch(unlessBug)
    const spans = [{ queueId, min: queueOffset, max: Math.max(queueOffset, Math.min(sentTo, fresh ?? 0)) }]
    const [backlog] = await Array.fromAsync(progress.backlogs(topic, { basis: 'receivable', groups: [group], spans }))
    return backlog?.messages ?? 0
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
    return progress.withRetries(group, [...names])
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
        const held = (await progress.heldKeysOf({ topic, group }, limitMs)) ?? []
        queues.push(...held.map((key) => this.#ofKey({ topic, group }, key, limitMs)))
        const others = Math.max(0, messages - sumOf(held, (key) => key.messages))
        if (clock.nowMs() - (oldestMs ?? 0) >= limitMs) unlocated += others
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
      clients: clients.clientIds(group).length + (progress.consumersOf(group)?.length ?? 0),
      queues,
      unlocated,
      unreadable,
      trend: trend && { isFiltered, ...trend },
      ...(await this.#attemptsOf(group, names, queues.length + unlocated > 0, limitMs)),
      left: isBroadcasting ? await leftBacklogs(this.#deps, group, names, spend) : [],
      mismatches: mismatchesAmong(clients.mixedSubscriptions(group), (topic) => mayView(topic, group)),
      // A broadcasting consumer that pulls by itself sends its own filter with each pull.
      servesEachMember:
        clients.filtersOf(group, false) !== undefined || (isBroadcasting && members.consumeType === 'CONSUME_ACTIVELY'),
    }
  }

  /** With a lag, a delivery that is younger than the limit may yet fail. */
  async #attemptsOf(group: string, topics: readonly string[], hasLag: boolean, limitMs: number) {
    const { agoMs, deliveries: succeeded } = this.#attempts.sinceFailure(group, hasLag ? limitMs : 0)
    const attempts = this.#attempts.of(group)
    if (attempts.length === 0) return { attempts, succeeded }
    const letters = { topic: dlqTopic(group), group, queueId: 0 }
    const { min, max } = this.#deps.store.queue(letters.topic, 0)
    const letterAgoMs = min < max ? await this.#ageOf(letters, max - 1) : undefined
    // The longer window spans the pauses between retries, and none follows a dead letter. A popped message that has
    // failed stays in the lag until it succeeds.
    const isOver =
      (letterAgoMs ?? Infinity) <= agoMs + PERIOD_MS
        ? agoMs >= WINDOWS_MS[0]
        : !hasLag && topics.some((topic) => poppedTopicOf(topic, group) !== undefined)
    return { attempts: isOver ? [] : attempts, succeeded }
  }

  async #ofQueue(queue: GroupQueue & Backlog['spans'][number], { limitMs, spend }: Inquiry): Promise<QueueFacts> {
    const { clients, progress, poppedBatches, deliveryHistory, trafficHistory, clock } = this.#deps
    const { topic, group, queueId, min, messages } = queue
    await spend(READ_UNITS)
    const ageMs = await this.#ageOf(queue, min)
    const next = progress.nextOf(queue, 'replicated')
    const { stillMs, firstStillMs, advancedAgoMs } = trafficHistory.motionOf(queue, next, min)
    const facts = { topic, queueId, messages, ageMs: ageMs ?? 0, advancedAgoMs }
    const oldestMs = Math.min(progress.consumersOf(group)?.length === 0 ? Infinity : firstStillMs, ageMs ?? 0)
    const holder = oldestMs < limitMs ? undefined : this.#holderOf(queue, min)
    if (holder !== undefined) {
      return { stall: { ...this.#stallOf(queue, min, oldestMs, limitMs), isSkippable: false, ...holder }, ...facts }
    }
    // Popped messages that wait for their acknowledgement block no others.
    if (progress.hasOwnPosition(queue) || messages <= poppedBatches.inFlight(queue)) return facts
    const isBroadcasting = clients.consumerGroup(group)?.messageModel === 'BROADCASTING'
    if (isBroadcasting || progress.consumersOf(group) !== undefined) return facts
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
    return waitedMs < limitMs ? facts : { stall: this.#stallOf(queue, queueOffset, waitedMs, limitMs), ...facts }
  }

  /** Who has the oldest message, if the group's offset does not show that it stands still. */
  #holderOf(queue: GroupQueue, first: number): Partial<OpenStall> | undefined {
    const { clients, progress, poppedBatches, deliveryHistory, trafficHistory, witnesses } = this.#deps
    const { topic, group } = queue
    if (clients.consumerGroup(group)?.messageModel === 'BROADCASTING') {
      const member = this.#deps.memberOffsets.slowestMemberOf(queue)
      const sentTo = member && this.#deps.pullOffsets.ofMember(queue, member.addresses)
      return member && { ...heldBy(member.clientId, first < (sentTo ?? 0)), sentTo }
    }
    const own = progress.holderOf(queue, first)
    if (own !== undefined) return { ...heldBy(own.client), isSubscribed: true, isUnwanted: own.isUnwanted }
    // A popped message blocks no others, so it matters only if nothing else is consumed either.
    const batch = poppedBatches.holding(queue, first)
    const popper = batch && deliveryHistory.holders.get(batch)
    const client = popper?.isPostponed === false ? witnesses.clientAt(group, popper.address) : undefined
    const isBlocked = client !== undefined && trafficHistory.trend([topic], group, false)?.outPerSecond === 0
    return isBlocked ? heldBy(client) : undefined
  }

  #ofKey(parent: Omit<GroupQueue, 'queueId'>, key: HeldKey, limitMs: number): QueueFacts {
    const { clients, deliveryHistory, clock } = this.#deps
    const { topic, queueOffset, messages, waitedMs, attempt, recipient, hasOtherFailures } = key
    const last = deliveryHistory.lastFinishOf(parent.group, recipient)
    const [client, other] = clients.clientIds(parent.group)
    const stall: StallFacts = {
      ...this.#stallOf({ ...parent, queueId: 0 }, queueOffset, waitedMs, limitMs),
      popped: { isInvisible: false },
      reader: { client: other === undefined ? client : undefined, address: '', hasMessage: true },
      handling: {
        ...observedHandling({ limitMs, waitedMs }, attempt, last, clock.nowMs()),
        hasCompany: hasOtherFailures,
      },
    }
    return { topic, queueId: 0, messages, ageMs: waitedMs, stall }
  }

  #stallOf(queue: GroupQueue, queueOffset: number, waitedMs: number, limitMs: number): StallFacts {
    const { topics, forbidden, locks, poppedBatches, deliveryHistory, clients, clock, options } = this.#deps
    const { topic, group } = queue
    const popped = poppedBatches.ordered.deliveryOf(queue, queueOffset)
    const last = deliveryHistory.lastFinishOf(group, poppedBatches.ordered.flightOf(queue)?.holder?.consumer)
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
      isSkippable: poppedBatches.inFlight(queue) === 0,
      locker: locks.holderOf(group, queue),
      popped: popped && { isInvisible: popped.visibleMs > clock.nowMs() },
      handling: popped && observedHandling({ limitMs, waitedMs }, popped.attempt, last, clock.nowMs()),
    }
  }

  async #ageOf({ topic, queueId }: GroupQueue, queueOffset: number): Promise<number | undefined> {
    const { store, clock } = this.#deps
    const storedMs = await store.timeOfQueueOffset(topic, queueId, queueOffset, true).catch(unlessBug)
    return storedMs === undefined ? undefined : Math.max(0, clock.nowMs() - storedMs)
  }
}
