/**
 * `node:diagnostics_channel` hooks for tracing and metrics. Channels without subscribers have no overhead.
 *
 * | Channel | Published when | Message |
 * | --- | --- | --- |
 * | `raftmq:client:send` | a send attempt starts | `SendEvent` |
 * | `raftmq:client:acknowledged` | a send succeeds | `SendEvent` with `durationMs` |
 * | `raftmq:client:failed` | a send fails | `SendEvent` with `durationMs` and `error` |
 * | `raftmq:client:receive` | a handler starts | `ReceiveEvent` |
 * | `raftmq:client:consumed` | a handler finishes | `ReceiveEvent` with `durationMs`, and `error` on failure |
 * | `raftmq:client:rebalance` | a consumer's assignment changes | `RebalanceEvent` |
 * | `raftmq:client:route` | a topic's route is discovered or changes | `RouteEvent` |
 */
import { channel } from 'node:diagnostics_channel'
import type { MessageQueue } from './message-queue.ts'

/** Published on `raftmq:client:send`, `raftmq:client:acknowledged` and `raftmq:client:failed`. */
export interface SendEvent {
  /** The destination, or undefined if the send failed before a queue was selected. */
  readonly queue: MessageQueue | undefined
  /** The topic name. */
  readonly topic: string
  /** The message ID; for a batch, that of its first message. */
  readonly messageId: string
  /** Attempt number, starting at 1. */
  readonly attempt: number
  /** Elapsed time in milliseconds. Set on completion events. */
  readonly durationMs?: number
  /** The error, if the operation failed. */
  readonly error?: Error
}

/** Published on `raftmq:client:receive` and `raftmq:client:consumed`. */
export interface ReceiveEvent {
  /** The consumer group name. */
  readonly group: string
  /** The topic, broker name and queue ID. */
  readonly queue: MessageQueue
  /** The message's position in its queue. */
  readonly queueOffset: number
  /** Elapsed time in milliseconds. Set on completion events. */
  readonly durationMs?: number
  /** The error, if the operation failed. */
  readonly error?: Error
}

/** Published on `raftmq:client:rebalance`. */
export interface RebalanceEvent {
  /** The consumer group name. */
  readonly group: string
  /** The topic name. */
  readonly topic: string
  /** The topic's queues that are now assigned to this consumer. */
  readonly queues: readonly MessageQueue[]
}

/** Published on `raftmq:client:route`. */
export interface RouteEvent {
  /** The topic name. */
  readonly topic: string
  /** Broker name → leader address, or undefined if the group has no leader. */
  readonly leaders: Readonly<Record<string, string | undefined>>
}

export const channels = {
  send: channel('raftmq:client:send'),
  acknowledged: channel('raftmq:client:acknowledged'),
  failed: channel('raftmq:client:failed'),
  receive: channel('raftmq:client:receive'),
  consumed: channel('raftmq:client:consumed'),
  rebalance: channel('raftmq:client:rebalance'),
  route: channel('raftmq:client:route'),
} as const
