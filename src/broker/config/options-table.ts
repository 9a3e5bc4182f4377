/**
 * The broker properties that are honoured. Keys that RocketMQ has are RocketMQ's, in its units and with its defaults,
 * but for the flush: where nothing is said, it is sync.
 */
import { boolean, integer, oneOf, optional, string } from '../../lib/options.ts'
import { accessOptions } from './options-access.ts'
import { durability } from './options-durability.ts'
import { defaultRaftConfig } from '../../raft/protocol/config.ts'
import { messageOptions } from './options-messages.ts'
import { metricsOptions } from './options-metrics.ts'
import { slaveOptions } from './options-slaves.ts'
import { tlsOptions } from '../../net/tls/options.ts'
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
  peerPlaces,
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
    doc: 'The cluster that routes and tools show.',
  }),
  brokerName: optional(
    name({ default: '', scope: 'group', doc: 'The name of the broker group, as producers and consumers see it.' }),
    'the host name',
  ),
  brokerId: integer({
    default: 0,
    min: -1,
    doc: 'Of a master 0, of a slave its number. In a group a node registers as 0 while it leads and as 1 + the number in its id while it follows.',
  }),
  brokerRole: oneOf(['ASYNC_MASTER', 'SYNC_MASTER', 'SLAVE'], {
    default: 'ASYNC_MASTER',
    doc: 'Not asked with enableDLegerCommitLog. A master leads alone, and a slave holds what its master has; a SYNC_MASTER waits for its slaves.',
  }),
} as const

const network = {
  listenPort: port({ default: 10_911, doc: 'Where clients connect.' }),
  vipChannel: boolean({
    default: true,
    doc: 'Clients are taken at listenPort − 2, too, if it is free: the RocketMQ dashboard and old Java clients connect there (their VIP channel).',
  }),
  bindAddress: optional(
    host({ default: '', doc: 'The address to listen on, for clients and for peers.' }),
    '`0.0.0.0`; `::` with an IPv6 address as brokerIP1, or for this node in dLegerPeers',
  ),
  brokerIP1: optional(
    advertisedHost({
      default: '',
      doc: 'The host advertised to clients. Message ids carry its address, so a name must resolve at start-up.',
    }),
    'bindAddress if that is a specific address, else the first address of this machine',
  ),
  raftAdvertisedPort: optional(
    port({ default: 1, doc: 'The port that clients are told, where it differs from listenPort (NAT, proxies).' }),
    'listenPort',
  ),
  namesrvAddr: optional(
    addresses({ default: [], doc: 'The name servers to register with: `a:9876;b:9876`.' }),
    '`NAMESRV_ADDR` of the environment',
  ),
  serverChannelMaxIdleTimeSeconds: integer({
    default: 120,
    min: 1,
    max: 86_400,
    doc: 'A connection without traffic for so long is closed.',
  }),
  channelExpiredTimeout: integer({
    default: 120_000,
    min: 1000,
    doc: 'A client without a heartbeat for so many milliseconds is forgotten.',
  }),
  registerNameServerPeriod: integer({
    default: 30_000,
    min: 10_000,
    max: 60_000,
    doc: 'How often, in milliseconds, the node registers with its name servers even if nothing changed.',
  }),
  registerBrokerTimeoutMills: integer({
    default: 24_000,
    min: 100,
    doc: 'How long a name server may take to answer a registration.',
  }),
} as const

const group = {
  enableDLegerCommitLog: boolean({
    default: false,
    scope: 'group',
    doc: 'The node is a member of the group in dLegerPeers. Otherwise it is a master or a slave (brokerRole).',
  }),
  dLegerGroup: optional(
    name({ default: '', scope: 'group', doc: 'The name of the Raft group, which peers compare.' }),
    'brokerName',
  ),
  dLegerPeers: optional(
    peerPlaces({
      default: [],
      scope: 'group',
      doc: 'The members a new group begins with, and where peers reach them.',
    }),
  ),
  dLegerSelfId: optional(
    string({ default: '', pattern: NODE_ID, allowed: 'an id such as n0', doc: 'Which of the members this node is.' }),
  ),
  preferredLeaderId: optional(
    string({
      default: '',
      pattern: /^n\d{1,9}(;n\d{1,9})*;?$/,
      allowed: 'ids such as n0 with ";" between them',
      doc: 'Members that should lead while they can. The first in the list that is caught up is handed leadership.',
    }),
  ),
  raftListen: optional(
    address({ default: { host: '0.0.0.0', port: 1 }, doc: 'Where peers connect, where it differs from dLegerPeers.' }),
    'bindAddress and the port in dLegerPeers',
  ),
  raftPeerAddresses: dialAddresses({
    default: [],
    defaultDoc: 'as in dLegerPeers',
    doc: 'Where this node dials a peer, where that differs: `n1=127.0.0.1:7001;…`.',
  }),
  raftHeartbeatMs: integer({
    default: raft.heartbeatMs,
    min: 10,
    doc: 'How often a leader that has nothing to say speaks.',
  }),
  raftElectionTimeoutMinMs: integer({
    default: raft.electionTimeoutMinMs,
    min: 20,
    doc: 'A follower that heard no leader for a time drawn between this and the next asks for an election.',
  }),
  raftElectionTimeoutMaxMs: integer({
    default: raft.electionTimeoutMaxMs,
    min: 20,
    doc: 'The upper end of that time.',
  }),
  raftMaxAppendBytes: integer({
    default: raft.maxAppendBytes,
    min: 4 * KiB,
    max: 16 * MiB,
    doc: 'Bytes of one message to a follower, about; one entry always goes.',
  }),
  raftSpareDelayMs: integer({
    default: raft.spareDelayMs,
    min: 0,
    max: 100,
    doc: 'Sync flush: about how long a busy leader gathers entries for a voter that the quickest majority does without. 0: all get each at once.',
  }),
  raftMaxInflightMessages: integer({
    default: raft.maxInflightMessages,
    min: 1,
    max: 65_536,
    doc: 'Messages on the way to one follower and not yet answered.',
  }),
  raftMaxInflightBytes: integer({
    default: raft.maxInflightBytes,
    min: 4 * KiB,
    doc: 'The same in bytes; not below raftMaxAppendBytes.',
  }),
  raftMaxUncommittedBytes: integer({
    default: raft.maxUncommittedBytes,
    min: MiB,
    doc: 'Bytes of entries that a leader holds and that are not committed; above it sends are answered busy.',
  }),
} as const

const store = {
  storePathRootDir: optional(string({ default: '', doc: 'The folder of all data of this node.' }), '`~/store`'),
  storePathCommitLog: optional(
    string({ default: '', pattern: /^[^,]+$/, allowed: 'one folder', doc: 'The folder of the CommitLog.' }),
    '`commitlog` under storePathRootDir',
  ),
  mappedFileSizeCommitLog: integer({
    default: GiB,
    min: 64 * KiB,
    max: 4 * GiB,
    doc: 'Bytes of a segment of the CommitLog. Nodes may differ: followers roll where the leader rolled.',
  }),
  deleteWhen: hours({
    default: [4],
    isLive: true,
    doc: 'At which hours of the day old segments are dropped, local time.',
  }),
  fileReservedTime: integer({
    default: 72,
    min: 0,
    max: 876_000,
    isLive: true,
    doc: 'Hours a segment is kept after its last write.',
  }),
  diskMaxUsedSpaceRatio: integer({
    default: 75,
    min: 10,
    max: 95,
    isLive: true,
    doc: 'Percent of the disk in use from which old segments are dropped at any hour.',
  }),
  diskSpaceCleanForciblyRatio: integer({
    default: 85,
    min: 30,
    max: 99,
    isLive: true,
    doc: 'Percent of the disk in use from which segments are dropped whatever their age (cleanFileForciblyEnable). One full disk is not enough where the group can write without it.',
  }),
  cleanFileForciblyEnable: boolean({
    default: true,
    isLive: true,
    doc: 'Whether a full disk may drop segments that are not old yet.',
  }),
  tailCacheBytes: integer({
    // What one client may have on its way: of a smaller one, entries are gone before they are applied, and read again.
    default: 8 * MiB,
    min: 64 * KiB,
    doc: 'Recent bytes of the CommitLog kept in memory for peers and for consumers that keep up.',
  }),
} as const

export const brokerOptionTable = {
  ...identity,
  ...network,
  ...group,
  ...slaveOptions,
  ...tlsOptions,
  'tls.enable': boolean({
    default: false,
    doc: 'Whether this node, too, speaks TLS to name servers and to the nodes of its group. With tls.server.mode=enforcing it always does.',
  }),
  configBlackList: string({
    default: '',
    doc: 'Keys that UPDATE_BROKER_CONFIG must not change, separated by ";".',
  }),
  ...durability,
  ...store,
  ...messageOptions,
  ...timedOptions,
  ...metricsOptions,
  ...accessOptions,
} as const
