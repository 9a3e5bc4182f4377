/** Reads what a group has stored, without changing it: it sends no marker and commits no offset. */
import { Admin } from '../../client/admin/admin.ts'
import { AdminConnection } from '../../client/admin/base/connection.ts'
import { ScriptFilters } from '../../client/admin/consumer-groups/script-filters.ts'
import { topicSettings } from '../../client/admin/topics/topic-configs.ts'
import { pull } from '../../client/core/broker-client.ts'
import type { MessageQueue } from '../../client/core/message-queue.ts'
import { subscriptionOf } from '../../client/core/subscription.ts'
import { leaderOf } from '../../client/core/topic-route.ts'
import { GAP_STEP } from '../../domain/queue-gaps.ts'
import { silentLog } from '../../lib/log.ts'
import { storedMessages } from '../../local-cluster/recording/recorded-deliveries.ts'
import type { StoredMessage } from '../../message/record.ts'
import { TOOLS_GROUP, topicNameError } from '../../message/topic-name.ts'
import { retryUntilSuccess } from '../load/retry-until.ts'
import type { ClusterDeps } from '../load/topic-follower.ts'

export interface FinalLog {
  /** Visits the messages that the topic has now, if it exists. Resolves with what it has removed on purpose. */
  read(topic: string, visit: (message: StoredMessage) => void): Promise<Removed>
  groupsWithScripts(): Promise<readonly string[]>
}

export interface Removed {
  readonly isCompacted: boolean
  /** It acknowledges a message whose idempotency key it has, without storing it. */
  readonly isDeduplicated: boolean
  /** By queue id: the offset below which a purge, a limit or retention has removed the messages. */
  readonly below: ReadonlyMap<number, number>
}

const PULL_MESSAGES = 4_096

export interface GroupLogDeps extends ClusterDeps {
  /** For each request, so that a long log is no reason to give up. */
  readonly readTimeoutMs: number
  readonly signal: AbortSignal
}

export class GroupLog implements FinalLog {
  readonly #deps: GroupLogDeps
  readonly #connection: AdminConnection

  constructor(deps: GroupLogDeps) {
    const { clock, access } = deps
    this.#deps = deps
    this.#connection = new AdminConnection({ ...access, clock, log: silentLog })
  }

  close(): void {
    this.#connection.close()
  }

  async groupsWithScripts(): Promise<readonly string[]> {
    const { filters } = await this.#ask(() => new ScriptFilters(this.#connection).list())
    return filters.map(({ group }) => group)
  }

  async read(topic: string, visit: (message: StoredMessage) => void): Promise<Removed> {
    const connection = this.#connection
    // The brokers are asked, because a name server drops the routes of a group for a moment when its leader changes.
    const settings = await this.#ask(async () => {
      // A refused send may have named anything.
      if (topicNameError(topic) !== undefined) return []
      if ((await connection.brokers()).length === 0) throw new Error('the name server knows no broker')
      return topicSettings(connection, topic, {})
    })
    const queues = settings.length === 0 ? [] : await this.#ask(() => new Admin(connection).topicStats(topic))
    for (const { queue, minOffset, maxOffset } of queues) await this.#readQueue(queue, minOffset, maxOffset, visit)
    // A queue that has lost all its messages begins after the gap, which is no removal.
    const trimmed = queues.filter(({ minOffset }) => minOffset % GAP_STEP !== 0)
    return {
      isCompacted: settings.some(({ cleanupPolicy }) => cleanupPolicy === 'COMPACTION'),
      isDeduplicated: settings.some(({ deduplicationWindowMs }) => deduplicationWindowMs > 0),
      below: new Map(trimmed.map(({ queue, minOffset }) => [queue.queueId, minOffset])),
    }
  }

  async #readQueue(
    queue: MessageQueue,
    from: number,
    end: number,
    visit: (message: StoredMessage) => void,
  ): Promise<void> {
    const connection = this.#connection
    const subscription = subscriptionOf(queue.topic, '*', 0)
    const request = { group: TOOLS_GROUP, queue, subscription, maxMessages: PULL_MESSAGES, suspendTimeoutMs: 0 }
    let address: string | undefined
    for (let queueOffset = from; queueOffset < end;) {
      const { body, nextOffset } = await this.#ask(async () => {
        const leader = address ?? leaderOf(await connection.groupOfQueue(queue))
        address = undefined
        if (leader === undefined) throw new Error(`${queue.brokerName} has no leader`)
        const response = await pull(connection.invoke, leader, { ...request, queueOffset })
        if (response.nextOffset <= queueOffset) {
          throw new Error(`queue ${queue.queueId} ends at ${queueOffset}, not ${end}`)
        }
        address = leader
        return response
      })
      for (const message of storedMessages([body])) visit(message)
      queueOffset = nextOffset
    }
  }

  #ask<Result>(request: () => Promise<Result>): Promise<Result> {
    const { clock, readTimeoutMs, signal } = this.#deps
    signal.throwIfAborted()
    return retryUntilSuccess(clock, request, signal, readTimeoutMs)
  }
}
