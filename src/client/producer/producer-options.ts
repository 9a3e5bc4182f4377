/** The options of producers. */
import { knownKeys } from '../../lib/known-keys.ts'
import { compressionTypes, isCompressionSupported } from '../../message/compression.ts'
import type { CompressionType } from '../../message/compression.ts'
import { clientErrors } from '../core/errors.ts'
import { checkGroupName } from '../core/names.ts'
import { checkKeys, checkOneOf, checkRanges, given, namespacedKeys, resolveClientOptions } from '../core/options.ts'
import type { Given, NamespacedOptions, ResolvedClientOptions } from '../core/options.ts'

export interface ProducerOptions extends NamespacedOptions {
  /** Producer group. Default `DEFAULT_PRODUCER`. */
  readonly group?: string | undefined
  /** Time one send may take, retries and waiting for a new leader included. Default 10,000. */
  readonly sendTimeoutMs?: number | undefined
  /** Time one attempt may take before it counts as undecided. Default 3,000. */
  readonly attemptTimeoutMs?: number | undefined
  /** Attempts after the first one that failed at a broker. Waiting for a leader does not count. Default 2. */
  readonly retries?: number | undefined
  /**
   * Whether a message whose answer was lost is sent again. Default true, as in RocketMQ: nothing is lost, and the message
   * may be stored twice. False: such a send ends with `CLIENT_UNDECIDED`.
   */
  readonly retryUndecided?: boolean | undefined
  /** Bodies over this size are compressed. Default 4,096; `Infinity`: never. */
  readonly compressOverBytes?: number | undefined
  /** Default `zlib`, which every consumer understands. */
  readonly compression?: CompressionType | undefined
  /** 0–9, default 5. */
  readonly compressionLevel?: number | undefined
  /** Largest body, before compression. Default 4 MiB, which is the broker's own limit. */
  readonly maxBodyBytes?: number | undefined
  /** Sends that may be in flight; one more is refused with `CLIENT_OVERLOADED`: see `whenRoom`. Default 100,000. */
  readonly maxInFlight?: number | undefined
  /** Bytes of bodies that may be in flight, likewise; a larger one goes while nothing else does. Default 256 MiB. */
  readonly maxInFlightBytes?: number | undefined
  /** Whether sending to a topic that does not exist creates it, if the broker allows. Default true. */
  readonly autoCreateTopic?: boolean | undefined
  /** Queues of a topic made so. Default 4. */
  readonly autoCreateQueues?: number | undefined
  /**
   * What is sent to one destination in one turn of the event loop leaves as one request, which costs far less; a message
   * that is alone leaves by itself, and none waits for others. Messages with a delay, compressed ones, those of retry topics,
   * and those with properties that ask the broker for more than storing leave by themselves. Messages go to one queue
   * together, or, where they are many and may go to any, to up to four; whether those of a queue were stored is known of all or
   * of none. False: every message is a request.
   */
  readonly batch?: BatchOptions | false | undefined
  /** Whether sends are told to RocketMQ's message trace, the topic RMQ_SYS_TRACE_TOPIC. Default false. */
  readonly trace?: boolean | undefined
}

export interface BatchOptions {
  /** Default 256. */
  readonly maxMessages?: number | undefined
  /** Default 128 KiB. */
  readonly maxBytes?: number | undefined
  /** How long a message waits for company. Default 0: until the end of this turn of the event loop. */
  readonly lingerMs?: number | undefined
}

/** A part of the table of every producer. */
export const producerKeys = {
  ...namespacedKeys,
  group: true,
  sendTimeoutMs: true,
  attemptTimeoutMs: true,
  retries: true,
  retryUndecided: true,
  compressOverBytes: true,
  compression: true,
  compressionLevel: true,
  maxBodyBytes: true,
  maxInFlight: true,
  maxInFlightBytes: true,
  autoCreateTopic: true,
  autoCreateQueues: true,
  batch: true,
  trace: true,
} as const satisfies Record<keyof ProducerOptions, true>

const keys = knownKeys<ProducerOptions>(producerKeys)
const batchKeys = knownKeys<BatchOptions>({ maxMessages: true, maxBytes: true, lingerMs: true })

export type ResolvedProducerOptions = ResolvedClientOptions &
  Given<Omit<ProducerOptions, keyof NamespacedOptions | 'batch'>> & {
    readonly batch: Given<BatchOptions> | undefined
  }

const defaultCompression: CompressionType = 'zlib'

const producerDefaults = {
  group: 'DEFAULT_PRODUCER',
  sendTimeoutMs: 10_000,
  attemptTimeoutMs: 3_000,
  retries: 2,
  retryUndecided: true,
  compressOverBytes: 4_096,
  compression: defaultCompression,
  compressionLevel: 5,
  maxBodyBytes: 4 * 1024 * 1024,
  maxInFlight: 100_000,
  maxInFlightBytes: 256 * 1024 * 1024,
  autoCreateTopic: true,
  autoCreateQueues: 4,
  trace: false,
} as const

const batchDefaults = { maxMessages: 256, maxBytes: 128 * 1024, lingerMs: 0 } as const

/** Errors: `CLIENT_OPTION`. */
export function resolveProducerOptions(options: ProducerOptions): ResolvedProducerOptions {
  checkKeys(options, 'a producer', keys)
  const { batch, ...rest } = options
  if (batch !== undefined && batch !== false) checkKeys(batch, 'batch', batchKeys)
  const resolved = {
    ...producerDefaults,
    ...given(rest),
    ...resolveClientOptions(options),
    batch: batch === false ? undefined : { ...batchDefaults, ...given(batch ?? {}) },
  }
  checkRanges(resolved)
  if (resolved.batch !== undefined) checkRanges(resolved.batch)
  const group = resolved.namespace.wrap(resolved.group)
  checkGroupName(group)
  checkOneOf('compression', resolved.compression, compressionTypes)
  if (!isCompressionSupported(resolved.compression)) {
    const lacks = `the package ${resolved.compression === 'lz4' ? 'lz4-napi' : '@bokuweb/zstd-wasm'} cannot be loaded`
    throw clientErrors.create('CLIENT_OPTION', `compression: ${resolved.compression}: ${lacks}`)
  }
  return { ...resolved, group }
}
