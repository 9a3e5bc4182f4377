import { percentile } from '../src/tools/report/statistics.ts'

/** Formats gaps in milliseconds as p50 / p99 / maximum. */
export function gapText(gapsMs: readonly number[]): string {
  return gapsMs.length === 0 ? '–' : [0.5, 0.99, 1].map((share) => percentile(gapsMs, share)).join(' / ')
}
