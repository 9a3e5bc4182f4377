/**
 * Executes pops on the leader (RocketMQ PopMessageProcessor): reads from several queues and replicates popped batches
 * before responding. Only one pop at a time reads a queue for a group, from where the proposed changes will leave it
 * (`positions.ts`). If the group's offset turns out differently (by a reset, a refusal or an earlier leader), the
 * popped batch is rejected and its messages are not delivered.
 */
import { BufferLoan } from '../../../lib/buffer-pool.ts'
import { evictFairly } from '../../../lib/evict-oldest.ts'
import { FIXED_SIZES } from '../../../lib/fixed-sizes.ts'
import { MESSAGE_TYPE, PRIORITY_FACTOR } from '../../../domain/topic-flags.ts'
import { POPPED_BATCH_MESSAGES_MAX } from '../../../message/pop-limits.ts'
import { popRetryTopics } from '../../../message/pop-retries.ts'
import { recordQueueOffset, recordSize, splitRecords } from '../../../message/record.ts'
import { sumOf } from '../../foundation/common/budgets.ts'
import type { PullRequest } from '../../../store/index.ts'
import type { PopRecipient, PoppedQueue } from '../../foundation/api/shapes.ts'
import type { ConsumeServices } from '../consume/services.ts'
import type { Reader } from '../consume/delivery-history.ts'
import { MEMBER_READ_MESSAGES_MAX } from '../consume/member-read.ts'
import { ownRetries } from '../consume/retry-topics.ts'
import { rethrowBug } from '../../foundation/leases/lease-watcher.ts'
import { BROKER_OWNER } from '../../foundation/limits/owner.ts'
import { consumableTopic } from '../../foundation/metadata/topics.ts'
import type { Claims } from '../../foundation/replication/claims.ts'
import type { PopProposer } from './pop-proposer.ts'
import { poppedBatchKey, type PoppedBatches, popChanges } from './popped-batches.ts'
import { encodeRecipient, remainingMsOf } from './flight.ts'
import type { MemberPop } from './member-pop.ts'
import { orderChanges } from './ordered-pops.ts'
import { hasCompressedRecord, plainResponse } from './plain-response.ts'
import { type IsPopClosed, type PopQueue, queueKey } from './pop-queue.ts'
import type { Advance, PopPositions } from './positions.ts'
import { errorCode, toError } from '../../../lib/errors.ts'

export interface PopsDeps extends Omit<ConsumeServices, 'positions'> {
  readonly poppedBatches: PoppedBatches
  readonly positions: PopPositions
  readonly proposer: PopProposer
  readonly isPopClosed: IsPopClosed
  /** Queues that a pop is currently reading, by `queueKey`. */
  readonly claims: Claims<string>
}

export interface PopRequest {
  /** Who is charged for the popped batches. */
  readonly owner: string
  readonly topic: string
  readonly group: string
  /** -1 selects all queues of the topic. */
  readonly queueId: number
  readonly maxCount: number
  /** Lowers the size limit of the response. The first message is returned regardless of its size. */
  readonly maxBytes?: number
  /** If the response would be larger than this, nothing is taken, and the result has `neededBytes`. */
  readonly roomBytes?: number | undefined
  /** See `plainResponse`. */
  readonly decompresses?: boolean | undefined
  readonly invisibleMs: number
  /** Where a group without an offset starts (RocketMQ ConsumeInitMode). */
  readonly initMode: 'min' | 'max'
  readonly ordered: boolean
  readonly attemptId: string | undefined
  readonly holder?: PopRecipient | undefined
  /** Undefined if the broker pops for itself. */
  readonly reader?: Reader
  /** Limits the queues from which it takes messages. */
  readonly maxQueues?: number
  /**
   * Does not read retry topics. Set for a pop that another broker group has passed on: the client would acknowledge a
   * retry in that group, whose retry topics are different ones.
   */
  readonly skipsRetries?: boolean | undefined
  /** A redelivery does not increment `reconsumeTimes`. */
  readonly isUncounted?: boolean
  readonly tagsCodes: ReadonlySet<number> | undefined
  readonly accept: ((record: Buffer) => boolean) | undefined
  readonly acceptUnits?: PullRequest['acceptUnits']
  readonly member?: MemberPop | undefined
}

export interface PopResult {
  readonly popTimeMs: number
  readonly queues: readonly PoppedQueue[]
  readonly slices: readonly Buffer[]
  /** Keeps `slices` valid. */
  readonly loan: BufferLoan
  readonly count: number
  /** As stored. */
  readonly bytes: number
  /** Number of messages remaining in the queues. */
  readonly rest: number
  readonly neededBytes?: number
}

interface ClaimedBatch extends Advance {
  readonly queue: PopQueue
  readonly release: () => void
  /** Where the read began. */
  readonly first: number
  readonly slices: readonly Buffer[]
  readonly bytes: number
}

/** The remaining capacity of a response. */
interface Capacity {
  readonly count: number
  readonly bytes: number
}

interface ServedAttempt {
  readonly owner: string
  readonly untilMs: number
  isAcknowledged?: boolean
}

const NO_CAPACITY: Capacity = { count: 0, bytes: 0 }
const hasRoom = ({ count, bytes }: Capacity): boolean => count > 0 && bytes > 0
/** Limit across all queues, unless the limit for a pull is higher. Clients reject frames above 16 MiB. */
const RESPONSE_BYTES_MAX = 4 * 1024 * 1024
/** Limits the popped batches that `expire` keeps in memory for one queue. */
const EXPIRED_MAX = 4_096
const READ_RETRIES_MAX = 4
/** A pop with an SQL92 or a script filter reads no further queues after this time. */
const FILTER_BUDGET_MS = 250
/** SDKs use UUIDs. Longer ids are not remembered. */
const ATTEMPT_ID_LENGTH_MAX = 128
/**
 * Longer than a poll, but not forever: the Java SDK keeps an attempt id until it has received messages, even if another
 * consumer has got those of its lost response.
 */
const SERVED_MS = 60_000

export class Pops {
  readonly #deps: PopsDeps
  /** Attempt ids of recent ordered pops that returned messages, and their groups. */
  readonly #servedAttempts = new Map<string, ServedAttempt>()

  constructor(deps: PopsDeps) {
    this.#deps = deps
  }

  /**
   * Rejects like `Proposals.command`.
   * @param onProposed Called if other pops may read on before this one has committed its `count` messages.
   */
  async pop(request: PopRequest, onProposed?: (count: number, rest: number) => void): Promise<PopResult> {
    const { clock, options } = this.#deps
    const responseBytes = Math.max(RESPONSE_BYTES_MAX, options.maxTransferBytesOnMessageInMemory)
    const maxBytes = Math.min(responseBytes, request.maxBytes ?? Infinity)
    const taken: ClaimedBatch[] = []
    let releases: (() => void)[] | undefined
    const loan = new BufferLoan()
    let rest = 0
    let unavailable: Error | undefined
    const isFiltered = request.accept !== undefined || this.#deps.reader.hasFilter(request.group)
    const endMs = isFiltered ? clock.monotonicMs() + FILTER_BUDGET_MS : undefined
    try {
      let capacity: Capacity = { count: request.maxCount, bytes: maxBytes }
      let queuesLeft = request.maxQueues ?? Infinity
      const byPriority = this.#followsPriority(request)
      for (const queue of this.#queues(request, byPriority)) {
        if (endMs !== undefined && clock.monotonicMs() > endMs) capacity = NO_CAPACITY
        if (byPriority && this.#isContended(queue)) capacity = NO_CAPACITY
        // A new group's initial offset is committed even if the response is full, because the queue may not be read for
        // a long time and its end moves meanwhile.
        const shouldTake = hasRoom(capacity) || ((byPriority || request.initMode === 'max') && this.#isNew(queue))
        const batch = shouldTake ? await this.#take(queue, capacity, request, loan) : 'later'
        // This queue's messages cannot be read from tiered storage now. The pop continues, because other queues may
        // have recent messages, but it must not move on to a lower priority.
        if (batch instanceof Error) {
          unavailable = batch
          if (byPriority) capacity = NO_CAPACITY
          continue
        }
        if (batch === undefined) continue
        // The first message is returned regardless of its size.
        const fits = batch !== 'later' && (batch.bytes <= Math.max(0, capacity.bytes) || capacity.bytes === maxBytes)
        if (fits) {
          taken.push(batch)
          capacity = { count: capacity.count - batch.offsets.length, bytes: capacity.bytes - batch.bytes }
          if (batch.offsets.length > 0 && --queuesLeft === 0) capacity = NO_CAPACITY
          // A size limit or a filter can end a read early. Lower priorities must not overtake the messages that remain.
          if (byPriority && this.#remaining(batch.queue, batch.next) > 0) capacity = NO_CAPACITY
        } else {
          if (batch !== 'later') batch.release()
          capacity = NO_CAPACITY
          rest += this.#remaining(queue)
        }
      }
      const fitting = this.#fit(taken, request)
      const batches = fitting instanceof Promise ? await fitting : fitting
      const popTimeMs = this.#popTimeMs(taken, request)
      if (typeof batches === 'number') {
        return { popTimeMs, queues: [], slices: [], loan, count: 0, bytes: 0, rest, neededBytes: batches }
      }
      const changed = batches.filter(({ from, next, offsets }) => offsets.length > 0 || next !== from)
      const recording = Promise.all(changed.map((batch) => this.#record(batch, popTimeMs, request)))
      // An ordered pop blocks its queues anyway. With priorities, a later pop could be served from a lower one although
      // this pop is refused.
      if (!request.ordered && !this.hasPriorities(request.topic)) {
        releases = changed.map((batch) => this.#deps.positions.advance(batch.queue, batch))
        for (const { release } of taken) release()
        const count = sumOf(changed, ({ offsets }) => offsets.length)
        if (count > 0) onProposed?.(count, rest + this.#remainingAfter(batches))
      }
      const recorded = await recording
      // Messages that arrived during replication may have found their queue claimed or full. Counting them makes this
      // pop wake the next one.
      rest += this.#remainingAfter(batches)
      const delivered = recorded.flatMap((batch) =>
        batch === undefined || batch instanceof Error || batch.popped.offsets.length === 0 ? [] : [batch],
      )
      if (delivered.length > 0) this.#onServed(request)
      // An error is thrown only if nothing was delivered. If only some batches fit into the owner's budget, those are
      // returned.
      else for (const refusal of [...recorded, unavailable]) if (refusal instanceof Error) throw refusal
      return {
        popTimeMs,
        queues: delivered.map(({ popped }) => popped),
        slices: delivered.flatMap(({ slices }) => slices),
        loan,
        count: delivered.reduce((sum, { popped }) => sum + popped.offsets.length, 0),
        bytes: delivered.reduce((sum, { bytes }) => sum + bytes, 0),
        rest,
      }
    } finally {
      for (const release of releases ?? taken.map((batch) => batch.release)) release()
    }
  }

  /**
   * Pops the unread messages of a retry queue with no invisible time, so that they are redelivered at once without
   * counting an attempt. Resolves with their number.
   */
  async expire(queue: PopQueue): Promise<number> {
    const { poppedBatches } = this.#deps
    const unfiltered = { attemptId: undefined, tagsCodes: undefined, accept: undefined, initMode: 'min' } as const
    const request = { ...queue, ...unfiltered, owner: BROKER_OWNER, ordered: false, isUncounted: true, invisibleMs: 0 }
    let total = 0
    while (poppedBatches.inFlight(queue) < EXPIRED_MAX && remainingMsOf(poppedBatches.ordered.flightOf(queue)) <= 0) {
      const { count, loan } = await this.pop({ ...request, maxCount: POPPED_BATCH_MESSAGES_MAX })
      loan.end()
      if (count === 0) break
      total += count
    }
    return total
  }

  /** Whether a recent pop with this attempt id has returned messages. */
  isServed({ ordered, group, attemptId }: PopRequest): boolean {
    return ordered && this.#servedAttempt(group, attemptId) !== undefined
  }

  /**
   * An acknowledgement proves that the consumer has the response, so a further request with its attempt id is a late
   * copy. Serving it would invalidate the consumer's receipts, and block the queue for the whole invisible time.
   */
  acknowledging(group: string, attemptId: string | undefined): void {
    const served = this.#servedAttempt(group, attemptId)
    if (served !== undefined) served.isAcknowledged = true
  }

  #servedAttempt(group: string, attemptId = ''): ServedAttempt | undefined {
    const served = attemptId === '' ? undefined : this.#servedAttempts.get(`${group} ${attemptId}`)
    return served !== undefined && served.untilMs > this.#deps.clock.monotonicMs() ? served : undefined
  }

  /** Whether a pop would find messages to read now. */
  hasAvailable(request: PopRequest): boolean {
    const byPriority = this.#followsPriority(request)
    for (const queue of this.#queues(request, byPriority)) {
      if (byPriority && this.#isContended(queue)) return false
      if (this.#remaining(queue) === 0 || this.#deps.claims.has(queueKey(queue))) continue
      if (request.member?.waitsAt(queue, this.#deps.positions.offsetOf(queue)) === true) {
        continue
      }
      if (!this.#isFull(queue) && !this.#isBlocked(queue, request)) return true
    }
    return false
  }

  /** The unread messages in the queues of an unordered pop. */
  unread(request: PopRequest): number {
    return sumOf(this.#allQueues(request), (queue) => this.#remaining(queue))
  }

  /**
   * The queues from which an ordered pop could take messages. Infinity for a retry, which must get all of its messages
   * again.
   */
  unblockedQueues(request: PopRequest): number {
    const { attemptId = '' } = request
    const queues = this.#allQueues(request)
    const { ordered } = this.#deps.poppedBatches
    if (attemptId !== '' && queues.some((queue) => ordered.flightOf(queue)?.attemptId === attemptId)) return Infinity
    return queues.filter((queue) => !this.#isBlocked(queue, request) && this.#remaining(queue) > 0).length
  }

  /** Whether the queue ids of the topic are priorities (RIP-80). A pop may then wait for another pop to finish. */
  hasPriorities(topic: string): boolean {
    return this.#deps.topics.get(topic)?.attributes[MESSAGE_TYPE] === 'PRIORITY'
  }

  /**
   * Milliseconds until a blocked queue unblocks for an ordered pop without an acknowledgement; undefined if none is
   * blocked.
   */
  unblocksInMs(request: PopRequest): number | undefined {
    if (!request.ordered) return undefined
    let first: number | undefined
    for (const queue of this.#allQueues(request)) {
      const inMs = remainingMsOf(this.#deps.poppedBatches.ordered.flightOf(queue))
      if (inMs > 0 && inMs < (first ?? Infinity)) first = inMs
    }
    return first
  }

  /** What fits into the room of the pop, or else the room that it needs. */
  #fit(taken: ClaimedBatch[], request: PopRequest): ClaimedBatch[] | number | Promise<ClaimedBatch[] | number> {
    const storedBytes = sumOf(taken, ({ bytes }) => bytes)
    if (storedBytes > (request.roomBytes ?? Infinity)) return storedBytes
    if (request.decompresses !== true || !taken.some(({ slices }) => hasCompressedRecord(slices))) return taken
    const stored = taken.flatMap(({ slices }) => slices)
    return plainResponse(stored, request, this.#deps.clock).then((plain) =>
      typeof plain === 'number' ? plain : withRecords(taken, plain, request.ordered),
    )
  }

  #allQueues(request: PopRequest): PopQueue[] {
    const { topic, group, queueId } = request
    const all = [topic, ...retryTopicsOf(request)].flatMap((name) => this.#queuesOf(name, group))
    return all.filter((queue) => queueId < 0 || queue.topic !== topic || queue.queueId === queueId)
  }

  /** The queues to try, in order: those of the topic and of its retry topics. */
  #queues(request: PopRequest, byPriority: boolean): PopQueue[] {
    const { topic, group, queueId, ordered } = request
    const { random, options } = this.#deps
    const arrange = (queues: PopQueue[]): PopQueue[] => {
      if (byPriority) return options.priorityOrderAsc ? queues.toReversed() : queues
      const first = queues.length > 1 ? random.integer(0, queues.length - 1) : 0
      return [...queues.slice(first), ...queues.slice(0, first)]
    }
    const own = arrange(this.#queuesOf(topic, group).filter((queue) => queueId < 0 || queue.queueId === queueId))
    const retries = retryTopicsOf(request).flatMap((retry) => arrange(this.#queuesOf(retry, group)))
    if (ordered) return [...retries, ...own]
    const retriesFirst = byPriority ? options.popFromRetryProbabilityForPriority : options.popFromRetryProbability
    return random.integer(0, 99) < retriesFirst ? [...retries, ...own] : [...own, ...retries]
  }

  #followsPriority({ topic, group, ordered }: PopRequest): boolean {
    if (ordered || !this.hasPriorities(topic)) return false
    const { groups, random } = this.#deps
    return random.integer(0, 99) < Number(groups.get(group)?.attributes[PRIORITY_FACTOR] ?? 100)
  }

  /**
   * Whether another pop is taking messages from the queue. RocketMQ moves on to a lower priority, but here a claim
   * lasts for a round of replication, so concurrent consumers would then be served from all priorities alike.
   */
  #isContended(queue: PopQueue): boolean {
    return this.#deps.claims.has(queueKey(queue)) && this.#remaining(queue) > 0
  }

  #isNew(queue: PopQueue): boolean {
    return this.#deps.positions.offsetOf(queue) === undefined
  }

  #queuesOf(topic: string, group: string): PopQueue[] {
    const count = consumableTopic(this.#deps.topics, topic)?.readQueueNums ?? 0
    const queues: PopQueue[] = []
    for (let queueId = 0; queueId < count; queueId++) {
      const queue = { topic, group, queueId }
      if (!this.#deps.isPopClosed(queue)) queues.push(queue)
    }
    return queues
  }

  /** The number of messages from `from` on. It does not examine the pages of carried or compacted messages. */
  #remaining(queue: PopQueue, from = this.#deps.positions.offsetOf(queue) ?? 0): number {
    const stored = this.#deps.store.queue(queue.topic, queue.queueId)
    return stored.distance(Math.max(from, stored.min))
  }

  #remainingAfter(batches: readonly ClaimedBatch[]): number {
    const { positions } = this.#deps
    return sumOf(batches, ({ queue, next }) => this.#remaining(queue, Math.max(next, positions.offsetOf(queue) ?? 0)))
  }

  /** Fast path for the common case: there is nothing to read and the offset need not change. */
  #isAtEnd(queue: PopQueue): boolean {
    const { positions, store } = this.#deps
    const offset = positions.offsetOf(queue)
    if (offset === undefined) return false
    const bounds = store.queueBounds(queue.topic, queue.queueId)
    return bounds === undefined || offset === bounds.max
  }

  /**
   * Whether an ordered pop must skip the queue. Once an attempt id has returned messages, it may only return those
   * again. After a failover, the poll that a consumer sent through the failed gateway can outlive its retry. If that
   * poll took new messages, it would block their queue although nobody receives them.
   */
  #isBlocked(queue: PopQueue, request: PopRequest): boolean {
    const { ordered, attemptId } = request
    if (!ordered) return false
    const { poppedBatches, positions } = this.#deps
    const served = this.#servedAttempt(request.group, attemptId)
    if (positions.isUnblocking(queue) || served?.isAcknowledged === true) return served !== undefined
    if (served !== undefined) return poppedBatches.ordered.flightOf(queue)?.attemptId !== attemptId
    return remainingMsOf(poppedBatches.ordered.flightBefore(queue, attemptId)) > 0
  }

  #popTimeMs(taken: readonly ClaimedBatch[], request: PopRequest): number {
    const { poppedBatches, positions, clock } = this.#deps
    let popTimeMs = clock.nowMs()
    for (const { queue } of request.ordered ? taken : []) {
      if (this.#isBlocked(queue, request) || positions.isUnblocking(queue)) continue
      const expired = poppedBatches.ordered.flightBefore(queue, request.attemptId)
      popTimeMs = Math.max(popTimeMs, expired?.earliestPopTimeMs ?? 0)
    }
    return popTimeMs
  }

  #onServed({ ordered, group, queueId, owner, attemptId = '' }: PopRequest): void {
    // The id of a pop for a single queue is not remembered, because its client may use the same id for other queues.
    if (!ordered || queueId >= 0 || attemptId === '' || attemptId.length > ATTEMPT_ID_LENGTH_MAX) return
    this.#servedAttempts.set(`${group} ${attemptId}`, { owner, untilMs: this.#deps.clock.monotonicMs() + SERVED_MS })
    evictFairly(this.#servedAttempts, FIXED_SIZES.popAttemptIds)
  }

  #isFull(queue: PopQueue): boolean {
    return this.#deps.positions.isFull(queue, this.#deps.options.popInflightMessageThreshold)
  }

  /**
   * Claims the queue and reads from it. Releases the claim and returns undefined if there is nothing to record, or the
   * error if its messages are in tiered storage and cannot be read now.
   */
  async #take(
    queue: PopQueue,
    capacity: Capacity,
    request: PopRequest,
    loan: BufferLoan,
  ): Promise<ClaimedBatch | Error | undefined> {
    const { claims } = this.#deps
    if (this.#isAtEnd(queue)) return undefined
    const key = queueKey(queue)
    if (claims.has(key) || this.#isFull(queue) || this.#isBlocked(queue, request)) return undefined
    const release = claims.take([key])
    try {
      const taken = await this.#read(queue, capacity, request, loan)
      if (taken !== undefined) return { release, ...taken }
    } catch (error) {
      release()
      if (errorCode(error) === 'BROKER_TIER_UNAVAILABLE') return toError(error)
      throw error
    }
    release()
    return undefined
  }

  async #read(
    queue: PopQueue,
    capacity: Capacity,
    request: PopRequest,
    loan: BufferLoan,
  ): Promise<Omit<ClaimedBatch, 'release'> | undefined> {
    const { positions, reader, responses, options } = this.#deps
    const { topic, group, queueId } = queue
    const from = positions.offsetOf(queue)
    let at = from ?? (await this.#initialOffset(queue, request))
    const first = at
    if (!hasRoom(capacity)) return { queue, from, first, next: at, offsets: [], slices: [], bytes: 0 }
    const shared = request.member?.readOf(queue, at)
    const isFiltered = topic === request.topic && shared === undefined
    for (let tries = 0; ; tries++) {
      const pull: PullRequest = {
        topic,
        queueId,
        queueOffset: at,
        maxCount: Math.min(capacity.count, shared === undefined ? POPPED_BATCH_MESSAGES_MAX : MEMBER_READ_MESSAGES_MAX),
        // A limit of 1 byte still makes progress, because the store always returns at least one message.
        maxBytes: responses.isBackedUp ? 1 : Math.min(capacity.bytes, options.maxTransferBytesOnMessageInMemory),
        ...(isFiltered && request.tagsCodes !== undefined ? { tagsCodes: request.tagsCodes } : {}),
        accept: ownRetries(this.#deps.groups, queue, isFiltered ? request.accept : shared?.accept),
        acceptUnits: shared?.acceptUnits ?? request.acceptUnits,
        loan,
        owner: request.owner,
      }
      const all = reader.pull(group, pull)
      const read = shared?.stop(all) ?? all
      const result = read instanceof Promise ? await read : read
      const isStopped = request.member?.record(queue, result) === true
      const { status, nextQueueOffset: next, maxQueueOffset: max, slices, bytes } = result
      if (status === 'found') {
        return { queue, from, first, ...withinPoppedBatch({ next, offsets: offsetsOf(slices), slices, bytes }) }
      }
      const canContinue = status === 'noMatched' || status === 'removing' || status === 'tooSmall'
      if (
        canContinue &&
        !isStopped &&
        next < max &&
        tries < READ_RETRIES_MAX &&
        (status !== 'noMatched' || !reader.hasFilter(group))
      ) {
        at = next
        continue
      }
      // Nothing matched: advance the offset so that the same messages are not scanned again. An initial offset is
      // committed too, so that the group receives messages that arrive while its consumers are offline.
      const isMoved = from === undefined || (next !== from && (canContinue || status === 'overflowBadly'))
      return isMoved ? { queue, from, first, next, offsets: [], slices: [], bytes: 0 } : undefined
    }
  }

  /**
   * RocketMQ getInitOffset: the first message, or the last one if `initMode` is `max` and the queue is not recently
   * created.
   */
  async #initialOffset({ topic, queueId }: PopQueue, request: PopRequest): Promise<number> {
    const { store } = this.#deps
    const isFromStart =
      request.initMode === 'min' || topic !== request.topic || (await store.isRecentQueue(topic, queueId))
    // If the group inherits an offset now, the popped batch of this read is rejected and the pop reads again.
    const isUndecided = !isFromStart && (await this.#deps.inheritance.isUndecided(topic, queueId))
    const { min, max } = store.queue(topic, queueId)
    return isFromStart || isUndecided ? min : Math.max(min, max - 1)
  }

  async #record(
    taken: ClaimedBatch,
    popTimeMs: number,
    request: PopRequest,
  ): Promise<{ popped: PoppedQueue; slices: readonly Buffer[]; bytes: number } | Error | undefined> {
    const { queue, from, next, offsets, slices, bytes } = taken
    const { ordered, invisibleMs, attemptId = '', holder, owner, isUncounted, reader } = request
    const { proposer, deliveryHistory, poppedBatches, positions } = this.#deps
    // The consumer may have renewed or acknowledged its messages during the read.
    if (this.#isBlocked(queue, request) || positions.offsetOf(queue) !== from) return undefined
    const { topic, group, queueId } = queue
    let result: unknown
    try {
      const isOrdered = ordered && offsets.length > 0
      if (isOrdered) this.#releaseExpired(queue, request, popTimeMs)
      const pop = {
        topic,
        group,
        queueId,
        popTimeMs,
        invisibleMs,
        from: from ?? -1,
        next,
        offsets,
        attemptId,
        recipient: encodeRecipient(holder),
        uncounted: isUncounted === true ? 1 : undefined,
      }
      result = await proposer.propose(isOrdered ? orderChanges.pop(pop) : popChanges.pop(pop), owner)
    } catch (error) {
      if (errorCode(error) !== 'BROKER_LIMIT_EXCEEDED') throw error
      return toError(error)
    }
    if (result === false) return undefined
    if (reader !== undefined) {
      deliveryHistory.record(queue, reader, { from: taken.first, next, slices, committed: from, owner })
      const poppedBatch = poppedBatches.get(poppedBatchKey(queue, offsets[0] ?? -1, popTimeMs))
      if (poppedBatch !== undefined) {
        deliveryHistory.holders.set(poppedBatch, { address: reader.address, isPostponed: false })
      }
    }
    const counts = Array.isArray(result) ? result.map(Number) : undefined
    return { popped: { topic, queueId, start: offsets[0] ?? 0, offsets, counts }, slices, bytes }
  }

  /** Ends the ordered pop that the request takes from its recipient, if any. */
  #releaseExpired(queue: PopQueue, { attemptId, owner }: PopRequest, nowMs: number): void {
    const { proposer, poppedBatches, positions } = this.#deps
    const expired = poppedBatches.ordered.flightBefore(queue, attemptId)
    if (expired?.recipientId === undefined || positions.isUnblocking(queue)) return
    const { popTimeMs, recipientId } = expired
    proposer.propose(orderChanges.release({ ...queue, popTimeMs, recipientId, nowMs }), owner).catch(rethrowBug)
  }
}

/**
 * Unlike in RocketMQ, ordered pops read retry topics too, because resent dead letters are there. If a client pops each
 * queue separately, only the pop of queue 0 reads them: those pops may share an attempt id, and would then all get the
 * same retries.
 */
export function retryTopicsOf({ topic, group, queueId, ordered, skipsRetries }: PopRequest): readonly string[] {
  return skipsRetries === true || (ordered && queueId > 0) ? [] : popRetryTopics(topic, group)
}

type Read = Pick<ClaimedBatch, 'next' | 'offsets' | 'slices' | 'bytes'>

/**
 * Cuts a read with large gaps, such as those of a compacted queue, to the offsets that the bit set of a batch
 * acknowledgement covers.
 */
function withinPoppedBatch(read: Read): Read {
  const [first = 0] = read.offsets
  const count = read.offsets.findIndex((offset) => offset - first >= POPPED_BATCH_MESSAGES_MAX)
  return count < 0 ? read : firstOf(read, count)
}

/**
 * Cuts the batches to their first messages, which `records` replace. An ordered pop takes no part of a further queue,
 * because its retry may begin with that queue, and would then have no room for the messages of the others.
 */
function withRecords(batches: readonly ClaimedBatch[], records: readonly Buffer[], ordered: boolean): ClaimedBatch[] {
  let start = 0
  return batches.map((batch) => {
    const end = start + batch.offsets.length
    const slices = ordered && start > 0 && end > records.length ? [] : records.slice(start, end)
    start = end
    return { ...batch, ...firstOf(batch, slices.length), slices }
  })
}

/** Cuts a read to its first `count` messages. */
function firstOf(read: Read, count: number): Read {
  const next = read.offsets[count]
  if (next === undefined) return read
  const slices = read.slices.flatMap(splitRecords).slice(0, count)
  return { next, offsets: read.offsets.slice(0, count), slices, bytes: sumOf(slices, ({ length }) => length) }
}

/** The queueOffsets of concatenated records. */
function offsetsOf(slices: readonly Buffer[]): number[] {
  const offsets: number[] = []
  for (const slice of slices) {
    for (let at = 0; at < slice.length; at += recordSize(slice, at)) offsets.push(recordQueueOffset(slice, at))
  }
  return offsets
}
