/** The data behind the lite commands of `mqadmin` (RocketMQ LiteManagerProcessor). */
import type { LiteLag } from '../../../domain/contracts/lite.ts'
import { admitListing, collectPaced, forEachPaced } from '../../../lib/pacing.ts'
import { liteQueueName } from '../../../message/logical-queues.ts'
import { recordQueueId, recordQueueOffset } from '../../../message/record.ts'
import { isLiteTopic } from '../../foundation/metadata/topics.ts'
import type { LiteClients } from './clients.ts'
import { boundGroups, type ExpirationDeps } from './expiration.ts'
import { type Binding, checkedGroup, checkedParent, expirationMinutesOf, isWildcard } from './groups.ts'
import { remainingMsOf } from '../../messaging/pop/flight.ts'
import type { Leading } from '../../foundation/tasks/terms.ts'
import { failuresOf, prefixOf } from './keys.ts'
import type { LiteHandlers } from './operations.ts'
import type { LitePops } from './pops.ts'
import type { Behind } from './progress.ts'
import { subscriberId } from './subscriptions.ts'

export interface LiteReportsDeps extends ExpirationDeps {
  readonly litePops: Leading<LitePops>
  readonly liteClients: Leading<LiteClients>
}

const TOP_DEFAULT = 20
const TOP_MAX = 1_000
/** RocketMQ MAX_RETURN_COUNT. */
const LISTED_MAX = 10_000

/** Keeps the `count` items that come first. */
class Top<Item> {
  #items: Item[] = []
  readonly #count: number
  readonly #compare: (a: Item, b: Item) => number

  constructor(count: number, compare: (a: Item, b: Item) => number) {
    this.#count = count
    this.#compare = compare
  }

  add(item: Item): void {
    if (this.#items.push(item) > 2 * this.#count + 64) this.#items = this.sorted()
  }

  sorted(): Item[] {
    return this.#items.sort(this.#compare).slice(0, this.#count)
  }
}

export function liteReports(deps: LiteReportsDeps) {
  const { liteKeys, liteSubscriptions, litePops, topics, groups, offsets, store, leadership, clock } = deps
  const { groupInfo, keyInfo } = lagReports(deps)
  const groupsOf = async (topic: string): Promise<string[]> => ((await boundGroups(deps)).get(topic) ?? []).sort()

  return {
    async getBrokerLiteInfo() {
      await leadership.readBarrier()
      const parents = await collectPaced(clock, topics.all(), (topic) => (isLiteTopic(topic) ? topic : undefined))
      const counts = { subscriptionCount: 0, inFlightCount: 0, readyCount: 0 }
      await forEachPaced(clock, liteSubscriptions.all(), ({ keys }) => {
        counts.subscriptionCount += keys.size
      })
      await forEachPaced(clock, liteKeys.all(), ({ flight }) => {
        counts.inFlightCount += Number(flight !== undefined)
      })
      await forEachPaced(clock, litePops.require().dispatchers, ({ readyCount }) => {
        counts.readyCount += readyCount
      })
      return {
        ...counts,
        liteTopicCount: store.logical.count(),
        offsetCount: offsets.size,
        topics: parents.map((topic) => [topic.topicName, expirationMinutesOf(topic)] as const),
        groups: [...(await boundGroups(deps))],
      }
    },

    async getParentTopicInfo({ topic }) {
      await leadership.readBarrier()
      return {
        expirationMinutes: expirationMinutesOf(checkedParent(topics, topic)),
        liteTopicCount: store.logical.count(topic),
        brokerLiteTopicCount: store.logical.count(),
        groups: await groupsOf(topic),
      }
    },

    async getLiteTopicInfo({ topic, liteTopic }) {
      await leadership.readBarrier()
      checkedParent(topics, topic)
      const subscribers = (await groupsOf(topic)).flatMap((group) =>
        isWildcard(groups.get(group))
          ? { group, clientId: '*' }
          : liteSubscriptions
              .subscribersOf(prefixOf({ topic, group }) + liteTopic)
              .map(({ clientId }) => ({ group, clientId })),
      )
      const { min = 0, max = 0, lastStoredMs = 0 } = store.logical.state(liteQueueName(topic, liteTopic)) ?? {}
      return { minQueueOffset: min, maxQueueOffset: max, lastStoredMs, subscribers: subscribers.slice(0, LISTED_MAX) }
    },

    async getLiteClientInfo(request) {
      await leadership.readBarrier()
      checkedParent(topics, request.topic)
      checkedGroup(groups, request.group, request.topic)
      const subscriber = liteSubscriptions.get(subscriberId(request))
      if (subscriber === undefined) return { liteTopicCount: -1, liteTopics: [], lastAccessMs: -1 }
      return {
        liteTopicCount: subscriber.keys.size,
        liteTopics: [...subscriber.keys].slice(0, Math.max(0, Math.min(request.maxCount ?? TOP_MAX, LISTED_MAX))),
        lastAccessMs: deps.liteClients.require().lastAccessMs(subscriber),
      }
    },

    async getLiteGroupInfo({ group, liteTopic = '', topK = 0 }) {
      await leadership.readBarrier()
      const binding = { topic: checkedGroup(groups, group).topic, group }
      if (liteTopic !== '') {
        return { topic: binding.topic, byLag: [], byAge: [], ...(await keyInfo(binding, liteTopic)) }
      }
      const count = topK > 0 ? Math.min(topK, TOP_MAX) : TOP_DEFAULT
      return admitListing(clock, store.logical.count(binding.topic), () => groupInfo(binding, count))
    },

    async triggerLiteDispatch({ group }) {
      await litePops
        .require()
        .find({ topic: checkedGroup(groups, group).topic, group })
        ?.load()
    },
  } satisfies Partial<LiteHandlers>
}

/** How far a group is behind, in all keys or in one. */
function lagReports({ liteKeys, liteProgress, groups, store }: LiteReportsDeps) {
  const timeOf = async (name: string, queueOffset: number): Promise<number | undefined> =>
    store.timeOfQueueOffset(name, 0, queueOffset)
  return { groupInfo, keyInfo }

  async function groupInfo(binding: Binding, count: number) {
    const { topic, group } = binding
    const largest = new Top<Behind>(count, (a, b) => b.lag - a.lag)
    // Finding the oldest message of every key would take a read for each. The keys that have been idle longest are the
    // most likely to have the group's oldest message, so only those are read.
    const idlest = new Top<Behind & { readonly lastMs: number }>(count, (a, b) => a.lastMs - b.lastMs)
    const lag = await liteProgress.count(binding, (behind) => {
      largest.add(behind)
      idlest.add({ lastMs: store.logical.state(liteQueueName(topic, behind.key))?.lastStoredMs ?? 0, ...behind })
    })
    const lags = new Map<string, LiteLag>()
    for (const behind of [...largest.sorted(), ...idlest.sorted()]) {
      if (!lags.has(behind.key)) lags.set(behind.key, await lagOf(binding, behind))
    }
    const byAge = [...lags.values()].sort((a, b) => a.earliestUnconsumedMs - b.earliestUnconsumedMs).slice(0, count)
    const times = byAge.map(({ earliestUnconsumedMs }) => earliestUnconsumedMs)
    for (const { queueId, from } of isWildcard(groups.get(group)) ? liteProgress.unscanned(binding) : []) {
      times.push((await store.timeOfQueueOffset(topic, queueId, from)) ?? -1)
    }
    const earliestMs = Math.min(...times.filter((timeMs) => timeMs >= 0))
    const byLag = [...lags.values()].slice(0, count)
    return { topic, lag, earliestUnconsumedMs: earliestMs === Infinity ? -1 : earliestMs, byLag, byAge }
  }

  async function lagOf(binding: Binding, { key, next, lag }: Behind): Promise<LiteLag> {
    const row = liteKeys.get(prefixOf(binding) + key)
    return {
      liteTopic: key,
      lag,
      inFlight: row?.flight?.invisibility.hiddenCount ?? 0,
      reconsumeTimes: row === undefined ? 0 : remainingMsOf(row.flight) > 0 ? row.failures : failuresOf(row),
      earliestUnconsumedMs: (lag > 0 ? await timeOf(liteQueueName(binding.topic, key), next) : undefined) ?? -1,
    }
  }

  async function keyInfo(binding: Binding, key: string) {
    const name = liteQueueName(binding.topic, key)
    const state = store.logical.state(name)
    if (state === undefined) return { lag: -1, earliestUnconsumedMs: -1 }
    const { min, max } = state
    const known = liteKeys.get(prefixOf(binding) + key)?.next
    const wildcard = isWildcard(groups.get(binding.group))
    const next = Math.max(
      min,
      known ?? (wildcard ? await firstUnscanned(binding, state) : liteKeys.offsetOf(binding, key)) ?? 0,
    )
    const row = await lagOf(binding, { key, next, lag: store.queue(name, 0).distance(next) })
    return {
      lag: row.lag,
      earliestUnconsumedMs: row.earliestUnconsumedMs,
      byLag: [row],
      byAge: [row],
      offsets: {
        brokerOffset: max,
        consumerOffset: next,
        lastConsumedMs: (next > min ? await timeOf(name, next - 1) : undefined) ?? 0,
      },
    }
  }

  /** The offset of a wildcard group in a key that has no row. */
  async function firstUnscanned(binding: Binding, state: { name: string; min: number; max: number }): Promise<number> {
    const unscanned = new Map(liteProgress.unscanned(binding).map(({ queueId, from }) => [queueId, from]))
    let low = unscanned.size === 0 ? state.max : state.min
    let high = state.max
    while (low < high) {
      const middle = Math.floor((low + high) / 2)
      const [message] = (await store.logical.read({ name: state.name, queueOffset: middle, maxCount: 1, maxBytes: 1 }))
        .messages
      const from = message && unscanned.get(recordQueueId(message.record, 0))
      if (message !== undefined && recordQueueOffset(message.record, 0) < (from ?? Infinity)) low = middle + 1
      else high = middle
    }
    return low
  }
}
