/**
 * Resets the consumers that have no group offset to be redirected to, above all broadcasting ones (RocketMQ
 * Broker2Client.resetOffset). Part of `ConsumerPositions`.
 */
import { STATIC_BROKER_NAME, topicNameError } from '../../../message/topic-name.ts'
import type { ClientEvent, RequestContext } from '../../foundation/api/context.ts'
import type { OffsetTable } from '../../foundation/api/shapes.ts'
import type { BrokerIdentity } from '../../foundation/common/identity.ts'
import { BudgetedMap } from '../../foundation/limits/budgeted-map.ts'
import type { Budget } from '../../foundation/limits/ledger.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'
import type { QueueLocations } from '../../foundation/metadata/queue-locations.ts'
import type { RequestModes } from '../../foundation/metadata/request-modes.ts'
import { TOPIC_QUEUES_MAX, type Topics } from '../../foundation/metadata/topics.ts'
import type { Leadership } from '../../foundation/replication/leadership.ts'
import type { ClientRelay } from '../../foundation/sessions/client-relay.ts'
import type { Clients } from '../../foundation/sessions/clients.ts'
import type { GroupOffset } from './offset-commits.ts'
import { queueKey } from './stale-ranges.ts'

export interface OffsetResetNotifierDeps {
  readonly clients: Pick<Clients, 'consumers' | 'consumerGroup' | 'consumerGroups'>
  readonly relay: Pick<ClientRelay, 'notify'>
  readonly identity: Pick<BrokerIdentity, 'brokerName'>
  readonly queueLocations: Pick<QueueLocations, 'isStatic'>
  readonly requestModes: Pick<RequestModes, 'get'>
  readonly topics: Pick<Topics, 'has'>
  readonly leadership: Pick<Leadership, 'isReady' | 'view'>
}

export type QueueOffsets = ReadonlyMap<number, number>
type Reset = Pick<Extract<ClientEvent, { kind: 'offsetReset' }>, 'topic' | 'group' | 'timestampMs' | 'force'>

const POSITION_BYTES = 128

export class OffsetResetNotifier {
  readonly #deps: OffsetResetNotifierDeps
  readonly #budget: Budget
  /**
   * The topics that this node deleted after it became the leader but before it was ready. Their broadcasting consumers
   * are notified once it is ready.
   */
  readonly #deferred = new Map<string, QueueOffsets>()
  /** By connection, the positions at which it has pulled from topics that did not exist. */
  readonly #missing = new WeakMap<object, BudgetedMap<number>>()

  constructor(deps: OffsetResetNotifierDeps, budget: Budget) {
    this.#deps = deps
    this.#budget = budget
  }

  isBroadcasting(group: string): boolean {
    return this.#deps.clients.consumerGroup(group)?.messageModel === 'BROADCASTING'
  }

  /**
   * Whether the group needs a notification, because redirecting a pull cannot reset it. The request mode is checked
   * too: with broker-side assignment, a group that pops reports itself as pulling.
   */
  isNeededBy(topic: string, group: string): boolean {
    const { clients, requestModes } = this.#deps
    if (this.isBroadcasting(group) || clients.consumerGroup(group)?.consumeType === 'CONSUME_POP') return true
    return requestModes.get(topic, group)?.mode === 'POP'
  }

  notify({ topic, group, timestampMs, force }: Reset, targets: QueueOffsets, address?: string): void {
    const { clients, relay, identity, queueLocations } = this.#deps
    const brokerName = queueLocations.isStatic(topic) ? STATIC_BROKER_NAME : identity.brokerName
    const reset = { topic, group, timestampMs, force, offsets: offsetTableOf({ brokerName }, topic, targets) }
    for (const member of clients.consumers(group)) {
      if (address === undefined || member.address === address) {
        relay.notify(member, { kind: 'offsetReset', ...reset, language: member.language })
      }
    }
  }

  /** Sends the broadcasting consumers of deleted or replaced queues to their `starts`. */
  restarted(topic: string, starts: QueueOffsets): void {
    const { clients, leadership } = this.#deps
    for (const group of clients.consumerGroups(topic)) {
      if (!this.isBroadcasting(group)) continue
      if (leadership.isReady) this.notify({ topic, group, timestampMs: 0, force: true }, starts)
      else if (leadership.view.role === 'leader') this.#deferred.set(topic, starts)
    }
  }

  roleChanged(): void {
    const { leadership, topics } = this.#deps
    if (!leadership.isReady && leadership.view.role === 'leader') return
    // If the topic exists again, the leader that recreated it has already sent the notification.
    for (const [topic, starts] of this.#deferred) if (!topics.has(topic)) this.restarted(topic, starts)
    this.#deferred.clear()
  }

  /**
   * Remembers the position of a pull from a topic that does not exist, so that the pull can be redirected to 0 if the
   * topic is created again. A consumer that missed the deletion keeps pulling, so any later leader learns its position
   * too.
   */
  pulledMissing(pull: GroupOffset, context: RequestContext): void {
    const { topic, group, queueId, queueOffset } = pull
    const { session } = context
    if (queueOffset <= 0 || queueId < 0 || queueId >= TOPIC_QUEUES_MAX || topicNameError(topic) !== undefined) return
    // A forwarded session lasts for one request, and its end is never reported.
    if (session.closed || session.isForwarded) return
    const known = this.#missing.get(session)
    const positions = known ?? new BudgetedMap<number>(this.#budget)
    if (known === undefined) session.onClose(() => positions.clear())
    this.#missing.set(session, positions)
    const key = queueKey(pull)
    const bytes = POSITION_BYTES + 2 * key.length
    positions.delete(key)
    if (this.#budget.fits(ownerOf(context), bytes)) positions.set(key, queueOffset, ownerOf(context), bytes)
    else this.notify({ topic, group, timestampMs: 0, force: true }, new Map([[queueId, 0]]), session.remoteAddress)
  }

  /**
   * Whether `pulledMissing` has recorded the position of this pull. True only once, because some broadcasting clients
   * ignore a redirect.
   */
  takeMissing(pull: GroupOffset, session: object): boolean {
    const positions = this.#missing.get(session)
    const queueOffset = positions?.get(queueKey(pull))
    positions?.delete(queueKey(pull))
    return queueOffset === pull.queueOffset
  }
}

export function offsetTableOf(
  { brokerName }: Pick<BrokerIdentity, 'brokerName'>,
  topic: string,
  offsets: QueueOffsets,
): OffsetTable {
  return [...offsets].map(([queueId, offset]) => [{ brokerName, queueId, topic }, offset])
}
