/**
 * Asks producers what became of transactions that they did not end (RocketMQ TransactionalMessageServiceImpl.check). On
 * the leader, every transactionCheckInterval, oldest half first. That a half was asked about is recorded before its
 * producer is asked, by storing it again at the queue's end with its number of checks, in the entry that ends the old
 * one. A leader that dies between the two leaves the question unasked; so before a half is given up, the leader that does
 * so has asked once itself.
 */
import type { Clock, Timer } from '../../lib/clock.ts'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { encodeOffsetMessageId } from '../../message/message-id.ts'
import { findProperty, PropertyName } from '../../message/properties.ts'
import { realPlace } from '../../message/real-destination.ts'
import { recordLength } from '../../message/record-writer.ts'
import { decodeRecords, type RecordDraft, type StoredMessage } from '../../message/record.ts'
import { SystemTopic } from '../../message/topic-name.ts'
import { RetentionClock } from '../../store/commitlog/retention.ts'
import { isRot } from '../../store/common/errors.ts'
import type { PullResult } from '../../store/consumequeue/consume-queue-pull.ts'
import { MessageAgeTracker } from '../../store/consumequeue/message-age-tracker.ts'
import type { MessageStore } from '../../store/message-store.ts'
import type { ClientEvent } from '../api/context.ts'
import type { Proposals, Stored } from '../common/ports.ts'
import type { CorruptMessages } from '../maintenance/corrupt-messages.ts'
import type { AutoCreate } from '../metadata/auto-create.ts'
import { topicConfig } from '../metadata/topics.ts'
import type { Claims } from '../replication/claims.ts'
import type { Leadership } from '../replication/leadership.ts'
import type { Member } from '../sessions/clients.ts'
import { checkTimesOf, discardedDraft, immunityMs, originOf, renewedHalf, shownRecord } from './half-messages.ts'
import type { PendingHalfMessages } from './pending-half-messages.ts'

export interface TransactionChecksDeps {
  readonly halves: PendingHalfMessages
  readonly claims: Claims<number>
  readonly store: Pick<MessageStore, 'queueBounds' | 'pull'>
  readonly proposals: Pick<Proposals, 'commandWithRecords'>
  readonly leadership: Pick<Leadership, 'isReady' | 'term'>
  readonly clients: { producers(group: string): Member[] | undefined }
  readonly relay: { notify(member: Member, event: ClientEvent): void }
  readonly autoCreate: Pick<AutoCreate, 'topic'>
  readonly brokerName: string
  readonly rotten: Pick<CorruptMessages, 'areLost' | 'passedOver'>
  readonly clock: Clock
  readonly log: Log
  readonly options: {
    readonly transactionCheckInterval: number
    readonly transactionTimeOut: number
    readonly transactionCheckMax: number
    readonly fileReservedTime: number
  }
}

/** What is done about a pending half. */
type Verdict = 'wait' | 'keep' | 'renew' | 'check' | 'askAgain' | 'discard'
type Judge = (half: StoredMessage) => Verdict

interface Move {
  readonly half: StoredMessage
  readonly verdict: 'keep' | 'renew' | 'check' | 'discard'
  readonly draft: RecordDraft
}

const BATCH_MESSAGES = 64
const BATCH_BYTES = 256 * 1024
/** A half that must not be checked for long is stored again after so long: `PendingHalfMessages` has a bit for each that came since. */
const RENEW_AFTER_MS = 3_600_000
/** An interval that is changed counts after so long at most, however long the former one was. */
const LOOK_MS = 30_000

export class TransactionChecks {
  readonly #deps: TransactionChecksDeps
  #timer: Timer | undefined
  #isClosed = false
  #term = -1
  /** Halves, by queueOffset, that were asked about in this term. */
  #asked = new Set<number>()
  readonly #seen = new MessageAgeTracker(RENEW_AFTER_MS)
  readonly #time: RetentionClock
  /** By `#time`, when the pass began: for a clock that is days ahead no half is too old. */
  #agedMs = 0
  #storedAgainBytes = 0

  constructor(deps: TransactionChecksDeps) {
    this.#deps = deps
    this.#time = new RetentionClock(timesOf(deps.clock))
    this.#schedule()
  }

  close(): void {
    this.#isClosed = true
    this.#timer?.cancel()
  }

  /** One pass over the pending halves. Never rejects: what could not be done is done by the next pass. */
  async check(): Promise<void> {
    const { leadership, log, halves, clock } = this.#deps
    if (!leadership.isReady) return
    this.#beginTerm()
    for (const queueOffset of this.#asked) if (!halves.isPending(queueOffset)) this.#asked.delete(queueOffset)
    const startMs = clock.nowMs()
    this.#agedMs = this.#time.nowMs(timesOf(clock))
    try {
      await this.#pass((half) => this.#verdict(half, startMs))
    } catch (error) {
      if (errorCode(error) === 'RMQ_ASSERTION') throw error
      log.warn({ error: errorMessage(error) }, 'transactions are checked later')
    }
  }

  /** What `keepBefore` has stored so far. */
  get storedAgainBytes(): number {
    return this.#storedAgainBytes
  }

  /** Stores again the halves that are pending in records before `offset`. */
  async keepBefore(offset: number): Promise<void> {
    this.#beginTerm()
    await this.#pass((half) => (half.offset < offset ? 'keep' : 'wait'), offset)
  }

  #beginTerm(): void {
    const { term } = this.#deps.leadership
    if (this.#term !== term) this.#asked = new Set()
    this.#term = term
  }

  #schedule(sinceMs = this.#deps.clock.monotonicMs()): void {
    if (this.#isClosed) return
    const { clock, options } = this.#deps
    const leftMs = sinceMs + options.transactionCheckInterval - clock.monotonicMs()
    if (leftMs <= 0) return void this.check().finally(() => this.#schedule())
    // Rounded up: of a difference of times a shred may be left, in which a clock does not move.
    this.#timer = clock.after(Math.min(Math.ceil(leftMs), LOOK_MS), () => this.#schedule(sinceMs))
  }

  /** Over the pending halves, oldest first, up to the first one in a record at `until` or behind it. */
  async #pass(judge: Judge, until = Infinity): Promise<void> {
    const { halves, store, clock } = this.#deps
    // What is stored again during the pass is left for the next one.
    const end = store.queueBounds(SystemTopic.transactionHalf, 0)?.max ?? 0
    this.#seen.look(end, clock.monotonicMs())
    let at = halves.next(0, end)
    while (at !== undefined && this.#leads()) {
      const read = await this.#read(at)
      if (!this.#leads()) return
      if (read === 'lost' || read === 'damaged') {
        if (read === 'lost') await this.#giveUp(at)
        at = halves.next(at + 1, end)
        continue
      }
      if (read.status !== 'found') return
      const found = read.slices.flatMap((slice) => decodeRecords(slice))
      await this.#handle(
        found.filter((half) => half.queueOffset < end),
        judge,
      )
      if (found.some(({ offset }) => offset >= until)) return
      at = halves.next(Math.max(at + 1, read.nextQueueOffset), end)
    }
  }

  /** Where the first half is damaged on this disk a peer may bring it again. The others do not wait for that. */
  async #read(queueOffset: number): Promise<PullResult | 'lost' | 'damaged'> {
    const place = { topic: SystemTopic.transactionHalf, queueId: 0, queueOffset }
    try {
      return await this.#deps.store.pull({ ...place, maxCount: BATCH_MESSAGES, maxBytes: BATCH_BYTES })
    } catch (error) {
      if (!isRot(error)) throw error
      return this.#deps.rotten.areLost(error) ? 'lost' : 'damaged'
    }
  }

  /** What cannot be read can be neither asked about nor delivered; and retention waits for each half that is pending. */
  async #giveUp(queueOffset: number): Promise<void> {
    const { halves, claims, rotten } = this.#deps
    if (!halves.isPending(queueOffset) || claims.has(queueOffset)) return
    await this.#end([queueOffset], [])
    rotten.passedOver(SystemTopic.transactionHalf, { queueId: 0, queueOffset }, 1)
  }

  #leads(): boolean {
    const { leadership } = this.#deps
    return !this.#isClosed && leadership.isReady && leadership.term === this.#term
  }

  async #handle(found: readonly StoredMessage[], judge: Judge): Promise<void> {
    const { halves, claims, autoCreate } = this.#deps
    const verdictOf: Judge = (half) =>
      halves.isPending(half.queueOffset) && !claims.has(half.queueOffset) ? judge(half) : 'wait'
    if (found.some((half) => verdictOf(half) === 'discard')) {
      const place = { readQueueNums: 1, writeQueueNums: 1 }
      await autoCreate.topic(topicConfig(SystemTopic.transactionCheckMax, place))
    }
    const moves: Move[] = []
    // Nothing is awaited from here to the claim.
    for (const half of found) {
      const verdict = verdictOf(half)
      if (verdict === 'askAgain') this.#ask(half)
      else if (verdict !== 'wait') moves.push({ half, verdict, draft: draftOf(half, verdict) })
    }
    if (moves.length > 0) await this.#move(moves)
  }

  /** RocketMQ's needDiscard, immunity and needSkip: a producer that can be asked may have a clock that is days behind. */
  #verdict(half: StoredMessage, startMs: number): Verdict {
    const { options, clock } = this.#deps
    const bornMs = startMs - half.bornTimestampMs
    const isLast = checkTimesOf(half) >= options.transactionCheckMax
    if (isLast && this.#asked.has(half.queueOffset)) return 'discard'
    const ownMs = immunityMs(half)
    // The age by the wall clocks is too low where the producer's was ahead or this one is behind.
    const seenMs = this.#seen.ageMs(half.queueOffset, clock.monotonicMs())
    const isImmune =
      ownMs === undefined ? bornMs >= 0 && bornMs <= options.transactionTimeOut : Math.max(bornMs, seenMs) <= ownMs
    // Nobody was asked where nobody is there, and it does not count: RocketMQ gives up what its producer slept through.
    if (this.#producersOf(half).length > 0 && (isLast || !isImmune)) return isLast ? 'askAgain' : 'check'
    if (this.#agedMs - half.bornTimestampMs > options.fileReservedTime * 3_600_000) return 'discard'
    return Math.max(seenMs, startMs - half.storeTimestampMs) > RENEW_AFTER_MS ? 'renew' : 'wait'
  }

  #producersOf(half: StoredMessage): readonly Member[] {
    return this.#deps.clients.producers(findProperty(half.properties, PropertyName.PGROUP) ?? '') ?? []
  }

  async #move(moves: readonly Move[]): Promise<void> {
    for (const { verdict, draft } of moves) if (verdict === 'keep') this.#storedAgainBytes += recordLength(draft)
    const stored = await this.#end(
      moves.map(({ half }) => half.queueOffset),
      moves.map(({ draft }) => draft),
    )
    if (!this.#leads()) return
    moves.forEach(({ verdict, draft }, at) => {
      const place = stored[at]
      if (verdict === 'check' && place !== undefined) this.#ask({ ...draft, ...place, size: 0, bodyCrc: 0 })
    })
  }

  async #end(queueOffsets: readonly number[], drafts: readonly RecordDraft[]): Promise<readonly Stored[]> {
    const { halves, claims, proposals } = this.#deps
    const release = claims.take(queueOffsets)
    try {
      const stored = await proposals.commandWithRecords(halves.end(queueOffsets), drafts)
      release()
      return stored
    } catch (error) {
      // What may be in the log is not proposed again before its fate is known.
      if (errorCode(error) !== 'BROKER_OUTCOME_UNKNOWN') release()
      throw error
    }
  }

  /**
   * 39, to one connection of the half's producer group, with each check to the next one: there may be some that never answer. Who
   * left a moment ago is asked with the next check.
   */
  #ask(half: StoredMessage): void {
    const { relay, brokerName } = this.#deps
    this.#asked.add(half.queueOffset)
    const place = realPlace(half)
    const producers = this.#producersOf(half)
    const producer = producers[(originOf(half) + checkTimesOf(half)) % Math.max(1, producers.length)]
    if (producer === undefined || place === undefined) return
    const uniqueKey = findProperty(half.properties, PropertyName.UNIQ_KEY)
    relay.notify(producer, {
      kind: 'transactionCheck',
      brokerName,
      queueOffset: half.queueOffset,
      offset: half.offset,
      messageId: encodeOffsetMessageId(half.storeHost, half.offset),
      uniqueKey,
      record: shownRecord(half, place),
    })
  }
}

function timesOf(clock: Clock): ConstructorParameters<typeof RetentionClock>[0] {
  return { wallMs: clock.nowMs(), monotonicMs: clock.monotonicMs() }
}

function draftOf(half: StoredMessage, verdict: Move['verdict']): RecordDraft {
  if (verdict === 'discard') return discardedDraft(half)
  return renewedHalf(half, checkTimesOf(half) + (verdict === 'check' ? 1 : 0))
}
