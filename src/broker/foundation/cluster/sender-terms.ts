import type { Clock } from '../../../lib/clock.ts'
import { lruCache } from '../../../lib/lru-cache.ts'
import type { Principal } from '../api/context.ts'

/** A group's term is forgotten after this time, because a restored or recreated group starts from a lower one. */
const SENDER_TERM_MS = 60_000
const SENDERS_MAX = 4_096

/**
 * Rejects requests that a deposed leader of another group has passed on. If a leader does not respond, its follower
 * repeats the request through the next leader. The first attempt may still arrive later, and would undo what the client
 * has done since, such as committing a higher offset.
 */
export class SenderTerms {
  readonly #clock: Clock
  /** By broker group, the highest term in which it has passed a request on. */
  readonly #senders = lruCache<string, { readonly term: number; readonly untilMs: number }>(SENDERS_MAX)

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /**
   * Whether the request comes from a deposed leader, which is known once a leader of a later term of the same group has
   * passed a request on. Otherwise records the term of the sender.
   */
  isSuperseded({ sender }: Principal): boolean {
    if (sender === undefined) return false
    const known = this.#senders.get(sender.brokerName)
    const nowMs = this.#clock.monotonicMs()
    if (known !== undefined && sender.term < known.term && nowMs < known.untilMs) return true
    this.#senders.set(sender.brokerName, { term: sender.term, untilMs: nowMs + SENDER_TERM_MS })
    return false
  }
}
