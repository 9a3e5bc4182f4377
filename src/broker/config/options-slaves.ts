/** Options for RocketMQ's master/slave deployment without DLedger or a controller (`docs/concepts/durability.md`). */
import { boolean, integer, optional } from '../../lib/options.ts'
import { address, advertisedHost } from './options-values.ts'

const MiB = 1024 * 1024

export const slaveOptions = {
  haListenPort: integer({
    default: 0,
    max: 65_535,
    defaultDoc: '0, meaning listenPort + 1',
    doc: 'Port for replication between a master and its slaves. Ignored with enableDLegerCommitLog.',
  }),
  brokerIP2: optional(
    advertisedHost({ default: '', doc: 'Host advertised for replication between a master and its slaves.' }),
    'brokerIP1',
  ),
  haMasterAddress: optional(
    address({
      default: { host: '127.0.0.1', port: 1 },
      doc: 'On a SLAVE, the replication address of its master. Overrides the `haServerAddr` returned by the name server.',
    }),
  ),
  haHousekeepingInterval: integer({
    default: 20_000,
    min: 1000,
    doc: 'On a SYNC_MASTER, milliseconds without a response after which a slave counts as disconnected.',
  }),
  haMaxGapNotInSync: integer({
    default: 256 * MiB,
    min: 1,
    doc: 'On a SYNC_MASTER, the lag in bytes at which a slave is out of sync and sends stop waiting for it.',
  }),
  inSyncReplicas: integer({
    default: 1,
    min: 1,
    max: 15,
    doc: 'On a SYNC_MASTER, the number of replicas, including the master, that must store a send. 1 is treated as 2, because a SYNC_MASTER always waits for a slave.',
  }),
  slaveTimeout: integer({
    default: 3000,
    min: 1,
    doc: 'On a SYNC_MASTER, milliseconds a send waits for slaves before returning FLUSH_SLAVE_TIMEOUT. Capped by proposalTimeoutMs.',
  }),
  slaveReadEnable: boolean({
    default: false,
    isLive: true,
    doc: 'Allows redirecting stock consumers to a follower or slave; the RaftMQ client always pulls from the leader. The subscription group selects the node with `brokerId`, or `whichBrokerWhenConsumeSlowly` for lagging consumers. A slave serves pulls regardless of this option.',
  }),
  accessMessageInMemoryMaxRatio: integer({
    default: 40,
    min: 1,
    max: 100,
    doc: 'With slaveReadEnable, a consumer counts as lagging when its backlog exceeds this percentage of physical memory.',
  }),
} as const
