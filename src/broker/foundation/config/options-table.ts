/**
 * The supported broker properties. Keys shared with RocketMQ keep its names, units and defaults, except that
 * flushDiskType defaults to SYNC_FLUSH.
 */
import { host } from '../../../lib/hosts.ts'
import { option, optional } from '../../../lib/options.ts'
import { boolean, integer, matching, oneOf, port, string, type TextType } from '../../../lib/value-types.ts'
import { accessOptions } from './options-access.ts'
import { durability } from './options-durability.ts'
import { defaultRaftConfig } from '../../../raft/protocol/config.ts'
import { amqpOptions } from './options-amqp.ts'
import { discoveryOptions } from './options-discovery.ts'
import { grpcOptions, remotingProxyOptions } from './options-grpc.ts'
import { limitOptions } from './options-limits.ts'
import { mqttOptions } from './options-mqtt.ts'
import { messageOptions } from './options-messages.ts'
import { metricsOptions } from '../../../net/metrics/options.ts'
import { slaveOptions } from './options-slaves.ts'
import { networks, trustedNetworksOption } from '../../../net/protected-mode.ts'
import { clientPortOptions } from '../../../net/tls/options.ts'
import { liteOptions } from './options-lite.ts'
import { timedOptions } from './options-timed.ts'
import {
  address,
  addresses,
  advertisedHost,
  dialAddresses,
  hours,
  name,
  NODE_ID,
  peerAddresses,
} from './options-values.ts'
import { tierOptions } from './options-tier.ts'
import { DEFAULT_CLUSTER_NAME } from '../../../domain/rocketmq-constants.ts'

const KiB = 1024
const MiB = 1024 * KiB
const GiB = 1024 * MiB
const raft = defaultRaftConfig

const identity = {
  brokerClusterName: option(name, {
    default: DEFAULT_CLUSTER_NAME,
    scope: 'group',
    doc: 'Name of the cluster.',
  }),
  brokerName: optional(name, {
    defaultDoc: 'the host name',
    scope: 'group',
    doc: 'Name of the broker group.',
  }),
  brokerId: option(integer(-1), {
    default: 0,
    doc: '0 for a master, and a positive number for a slave. A Raft group assigns the ids itself.',
  }),
  brokerRole: option(oneOf(['ASYNC_MASTER', 'SYNC_MASTER', 'SLAVE']), {
    default: 'ASYNC_MASTER',
    doc: 'Role in a master/slave deployment: ASYNC_MASTER, SYNC_MASTER, which waits for its slaves, or SLAVE. Ignored with enableDLegerCommitLog.',
  }),
} as const

const network = {
  listenPort: option(port, { default: 10_911, doc: 'Port for client connections.' }),
  vipChannel: option(boolean, {
    default: true,
    doc: 'Also accepts clients on listenPort − 2, if that port is free. The RocketMQ dashboard and old Java clients use it.',
  }),
  bindAddress: optional(host, {
    defaultDoc: '`0.0.0.0`, or `::` if brokerIP1 or the address of this node in dLegerPeers is IPv6',
    doc: 'Address to listen on for clients and peers.',
  }),
  brokerIP1: optional(advertisedHost, {
    defaultDoc: 'bindAddress if it is a specific address, otherwise the first address of this machine',
    doc: 'Host advertised to clients. A name must resolve at start-up.',
  }),
  raftAdvertisedPort: optional(port, {
    defaultDoc: 'listenPort',
    doc: 'Port advertised to clients, if it differs from listenPort (NAT, proxies).',
  }),
  stableAddress: optional(address, {
    scope: 'group',
    doc: 'Address of a load balancer in front of all nodes of the Raft group. Routes show it to stock clients as the master (docs/operations/failover.md).',
  }),
  healthCheckPort: optional(port, {
    doc: 'Port on bindAddress for the HTTP checks of a load balancer: `/health` and `/leader`.',
  }),
  namesrvAddr: optional(addresses, {
    defaultDoc: 'the `NAMESRV_ADDR` environment variable',
    isLive: true,
    doc: 'Name servers to register with. Only a super user can change them.',
  }),
  ...discoveryOptions,
  serverChannelMaxIdleTimeSeconds: option(integer(1, 86_400), {
    default: 120,
    doc: 'Idle time after which a client connection is closed.',
  }),
  channelExpiredTimeout: option(integer(1000), {
    default: 120_000,
    unit: 'ms',
    doc: 'Milliseconds without a heartbeat after which a client is unregistered.',
  }),
  registerNameServerPeriod: option(integer(10_000, 60_000), {
    default: 30_000,
    unit: 'ms',
    doc: 'Milliseconds between name server registrations.',
  }),
  registerBrokerTimeoutMills: option(integer(100), { default: 24_000, doc: 'Timeout for a name server registration.' }),
} as const

const group = {
  enableDLegerCommitLog: option(boolean, {
    default: false,
    scope: 'group',
    doc: 'Runs the node as a member of the Raft group in dLegerPeers.',
  }),
  dLegerGroup: optional(name, {
    defaultDoc: 'brokerName',
    scope: 'group',
    doc: 'Name of the Raft group. Peers with a different name are rejected.',
  }),
  dLegerPeers: optional(peerAddresses, {
    scope: 'group',
    doc: 'Initial members of a new group, with their peer addresses.',
  }),
  dLegerSelfId: optional(matching(NODE_ID, 'an id such as n0'), {
    defaultDoc: 'the only member with the host name or an address of this machine',
    doc: 'The id of this node in dLegerPeers.',
  }),
  preferredLeaderId: optional(matching(/^n\d{1,9}(;n\d{1,9})*;?$/, 'semicolon-separated ids such as n0;n1'), {
    doc: 'Leadership is transferred to the first of these nodes that is caught up.',
  }),
  raftBalanceLeaders: optional(boolean, {
    defaultDoc: 'true in a cluster of several groups, unless preferredLeaderId is set',
    isLive: true,
    doc: 'Transfers leadership so that groups that share hosts spread their leaders evenly.',
  }),
  raftHostId: optional(matching(/^[\w.:-]{1,253}$/, 'a name of at most 253 letters, digits and _.:-'), {
    defaultDoc: 'brokerIP1',
    doc: 'Names the host for raftBalanceLeaders, if the nodes on it have different addresses, as containers do.',
  }),
  raftListen: optional(address, {
    defaultDoc: 'bindAddress and the port in dLegerPeers',
    doc: 'Address to listen on for peers, if it differs from dLegerPeers.',
  }),
  raftPeerAddresses: option(dialAddresses, {
    default: [],
    defaultDoc: 'as in dLegerPeers',
    doc: 'Addresses at which this node reaches its peers, if they differ from dLegerPeers.',
  }),
  raftHeartbeatMs: option(integer(10), {
    default: raft.heartbeatMs,
    doc: 'Interval between heartbeats from an idle leader.',
  }),
  raftElectionTimeoutMinMs: option(integer(20), {
    default: raft.electionTimeoutMinMs,
    doc: 'Lower bound of the randomized time without a leader after which a follower starts an election.',
  }),
  raftElectionTimeoutMaxMs: option(integer(20), {
    default: raft.electionTimeoutMaxMs,
    doc: 'Upper bound of the randomized election timeout.',
  }),
  raftSpareDelayMs: option(integer(0, 100), {
    default: raft.spareDelayMs,
    doc: 'With sync flush, how long a busy leader batches entries for voters outside the fastest majority. 0 sends to all voters immediately.',
  }),
} as const

const forcedCleaning: TextType<boolean | 'consumed'> = {
  allowed: 'consumed, true or false',
  fromText: (text) => (text.toLowerCase() === 'consumed' ? 'consumed' : boolean.fromText(text)),
  toText: String,
}

const store = {
  storePathRootDir: optional(string, { defaultDoc: '`~/store`', doc: 'Data directory of this node.' }),
  storePathCommitLog: optional(matching(/^[^,]+$/, 'a single directory'), {
    defaultDoc: '`commitlog` under storePathRootDir',
    doc: 'Directory of the CommitLog.',
  }),
  mappedFileSizeCommitLog: option(integer(64 * KiB, 4 * GiB), {
    default: GiB,
    unit: 'bytes',
    doc: 'Size of a CommitLog segment in bytes. Followers use the segment boundaries of the leader.',
  }),
  deleteWhen: option(hours, {
    default: [4],
    scope: 'replicated',
    isLive: true,
    doc: 'Hours of the day, in local time, at which expired segments are deleted.',
  }),
  fileReservedTime: option(integer(0, 876_000), {
    default: 72,
    scope: 'replicated',
    isLive: true,
    unit: 'hours',
    doc: 'Hours to retain a segment after its last write. A value that you set, even 72, deletes unconsumed messages too. The value `default` keeps them (docs/concepts/deletion.md#ages).',
  }),
  diskMaxUsedSpaceRatio: option(integer(10, 95), {
    default: 75,
    scope: 'replicated',
    isLive: true,
    doc: 'Disk usage percentage above which expired segments are deleted without waiting for deleteWhen.',
  }),
  diskSpaceCleanForciblyRatio: option(integer(30, 99), {
    default: 85,
    scope: 'replicated',
    isLive: true,
    doc: 'Disk usage percentage above which unexpired segments are also deleted (see cleanFileForciblyEnable), and readers that are away give up what exceeds the share of their topic.',
  }),
  cleanFileForciblyEnable: option(forcedCleaning, {
    default: 'consumed',
    scope: 'replicated',
    isLive: true,
    doc: 'Which unexpired segments are deleted above diskSpaceCleanForciblyRatio. `consumed`: those that every reader has consumed. `true`: the oldest, consumed or not, as in RocketMQ. `false`: none.',
  }),
  diskSpaceWarningLevelRatio: option(integer(35, 99), {
    default: 90,
    scope: 'replicated',
    isLive: true,
    doc: 'With cleanFileForciblyEnable=true, the disk usage percentage above which sends are rejected, until it is back at diskSpaceCleanForciblyRatio.',
  }),
  tailCacheBytes: option(integer(64 * KiB), {
    // Covers one client's in-flight bytes. With less, entries are evicted before they are applied and must be reread.
    default: 8 * MiB,
    doc: 'Bytes at the end of the CommitLog cached in memory for followers and caught-up consumers.',
  }),
} as const

const transport = {
  ...clientPortOptions,
  trustedNetworks: optional(networks, {
    defaultDoc: '`private`; `loopback` without authentication if no option names a host',
    doc: trustedNetworksOption.doc,
  }),
  'tls.enable': option(boolean, {
    default: false,
    doc: 'Uses TLS for outbound connections to name servers and peers. Implied by tls.server.mode=enforcing.',
  }),
  configBlackList: option(string, {
    default: '',
    doc: 'Semicolon-separated keys that UPDATE_BROKER_CONFIG must not change.',
  }),
} as const

const proxy = {
  ioThreads: optional(integer(0, 64), {
    defaultDoc: 'half of the usable cores, up to 4 and one for each 512 MiB of memory; 0 on two cores',
    doc: 'The threads that serve client connections: TLS, signatures, decoding and responses. With 0, the main thread does.',
  }),
  enableProxy: option(boolean, {
    default: false,
    doc: 'Serves RocketMQ 5 gRPC clients on grpcServerPort, for every topic of the cluster. Also set by `--enable-proxy`.',
  }),
  ...grpcOptions,
  remotingListenPort: optional(port, {
    defaultDoc: 'not set; 8080 with `--enable-proxy`, if that port is free',
    doc: 'With enableProxy, a port for remoting clients that use this node as their proxy.',
  }),
  ...remotingProxyOptions,
} as const

export const brokerOptionTable = {
  ...identity,
  ...network,
  ...group,
  ...slaveOptions,
  ...transport,
  ...durability,
  ...store,
  ...messageOptions,
  ...timedOptions,
  ...liteOptions,
  ...tierOptions,
  ...limitOptions,
  ...metricsOptions,
  ...proxy,
  ...mqttOptions,
  ...amqpOptions,
  ...accessOptions,
} as const

/** The same options by subject, in the order in which the console shows them. */
export const brokerOptionSubjects = {
  durability,
  storage: { ...store, ...tierOptions },
  messages: { ...messageOptions, ...liteOptions },
  timers: timedOptions,
  limits: limitOptions,
  security: { ...accessOptions, ...transport },
  network: { ...identity, ...network },
  raft: group,
  slaves: slaveOptions,
  proxy,
  mqtt: mqttOptions,
  amqp: amqpOptions,
  metrics: metricsOptions,
} as const
