/**
 * Where a message is when MQTT is spread over several groups (docs/internals/decisions/0048-mqtt-shards.md). A *position* is one number
 * for a shard and a queue offset in it. The holder's queue is shard 0, so its positions are its queue offsets.
 */
import { SHARD_ID_MAX } from '../protocol-state/shapes.ts'

const SHARD_SPAN = 2 ** 53 / (SHARD_ID_MAX + 1)
/** How far the clocks of two groups may differ. */
const CLOCK_SKEW_MS = 30_000

/** At most one for each shard. A shard without one is at its start. */
export type Positions = readonly number[]

/** How far a session or a shared subscription has read: `cursor` in the holder's queue, and `cursors` in the other shards. */
export interface Cursors {
  readonly cursor: number
  readonly cursors?: Positions | undefined
}

/** The end of a shard's queue. It includes every message that was stored before the time `endAtMs`. */
export interface KnownEnd {
  readonly end: number
  readonly endAtMs: number
}

export const positionOf = (shard: number, queueOffset: number): number => shard * SHARD_SPAN + queueOffset
export const shardOf = (position: number): number => Math.floor(position / SHARD_SPAN)
export const queueOffsetOf = (position: number): number => position % SHARD_SPAN

export const queueOffsetIn = (positions: Positions | undefined, shard: number): number =>
  queueOffsetOf(positions?.find((position) => shardOf(position) === shard) ?? 0)

export const cursorIn = ({ cursor, cursors }: Cursors, shard: number): number =>
  shard === 0 ? cursor : queueOffsetIn(cursors, shard)

/** The first queue offset in `shard` that a subscription matches. */
export const startIn = ({ from, starts }: { from: number; starts?: Positions | undefined }, shard: number): number =>
  shard === 0 ? from : queueOffsetIn(starts, shard)

/** `positions`, with that of one shard raised to `position`. */
export function advanced(positions: Positions | undefined, position: number): Positions {
  const shard = shardOf(position)
  if (queueOffsetOf(position) <= queueOffsetIn(positions, shard)) return positions ?? []
  return [...(positions ?? []).filter((other) => shardOf(other) !== shard), position]
}

/**
 * How far a reader must have read a shard before it may deliver a message that is ordered `after` a position in that shard. If the shard is
 * still shorter long after the message was stored, it has been restored from a backup. The reader then waits only for its end.
 */
export function awaitedQueueOffset(after: number, storedMs: number, { end, endAtMs }: KnownEnd): number {
  return storedMs + CLOCK_SKEW_MS < endAtMs ? Math.min(end, queueOffsetOf(after)) : queueOffsetOf(after)
}
