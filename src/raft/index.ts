/**
 * Raft for whoever wants one. `Replica` is the driver over the ports of `ports.ts`: give it a log store, a stable store,
 * a transport and a clock. `RaftCore` is the pure core, for who drives it otherwise.
 */
export { defaultRaftConfig, raftConfig, type RaftConfig } from './protocol/config.ts'
export { RaftCore, type CoreInit, type ProposeRefusal, type Ready } from './core/core.ts'
export { raftErrors } from './protocol/errors.ts'
export type { Message } from './protocol/message.ts'
export type * from './protocol/ports.ts'
export { Replica } from './driver/replica.ts'
export type { FollowerStatus, ReplicaStatus } from './core/status.ts'
export * from './protocol/types.ts'
