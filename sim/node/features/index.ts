/** The optional workloads. The seed determines which ones a run includes. */
import type { Random } from '../../../src/lib/prng.ts'
import { stepRandom } from '../../world/steps.ts'
import { RESERVED_HOURS } from '../node-options.ts'
import { Crowd } from './crowd.ts'
import { Delayed } from './delayed.ts'
import type { MakeFeature } from './feature.ts'
import { OrderedPops } from './ordered-pops.ts'
import { Pops } from './pops.ts'
import { Recalls } from './recalls.ts'
import { RemadeTopics } from './remade-topics.ts'
import { Stories } from './stories.ts'
import { Transactions } from './transactions.ts'
import { Unwaited } from './unwaited.ts'

const CROWD = 0
const TRANSACTIONS = 4
const REMADE_TOPICS = 6211

/**
 * Keyed by step number, which `--without` accepts. Low numbers are reserved for run-long steps and are used up. A new
 * workload needs a number above every fault step, chosen so that no seed recorded for a mutant selects it
 * (docs/internals/testing.md).
 */
const features: Readonly<Record<number, MakeFeature>> = {
  [CROWD]: (deps) => new Crowd(deps),
  3: (deps) => new Delayed(deps),
  [TRANSACTIONS]: (deps) => new Transactions(deps),
  5: (deps) => new Pops(deps),
  6: (deps) => new Stories(deps),
  7: (deps) => new Unwaited(deps),
  8: (deps) => new Recalls(deps),
  9: (deps) => new OrderedPops(deps),
  [REMADE_TOPICS]: (deps) => new RemadeTopics(deps),
}

/** Fraction of runs that include a workload. Expensive workloads have a lower override. */
const SHARE = 0.2
const shares: Readonly<Record<number, number>> = { [REMADE_TOPICS]: 0.15 }

export function drawFeatures(seed: number, without: ReadonlySet<number>): readonly MakeFeature[] {
  return Object.entries(features)
    .filter(([step]) => !without.has(Number(step)) && isDrawn(seed, Number(step)))
    .map(([, make]) => make)
}

/**
 * Picks the retention time. Some runs use 0, but not with transactions: half messages older than the retention time are
 * discarded.
 */
export function drawReservedHours(seed: number, random: Random): number {
  const isShort = random.next() < 0.5
  return isShort && !isDrawn(seed, TRANSACTIONS) ? 0 : RESERVED_HOURS
}

export function isCrowded(seed: number): boolean {
  return isDrawn(seed, CROWD)
}

function isDrawn(seed: number, step: number): boolean {
  return stepRandom(seed, step).next() < (shares[step] ?? SHARE)
}
