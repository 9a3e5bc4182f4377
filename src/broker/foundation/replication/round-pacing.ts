/**
 * A round of replication costs every node as much CPU time as several messages, and wakes every consumer. While the
 * leader is short of CPU time, it therefore spaces the rounds, which makes them larger. Requests wait for the round in
 * flight, and then for the senders that it has answered to send again. They never wait longer than the spacing, which
 * grows until the thread has time to spare, and shrinks once it has.
 *
 * If even the best rounds take longer than the thread works for each, they wait for disks or the network. Waiting for
 * them would cost more than it saves, so they are only kept a millisecond apart.
 */
import type { Clock, ThreadTimes, Timer } from '../../../lib/clock.ts'

/** The longest spacing: in the usual duration of a round, at most, and while the rounds are slow. */
const SPACING = { rounds: 4, maxMs: 10, slowMs: 1 }
/** A shorter round is fast however little the thread works for it. */
const FAST_ROUND_MS = 2
/** The rounds are slow if none has been fast for this long. */
const SLOW_AFTER_MS = 1_000
/** Fewer senders gain too little from waiting for each other. */
const SENDERS_MIN = 4
const SAMPLE_MS = 50
const SMOOTHING = 1 / 8
/**
 * The load is the share of the time in which the thread is busy. A time in which it was busy but did not run has more
 * weight: others compete for its core, and gain what it saves.
 */
const LOAD = { target: 0.9, max: 1.4, preemptedWeight: 4 }
/** The time in which a load that is off by 1 would move the spacing through its whole range. */
const RESPONSE_MS = 200

export class RoundPacing {
  readonly #clock: Clock
  readonly #release: () => void
  #sample: (ThreadTimes & { readonly atMs: number }) | undefined
  #sampledRounds = 0
  /** The share of the longest spacing that is in effect. */
  #level = 0
  #roundMs = 0
  #cpuPerRoundMs = 0
  #fastRoundMs = -Infinity
  #proposedMs = -Infinity
  /** The sends that were answered since the last round began, and how many of them no new send has followed. */
  #answered = 0
  #awaited = 0
  #hasManySenders = false
  #timer: Timer | undefined

  /** `release` is called when a spacing ends. The end of a round and a new request are the caller's to notice. */
  constructor(clock: Clock, release: () => void) {
    this.#clock = clock
    this.#release = release
  }

  /** While the rounds wait for senders: a time within which the next one should commit. Otherwise 0. */
  get periodMs(): number {
    return this.#hasManySenders ? Math.floor(1.5 * this.#spacingMs) : 0
  }

  sendArrived(): void {
    if (this.#awaited > 0) this.#awaited--
  }

  proposed(nowMs: number): void {
    this.#proposedMs = nowMs
    this.#sampledRounds++
    this.#hasManySenders = this.#answered >= SENDERS_MIN
    this.#answered = 0
    this.#awaited = 0
    this.#timer?.cancel()
    this.#timer = undefined
    this.#adapt(nowMs)
  }

  roundEnded(sends: number, durationMs: number, nowMs: number): void {
    this.#answered += sends
    this.#awaited += sends
    this.#roundMs += (Math.min(durationMs, SPACING.maxMs) - this.#roundMs) * SMOOTHING
    if (durationMs < Math.max(FAST_ROUND_MS, this.#cpuPerRoundMs)) this.#fastRoundMs = nowMs
  }

  /** Whether the queue should go on waiting. A command waits for no sender, because deliveries may wait for it. */
  holds(nowMs: number, isInFlight: boolean, hasCommand: boolean): boolean {
    const leftMs = this.#proposedMs + this.#spacingMs - nowMs
    const awaitsSenders = this.#answered >= SENDERS_MIN && this.#awaited > 0 && !hasCommand && !this.#areRoundsSlow
    if (leftMs <= 0 || !(isInFlight || awaitsSenders)) return false
    this.#timer ??= this.#clock.after(Math.ceil(leftMs), () => {
      this.#timer = undefined
      this.#release()
    })
    return true
  }

  get #areRoundsSlow(): boolean {
    return this.#proposedMs - this.#fastRoundMs > SLOW_AFTER_MS
  }

  get #spacingMs(): number {
    return this.#level * Math.min(SPACING.rounds * this.#roundMs, this.#areRoundsSlow ? SPACING.slowMs : SPACING.maxMs)
  }

  #adapt(nowMs: number): void {
    const before = this.#sample
    if (before !== undefined && nowMs - before.atMs < SAMPLE_MS) return
    const times = this.#clock.threadTimes?.()
    if (times === undefined) return
    const rounds = this.#sampledRounds
    this.#sample = { ...times, atMs: nowMs }
    this.#sampledRounds = 0
    if (before === undefined) return
    const elapsedMs = nowMs - before.atMs
    const busyMs = times.busyMs - before.busyMs
    const cpuMs = times.cpuMs - before.cpuMs
    const load = Math.min((busyMs + LOAD.preemptedWeight * Math.max(0, busyMs - cpuMs)) / elapsedMs, LOAD.max)
    this.#level = Math.max(0, Math.min(1, this.#level + ((load - LOAD.target) * elapsedMs) / RESPONSE_MS))
    // A pause or other work would pass for one expensive round.
    this.#cpuPerRoundMs += (Math.min(cpuMs / rounds, SPACING.maxMs) - this.#cpuPerRoundMs) * SMOOTHING
  }
}
