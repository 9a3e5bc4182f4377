/**
 * Removes the lite topics that have been idle for `lite.topic.expiration` (RocketMQ AbstractLiteLifecycleManager).
 * Unlike in RocketMQ, a lite topic with unconsumed messages is kept and reported. Only retention deletes such messages,
 * and it counts them as unconsumed.
 */
import { collectPaced, workMeter } from '../../../lib/pacing.ts'
import { liteQueueName, parseLiteQueueName } from '../../../message/logical-queues.ts'
import { recordQueueId, recordQueueOffset } from '../../../message/record.ts'
import type { MessageStore } from '../../../store/index.ts'
import { isLiteTopic } from '../../foundation/metadata/topics.ts'
import type { Leading } from '../../foundation/tasks/terms.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { type Binding, boundTopicOf, expirationMinutesOf, isWildcard } from './groups.ts'
import { liteChanges, liteCommands, prefixOf } from './keys.ts'
import type { LiteProgress, LiteProgressDeps } from './progress.ts'

export interface ExpirationDeps extends LiteProgressDeps {
  readonly liteProgress: LiteProgress
}

type Page = ReturnType<MessageStore['logical']['list']>

const PERIOD_MS = 1_000
const PAGE_KEYS = 256

/** The groups that are bound to each topic. */
export async function boundGroups({ groups, clock }: Foundation): Promise<Map<string, string[]>> {
  const byTopic = new Map<string, string[]>()
  await collectPaced(clock, groups.all(), (group) => {
    const topic = boundTopicOf(group)
    if (topic !== undefined && byTopic.get(topic)?.push(group.groupName) === undefined) {
      byTopic.set(topic, [group.groupName])
    }
  })
  return byTopic
}

interface Check {
  endMs: number
  /** By parent topic: the idle lite topics that it has kept. */
  overdue: ReadonlyMap<string, number>
}

export class Expiration {
  readonly lastCheck: Leading<Check>
  /** The lite topics that this node has removed. */
  expired = 0
  readonly #deps: ExpirationDeps

  constructor(deps: ExpirationDeps) {
    this.#deps = deps
    const { tasks, clock, options } = deps
    this.lastCheck = deps.terms.local((): Check => ({ endMs: -Infinity, overdue: new Map() }))
    const isDue = (): boolean => clock.monotonicMs() - this.lastCheck.require().endMs >= options.liteTtlCheckInterval
    tasks.every({ name: 'lite-expiration', periodMs: PERIOD_MS, isLeaderOnly: true, isDue }, () => {
      const last = this.lastCheck.require()
      return this.#check(last).finally(() => {
        last.endMs = clock.monotonicMs()
      })
    })
  }

  async #check(last: Check): Promise<void> {
    const { topics, liteProgress, options, clock, log } = this.#deps
    const parents = await collectPaced(clock, topics.all(), (topic) => (isLiteTopic(topic) ? topic : undefined))
    const bound = parents.length === 0 ? undefined : await boundGroups(this.#deps)
    const overdue = new Map<string, number>()
    for (const config of parents) {
      const { topicName: topic } = config
      // Advance the groups' offsets in the parent topic, in case the previous leader did not.
      liteProgress.changed(topic)
      const minutes = expirationMinutesOf(config)
      await this.#forgetOffsets(topic)
      if (minutes <= 0) continue
      const idleSinceMs = clock.nowMs() - Math.max(minutes * 60_000, options.minLiteTTl)
      const { count, example } = await this.#expire(topic, bound?.get(topic) ?? [], idleSinceMs)
      overdue.set(topic, count)
      if (count > (last.overdue.get(topic) ?? 0)) {
        log.warn(
          { topic, liteTopics: count, example },
          'idle lite topics do not expire, because they have unconsumed messages',
        )
      }
    }
    last.overdue = overdue
  }

  /**
   * Deletes the consumer offsets in keys that have no messages left. If such a key gets messages again, their queue
   * offsets start above the deleted offsets.
   */
  async #forgetOffsets(topic: string): Promise<void> {
    const { offsets, store, proposals, clock } = this.#deps
    const changes = await collectPaced(
      clock,
      offsets.inLiteTopics(topic),
      ({ name, group }) => {
        const key = parseLiteQueueName(name)?.key
        const queueOffset = offsets.get(name, group, 0)
        if (key === undefined || queueOffset === undefined || store.logical.state(name) !== undefined) return undefined
        return liteChanges.forget({ topic, group, key, queueOffset })
      },
      2,
    )
    for (let at = 0; at < changes.length; at += PAGE_KEYS) {
      await proposals.command(liteCommands.apply(changes.slice(at, at + PAGE_KEYS)))
    }
  }

  /** Removes a key now, unless it has unconsumed messages. */
  async release(topic: string, name: string): Promise<void> {
    const bound = await boundGroups(this.#deps)
    const queue = this.#deps.store.logical.state(name)
    if (queue !== undefined) {
      await this.#expire(topic, bound.get(topic) ?? [], Infinity, { queues: [queue], cursor: undefined })
    }
  }

  /**
   * Removes the idle lite topics that are consumed. It examines all of `topic`, or `only` one page. Resolves with the
   * number of idle ones that were kept, and the name of one of them.
   */
  async #expire(topic: string, bound: readonly string[], idleSinceMs: number, only?: Page) {
    const { store, groups, liteKeys, liteProgress, proposals, clock } = this.#deps
    const bindings = bound.map((group) => ({ topic, group, isWildcard: isWildcard(groups.get(group)) }))
    const wildcards = bindings.filter((binding) => binding.isWildcard)
    const isConsumed = (key: string, max: number): boolean =>
      bindings.length > 0 &&
      bindings.every((binding) => {
        const id = prefixOf(binding) + key
        if (liteKeys.get(id) !== undefined) return false
        if (binding.isWildcard || liteProgress.settledIn(binding, key) >= max) return true
        // This group has never subscribed to the key. The key counts as consumed only if a wildcard group exists, whose
        // progress then decides.
        const isWanted = liteKeys.offsetOf(binding, key) !== undefined || this.#deps.liteSubscriptions.isSubscribed(id)
        return !isWanted && wildcards.length > 0
      })
    const spend = workMeter(clock)
    const kept = { count: 0, example: '' }
    for (let cursor: number | undefined = 0; cursor !== undefined; await spend(PAGE_KEYS)) {
      const page: Page = only ?? store.logical.list({ topic, cursor, limit: PAGE_KEYS })
      const idle = page.queues.filter(({ lastStoredMs }) => lastStoredMs < idleSinceMs)
      const unscannedMs = idle.length === 0 ? Infinity : await this.#firstUnscannedMs(wildcards)
      const removable: { readonly name: string; readonly key: string; readonly max: number }[] = []
      for (const { name, max, lastStoredMs } of idle) {
        const key = parseLiteQueueName(name)?.key
        if (key === undefined || name !== liteQueueName(topic, key)) continue
        const isScanned =
          unscannedMs === Infinity || (lastStoredMs <= unscannedMs && (await this.#isScanned(wildcards, name, max)))
        if (isScanned && isConsumed(key, max)) removable.push({ name, key, max })
        else if (kept.count++ === 0) kept.example = key
        await spend(bindings.length)
      }
      // Check again, because a consumer offset may have been reset during the awaits above.
      const names = removable
        .filter(({ key, max }) => isConsumed(key, max))
        .map(({ name, max }): [string, number] => [name, max])
      if (names.length > 0) await proposals.command(liteCommands.removeLogicalQueues(names))
      this.expired += names.length
      ;({ cursor } = page)
    }
    return kept
  }

  /** The store time of the earliest message that some wildcard group has not scanned; Infinity if there is none. */
  async #firstUnscannedMs(wildcards: readonly Binding[]): Promise<number> {
    const { liteProgress, store } = this.#deps
    let firstMs = Infinity
    for (const binding of wildcards) {
      for (const { queueId, from } of liteProgress.unscanned(binding)) {
        firstMs = Math.min(firstMs, (await store.timeOfQueueOffset(binding.topic, queueId, from, true)) ?? 0)
      }
    }
    return firstMs
  }

  /**
   * Whether the wildcard groups have scanned the last message of a key. Times alone cannot tell, because clocks may be
   * set back.
   */
  async #isScanned(wildcards: readonly Binding[], name: string, max: number): Promise<boolean> {
    const { liteProgress, store } = this.#deps
    const [last] = (await store.logical.read({ name, queueOffset: max - 1, maxCount: 1, maxBytes: 1 })).messages
    if (last === undefined) return false
    const ownQueueId = recordQueueId(last.record, 0)
    const queueOffset = recordQueueOffset(last.record, 0)
    return wildcards.every((binding) =>
      liteProgress.unscanned(binding).every(({ queueId, from }) => queueId !== ownQueueId || queueOffset < from),
    )
  }
}
