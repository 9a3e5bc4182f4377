/**
 * Options of the gRPC gateway, in a broker node or a proxy. The names are those of RocketMQ's ProxyConfig where it has
 * one.
 */
import { option, optional } from '../../../lib/options.ts'
import { boolean, integer, port, stringList } from '../../../lib/value-types.ts'
import { accessAddress, address, addresses } from './options-values.ts'

const MiB = 1024 * 1024

const utcOffsets = stringList('UTC offsets separated by commas, such as +00:00,+08:00', (offset) =>
  /^[+-](?:0\d|1[0-4]):[0-5]\d$/.test(offset),
)

export const grpcOptions = {
  grpcServerPort: option(port, { default: 8_081, doc: 'Port for RocketMQ 5 gRPC clients.' }),
  grpcEndpoints: option(addresses, {
    default: [],
    defaultDoc: 'none',
    doc: 'IPv4 addresses of all gRPC ports of the cluster, which clients learn from their routes.',
  }),
  grpcStableAddress: optional(address, {
    doc: 'Address of a load balancer in front of the gRPC ports. Routes send every gRPC client to it.',
  }),
  grpcMessageTypeCheck: option(boolean, {
    default: true,
    doc: "Rejects gRPC messages that do not match the message.type of their topic, which is NORMAL unless set. RocketMQ's proxy calls this enableTopicMessageTypeCheck.",
  }),
  grpcMaxInboundMessageSize: optional(integer(65_536, 2 ** 31 - 1), {
    defaultDoc: '4 × maxMessageSize, at least 4 MiB',
    unit: 'bytes',
    doc: 'Maximum size of a SendMessage request in bytes.',
  }),
  grpcMaxBufferBytes: option(integer(MiB), {
    default: 64 * MiB,
    doc: 'Memory for open gRPC calls, beyond 40 KiB for each connection. Above it, calls fail with RESOURCE_EXHAUSTED.',
  }),
  grpcSignatureWindowSeconds: option(integer(0), {
    default: 300,
    doc: "How far the signed time of a gRPC call (x-mq-date-time) may be from this server's clock. 0 accepts any time.",
  }),
  grpcClientUtcOffsets: option(utcOffsets, {
    default: [],
    defaultDoc: 'all time zones',
    doc: 'The time zones of gRPC clients. A signature must be fresh in one of them. By default, the zones of each user are learned (docs/client/grpc.md).',
  }),
  grpcClientConsumerMinLongPollingTimeoutMillis: option(integer(0, 60_000), {
    default: 5_000,
    doc: 'Shortest long poll of ReceiveMessage. A call with an earlier deadline is rejected.',
  }),
  grpcClientConsumerMaxLongPollingTimeoutMillis: option(integer(0, 600_000), {
    default: 20_000,
    doc: 'Longest long poll of a gRPC consumer.',
  }),
  minInvisibleTimeMillsForRecv: option(integer(1), {
    default: 10_000,
    doc: 'Shortest invisible duration that ReceiveMessage accepts.',
  }),
  defaultInvisibleTimeMills: option(integer(4_000, 43_200_000), {
    default: 60_000,
    doc: 'Invisible duration of the messages of gRPC push consumers, which is renewed while they are processed. After a crash, they wait for up to this time.',
  }),
  renewMaxTimeMillis: option(integer(0), {
    default: 10_800_000,
    doc: 'How long a message of a gRPC push consumer is renewed at most.',
  }),
  maxDelayTimeMills: option(integer(1), {
    default: 86_400_000,
    doc: 'Longest delay of a message sent through gRPC. timerMaxDelaySec also applies.',
  }),
} as const

/** Options of the proxy's port for remoting clients, apart from its number. */
export const remotingProxyOptions = {
  remotingAccessAddr: optional(accessAddress, {
    defaultDoc: 'the address that the client connected to',
    doc: "The address in the routes of the proxy's remoting clients, such as a load balancer. Its port defaults to remotingListenPort.",
  }),
  enableRemotingLocalProxyGrpc: option(boolean, {
    default: true,
    doc: 'Also serves gRPC clients on remotingListenPort.',
  }),
} as const
