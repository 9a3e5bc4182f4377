/**
 * Injectable time. Only this module reads the system clocks and sets timers; the simulator and tests inject their own
 * `Clock` (see `test/support/manual-clock.ts`).
 *
 * Timers are imported from Node's modules because applications replace the globals in tests (`vi.useFakeTimers`), which
 * would stall sends and elections.
 */
import { performance } from 'node:perf_hooks'
import { hrtime, nextTick } from 'node:process'
import { clearInterval, clearTimeout, setImmediate, setInterval, setTimeout } from 'node:timers'
import { Ticker } from './ticker.ts'
import { toError } from './errors.ts'
import type { Random } from './prng.ts'

const WallTime = Date
const RESOLVED = Promise.resolve()

export interface Timer {
  cancel(): void
}

/** Totals of the calling thread. */
export interface ThreadTimes {
  /** The time in which its event loop was not waiting for an event. */
  readonly busyMs: number
  readonly cpuMs: number
}

export interface Clock {
  /** Wall-clock milliseconds since the Unix epoch. May jump; use it only for timestamps. */
  nowMs(): number
  /**
   * Whether `nowMs` is still a first estimate, so that its next jump is a correction. Only the clock of a broker group
   * has one.
   */
  isProvisional?(): boolean
  /** The recent forward steps of `nowMs` (`clock-steps.ts`). Only the clock of a broker group records them. */
  readonly steps?: { since(timestampMs: number): number; all(): readonly number[] }
  /** Monotonic, fractional milliseconds since an arbitrary origin. Use it for all timeouts. */
  monotonicMs(): number
  /** Calls `run` once after `delayMs`. Does not keep the process alive. */
  after(delayMs: number, run: () => void): Timer
  /**
   * Calls `run` every `periodMs` until cancelled. The first call may be half a period early or late. Does not keep the
   * process alive.
   */
  every(periodMs: number, run: () => void): Timer
  /**
   * Calls `run` at the end of the current event loop turn, after pending input has been read. Nested calls run in the
   * same turn up to a fixed depth, so that they cannot starve I/O.
   */
  endOfTurn(run: () => void): void
  /**
   * Calls `run` once the pending promise callbacks, and those that they cause, have run, so that their time can be
   * measured. A clock that stands still while code runs omits it.
   */
  afterMicrotasks?(run: () => void): void
  /** Without it, the thread counts as idle. */
  threadTimes?(): ThreadTimes
  /**
   * Keeps the process alive until cancelled. Timers are unreferenced and no socket may be open while reconnecting, so a
   * process awaiting a send would otherwise exit silently during a failover.
   */
  keepAlive(): Timer
}

/** Maximum nesting of `endOfTurn` callbacks within one turn. */
const END_OF_TURN_DEPTH_MAX = 3
/** Nesting depth of the running `endOfTurn` callback; 0 outside of one. */
let depth = 0

function atDepth(nestingDepth: number, run: () => void): void {
  depth = nestingDepth
  try {
    run()
  } finally {
    depth = 0
  }
}

/**
 * Periods up to this length share the ticks of one timer. Longer periods are not aligned: they rarely wake the process
 * anyway, and aligning them would make 2,000 clients send their heartbeats simultaneously.
 */
const ALIGNED_PERIOD_MAX_MS = 1_000

/** About 24.8 days. Node treats a longer delay as 1 ms. */
const DELAY_MAX_MS = 2 ** 31 - 1

/** Aligns short periods to a common tick, shifted earlier by `phaseMs`. */
function alignedEvery(phaseMs: number): Clock['every'] {
  const ticker = new Ticker({
    monotonicMs: () => performance.now() + phaseMs,
    arm(delayMs, run) {
      const handle = setTimeout(run, Math.ceil(delayMs))
      handle.unref()
      return () => clearTimeout(handle)
    },
  })
  return (periodMs, run) => {
    if (periodMs <= ALIGNED_PERIOD_MAX_MS) return { cancel: ticker.every(periodMs, run) }
    const handle = setInterval(run, Math.min(periodMs, DELAY_MAX_MS))
    handle.unref()
    return { cancel: () => clearInterval(handle) }
  }
}

export const systemClock: Clock = {
  nowMs: () => WallTime.now(),
  monotonicMs: () => performance.now(),
  after(delayMs, run) {
    const handle = setTimeout(run, Math.min(delayMs, DELAY_MAX_MS))
    handle.unref()
    return { cancel: () => clearTimeout(handle) }
  },
  every: alignedEvery(0),
  endOfTurn(run) {
    // A nested call runs in the same iteration of the event loop. Waiting for the next iteration would delay responses
    // until all newly arrived input was processed.
    if (depth > 0 && depth < END_OF_TURN_DEPTH_MAX) nextTick(atDepth, depth + 1, run)
    else setImmediate(atDepth, 1, run)
  },
  afterMicrotasks(run) {
    // Node drains the whole microtask queue before it returns to ticks.
    void RESOLVED.then(() => nextTick(run))
  },
  threadTimes() {
    const { user, system } = process.threadCpuUsage()
    return { busyMs: performance.eventLoopUtilization().active, cpuMs: (user + system) / 1_000 }
  },
  keepAlive() {
    const { port1 } = new MessageChannel()
    port1.ref()
    return { cancel: () => port1.close() }
  },
}

/**
 * A system clock with a random tick phase, for one of several nodes in a process. Followers that detect a leader
 * failure in the same turn would otherwise split the vote.
 */
export function randomPhaseClock(random: Random): Clock {
  return { ...systemClock, every: alignedEvery(random.integer(0, ALIGNED_PERIOD_MAX_MS - 1)) }
}

/** Monotonic, fractional milliseconds that all processes of this machine agree on. */
export const machineMs = (): number => Number(hrtime.bigint()) / 1e6

/** Keeps the process alive until `work` settles. */
export async function withKeepAlive<T>(clock: Pick<Clock, 'keepAlive'>, work: () => Promise<T>): Promise<T> {
  const alive = clock.keepAlive()
  try {
    return await work()
  } finally {
    alive.cancel()
  }
}

/** Resolves at the end of the current turn. Long-running work uses it to yield to the event loop. */
export function nextTurn(clock: Pick<Clock, 'endOfTurn'>): Promise<void> {
  return new Promise((resolve) => clock.endOfTurn(resolve))
}

/** Calls `run` once the event loop has polled its sockets again, which a nested `endOfTurn` does not wait for. */
export function afterPoll(clock: Pick<Clock, 'endOfTurn'>, run: () => void, nesting = END_OF_TURN_DEPTH_MAX): void {
  clock.endOfTurn(nesting === 0 ? run : () => afterPoll(clock, run, nesting - 1))
}

/** Returns a function that schedules `run` for the end of the current turn, coalescing repeated calls. */
export function oncePerTurn(clock: Pick<Clock, 'endOfTurn'>, run: () => void): () => void {
  let isScheduled = false
  const runScheduled = (): void => {
    isScheduled = false
    run()
  }
  return () => {
    if (isScheduled) return
    isScheduled = true
    clock.endOfTurn(runScheduled)
  }
}

/** Resolves after `delayMs`, or rejects with the abort reason if `signal` aborts first. */
export function sleep(clock: Clock, delayMs: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    if (signal?.aborted === true) return reject(toError(signal.reason))
    const onAbort = (): void => {
      timer.cancel()
      reject(toError(signal?.reason))
    }
    const timer = clock.after(delayMs, () => {
      signal?.removeEventListener('abort', onAbort)
      resolve()
    })
    signal?.addEventListener('abort', onAbort, { once: true })
  })
}

/** The present time for a deadline that was set at `setMs`. It leaves out the steps of the clock since then. */
export const nowMsFor = (clock: Pick<Clock, 'nowMs' | 'steps'>, setMs: number): number =>
  clock.nowMs() - (clock.steps?.since(setMs) ?? 0)

/** The earliest time that `nowMsFor` can return. */
export const earliestNowMs = (clock: Pick<Clock, 'nowMs' | 'steps'>): number =>
  clock.nowMs() - (clock.steps?.all()[0] ?? 0)
