/**
 * On the leader: moves a group's retries to where its present consumers read them. Those that pull read `%RETRY%group`,
 * and those that pop read one retry topic for each topic, so a group that changes its client would leave them behind.
 * The messages are popped with no invisible time, and `PopRevival` stores them again where `redirect` says.
 */
import { workMeter } from '../../../lib/pacing.ts'
import { isLightQueue } from '../../../message/logical-queues.ts'
import { poppedTopicOf, popRetryTopics } from '../../../message/pop-retries.ts'
import { EditedProperties, findProperty, PropertyName } from '../../../message/properties.ts'
import { draftFrom } from '../../../message/real-destination.ts'
import type { RecordDraft, StoredMessage } from '../../../message/record.ts'
import { withRequiredProperty } from '../../../message/retry-properties.ts'
import { isDlqTopic, isRetryTopic, retryTopic } from '../../../message/topic-name.ts'
import { busy } from '../../foundation/common/errors.ts'
import { consumableTopic } from '../../foundation/metadata/topics.ts'
import type { TopicGroup } from '../../foundation/progress/consumer-kind.ts'
import type { PeriodicTask } from '../../foundation/tasks/tasks.ts'
import type { InTerm } from '../../foundation/tasks/terms.ts'
import type { OffsetInheritanceDeps } from '../consume/offset-inheritance.ts'
import { consumeOperations } from '../consume/operations.ts'
import { popRetryDestination } from '../consume/retry-topics.ts'
import { deadLetterOf } from '../delivery/dead-letters.ts'
import type { DeliveryServices } from '../delivery/services.ts'
import type { MessageHomes } from '../outbox/homes.ts'
import type { Pops } from './pops.ts'

export interface RetryRelayDeps extends DeliveryServices, Pick<OffsetInheritanceDeps, 'brokersOf'> {
  readonly pops: Pops
  readonly messageHomes: MessageHomes
}

const PERIOD_MS = 1_000
/** A topic counts as popped for this long after a pop, and all do for this long after an election. */
const POPPING_MS = 10_000
const ASK_TIMEOUT_MS = 1_000
const GROUPS_MAX = 100_000
/** For each group. Unlike topics, they need not exist. */
const LIGHT_QUEUES_MAX = 1_024

export class RetryRelay {
  readonly #deps: InTerm<RetryRelayDeps>
  readonly #task: PeriodicTask
  readonly #startMs: number
  /** By group and topic, when it was last popped. */
  readonly #pops = new Map<string, Map<string, number>>()
  /** By topic. Failures are kept too, because every redelivery waits while a lookup times out. */
  readonly #homes = new Map<string, Promise<string | undefined>>()
  #lastRunMs = -Infinity

  constructor(deps: InTerm<RetryRelayDeps>) {
    this.#deps = deps
    this.#startMs = deps.clock.monotonicMs()
    this.#task = deps.tasks.every({ name: 'retry-relay', periodMs: PERIOD_MS }, () => this.#run())
    deps.tasks.every({ name: 'retry-homes', periodMs: POPPING_MS }, () => this.#homes.clear())
  }

  /** Pops are observed, because a heartbeat does not say how its client reads, and RocketMQ's proxy sends none. */
  popped({ topic, group }: TopicGroup): void {
    const topics = this.#pops.get(group) ?? new Map<string, number>()
    if (topics.size === 0 && this.#pops.size < GROUPS_MAX) this.#pops.set(group, topics)
    if (topics.has(topic) || !isLightQueue(topic) || topics.size < LIGHT_QUEUES_MAX) {
      topics.set(topic, this.#deps.clock.monotonicMs())
    }
  }

  /** Readdresses a retry that no consumer would read. Rejects if its destination cannot be found or created now. */
  async redirect(group: string, retry: StoredMessage): Promise<RecordDraft> {
    const { topics, groups, autoCreate, messageHomes, owners, options } = this.#deps
    if (!this.#isStranded({ topic: retry.topic, group })) return draftFrom(retry)
    const { RETRY_TOPIC, ORIGIN_GROUP } = PropertyName
    const properties = EditedProperties.of(retry.properties)
    const named = findProperty(retry.properties, RETRY_TOPIC) ?? retry.topic
    const popped = poppedTopicOf(retry.topic, group)
    if (popped !== undefined) {
      // The name of the retry topic no longer says where it is from. A dead letter's origin may be closed to its
      // reader.
      const origin = isRetryTopic(named) || isDlqTopic(popped) ? popped : named
      const marked = withRequiredProperty(properties.without(ORIGIN_GROUP), RETRY_TOPIC, origin)
      return draftFrom(retry, { topic: retryTopic(group), queueId: 0, properties: marked.toBuffer() })
    }
    const owner = owners.ownerOf('groups', group)
    const origin = this.#poppedAs(group, named)
    const isHere = consumableTopic(topics, origin) !== undefined
    const home =
      isHere || isRetryTopic(origin)
        ? undefined
        : await this.#homes.getOrInsertComputed(origin, () => this.#homeOf(origin))
    if (isRetryTopic(origin) || (!isHere && home === undefined)) {
      return deadLetterOf(autoCreate, retry, { group, owner, reconsumeTimes: retry.reconsumeTimes })
    }
    const topic = popRetryDestination({ topics, groups }, origin, group, options.enableRetryTopicV2)
    const draft = draftFrom(retry, { topic, queueId: 0 })
    if (home !== undefined) return messageHomes.handTo(home, draft)
    await autoCreate.topicWithQueues(topic, 1, owner)
    return draft
  }

  /** The topic with which the group pops a message that names `origin`. */
  #poppedAs(group: string, origin: string): string {
    const popped = [...(this.#pops.get(group)?.keys() ?? [])]
    // An ordered Java consumer leaves out its namespace.
    const names = [origin, group.slice(0, group.indexOf('%') + 1) + origin]
    const isKnown = (name: string): boolean => this.#deps.topics.has(name)
    return (
      names.find((name) => popped.includes(name)) ??
      // Their messages name the topic that they were sent to.
      popped.find((name) => isDlqTopic(name) || isLightQueue(name)) ??
      names.find(isKnown) ??
      origin
    )
  }

  async #homeOf(topic: string): Promise<string | undefined> {
    const { brokersOf, brokerGroups, otherGroups, identity } = this.#deps
    const names = await brokersOf(topic)
    if (names === undefined) throw busy(`no name server has said which broker group has ${topic}`)
    const others = brokerGroups.namesIn('active').filter((name) => name !== identity.brokerName)
    // No route lists a group that is down, so the topic counts as deleted only once every group has responded.
    const ask = async (name: string): Promise<string[]> => {
      const { consumers } = await otherGroups.call(
        name,
        consumeOperations.listTopicConsumers,
        { topic },
        ASK_TIMEOUT_MS,
      )
      return consumers.length > 0 ? [name] : []
    }
    return names.find((name) => others.includes(name)) ?? (await Promise.all(others.map(ask))).flat()[0]
  }

  /** Whether no consumer reads this retry topic of the group, while some would read its messages in the other kind. */
  #isStranded({ topic, group }: TopicGroup): boolean {
    const { clients, topics, clock } = this.#deps
    const pops = this.#pops.get(group)
    if (this.#isSubscribed(group, topic) || pops?.has(topic) === true) return false
    const popped = poppedTopicOf(topic, group)
    if (popped === undefined) return pops !== undefined
    return (
      clock.monotonicMs() - this.#startMs >= POPPING_MS &&
      pops?.has(popped) !== true &&
      clients.consumerGroup(group)?.consumeType !== 'CONSUME_POP' &&
      topics.has(retryTopic(group)) &&
      [popped, retryTopic(group)].every((name) => this.#isSubscribed(group, name))
    )
  }

  #isSubscribed(group: string, topic: string): boolean {
    const { clients } = this.#deps
    return (
      clients.subscription(group, topic) !== undefined ||
      clients.mixedSubscriptions(group).some(({ subscribed }) => subscribed.filters.has(topic))
    )
  }

  async #run(): Promise<void> {
    const { clients, topics, polls, clock } = this.#deps
    const spend = workMeter(clock)
    const sinceMs = this.#lastRunMs
    const nowMs = clock.monotonicMs()
    this.#lastRunMs = nowMs
    for (const [group, pops] of this.#pops) {
      for (const [topic, atMs] of pops) {
        if (polls.count(topic, group) > 0) pops.set(topic, clock.monotonicMs())
        else if (nowMs - atMs >= POPPING_MS) pops.delete(topic)
      }
      if (pops.size === 0) this.#pops.delete(group)
      // An older pop may be that of a consumer which has read both kinds, and has just stopped.
      if (pops.values().some((atMs) => atMs > sinceMs)) await this.#relay({ topic: retryTopic(group), group })
      await spend(2 + pops.size)
    }
    for (const group of clients.consumerGroups()) {
      const subscribed = [...(clients.consumerGroup(group)?.subscriptions.keys() ?? [])]
      const retries = subscribed.flatMap((topic) => popRetryTopics(topic, group)).filter((name) => topics.has(name))
      for (const topic of retries) await this.#relay({ topic, group })
      await spend(1 + subscribed.length)
    }
  }

  async #relay(reader: TopicGroup): Promise<void> {
    const { progress, offsets, groups, pops, term } = this.#deps
    const { topic, group } = reader
    for (const { queueId, max } of groups.has(group) ? progress.spans(topic) : []) {
      if ((offsets.get(topic, group, queueId) ?? 0) >= max || !term.isCurrent || !this.#isStranded(reader)) continue
      await pops.expire({ topic, group, queueId }).catch((error: unknown) => this.#task.skipped(topic, error))
    }
  }
}
