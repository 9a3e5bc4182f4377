/**
 * Makes two processes repeat their work exactly, however busy the machine is. They take turns: one blocks while the
 * other runs until it is idle. Each therefore finds all of its input waiting, in the same batches on every run.
 */
import fs from 'node:fs'
import { type Clock, systemClock, type Timer } from '../../src/lib/clock.ts'

/** The wall-clock time at which every run begins. */
export const START_MS = Date.UTC(2026, 0, 1, 12)

/** A node reads a request in one turn and reacts by the next, and `node:http2` writes in the turn after that. */
export const QUIET_TURNS = 3

interface Alarm {
  dueMs: number
  readonly periodMs: number | undefined
  readonly run: () => void
}

const alarms = new Set<Alarm>()
let elapsedMs = 0
let events = 0

/** Reports work that may cause more work, in this process or in the other. */
export function noteEvent(): void {
  events++
}

function arm(delayMs: number, periodMs: number | undefined, run: () => void): Timer {
  const alarm = { dueMs: elapsedMs + delayMs, periodMs, run }
  alarms.add(alarm)
  return { cancel: () => alarms.delete(alarm) }
}

/** From now on, only `runUntilIdle` moves the time of this process, and its disk takes no time. */
export function enterLockstep(): void {
  const real = { ...systemClock }
  // The real clocks are still read, so that their cost is counted. Code that measures itself sees a microsecond pass.
  Object.assign(systemClock, {
    nowMs() {
      real.nowMs()
      return START_MS + Math.floor(elapsedMs)
    },
    monotonicMs() {
      real.monotonicMs()
      elapsedMs += 0.001
      return elapsedMs
    },
    after: (delayMs, run) => arm(delayMs, undefined, run),
    // Periods end at their multiples, so that a run of whole seconds includes the same ticks whenever they were set.
    every: (periodMs, run) => arm(periodMs - (elapsedMs % periodMs), periodMs, run),
    threadTimes: () => ({ busyMs: 0, cpuMs: 0 }),
    endOfTurn(run) {
      events++
      real.endOfTurn(run)
    },
  } satisfies Partial<Clock>)
  for (const name of ['read', 'write', 'writev', 'fdatasync'] as const) {
    const perform = fs[`${name}Sync`]
    Reflect.set(fs, name, (...args: unknown[]) => {
      const callback = args.pop()
      if (typeof callback !== 'function') throw new TypeError(`fs.${name} was called without a callback`)
      const result: unknown = Reflect.apply(perform, fs, args)
      setImmediate(() => {
        events++
        Reflect.apply(callback, undefined, [null, result])
      })
    })
  }
}

/**
 * Fires the timers that are due at `nowMs`, and runs the event loop until `quietTurns` in a row have had no event.
 * Resolves with whether there was any.
 */
export function runUntilIdle(nowMs: number, quietTurns: number): Promise<boolean> {
  elapsedMs = Math.max(elapsedMs, nowMs)
  const before = events
  for (const alarm of alarms) {
    if (alarm.dueMs > elapsedMs) continue
    if (alarm.periodMs === undefined) alarms.delete(alarm)
    else alarm.dueMs = elapsedMs + alarm.periodMs - (elapsedMs % alarm.periodMs)
    events++
    alarm.run()
  }
  return new Promise((resolve) => {
    const check = (seen: number, turns: number): void => {
      if (events !== seen) setImmediate(check, events, 1)
      else if (turns < quietTurns) setImmediate(check, seen, turns + 1)
      else resolve(events !== before)
    }
    setImmediate(check, events, 1)
  })
}

/** What the driver asks of the counted process, besides running until it is idle. */
export const Order = { NONE: 0, START_CLIENTS: 1, SEND_BATCH: 2, START_COUNTING: 3, STOP_COUNTING: 4 } as const

/** Passes the turn between the processes, with two numbers. */
export class Baton {
  readonly #input: number
  readonly #output: number
  readonly #values = new Float64Array(2)

  constructor(input: number, output: number) {
    this.#input = input
    this.#output = output
  }

  /** Blocks until the other process passes it back. Returns undefined if that process has ended. */
  pass(first: number, second: number): Float64Array | undefined {
    this.#values[0] = first
    this.#values[1] = second
    fs.writeSync(this.#output, this.#values)
    return this.take()
  }

  take(): Float64Array | undefined {
    return fs.readSync(this.#input, this.#values) === 0 ? undefined : this.#values
  }
}
