/**
 * Computes the acknowledged messages that each round lost and checks them against the loss bound. One failure loses one
 * *tail*: the unreplicated end of a leader's log. A round that kills several leaders may lose several tails, each up to
 * the bound.
 */
import { GAP_STEP } from '../../domain/queue-gaps.ts'
import type { Mode } from '../../http-api/api/schemas.ts'
import type { LossStatus } from '../../net/status/loss-status.ts'
import { type LossLimits, lossLimits } from '../faults/plan.ts'
import type { HistoryEvent, MessageId } from '../history/events.ts'
import { BODY_BYTES } from '../load/recorded-load.ts'
import { messageKey } from '../load/workload.ts'

/** The maximum size of one tail. Zero if the mode allows no loss. */
export interface LossBound {
  readonly ms: number
  readonly bytes: number
}

export interface RoundBoundary {
  /** On the history's clock. */
  readonly startMs: number
  /** The group's term at the end of the round. Later elections belong to later rounds. */
  readonly lastTerm: number
}

export interface RoundLoss {
  readonly lost: number
  /**
   * The time from a tail's first acknowledgement to its last send, which does not depend on response latency. This and
   * `lostBytes` are maxima over the round's tails.
   */
  readonly lostMs: number
  readonly lostBytes: number
  /** The number of messages that the group reports as lost, or possibly lost, in this round's elections. */
  readonly declared: number
}

interface Tail {
  readonly positions: ReadonlySet<string>
  readonly firstMs: number
  readonly lastMs: number
  readonly lastSentMs: number
}

export const DEFAULT_LIMITS: LossLimits = lossLimits(new Map())

/** The loss bound of one failure in this mode (docs/concepts/durability.md). */
export function lossBound({ flush, replication }: Mode, isPowerLoss: boolean, limits = DEFAULT_LIMITS): LossBound {
  const { maxUnflushedMs, maxUnflushedBytes, maxUnreplicatedMs, maxUnreplicatedBytes } = limits
  const isUnreplicated = replication === 'async'
  // A process crash leaves written data in the page cache.
  const isUnflushed = flush === 'async' && isPowerLoss
  return {
    ms: (isUnreplicated ? maxUnreplicatedMs : 0) + (isUnflushed ? maxUnflushedMs : 0),
    bytes: (isUnreplicated ? maxUnreplicatedBytes : 0) + (isUnflushed ? maxUnflushedBytes : 0),
  }
}

/** Reads the history once. A tail belongs to the round in which its last message was acknowledged. */
export async function roundLosses(deps: {
  readonly events: AsyncIterable<HistoryEvent> | Iterable<HistoryEvent>
  readonly lost: readonly MessageId[]
  readonly rounds: readonly RoundBoundary[]
  readonly declared: readonly LossStatus[]
  readonly bodyBytes?: number
}): Promise<readonly RoundLoss[]> {
  const { rounds, declared, bodyBytes = BODY_BYTES } = deps
  const tails = await tailsOf(deps.events, deps.lost)
  return rounds.map(({ startMs, lastTerm }, at) => {
    const fromMs = at === 0 ? -Infinity : startMs
    const untilMs = rounds[at + 1]?.startMs ?? Infinity
    const own = tails.filter(({ lastMs }) => lastMs >= fromMs && lastMs < untilMs)
    const termBefore = rounds[at - 1]?.lastTerm ?? 0
    const isLast = at === rounds.length - 1
    const elections = declared.filter(({ term }) => term > termBefore && (term <= lastTerm || isLast))
    const maxOf = (valueOf: (tail: Tail) => number): number =>
      own.reduce((high, tail) => Math.max(high, valueOf(tail)), 0)
    return {
      lost: own.reduce((sum, { positions }) => sum + positions.size, 0),
      lostMs: Math.round(maxOf((tail) => tail.lastSentMs - tail.firstMs)),
      lostBytes: maxOf(({ positions }) => positions.size * bodyBytes),
      declared: elections.reduce((sum, election) => sum + maxMessages(election, bodyBytes), 0),
    }
  })
}

/** Returns the violations of the loss bound, checking each round separately. */
export function beyondBound(bound: LossBound, losses: readonly RoundLoss[]): readonly string[] {
  return losses.flatMap((loss, at) => excessOf(bound, loss).map((excess) => `round ${at + 1} lost ${excess}`))
}

/** Each way in which one round's loss was too large. */
export function excessOf(bound: LossBound, { lost, lostMs, lostBytes, declared }: RoundLoss): readonly string[] {
  return [
    ...(lostMs > bound.ms ? [`${lostMs} ms of acknowledgements, more than ${bound.ms}`] : []),
    ...(lostBytes > bound.bytes ? [`${lostBytes} bytes at once, more than ${bound.bytes}`] : []),
    ...(lost > declared ? [`${lost}, and the group declared ${declared}`] : []),
  ]
}

/**
 * A tail ends when surviving messages reach its last queueOffset, or when a message is lost at one of its positions
 * or beyond a gap. It cannot end earlier, because a partitioned leader may keep acknowledging alongside its successor.
 */
async function tailsOf(
  events: AsyncIterable<HistoryEvent> | Iterable<HistoryEvent>,
  lost: readonly MessageId[],
): Promise<readonly Tail[]> {
  const missing = new Set(lost.map(messageKey))
  const tails: Tail[] = []
  if (missing.size === 0) return tails
  let positions = new Set<string>()
  /** queue → the last lost queueOffset. */
  const ends = new Map<string, number>()
  const sentMs = new Map<string, number>()
  let firstMs = 0
  let lastMs = 0
  let lastSentMs = 0
  const end = (): void => {
    if (positions.size > 0) tails.push({ positions, firstMs, lastMs, lastSentMs })
    positions = new Set()
    ends.clear()
    lastSentMs = 0
  }
  for await (const event of events) {
    if (event.type === 'sent' && missing.has(messageKey(event))) sentMs.set(messageKey(event), event.atMs)
    if (event.type !== 'acknowledged') continue
    const { atMs, queue, queueOffset } = event
    const position = `${queue}:${queueOffset}`
    const isLost = missing.has(messageKey(event))
    const last = ends.get(queue) ?? Infinity
    const isBeyondGap = queueOffset - (queueOffset % GAP_STEP) > last + 1
    if (isLost ? positions.has(position) || isBeyondGap : queueOffset >= last) end()
    if (!isLost) continue
    if (positions.size === 0) firstMs = atMs
    lastMs = atMs
    lastSentMs = Math.max(lastSentMs, sentMs.get(messageKey(event)) ?? atMs)
    positions.add(position)
    ends.set(queue, Math.max(queueOffset, ends.get(queue) ?? 0))
  }
  end()
  return tails
}

/** Messages lost in a power failure are in no log and cannot be counted, so only the bound is known. */
function maxMessages({ isUnclean, maxBytes, found }: LossStatus, bodyBytes: number): number {
  if (isUnclean || found === null) return Math.floor(maxBytes / bodyBytes)
  return found.messages + Math.ceil(found.unrecoverableBytes / bodyBytes)
}
