/**
 * Enforces the quotas of users and topics on the leader (docs/operations/quotas.md).
 *
 * A write is charged on arrival, and waits until its meters have refilled enough to cover it, but at most
 * `QUOTA_DELAY_MAX_MS`. A write is rejected only if *earlier* writes take longer than that to pay off, so it is never
 * rejected for its own size. The wait comes before the proposal, so a rejection always means that nothing was stored.
 */
import { Alarm } from '../../../lib/alarm.ts'
import type { Clock } from '../../../lib/clock.ts'
import { FairShares } from '../../../lib/fair-shares.ts'
import { partitionPoint } from '../../../lib/partition-point.ts'
import { QUOTA_DELAY_MAX_MS } from '../../../domain/wait-limits.ts'
import type { RequestContext } from '../api/context.ts'
import { ownerOf } from '../limits/owner.ts'
import { busy } from '../replication/proposal-outcomes.ts'
import type { Meter, Meters } from './meters.ts'
import type { QuotaTable } from './quota-table.ts'
import { TopicConnections } from './topic-connections.ts'

export interface WriteThrottleDeps {
  readonly quotas: QuotaTable
  readonly meters: Meters
  readonly clock: Clock
}

export interface TopicUsage {
  /** Undefined: only the user is charged. */
  readonly topic: string | undefined
  readonly messages: number
  readonly bytes: number
}

export interface PacedWrite {
  readonly requester: RequestContext
  /** At most one for each topic. */
  readonly usage: readonly TopicUsage[]
  /** If false, the write passes at once instead of being delayed, and later writes wait until it is paid off. */
  readonly mayWait: boolean
  /** The error is `BROKER_BUSY`. */
  readonly done: (error: Error | undefined) => void
}

/** The writes of one connection to one topic, which keep their order. It exists only while they are throttled. */
interface WaitingLine {
  readonly key: string
  /** The number of its writes that are waiting, and when the last one is due. */
  waiting: number
  dueMs: number
  /**
   * Until this time the line is closed: it rejects all writes, so that pipelined ones do not overtake a rejected one. 0
   * if open.
   */
  closedUntilMs: number
  cause: Meter | undefined
  /** One-way writes that wait for the line to open, and are not charged yet. */
  readonly parked: Held[]
}

interface Held {
  readonly write: PacedWrite
  readonly owner: string
  readonly heldBytes: number
  readonly arrivedMs: number
}

interface Waiting extends Held {
  readonly dueMs: number
  readonly lines: readonly WaitingLine[]
}

interface Charge {
  readonly meter: Meter
  readonly messages: number
  readonly bytes: number
}

/** How long a line stays closed: longer than a round trip. The pause also lets other connections use the quota. */
const CLOSED_MS = 250
const PARKED_MS_MAX = 60_000
/** The memory of waiting writes, shared between users. */
export const WAITING_BYTES_MAX = 16 * 1024 * 1024
const WRITE_OVERHEAD_BYTES = 1_024
const SWEEP_MS = 10_000

const lineKey = ({ session }: RequestContext, { topic = '' }: TopicUsage): string => `${session.remoteAddress} ${topic}`

export class WriteThrottle {
  readonly #deps: WriteThrottleDeps
  readonly #connections = new TopicConnections()
  readonly #lines = new Map<string, WaitingLine>()
  /** The lines that are closed, in the order in which they open. */
  readonly #closed = new Set<WaitingLine>()
  /** Sorted by `dueMs`, then by arrival. */
  readonly #waiting: Waiting[] = []
  readonly #heldBytes = new FairShares()
  readonly #alarm: Alarm
  #sweptMs = 0

  constructor(deps: WriteThrottleDeps) {
    this.#deps = deps
    this.#alarm = new Alarm(deps.clock, () => this.#release())
  }

  /** False if `pace` would let every write pass. */
  get isActive(): boolean {
    const { quotas } = this.#deps
    return quotas.hasAny('user') || quotas.hasAny('topic') || this.#lines.size > 0
  }

  /** Charges a write and calls its `done`, possibly before it returns. */
  pace(write: PacedWrite): void {
    const nowMs = this.#deps.clock.monotonicMs()
    const refusal = this.#connectionRefusal(write, nowMs)
    if (refusal !== undefined) return write.done(refusal)
    const heldBytes = write.usage.reduce((sum, { bytes }) => sum + bytes, WRITE_OVERHEAD_BYTES)
    this.#schedule({ write, owner: ownerOf(write.requester), heldBytes, arrivedMs: nowMs }, nowMs)
  }

  /** Charges a write that can be neither delayed nor refused. Later writes wait for it. */
  charge(owner: string, usage: TopicUsage): void {
    for (const { meter, messages, bytes } of this.#charges(owner, [usage], this.#deps.clock.monotonicMs())) {
      meter.take(messages, bytes)
    }
  }

  /** Resolves when the requester's earlier writes are paid off. Rejects with `BROKER_BUSY` if that takes too long. */
  awaitCredit(requester: RequestContext, topics: readonly string[]): Promise<void> {
    return this.awaitTurn(
      requester,
      [...new Set(topics)].map((topic) => ({ topic, messages: 0, bytes: 0 })),
    )
  }

  /** `pace` as a promise. */
  awaitTurn(requester: RequestContext, usage: readonly TopicUsage[]): Promise<void> {
    return new Promise((resolve, reject) => {
      const done = (error: Error | undefined): void => (error === undefined ? resolve() : reject(error))
      this.pace({ requester, usage, mayWait: true, done })
    })
  }

  /**
   * The largest batch that a gateway should build, so that its requests are not rejected: a quarter of a second of the
   * lowest quota. Undefined without a quota.
   */
  batchLimit(requester: RequestContext, topic: string): { messages: number; bytes: number } | undefined {
    const usage = [{ topic, messages: 0, bytes: 0 }]
    const charges = this.#charges(ownerOf(requester), usage, this.#deps.clock.monotonicMs())
    if (charges.length === 0) return undefined
    const limitOf = (bucket: 'messages' | 'bytes'): number =>
      Math.ceil(Math.min(2 ** 31, ...charges.map(({ meter }) => meter[bucket].perSecond / 4)))
    return { messages: limitOf('messages'), bytes: limitOf('bytes') }
  }

  /** Ends all waits in order, when this node is no longer the leader. The writes then go to the next one. */
  releaseAll(): void {
    const held: Held[] = this.#waiting.splice(0)
    for (const { parked } of this.#closed) for (const one of parked) held.push(one)
    this.#lines.clear()
    this.#closed.clear()
    this.#alarm.cancel()
    for (const { write, owner, heldBytes } of held) {
      this.#heldBytes.add(owner, -heldBytes)
      write.done(undefined)
    }
  }

  #schedule(held: Held, nowMs: number): void {
    const { write, owner, heldBytes } = held
    const { requester, usage, mayWait } = write
    const charges = this.#charges(owner, usage, nowMs)
    const lines = this.#lines.size === 0 ? [] : usage.flatMap((one) => this.#lines.get(lineKey(requester, one)) ?? [])
    const closed = lines.find(({ closedUntilMs }) => closedUntilMs > 0)
    if (closed?.cause !== undefined) return this.#refuse(held, closed.cause, nowMs)
    const delayMsMax = Math.max(0, Math.min(QUOTA_DELAY_MAX_MS, ((requester.deadlineMs ?? Infinity) - nowMs) / 2))
    let cause: Meter | undefined
    let delayMs = 0
    for (const { meter, messages, bytes } of charges) {
      if (meter.msUntil(0, 0) > delayMsMax) return this.#refuse(held, meter, nowMs)
      const neededMs = meter.msUntil(messages, bytes)
      if (neededMs > delayMs) {
        delayMs = neededMs
        cause = meter
      }
    }
    let dueMs = nowMs + Math.min(delayMs, delayMsMax)
    for (const line of lines) {
      dueMs = Math.max(dueMs, line.dueMs)
      cause ??= line.cause
    }
    const waits = cause !== undefined && mayWait
    const isOutOfOrder = !mayWait && lines.length > 0
    if (cause !== undefined && (isOutOfOrder || (waits && !this.#hasRoom(held)))) {
      return this.#refuse(held, cause, nowMs)
    }
    for (const { meter, messages, bytes } of charges) meter.take(messages, bytes)
    if (cause === undefined || !waits) return write.done(undefined)

    const own = usage.map((one) => this.#lineOf(lineKey(requester, one)))
    for (const line of own) Object.assign(line, { waiting: line.waiting + 1, dueMs, cause })
    const at = partitionPoint(this.#waiting, (other) => other.dueMs <= dueMs)
    this.#waiting.splice(at, 0, { dueMs, lines: own, ...held })
    this.#heldBytes.add(owner, heldBytes)
    const stats = this.#deps.meters.statsOf(cause)
    stats.delays++
    stats.delayMs += dueMs - held.arrivedMs
    this.#alarm.fireBy(dueMs)
  }

  /**
   * Rejects a write and closes its lines. A one-way write is parked instead: its client cannot learn of a rejection,
   * but is slowed down because its connection stops reading while a few such writes are in progress.
   */
  #refuse(held: Held, cause: Meter, nowMs: number): void {
    const { write, owner, heldBytes, arrivedMs } = held
    const { requester, usage } = write
    const lines = usage.map((one) => {
      const line = this.#lineOf(lineKey(requester, one))
      if (line.closedUntilMs > 0) return line
      line.closedUntilMs = nowMs + CLOSED_MS
      line.cause = cause
      this.#closed.add(line)
      this.#alarm.fireBy(line.closedUntilMs)
      return line
    })
    const mayPark = requester.isOneway === true && write.mayWait && nowMs - arrivedMs < PARKED_MS_MAX
    if (mayPark && lines.length === 1 && this.#hasRoom(held)) {
      lines[0]?.parked.push(held)
      return this.#heldBytes.add(owner, heldBytes)
    }
    this.#deps.meters.statsOf(cause).rejections++
    write.done(busy(`${cause.exceeded}; send more slowly, or raise the quota (see raftmq quota --help)`, 'quota'))
  }

  #release(): void {
    const nowMs = this.#deps.clock.monotonicMs()
    const dueCount = partitionPoint(this.#waiting, ({ dueMs }) => dueMs <= nowMs)
    for (const { write, owner, heldBytes, lines } of this.#waiting.splice(0, dueCount)) {
      this.#heldBytes.add(owner, -heldBytes)
      for (const line of lines) {
        line.waiting--
        this.#dropIfIdle(line)
      }
      write.done(undefined)
    }
    for (const line of this.#closed) {
      if (line.closedUntilMs > nowMs) {
        this.#alarm.fireBy(line.closedUntilMs)
        break
      }
      this.#closed.delete(line)
      line.closedUntilMs = 0
      this.#dropIfIdle(line)
      for (const held of line.parked.splice(0)) {
        this.#heldBytes.add(held.owner, -held.heldBytes)
        this.#schedule(held, nowMs)
      }
    }
    this.#alarm.fireBy(this.#waiting[0]?.dueMs ?? Infinity)
  }

  #charges(owner: string, usage: readonly TopicUsage[], nowMs: number): Charge[] {
    const { meters } = this.#deps
    const charges: Charge[] = []
    let allMessages = 0
    let allBytes = 0
    for (const { topic, messages, bytes } of usage) {
      const meter = topic === undefined ? undefined : meters.get('topic', topic, nowMs)
      if (meter !== undefined) {
        const shared = {
          messages: Math.min(messages, meter.messages.perSecond),
          bytes: Math.min(bytes, meter.bytes.perSecond),
        }
        const debt = meters.debtOf(meter, owner, shared.messages < messages || shared.bytes < bytes)
        charges.push({ meter, ...shared })
        if (debt !== undefined) charges.push({ meter: debt, messages, bytes })
      }
      allMessages += messages
      allBytes += bytes
    }
    const meter = meters.get('user', owner, nowMs)
    if (meter !== undefined) charges.push({ meter, messages: allMessages, bytes: allBytes })
    return charges
  }

  #connectionRefusal({ requester, usage }: PacedWrite, nowMs: number): Error | undefined {
    const { quotas, meters } = this.#deps
    if (nowMs - this.#sweptMs >= SWEEP_MS) {
      this.#sweptMs = nowMs
      this.#connections.sweep(nowMs)
    }
    for (const { topic, messages } of usage) {
      if (topic === undefined || messages === 0) continue
      const max = quotas.limitOf('topic', topic, 'connections')
      if (max === Infinity || this.#connections.admit(topic, requester.session, max, nowMs)) continue
      meters.statsOf({ type: 'topic', name: topic }).rejections++
      return busy(
        `topic ${topic} exceeds its quota of ${max} sending connections; close one, or raise the quota`,
        'quota',
      )
    }
    return undefined
  }

  #hasRoom({ owner, heldBytes }: Held): boolean {
    return this.#heldBytes.total === 0 || this.#heldBytes.fits(owner, heldBytes, WAITING_BYTES_MAX)
  }

  #lineOf(key: string): WaitingLine {
    return this.#lines.getOrInsertComputed(key, () => ({
      key,
      waiting: 0,
      dueMs: 0,
      closedUntilMs: 0,
      cause: undefined,
      parked: [],
    }))
  }

  #dropIfIdle({ key, waiting, closedUntilMs }: WaitingLine): void {
    if (waiting === 0 && closedUntilMs === 0) this.#lines.delete(key)
  }
}
