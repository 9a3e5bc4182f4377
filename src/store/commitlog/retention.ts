/**
 * Which segments may go: pure. The leader proposes what comes out, so that a failover never moves a queue's minimum; only
 * what goes before it has expired stays below what all voters have.
 *
 * The keys are RocketMQ's (MessageStoreConfig; DefaultMessageStore.CleanCommitLogService): `fileReservedTime`,
 * `deleteWhen`, `diskMaxUsedSpaceRatio`, and the ratio at which expiry is no longer asked.
 */
import { CLOCK_SKEW_MS, type ClockStep } from '../indexes/clock-steps.ts'

export interface RetentionOptions {
  /** `fileReservedTime`. */
  readonly reservedMs: number
  /** `deleteWhen`: hours of the day, local time. */
  readonly deleteHours: readonly number[]
  /** `diskMaxUsedSpaceRatio` as a share: beyond it expired segments go at any hour. */
  readonly maxUsedRatio: number
  /** Beyond it the oldest segments go, expired or not. */
  readonly forceUsedRatio: number
  /** Segments dropped at once, at most (`deleteFileBatchMax`). */
  readonly maxSegments: number
}

export const DEFAULT_RETENTION_OPTIONS: RetentionOptions = {
  reservedMs: 72 * 3_600_000,
  deleteHours: [4],
  maxUsedRatio: 0.75,
  forceUsedRatio: 0.85,
  maxSegments: 10,
}

export interface RetentionInput {
  /** Ascending; the last one grows and always stays. */
  readonly segments: readonly { readonly endOffset: number; readonly lastTimestampMs: number }[]
  /** By `RetentionClock`. */
  readonly nowMs: number
  /** By `SeenSegments`: what lies before it has expired, whatever its times say. */
  readonly agedOffset: number
  /** Hour of the day, local time. */
  readonly hour: number
  readonly diskUsedRatio: number
  /** What derived files and tables stand for on disk: nothing beyond may go. */
  readonly coveredOffset: number
  /** What everybody has who has to be sent the log: beyond it only what has expired may go. */
  readonly heldOffset: number
}

/** Half of what is left when segments go by force is in use, too: they do not go fast enough. */
export function isUrgent(diskUsedRatio: number, { forceUsedRatio }: Pick<RetentionOptions, 'forceUsedRatio'>): boolean {
  return diskUsedRatio > (1 + forceUsedRatio) / 2
}

/** The offset below which segments go; undefined when none does. */
export function retentionOffset(input: RetentionInput, options: RetentionOptions): number | undefined {
  const { segments, nowMs, agedOffset, diskUsedRatio, coveredOffset, heldOffset } = input
  const isForced = diskUsedRatio > options.forceUsedRatio
  const isTime = options.deleteHours.includes(input.hour) || diskUsedRatio > options.maxUsedRatio
  if (!isForced && !isTime) return undefined
  let offset: number | undefined
  for (const segment of segments.slice(0, -1).slice(0, options.maxSegments)) {
    const isExpired = segment.endOffset <= agedOffset || nowMs - segment.lastTimestampMs > options.reservedMs
    if (!isExpired && !(isForced && segment.endOffset <= heldOffset)) break
    if (segment.endOffset > coveredOffset) break
    offset = segment.endOffset
  }
  return offset
}

/**
 * `segments` with the time from which each one ages. A segment whose last timestamp is in the future, or lower than an earlier
 * plausible one, was finished under a wrong clock: it ages from the next segment that was not, or else from `nowMs`.
 */
export function datedSegments(
  segments: RetentionInput['segments'],
  steps: readonly ClockStep[],
  nowMs: number,
): RetentionInput['segments'] {
  const isPlausible = (timestampMs: number): boolean => timestampMs <= nowMs + CLOCK_SKEW_MS
  const dated: RetentionInput['segments'][number][] = []
  const dateUpTo = (count: number, lastTimestampMs: number): void => {
    for (const { endOffset } of segments.slice(dated.length, count)) dated.push({ endOffset, lastTimestampMs })
  }
  let highestMs = -Infinity
  for (const [at, { endOffset, lastTimestampMs }] of segments.entries()) {
    for (const { offset, fromMs } of steps) {
      if (offset < endOffset && isPlausible(fromMs)) highestMs = Math.max(highestMs, fromMs)
    }
    if (!isPlausible(lastTimestampMs) || lastTimestampMs < highestMs) continue
    highestMs = lastTimestampMs
    dateUpTo(at + 1, lastTimestampMs)
  }
  dateUpTo(segments.length, nowMs)
  return dated
}

/** By less than this clocks are put right all the time. */
const JUMP_MS = 60_000
const BELIEVED_AFTER_MS = 24 * 3_600_000

/**
 * Time for retention: a clock that jumps deletes nothing. It goes with the monotonic clock from where the wall clock stood
 * when the node started, and follows the wall clock back at once; forward only where that has been ahead for a day. So it is where
 * a machine starts without knowing the time: by that first clock nothing would ever expire.
 */
export class RetentionClock {
  #wallMs: number
  #monotonicMs: number
  /** The wall clock was not ahead then, on the monotonic clock. */
  #inStepMs: number

  constructor(now: { readonly wallMs: number; readonly monotonicMs: number }) {
    this.#wallMs = now.wallMs
    this.#monotonicMs = now.monotonicMs
    this.#inStepMs = now.monotonicMs
  }

  /**
   * For a node whose log ends at `logEndMs` (0: it is empty). A wall clock by which the whole log has expired may be wrong, and is
   * treated as a jump.
   */
  static atStart(
    now: { readonly wallMs: number; readonly monotonicMs: number },
    logEndMs: number,
    reservedMs: number,
  ): RetentionClock {
    const isSuspect = logEndMs > 0 && now.wallMs - logEndMs > Math.max(reservedMs, BELIEVED_AFTER_MS)
    return new RetentionClock(isSuspect ? { ...now, wallMs: logEndMs } : now)
  }

  /** Asked every now and then, or it does not know since when the wall clock is ahead. */
  nowMs(now: { readonly wallMs: number; readonly monotonicMs: number }): number {
    const reckonedMs = this.#wallMs + Math.max(0, now.monotonicMs - this.#monotonicMs)
    this.#monotonicMs = now.monotonicMs
    if (now.wallMs - reckonedMs < JUMP_MS) this.#inStepMs = now.monotonicMs
    const isBelieved = now.monotonicMs - this.#inStepMs >= BELIEVED_AFTER_MS
    this.#wallMs = isBelieved ? now.wallMs : Math.min(now.wallMs, reckonedMs)
    return this.#wallMs
  }
}

interface SeenLog {
  readonly offset: number
  readonly startOffset: number
  /** Monotonic. */
  readonly nowMs: number
}

/**
 * For how long segments have been here at least, by the monotonic clock. What the log says of their age is by the wall clocks of
 * those who led: where one was a year ahead, no segment would go for a year. (This node's own clock is `RetentionClock`'s.)
 */
export class SeenSegments {
  /** Ends of finished segments, ascending, and since when they are known. */
  #ends: { readonly offset: number; readonly sinceMs: number }[] = []

  /** The log begins at `startOffset`; the last of its finished segments that are committed ends at `offset`. */
  look({ offset, startOffset, nowMs }: SeenLog): void {
    if (offset > (this.#ends.at(-1)?.offset ?? 0)) this.#ends.push({ offset, sinceMs: nowMs })
    this.#ends = this.#ends.filter((end) => end.offset > startOffset)
  }

  /** What lies before it is here since then, or for longer. */
  endSeenBy(monotonicMs: number): number {
    return this.#ends.findLast(({ sinceMs }) => sinceMs < monotonicMs)?.offset ?? 0
  }
}
