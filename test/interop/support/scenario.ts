import type { Driver, DriverOptions } from './driver.ts'
import type { Target } from './target.ts'

export interface Context {
  readonly target: Target
  /** Starts a JVM with the stock client. It is closed when the scenario ends. */
  driver(options: Omit<DriverOptions, 'namesrv'>): Promise<Driver>
  /** A topic or group name that is unique to this scenario and run. */
  name(prefix: string): string
  /** Adds a measurement or remark to the report. */
  note(text: string): void
}

export interface Scenario {
  readonly name: string
  /** Returns the reason to skip the scenario on this target or machine, or undefined. */
  readonly skip?: (target: Target) => string | undefined
  readonly timeoutMs?: number
  /** Skipped by `--quick`. */
  readonly isLong?: boolean
  run(context: Context): Promise<void>
}

/**
 * The timeout of every wait. A stock consumer that starts during its client's first heartbeat is registered only by the
 * next one, 30 s later, and rebalances up to 20 s after that.
 */
export const PATIENCE_MS = 120_000

/**
 * Polls `condition` every 100 ms. On timeout, the error includes `found()`.
 */
export async function until(
  description: string,
  condition: () => boolean | Promise<boolean>,
  found: () => unknown,
  timeoutMs = PATIENCE_MS,
): Promise<void> {
  const deadline = performance.now() + timeoutMs
  while (!(await condition())) {
    if (performance.now() > deadline) {
      throw new Error(`waited ${timeoutMs} ms for ${description}; found ${JSON.stringify(found())}`)
    }
    await new Promise((resolve) => setTimeout(resolve, 100))
  }
}

export async function pause(ms: number): Promise<void> {
  await new Promise((resolve) => setTimeout(resolve, ms))
}

/**
 * Options for the broadcast consumer of one driver. A stock broadcast consumer stores its offsets in a local file per
 * instance and group, so each JVM needs its own instance name.
 */
export function broadcasting(at: number): { readonly model: string; readonly instance: string } {
  return { model: 'BROADCASTING', instance: `broadcast-${at}` }
}

/** The longest interval between consecutive timestamps, in milliseconds. */
export function longestGap(times: readonly number[]): number {
  const sorted = times.toSorted((a, b) => a - b)
  return sorted.reduce((longest, time, i) => Math.max(longest, time - (sorted[i - 1] ?? time)), 0)
}
