/**
 * The supported broker properties. Keys shared with RocketMQ keep its names, units and defaults, except that
 * flushDiskType defaults to SYNC_FLUSH.
 */
import { boolean, integer, oneOf, optional, string } from '../../lib/options.ts'
import { accessOptions } from './options-access.ts'
import { durability } from './options-durability.ts'
import { defaultRaftConfig } from '../../raft/protocol/config.ts'
import { amqpOptions } from './options-amqp.ts'
import { discoveryOptions } from './options-discovery.ts'
import { grpcOptions, remotingProxyOptions } from './options-grpc.ts'
import { limitOptions } from './options-limits.ts'
import { mqttOptions } from './options-mqtt.ts'
import { messageOptions } from './options-messages.ts'
import { metricsOptions } from '../../net/metrics/options.ts'
import { slaveOptions } from './options-slaves.ts'
import { clientPortOptions } from '../../net/tls/options.ts'
import { timedOptions } from './options-timed.ts'
import {
  address,
  addresses,
  advertisedHost,
  dialAddresses,
  host,
  hours,
  name,
  NODE_ID,
  peerAddresses,
  port,
} from './options-values.ts'

const KiB = 1024
const MiB = 1024 * KiB
const GiB = 1024 * MiB
const raft = defaultRaftConfig

const identity = {
  brokerClusterName: name({
    default: 'DefaultCluster',
    scope: 'group',
    doc: 'Cluster name shown in routes and admin tools.',
  }),
  brokerName: optional(
    name({ default: '', scope: 'group', doc: 'Name of the broker group as seen by producers and consumers.' }),
    'the host name',
  ),
  brokerId: integer({
    default: 0,
    min: -1,
    doc: '0 for a master, and a positive number for a slave. In a Raft group the leader registers as 0, and a follower as the number in its node id plus 1.',
  }),
  brokerRole: oneOf(['ASYNC_MASTER', 'SYNC_MASTER', 'SLAVE'], {
    default: 'ASYNC_MASTER',
    doc: 'Role in a master/slave deployment. A master is never replaced automatically, a SLAVE replicates its master, and a SYNC_MASTER waits for its slaves before acknowledging. Ignored with enableDLegerCommitLog.',
  }),
} as const

const network = {
  listenPort: port({ default: 10_911, doc: 'Port for client connections.' }),
  vipChannel: boolean({
    default: true,
    doc: 'Also accepts clients on listenPort − 2, if that port is free. The RocketMQ dashboard and old Java clients use it as the VIP channel.',
  }),
  bindAddress: optional(
    host({ default: '', doc: 'Address to listen on for clients and peers.' }),
    '`0.0.0.0`, or `::` if brokerIP1 or the address of this node in dLegerPeers is IPv6',
  ),
  brokerIP1: optional(
    advertisedHost({
      default: '',
      doc: 'Host advertised to clients. Message ids contain its IP address, so a host name must resolve at start-up.',
    }),
    'bindAddress if it is a specific address, otherwise the first address of this machine',
  ),
  raftAdvertisedPort: optional(
    port({ default: 1, doc: 'Port advertised to clients, if it differs from listenPort (NAT, proxies).' }),
    'listenPort',
  ),
  stableAddress: optional(
    address({
      default: { host: '127.0.0.1', port: 1 },
      scope: 'group',
      doc: 'Address of a load balancer in front of all nodes of the Raft group. Routes show it to stock clients as the master, so they need no route refresh after a failover (docs/operations/failover.md).',
    }),
  ),
  healthCheckPort: optional(
    port({ default: 1, doc: 'Port on bindAddress for the HTTP checks of a load balancer: `/health` and `/leader`.' }),
  ),
  namesrvAddr: optional(
    addresses({ default: [], doc: 'Name servers to register with, such as `a:9876;b:9876`.' }),
    'the `NAMESRV_ADDR` environment variable',
  ),
  ...discoveryOptions,
  serverChannelMaxIdleTimeSeconds: integer({
    default: 120,
    min: 1,
    max: 86_400,
    doc: 'Idle time after which a client connection is closed.',
  }),
  channelExpiredTimeout: integer({
    default: 120_000,
    min: 1000,
    doc: 'Milliseconds without a heartbeat after which a client is unregistered.',
  }),
  registerNameServerPeriod: integer({
    default: 30_000,
    min: 10_000,
    max: 60_000,
    doc: 'Interval in milliseconds between periodic name server registrations.',
  }),
  registerBrokerTimeoutMills: integer({
    default: 24_000,
    min: 100,
    doc: 'Timeout for a name server registration.',
  }),
} as const

const group = {
  enableDLegerCommitLog: boolean({
    default: false,
    scope: 'group',
    doc: 'Runs the node as a member of the Raft group in dLegerPeers. Otherwise it is a master or slave (see brokerRole).',
  }),
  dLegerGroup: optional(
    name({ default: '', scope: 'group', doc: 'Name of the Raft group. Peers with a different name are rejected.' }),
    'brokerName',
  ),
  dLegerPeers: optional(
    peerAddresses({
      default: [],
      scope: 'group',
      doc: 'Initial members of a new group, with their peer addresses.',
    }),
  ),
  dLegerSelfId: optional(
    string({ default: '', pattern: NODE_ID, allowed: 'an id such as n0', doc: 'The id of this node in dLegerPeers.' }),
    'the only member with the host name or an address of this machine',
  ),
  preferredLeaderId: optional(
    string({
      default: '',
      pattern: /^n\d{1,9}(;n\d{1,9})*;?$/,
      allowed: 'semicolon-separated ids such as n0;n1',
      doc: 'Preferred leaders, in order. Leadership is transferred to the first one that is caught up.',
    }),
  ),
  raftBalanceLeaders: boolean({
    default: false,
    isLive: true,
    doc: 'Transfers leadership to a member whose host has at least two leaders fewer. Set it in all groups that share hosts.',
  }),
  raftListen: optional(
    address({
      default: { host: '0.0.0.0', port: 1 },
      doc: 'Address to listen on for peers, if it differs from dLegerPeers.',
    }),
    'bindAddress and the port in dLegerPeers',
  ),
  raftPeerAddresses: dialAddresses({
    default: [],
    defaultDoc: 'as in dLegerPeers',
    doc: 'Addresses this node uses to connect to peers, if they differ from dLegerPeers, such as `n1=127.0.0.1:7001;…`.',
  }),
  raftHeartbeatMs: integer({
    default: raft.heartbeatMs,
    min: 10,
    doc: 'Interval between heartbeats from an idle leader.',
  }),
  raftElectionTimeoutMinMs: integer({
    default: raft.electionTimeoutMinMs,
    min: 20,
    doc: 'Lower bound of the randomized election timeout. A follower starts an election after this long without contact from a leader.',
  }),
  raftElectionTimeoutMaxMs: integer({
    default: raft.electionTimeoutMaxMs,
    min: 20,
    doc: 'Upper bound of the randomized election timeout.',
  }),
  raftSpareDelayMs: integer({
    default: raft.spareDelayMs,
    min: 0,
    max: 100,
    doc: 'With sync flush, how long a busy leader batches entries for voters outside the fastest majority. 0 sends to all voters immediately.',
  }),
} as const

const store = {
  storePathRootDir: optional(string({ default: '', doc: 'Data directory of this node.' }), '`~/store`'),
  storePathCommitLog: optional(
    string({ default: '', pattern: /^[^,]+$/, allowed: 'a single directory', doc: 'Directory of the CommitLog.' }),
    '`commitlog` under storePathRootDir',
  ),
  mappedFileSizeCommitLog: integer({
    default: GiB,
    min: 64 * KiB,
    max: 4 * GiB,
    doc: 'Size of a CommitLog segment in bytes. It may differ between nodes, because followers use the segment boundaries of the leader.',
  }),
  deleteWhen: hours({
    default: [4],
    isLive: true,
    doc: 'Hours of the day, in local time, at which expired segments are deleted.',
  }),
  fileReservedTime: integer({
    default: 72,
    min: 0,
    max: 876_000,
    isLive: true,
    doc: 'Hours to retain a segment after its last write.',
  }),
  diskMaxUsedSpaceRatio: integer({
    default: 75,
    min: 10,
    max: 95,
    isLive: true,
    doc: 'Disk usage percentage above which expired segments are deleted without waiting for deleteWhen.',
  }),
  diskSpaceCleanForciblyRatio: integer({
    default: 85,
    min: 30,
    max: 99,
    isLive: true,
    doc: 'Disk usage percentage above which unexpired segments are also deleted (see cleanFileForciblyEnable). A full disk on one node does not trigger this if a quorum can write without it.',
  }),
  cleanFileForciblyEnable: boolean({
    default: true,
    isLive: true,
    doc: 'Allows deleting unexpired segments when disk usage exceeds diskSpaceCleanForciblyRatio.',
  }),
  tailCacheBytes: integer({
    // Covers one client's in-flight bytes. With less, entries are evicted before they are applied and must be reread.
    default: 8 * MiB,
    min: 64 * KiB,
    doc: 'Bytes at the end of the CommitLog cached in memory for followers and caught-up consumers.',
  }),
} as const

export const brokerOptionTable = {
  ...identity,
  ...network,
  ...group,
  ...slaveOptions,
  ...clientPortOptions,
  'tls.enable': boolean({
    default: false,
    doc: 'Uses TLS for outbound connections to name servers and peers. Implied by tls.server.mode=enforcing.',
  }),
  configBlackList: string({
    default: '',
    doc: 'Semicolon-separated keys that UPDATE_BROKER_CONFIG must not change.',
  }),
  ...durability,
  ...store,
  ...messageOptions,
  ...timedOptions,
  ...limitOptions,
  ...metricsOptions,
  enableProxy: boolean({
    default: false,
    doc: 'Serves RocketMQ 5 gRPC clients on grpcServerPort, for every topic of the cluster. Also set by `--enable-proxy`.',
  }),
  ...grpcOptions,
  remotingListenPort: optional(
    port({ default: 1, doc: 'With enableProxy, a port for remoting clients that use this node as their proxy.' }),
    'not set; 8080 with `--enable-proxy`, if that port is free',
  ),
  ...remotingProxyOptions,
  ...mqttOptions,
  ...amqpOptions,
  ...accessOptions,
} as const
