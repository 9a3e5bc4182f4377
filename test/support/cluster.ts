/**
 * Starts the clusters and nodes of tests. They tolerate stalls unless a test overrides those settings. A test of timing
 * (`*.timing.test.ts`) uses the functions of `src` instead, with the production settings.
 */
import { afterAll, beforeAll } from 'vitest'
import { type BrokerConfiguration, readBrokerOptions } from '../../src/broker/foundation/config/options.ts'
import * as raftmq from '../../src/index.ts'
import { present } from '../../src/lib/assert.ts'
import { propertiesOf } from '../../src/lib/properties.ts'
import { thisMachine } from '../../src/process/machine.ts'
import * as processes from '../../testkit/raftmq-up.ts'
import { TOLERATE_STALLS, TOLERATE_STALLS_LINES } from './tolerate-stalls.ts'

/** A cluster in this process. */
export const startCluster = (options: raftmq.StartClusterOptions = {}): Promise<raftmq.Cluster> =>
  raftmq.startCluster({
    readyTimeoutMs: 120_000,
    ...options,
    // A node reads these whenever it starts, so a test can change them before a restart.
    get properties() {
      return { ...TOLERATE_STALLS, ...options.properties }
    },
  })

/** One cluster for the tests of the enclosing file or `describe` block. Each must use its own topics and groups. */
export function sharedCluster(options?: raftmq.StartClusterOptions): raftmq.Cluster {
  let cluster: raftmq.Cluster | undefined
  beforeAll(async () => {
    cluster = await startCluster(options)
  })
  afterAll(() => cluster?.close())
  return new Proxy<raftmq.Cluster>(Object.create(null), {
    get(_target, key) {
      const value: unknown = Reflect.get(present(cluster, 'the cluster has started'), key)
      return typeof value === 'function' ? value.bind(cluster) : value
    },
  })
}

/** A cluster of child processes. */
export const raftmqUp = (options: processes.UpOptions): Promise<processes.UpCluster> =>
  processes.raftmqUp({ ...options, settings: [...TOLERATE_STALLS_LINES, ...(options.settings ?? [])] })

/** The configuration of one node, for `startBroker`. */
export const nodeConfiguration = (
  properties: Readonly<Record<string, string | number | boolean>>,
  machine = thisMachine(),
): BrokerConfiguration => readBrokerOptions(propertiesOf({ ...TOLERATE_STALLS, ...properties }, 'a test'), machine)
