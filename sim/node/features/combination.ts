/** Adds a random combination of features to some seeds of the cluster and mirror scopes. */
import { type Choices, drawCombination, refusalOf } from '../../../testkit/workloads/combinations.ts'
import { CombinedWorkload } from '../../../testkit/workloads/combined.ts'
import { stepRandom } from '../../runtime/steps.ts'
import type { SeedRequest } from '../../seed-run.ts'
import { BROKER } from '../machine.ts'

/** Above every fault step, and selected by no seed that is recorded for a mutant or a regression. */
export const COMBINATION_STEP = 1041
const SHARE = 0.4

/** These scopes have neither gateways, an object store nor SQL92 filters. */
const SIMULATED = {
  kind: ['plain', 'batch', 'priority', 'lite', 'compacted'],
  producer: ['remoting'],
  consumer: ['push', 'ordered', 'pop', 'lite'],
  quota: ['none', 'topic', 'group'],
  // The mirror scope copies every topic by itself.
  mirror: [false],
} as const

/** Undefined if the seed has none. */
export function combinationOf(
  { seed, without }: Pick<SeedRequest, 'seed' | 'without'>,
  choices: Pick<Choices, 'placement' | 'filter' | 'retention'>,
): CombinedWorkload | undefined {
  const random = stepRandom(seed, COMBINATION_STEP)
  if (without?.has(COMBINATION_STEP) === true || random.next() >= SHARE) return undefined
  for (;;) {
    const combination = drawCombination(random, { ...SIMULATED, ...choices })
    if (refusalOf(combination) === undefined) {
      return new CombinedWorkload({ combination, name: 'combined', idPrefix: 'cb', brokers: [BROKER] })
    }
  }
}
