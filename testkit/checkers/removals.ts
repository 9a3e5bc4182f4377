/**
 * Accounts for acknowledged messages. Each must be delivered to every subscribed group, unless the configured policy
 * and the true time justify its removal. The checker never uses a broker's clock or settings, because those are what it
 * tests.
 */
import { Violation } from './violation.ts'

interface RemovalPolicy {
  /**
   * The true age from which a message may be removed: the topic's maximum age, or else the group's `fileReservedTime`.
   */
  readonly maxAgeMs: number
  /**
   * Nobody has chosen `maxAgeMs`, so it removes an unconsumed message only to free space, from a group that is away.
   */
  readonly isBuiltInAge: boolean
  /** A disk has been nearly full, so consumed messages may have been removed at any age. */
  readonly wasDiskFull: boolean
}

/** The clocks of a group count as equal within 250 ms, and reading one takes a round trip. */
const CLOCK_TOLERANCE_MS = 1_000

export function hasExpired(maxAgeMs: number, ageMs: number): boolean {
  return ageMs + CLOCK_TOLERANCE_MS >= maxAgeMs
}

/** The indexes, the active segment and the space reserved for consumers may take the rest of a disk. */
const LIVE_FRACTION_MIN = 1 / 2
/** Retention decides once a second, and must first carry the live messages of the oldest segments. */
const RECLAIM_MS = 5_000

/**
 * The converse of `RemovalChecker`: a healthy group may keep rejecting sends for lack of space only if live data fills
 * it.
 */
export function checkRejection(state: { liveBytes: number; capacityBytes: number; rejectedForMs: number }): void {
  const { liveBytes, capacityBytes, rejectedForMs } = state
  if (liveBytes >= capacityBytes * LIVE_FRACTION_MIN || rejectedForMs <= RECLAIM_MS) return
  const usage = `only ${liveBytes} of ${capacityBytes} bytes must be kept`
  throw new Violation('rejection', `sends have been rejected for ${Math.round(rejectedForMs)} ms, although ${usage}`)
}

interface Account {
  readonly sentMs: number
  readonly queueOffset: number
  /** The subscribed groups that must still receive the message. */
  readonly owed: Set<string>
  isRemoved: boolean
}

/** The accounts of one queue. All times are true times. */
export class RemovalChecker {
  readonly #where: string
  readonly #groups: Set<string>
  readonly #accounts = new Map<string, Account>()
  /** By id. A delivery can precede the acknowledgement of its send. */
  readonly #consumers = new Map<string, Set<string>>()
  /** For how long each group has been away while the broker group was running. */
  readonly #awayMs = new Map<string, number>()
  #purgedTo = 0
  #wasDiskFull = false

  /** `where` names the queue in error messages. */
  constructor(where: string, groups: readonly string[]) {
    this.#where = where
    this.#groups = new Set(groups)
  }

  /** The deliveries that are still owed. */
  get undelivered(): string[] {
    return [...this.#accounts].flatMap(([id, { owed }]) =>
      [...owed].map((group) => `${id} of ${this.#where} to ${group}`),
    )
  }

  /** When the oldest message was sent that is not known to be removed. */
  get oldestSentMs(): number {
    return Math.min(...[...this.#accounts.values()].map(({ sentMs, isRemoved }) => (isRemoved ? Infinity : sentMs)))
  }

  acknowledged(id: string, sentMs: number, queueOffset: number): void {
    const owed = new Set([...this.#groups].filter((group) => this.#consumers.get(id)?.has(group) !== true))
    this.#accounts.set(id, { sentMs, queueOffset, owed, isRemoved: false })
  }

  consumed(id: string, group: string): void {
    this.#consumers.set(id, (this.#consumers.get(id) ?? new Set<string>()).add(group))
    this.#accounts.get(id)?.owed.delete(group)
    this.#awayMs.delete(group)
  }

  /** The group has neither connected nor consumed for `elapsedMs` more, during which the broker group was running. */
  stayedAway(group: string, elapsedMs: number): void {
    this.#awayMs.set(group, (this.#awayMs.get(group) ?? 0) + elapsedMs)
  }

  /** Call before the group is deleted. */
  unsubscribe(group: string): void {
    this.#groups.delete(group)
    for (const { owed } of this.#accounts.values()) owed.delete(group)
  }

  /** Call before an operator removes the messages below `queueOffset`. `Infinity` includes all later ones. */
  purge(queueOffset: number): void {
    this.#purgedTo = Math.max(this.#purgedTo, queueOffset)
    for (const account of this.#accounts.values()) if (account.queueOffset < queueOffset) account.owed.clear()
  }

  /**
   * Judges the minimum queue offset that a node has reported by `nowMs`. A message that a full disk or the built-in age
   * has removed stays owed, because that is allowed only once it is consumed or waits in a retry topic.
   */
  checkMinimum(minimum: number, policy: RemovalPolicy, nowMs: number): void {
    this.#wasDiskFull = policy.wasDiskFull
    for (const [id, account] of this.#accounts) {
      if (account.queueOffset >= minimum) continue
      account.isRemoved = true
      const ageMs = Math.round(nowMs - account.sentMs)
      const isExpired = hasExpired(policy.maxAgeMs, ageMs)
      if (account.queueOffset < this.#purgedTo || (isExpired && !policy.isBuiltInAge)) account.owed.clear()
      else if (isExpired) {
        for (const [group, awayMs] of this.#awayMs) {
          if (policy.wasDiskFull && hasExpired(policy.maxAgeMs, awayMs)) account.owed.delete(group)
        }
      } else if (!policy.wasDiskFull) {
        const rule = `it is ${ageMs} ms old and must be kept for ${policy.maxAgeMs} ms`
        throw new Violation('removal', `${id} was removed from ${this.#where}, but ${rule}`)
      }
    }
  }

  /** Checks a read of the whole queue, by queue offset. Call `checkMinimum` with a later minimum first. */
  checkStored(stored: ReadonlyMap<number, string>): void {
    for (const [id, { queueOffset, isRemoved, owed }] of this.#accounts) {
      // A full disk also removes the consumed messages that follow a carried one.
      if (this.#wasDiskFull && owed.size === 0 && !stored.has(queueOffset)) continue
      if (isRemoved || queueOffset < this.#purgedTo || stored.get(queueOffset) === id) continue
      throw new Violation('loss', `acknowledged message ${id} is missing from ${this.#where} at ${queueOffset}`)
    }
  }
}
