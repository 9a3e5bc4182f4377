/**
 * Notices a leader that neither stores nor hangs up: a stopped process, a cut cable, one without its group. Waiting for the
 * attempts to time out would cost seconds, while the group elected another leader long ago.
 */
import { Alarm } from '../../lib/alarm.ts'
import type { Clock } from '../../lib/clock.ts'

export interface FailureDetectorDeps {
  readonly clock: Clock
  /** An address that owes answers and stored nothing for so long is looked at. */
  readonly silentMs: number
  /** Asks the name server who leads; called again and again while somebody is silent. */
  readonly refreshRoutes: () => void
  readonly isLeader: (address: string) => boolean
  /** The silent address no longer leads: whatever waits there is undecided. */
  readonly giveUp: (address: string) => void
}

interface Debt {
  /** Requests it has not answered; none: its silence means nothing. */
  requests: number
  /** Its last sign of life, or when it came to owe something. */
  sinceMs: number
  /** How long it lately took at most until it stored something, and when that was. */
  paceMs: number
  paceAtMs: number
}

/** Who is silent, and still leads by the route, is looked at again after this share of its silence: it may be slow. */
const AGAIN_SHARE = 1 / 8
const AGAIN_MS = 50
/**
 * A leader that hands over answers for what it has taken once its successor has committed that: what is on the way, a vote on two
 * disks and an entry on them again. Given up before that, all of it would be stored twice.
 */
const HANDOVER_PACES = 4
const HANDOVER_MAX_MS = 2_000
/** For so long a slow answer says how slow the disks are. */
const PACE_MS = 10_000

export class FailureDetector {
  readonly #deps: FailureDetectorDeps
  readonly #alarm: Alarm
  /** By address. */
  readonly #debts = new Map<string, Debt>()

  constructor(deps: FailureDetectorDeps) {
    this.#deps = deps
    // Timers ring before sockets are read: after this process stood still, answers wait there.
    this.#alarm = new Alarm(deps.clock, () => deps.clock.endOfTurn(() => this.look()))
  }

  /** A request goes to the address; `ended` must be called once. */
  asked(address: string): void {
    let debt = this.#debts.get(address)
    if (debt === undefined) this.#debts.set(address, (debt = { requests: 0, sinceMs: 0, paceMs: 0, paceAtMs: 0 }))
    debt.requests += 1
    if (debt.requests > 1) return
    debt.sinceMs = this.#deps.clock.monotonicMs()
    this.#alarm.before(debt.sinceMs + this.#deps.silentMs)
  }

  /**
   * A request ended. `isStored`: the address stored what it was sent, which says nothing of the others: the waiting for them
   * begins anew. A refusal is no sign of life: a leader that lost its group soon refuses what is new, and keeps the rest
   * waiting.
   */
  ended(address: string, isStored: boolean): void {
    const debt = this.#debts.get(address)
    if (debt === undefined) return
    debt.requests -= 1
    if (!isStored) return
    const nowMs = this.#deps.clock.monotonicMs()
    const tookMs = nowMs - debt.sinceMs
    if (tookMs >= debt.paceMs || nowMs - debt.paceAtMs > PACE_MS) {
      debt.paceMs = tookMs
      debt.paceAtMs = nowMs
    }
    debt.sinceMs = nowMs
  }

  /** Whether it owes answers and has stored nothing for so long. */
  isSilent(address: string): boolean {
    const { clock, silentMs } = this.#deps
    const debt = this.#debts.get(address)
    return debt !== undefined && debt.requests > 0 && clock.monotonicMs() - debt.sinceMs >= silentMs
  }

  /** Looks at who is silent. By itself when somebody's patience is over; from outside when routes changed. */
  look(): void {
    const { clock, silentMs, isLeader, giveUp, refreshRoutes } = this.#deps
    const nowMs = clock.monotonicMs()
    let againMs = Number.POSITIVE_INFINITY
    let isSomebodySilent = false
    // Who is given up owes nothing any more, or something anew.
    for (const [address, { requests, sinceMs, paceMs }] of Array.from(this.#debts)) {
      if (requests === 0) {
        this.#debts.delete(address)
        continue
      }
      const silenceMs = nowMs - sinceMs
      const isSilent = silenceMs >= silentMs
      againMs = Math.min(againMs, isSilent ? nowMs + silenceMs * AGAIN_SHARE : sinceMs + silentMs)
      isSomebodySilent ||= isSilent
      const isOver = isSilent && silenceMs >= Math.min(HANDOVER_PACES * paceMs, HANDOVER_MAX_MS)
      if (isOver && !isLeader(address)) giveUp(address)
    }
    if (this.#debts.size > 0) this.#alarm.before(Math.max(againMs, nowMs + AGAIN_MS))
    if (isSomebodySilent) refreshRoutes()
  }

  close(): void {
    this.#alarm.cancel()
    this.#debts.clear()
  }
}
