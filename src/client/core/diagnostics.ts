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

export interface SendEvent {
  readonly queue: MessageQueue | undefined
  readonly topic: string
  readonly messageId: string
  /** Attempt number, starting at 1. */
  readonly attempt: number
  readonly durationMs?: number
  readonly error?: Error
}

export interface ReceiveEvent {
  readonly group: string
  readonly queue: MessageQueue
  readonly queueOffset: number
  readonly durationMs?: number
  readonly error?: Error
}

export interface RebalanceEvent {
  readonly group: string
  readonly topic: string
  readonly queues: readonly MessageQueue[]
}

export interface RouteEvent {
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
