/** The workloads beside the plain one: which of them a scenario has, it says. */
import type { Mode, Scenario } from '../scenario.ts'
import { Delayed } from './delayed.ts'
import type { Feature, FeatureDeps } from './feature.ts'
import { Pops } from './pops.ts'
import { Retries } from './retries.ts'
import { Stories } from './stories.ts'
import { Transactions } from './transactions.ts'

export type FeatureName = 'delayed' | 'transactions' | 'pops' | 'retries' | 'stories'

export interface FeatureKind {
  readonly make: (deps: FeatureDeps) => Feature
  /** Keys of `broker.properties` that make it quick. */
  readonly properties?: readonly (readonly [key: string, value: string])[]
}

export const features: Readonly<Record<FeatureName, FeatureKind>> = {
  delayed: { make: (deps) => new Delayed(deps) },
  transactions: {
    make: (deps) => new Transactions(deps),
    properties: [
      ['transactionTimeOut', '300'],
      ['transactionCheckInterval', '300'],
      // Who answers in a hurry that nobody knows yet is asked again all the same.
      ['transactionCheckMax', '1000'],
    ],
  },
  pops: { make: (deps) => new Pops(deps) },
  retries: { make: (deps) => new Retries(deps) },
  stories: { make: (deps) => new Stories(deps) },
}

const isFeature = (name: string): name is FeatureName => Object.hasOwn(features, name)

export const everyFeature: readonly FeatureName[] = Object.keys(features).filter(isFeature)

/** The scenario with all that can be sent in it. What may be lost breaks every promise. */
export function withFeatures(scenario: Scenario, { flush, replication }: Mode): Scenario {
  const mayPromise = scenario.isPlain !== true && flush === 'sync' && replication === 'sync'
  return mayPromise ? { ...scenario, features: everyFeature } : scenario
}
