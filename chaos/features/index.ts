/** The feature workloads that a scenario can enable. */
import type { Mode, Scenario } from '../scenario.ts'
import { Amqp } from './amqp.ts'
import { Delayed } from './delayed.ts'
import type { Feature, FeatureDeps } from './feature.ts'
import { Mqtt } from './mqtt.ts'
import { Pops } from './pops.ts'
import { Throttled } from './quotas.ts'
import { Retries } from './retries.ts'
import { FilteredMessages } from './script-filters.ts'
import { Ordered } from './ordered.ts'
import { Transactions } from './transactions.ts'

export type FeatureName =
  | 'delayed'
  | 'transactions'
  | 'pops'
  | 'retries'
  | 'ordered'
  | 'filters'
  | 'quotas'
  | 'mqttQos1'
  | 'mqttQos2'
  | 'amqp'

export interface FeatureKind {
  readonly create: (deps: FeatureDeps) => Feature
  /** Broker settings that shorten the feature's timers. */
  readonly properties?: readonly (readonly [key: string, value: string])[]
  /** Needs a fixed set of nodes with this gateway, so only scenarios that name it run it. One per scenario. */
  readonly gateway?: { readonly enableOption: string; readonly portOption: string }
}

const MQTT = { enableOption: 'enableMqtt', portOption: 'mqttPort' }

export const features: Readonly<Record<FeatureName, FeatureKind>> = {
  delayed: { create: (deps) => new Delayed(deps) },
  transactions: {
    create: (deps) => new Transactions(deps),
    properties: [
      ['transactionTimeOut', '300'],
      ['transactionCheckInterval', '300'],
      // The workload often responds `unknown`, so allow many checks.
      ['transactionCheckMax', '1000'],
    ],
  },
  pops: { create: (deps) => new Pops(deps) },
  retries: { create: (deps) => new Retries(deps) },
  ordered: { create: (deps) => new Ordered(deps) },
  filters: {
    create: (deps) => new FilteredMessages(deps),
    // A filter that times out on an overloaded machine would deliver a rejected message.
    properties: [
      ['enableScriptFilter', 'true'],
      ['scriptFilterTimeoutMs', '5000'],
    ],
  },
  quotas: { create: (deps) => new Throttled(deps) },
  mqttQos1: { create: (deps) => new Mqtt(deps, 1), gateway: MQTT },
  mqttQos2: { create: (deps) => new Mqtt(deps, 2), gateway: MQTT },
  amqp: { create: (deps) => new Amqp(deps), gateway: { enableOption: 'enableAmqp', portOption: 'amqpPort' } },
}

const isFeature = (name: string): name is FeatureName => Object.hasOwn(features, name)

export const everyFeature: readonly FeatureName[] = Object.keys(features)
  .filter(isFeature)
  .filter((name) => features[name].gateway === undefined)

/**
 * Enables all features if the scenario and mode allow it. Their invariants do not hold in modes that may lose messages.
 */
export function withFeatures(scenario: Scenario, { flush, replication }: Mode): Scenario {
  const isLossless = scenario.skipsFeatures !== true && flush === 'sync' && replication === 'sync'
  return isLossless ? { ...scenario, features: everyFeature } : scenario
}
