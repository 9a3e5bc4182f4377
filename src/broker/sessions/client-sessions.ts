/**
 * What follows from clients coming and going (RocketMQ ClientManageProcessor, DefaultConsumerIdsChangeListener): the
 * leader makes their groups and retry topics and tells the members of a group that changed; a follower tells the leader.
 */
import type { Clock } from '../../lib/clock.ts'
import { TopicFlag } from '../../lib/topic-flags.ts'
import { retryTopic } from '../../message/topic-name.ts'
import type { ClientSession } from '../api/context.ts'
import type { ResultOf } from '../api/operations.ts'
import type { Heartbeat, ConsumerInfo } from '../api/shapes.ts'
import type { Proposals } from '../common/ports.ts'
import type { AutoCreate } from '../metadata/auto-create.ts'
import type { SubscriptionGroups } from '../metadata/subscription-groups.ts'
import type { Topics } from '../metadata/topics.ts'
import type { ClientRelay } from './client-relay.ts'
import type { Clients } from './clients.ts'
import { subscribedApart } from './subscription-mismatch.ts'

export interface ClientSessionsDeps {
  readonly clients: Clients
  readonly relay: Pick<ClientRelay, 'placeOf' | 'share' | 'notify'>
  readonly autoCreate: AutoCreate
  readonly topics: Topics
  readonly groups: SubscriptionGroups
  readonly proposals: Pick<Proposals, 'command'>
  /** A slave is alone while its master is away: nobody else tells its consumers of each other. */
  readonly leadership: { readonly isReady: boolean; readonly isAlone: boolean; readonly isReadOnly: boolean }
  readonly clock: Clock
  readonly options: {
    readonly notifyConsumerIdsChangedEnable: boolean
    /** Milliseconds without a heartbeat after which a client is forgotten. */
    readonly channelExpiredTimeout: number
  }
}

/** A client leaves groups in so many words. */
export interface Leaving {
  readonly clientId: string
  readonly producerGroup: string | undefined
  readonly consumerGroup: string | undefined
}

/** To one group. */
const NOTICES_PER_SECOND = 1_000
/** Each member that hears a notice asks for the list of all: names in the lists that one group's notices bring about. */
const NAMES_PER_SECOND = 200_000
/** Small groups are told at once, always. */
const SHORTEST_QUIET_MS = 50
/** By then members look by themselves (RocketMQ RebalanceService waitInterval). */
const LONGEST_QUIET_MS = 20_000

/** A follower tells its leader of a client that says the same once in such a part of the time after which it is forgotten. */
const TOLD_AGAIN_AFTER = 1 / 3

export class ClientSessions {
  readonly #deps: ClientSessionsDeps
  /** Groups whose members are told at the end of this turn. */
  readonly #changed = new Set<string>()
  /** Large groups that were told a moment ago; true: changed since. */
  readonly #waiting = new Map<string, boolean>()
  /** What the leader was told last of each connection. */
  readonly #told = new WeakMap<ClientSession, { readonly heartbeat: Heartbeat; readonly atMs: number }>()

  constructor(deps: ClientSessionsDeps) {
    this.#deps = deps
    deps.clients.onGroupChanged((group) => {
      // Broadcast consumers share nothing out.
      if (deps.clients.consumerGroup(group)?.messageModel !== 'BROADCASTING') this.#groupChanged(group)
    })
    deps.clients.onReported(({ consumers }) => {
      // What cannot be made now is made by the client's next heartbeat, which is reported, too.
      this.#makeWhatIsNeeded(consumers).catch(() => undefined)
    })
  }

  /** A client of this node. Resolves when what its groups need is made; on a follower with undefined. */
  async heartbeat(session: ClientSession, heartbeat: Heartbeat): Promise<ResultOf<'heartbeat'>> {
    const { clients, relay, leadership } = this.#deps
    if (session.closed) return undefined
    const place = relay.placeOf(session)
    const apart = leadership.isReady ? subscribedApart(clients, heartbeat) : []
    clients.heartbeat(heartbeat, place)
    if (this.#isNews(session, heartbeat))
      relay.share({ kind: 'heartbeat', connectionId: place.connectionId, heartbeat })
    await this.#makeWhatIsNeeded(heartbeat.consumers).catch((error: unknown) => {
      // The consumer can read without them; a later heartbeat creates them.
      if (!leadership.isReadOnly) throw error
    })
    if (!leadership.isReady) return undefined
    const members = heartbeat.consumers.map((consumer) => clients.membersDigest(consumer.groupName))
    return { memberDigests: members, mismatchedTopics: apart }
  }

  unregister(session: ClientSession, leaving: Leaving): void {
    const { clients, relay } = this.#deps
    clients.unregister(leaving)
    this.#told.delete(session)
    relay.share({ kind: 'unregister', connectionId: relay.placeOf(session).connectionId, ...leaving })
  }

  /**
   * This node leads by the routes now. Its group's last leader may hold the pulls of consumers and tell them nothing: a
   * stopped process, a cut cable. A notice from here says where to go on.
   */
  leads(): void {
    for (const group of this.#deps.clients.consumerGroups()) this.#groupChanged(group)
  }

  /** Whether the leader is to hear of it. One that began to lead since was told everything (`ClientRelay.tellAll`). */
  #isNews(session: ClientSession, heartbeat: Heartbeat): boolean {
    const { clock, options } = this.#deps
    const atMs = clock.monotonicMs()
    const told = this.#told.get(session)
    const isKnown = told?.heartbeat === heartbeat && atMs - told.atMs < options.channelExpiredTimeout * TOLD_AGAIN_AFTER
    if (!isKnown) this.#told.set(session, { heartbeat, atMs })
    return !isKnown
  }

  /** On the leader: the group of every consumer and its retry topic, which their first heartbeat finds missing. */
  async #makeWhatIsNeeded(consumers: readonly ConsumerInfo[]): Promise<void> {
    const { autoCreate, topics, proposals, leadership } = this.#deps
    if (!leadership.isReady) return
    const lacking = consumers.filter((consumer) => !this.#hasWhatItNeeds(consumer))
    if (lacking.length === 0) return
    await Promise.all(
      lacking.map(async (consumer) => {
        const group = await autoCreate.group(consumer.groupName)
        if (group === undefined || group.retryQueueNums <= 0) return
        const order = this.#isOrdered(consumer)
        const sysFlag = consumer.unitMode ? TopicFlag.unitSub : 0
        const known = await autoCreate.retryTopic(group, { sysFlag, order })
        if (known.order !== order) await proposals.command(topics.commands.update([{ ...known, order }], []))
      }),
    )
  }

  #hasWhatItNeeds(consumer: ConsumerInfo): boolean {
    const { groups, topics } = this.#deps
    const group = groups.get(consumer.groupName)
    if (group === undefined) return false
    return group.retryQueueNums <= 0 || topics.get(retryTopic(group.groupName))?.order === this.#isOrdered(consumer)
  }

  /** Whether a topic that it subscribes to is: then its retry topic is, too. */
  #isOrdered({ subscriptionDataSet }: ConsumerInfo): boolean {
    return subscriptionDataSet.some(({ topic }) => this.#deps.topics.get(topic)?.order === true)
  }

  /** One notice for all that changed in a turn: a new leader hears of many clients at once. */
  #groupChanged(group: string): void {
    const { clock, leadership } = this.#deps
    if (
      !(leadership.isReady || leadership.isAlone || leadership.isReadOnly) ||
      !this.#deps.options.notifyConsumerIdsChangedEnable
    )
      return
    if (this.#waiting.has(group)) {
      this.#waiting.set(group, true)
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
   * Every member of a group that many clients join hears of it, and asks who is there: with a notice for each that joins,
   * n members would be n² notices, and n³ names in the lists they ask for. A group is told again only after as long as its
   * last notices stand for; what changes meanwhile is in the next one.
   */
  #notify(consumerGroup: string): void {
    const { clients, groups, relay, clock } = this.#deps
    if (groups.get(consumerGroup)?.notifyConsumerIdsChangedEnable === false) return
    const members = clients.consumers(consumerGroup)
    for (const member of members) relay.notify(member, { kind: 'rebalance', group: consumerGroup })
    const quietMs = quietMsOf(members.length)
    if (quietMs < SHORTEST_QUIET_MS) return
    this.#waiting.set(consumerGroup, false)
    clock.after(quietMs, () => {
      const isChanged = this.#waiting.get(consumerGroup) === true
      this.#waiting.delete(consumerGroup)
      if (isChanged) this.#groupChanged(consumerGroup)
    })
  }
}

function quietMsOf(members: number): number {
  const seconds = Math.max(members / NOTICES_PER_SECOND, members ** 2 / NAMES_PER_SECOND)
  return Math.min(seconds * 1_000, LONGEST_QUIET_MS)
}
