/**
 * Damaged entries that this node alone can have. At first it asks its disk again, which may have failed for a moment. What stays damaged
 * is lost. Nobody misses it as long as the node is by itself; but a member that is to be filled can get no further than to there. For it
 * the leader overwrites each lost entry in its own log with a frame that names what was in it, and sends that as any other entry
 * (`docs/internals/decisions/0020-lost-entry-markers.md`).
 */
import type { Clock } from '../../lib/clock.ts'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { membersOf } from '../../raft/membership/memberships.ts'
import type { ReplicaStatus } from '../../raft/core/status.ts'
import type { BadRange } from '../../store/segment/corrupt-ranges.ts'
import type { CommitLog } from '../../store/commitlog/commit-log.ts'
import type { MessageStore } from '../../store/message-store.ts'

export interface LostEntriesDeps {
  readonly log: Pick<CommitLog, 'badRanges' | 'readAgain' | 'giveUp'>
  readonly store: Pick<MessageStore, 'messagesIn'>
  readonly replica: { status(): Pick<ReplicaStatus, 'id' | 'role' | 'appliedIndex' | 'members'> }
  readonly clock: Clock
  readonly logger: Log
}

/** When the disk is asked again, from the time on at which the damage was found. */
const AGAIN_MS = [1_000, 5_000, 20_000, 50_000]
/** From then on it is lost, as messages are that wait there (`corrupt-messages.ts`). */
const LOST_AFTER_MS = 60_000

/** The longest entry is as long. */
const SPAN_BYTES_MAX = 64 * 1024 * 1024

const TOO_MUCH = 'more than 64 MiB in a row have rotted, and nobody has them'
const UNKNOWN = 'what has rotted, and nobody has, may have changed topics, groups or offsets'

interface Asked {
  /** For a member that misses it: then the disk is asked anew, as it may have come to itself long ago. */
  readonly isMissed: boolean
  /** Since when it is damaged and missed, or could not be replaced. */
  readonly sinceMs: number
  /** How often the disk was asked again. */
  readonly times: number
  /** What was said of it last. */
  readonly told?: string
}

export class LostEntries {
  readonly #deps: LostEntriesDeps
  /** By the first byte of what is damaged. */
  readonly #asked = new Map<number, Asked>()

  constructor(deps: LostEntriesDeps) {
    this.#deps = deps
  }

  /** Forgets what is damaged no more. */
  tidy(): void {
    const offsets = new Set(this.#deps.log.badRanges().map(({ offset }) => offset))
    for (const offset of this.#asked.keys()) if (!offsets.has(offset)) this.#asked.delete(offset)
  }

  /** The logs of all `others` end before `range`, as each has just said itself. Never rejects. */
  async look(range: BadRange, others: readonly string[]): Promise<void> {
    const { log, clock, logger } = this.#deps
    const { offset, first, last } = range
    const nowMs = clock.monotonicMs()
    const isMissed = others.length > 0
    const known = this.#asked.get(offset)
    const asked: Asked = known?.isMissed === isMissed ? known : { isMissed, sinceMs: nowMs, times: 0 }
    if (isMissed && asked !== known) {
      logger.warn({ first, last }, 'entries have rotted, and no member has them: the disk is asked again')
    }
    const isDue = nowMs - asked.sinceMs >= (AGAIN_MS[asked.times] ?? Infinity)
    this.#asked.set(offset, isDue ? { ...asked, times: asked.times + 1 } : asked)
    // What it meets is met by the next reader, too.
    if (isDue) return log.readAgain(range).catch(() => undefined)
    const span = this.#spanFrom(range)
    const end = span.at(-1)
    if (end === undefined || !span.every((one) => this.#isLost(one)) || !this.#mayReplace(end, others)) return
    const obstacle = await this.#replace(span)
    if (obstacle === undefined) return
    if (obstacle !== asked.told) {
      const text = `new members cannot be filled until these entries have left the log (raftmq clean log): ${obstacle}`
      logger.error({ first, last }, text)
    }
    this.#asked.set(offset, { ...asked, sinceMs: nowMs, told: obstacle })
  }

  /** `range`, and what follows it without a sound entry in between; nothing, where it is that itself, or is damaged no more. */
  #spanFrom(range: BadRange): readonly BadRange[] {
    const all = this.#deps.log.badRanges()
    if (!all.includes(range) || all.some(({ end }) => end === range.offset)) return []
    const span = [range]
    for (const next of all) if (next.offset === span.at(-1)?.end) span.push(next)
    return span
  }

  #isLost({ offset }: BadRange): boolean {
    const { isMissed, sinceMs, times } = this.#asked.get(offset) ?? { isMissed: false, sinceMs: Infinity, times: 0 }
    return isMissed && times === AGAIN_MS.length && this.#deps.clock.monotonicMs() - sinceMs >= LOST_AFTER_MS
  }

  /**
   * Whether this leader has applied it, and every other member is among those that lack it. That stays so, whatever happens meanwhile:
   * their logs end before a committed entry, so that none of them is elected, or can get it from anybody but this node. Who is away may
   * have it, and is waited for.
   */
  #mayReplace({ last }: BadRange, others: readonly string[]): boolean {
    const { id, role, appliedIndex, members } = this.#deps.replica.status()
    if (role !== 'leader' || appliedIndex < last) return false
    return membersOf(members).every((member) => member === id || others.includes(member))
  }

  /** Undefined when it is done; else why not. */
  async #replace(span: readonly BadRange[]): Promise<string | undefined> {
    const { log, store, logger } = this.#deps
    const [offset, end] = [span[0]?.offset ?? 0, span.at(-1)?.end ?? 0]
    if (end - offset > SPAN_BYTES_MAX) return TOO_MUCH
    try {
      const messages = await store.messagesIn({ offset, end })
      if (!(await log.giveUp(span, messages))) return UNKNOWN
      const [first, last] = [span[0]?.first, span.at(-1)?.last]
      logger.error(
        { first, last, messages: messages.length },
        'entries are lost: they have rotted, and no member has them',
      )
      return undefined
    } catch (error) {
      // What is beside them has just been found to be damaged, too: it is next.
      return errorCode(error) === 'RAFT_BAD_ENTRIES' ? undefined : errorMessage(error)
    }
  }
}
