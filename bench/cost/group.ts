/** The broker group of the cost benchmark. Its nodes are divided between the driver and the counted process. */
import { readBrokerOptions } from '../../src/broker/foundation/config/options.ts'
import { DEFAULT_CLUSTER_NAME } from '../../src/domain/rocketmq-constants.ts'
import { systemClock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import { seededRandom } from '../../src/lib/prng.ts'
import { propertiesOf } from '../../src/lib/properties.ts'
import { HOST, type NodePlan, planCluster } from '../../src/local-cluster/cluster-plan.ts'
import type { ThreadAgent } from '../../src/net/threads/io-threads.ts'
import { loadClusterSecret } from '../../src/process/cluster-secret-file.ts'
import { thisMachine } from '../../src/process/machine.ts'
import { startBroker } from '../../src/server/main.ts'
import type { RunningBroker } from '../../src/server/running-broker.ts'

export interface Site {
  readonly dir: string
  /** The name server has the first of `PORTS` consecutive ports. */
  readonly firstPort: number
  /** The gRPC gateway is slow to load under valgrind. */
  readonly hasGrpc: boolean
  /** The options for TLS and access control. Undefined without them. */
  readonly security: Readonly<Record<string, string>> | undefined
}

export const PORTS = 10
export const LEADER = 0
export const FOLLOWER = 1

export const namesrvOf = ({ firstPort }: Site): string => `${HOST}:${firstPort}`

export const plansOf = ({ dir, firstPort, hasGrpc }: Site): readonly NodePlan[] =>
  planCluster({
    nodes: 3,
    brokers: 1,
    dir,
    flush: 'sync',
    replication: 'sync',
    clusterName: DEFAULT_CLUSTER_NAME,
    ports: (_group, node) => {
      const client = firstPort + 1 + 3 * node
      return { client, peer: client + 1, grpc: hasGrpc ? client + 2 : undefined }
    },
  })

export function startNode(site: Site, node: number, ioThreads = 0, threadAgent?: ThreadAgent): Promise<RunningBroker> {
  const properties = {
    ...Object.fromEntries(plansOf(site)[node]?.properties ?? []),
    namesrvAddr: namesrvOf(site),
    ioThreads,
    ...site.security,
    // The same node must win the election on every run.
    ...(node !== LEADER && { raftElectionTimeoutMinMs: 5_000, raftElectionTimeoutMaxMs: 6_000 }),
  }
  const configuration = readBrokerOptions(propertiesOf(properties, 'the cost benchmark'), thisMachine())
  const log = { ...silentLog, error: console.error }
  const random = seededRandom(node + 1)
  const parts = { log, clock: systemClock, random, pid: node + 1, ...(threadAgent && { threadAgent }) }
  return startBroker(configuration, { ...parts, clusterSecret: loadClusterSecret(configuration.options) })
}
