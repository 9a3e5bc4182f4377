/**
 * Moves the messages that must stay out of the segments that are due: it carries the held messages, and rewrites the
 * pending ones.
 */
import { errorCode } from '../../../lib/errors.ts'
import type { Base } from '../base/base.ts'
import { chooseCarry, REWRITE_FRACTION } from './carry-policy.ts'
import type { DiskAdmission } from './disk-admission.ts'
import type { HeldMessages, HoldRules } from './held-messages.ts'
import type { CarryPlan, LogHolds } from './log-holds.ts'
import { endsUpTo, type ObservedLog, type RetentionPlan } from './retention-plan.ts'

export interface SegmentClearerDeps extends Base {
  readonly heldMessages: HeldMessages
  readonly logHolds: LogHolds
  readonly admission: DiskAdmission
}

export interface Clearing extends Pick<CarryPlan, 'reservedMs' | 'count'> {
  readonly log: ObservedLog
  readonly plan: RetentionPlan
  /** What carrying may write. */
  readonly freeBytes: number
  /** The part of it that sends have left free for that purpose. */
  readonly reservedBytes: number
}

/**
 * Most holds of pops and outboxes end within seconds. While the disk has room, held messages are therefore carried only
 * after they have blocked deletion for this long.
 */
const CARRY_AFTER_MS = 60_000
/** After measuring messages that did not fit, retention waits this many times as long before it reads them again. */
const MEASURE_PAUSE_FACTOR = 10

export class SegmentClearer {
  readonly #deps: SegmentClearerDeps
  /** The time since which segments that are due have been kept without a break, by any hold. */
  #blockedSinceMs: number | undefined
  #nextMeasureMs = 0

  constructor(deps: SegmentClearerDeps) {
    this.#deps = deps
  }

  /** The size of what would be carried out of the log before an offset. */
  async heldBytes(before: number, rules: HoldRules): Promise<number> {
    const { heldMessages, logHolds } = this.#deps
    if (logHolds.carrier?.takesMessages !== true) return 0
    return heldMessages.bytesOf(await heldMessages.select(before, rules), before)
  }

  /**
   * If held messages keep the oldest segment, carries them out of the segments that are due. Also drops the carried
   * messages that have expired. Resolves with the offset up to which no hold remains.
   */
  async carry({ log, plan: planned, freeBytes, reservedBytes, reservedMs, count }: Clearing): Promise<number> {
    const { due, deletableEnd, rules, carriedFraction: maxFraction } = planned
    const { heldMessages, logHolds, state, clock, admission } = this.#deps
    const { offset: logStart } = this.#deps.logStart
    // Do not carry while the store is still moving its log start, because the minimum offsets of the queues change
    // meanwhile.
    const carrier = state.store.logStart < logStart ? undefined : logHolds.carrier
    const queues = await heldMessages.select(due > logStart ? due : 0, rules)
    const free = Math.min(due, (await heldMessages.oldest(queues))?.offset ?? due)
    const isBlocked = due > logStart && endsUpTo(log, free).length === 0
    this.#blockedSinceMs = free < due ? (this.#blockedSinceMs ?? clock.monotonicMs()) : undefined
    if (carrier === undefined || queues.length === 0) return free

    const plan: Omit<CarryPlan, 'before'> = {
      logStart,
      queues,
      reservedMs,
      // Dropping a page frees no space, so a reader that yields keeps its pages for as long as their segments stay.
      // Only a full table of pages is a reason to drop them sooner.
      expiredMs: rules.yielding.size > 0 && carrier.takesMessages ? -Infinity : rules.expiredMs,
      count: (topic, spans, isExpired) => count(topic, spans, isExpired && !rules.keepsExpired),
      agesFromMs: (offset) => log.segments.find(({ endOffset }) => endOffset > offset)?.lastTimestampMs ?? log.nowMs,
    }
    let choice: Awaited<ReturnType<typeof chooseCarry>>
    const isTime = rules.isFull || clock.monotonicMs() - (this.#blockedSinceMs ?? 0) >= CARRY_AFTER_MS
    if (isBlocked && maxFraction > 0 && clock.monotonicMs() >= this.#nextMeasureMs) {
      const pin = await logHolds.lowestPin(due, false)
      const dueEnds = endsUpTo(log, Math.min(due, pin?.offset ?? due))
      const heldBytes = async (end: number): Promise<number> =>
        heldMessages.bytesOf(end > due ? await heldMessages.select(end, rules) : queues, end)
      let measuringMs = 0
      const measure = async (end: number, maxBytes: number): Promise<number> => {
        const startMs = clock.monotonicMs()
        const bytes = await carrier.measure({ ...plan, before: end }, maxBytes)
        measuringMs += clock.monotonicMs() - startMs
        return bytes
      }
      const limits = { logStart, dueEnds, deletableEnd, maxFraction, freeBytes: isTime ? freeBytes : 0 }
      choice = await chooseCarry({ ...limits, heldBytes, measure })
      if (choice === undefined) this.#nextMeasureMs = clock.monotonicMs() + MEASURE_PAUSE_FACTOR * measuringMs
      // Carrying uses the space that was reserved for it, so it must not reduce the headroom of sends.
      admission.headroom.extend(Math.min(choice?.bytes ?? 0, reservedBytes))
    }
    const before = choice?.before ?? 0
    await admission.limits.reserving(choice?.bytes ?? 0, () => carrier.carry({ ...plan, before }))
    return Math.max(free, before)
  }

  /**
   * Rewrites the pending messages before `offset` one segment at a time, because rewriting uses space before deletion
   * frees any. Resolves with the offset before which no message is pending.
   */
  async rewrite(offset: number, freeBytes: number): Promise<number> {
    const { logHolds, state } = this.#deps
    const before = logHolds.rewrittenBytes
    for (const { startOffset, endOffset } of state.log.segments()) {
      // If the messages of a segment do not fit, deleting the earlier segments makes room for them.
      const kept = await logHolds.rewriteBefore(endOffset).catch((error: unknown) => {
        if (errorCode(error) !== 'BROKER_DISK_FULL') throw error
        return startOffset
      })
      if (kept < endOffset || endOffset >= offset) return kept
      if (logHolds.rewrittenBytes - before > freeBytes * REWRITE_FRACTION) return endOffset
    }
    return offset
  }
}
