/**
 * Handles client heartbeats and unregistration (RocketMQ ClientManageProcessor, DefaultConsumerIdsChangeListener). The
 * leader creates groups and retry topics, and notifies a group's members when it changes. A follower reports to the
 * leader.
 */
import { errorCode } from '../../../lib/errors.ts'
import { TopicFlag } from '../../../domain/topic-flags.ts'
import { retryTopic } from '../../../message/topic-name.ts'
import type { ClientSession, RequestContext } from '../api/context.ts'
import type { ResultOf } from '../api/operation.ts'
import type { Heartbeat, ConsumerInfo } from '../api/shapes.ts'
import type { Base } from '../base/base.ts'
import { chargedTo } from '../common/ports.ts'
import { type AutoCreate, retryTopicConfig } from '../metadata/auto-create.ts'
import type { TopicConfig } from '../metadata/topics.ts'
import type { ClientRelay } from './client-relay.ts'
import type { Clients } from './clients.ts'
import { registrantOf } from './member.ts'
import type { sessionOperations } from './operations.ts'
import { usesClassFilter } from './subscription.ts'
import { findMismatchedTopics } from './subscription-mismatch.ts'
import { ownerOf } from '../limits/owner.ts'

export interface ClientSessionsDeps extends Base {
  readonly clients: Clients
  readonly relay: ClientRelay
  readonly autoCreate: AutoCreate
}

/** A client's explicit request to leave groups. */
export interface Unregistration {
  readonly username: string
  readonly clientId: string
  readonly producerGroup: string | undefined
  readonly consumerGroup: string | undefined
}

/** Rate limit for rebalance notifications, per group. */
const NOTIFICATIONS_PER_SECOND = 1_000
/** Each notified member fetches the member list. This limits the total client ids in those lists, per group. */
const LISTED_IDS_PER_SECOND = 200_000
/** Shorter cooldowns are skipped, so small groups are always notified immediately. */
const COOLDOWN_MIN_MS = 50
/** Members rebalance on their own at this interval (RocketMQ RebalanceService waitInterval). */
const COOLDOWN_MAX_MS = 20_000

/** A follower reports an unchanged heartbeat again after this fraction of the expiry time. */
const REPORT_INTERVAL_FRACTION = 1 / 3

export class ClientSessions {
  readonly #deps: ClientSessionsDeps
  /** Groups to notify at the end of this event loop turn. */
  readonly #changed = new Set<string>()
  /** Large groups in their cooldown. The value is true if the group has changed since its last notification. */
  readonly #coolingDown = new Map<string, boolean>()
  /**
   * The last heartbeat reported to the leader, per session. It is held weakly, because it is only compared and no
   * budget covers it.
   */
  readonly #lastReported = new WeakMap<
    ClientSession,
    { readonly heartbeat: WeakRef<Heartbeat>; readonly atMs: number }
  >()

  readonly #leaveListeners: ((session: ClientSession) => void)[] = []

  constructor(deps: ClientSessionsDeps) {
    this.#deps = deps
    deps.clients.onGroupChanged((group) => {
      // Broadcast consumers do not rebalance.
      if (deps.clients.consumerGroup(group)?.messageModel !== 'BROADCASTING') this.#groupChanged(group)
    })
    deps.clients.onReported(({ consumers }, owner) => {
      // After a failure, the client's next reported heartbeat retries the creation.
      this.#ensureGroups(consumers, owner).catch(() => undefined)
    })
  }

  /**
   * Handles a local client's heartbeat. Resolves once its groups and retry topics exist, or with undefined on a
   * follower.
   */
  async heartbeat(
    context: RequestContext,
    heartbeat: Heartbeat,
  ): Promise<ResultOf<typeof sessionOperations.heartbeat>> {
    const { clients, relay, leadership } = this.#deps
    const { session } = context
    if (session.closed) return undefined
    const registrant = registrantOf(context)
    relay.checkBacklog(heartbeat, ownerOf(registrant))
    const location = relay.locationOf(session)
    const mismatched = leadership.isReady ? findMismatchedTopics(clients, heartbeat) : []
    clients.heartbeat(heartbeat, location, registrant)
    if (this.#shouldReport(session, heartbeat)) {
      relay.reportToLeader({ kind: 'heartbeat', connectionId: location.connectionId, heartbeat, registrant })
    }
    await this.#ensureGroups(heartbeat.consumers, ownerOf(registrant)).catch((error: unknown) => {
      // On full disks the failure is ignored: the consumer can read without its group and retry topic, which a later
      // heartbeat creates.
      if (!leadership.isReadOnly && errorCode(error) !== 'BROKER_DISK_FULL') throw error
    })
    if (!leadership.isReady) return undefined
    const members = heartbeat.consumers.map((consumer) => clients.membersDigest(consumer.groupName))
    const isShared = ({ groupName }: ConsumerInfo): boolean => clients.filtersOf(groupName, false) !== undefined
    const mismatchedTopics = mismatched.length > 0 && heartbeat.consumers.every(isShared) ? [] : mismatched
    const maxRetries = this.#deps.groups.get(heartbeat.consumers[0]?.groupName ?? '')?.retryMaxTimes
    return { memberDigests: members, mismatchedTopics, maxRetries }
  }

  /** Calls `listener` when a consumer unregisters on this node. */
  onConsumerLeft(listener: (session: ClientSession) => void): void {
    this.#leaveListeners.push(listener)
  }

  unregister(session: ClientSession, request: Unregistration): void {
    const { clients, relay } = this.#deps
    clients.unregister(request)
    this.#lastReported.delete(session)
    relay.reportToLeader({ kind: 'unregister', connectionId: relay.locationOf(session).connectionId, ...request })
    if (request.consumerGroup !== undefined) for (const listener of this.#leaveListeners) listener(session)
  }

  /**
   * Notifies all groups once the routes name this node as the leader. The previous leader may be paused or partitioned
   * while it holds their pulls; the notification makes consumers switch to this node.
   */
  leaderRegistered(): void {
    for (const group of this.#deps.clients.consumerGroups()) this.#groupChanged(group)
  }

  /**
   * Whether the heartbeat must be reported to the leader. A new leader gets all clients through
   * `ClientRelay.reportAll`.
   */
  #shouldReport(session: ClientSession, heartbeat: Heartbeat): boolean {
    const { clock, options } = this.#deps
    const atMs = clock.monotonicMs()
    const last = this.#lastReported.get(session)
    const isKnown =
      last?.heartbeat.deref() === heartbeat &&
      atMs - last.atMs < options.channelExpiredTimeout * REPORT_INTERVAL_FRACTION
    if (!isKnown) this.#lastReported.set(session, { heartbeat: new WeakRef(heartbeat), atMs })
    return !isKnown
  }

  /** On the leader, creates any missing subscription groups and retry topics of the consumers. */
  async #ensureGroups(consumers: readonly ConsumerInfo[], owner: string): Promise<void> {
    const { autoCreate, topics, proposals, leadership } = this.#deps
    if (!leadership.isReady) return
    const missing = consumers.filter((consumer) => !this.#isProvisioned(consumer) && !usesClassFilter(consumer))
    if (missing.length === 0) return
    const retryTopics: TopicConfig[] = []
    // A heartbeat may list a group any number of times.
    const groups = [...new Map(missing.map((consumer) => [consumer.groupName, consumer])).values()].flatMap(
      (consumer) => {
        const group = autoCreate.groupOrDefault(consumer.groupName)
        if (group === undefined) return []
        const sysFlag = consumer.unitMode ? TopicFlag.unitSub : 0
        if (group.retryQueueNums > 0) {
          retryTopics.push(retryTopicConfig(group, { sysFlag, order: this.#isOrdered(consumer) }))
        }
        return [group]
      },
    )
    await autoCreate.all({ groups, topics: retryTopics }, owner)
    const reordered = retryTopics.flatMap(({ topicName, order }) => {
      const known = topics.get(topicName)
      return known === undefined || known.order === order ? [] : [{ ...known, order }]
    })
    if (reordered.length > 0) {
      await proposals.command(chargedTo(owner, topics.commands.update({ rows: reordered, changes: [] })))
    }
  }

  #isProvisioned(consumer: ConsumerInfo): boolean {
    const { groups, topics } = this.#deps
    const group = groups.get(consumer.groupName)
    if (group === undefined) return false
    return group.retryQueueNums <= 0 || topics.get(retryTopic(group.groupName))?.order === this.#isOrdered(consumer)
  }

  /** A group's retry topic is ordered if any of its subscribed topics is. */
  #isOrdered({ subscriptionDataSet }: ConsumerInfo): boolean {
    return subscriptionDataSet.some(({ topic }) => this.#deps.topics.get(topic)?.order === true)
  }

  /** Coalesces the changes of one event loop turn, because a new leader registers many clients together. */
  #groupChanged(group: string): void {
    const { clock, leadership } = this.#deps
    if (
      !(leadership.isReady || leadership.isAlone || leadership.isReadOnly) ||
      !this.#deps.options.notifyConsumerIdsChangedEnable
    ) {
      return
    }
    if (this.#coolingDown.has(group)) {
      this.#coolingDown.set(group, true)
      return
    }
    if (this.#changed.size === 0) clock.endOfTurn(() => this.#notifyAll())
    this.#changed.add(group)
  }

  #notifyAll(): void {
    const changed = [...this.#changed]
    this.#changed.clear()
    for (const group of changed) this.#notify(group)
  }

  /**
   * Notifies the members and starts a cooldown. Each notified member fetches the member list, so without throttling n
   * joins would cause n² notifications and n³ listed ids. The next notification covers all changes during the cooldown.
   */
  #notify(consumerGroup: string): void {
    const { clients, groups, relay, clock } = this.#deps
    if (groups.get(consumerGroup)?.notifyConsumerIdsChangedEnable === false) return
    const members = clients.consumers(consumerGroup)
    for (const member of members) relay.notify(member, { kind: 'rebalance', group: consumerGroup })
    const cooldownMs = cooldownMsOf(members.length)
    if (cooldownMs < COOLDOWN_MIN_MS) return
    this.#coolingDown.set(consumerGroup, false)
    clock.after(cooldownMs, () => {
      const isChanged = this.#coolingDown.get(consumerGroup) === true
      this.#coolingDown.delete(consumerGroup)
      if (isChanged) this.#groupChanged(consumerGroup)
    })
  }
}

function cooldownMsOf(members: number): number {
  const seconds = Math.max(members / NOTIFICATIONS_PER_SECOND, members ** 2 / LISTED_IDS_PER_SECOND)
  return Math.min(seconds * 1_000, COOLDOWN_MAX_MS)
}
