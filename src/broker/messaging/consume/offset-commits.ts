/**
 * Batches consumer offset commits. Consumers send a one-way request per queue every few seconds, and all commits of one
 * period become one command. (RocketMQ keeps them in memory and writes a file every five seconds.) An offset is
 * proposed at most one period after it arrives, and before a leadership transfer. A request that waits for its commit
 * is not delayed by the period: it goes into the command after the one in flight.
 */
import { oncePerTurn, sleep, type Timer } from '../../../lib/clock.ts'
import { errorCode, toError } from '../../../lib/errors.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { offsetCommands, type GroupQueue } from '../../foundation/metadata/consumer-offsets.ts'
import { busy } from '../../foundation/common/errors.ts'
import { topicGroupKey } from '../../foundation/common/group-keys.ts'
import { FairShares } from '../../../lib/fair-shares.ts'
import { BROKER_OWNER } from '../../foundation/limits/owner.ts'
import { type InTerm, whileLeading } from '../../foundation/tasks/terms.ts'
import { notLeader } from '../../foundation/replication/proposal-outcomes.ts'

/** The position at which a group continues in a queue. */
export interface GroupOffset extends GroupQueue {
  readonly queueOffset: number
}

/**
 * `owner` is charged while the offset is pending. If it is the group's first offset in the queue, `owner` is also
 * charged for storing it.
 */
export interface OwnedOffset extends GroupOffset {
  readonly owner?: string | undefined
}

/** Called when the offset is committed or `forget` has dropped it. After an error, the outcome may be unknown. */
type Done = (error: Error | undefined, isDropped?: boolean) => void

interface Pending {
  readonly topic: string
  readonly group: string
  readonly offsets: Map<number, number>
  readonly owner: string | undefined
}

interface Waiter {
  done: Done
  /** Undefined if it waits for all offsets, or if its own was dropped. */
  queue: GroupQueue | undefined
}

/**
 * The offsets of one command. Offsets that add to the table are batched by owner, so that an owner whose budget is
 * exhausted does not fail the commits of others.
 */
interface Batch {
  readonly owner: string | undefined
  readonly rows: Pending[]
  size: number
}

/** Keeps a command below `COMMAND_BYTES_MAX`, even if each offset is a new row with names of the maximum length. */
const OFFSETS_PER_COMMAND = 10_000

export interface OffsetCommitsDeps extends Foundation {
  readonly limits: {
    /** Minimum interval between commands for which no request waits. */
    readonly periodMs: number
    /**
     * Limits the pending offsets, and separately the requests that wait for a commit. Owners share each limit fairly,
     * and get `BROKER_BUSY` beyond it.
     */
    readonly maxPending: number
  }
}

/**
 * Passes each call to the commits of the current term. Those of an earlier term are discarded: consumers may have
 * committed newer offsets to another leader since, so proposing them could rewind the group. Consumers commit again.
 */
export interface OffsetCommits {
  readonly isOpen: boolean
  readonly commit: TermCommits['commit']
  readonly offer: TermCommits['offer']
  readonly flushed: TermCommits['flushed']
  readonly pending: TermCommits['pending']
  readonly forget: TermCommits['forget']
}

export function offsetCommits(deps: OffsetCommitsDeps): OffsetCommits {
  const commits = whileLeading(deps, TermCommits)
  return {
    get isOpen() {
      return commits.current?.isOpen === true
    },
    commit: (offset, done) => commits.require().commit(offset, done),
    offer: (offset) => commits.current?.offer(offset),
    flushed: async () => commits.current?.flushed(),
    pending: (topic, group, queueId) => commits.current?.pending(topic, group, queueId),
    forget: (matches) => commits.current?.forget(matches),
  }
}

class TermCommits {
  readonly #deps: InTerm<OffsetCommitsDeps>
  #pending = new Map<string, Pending>()
  /** Each offset counts for the owner of its row. */
  #shares = new FairShares()
  #inFlight = new Map<string, Pending>()
  readonly #waiting: Waiter[] = []
  #waitingShares = new FairShares()
  readonly #flushAtEndOfTurn: () => void
  #timer: Timer | undefined
  #nextFlushMs = 0
  #flushing: Promise<void> | undefined
  #isTransferring = false

  constructor(deps: InTerm<OffsetCommitsDeps>) {
    this.#deps = deps
    this.#flushAtEndOfTurn = oncePerTurn(deps.clock, () => {
      if (this.#mayFlush && this.#waiting.length > 0) void this.#startFlush()
    })
    deps.term.onEnd(() => {
      this.#timer?.cancel()
      for (const { done } of this.#takeWaiting()) done(notLeader('leadership changed before the offset was committed'))
    })
  }

  /** False during a leadership transfer, when commits must go to the next leader. */
  get isOpen(): boolean {
    return !this.#isTransferring
  }

  /**
   * Commits an offset with the next command, replacing any pending offset of the same queue. `done` receives the
   * outcome. Throws `BROKER_BUSY` if too many are pending, and `BROKER_NOT_LEADER` unless `isOpen`.
   */
  commit({ topic, group, queueId, queueOffset, owner }: OwnedOffset, done?: Done): void {
    this.#checkOpen()
    const key = topicGroupKey(topic, group)
    let row = this.#pending.get(key)
    const isNew = row?.offsets.has(queueId) !== true
    if (isNew && !this.#hasRoom(row?.owner ?? owner)) {
      throw busy(`too many pending offset commits (${this.#shares.total}); retry later`, 'pendingRequests')
    }
    if (done !== undefined) this.#wait(done, { topic, group, queueId }, owner)
    if (row === undefined) {
      row = { topic, group, offsets: new Map(), owner }
      this.#pending.set(key, row)
    }
    if (isNew) this.#shares.add(row.owner ?? BROKER_OWNER, 1)
    row.offsets.set(queueId, queueOffset)
    this.#schedule()
  }

  /** Like `commit`, for one-way requests. Drops the offset if it is already committed or too many are pending. */
  offer(offset: OwnedOffset): void {
    const { topic, group, queueId, queueOffset } = offset
    const isKnown = this.#deps.offsets.get(topic, group, queueId) === queueOffset
    if (isKnown && this.pending(topic, group, queueId) === undefined) return
    if (!this.#hasRoom(this.#pending.get(topicGroupKey(topic, group))?.owner ?? offset.owner)) return
    this.commit(offset)
  }

  /**
   * Resolves when the offsets received so far are in the table, for callers that must know every group that has
   * consumed a topic. Rejects if they could not be committed.
   */
  async flushed(): Promise<void> {
    if (this.#pending.size === 0 && this.#inFlight.size === 0) return
    await new Promise<void>((resolve, reject) => {
      this.#checkOpen()
      this.#wait((error) => (error === undefined ? resolve() : reject(error)))
      this.#schedule()
    })
  }

  /** An offset that was received but is not applied yet. The queue's next consumer should start there. */
  pending(topic: string, group: string, queueId: number): number | undefined {
    const key = topicGroupKey(topic, group)
    return this.#pending.get(key)?.offsets.get(queueId) ?? this.#inFlight.get(key)?.offsets.get(queueId)
  }

  /**
   * Drops pending and in-flight offsets of queues that are deleted or reset, so that neither a later command nor a
   * retry overwrites that change.
   */
  forget(matches: (topic: string, group: string, queueId: number) => boolean): void {
    removeMatching(this.#inFlight, matches)
    removeMatching(this.#pending, matches, this.#shares)
    // Offsets in flight precede the change in the log, so their commits do take effect.
    for (const waiter of this.#waiting) {
      const { done, queue } = waiter
      if (queue === undefined || !matches(queue.topic, queue.group, queue.queueId)) continue
      waiter.done = () => done(undefined, true)
      waiter.queue = undefined
    }
  }

  /**
   * Prepares a leadership transfer: rejects new commits and flushes the pending ones. Resolves when they are committed
   * or after `timeoutMs`; consumers commit again, so the transfer need not wait longer.
   */
  async prepareTransfer(timeoutMs: number): Promise<void> {
    this.#isTransferring = true
    this.#timer?.cancel()
    this.#timer = undefined
    const settled = async (): Promise<void> => {
      await this.#flushing
      if (this.#pending.size > 0 && this.#isTransferring) await this.#startFlush()
    }
    await Promise.race([settled(), sleep(this.#deps.clock, timeoutMs)])
  }

  /** Accepts commits again after a leadership transfer has succeeded or failed. */
  transferEnded(): void {
    this.#isTransferring = false
    if (this.#pending.size > 0 || this.#waiting.length > 0) this.#schedule()
  }

  #checkOpen(): void {
    if (this.#isTransferring) throw notLeader('a leadership transfer is in progress')
  }

  #hasRoom(owner = BROKER_OWNER): boolean {
    return this.#shares.fits(owner, 1, this.#deps.limits.maxPending)
  }

  #takeWaiting(): Waiter[] {
    this.#waitingShares = new FairShares()
    return this.#waiting.splice(0)
  }

  #wait(done: Done, queue?: GroupQueue, owner = BROKER_OWNER): void {
    if (!this.#waitingShares.fits(owner, 1, this.#deps.limits.maxPending)) {
      throw busy(
        `too many requests are waiting for an offset commit (${this.#waiting.length}); retry later`,
        'pendingRequests',
      )
    }
    this.#waitingShares.add(owner, 1)
    this.#waiting.push({ done, queue })
  }

  get #mayFlush(): boolean {
    return this.#flushing === undefined && this.isOpen
  }

  #schedule(): void {
    if (!this.#mayFlush) return
    if (this.#waiting.length > 0) return this.#flushAtEndOfTurn()
    const waitMs = this.#nextFlushMs - this.#deps.clock.monotonicMs()
    this.#timer ??= this.#deps.clock.after(Math.max(0, waitMs), () => void this.#startFlush())
  }

  #startFlush(): Promise<void> {
    this.#timer?.cancel()
    this.#timer = undefined
    this.#flushing = this.#flush().finally(() => {
      this.#flushing = undefined
      if (this.#pending.size > 0 || this.#waiting.length > 0) this.#schedule()
    })
    return this.#flushing
  }

  async #flush(): Promise<void> {
    const rows = this.#pending
    const waiting = this.#takeWaiting()
    if (rows.size === 0) {
      for (const { done } of waiting) done(undefined)
      return
    }
    this.#pending = new Map()
    this.#shares = new FairShares()
    this.#inFlight = rows
    this.#nextFlushMs = this.#deps.clock.monotonicMs() + this.#deps.limits.periodMs
    let failure: Error | undefined
    /** By `topic@group`. */
    const refusals = new Map<string, Error>()
    const propose = async ({ owner, rows: commits }: Batch): Promise<void> => {
      try {
        await this.#deps.proposals.command({ owner, ...offsetCommands.commit(commits) })
      } catch (error) {
        if (errorCode(error) === 'RMQ_ASSERTION') throw error
        if (errorCode(error) !== 'BROKER_LIMIT_EXCEEDED') failure ??= toError(error)
        else {
          for (const { topic, group, offsets } of commits) {
            const key = topicGroupKey(topic, group)
            refusals.set(key, toError(error))
            for (const queueId of offsets.keys()) rows.get(key)?.offsets.delete(queueId)
          }
        }
      }
    }
    await Promise.all(this.#batchesOf(rows).map(propose))
    // A new leader gets the offsets with the consumers' next commits. If this node is still the leader, it retries.
    if (failure !== undefined && errorCode(failure) !== 'BROKER_NOT_LEADER' && this.#deps.term.isCurrent) {
      this.#restore(rows)
    }
    this.#inFlight = new Map()
    for (const { done, queue } of waiting) {
      const key = queue === undefined || refusals.size === 0 ? '' : topicGroupKey(queue.topic, queue.group)
      const isDropped = queue !== undefined && rows.get(key)?.offsets.has(queue.queueId) !== true
      done((isDropped ? refusals.get(key) : undefined) ?? failure)
    }
  }

  #batchesOf(rows: ReadonlyMap<string, Pending>): Batch[] {
    const batches: Batch[] = []
    const open = new Map<string | undefined, Batch>()
    const add = (owner: string | undefined, row: Pending): void => {
      if (row.offsets.size === 0) return
      let batch = open.get(owner)
      if (batch === undefined || batch.size >= OFFSETS_PER_COMMAND) {
        batch = { owner, rows: [], size: 0 }
        open.set(owner, batch)
        batches.push(batch)
      }
      batch.rows.push(row)
      batch.size += row.offsets.size
    }
    for (const row of rows.values()) {
      const { topic, group, offsets, owner } = row
      const known = new Map<number, number>()
      const added = new Map<number, number>()
      for (const [queueId, queueOffset] of offsets) {
        ;(this.#deps.offsets.get(topic, group, queueId) === undefined ? added : known).set(queueId, queueOffset)
      }
      add(undefined, { topic, group, offsets: known, owner })
      add(owner, { topic, group, offsets: added, owner })
    }
    return batches
  }

  /** Requeues offsets whose command failed, unless newer ones have arrived. Committing an offset is idempotent. */
  #restore(rows: ReadonlyMap<string, Pending>): void {
    for (const [key, row] of rows) {
      const pending = this.#pending.getOrInsertComputed(key, () => ({ ...row, offsets: new Map() }))
      for (const [queueId, queueOffset] of row.offsets) {
        if (pending.offsets.has(queueId) || !this.#hasRoom(pending.owner)) continue
        pending.offsets.set(queueId, queueOffset)
        this.#shares.add(pending.owner ?? BROKER_OWNER, 1)
      }
    }
  }
}

function removeMatching(
  rows: Map<string, Pending>,
  matches: (topic: string, group: string, queueId: number) => boolean,
  shares?: FairShares,
): void {
  for (const [key, { topic, group, offsets, owner = BROKER_OWNER }] of rows) {
    for (const queueId of offsets.keys()) {
      if (matches(topic, group, queueId) && offsets.delete(queueId)) shares?.add(owner, -1)
    }
    if (offsets.size === 0) rows.delete(key)
  }
}
