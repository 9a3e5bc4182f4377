/** Options shared by push and pull consumers. */
import * as z from 'zod/mini'
import { childLog } from '../../lib/log.ts'
import { boolean, integer, oneOf, string } from '../../lib/value-types.ts'
import { checkGroupName } from '../core/names.ts'
import {
  namespacedFields,
  resolveClientOptions,
  type NamespacedOptions,
  type ResolvedClientOptions,
  type WithDefaults,
} from '../core/options.ts'
import { parseOptions, unchecked, withDefault, type Fields } from '../core/validation.ts'
import { allocateQueuesBy, type AllocateQueues, type AllocateStrategy } from './allocate-queues.ts'

/** A start position: the oldest message, the end of the queue, or the first message stored at or after a time. */
export type ConsumeFrom = 'first' | 'last' | Date

/** Options shared by {@link PushConsumer} and {@link PullConsumer}. */
export interface GroupOptions extends NamespacedOptions {
  /** Consumer group name. */
  readonly group: string
  /**
   * `cluster`: members divide the queues among themselves. `broadcast`: every member receives every message. Default
   * `cluster`.
   */
  readonly model?: 'cluster' | 'broadcast' | undefined
  /**
   * Where a new group starts. Default `last`, as in RocketMQ. Queues that are added after the group has consumed a
   * topic are read from their start.
   */
  readonly from?: ConsumeFrom | undefined
  /**
   * Queue allocation strategy: a name, or a function such as `machineRoom(…)`, `machineRoomNearby(…)` or
   * `fixedQueues(…)`. Must match across the group. Default `averagely`.
   */
  readonly allocate?: AllocateStrategy | AllocateQueues | undefined
  /**
   * Maximum messages per pull, 1 to 65,536. Pulls start at 256 messages and grow while the consumer lags and its
   * handlers keep up, to at most 4 MiB and the per-queue limits below. Brokers may return fewer. Default 8,192.
   */
  readonly pullBatch?: number | undefined
  /** Pulling from a queue pauses when this many of its messages are buffered or in flight. Default 8,192. */
  readonly maxMessagesPerQueue?: number | undefined
  /** Pulling from a queue pauses when this many bytes of its messages are buffered or in flight. Default 64 MiB. */
  readonly maxBytesPerQueue?: number | undefined
  /**
   * Pulling from a queue pauses when this many messages, settled or not, follow its oldest unsettled message. Bounds
   * redelivery after a crash. Default 10,000.
   */
  readonly maxSpanPerQueue?: number | undefined
  /** Interval between offset commits, in milliseconds. Default 5,000. */
  readonly commitIntervalMs?: number | undefined
  /**
   * Interval between periodic rebalances, in milliseconds. A rebalance is skipped while RaftMQ brokers report unchanged
   * membership in heartbeat responses. Default 20,000.
   */
  readonly rebalanceIntervalMs?: number | undefined
  /** Long-polling timeout: how long a broker may hold an empty pull, in milliseconds. Default 30,000. */
  readonly suspendTimeoutMs?: number | undefined
  /**
   * Broadcast mode only: path of the local offset file. Members may share it, but one that restarts then continues
   * where the slowest stopped member did. Default `.raftmq/<group>.offsets.json`.
   */
  readonly offsetFile?: string | undefined
  /** Whether to publish message traces to RMQ_SYS_TRACE_TOPIC. Default false. */
  readonly trace?: boolean | undefined
  /** Whether to verify body checksums. Default true. */
  readonly checkCrc?: boolean | undefined
}

/** @internal */
export const groupFields = {
  ...namespacedFields,
  group: string,
  model: withDefault(oneOf(['cluster', 'broadcast']), 'cluster'),
  from: withDefault<ConsumeFrom>(z.union([oneOf(['first', 'last']), z.date()], 'first, last or a valid Date'), 'last'),
  allocate: unchecked,
  pullBatch: withDefault(integer(1, 65_536), 8_192),
  maxMessagesPerQueue: withDefault(integer(1, 1_000_000), 8_192),
  maxBytesPerQueue: withDefault(integer(1, 2 ** 40), 64 * 1024 * 1024),
  maxSpanPerQueue: withDefault(integer(1, 1_000_000), 10_000),
  commitIntervalMs: withDefault(integer(1, 3_600_000), 5_000),
  rebalanceIntervalMs: withDefault(integer(10, 3_600_000), 20_000),
  suspendTimeoutMs: withDefault(integer(1, 300_000), 30_000),
  offsetFile: z.optional(string),
  trace: withDefault(boolean, false),
  checkCrc: withDefault(boolean, true),
} satisfies Fields<GroupOptions>

/** Not strict: each consumer rejects unknown options with its complete schema. */
const schema = z.object(groupFields)

export type ResolvedGroupOptions = ResolvedClientOptions &
  WithDefaults<Omit<GroupOptions, keyof NamespacedOptions>> & {
    /** Whether offsets are committed automatically. */
    readonly commitsAutomatically: boolean
    /** Whether handled messages stay unsettled until the application commits. */
    readonly retainsHandled: boolean
  }

/** @throws `CLIENT_OPTION` */
export function resolveGroupOptions(
  options: GroupOptions,
): Omit<ResolvedGroupOptions, 'commitsAutomatically' | 'retainsHandled'> {
  const parsed = parseOptions(schema, options, 'consumer')
  checkGroupName(options.group)
  const common = resolveClientOptions(options)
  const group = common.namespace.wrap(options.group)
  checkGroupName(group)
  const offsetFile = parsed.offsetFile ?? `.raftmq/${group.replaceAll(/[^\w-]/g, '_')}.offsets.json`
  const log = childLog({ group: options.group }, common.log)
  const { allocate = 'averagely' } = options
  allocateQueuesBy(allocate)
  return { ...parsed, ...common, allocate, offsetFile, group, log }
}
