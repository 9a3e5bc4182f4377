/** Measures the CPU time of small operations, which a busy machine affects little. */
import { present } from '../../src/lib/assert.ts'

export const ROUNDS = 200_000
export const WARM_UPS = 2

/** CPU nanoseconds per call of `run`. */
export function measure(samples: number, run: (i: number) => unknown, rounds = ROUNDS): readonly number[] {
  const values: number[] = []
  let sink = 0
  for (let sample = -WARM_UPS; sample < samples; sample++) {
    const started = process.cpuUsage()
    for (let i = 0; i < rounds; i++) if (run(i) === undefined) sink++
    const { user, system } = process.cpuUsage(started)
    if (sample >= 0) values.push(((user + system) * 1000) / rounds)
  }
  // Use the results, so that the compiler cannot eliminate the work.
  if (sink === Infinity) throw new Error('never')
  return values
}

/** Cycles through 64 prepared values, because a constant input is unrealistically cheap. */
export function cycle<T>(make: (i: number) => T): (i: number) => T {
  const values = Array.from({ length: 64 }, (_, i) => make(i))
  return (i) => present(values[i % values.length], 'a prepared value')
}
