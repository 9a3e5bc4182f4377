/** Old segments that should go by force, and stay. A disk may be full before they go, and nobody would know what fills it. */
import type { Clock } from '../../lib/clock.ts'
import type { Log } from '../../lib/log.ts'
import { RateLimitedLogger } from '../../lib/rate-limited-logger.ts'

/** Offsets in the log. */
interface StayingLog {
  /** Where the first segment ends that could go; 0: there is none. */
  readonly firstEnd: number
  /** Whether any may go before it has expired (`cleanFileForciblyEnable`). */
  readonly isForcible: boolean
  /** What everybody has who is waited for. */
  readonly held: number
  /** By `ForcedDeletion`. */
  readonly round: number
  /** Of the first message that waits and is not stored again. */
  readonly waiting: number
}

type Reason = readonly [keeps: (log: StayingLog) => boolean, text: string]

const reasons: readonly Reason[] = [
  [
    ({ firstEnd }) => firstEnd === 0,
    'there is but one, and a disk must have room for several (mappedFileSizeCommitLog)',
  ],
  [({ isForcible }) => !isForcible, 'they have not expired, and cleanFileForciblyEnable is off'],
  [
    ({ round, firstEnd }) => round < firstEnd,
    'nearly all of the log waits for a time of its own, which a larger disk has room for',
  ],
  [({ held, firstEnd }) => held < firstEnd, 'a member lacks them that is waited for, for ten minutes at most'],
  [({ waiting, firstEnd }) => waiting < firstEnd, 'messages wait in them that could not be stored again yet'],
]

export class PinnedSegments {
  readonly #warnings: RateLimitedLogger
  #last: string | undefined

  constructor(deps: { readonly clock: Clock; readonly log: Log }) {
    this.#warnings = new RateLimitedLogger(deps)
  }

  /** Told at every look. What passes by the next one is not worth a word. */
  look(areStaying: boolean, log: StayingLog): void {
    const reason = areStaying ? reasons.find(([keeps]) => keeps(log))?.[1] : undefined
    if (reason !== undefined && reason === this.#last) {
      this.#warnings.warn({ offset: log.firstEnd }, `a disk fills up, and all segments stay: ${reason}`)
    }
    this.#last = reason
  }
}
