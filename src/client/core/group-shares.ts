/**
 * What a member knows about the other members' subscriptions, which differ during a rolling deployment. A RaftMQ broker
 * stops a read before a message that only another member wants. That member then pops it, or is passed the queue.
 */
import { holdsRetries, SubscribedMessages } from '../../filter/subscribed-messages.ts'
import { propertyText } from '../../message/properties.ts'
import { GroupSharesBody } from '../../remoting/bodies/client.ts'
import { RaftmqCode, ResponseCode } from '../../remoting/codes.ts'
import type { Connection } from '../../remoting/connection.ts'
import { type ReadingMember, succeeded } from './broker-client.ts'
import type { ClientCore } from './client-core.ts'
import type { MessageQueue } from './message-queue.ts'
import type { ReceivedMessage } from './received-message.ts'
import { decodeResponse } from './responses.ts'
import type { SubscriptionData } from './subscription.ts'

export interface GroupSharesDeps {
  readonly core: ClientCore
  readonly group: string
  subscriptions(): readonly SubscriptionData[]
  /** False for a consumer that does not divide queues with others. */
  isEnabled(): boolean
  /** Called when another member turns out to want messages of the topic that this one skips. */
  readonly onWanted?: (topic: string) => void
  /** Called when an answer that nobody has waited for differs from the last one. */
  readonly onChange?: () => void
}

interface OtherFilter {
  readonly topic: string
  /** Infinity while a member has the filter. */
  untilMs: number
}

/**
 * How long messages still wait for a member that is no longer registered. It covers a reconnect after a broker's
 * restart, and a deployment that stops a process before it starts the next.
 */
const ABSENCE_MS = 10_000
/** Keeps a request header small. */
const OTHER_FILTERS_MAX = 64
const TIMEOUT_MS = 1_000
/** A follower answers for its leader, which may be upgraded while the connection lasts. */
const UNSUPPORTED_MS = 60_000
const ALIKE: GroupSharesBody = { members: [], otherFilters: [], passedQueues: [] }

export class GroupShares {
  readonly #deps: GroupSharesDeps
  /** By broker name: the last answer, if the members differed. */
  readonly #mixed = new Map<string, GroupSharesBody>()
  /** By broker name and id. */
  readonly #otherFilters = new Map<string, Map<string, OtherFilter>>()
  readonly #unsupportedUntilMs = new WeakMap<Connection, number>()
  #members: GroupSharesBody['members'] = []
  #subscribed: SubscribedMessages | undefined
  #revision = 0

  constructor(deps: GroupSharesDeps) {
    this.#deps = deps
  }

  /** For heartbeats. */
  get revision(): number | undefined {
    return this.#deps.isEnabled() ? this.#revision : undefined
  }

  get isMixed(): boolean {
    return this.#mixed.size > 0
  }

  subscriptionsChanged(): void {
    this.#revision += 1
    this.#subscribed = undefined
  }

  /** False for a retry of a message that this member has not subscribed to. `storedTopic` is where the message is. */
  wants(storedTopic: string, message: ReceivedMessage): boolean {
    const { group } = this.#deps
    if (!holdsRetries(storedTopic, group) || !this.#deps.isEnabled()) return true
    this.#subscribed ??= new SubscribedMessages(group, this.#deps.subscriptions())
    return this.#subscribed.in(storedTopic).matches(Buffer.from(propertyText([...message.properties])))
  }

  /** Identifies this member in a pull or pop. */
  readerOf(topic: string, brokerName: string): ReadingMember | undefined {
    const { core, group } = this.#deps
    if (!this.#deps.isEnabled()) return undefined
    const otherFilters: string[] = []
    const known = this.#otherFilters.get(brokerName)
    for (const [id, filter] of known ?? []) {
      if (filter.untilMs <= core.options.clock.monotonicMs()) known?.delete(id)
      else if (filter.topic === topic || holdsRetries(topic, group)) otherFilters.push(id)
    }
    return { clientId: core.clientId, otherFilters: otherFilters.slice(0, OTHER_FILTERS_MAX) }
  }

  /** The members that subscribe to the topic. Undefined if all subscribe alike. */
  subscribersOf(topic: string): string[] | undefined {
    if (this.#members.length === 0) return undefined
    return this.#members.flatMap(({ clientIds, topics }) => (topics.includes(topic) ? clientIds : []))
  }

  /** The member to which the queue was passed, if any. */
  holderOf(queue: MessageQueue): string | undefined {
    const passed = this.#mixed.get(this.#deps.core.routes.groupOf(queue))?.passedQueues
    return passed?.find(({ topic, queueId }) => topic === queue.topic && queueId === queue.queueId)?.clientId
  }

  /**
   * Asks the leaders, and resolves with the first answer, so that a broker group that is down delays nothing. One is
   * enough while the members subscribe alike. Returns false if none has answered.
   */
  async update(): Promise<boolean> {
    const { core, onChange } = this.#deps
    const names = core.routes
      .brokers()
      .flatMap(({ brokerName }) => (core.routes.isUsable(brokerName) ? brokerName : []))
    if (!this.#deps.isEnabled() || names.length === 0) return true
    if (!this.isMixed) {
      const [any = ''] = names.splice(names.length === 1 ? 0 : core.options.random.integer(0, names.length - 1), 1)
      const isChanged = await this.#ask(any).catch(() => undefined)
      if (isChanged === false || names.length === 0) return isChanged !== undefined
    }
    let answers = 0
    const asking = names.map(async (brokerName) => {
      const isChanged = await this.#ask(brokerName)
      if (answers++ > 0 && isChanged) onChange?.()
    })
    await Promise.any(asking).catch(() => undefined)
    return answers > 0
  }

  /** Gives a queue to the member that wants its next message. Throws the errors of `ClientCore.callLeader`. */
  async pass(queue: MessageQueue, clientId: string): Promise<void> {
    const { core, group: consumerGroup } = this.#deps
    const { topic, queueId, brokerName: bname } = queue
    const request = { code: RaftmqCode.PASS_QUEUE, header: { consumerGroup, topic, queueId, clientId, bname } }
    const limits = { timeoutMs: core.options.requestTimeoutMs, signal: core.closing }
    await core.callLeader(
      queue,
      async (address, options) => succeeded(await core.invoke(address, request, options)),
      limits,
    )
  }

  /** Returns whether the answer has changed. */
  async #ask(brokerName: string): Promise<boolean> {
    const shares = await this.#request(brokerName)
    const isChanged = JSON.stringify(shares) !== JSON.stringify(this.#mixed.get(brokerName) ?? ALIKE)
    if (shares.members.length === 0) this.#mixed.delete(brokerName)
    else this.#mixed.set(brokerName, shares)
    this.#members = shares.members
    const known = this.#otherFilters.getOrInsertComputed(brokerName, () => new Map<string, OtherFilter>())
    const nowMs = this.#deps.core.options.clock.monotonicMs()
    for (const [id, filter] of known) {
      filter.untilMs = Math.min(filter.untilMs, nowMs + ABSENCE_MS)
      if (filter.untilMs <= nowMs) known.delete(id)
    }
    for (const { id, topic } of shares.otherFilters) {
      if (!known.has(id)) this.#deps.onWanted?.(topic)
      known.set(id, { topic, untilMs: Number.POSITIVE_INFINITY })
    }
    return isChanged
  }

  async #request(bname: string): Promise<GroupSharesBody> {
    const { core, group: consumerGroup } = this.#deps
    const { clock } = core.options
    const address = core.routes.leader(bname) ?? ''
    const connection = core.remoting.existing(address)
    if (clock.monotonicMs() < ((connection && this.#unsupportedUntilMs.get(connection)) ?? -Infinity)) return ALIKE
    const request = { code: RaftmqCode.GET_GROUP_SHARES, header: { consumerGroup, clientId: core.clientId, bname } }
    const response = await core.invoke(address, request, { timeoutMs: TIMEOUT_MS, signal: core.closing })
    if (response.code !== ResponseCode.REQUEST_CODE_NOT_SUPPORTED) {
      return decodeResponse(GroupSharesBody, succeeded(response).body)
    }
    if (connection !== undefined) this.#unsupportedUntilMs.set(connection, clock.monotonicMs() + UNSUPPORTED_MS)
    return ALIKE
  }
}
