/**
 * A standalone Raft library. `Replica` drives the core through the interfaces in `ports.ts`: a log store, a stable
 * store, a transport and a clock. `RaftCore` is the pure state machine, for use with a custom driver.
 */
export { defaultRaftConfig, raftConfig, type RaftConfig } from './protocol/config.ts'
export { RaftCore, type CoreInit, type ProposalRejection, type Ready } from './core/core.ts'
export { raftErrors } from './protocol/errors.ts'
export type { Message } from './protocol/message.ts'
export type * from './protocol/ports.ts'
export { Replica } from './driver/replica.ts'
export type { FollowerStatus, ReplicaStatus } from './core/status.ts'
export * from './protocol/types.ts'
