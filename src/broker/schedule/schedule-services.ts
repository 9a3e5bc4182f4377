/** What a leader does by the clock: delivers what is due, and asks after transactions that nobody ended. */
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

/** Looks after messages that wait, by the clock. */
interface Keeper {
  /** What `keepBefore` has stored so far. */
  readonly storedAgainBytes: number
  /** Stores again what waits in records before `offset`, but for what an entry in flight is about. */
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
  /** Halves that an entry in flight ends or moves. */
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

  /** From now on delayed messages are delivered, and producers asked what became of their transactions. */
  start(): void {
    this.#begun = this.#begin()
  }

  /** Bytes of messages that `keepBefore` has stored so far. */
  get storedAgainBytes(): number {
    return [this.timers, ...this.#begun].reduce((bytes, { storedAgainBytes }) => bytes + storedAgainBytes, 0)
  }

  /** Whether anybody waits for a message that lies before `offset`. */
  async waitsBefore(offset: number): Promise<boolean> {
    return (await this.#offsets.lowest()) < offset || this.timers.waitsBefore(offset)
  }

  /**
   * Retention would drop what lies before `offset`: stores again what it can of the messages that wait there. Resolves
   * with the first offset that is still waited for.
   */
  async keepBefore(offset: number): Promise<number> {
    // Mostly there are none, and to look for the first costs less than to read what waits.
    if ((await this.#offsets.lowest()) < offset) for (const keeper of this.#begun) await keeper.keepBefore(offset)
    const lowest = await this.#offsets.lowest()
    // What stays for that need not be stored again for anything else.
    return lowest < offset ? lowest : this.timers.keepBefore(offset)
  }

  close(): void {
    for (const one of this.#begun) one.close()
    this.timers.close()
  }
}
