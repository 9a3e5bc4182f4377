/** The leader's time-driven services: delayed and timer message delivery, and transaction status checks. */
import type { Clock } from '../../lib/clock.ts'
import type { Log } from '../../lib/log.ts'
import type { BrokerIdentity } from '../common/identity.ts'
import type { Proposals } from '../common/ports.ts'
import type { BrokerOptions } from '../config/options.ts'
import type { CorruptMessages } from '../maintenance/corrupt-messages.ts'
import type { AutoCreate } from '../metadata/auto-create.ts'
import type { Topics } from '../metadata/topics.ts'
import { Claims } from '../replication/claims.ts'
import type { Leadership } from '../replication/leadership.ts'
import type { BrokerStats } from '../stats/broker-stats.ts'
import type { PendingHalfMessages } from '../transaction/pending-half-messages.ts'
import { TransactionChecks, type TransactionChecksDeps } from '../transaction/transaction-checks.ts'
import { Transactions, type TransactionsDeps } from '../transaction/transactions.ts'
import { delayLevels } from './delay-levels.ts'
import type { DelayOffsets } from './delay-offsets.ts'
import { DelaySchedule, type DelayScheduleDeps } from './delay-schedule.ts'
import { PinnedOffsets } from './pinned-offsets.ts'
import { ScheduledMessages, type ScheduledMessagesDeps } from './scheduled-messages.ts'
import { TimerSchedule, type TimerScheduleDeps } from './timer-schedule.ts'

/** A periodic service that manages pending messages. */
interface Keeper {
  /** Total bytes rewritten by `rewriteBefore`. */
  readonly storedAgainBytes: number
  /** Rewrites the pending messages before `offset`, except those affected by an in-flight entry. */
  keepBefore(offset: number): Promise<unknown>
  close(): void
}

export interface ScheduleServicesDeps {
  readonly tables: {
    readonly delayOffsets: DelayOffsets
    readonly halves: PendingHalfMessages
    readonly topics: Topics
  }
  readonly store: DelayScheduleDeps['store'] & TransactionsDeps['store']
  readonly timers: TimerScheduleDeps['timers']
  readonly proposals: Proposals
  readonly leadership: Pick<Leadership, 'isReady' | 'term'>
  readonly network: Pick<TransactionChecksDeps, 'clients' | 'relay'>
  readonly rotten: CorruptMessages
  readonly autoCreate: AutoCreate
  readonly stats: BrokerStats
  readonly identity: BrokerIdentity
  readonly options: Pick<BrokerOptions, 'messageDelayLevel'> &
    ScheduledMessagesDeps['options'] &
    TransactionChecksDeps['options']
  readonly clock: Clock
  readonly log: Log
}

export class ScheduleServices {
  readonly waiting: ScheduledMessages
  readonly transactions: Transactions
  readonly timers: TimerSchedule
  readonly levels: ReturnType<typeof delayLevels>
  /** Half messages that an in-flight entry resolves or rewrites. */
  readonly claims: Claims<number>
  readonly #offsets: PinnedOffsets
  readonly #begin: () => readonly Keeper[]
  #begun: readonly Keeper[] = []

  constructor(deps: ScheduleServicesDeps) {
    const { tables, store, rotten, options, identity } = deps
    this.levels = delayLevels(options.messageDelayLevel)
    const delays = { offsets: tables.delayOffsets, topics: tables.topics, levels: this.levels, rotten }
    const waiting = new ScheduledMessages({ delayLevels: this.levels, clock: deps.clock, options })
    this.waiting = waiting
    this.timers = new TimerSchedule({ ...deps, topics: tables.topics })
    const claims = new Claims<number>(deps.leadership)
    this.claims = claims
    const { halves, topics } = tables
    const placed = waiting.placed.bind(waiting)
    const { storeHost, brokerName } = identity
    this.transactions = new Transactions({ ...deps, halves, topics, claims, placed, storeHost })
    const { clients, relay } = deps.network
    const checks = { ...deps, halves, claims, clients, relay, brokerName }
    this.#begin = () => [new DelaySchedule({ ...deps, ...delays }), new TransactionChecks(checks)]
    this.#offsets = new PinnedOffsets({
      store,
      delayOffsets: tables.delayOffsets,
      delayLevels: this.levels,
      halves,
    })
  }

  /** Starts delayed message delivery and transaction status checks. */
  start(): void {
    this.#begun = this.#begin()
  }

  /** Total bytes rewritten by `rewriteBefore`. */
  get storedAgainBytes(): number {
    return [this.timers, ...this.#begun].reduce((bytes, { storedAgainBytes }) => bytes + storedAgainBytes, 0)
  }

  /** Whether any message before `offset` is pending. */
  async waitsBefore(offset: number): Promise<boolean> {
    return (await this.#offsets.lowest()) < offset || this.timers.waitsBefore(offset)
  }

  /**
   * Rewrites as many pending messages before `offset` as possible, ahead of their deletion by retention. Resolves with
   * the offset of the oldest message that is still pending.
   */
  async keepBefore(offset: number): Promise<number> {
    // Usually there are none, and finding the oldest is cheaper than reading the pending messages.
    if ((await this.#offsets.lowest()) < offset) for (const keeper of this.#begun) await keeper.keepBefore(offset)
    const lowest = await this.#offsets.lowest()
    // If those messages still pin the segment, rewriting its timer messages would gain nothing.
    return lowest < offset ? lowest : this.timers.keepBefore(offset)
  }

  close(): void {
    for (const one of this.#begun) one.close()
    this.timers.close()
  }
}
