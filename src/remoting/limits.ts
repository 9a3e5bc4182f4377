/** Per-connection limits. Servers and clients can override each one. */
export interface ConnectionLimits {
  /** Maximum incoming frame size, including the length prefix (RocketMQ com.rocketmq.remoting.frameMaxLength). */
  readonly frameBytesMax: number
  /** Reading pauses at this many incoming requests in flight, including long-polling pulls. */
  readonly requestsInFlightMax: number
  /** Reading pauses at this total size of incoming requests in flight. */
  readonly requestBytesInFlightMax: number
  /** Reading pauses at this total size of one-way requests still being processed. */
  readonly onewayBytesHeldMax: number
  /** Maximum outgoing requests awaiting a response; further ones are rejected. */
  readonly invocationsMax: number
  /** Reading pauses above this many unsent bytes. */
  readonly outgoingBytesSoftMax: number
  /** Outgoing requests are rejected above this many unsent bytes. */
  readonly outgoingBytesRequestMax: number
  /** The connection is closed above this many unsent bytes. */
  readonly outgoingBytesHardMax: number
  /** The connection is closed if unsent bytes exceed the soft limit for this long. */
  readonly slowReaderMs: number
  /** The connection is closed after this long without traffic (RocketMQ serverChannelMaxIdleTimeSeconds). */
  readonly idleMs: number
}

export const defaultConnectionLimits: ConnectionLimits = {
  frameBytesMax: 16_777_216,
  requestsInFlightMax: 65_536,
  requestBytesInFlightMax: 33_554_432,
  onewayBytesHeldMax: 262_144,
  invocationsMax: 65_536,
  outgoingBytesSoftMax: 4_194_304,
  outgoingBytesRequestMax: 33_554_432,
  outgoingBytesHardMax: 67_108_864,
  slowReaderMs: 30_000,
  idleMs: 120_000,
}

/** Timeout granularity: timeouts may fire this much late. */
export const SWEEP_MS = 100

/** The body of PROBE_PATH and of its response. It does not fit into one packet, even a jumbo frame. */
export const PATH_PROBE_BODY: Buffer = Buffer.alloc(12 * 1024)
