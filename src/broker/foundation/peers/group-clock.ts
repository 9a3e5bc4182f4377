/**
 * The time of a broker group: the wall clock time that a majority of its voters confirms (docs/concepts/deletion.md).
 * It is the only clock that a node's log, features and gateways see, so a minority of wrong clocks neither stamps nor
 * expires anything.
 *
 * A clock is represented by its offset: its wall clock time minus this node's monotonic time. The offset stays constant
 * as time passes, so one reading of another node's clock remains valid.
 */
import { ClockSteps } from '../../../lib/clock-steps.ts'
import type { Clock, Timer } from '../../../lib/clock.ts'
import { either, isNumber, literal, struct } from '../../../lib/guards.ts'
import type { Log } from '../../../lib/log.ts'
import type { Peers } from './peers.ts'

export interface GroupClockDeps {
  readonly local: Clock
  readonly ownId: string
  readonly isLeader: () => boolean
  readonly log: Log
}

/** The range in which the offset of a peer's clock lies, given the delay of the network. */
interface Reading {
  readonly minMs: number
  readonly maxMs: number
}

/**
 * The peer RPC that reads a node's clock. Its argument is true if the sender's clock has just jumped, in which case the
 * receiver reads the sender's clock again.
 */
const METHOD = 'clock'
const isAnswer = struct({ localMs: isNumber, confirmedMs: either(isNumber, literal(null)) })

const PERIOD_MS = 5_000
const TIMEOUT_MS = 2_000
/**
 * Two clocks agree if they differ by less than this. A node whose clock agrees with the group's time uses its own
 * clock.
 */
export const CLOCK_TOLERANCE_MS = 250
/** The longest delay that is assumed for the first handshake of a peer. */
const HELLO_DELAY_MS = 5_000
const WARNING_MS = 5_000

const clamp = (value: number, min: number, max: number): number => Math.min(max, Math.max(min, value))

export class GroupClock {
  /** The local clock, with the group's time. */
  readonly clock: Clock
  readonly #deps: GroupClockDeps
  readonly #readings = new Map<string, Reading>()
  readonly #steps = new ClockSteps()
  #peers: Peers | undefined
  #timer: Timer | undefined
  /** Empty until the log is open. */
  #voters: readonly string[] = []
  #localOffsetMs: number
  /** Undefined while the local clock is used. */
  #offsetMs: number | undefined
  /**
   * The offset of the last time that a majority of the voters confirmed to this node. `#reportedOffsetMs` is the one
   * that was confirmed to another voter, and is used until this node has its own.
   */
  #confirmedOffsetMs: number | undefined
  #reportedOffsetMs: number | undefined
  #logEndOffsetMs = -Infinity
  #isSettled = false
  #warning: string | undefined

  constructor(deps: GroupClockDeps) {
    this.#deps = deps
    const { local } = deps
    this.#localOffsetMs = local.nowMs() - local.monotonicMs()
    this.clock = {
      nowMs: () => this.#nowMs(),
      isProvisional: () => {
        this.#isSettled ||= this.#confirmedOffsetMs !== undefined || deps.isLeader()
        return !this.#isSettled
      },
      steps: {
        since: (timestampMs) => this.#currentSteps().since(timestampMs, local.monotonicMs()),
        all: () => this.#currentSteps().all,
      },
      monotonicMs: () => local.monotonicMs(),
      after: (delayMs, run) => local.after(delayMs, run),
      every: (periodMs, run) => local.every(periodMs, run),
      endOfTurn: (run) => local.endOfTurn(run),
      keepAlive: () => local.keepAlive(),
      ...(local.afterMicrotasks && { afterMicrotasks: (run) => local.afterMicrotasks?.(run) }),
      ...(local.threadTimes && { threadTimes: local.threadTimes.bind(local) }),
    }
  }

  /** The machine's own clock, for diagnostics. */
  get local(): Clock {
    return this.#deps.local
  }

  /** By how much the machine's clock of `peer` is ahead of this node's monotonic time at most, if it has been read. */
  offsetOf(peer: string): number | undefined {
    return this.#readings.get(peer)?.maxMs
  }

  /** Must be called before `peers` starts. */
  attach(peers: Peers): void {
    const { local } = this.#deps
    this.#peers = peers
    peers.handle(METHOD, (from, hasJumped) => {
      if (hasJumped === true) this.#read(from)
      this.#nowMs()
      const confirmedMs = this.#confirmedOffsetMs === undefined ? null : local.monotonicMs() + this.#confirmedOffsetMs
      return Promise.resolve({ meta: { localMs: local.nowMs(), confirmedMs } })
    })
    peers.onHello(({ from, nowMs }) => {
      const minMs = nowMs - local.monotonicMs()
      // A handshake may have waited in a socket for as long as this process was paused. It therefore cannot show that
      // a clock which has been read before has since gone back. Only a request, whose delay is known, can.
      const isKnown = this.#readings.has(from)
      this.#record(from, { minMs, maxMs: isKnown ? Infinity : minMs + HELLO_DELAY_MS })
      this.#read(from)
    })
    peers.onOpened((peer) => {
      this.#update()
      this.#read(peer)
    })
    this.#timer = local.every(PERIOD_MS, () => {
      for (const peer of this.#readings.keys()) if (!this.#isLinked(peer)) this.#readings.delete(peer)
      this.#update()
      for (const voter of this.#voters) this.#read(voter)
    })
  }

  /** `timestampMs` is that of the log's last entry, or 0. */
  logOpened(timestampMs: number): void {
    this.#logEndOffsetMs = timestampMs - this.#deps.local.monotonicMs()
  }

  votersChanged(voters: readonly string[]): void {
    const added = voters.filter((voter) => !this.#voters.includes(voter))
    this.#voters = voters
    this.#update()
    for (const voter of added) this.#read(voter)
  }

  close(): void {
    this.#timer?.cancel()
  }

  #nowMs(): number {
    const { local } = this.#deps
    const localMs = local.nowMs()
    const monotonicMs = local.monotonicMs()
    // A jump of the local clock must not be visible even once.
    if (Math.abs(localMs - monotonicMs - this.#localOffsetMs) > CLOCK_TOLERANCE_MS) this.#update()
    return this.#offsetMs === undefined ? localMs : Math.floor(monotonicMs + this.#offsetMs)
  }

  #currentSteps(): ClockSteps {
    this.#nowMs()
    return this.#steps
  }

  #isLinked(peer: string): boolean {
    return this.#peers !== undefined && (this.#peers.isConnected(peer) || this.#peers.isReachable(peer))
  }

  #read(peer: string, hasJumped = false): void {
    const { local } = this.#deps
    if (this.#peers?.isConnected(peer) !== true) return
    const sentMs = local.monotonicMs()
    this.#peers.request(peer, { method: METHOD, meta: hasJumped, timeoutMs: TIMEOUT_MS }, (_error, response) => {
      const answer = response?.meta
      const receivedMs = local.monotonicMs()
      // After a pause of this process, a response is read before its timeout fires, but says little about the present.
      if (!isAnswer(answer) || receivedMs - sentMs > TIMEOUT_MS) return
      if (answer.confirmedMs !== null && this.#voters.includes(peer)) {
        this.#reportedOffsetMs = answer.confirmedMs - receivedMs
      }
      // Wall clocks count whole milliseconds.
      this.#record(peer, { minMs: answer.localMs - receivedMs, maxMs: answer.localMs + 1 - sentMs })
    })
  }

  /**
   * Intersects the reading with the previous one, so that the wide range of a slow response costs no precision. If the
   * two do not overlap, the peer's clock has moved, and the new reading replaces the old.
   */
  #record(peer: string, reading: Reading): void {
    const previous = this.#readings.get(peer) ?? reading
    const minMs = Math.max(previous.minMs, reading.minMs)
    const maxMs = Math.min(previous.maxMs, reading.maxMs)
    this.#readings.set(peer, minMs <= maxMs ? { minMs, maxMs } : reading)
    this.#update()
  }

  #update(): void {
    const { local, ownId } = this.#deps
    const wallMs = local.nowMs()
    const monotonicMs = local.monotonicMs()
    const ownMs = wallMs - monotonicMs
    const hasJumped = Math.abs(ownMs - this.#localOffsetMs) > CLOCK_TOLERANCE_MS
    this.#localOffsetMs = ownMs
    const offsets = this.#voters.flatMap((voter) => {
      if (voter === ownId) return ownMs
      const reading = this.#isLinked(voter) ? this.#readings.get(voter) : undefined
      if (reading === undefined) return []
      return ownMs >= reading.minMs && ownMs <= reading.maxMs ? ownMs : reading.minMs
    })
    const range = trueRange(offsets, this.#voters.length)
    const isDisputed = range !== undefined && range.maxMs - range.minMs > CLOCK_TOLERANCE_MS
    if (range !== undefined && !isDisputed) this.#confirmedOffsetMs = clamp(ownMs, range.minMs, range.maxMs)
    const knownMs = this.#confirmedOffsetMs ?? this.#reportedOffsetMs
    // Without a known time, start from the timestamp of the log's last entry. That is not later than the true time, so
    // an error keeps messages for too long instead of expiring them early.
    const offsetMs =
      range === undefined ? (knownMs ?? ownMs) : clamp(knownMs ?? this.#logEndOffsetMs, range.minMs, range.maxMs)
    this.#offsetMs = Math.abs(offsetMs - ownMs) > CLOCK_TOLERANCE_MS ? offsetMs : undefined
    const isGuess = this.#confirmedOffsetMs === undefined || offsetMs < this.#logEndOffsetMs - CLOCK_TOLERANCE_MS
    this.#steps.observe(monotonicMs + offsetMs, monotonicMs, isGuess)
    this.#warn(Math.round(ownMs - offsetMs), isDisputed)
    if (hasJumped) for (const voter of this.#voters) this.#read(voter, true)
  }

  #warn(aheadMs: number, isDisputed: boolean): void {
    const problem = isDisputed
      ? "the voters' clocks disagree and none has a majority; continuing from the last known time"
      : "this node's clock differs from that of most voters; using their time"
    const warning = Math.abs(aheadMs) < WARNING_MS ? undefined : `${problem}. Synchronize the clocks with NTP`
    if (warning !== undefined && warning !== this.#warning) this.#deps.log.warn({ aheadMs }, warning)
    this.#warning = warning
  }
}

/**
 * Where the true time lies if at most a minority of the voters' clocks is wrong. With an odd number of voters that are
 * all connected, that is their median. Undefined without the clocks of a majority, when this node cannot lead either.
 */
function trueRange(offsets: readonly number[], voters: number): Reading | undefined {
  const minority = Math.ceil(voters / 2) - 1
  const sorted = offsets.toSorted((a, b) => a - b)
  const minMs = sorted[minority]
  const maxMs = sorted[sorted.length - 1 - minority]
  if (sorted.length <= voters / 2 || minMs === undefined || maxMs === undefined) return undefined
  return { minMs: Math.min(minMs, maxMs), maxMs: Math.max(minMs, maxMs) }
}
