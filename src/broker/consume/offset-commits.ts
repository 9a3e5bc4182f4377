/**
 * Consumers commit one offset a request and queue, one-way, every few seconds: what arrives within a period becomes one
 * command (RocketMQ keeps them in memory and writes a file every five seconds). An offset is in the log at most a period
 * after it came, and before leadership is given away.
 */
import { type Clock, sleep, type Timer } from '../../lib/clock.ts'
import { errorCode, toError } from '../../lib/errors.ts'
import {
  type ConsumerOffsets,
  type OffsetCommit,
  offsetCommands,
  type OffsetPlace,
} from '../metadata/consumer-offsets.ts'
import { refusal } from '../common/errors.ts'
import type { Leadership } from '../replication/leadership.ts'
import type { Proposals } from '../common/ports.ts'

/** What a consumer says of a queue: its group goes on at `queueOffset`. */
export interface GroupOffset extends OffsetPlace {
  readonly queueOffset: number
}

/** Called once the offset is committed, or certainly or possibly not. */
type Done = (error: Error | undefined) => void

interface Pending {
  readonly topic: string
  readonly group: string
  readonly offsets: Map<number, number>
}

export interface OffsetCommitsDeps {
  readonly offsets: Pick<ConsumerOffsets, 'get'>
  readonly proposals: Pick<Proposals, 'command'>
  readonly leadership: Pick<Leadership, 'isReady' | 'term' | 'onChange'>
  readonly clock: Clock
  readonly options: {
    /** At most one command in this time. */
    readonly periodMs: number
    /** Offsets waiting for their command; more are refused with BROKER_BUSY. */
    readonly maxPending: number
  }
}

export class OffsetCommits {
  readonly #deps: OffsetCommitsDeps
  #pending = new Map<string, Pending>()
  #pendingCount = 0
  #inFlight = new Map<string, Pending>()
  #waiting: Done[] = []
  #timer: Timer | undefined
  #nextFlushMs = 0
  #flushing: Promise<void> | undefined
  #isHandingOver = false
  #isClosed = false
  /** In which this node leads. */
  #term: number | undefined

  constructor(deps: OffsetCommitsDeps) {
    this.#deps = deps
    this.#term = this.#termNow()
    deps.leadership.onChange(() => this.#roleChanged())
  }

  /** False while leadership is given away, and behind that: what comes is for the next leader. */
  get isOpen(): boolean {
    return !this.#isHandingOver && !this.#isClosed
  }

  /**
   * Commits an offset with the next command. A later offset of the same queue replaces one that still waits. `done`, if
   * given, hears of the outcome. Throws BROKER_BUSY when too many wait, BROKER_NOT_LEADER when they are for the next leader.
   */
  commit({ topic, group, queueId, queueOffset }: GroupOffset, done?: Done): void {
    if (this.#isClosed) throw refusal('BROKER_NOT_LEADER', 'this node stops')
    if (this.#isHandingOver) throw refusal('BROKER_NOT_LEADER', 'leadership is being handed over')
    const key = `${topic}@${group}`
    let row = this.#pending.get(key)
    const isNew = row?.offsets.has(queueId) !== true
    if (isNew && this.#pendingCount >= this.#deps.options.maxPending) {
      throw refusal('BROKER_BUSY', `${this.#pendingCount} offsets wait to be committed`)
    }
    if (done !== undefined) {
      if (this.#waiting.length >= this.#deps.options.maxPending) {
        throw refusal('BROKER_BUSY', `${this.#waiting.length} requests wait for their offsets`)
      }
      this.#waiting.push(done)
    }
    if (row === undefined) this.#pending.set(key, (row = { topic, group, offsets: new Map() }))
    if (isNew) this.#pendingCount++
    row.offsets.set(queueId, queueOffset)
    this.#schedule()
  }

  /** As `commit`, for one-way requests: what is committed already, or finds no room, is dropped. */
  offer(said: GroupOffset): void {
    const { topic, group, queueId, queueOffset } = said
    const isKnown = this.#deps.offsets.get(topic, group, queueId) === queueOffset
    if (isKnown && this.pending(topic, group, queueId) === undefined) return
    if (this.#isClosed || this.#pendingCount >= this.#deps.options.maxPending) return
    this.commit(said)
  }

  /** An offset that came and is not applied yet: what its consumer's successor should begin with. */
  pending(topic: string, group: string, queueId: number): number | undefined {
    const key = `${topic}@${group}`
    return this.#pending.get(key)?.offsets.get(queueId) ?? this.#inFlight.get(key)?.offsets.get(queueId)
  }

  /**
   * Forgets what waits for queues of a topic or group that is deleted or moved: it must not come behind that, also where what
   * is on its way fails and is tried again.
   */
  forget(is: (topic: string, group: string, queueId: number) => boolean): void {
    forgetIn(this.#inFlight, is)
    this.#pendingCount -= forgetIn(this.#pending, is)
  }

  /**
   * Before leadership is given away: from now on offsets are for the next leader, and those that came before are committed
   * first. Resolves when they are, or after `withinMs`: one more commit of their consumers is no reason to stay.
   */
  async handOver(withinMs: number): Promise<void> {
    this.#isHandingOver = true
    this.#timer?.cancel()
    this.#timer = undefined
    const settled = async (): Promise<void> => {
      await this.#flushing
      if (this.#pending.size > 0 && this.#isHandingOver) await this.#startFlush()
    }
    await Promise.race([settled(), sleep(this.#deps.clock, withinMs)])
  }

  /** The hand-over ended, however it did. */
  resume(): void {
    this.#isHandingOver = false
    if (this.#pending.size > 0) this.#schedule()
  }

  close(): void {
    this.#isClosed = true
    this.#timer?.cancel()
    const waiting = this.#waiting
    this.#waiting = []
    for (const done of waiting) done(refusal('BROKER_NOT_LEADER', 'this node stops'))
  }

  #termNow(): number | undefined {
    const { leadership } = this.#deps
    return leadership.isReady ? leadership.term : undefined
  }

  /**
   * What came in a term that is over may be older than what its consumers told the next leader since: handed on, it would move
   * them back. They commit again.
   */
  #roleChanged(): void {
    const term = this.#termNow()
    if (term === this.#term) return
    this.#term = term
    this.#pending = new Map()
    this.#pendingCount = 0
    this.#inFlight = new Map()
    const waiting = this.#waiting
    this.#waiting = []
    for (const done of waiting) done(refusal('BROKER_NOT_LEADER', 'leadership moved before it was committed'))
  }

  #schedule(): void {
    if (this.#timer !== undefined || this.#flushing !== undefined || this.#isClosed || this.#isHandingOver) return
    const waitMs = this.#nextFlushMs - this.#deps.clock.monotonicMs()
    this.#timer = this.#deps.clock.after(Math.max(0, waitMs), () => {
      this.#timer = undefined
      void this.#startFlush()
    })
  }

  #startFlush(): Promise<void> {
    this.#flushing = this.#flush().finally(() => {
      this.#flushing = undefined
      if (this.#pending.size > 0 || this.#waiting.length > 0) this.#schedule()
    })
    return this.#flushing
  }

  async #flush(): Promise<void> {
    const rows = this.#pending
    const waiting = this.#waiting
    if (rows.size === 0) {
      for (const done of waiting) done(undefined)
      this.#waiting = []
      return
    }
    this.#pending = new Map()
    this.#pendingCount = 0
    this.#waiting = []
    this.#inFlight = rows
    this.#nextFlushMs = this.#deps.clock.monotonicMs() + this.#deps.options.periodMs
    const term = this.#term
    let failure: Error | undefined
    try {
      await this.#deps.proposals.command(offsetCommands.commit(rows.values() as Iterable<OffsetCommit>))
    } catch (error) {
      if (errorCode(error) === 'RMQ_ASSERTION') throw error
      failure = toError(error)
      // Whoever leads now hears of them with the consumers' next commits; as leader this node tries again itself.
      if (errorCode(error) !== 'BROKER_NOT_LEADER' && term === this.#term) this.#restore(rows)
    }
    if (term === this.#term) this.#inFlight = new Map()
    for (const done of waiting) done(failure)
  }

  /** Puts back what was not committed, under what came meanwhile: setting an offset twice does no harm. */
  #restore(rows: ReadonlyMap<string, Pending>): void {
    for (const [key, row] of rows) {
      let pending = this.#pending.get(key)
      if (pending === undefined) this.#pending.set(key, (pending = { ...row, offsets: new Map() }))
      for (const [queueId, queueOffset] of row.offsets) {
        if (pending.offsets.has(queueId) || this.#pendingCount >= this.#deps.options.maxPending) continue
        pending.offsets.set(queueId, queueOffset)
        this.#pendingCount++
      }
    }
  }
}

/** Returns how many offsets there were. */
function forgetIn(rows: Map<string, Pending>, is: (topic: string, group: string, queueId: number) => boolean): number {
  let count = 0
  for (const [key, { topic, group, offsets }] of rows) {
    for (const queueId of offsets.keys()) if (is(topic, group, queueId) && offsets.delete(queueId)) count++
    if (offsets.size === 0) rows.delete(key)
  }
  return count
}
