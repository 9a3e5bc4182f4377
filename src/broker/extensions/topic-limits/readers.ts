/** Who reads a topic, and which of its messages they have yet to consume. Only the leader knows all of this. */
import type { Clock } from '../../../lib/clock.ts'
import { workMeter } from '../../../lib/pacing.ts'
import {
  isDlqTopic,
  isSystemGroup,
  isSystemTopic,
  MQTT_TOPIC,
  replyTopic,
  SystemTopic,
} from '../../../message/topic-name.ts'
import type { OffsetCommits } from '../../messaging/consume/offset-commits.ts'
import type { PullOffsets } from '../../messaging/consume/pull-offsets.ts'
import type { DestinationsTable } from '../jms/destinations-table.ts'
import { isTemporaryTopic } from '../jms/names.ts'
import type { ConsumerOffsets } from '../../foundation/metadata/consumer-offsets.ts'
import { limitsOf, type LimitedTopic } from '../../foundation/metadata/topic-limits.ts'
import type { MqttTable } from '../mqtt/table.ts'
import type { PopCheckpoints } from '../../messaging/pop/checkpoints.ts'
import type { Clients } from '../../foundation/sessions/clients.ts'
import type { Span } from './contents.ts'
import { largestCounts, type Unconsumed } from './deletions.ts'
import type { LiteProgress } from '../lite/progress.ts'

export interface ReadersDeps {
  readonly offsets: Pick<ConsumerOffsets, 'get' | 'groupsOfTopic'>
  readonly commits: Pick<OffsetCommits, 'pending'>
  readonly pullOffsets: Pick<PullOffsets, 'get'>
  readonly checkpoints: Pick<PopCheckpoints, 'pendingOf'>
  readonly liteProgress: Pick<LiteProgress, 'lagOf'>
  readonly jmsTable: Pick<DestinationsTable, 'backlogs'>
  readonly mqttTable: Pick<MqttTable, 'sessions' | 'shares'>
  readonly clients: Pick<Clients, 'consumerGroups' | 'consumerGroup'>
  readonly identity: { readonly clusterName: string }
  readonly options: { readonly msgTraceTopicName: string }
  readonly clock: Clock
}

export interface Backlog {
  readonly group: string
  readonly messages: number
  /** For each queue that has any of them, the span that starts at the first. */
  readonly spans: readonly Span[]
}

/** Stands for the consumers that a topic does not have yet. */
const NO_GROUP = ''
/** The offline sessions and shared subscriptions, which have consumed what the slowest one has. No consumer group can have this name. */
const MQTT_SESSIONS = 'MQTT sessions'

export class Readers {
  readonly #deps: ReadersDeps

  constructor(deps: ReadersDeps) {
    this.#deps = deps
  }

  /** The groups that have offsets in the topic. Without any, those that are connected, such as broadcasting ones. */
  of(topic: string): string[] {
    const { offsets, clients } = this.#deps
    if (isDlqTopic(topic)) return [NO_GROUP]
    const groups = offsets.groupsOfTopic(topic).filter((group) => !isSystemGroup(group))
    if (topic === MQTT_TOPIC) groups.push(MQTT_SESSIONS)
    if (groups.length > 0) return groups.sort()
    if (!this.#expectsConsumers(topic)) return []
    const connected = clients.consumerGroups(topic).filter((group) => !isSystemGroup(group))
    return connected.length > 0 ? connected.sort() : [NO_GROUP]
  }

  /** The groups whose unconsumed messages the topic's limits protect. */
  protectedIn(topic: LimitedTopic): readonly string[] {
    return limitsOf(topic).backlogGroups ?? this.of(topic.topicName)
  }

  /** What each of `groups` has not consumed of `spans`. Groups that have consumed everything are left out. */
  async *backlogs(topic: string, spans: readonly Span[], groups?: readonly string[]): AsyncGenerator<Backlog> {
    const spend = workMeter(this.#deps.clock)
    for (const group of spans.length === 0 ? [] : (groups ?? this.of(topic))) {
      let messages = 0
      const left: Span[] = []
      for (const { queueId, min, max } of spans) {
        const { next, pending } = this.#progress(topic, group, queueId)
        let [first, units] = [Math.max(min, next), 2]
        messages += Math.max(0, max - first)
        for (const queueOffset of pending) {
          units += 0.05
          if (queueOffset < min || queueOffset >= Math.min(max, next)) continue
          messages++
          first = Math.min(first, queueOffset)
        }
        if (first < max) left.push({ queueId, min: first, max })
        const turn = spend(units)
        if (turn !== undefined) await turn
      }
      if (messages > 0) messages = Math.min(messages, await this.#deps.liteProgress.lagOf({ topic, group }))
      if (messages > 0) yield { group, messages, spans: left }
    }
  }

  /** The counts for the entry that deletes `spans`. */
  async unconsumed(topic: string, spans: readonly Span[]): Promise<Unconsumed> {
    const counts: Unconsumed[number][] = []
    for await (const { group, messages } of this.backlogs(topic, spans)) counts.push([topic, group, messages])
    return largestCounts(counts)
  }

  /** The largest backlog among `groups`, and in each queue the span from the first message that one of them has not consumed. */
  async slowest(topic: string, spans: readonly Span[], groups?: readonly string[]): Promise<Backlog | undefined> {
    const firsts = new Map<number, Span>()
    let largest: Backlog | undefined
    for await (const backlog of this.backlogs(topic, spans, groups)) {
      if (backlog.messages > (largest?.messages ?? 0)) largest = backlog
      for (const span of backlog.spans)
        if (span.min < (firsts.get(span.queueId)?.min ?? Infinity)) firsts.set(span.queueId, span)
    }
    return largest && { ...largest, spans: [...firsts.values()] }
  }

  /** The group has consumed the messages before `next`, except for those in `pending`. */
  #progress(topic: string, group: string, queueId: number): { next: number; pending: Iterable<number> } {
    const { offsets, commits, pullOffsets, checkpoints, jmsTable, clients } = this.#deps
    if (group === MQTT_SESSIONS) return { next: this.#mqttCursor(), pending: [] }
    // A dead letter is handled once any group has passed it, such as that of `raftmq dlq resend`.
    if (group === NO_GROUP) {
      const handlers = isDlqTopic(topic) ? offsets.groupsOfTopic(topic) : []
      return {
        next: handlers.reduce((next, one) => Math.max(next, offsets.get(topic, one, queueId) ?? 0), 0),
        pending: [],
      }
    }
    const queue = { topic, group, queueId }
    const jms = jmsTable.backlogs.get(queue)
    if (jms !== undefined) return { next: jms.next, pending: jms.unacknowledged }
    // Broadcasting consumers keep their offsets to themselves.
    const isBroadcasting = clients.consumerGroup(group)?.messageModel === 'BROADCASTING'
    const known =
      (isBroadcasting ? pullOffsets.get(topic, group, queueId) : undefined) ?? commits.pending(topic, group, queueId)
    return { next: known ?? offsets.get(topic, group, queueId) ?? 0, pending: checkpoints.pendingOf(queue) }
  }

  #mqttCursor(): number {
    const { sessions, shares } = this.#deps.mqttTable
    let lowest = Infinity
    for (const { cursor, owner, subscriptions } of sessions.values())
      if (owner === undefined && subscriptions.size > 0) lowest = Math.min(lowest, cursor)
    for (const { cursor } of shares.values()) lowest = Math.min(lowest, cursor)
    return lowest
  }

  /** Traces, the stored copies of replies and the broker's own records are written whether or not anybody reads them. */
  #expectsConsumers(topic: string): boolean {
    const { identity, options } = this.#deps
    if (isSystemTopic(topic)) return topic === SystemTopic.transactionCheckMax
    return !isTemporaryTopic(topic) && topic !== replyTopic(identity.clusterName) && topic !== options.msgTraceTopicName
  }
}
