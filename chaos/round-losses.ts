/**
 * What each round lost of what was acknowledged, and whether it may have. What goes at once is a *tail*: the end of one
 * leader's log that nobody else had. A round in which several leaders die may lose several, each up to the bound. Pure.
 */
import { durability } from '../src/broker/config/options-durability.ts'
import type { LossStatus } from '../src/client/admin/loss-status.ts'
import type { HistoryEvent } from '../src/tools/load/history.ts'
import { BODY_BYTES } from '../src/tools/load/recorded-load.ts'
import type { MessageName } from '../src/tools/load/workload.ts'
import type { Mode } from './scenario.ts'

/** Of one tail; nothing: zeros. */
export interface LossBound {
  readonly ms: number
  readonly bytes: number
}

export interface RoundSeen {
  /** On the clock of the history. */
  readonly startMs: number
  /** The group's when the round was over: an election of a later term lost nothing in it. */
  readonly lastTerm: number
}

export interface RoundLoss {
  readonly lost: number
  /**
   * From the first acknowledgement of a tail to the last send that was acknowledged in it: so far apart the leader answered
   * at least, however late its answers arrived. This and the bodies are those of the tail where they are most.
   */
  readonly lostMs: number
  readonly lostBytes: number
  /** Messages that the group says the elections of this round lost, or may have. */
  readonly declared: number
}

interface Tail {
  readonly places: ReadonlySet<string>
  readonly firstMs: number
  readonly lastMs: number
  readonly lastSentMs: number
}

/** What one failure may cost in this mode, by the defaults that the groups here run with (`docs/concepts/durability.md`). */
export function lossBound({ flush, replication }: Mode, isPowerCut: boolean): LossBound {
  const { maxUnflushedMs, maxUnflushedBytes, maxUnreplicatedMs, maxUnreplicatedBytes } = durability
  const isUnreplicated = replication === 'async'
  // A process that dies leaves what it wrote in the page cache.
  const isUnflushed = flush === 'async' && isPowerCut
  return {
    ms: (isUnreplicated ? maxUnreplicatedMs.default : 0) + (isUnflushed ? maxUnflushedMs.default : 0),
    bytes: (isUnreplicated ? maxUnreplicatedBytes.default : 0) + (isUnflushed ? maxUnflushedBytes.default : 0),
  }
}

/** Reads the history once. A tail belongs to the round in which its last message was acknowledged: then it broke off. */
export async function roundLosses(deps: {
  readonly events: AsyncIterable<HistoryEvent> | Iterable<HistoryEvent>
  readonly lost: readonly MessageName[]
  readonly rounds: readonly RoundSeen[]
  readonly declared: readonly LossStatus[]
}): Promise<readonly RoundLoss[]> {
  const { rounds, declared } = deps
  const tails = await tailsOf(deps.events, deps.lost)
  return rounds.map(({ startMs, lastTerm }, at) => {
    const fromMs = at === 0 ? -Infinity : startMs
    const untilMs = rounds[at + 1]?.startMs ?? Infinity
    const own = tails.filter(({ lastMs }) => lastMs >= fromMs && lastMs < untilMs)
    const termBefore = rounds[at - 1]?.lastTerm ?? 0
    const isLast = at === rounds.length - 1
    const elections = declared.filter(({ term }) => term > termBefore && (term <= lastTerm || isLast))
    const most = (of: (tail: Tail) => number): number => own.reduce((high, tail) => Math.max(high, of(tail)), 0)
    return {
      lost: own.reduce((sum, { places }) => sum + places.size, 0),
      lostMs: Math.round(most((tail) => tail.lastSentMs - tail.firstMs)),
      lostBytes: most(({ places }) => places.size * BODY_BYTES),
      declared: elections.reduce((sum, election) => sum + mostMessages(election), 0),
    }
  })
}

/** What does not hold of losses in a mode that may lose something: each round by itself. */
export function beyondBound(bound: LossBound, losses: readonly RoundLoss[]): readonly string[] {
  return losses.flatMap(({ lost, lostMs, lostBytes, declared }, at) => {
    const round = `round ${at + 1} lost`
    return [
      ...(lostMs > bound.ms ? [`${round} what was acknowledged in ${lostMs} ms, more than ${bound.ms}`] : []),
      ...(lostBytes > bound.bytes ? [`${round} ${lostBytes} bytes at once, more than ${bound.bytes}`] : []),
      ...(lost > declared ? [`${round} ${lost}, and the group declared ${declared}`] : []),
    ]
  })
}

/**
 * A tail is at its end when another leader's messages stand where it ended, or one of its places is lost again. Not before:
 * a leader that was cut off may acknowledge beside the next one.
 */
async function tailsOf(
  events: AsyncIterable<HistoryEvent> | Iterable<HistoryEvent>,
  lost: readonly MessageName[],
): Promise<readonly Tail[]> {
  const missing = new Set(lost.map(nameOf))
  const tails: Tail[] = []
  if (missing.size === 0) return tails
  let places = new Set<string>()
  /** queue → the last lost queueOffset. */
  const ends = new Map<string, number>()
  const sentMs = new Map<string, number>()
  let [firstMs, lastMs, lastSentMs] = [0, 0, 0]
  const end = (): void => {
    if (places.size > 0) tails.push({ places, firstMs, lastMs, lastSentMs })
    places = new Set()
    ends.clear()
    lastSentMs = 0
  }
  for await (const event of events) {
    if (event.type === 'sent' && missing.has(nameOf(event))) sentMs.set(nameOf(event), event.atMs)
    if (event.type !== 'acknowledged') continue
    const { atMs, queue, queueOffset } = event
    const place = `${queue}:${queueOffset}`
    const isLost = missing.has(nameOf(event))
    if (isLost ? places.has(place) : queueOffset >= (ends.get(queue) ?? Infinity)) end()
    if (!isLost) continue
    if (places.size === 0) firstMs = atMs
    lastMs = atMs
    lastSentMs = Math.max(lastSentMs, sentMs.get(nameOf(event)) ?? atMs)
    places.add(place)
    ends.set(queue, Math.max(queueOffset, ends.get(queue) ?? 0))
  }
  end()
  return tails
}

/** What logs in doubt lost was in no log: nobody finds it, and the bound is all that is said. */
function mostMessages({ inDoubt, maxBytes, found }: LossStatus): number {
  if (inDoubt || found === null) return Math.floor(maxBytes / BODY_BYTES)
  return found.messages + Math.ceil(found.unrecoverableBytes / BODY_BYTES)
}

const nameOf = ({ producer, sequence }: MessageName): string => `${producer}/${sequence}`
