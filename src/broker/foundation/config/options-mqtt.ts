/** Options of the MQTT gateway and of the state that it keeps in a broker group. */
import { option } from '../../../lib/options.ts'
import { boolean, integer, port } from '../../../lib/value-types.ts'

const MiB = 1024 * 1024

/** The options that a gateway reads, in a broker node or a proxy. */
export const mqttGatewayOptions = {
  enableMqtt: option(boolean, {
    default: false,
    doc: 'Serves MQTT 3.1.1 and 5 clients on mqttPort, over TCP, TLS and WebSocket.',
  }),
  mqttPort: option(port, { default: 1_883, doc: 'Port for MQTT clients.' }),
  mqttMaxConnections: option(integer(1), {
    default: 50_000,
    doc: 'Maximum number of MQTT connections to this node. At most 5/8 of the open file limit is used.',
  }),
  mqttMaxInflight: option(integer(1, 16_384), {
    default: 256,
    doc: 'Unacknowledged QoS 1 and 2 messages per subscriber. A lower Receive Maximum of the client takes precedence.',
  }),
  mqttMaxBufferBytes: option(integer(MiB), {
    default: 64 * MiB,
    doc: 'Memory for MQTT packets that are not stored yet, topic aliases and the output of clients that have stopped reading. Above it, the heaviest connections are closed.',
  }),
  mqttNodeTimeoutMs: option(integer(3_000), {
    default: 6_000,
    doc: "The wills of a silent node's MQTT clients are published after this long. A node that reaches no leader for twice as long disconnects its clients.",
  }),
} as const

export const mqttOptions = {
  ...mqttGatewayOptions,
  mqttMaxSessionBytes: option(integer(1_024), {
    default: 192 * MiB,
    doc: 'Memory for all MQTT sessions with their subscriptions and wills, about 1 KiB each. maxStateBytes also applies.',
  }),
  mqttMaxRetainedBytes: option(integer(0), {
    default: 448 * MiB,
    scope: 'replicated',
    isLive: true,
    doc: 'Memory for all retained MQTT messages, each about 100 bytes more than its topic, client id and payload. It is not part of maxStateBytes.',
  }),
  mqttMaxSessionExpirySeconds: option(integer(1, 2 ** 32 - 1), {
    default: 7 * 86_400,
    scope: 'replicated',
    isLive: true,
    doc: 'Longest time for which the session of a disconnected MQTT client is kept. While it is not set, only a lack of room ends one (docs/client/mqtt.md#fleets). 4294967295 means forever.',
  }),
} as const
