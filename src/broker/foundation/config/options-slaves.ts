/** Options for RocketMQ's master/slave deployment without DLedger or a controller (`docs/concepts/durability.md`). */
import { option, optional } from '../../../lib/options.ts'
import { boolean, integer } from '../../../lib/value-types.ts'
import { address, advertisedHost } from './options-values.ts'

const MiB = 1024 * 1024

export const slaveOptions = {
  haListenPort: option(integer(0, 65_535), {
    default: 0,
    defaultDoc: '0, meaning listenPort + 1',
    doc: 'Port for replication between a master and its slaves. Ignored with enableDLegerCommitLog.',
  }),
  brokerIP2: optional(advertisedHost, {
    defaultDoc: 'brokerIP1',
    doc: 'Host advertised for replication between a master and its slaves. Brokers and proxies also try it if they cannot reach brokerIP1.',
  }),
  haMasterAddress: optional(address, {
    doc: 'On a SLAVE, the replication address of its master. Overrides the one from the name server.',
  }),
  haHousekeepingInterval: option(integer(1000), {
    default: 20_000,
    isLive: true,
    unit: 'ms',
    doc: 'On a SYNC_MASTER, milliseconds without a response after which a slave counts as disconnected.',
  }),
  haMaxGapNotInSync: option(integer(1), {
    default: 256 * MiB,
    isLive: true,
    unit: 'bytes',
    doc: 'On a SYNC_MASTER, the lag in bytes at which a slave is out of sync and sends stop waiting for it.',
  }),
  inSyncReplicas: option(integer(1, 15), {
    default: 1,
    doc: 'On a SYNC_MASTER, the number of replicas, including the master, that must store a send. 1 is treated as 2.',
  }),
  slaveTimeout: option(integer(1), {
    default: 3000,
    isLive: true,
    unit: 'ms',
    doc: 'On a SYNC_MASTER, milliseconds a send waits for slaves before returning FLUSH_SLAVE_TIMEOUT. Capped by proposalTimeoutMs.',
  }),
  slaveReadEnable: option(boolean, {
    default: false,
    isLive: true,
    doc: 'Allows redirecting stock consumers to a follower or slave. The subscription group selects the node with `brokerId`, or `whichBrokerWhenConsumeSlowly` for lagging consumers.',
  }),
  accessMessageInMemoryMaxRatio: option(integer(1, 100), {
    default: 40,
    doc: 'With slaveReadEnable, a consumer counts as lagging when its backlog exceeds this percentage of physical memory.',
  }),
} as const
