/**
 * Resets the consumers that a redirected pull does not reach, above all broadcasting ones (RocketMQ
 * Broker2Client.resetOffset). Part of `ConsumerPositions`.
 */
import { STATIC_BROKER_NAME } from '../../../message/topic-name.ts'
import type { ClientEvent } from '../../foundation/api/context.ts'
import type { OffsetTable } from '../../foundation/api/shapes.ts'
import type { Foundation } from '../../foundation/foundation.ts'

export type QueueOffsets = ReadonlyMap<number, number>
type Reset = Pick<Extract<ClientEvent, { kind: 'offsetReset' }>, 'topic' | 'group' | 'timestampMs' | 'force'>

export class OffsetResetNotifier {
  readonly #deps: Foundation

  constructor(deps: Foundation) {
    this.#deps = deps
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

  /** Whether the group has members that a redirect resets. */
  isPulling({ topic, group }: Pick<Reset, 'topic' | 'group'>): boolean {
    return this.#deps.clients.subscription(group, topic) !== undefined && !this.isNeededBy(topic, group)
  }

  notify({ topic, group, timestampMs, force }: Reset, targets: QueueOffsets): void {
    const { clients, relay, identity, queueLocations } = this.#deps
    const brokerName = queueLocations.isStatic(topic) ? STATIC_BROKER_NAME : identity.brokerName
    const reset = { topic, group, timestampMs, force, offsets: offsetTableOf(brokerName, topic, targets) }
    for (const member of clients.consumers(group)) {
      relay.notify(member, { kind: 'offsetReset', ...reset, language: member.language })
    }
  }

  /** Sends the broadcasting consumers of replaced queues to their `starts`. */
  restarted(topic: string, starts: QueueOffsets): void {
    for (const group of this.#deps.clients.consumerGroups(topic)) {
      if (this.isBroadcasting(group)) this.notify({ topic, group, timestampMs: 0, force: true }, starts)
    }
  }
}

export function offsetTableOf(brokerName: string, topic: string, offsets: QueueOffsets): OffsetTable {
  return [...offsets].map(([queueId, offset]) => [{ brokerName, queueId, topic }, offset])
}
