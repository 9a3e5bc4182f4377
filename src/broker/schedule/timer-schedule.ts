/**
 * Messages that wait for a time of their own (RocketMQ TimerMessageStore): delivered when they are due, taken back, and
 * stored again before retention would drop them. The leader decides; what it does and that they wait no more are one
 * entry, so that after a failover nothing is delivered again and nothing is left out.
 */
import { type Clock, sleep, type Timer } from '../../lib/clock.ts'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { RateLimitedLogger } from '../../lib/rate-limited-logger.ts'
import { findProperty, PropertyName } from '../../message/properties.ts'
import { recordLength } from '../../message/record-writer.ts'
import { decodeRecord, type RecordDraft, type StoredMessage } from '../../message/record.ts'
import { SystemTopic } from '../../message/topic-name.ts'
import { isRot } from '../../store/common/errors.ts'
import type { RemovalWatch, TimerIndex } from '../../store/indexes/timer-index.ts'
import type { MessageStore } from '../../store/message-store.ts'
import { type PendingTimer, timerKeyHash } from '../../store/metadata/timer-rows.ts'
import { refusal } from '../common/errors.ts'
import type { Proposals } from '../common/ports.ts'
import type { CorruptMessages } from '../maintenance/corrupt-messages.ts'
import { type Topics, whereItIsRead } from '../metadata/topics.ts'
import { Claims } from '../replication/claims.ts'
import type { Leadership } from '../replication/leadership.ts'
import type { BrokerStats } from '../stats/broker-stats.ts'
import { deliveredTimer, rolledTimer } from './timer-messages.ts'
import { removeTimers } from './timer-removals.ts'

export interface TimerScheduleDeps {
  readonly timers: Pick<TimerIndex, 'due' | 'withHash' | 'before' | 'watch' | 'earliestMs' | 'findEarliest'>
  readonly store: Pick<MessageStore, 'recordAt'>
  readonly proposals: Pick<Proposals, 'commandWithRecords'>
  readonly leadership: Pick<Leadership, 'isReady' | 'term'>
  readonly topics: Pick<Topics, 'get'>
  readonly stats: Pick<BrokerStats, 'delivered'>
  readonly rotten: Pick<CorruptMessages, 'areLost' | 'passedOver'>
  readonly clock: Clock
  readonly log: Log
}

interface Waiting {
  readonly timer: PendingTimer
  /** Undefined: nothing that can be read lies there. */
  readonly message: StoredMessage | undefined
}

export interface WantedTimer {
  readonly topic: string
  readonly uniqueKey: string
  readonly dueMs: number
}

interface Entry {
  readonly timers: readonly PendingTimer[]
  /** Those of them that cannot be read. */
  readonly lost: readonly PendingTimer[]
  readonly drafts: readonly RecordDraft[]
  readonly until: number
}

type Make = (message: StoredMessage) => RecordDraft | undefined

const TICK_MS = 100
/** Read ahead from the index. */
const LIST_TIMERS = 4_096
/** Stored again before the index is asked anew. */
const BATCH_MESSAGES = 1_024
/** Records of one entry; a single one may be larger. */
const BATCH_BYTES = 512 * 1024
/** Records in memory at once. */
const READ_AT_ONCE = 64
/** A message about which an entry is in flight is looked at again after so long, so often. */
const CLAIMED_WAIT_MS = 20
const CLAIMED_WAITS = 100

export class TimerSchedule {
  readonly #deps: TimerScheduleDeps
  /** Timers, by offset, that an entry in flight removes. */
  readonly #claims: Claims<number>
  readonly #warnings: RateLimitedLogger
  readonly #timer: Timer
  #isBusy = false
  #storedAgainBytes = 0

  constructor(deps: TimerScheduleDeps) {
    this.#deps = deps
    this.#claims = new Claims(deps.leadership)
    this.#warnings = new RateLimitedLogger(deps)
    this.#timer = deps.clock.every(TICK_MS, () => this.#tick())
  }

  close(): void {
    this.#timer.cancel()
  }

  /**
   * Takes back the message that is due at `dueMs`: no copy of it is delivered. False: none such waits (any more).
   * Rejects with BROKER_BUSY while an entry about it is in flight, or as `Proposals.commandWithRecords` does.
   *
   *   1  the copies that the index knows are removed by an entry; where it knows none, the entry removes nothing
   *   2  that entry was applied, and with it all that was acknowledged before this began: in async replication that may
   *      be the message itself
   *   3  from 1 again, until none is found behind an entry
   */
  async recall(wanted: WantedTimer): Promise<boolean> {
    const { timers, clock } = this.#deps
    let isBehindEntry = false
    let isRecalled = false
    for (let waits = 0; waits < CLAIMED_WAITS; ) {
      const watch = timers.watch()
      try {
        const copies = await this.#copiesOf(wanted)
        if (copies.length === 0 && isBehindEntry) return isRecalled
        // Else it was removed meanwhile, and may have been stored again.
        if (copies.every(({ timer, message }) => message !== undefined && this.#isFree(timer, watch))) {
          const found = copies.map(({ timer }) => timer)
          await this.#propose(found, [])
          isBehindEntry = true
          isRecalled ||= found.length > 0
          continue
        }
      } finally {
        watch.end()
      }
      waits++
      await sleep(clock, CLAIMED_WAIT_MS)
    }
    throw refusal('BROKER_BUSY', 'the message is just being delivered, taken back, or stored again')
  }

  /** What `keepBefore` has stored so far. */
  get storedAgainBytes(): number {
    return this.#storedAgainBytes
  }

  async waitsBefore(offset: number): Promise<boolean> {
    return (await this.#deps.timers.before(offset, 1)).length > 0
  }

  /** Stores again what waits in records before `offset`. Resolves with the first offset that is still waited for. */
  async keepBefore(offset: number): Promise<number> {
    const { timers } = this.#deps
    for (;;) {
      const watch = timers.watch()
      try {
        const found = await timers.before(offset, BATCH_MESSAGES)
        const first = found[0]
        if (first === undefined) return Infinity
        // What others are about to remove is looked at again by the next round of retention.
        if ((await this.#removeAll(found, watch, (message) => this.#rolled(message))) === 0) return first.offset
      } finally {
        watch.end()
      }
    }
  }

  #tick(): void {
    const { leadership, timers, clock } = this.#deps
    if (this.#isBusy || !leadership.isReady || timers.earliestMs > clock.nowMs()) return
    this.#isBusy = true
    this.#deliverDue()
      .catch((error: unknown) => {
        if (errorCode(error) === 'RMQ_ASSERTION') throw error
        this.#warnings.warn({ error: errorMessage(error) }, 'messages that are due are delivered later')
      })
      .finally(() => {
        this.#isBusy = false
      })
  }

  async #deliverDue(): Promise<void> {
    const { leadership, timers, clock } = this.#deps
    const { term } = leadership
    const leads = (): boolean => leadership.isReady && leadership.term === term
    while (leads()) {
      const watch = timers.watch()
      try {
        const due = await timers.due(clock.nowMs(), LIST_TIMERS)
        if (due.length === 0) return await timers.findEarliest()
        const delivered = await this.#removeAll(due, watch, (message) => this.#delivered(message))
        // Others are about to remove all that is due, or their fate is not known.
        if (delivered === 0) return
      } finally {
        watch.end()
      }
    }
  }

  #rolled(message: StoredMessage): RecordDraft {
    const draft = rolledTimer(message)
    this.#storedAgainBytes += recordLength(draft)
    return draft
  }

  /** The message for its topic; undefined when that was deleted meanwhile. */
  #delivered(message: StoredMessage): RecordDraft | undefined {
    const { topics, clock } = this.#deps
    const draft = deliveredTimer(message, clock.nowMs())
    return draft === undefined ? undefined : whereItIsRead(topics, draft)
  }

  /** Ends the waiting of `timers`, storing what `make` makes of each. Returns how many it ended. */
  async #removeAll(timers: readonly PendingTimer[], watch: RemovalWatch, make: Make): Promise<number> {
    const { leadership } = this.#deps
    const { term } = leadership
    let count = 0
    for (let from = 0; from < timers.length; from += READ_AT_ONCE) {
      const read = await Promise.all(timers.slice(from, from + READ_AT_ONCE).map((timer) => this.#read(timer)))
      for (let at = 0; at < read.length; ) {
        if (!leadership.isReady || leadership.term !== term) return count
        const entry = this.#entryOf(read, at, watch, make)
        at = entry.until
        if (entry.timers.length > 0) await this.#propose(entry.timers, entry.drafts)
        for (const { offset } of entry.lost) this.#deps.rotten.passedOver(SystemTopic.timer, { offset }, 1)
        count += entry.timers.length
      }
    }
    return count
  }

  /** One entry's worth of `read`, from `at` on. */
  #entryOf(read: readonly (Waiting | undefined)[], at: number, watch: RemovalWatch, make: Make): Entry {
    const timers: PendingTimer[] = []
    const lost: PendingTimer[] = []
    const drafts: RecordDraft[] = []
    let bytes = 0
    let until = at
    for (; until < read.length && bytes < BATCH_BYTES; until++) {
      const waiting = read[until]
      if (waiting === undefined || !this.#isFree(waiting.timer, watch)) continue
      timers.push(waiting.timer)
      const { message, timer } = waiting
      if (message === undefined) lost.push(timer)
      const draft = message === undefined ? undefined : make(message)
      if (draft === undefined) continue
      drafts.push(draft)
      bytes += recordLength(draft)
    }
    return { timers, lost, drafts, until }
  }

  /**
   * Some of the copies that wait, none only when there are none: a sender makes more than one when it repeats a send whose
   * answer was lost. What cannot be read may be one.
   */
  async #copiesOf(wanted: WantedTimer): Promise<Waiting[]> {
    const { dueMs, uniqueKey } = wanted
    let first: PendingTimer = { dueMs, keyHash: timerKeyHash(uniqueKey), offset: 0 }
    for (;;) {
      const timers = await this.#deps.timers.withHash(first, READ_AT_ONCE)
      const read = await Promise.all(
        timers.map(async (timer): Promise<Waiting> => (await this.#read(timer)) ?? { timer, message: undefined }),
      )
      const copies = read.filter(({ message }) => message === undefined || isWanted(message, wanted))
      const last = timers.at(-1)
      if (copies.length > 0 || last === undefined) return copies
      first = { ...last, offset: last.offset + 1 }
    }
  }

  #isFree(timer: PendingTimer, watch: RemovalWatch): boolean {
    return !this.#claims.has(timer.offset) && !watch.has(timer.offset)
  }

  /** Nothing may be awaited between `#isFree` and this. */
  async #propose(timers: readonly PendingTimer[], drafts: readonly RecordDraft[]): Promise<void> {
    const release = this.#claims.take(timers.map(({ offset }) => offset))
    try {
      await this.#deps.proposals.commandWithRecords(removeTimers(timers), drafts)
    } catch (error) {
      // What may be in the log is not proposed again before its fate is known.
      if (errorCode(error) !== 'BROKER_UNDECIDED') release()
      throw error
    }
    release()
    this.#deps.stats.delivered(drafts)
  }

  /** Undefined: it is damaged on this disk. A peer may bring it again; the others do not wait for that. */
  async #read(timer: PendingTimer): Promise<Waiting | undefined> {
    let record: Buffer | undefined
    try {
      record = await this.#deps.store.recordAt(timer.offset)
    } catch (error) {
      if (!isRot(error)) throw error
      if (!this.#deps.rotten.areLost(error)) return undefined
    }
    const message = record === undefined ? undefined : decodeRecord(record, 0)
    return { timer, message: message?.topic === SystemTopic.timer ? message : undefined }
  }
}

function isWanted(message: StoredMessage, wanted: WantedTimer): boolean {
  const { properties } = message
  return (
    findProperty(properties, PropertyName.UNIQ_KEY) === wanted.uniqueKey &&
    findProperty(properties, PropertyName.REAL_TOPIC) === wanted.topic
  )
}
