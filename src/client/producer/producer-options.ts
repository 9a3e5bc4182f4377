/** Options of `Producer`. */
import * as z from 'zod/mini'
import { boolean, integer, oneOf, string } from '../../lib/value-types.ts'
import { compressionTypes, isCompressionSupported, type CompressionType } from '../../message/compression.ts'
import { clientErrors } from '../core/errors.ts'
import { checkGroupName } from '../core/names.ts'
import {
  namespacedFields,
  resolveClientOptions,
  type NamespacedOptions,
  type ResolvedClientOptions,
  type WithDefaults,
} from '../core/options.ts'
import { parseOptions, unchecked, withDefault, type Fields } from '../core/validation.ts'

/** Options of {@link Producer}. */
export interface ProducerOptions extends NamespacedOptions {
  /** Producer group name. Default `DEFAULT_PRODUCER`. */
  readonly group?: string | undefined
  /** Total timeout of a send, including retries and leader elections, in milliseconds. Default 10,000. */
  readonly sendTimeoutMs?: number | undefined
  /** Timeout of one attempt, in milliseconds, after which its outcome is unknown. Default 3,000. */
  readonly attemptTimeoutMs?: number | undefined
  /** Maximum retries after a failed attempt. Waiting for a leader or for a busy broker does not count. Default 2. */
  readonly retries?: number | undefined
  /**
   * Whether a message that is resent after a lost response is stored only once. Such a retry goes to the same queue and
   * returns the original result. Stock RocketMQ brokers do not support this; see `SendResult.mayBeDuplicate`. Default
   * true.
   */
  readonly idempotent?: boolean | undefined
  /**
   * Whether to resend a message whose response was lost. If false, the send fails with `CLIENT_OUTCOME_UNKNOWN`.
   * Default true, as in RocketMQ.
   */
  readonly retryUnknownOutcome?: boolean | undefined
  /** Bodies larger than this many bytes are compressed. `Infinity` disables compression. Default 4,096. */
  readonly compressOverBytes?: number | undefined
  /** Compression algorithm. Default `zlib`, which all RocketMQ consumers support. */
  readonly compression?: CompressionType | undefined
  /** Compression level, 0 to 9. Default 5. */
  readonly compressionLevel?: number | undefined
  /** Maximum body size before compression, in bytes. Default 4 MiB, the broker's default limit. */
  readonly maxBodyBytes?: number | undefined
  /**
   * Maximum number of messages in flight. Further sends fail with `CLIENT_OVERLOADED`; see `Producer.waitForCapacity`.
   * Default 100,000.
   */
  readonly maxInFlight?: number | undefined
  /**
   * Maximum total size of the bodies in flight, in bytes. A larger message is accepted if nothing else is in flight.
   * Default 256 MiB.
   */
  readonly maxInFlightBytes?: number | undefined
  /** Whether sending to a missing topic creates it, if the broker allows that. Default true. */
  readonly autoCreateTopic?: boolean | undefined
  /** Number of queues of an auto-created topic. Default 4. */
  readonly autoCreateQueues?: number | undefined
  /**
   * Automatic batching: messages sent to one destination in the same event loop turn share a request. Messages without
   * a queue or sharding key are spread over up to four batches. Each batch succeeds or fails as a whole. Delayed,
   * compressed, transactional, request and retry messages, and those with an `idempotencyKey` or a `priority`, are
   * never batched.
   * False sends one request per message.
   * Default: enabled.
   */
  readonly batch?: BatchOptions | false | undefined
  /** Whether to publish message traces to RMQ_SYS_TRACE_TOPIC. Default false. */
  readonly trace?: boolean | undefined
}

/** Options of automatic batching. */
export interface BatchOptions {
  /** Maximum messages per batch, 1 to 4,096. Default 4,096, so that `maxBytes` is the usual limit. */
  readonly maxMessages?: number | undefined
  /** Maximum batch size in bytes, up to 4 MiB. Default 128 KiB. */
  readonly maxBytes?: number | undefined
  /** How long to wait for more messages, in milliseconds. Default 0: until the end of the current event loop turn. */
  readonly lingerMs?: number | undefined
  /**
   * Compresses each batch of at least 1 KiB as a whole, including those of `sendBatch`. A RaftMQ broker stores and
   * replicates it compressed, and decompresses it for consumers other than this client's. Batches for a stock broker
   * are not compressed. `zstd` uses `compressionLevel`. Default `none`.
   */
  readonly compression?: 'none' | 'lz4' | 'zstd' | undefined
}

const MIB = 1024 * 1024

/** @internal */
export const producerFields = {
  ...namespacedFields,
  group: withDefault(string, 'DEFAULT_PRODUCER'),
  sendTimeoutMs: withDefault(integer(1, 3_600_000), 10_000),
  attemptTimeoutMs: withDefault(integer(1, 600_000), 3_000),
  retries: withDefault(integer(0, 1_000), 2),
  idempotent: withDefault(boolean, true),
  retryUnknownOutcome: withDefault(boolean, true),
  compressOverBytes: withDefault(
    z.custom<number>((bytes) => typeof bytes === 'number' && bytes >= 0, 'a non-negative number or Infinity'),
    4_096,
  ),
  compression: withDefault(oneOf(compressionTypes), 'zlib'),
  compressionLevel: withDefault(integer(0, 9), 5),
  maxBodyBytes: withDefault(integer(1, 16 * MIB), 4 * MIB),
  maxInFlight: withDefault(integer(1, 10_000_000), 100_000),
  maxInFlightBytes: withDefault(integer(1, 2 ** 40), 256 * MIB),
  autoCreateTopic: withDefault(boolean, true),
  autoCreateQueues: withDefault(integer(1, 1_024), 4),
  batch: unchecked,
  trace: withDefault(boolean, false),
} satisfies Fields<ProducerOptions>

const schema = z.strictObject(producerFields)

const batchSchema = z.strictObject({
  maxMessages: withDefault(integer(1, 4_096), 4_096),
  maxBytes: withDefault(integer(1, 4 * MIB), 128 * 1024),
  lingerMs: withDefault(integer(0, 60_000), 0),
  compression: withDefault(oneOf(['none', 'lz4', 'zstd']), 'none'),
} satisfies Fields<BatchOptions>)

export type ResolvedProducerOptions = ResolvedClientOptions &
  WithDefaults<Omit<ProducerOptions, keyof NamespacedOptions | 'batch'>> & {
    readonly batch: WithDefaults<BatchOptions> | undefined
  }

/** @throws `CLIENT_OPTION` */
export function resolveProducerOptions(options: ProducerOptions): ResolvedProducerOptions {
  const parsed = parseOptions(schema, options, 'Producer')
  const { batch = {} } = options
  const resolved = {
    ...parsed,
    ...resolveClientOptions(options),
    batch: batch === false ? undefined : parseOptions(batchSchema, batch, 'batch', 'batch.'),
  }
  const group = resolved.namespace.wrap(resolved.group)
  checkGroupName(group)
  for (const type of [resolved.compression, resolved.batch?.compression ?? 'none']) {
    if (type === 'none' || isCompressionSupported(type)) continue
    throw clientErrors.create('CLIENT_OPTION', `compression ${type} is unavailable: cannot load the package lz4-napi`)
  }
  return { ...resolved, group }
}
