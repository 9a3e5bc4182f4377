/**
 * Handles corrupt entries that no other node can have. The node first rereads them, in case the disk failure was
 * transient; entries that stay corrupt are lost. A single node can live with that, but a new member's initial sync
 * cannot get past them. The leader therefore overwrites each lost entry with a marker frame that lists the messages it
 * held, and replicates the marker like any other entry (docs/internals/replication.md).
 */
import { errorCode, errorMessage } from '../../../lib/errors.ts'
import { membersOf } from '../../../raft/membership/memberships.ts'
import type { CorruptRange } from '../../../store/index.ts'
import type { Base } from '../base/base.ts'
import { LOST_AFTER_MS } from './corrupt-messages.ts'

/** When to reread, measured from the detection of the corruption. */
const REREAD_AFTER_MS = [1_000, 5_000, 20_000, 50_000]

/** The maximum size of an entry. */
const SPAN_BYTES_MAX = 64 * 1024 * 1024

const SPAN_TOO_LARGE = 'more than 64 MiB of consecutive entries are corrupt and have no replica'
const MAY_HOLD_COMMANDS = 'the corrupt entries have no replica and may have changed topics, groups or offsets'

interface RangeState {
  /**
   * Whether another member needs the entries. When that changes, the rereads start again, because the disk may have
   * recovered since the last one.
   */
  readonly isNeeded: boolean
  /** When this state began, or when a replacement last failed. */
  readonly sinceMs: number
  /** The number of rereads so far. */
  readonly rereads: number
  /** The last failure reason that was logged. */
  readonly loggedReason?: string
}

export class LostEntries {
  readonly #deps: Base
  /** By the start offset of the corrupt range. */
  readonly #ranges = new Map<number, RangeState>()

  constructor(deps: Base) {
    this.#deps = deps
  }

  /** Drops the state of ranges that are no longer corrupt. */
  prune(): void {
    const offsets = new Set(this.#deps.state.log.corruptRanges().map(({ offset }) => offset))
    for (const offset of this.#ranges.keys()) if (!offsets.has(offset)) this.#ranges.delete(offset)
  }

  /** Called when all `others` have just confirmed that their logs end before `range`. Never rejects. */
  async check(range: CorruptRange, others: readonly string[]): Promise<void> {
    const { clock, log } = this.#deps
    const { offset, first, last } = range
    const nowMs = clock.monotonicMs()
    const isNeeded = others.length > 0
    const known = this.#ranges.get(offset)
    const state: RangeState = known?.isNeeded === isNeeded ? known : { isNeeded, sinceMs: nowMs, rereads: 0 }
    if (isNeeded && state !== known) {
      log.warn({ first, last }, 'corrupt entries have no replica on any member; rereading them from disk')
    }
    const isDue = nowMs - state.sinceMs >= (REREAD_AFTER_MS[state.rereads] ?? Infinity)
    this.#ranges.set(offset, isDue ? { ...state, rereads: state.rereads + 1 } : state)
    // Ignore errors: the next reader will hit the same one.
    if (isDue) return this.#deps.state.log.recheck(range).catch(() => undefined)
    const span = this.#spanFrom(range)
    const end = span.at(-1)
    if (end === undefined || !span.every((bad) => this.#isLost(bad)) || !this.#mayReplace(end, others)) return
    const failure = await this.#replace(span)
    if (failure === undefined) return
    if (failure !== state.loggedReason) {
      const text = `new members cannot complete their initial sync until these entries are deleted (raftmq clean log): ${failure}`
      log.error({ first, last }, text)
    }
    this.#ranges.set(offset, { ...state, sinceMs: nowMs, loggedReason: failure })
  }

  /** The run of adjacent corrupt ranges that starts with `range`. Empty if `range` is mid-run or no longer corrupt. */
  #spanFrom(range: CorruptRange): readonly CorruptRange[] {
    const all = this.#deps.state.log.corruptRanges()
    if (!all.includes(range) || all.some(({ end }) => end === range.offset)) return []
    const span = [range]
    for (const next of all) if (next.offset === span.at(-1)?.end) span.push(next)
    return span
  }

  #isLost({ offset }: CorruptRange): boolean {
    const { isNeeded, sinceMs, rereads } = this.#ranges.get(offset) ?? {
      isNeeded: false,
      sinceMs: Infinity,
      rereads: 0,
    }
    return isNeeded && rereads === REREAD_AFTER_MS.length && this.#deps.clock.monotonicMs() - sinceMs >= LOST_AFTER_MS
  }

  /**
   * Whether this node leads, has applied the range, and every other member is known to lack it. The condition is
   * stable: their logs end before a committed entry, so they can neither be elected nor get it from another node. An
   * unreachable member may have a copy, so it is waited for.
   */
  #mayReplace({ last }: CorruptRange, others: readonly string[]): boolean {
    const { id, role, appliedIndex, members } = this.#deps.replica.status()
    if (role !== 'leader' || appliedIndex < last) return false
    return membersOf(members).every((member) => member === id || others.includes(member))
  }

  /** Returns the reason for a failure, or undefined on success. */
  async #replace(span: readonly CorruptRange[]): Promise<string | undefined> {
    const { state, store, log } = this.#deps
    const offset = span[0]?.offset ?? 0
    const end = span.at(-1)?.end ?? 0
    if (end - offset > SPAN_BYTES_MAX) return SPAN_TOO_LARGE
    try {
      const messages = await store.messagesIn({ offset, end })
      if (!(await state.log.markLost(span, messages))) return MAY_HOLD_COMMANDS
      const first = span[0]?.first
      const last = span.at(-1)?.last
      log.error(
        { first, last, messages: messages.length },
        'entries are lost: they are corrupt and no member has a valid copy',
      )
      return undefined
    } catch (error) {
      // An adjacent entry was just found to be corrupt as well. The next round includes it.
      return errorCode(error) === 'RAFT_BAD_ENTRIES' ? undefined : errorMessage(error)
    }
  }
}
