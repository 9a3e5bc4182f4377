/** The broker groups, clients and workloads of one cluster-scope run. */
import { COMBINED_QUEUES } from '../../testkit/workloads/combined.ts'
import { delayed } from '../../testkit/workloads/delayed.ts'
import type { Driver } from '../../testkit/workloads/driver.ts'
import { ordered } from '../../testkit/workloads/ordered.ts'
import { pops } from '../../testkit/workloads/pops.ts'
import { retries } from '../../testkit/workloads/retries.ts'
import { transactions } from '../../testkit/workloads/transactions.ts'
import type { Workload } from '../../testkit/workloads/workload.ts'
import { BaseWorkload } from '../node/base-workload.ts'
import { ClientHost } from '../node/client-host.ts'
import { Cluster } from '../node/cluster.ts'
import { simulatedDriver } from '../node/driver.ts'
import { pick } from '../node/faults.ts'
import { COMBINATION_STEP, combinationOf } from '../node/features/combination.ts'
import type { Feature } from '../node/feature.ts'
import { sharedWorkload } from '../node/features/shared-workload.ts'
import { addressOf } from '../node/machine.ts'
import type { Modes } from '../node/node-options.ts'
import { stepRandom } from '../runtime/steps.ts'
import type { SeedRequest } from '../seed-run.ts'
import { Blackouts } from './blackouts.ts'
import { MetadataWorkload } from './metadata-workload.ts'
import { Operator } from './operator.ts'
import { OffsetsWorkload } from './offsets-workload.ts'

export interface Harness {
  readonly cluster: Cluster
  readonly host: ClientHost
  readonly operator: Operator
  readonly blackouts: Blackouts
  readonly messages: BaseWorkload
  readonly offsets: OffsetsWorkload
  readonly metadata: MetadataWorkload
  readonly features: readonly Feature[]
}

/** By step number, so that the shrinker can remove them. Each runs in some of the seeds. */
const workloads: Readonly<Record<number, Workload>> = { 4: ordered, 5: delayed, 6: pops, 7: retries, 8: transactions }
export const WORKLOAD_STEPS: readonly number[] = [...Object.keys(workloads).map(Number), COMBINATION_STEP]
const WORKLOAD_SHARE = 0.4

/** Builds the harness without starting anything. */
export function createHarness(
  { seed, nodes = 3, without, trace }: SeedRequest,
  modes: Modes = { flush: 'sync', replication: 'sync' },
): Harness {
  const cluster = new Cluster({ seed: seed ^ 0xc1a5, nodes, modes, tracesLogs: true, trace })
  const host = new ClientHost(cluster)
  const operator = new Operator(cluster, host, nodes)
  const blackouts = new Blackouts(cluster)
  function featureOf(workload: Workload, own: ClientHost): Feature {
    const driver: Driver = {
      ...simulatedDriver(cluster, own),
      get brokerName() {
        return pick(operator.groups, own.random)
      },
      createTopic: operator.createTopic,
      nodeAddress: (brokerName) => addressOf(operator.randomMachine(brokerName)),
    }
    return sharedWorkload(workload, { cluster, host: own, driver })
  }
  const features = Object.entries(workloads).flatMap(([step, workload]) => {
    // The host is created in any case, so that removing a workload does not shift the random numbers of the others.
    const own = new ClientHost(cluster)
    if (without?.has(Number(step)) === true || stepRandom(seed, Number(step)).next() > WORKLOAD_SHARE) {
      own.close()
      return []
    }
    return [featureOf(workload, own)]
  })
  const combined = combinationOf(
    { seed, ...(without && { without }) },
    { placement: ['static'], filter: ['none', 'tag', 'script'], retention: ['log', 'age', 'backlog'] },
  )
  if (combined !== undefined) {
    const feature = featureOf(combined, new ClientHost(cluster))
    const prepare = () => feature.fixture.prepare().then(() => operator.addQueues(combined.topic, COMBINED_QUEUES))
    features.push({ ...feature, fixture: { ...feature.fixture, prepare } })
  }
  const messages = new BaseWorkload(cluster, host)
  const offsets = new OffsetsWorkload(cluster, host, operator)
  return {
    cluster,
    host,
    operator,
    blackouts,
    messages,
    offsets,
    metadata: new MetadataWorkload(cluster, host, operator),
    features,
  }
}
