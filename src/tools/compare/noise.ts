/**
 * Tells a difference between two setups from the noise between rounds. The messages of one measurement share whatever
 * else the machine was doing, so only a round counts as a sample, and each is compared with the other setup's in the
 * same round.
 */
import { median } from '../report/statistics.ts'

/** One value for each round that has one, by the number of the round. */
export type ByRound = ReadonlyMap<number, number>

/** How many times the baseline's value another setup's is, with a 99% confidence interval. */
export interface Ratio {
  readonly estimate: number
  readonly low: number
  readonly high: number
}

/** A report asks whether each of three modes is faster in two ways, so 95% would be too lax. */
const CONFIDENCE = 0.99
/** With fewer, even winning every round happens by chance too often for `CONFIDENCE`. */
export const MIN_ROUNDS = 8
/** Smaller differences do not repeat between runs, and are no reason to risk messages. */
export const MIN_DIFFERENCE = 0.15

/**
 * The median of the ratios within each round, with the confidence interval of the sign test (Conover, Practical
 * Nonparametric Statistics, section 3.2). It assumes nothing about the distribution of the noise. A stall can make one
 * round a hundred times slower, which would dominate the variance of a t-test, but counts here as one round.
 * Undefined if too few rounds have both values.
 */
export function ratioOf(values: ByRound, baseline: ByRound): Ratio | undefined {
  const ratios = [...values]
    .map(([round, value]) => value / (baseline.get(round) ?? Number.NaN))
    .filter(Number.isFinite)
    .sort((a, b) => a - b)
  const rank = criticalRank(ratios.length)
  const low = ratios[rank - 1]
  const high = ratios[ratios.length - rank]
  return low === undefined || high === undefined ? undefined : { estimate: median(ratios), low, high }
}

/**
 * The rank, from either end and from 1, of the samples that enclose the true median with `CONFIDENCE`; 0 if none do.
 * Each sample lies below that median with a probability of one half, so their number has a binomial distribution.
 */
function criticalRank(samples: number): number {
  let rank = 0
  let probability = 0.5 ** samples
  for (let tail = probability; tail <= (1 - CONFIDENCE) / 2; tail += probability) {
    rank += 1
    probability *= (samples - rank + 1) / rank
  }
  return rank
}

export const isLower = (ratio: Ratio | undefined): boolean =>
  ratio !== undefined && ratio.high < 1 && ratio.estimate <= 1 - MIN_DIFFERENCE

export const isHigher = (ratio: Ratio | undefined): boolean =>
  ratio !== undefined && ratio.low > 1 && ratio.estimate >= 1 + MIN_DIFFERENCE

/** Evidence that there is no difference worth knowing, which is more than a lack of evidence for one. */
export const isAboutEqual = (ratio: Ratio | undefined): boolean =>
  ratio !== undefined && ratio.low > 1 - MIN_DIFFERENCE && ratio.high < 1 + MIN_DIFFERENCE

/**
 * The order of `items` in a round, from 1: a row of a balanced Latin square (Williams, 1949). With an even number of
 * items and as many rounds, each has every position once and follows each other item once. That cancels drift, and what
 * a load leaves behind.
 */
export function orderInRound<Item>(items: readonly Item[], round: number): readonly Item[] {
  const { length } = items
  return items.flatMap((_, at) => {
    const first = at % 2 === 1 ? (at + 1) / 2 : length - at / 2
    const index = (first + round - 1) % length
    return items.slice(index, index + 1)
  })
}
