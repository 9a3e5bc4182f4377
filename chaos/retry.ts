import { systemClock } from '../src/lib/clock.ts'
import { retryUntilSuccess } from '../src/tools/load/retry-until.ts'

/** Each lasts ten seconds. */
const SERIES = 9

/** An overloaded machine can keep a group in elections for longer than one series of retries lasts. */
export function retryPatiently<T>(work: () => Promise<T>, series = SERIES): Promise<T> {
  const result = retryUntilSuccess(systemClock, work)
  return series === 1 ? result : result.catch(() => retryPatiently(work, series - 1))
}
