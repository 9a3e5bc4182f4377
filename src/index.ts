/**
 * RaftMQ in the caller's process: a whole cluster for test suites and tools. Producers and consumers are in
 * `raftmq/client`, the Raft core alone in `raftmq/raft`.
 */
export { startCluster } from './cluster/in-process-cluster.ts'
export type { ClusterNode } from './cluster/cluster-node.ts'
export type { Cluster, StartClusterOptions } from './cluster/in-process-cluster.ts'
export type { BrokerStatus } from './server/running-broker.ts'
export type { Log } from './lib/log.ts'
