/** Consumer lag per group and topic (RocketMQ ConsumerLagCalculator). */
import type { Clock } from '../../../lib/clock.ts'
import { workMeter } from '../../../lib/pacing.ts'
import type { MessageStore } from '../../../store/index.ts'
import type { IsQueueClosed } from '../../foundation/common/ports.ts'
import type { OffsetCommits } from '../../messaging/consume/offset-commits.ts'
import type { ConsumerOffsets } from '../../foundation/metadata/consumer-offsets.ts'
import type { PopCheckpoints } from '../../messaging/pop/checkpoints.ts'
import { isLiteQueue } from '../../../message/logical-queues.ts'
import type { LiteProgress } from '../../extensions/lite/progress.ts'

export interface LagDeps {
  readonly commits: Pick<OffsetCommits, 'pending'>
  readonly store: Pick<MessageStore, 'queueBounds' | 'timeOfQueueOffset'>
  readonly topics: { get(topic: string): { readonly readQueueNums: number } | undefined }
  /** Needed because a POP advances the group's offset before the messages are consumed. */
  readonly isQueueClosed?: IsQueueClosed
  readonly checkpoints: Pick<PopCheckpoints, 'inFlight' | 'firstInFlight'>
  readonly liteProgress?: Pick<LiteProgress, 'lagOf'>
}

export interface ConsumerLagDeps extends LagDeps {
  readonly offsets: Pick<ConsumerOffsets, 'all'>
  readonly otherConsumers: { keys(): Promise<readonly string[]> }
  readonly clock: Pick<Clock, 'endOfTurn'>
}

export interface ConsumerLag {
  readonly topic: string
  readonly group: string
  /** Messages not yet consumed: uncommitted, or popped and unacknowledged. */
  readonly messages: number
  /** Store time of the oldest unconsumed message, if any. */
  readonly sinceMs: number | undefined
}

/** The lag of a group whose offsets, by queue id, are `queues`. `stored` counts all messages that the queues have ever had. */
export async function lagOf(deps: LagDeps, topic: string, group: string, queues: ReadonlyMap<number, number>) {
  const { topics, checkpoints, commits, store } = deps
  let [messages, stored] = [0, 0]
  let sinceMs: number | undefined
  // A group that has no offset in a queue has yet to read all of it.
  const queueIds = new Set([...Array<void>(topics.get(topic)?.readQueueNums ?? 0).keys(), ...queues.keys()])
  for (const queueId of queueIds) {
    const bounds = store.queueBounds(topic, queueId)
    if (bounds === undefined || deps.isQueueClosed?.(topic, queueId) === true) continue
    const queue = { topic, group, queueId }
    const next = Math.max(commits.pending(topic, group, queueId) ?? queues.get(queueId) ?? 0, bounds.min)
    stored += bounds.max
    messages += Math.max(0, bounds.max - next) + checkpoints.inFlight(queue)
    const oldest = Math.max(Math.min(next, checkpoints.firstInFlight(queue) ?? next), bounds.min)
    if (oldest >= bounds.max) continue
    const timeMs = await store.timeOfQueueOffset(topic, queueId, oldest, true)
    if (timeMs !== undefined) sinceMs = Math.min(sinceMs ?? timeMs, timeMs)
  }
  const liteLag = messages > 0 ? ((await deps.liteProgress?.lagOf({ topic, group })) ?? Infinity) : Infinity
  const isLite = liteLag < Infinity
  return { messages: Math.min(messages, liteLag), sinceMs, stored, isLite, queueCount: queueIds.size }
}

/** Limits the lags that are reported, because each is two series, which every scrape holds in memory. */
const LAGS_MAX = 10_000

/** Selects `LAGS_MAX` lags. The owners take turns, each with its largest lags first. */
function largest(lags: readonly ConsumerLag[], ownerOf: (lag: ConsumerLag) => string): ConsumerLag[] {
  const counts = new Map<string, number>()
  const ranked = lags
    .toSorted((a, b) => b.messages - a.messages)
    .map((lag) => {
      const owner = ownerOf(lag)
      const rank = counts.get(owner) ?? 0
      counts.set(owner, rank + 1)
      return { lag, rank }
    })
  return ranked
    .sort((a, b) => a.rank - b.rank)
    .slice(0, LAGS_MAX)
    .map(({ lag }) => lag)
}

function* rowsOf({ offsets }: ConsumerLagDeps, withoutOffsets: readonly string[]): ReturnType<ConsumerOffsets['all']> {
  yield* offsets.all()
  for (const key of withoutOffsets) yield [key, new Map()]
}

/** Returns at most 10,000. `ownerOf` gets the key of a row of offsets. */
export async function consumerLags(
  deps: ConsumerLagDeps,
  ownerOf: (key: string) => string = () => '',
): Promise<readonly ConsumerLag[]> {
  let lags: ConsumerLag[] = []
  const ownerOfLag = ({ topic, group }: ConsumerLag): string => ownerOf(`${topic}@${group}`)
  const spend = workMeter(deps.clock)
  for (const [key, queues] of rowsOf(deps, await deps.otherConsumers.keys())) {
    const [topic = '', group = ''] = key.split('@')
    // The keys of a lite topic count towards their parent.
    if (isLiteQueue(topic)) {
      await spend()
      continue
    }
    const { messages, sinceMs, queueCount } = await lagOf(deps, topic, group, queues)
    if (lags.push({ topic, group, messages, sinceMs }) >= 2 * LAGS_MAX) lags = largest(lags, ownerOfLag)
    await spend(5 + 2 * queueCount)
  }
  return lags.length > LAGS_MAX ? largest(lags, ownerOfLag) : lags
}
