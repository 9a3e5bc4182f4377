/** The endurance run as a scenario. */
import type { Scenario } from '../scenario.ts'
import { runEndurance } from './run.ts'

export const enduranceScenario: Scenario = {
  name: 'everything',
  family: 'features',
  number: '36, 37, 38',
  hypothesis:
    'Random combinations of all features on a secured cluster of two groups reach their consumers under random faults, without an operator or an unexplained gap, and resources level off.',
  run: runEndurance,
  skipsFeatures: true,
  mode: { flush: 'sync', replication: 'sync' },
  fault: () => Promise.reject(new Error('an endurance run draws its own faults')),
  holdMs: 0,
  recoverWithinMs: 90_000,
  // For a gap that faults explain. `gaps.ts` judges all others.
  maxGapMs: 120_000,
}
