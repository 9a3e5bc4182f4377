/**
 * Changes the subscriptions of lite consumers, and ends those of silent ones (RocketMQ LiteSubscriptionCtlProcessor).
 */
import type { LiteStart } from '../../../domain/contracts/lite.ts'
import { LeaseWatcher, type LeaseWatcherDeps } from '../../foundation/leases/lease-watcher.ts'
import { LiteAttribute } from '../../../domain/topic-flags.ts'
import { liteKeyError, liteQueueName } from '../../../message/logical-queues.ts'
import type { RequestOf } from '../../foundation/api/operation.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { chargedTo } from '../../foundation/common/ports.ts'
import type { InTerm } from '../../foundation/tasks/terms.ts'
import { type Binding, checkedGroup, checkedParent, isWildcard, subscriptionRulesOf } from './groups.ts'
import type { liteOperations } from './operations.ts'
import { type LiteBase, type Subscriber, SUBSCRIBERS_MAX, subscriberId, subscriptionCommands } from './subscriptions.ts'

export type LiteClientsDeps = LiteBase & LeaseWatcherDeps

const CHECK_PERIOD_MS = 1_000
const EXPIRED_PER_CHECK = 1_000

export class LiteClients {
  readonly #deps: InTerm<LiteClientsDeps>
  readonly #liveness: LeaseWatcher<Subscriber>
  /** The lost subscriptions that this leader has reported to each client. */
  readonly #notified = new WeakMap<Subscriber, Set<string>>()

  constructor(deps: InTerm<LiteClientsDeps>) {
    this.#deps = deps
    const task = deps.tasks.define({ name: 'lite-subscription-expiry' })
    this.#liveness = new LeaseWatcher(deps, {
      name: 'liteSubscriber',
      idOf: ({ id }) => id,
      periodMs: CHECK_PERIOD_MS,
      peers: () => deps.liteSubscriptions.all(),
      timeoutMs: () => deps.options.liteSubscriptionCheckTimeoutMills,
      checked(expired) {
        // If a deletion fails, the next check reports the client as expired again.
        if (expired.length === 0) task.succeeded()
        for (const { id } of expired.slice(0, EXPIRED_PER_CHECK)) {
          deps.proposals.command(subscriptionCommands.delete(id)).then(
            () => task.succeeded(),
            (error: unknown) => task.skipped(id, error),
          )
        }
      },
    })
    this.#liveness.start()
    deps.term.onEnd(() => this.#liveness.stop())
  }

  heardFrom(id: string): void {
    const subscriber = this.#deps.liteSubscriptions.get(id)
    if (subscriber !== undefined) this.#liveness.heardFrom(subscriber)
  }

  lastAccessMs(subscriber: Subscriber): number {
    return Math.round(this.#deps.clock.nowMs() - this.#liveness.silentMs(subscriber))
  }

  /** The exclusive subscriptions that the client has lost since the last call without `isPeek`. */
  takeUnsubscribed(id: string, isPeek = false): string[] {
    const subscriber = this.#deps.liteSubscriptions.get(id)
    if (subscriber === undefined || subscriber.displaced.size === 0) return []
    const notified = this.#notified.get(subscriber)
    const keys = [...subscriber.displaced].filter((key) => notified?.has(key) !== true)
    if (keys.length > 0 && !isPeek) this.#notified.set(subscriber, new Set(subscriber.displaced))
    return keys
  }

  async sync(request: RequestOf<typeof liteOperations.syncLiteSubscription>, owner: string): Promise<void> {
    const { topic, group, clientId, action, start } = request
    const { liteSubscriptions, topics, groups, proposals, leadership } = this.#deps
    const id = subscriberId(request)
    // '@' separates the parts of a row key. A client id may contain it, because it is the last part, but a topic or
    // group with it could name another client's row. `checkedGroup` throws for such names.
    if ((topic + group).includes('@')) checkedGroup(groups, group, topic)
    if (action === 'clear') return proposals.command(subscriptionCommands.delete(id))
    const { readQueueNums: queues } = checkedParent(topics, topic)
    const { config } = checkedGroup(groups, group, topic)
    if (action !== 'remove' && !config.consumeEnable) {
      throw brokerError('BROKER_ILLEGAL_OPERATION', 'Consumer group is not allowed to consume.')
    }
    if (isWildcard(config)) {
      if (action !== 'add') return
      throw brokerError(
        'BROKER_ILLEGAL_OPERATION',
        `subscribe lite operation is not supported for this group: with ${LiteAttribute.wildcard}, ${group} consumes every lite topic`,
      )
    }
    const keys = new Set(request.liteTopics)
    for (const key of action === 'remove' ? [] : keys) {
      const error = liteKeyError(key)
      if (error !== undefined) throw brokerError('BROKER_INVALID_PARAMETER', error)
    }
    const starts: [string, number][] = []
    for (const key of action === 'add' && start !== undefined ? keys : []) {
      const queueOffset = start && (await this.#startOf(request, key, start))
      if (queueOffset !== undefined) starts.push([key, queueOffset])
    }
    const subscriber = liteSubscriptions.get(id)
    if (subscriber !== undefined) await this.#liveness.renew(subscriber)
    // `replace` computes the difference to the current subscriptions, so they must not be stale.
    if (action === 'replace') await leadership.readBarrier()
    const row = liteSubscriptions.get(id)
    const notified = row && this.#notified.get(row)
    // A client that still lists a subscription that it has lost has missed the notification, so it is notified again.
    for (const key of keys) notified?.delete(key)
    const known = new Set(action === 'replace' && row !== undefined ? [...row.keys, ...row.displaced] : [])
    const added = action === 'remove' ? [] : [...keys].filter((key) => !known.has(key))
    const removed = action === 'remove' ? [...keys] : [...known].filter((key) => !keys.has(key))
    if (added.length + removed.length === 0) return
    const rules = subscriptionRulesOf(config)
    const resetsWhenUnsubscribed = rules.resetsWhenUnsubscribed && action === 'remove'
    const change = { ...rules, resetsWhenUnsubscribed, topic, group, clientId, added, removed, starts, queues }
    const refusal = await proposals.command(chargedTo(owner, subscriptionCommands.change(change)))
    if (refusal === undefined) return
    throw brokerError(
      'BROKER_LIMIT_EXCEEDED',
      refusal === 'quota'
        ? `lite subscription quota exceeded: a client of ${group} may have ${rules.quota}; raise ${LiteAttribute.clientQuota}`
        : `lite subscription quota exceeded: a lite topic may have ${SUBSCRIBERS_MAX} subscribers in ${group}; use a wildcard group`,
    )
  }

  /** The queue offset in `key` at which the subscription starts, or undefined to leave the group's offset unchanged. */
  async #startOf(binding: Binding, key: string, { from, value = 0 }: LiteStart): Promise<number | undefined> {
    const { store, liteKeys } = this.#deps
    if (value < 0) throw brokerError('BROKER_INVALID_PARAMETER', `the start value must not be negative, got ${value}`)
    const name = liteQueueName(binding.topic, key)
    const state = store.logical.state(name)
    if (state === undefined || from === 'last') return undefined
    if (from === 'timestamp') return store.queueOffsetByTime(name, 0, value, 'lower')
    if (from !== 'tail') return from === 'min' ? 0 : from === 'max' ? state.max : Math.min(value, state.max)
    return Math.max(0, (liteKeys.offsetOf(binding, key) ?? 0) - value)
  }
}
