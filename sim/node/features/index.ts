/** The workloads beside the plain one: which of them a run has is drawn from its seed. */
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
 * By the number of its step, by which it can be left out; those of what lasts come before. What came when these were used up has a
 * number above all that a run draws, and one that no seed draws by which a planted fault was found (docs/internals/testing.md).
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

/** Share of the runs that have one of them; what takes the most time is in fewer. */
const SHARE = 0.2
const shares: Readonly<Record<number, number>> = { [REMADE_TOPICS]: 0.15 }

export function drawFeatures(seed: number, without: ReadonlySet<number>): readonly MakeFeature[] {
  return Object.entries(features)
    .filter(([step]) => !without.has(Number(step)) && isDrawn(seed, Number(step)))
    .map(([, make]) => make)
}

/** How long retention keeps what is written: in some of the runs for no time. A half that is older than that is given up. */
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
