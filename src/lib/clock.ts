/**
 * Time is handed in. Only this file reads the machine's clocks and arms its timers; the simulator and the tests hand in
 * clocks of their own (see `test/support/manual-clock.ts`).
 *
 * They are taken from the modules of Node, not from the globals: in the place of those a program's tests put timers that stand
 * still (`vi.useFakeTimers`), and every send and every election would stand still with them.
 */
import { performance } from 'node:perf_hooks'
import { nextTick } from 'node:process'
import { clearInterval, clearTimeout, setImmediate, setInterval, setTimeout } from 'node:timers'
import { Ticker } from './ticker.ts'
import { toError } from './errors.ts'
import type { Random } from './prng.ts'

const WallTime = Date

export interface Timer {
  cancel(): void
}

export interface Clock {
  /** Wall time in milliseconds since 1970. May jump; only for what people and the wire see. */
  nowMs(): number
  /** Monotonic milliseconds from an arbitrary start, with fractions. Every timeout stands on this one. */
  monotonicMs(): number
  /** Calls `run` once after `delayMs`. Does not keep the process alive. */
  after(delayMs: number, run: () => void): Timer
  /** Calls `run` every `periodMs` until cancelled; the first time may come half a period early or late. Does not keep the process alive. */
  every(periodMs: number, run: () => void): Timer
  /**
   * Calls `run` at the end of this turn of the event loop, after all input that is already there was read. Who asks at the
   * end of a turn means that turn, but for who asks again and again: other input has its turn, too.
   */
  endOfTurn(run: () => void): void
  /**
   * Keeps the process alive until cancelled. The timers do not, and between a lost connection and the next there may be no
   * socket: a program that waits for a send would end silently in the middle of a failover.
   */
  keepAlive(): Timer
}

/** How deep the end of a turn may ask for itself. */
const DEEPEST = 3
/** How deep the call under way is; 0: the turn has not come to its end. */
let depth = 0

function atDepth(own: number, run: () => void): void {
  depth = own
  try {
    run()
  } finally {
    depth = 0
  }
}

/** Longer periods wake nobody often, and are better spread: 2,000 clients would send their heartbeats at once. */
const TOGETHER_MS = 1_000

/** Node takes more than these 24.8 days for a millisecond. */
const DELAY_MAX_MS = 2 ** 31 - 1

/** What is to come together comes `aheadMs` before the times at which it would from 0 on. */
function everyOnBeat(aheadMs: number): Clock['every'] {
  const beat = new Ticker({
    monotonicMs: () => performance.now() + aheadMs,
    arm(delayMs, run) {
      const handle = setTimeout(run, Math.ceil(delayMs))
      handle.unref()
      return () => clearTimeout(handle)
    },
  })
  return (periodMs, run) => {
    if (periodMs <= TOGETHER_MS) return { cancel: beat.every(periodMs, run) }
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
  every: everyOnBeat(0),
  endOfTurn(run) {
    // Not by another round of the event loop: an answer would leave only after what came meanwhile was taken in.
    if (depth > 0 && depth < DEEPEST) nextTick(atDepth, depth + 1, run)
    else setImmediate(atDepth, 1, run)
  },
  keepAlive() {
    const { port1 } = new MessageChannel()
    port1.ref()
    return { cancel: () => port1.close() }
  },
}

/**
 * The machine's clock for one of several nodes in a process. Their periodic calls do not fall due together: followers that notice
 * in one turn that their leader is gone ask for votes at once, and nobody is elected.
 */
export function clockOfOneNode(random: Random): Clock {
  return { ...systemClock, every: everyOnBeat(random.integer(0, TOGETHER_MS - 1)) }
}

/** Keeps the process alive while `work` goes on: a client that is open for one question and may ask again, a server that stops. */
export async function awake<T>(clock: Pick<Clock, 'keepAlive'>, work: () => Promise<T>): Promise<T> {
  const alive = clock.keepAlive()
  try {
    return await work()
  } finally {
    alive.cancel()
  }
}

/** Resolves at the end of this turn: for long work between whose parts everybody else is to have their turn. */
export function nextTurn(clock: Pick<Clock, 'endOfTurn'>): Promise<void> {
  return new Promise((resolve) => clock.endOfTurn(resolve))
}

/**
 * What calls `run` at the end of the turn in which it was called, once, however often that was: for news that come together, as
 * the routes of all topics do, and are each looked at for everything.
 */
export function oncePerTurn(clock: Pick<Clock, 'endOfTurn'>, run: () => void): () => void {
  let isAsked = false
  const atItsEnd = (): void => {
    isAsked = false
    run()
  }
  return () => {
    if (isAsked) return
    isAsked = true
    clock.endOfTurn(atItsEnd)
  }
}

/** Resolves after `delayMs` of `clock`, or rejects with the signal's reason when `signal` aborts first. */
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
