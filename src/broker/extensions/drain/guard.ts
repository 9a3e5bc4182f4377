/**
 * Refuses the writes of clients while the group is draining. The state is read from the group's own copy of the
 * cluster-wide metadata, so it survives elections and restarts, and applies while the metadata group is down.
 */
import { withoutStack } from '../../../lib/errors.ts'
import { IS_DRAINING } from '../../../domain/draining.ts'
import { isDlqTopic, isRetryTopic, MQTT_TOPIC, replyTopic, isTemporaryTopic } from '../../../message/topic-name.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { DrainBase } from './table.ts'

export class DrainGuard {
  readonly #deps: DrainBase

  constructor(deps: DrainBase) {
    this.#deps = deps
  }

  get isActive(): boolean {
    return this.#deps.cluster.isLeaving()
  }

  /**
   * Whether another feature moves the topic to a new group with its messages. That feature then decides when it stops
   * accepting writes.
   */
  movesItself(topic: string): boolean {
    return topic === MQTT_TOPIC || isTemporaryTopic(topic) || this.#deps.queueLocations.isStatic(topic)
  }

  /**
   * Whether routes show the topic as read-only in this group. Retry, dead-letter and reply topics stay writable,
   * because consumers need them.
   */
  covers(topic: string): boolean {
    if (!this.isActive || isRetryTopic(topic) || isDlqTopic(topic) || this.movesItself(topic)) return false
    return topic !== replyTopic(this.#deps.identity.clusterName)
  }

  /**
   * `BROKER_DRAINING` if a new message for `topic` must not be stored. `topic` is undefined for a message that the
   * group already had, such as one that a consumer returns, which is refused only once the group is closed or removed.
   */
  refusal(topic: string | undefined): Error | undefined {
    const { cluster, drainTable, identity } = this.#deps
    if (!this.isActive) return undefined
    if (!drainTable.isClosed && cluster.ownState !== 'removed' && (topic === undefined || !this.covers(topic))) {
      return undefined
    }
    const message = `broker group ${identity.brokerName} ${IS_DRAINING}; send to another group`
    return withoutStack(() => brokerError('BROKER_DRAINING', message))
  }
}
