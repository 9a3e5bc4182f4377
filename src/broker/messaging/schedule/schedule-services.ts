/** The leader's time-driven services: delayed and timer message delivery, and transaction status checks. */
import { Claims } from '../../foundation/replication/claims.ts'
import { type Leading, whileLeading } from '../../foundation/tasks/terms.ts'
import { TransactionChecks } from '../transaction/transaction-checks.ts'
import { Transactions } from '../transaction/transactions.ts'
import { delayLevels } from './delay-levels.ts'
import { DelaySchedule } from './delay-schedule.ts'
import type { ScheduleBase } from './pending-records.ts'
import { PinnedOffsets } from './pinned-offsets.ts'
import { ScheduledMessages } from './scheduled-messages.ts'
import { TimerSchedule, type TimerMove } from './timer-schedule.ts'

export class ScheduleServices {
  readonly scheduled: ScheduledMessages
  readonly transactions: Transactions
  readonly timers: TimerSchedule
  readonly delays: Leading<DelaySchedule>
  readonly levels: ReturnType<typeof delayLevels>
  /** Half messages that an in-flight entry resolves or rewrites. */
  readonly claims: Claims<number>
  readonly #offsets: PinnedOffsets
  readonly #createChecks: () => TransactionChecks
  #checks: TransactionChecks | undefined
  #rewrittenDelayedBytes = 0

  constructor(deps: ScheduleBase) {
    const { options, identity } = deps
    this.levels = delayLevels(options)
    const scheduled = new ScheduledMessages({ delayLevels: this.levels, clock: deps.clock, options })
    this.scheduled = scheduled
    this.timers = new TimerSchedule(deps)
    const claims = new Claims<number>(deps.leadership)
    this.claims = claims
    const schedule = scheduled.schedule.bind(scheduled)
    const { storeHost, brokerName } = identity
    this.transactions = new Transactions({ ...deps, claims, schedule, storeHost })
    this.#createChecks = () => new TransactionChecks({ ...deps, claims, brokerName })
    const onRewritten = (bytes: number): void => {
      this.#rewrittenDelayedBytes += bytes
    }
    this.delays = whileLeading({ ...deps, levels: this.levels, onRewritten }, DelaySchedule)
    this.#offsets = new PinnedOffsets({ ...deps, delayLevels: this.levels })
  }

  start(): void {
    this.#checks = this.#createChecks()
  }

  get orphanedTransactions(): TransactionChecks['orphaned'] {
    return this.#checks?.orphaned
  }

  /** Total bytes rewritten by `rewriteBefore`. */
  get rewrittenBytes(): number {
    return this.timers.rewrittenBytes + this.#rewrittenDelayedBytes + (this.#checks?.rewrittenBytes ?? 0)
  }

  /** Whether any message before `offset` is pending. */
  async hasPendingBefore(offset: number): Promise<boolean> {
    return (await this.#offsets.lowest()) < offset || this.timers.hasPendingBefore(offset)
  }

  /**
   * Rewrites as many pending messages before `offset` as possible, ahead of their deletion by retention. Resolves with
   * the offset of the oldest message that is still pending.
   */
  async rewriteBefore(offset: number): Promise<number> {
    // Usually there are none, and finding the oldest is cheaper than reading the pending messages.
    if ((await this.#offsets.lowest()) < offset) {
      await this.delays.current?.rewriteBefore(offset)
      await this.#checks?.rewriteBefore(offset)
    }
    const lowest = await this.#offsets.lowest()
    // If delayed or half messages still keep the segment from being deleted, rewriting its timer messages would gain
    // nothing.
    return lowest < offset ? lowest : this.timers.rewriteBefore(offset)
  }

  /**
   * See `RewrittenMessages.sizes`. A delayed message counts once it has been rewritten, which makes it a timer message.
   */
  async sizes() {
    return Array.from(await this.timers.sizes(), ([topic, bytes]) => ({ topic, bytes, reason: 'scheduled' as const }))
  }

  /** Offers each scheduled message to `moving`, as a timer message with its due time. */
  async moveAll(moving: TimerMove): Promise<void> {
    await this.delays.current?.rewriteBefore(Infinity)
    await this.timers.moveAll(moving)
  }
}
