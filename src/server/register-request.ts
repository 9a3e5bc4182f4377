/** Builds REGISTER_BROKER requests (RocketMQ BrokerOuterAPI.registerBroker). */
import { crc32 } from 'node:zlib'
import { STATIC_SCOPE } from '../message/topic-name.ts'
import { RequestCode } from '../remoting/codes.ts'
import type { Request } from '../remoting/route.ts'
import type { BrokerOptions } from '../broker/foundation/config/options.ts'
import { formatAddress } from '../broker/foundation/config/options-values.ts'
import type { TopicConfig } from '../broker/foundation/metadata/topics.ts'
import type { OtherQueues, QueueMapping } from '../broker/foundation/metadata/queue-locations.ts'

export interface RegisteredSelf {
  readonly clusterName: string
  readonly brokerName: string
  /** Advertised to clients, `host:port`. May change at run time. */
  readonly address: string
  /** Set if `address` has another port. */
  readonly listenPort?: number | undefined
  /** See the option `raftHostId`. */
  readonly hostId?: string | undefined
  /** The group's load balancer, `host:port`. */
  readonly stableAddress?: string | undefined
  /** Advertised to peers, `host:port`. */
  readonly haAddress: string
  /** The brokerId of this node while it is not the leader, starting at 1. */
  readonly followerId: number
  readonly isSlave: boolean
  /** `brokerPermission`: 4 for read, 2 for write. May change at run time. */
  readonly permission: number
}

export interface Registration {
  readonly brokerId: number
  /** Name servers use this node's topics while the group has no master (the prime slave in RouteInfoManager). */
  readonly isPrimeSlave: boolean
  readonly topics: Readonly<Record<string, TopicConfig>>
  /** For those of `topics` that are static. */
  readonly mappings?: readonly QueueMapping[]
  /** Replaces what this group has registered before. Absent if that is still valid. */
  readonly otherQueues?: OtherQueues | undefined
  /** True if `topics` is the full set rather than an incremental update. */
  readonly isComplete: boolean
  /** Set if `topics` is one page of the full set. */
  readonly page?: 'first' | 'middle' | 'last' | undefined
  /** Distinguishes two groups with the same name. Null until the group has bootstrapped. */
  readonly logId: string | null
  /**
   * Whether access control is enabled, in which case name servers also require admin credentials. Undefined if not yet
   * known.
   */
  readonly controlsAccess: boolean | undefined
  /** RocketMQ DataVersion. */
  readonly version: { readonly stateVersion: number; readonly timestamp: number; readonly counter: number }
}

/**
 * The name of a dummy static topic that marks a partial registration. With deleteTopicWithBrokerRegistration, a stock
 * name server deletes the topics that a registration omits, unless the registration has a static topic mapping
 * (RouteInfoManager.registerBroker). The name is not a valid topic name, so no route contains it.
 */
const PARTIAL = '@partial'

export function selfOf(options: BrokerOptions): RegisteredSelf {
  const { role, brokerIP2, haListenPort, peerListen } = options
  return {
    clusterName: options.brokerClusterName,
    brokerName: options.brokerName,
    get address() {
      return formatAddress(options.advertised)
    },
    get listenPort() {
      return options.listenPort === options.advertised.port ? undefined : options.listenPort
    },
    hostId: options.raftHostId,
    stableAddress: options.stableAddress && formatAddress(options.stableAddress),
    haAddress: formatAddress({ host: brokerIP2, port: role === undefined ? peerListen.port : haListenPort }),
    followerId: followerId(options),
    isSlave: role === 'slave',
    get permission() {
      return options.brokerPermission
    },
  }
}

export function registerRequest(self: RegisteredSelf, registration: Registration): Request {
  const { brokerId, isPrimeSlave, topics, version } = registration
  const isPartial = !registration.isComplete && (brokerId === 0 || isPrimeSlave)
  const mappings = (registration.mappings ?? []).map(({ topic, epoch, queueIds }) => {
    const currIdMap = Object.fromEntries(queueIds.map((queueId) => [queueId, queueId]))
    const totalQueues = topics[topic]?.readQueueNums
    return [topic, { topic, scope: STATIC_SCOPE, bname: self.brokerName, epoch, totalQueues, currIdMap }] as const
  })
  const body = Buffer.from(
    JSON.stringify({
      filterServerList: [],
      raftmqOtherQueues: registration.otherQueues,
      topicConfigSerializeWrapper: {
        topicConfigTable: topics,
        dataVersion: version,
        topicQueueMappingInfoMap: {
          ...Object.fromEntries(mappings),
          ...(isPartial ? { [PARTIAL]: { bname: self.brokerName } } : {}),
        },
        topicQueueMappingDetailMap: {},
        mappingDataVersion: version,
      },
    }),
  )
  const header = {
    brokerName: self.brokerName,
    brokerAddr: self.address,
    clusterName: self.clusterName,
    haServerAddr: self.haAddress,
    brokerId,
    // Only the presence of the field matters. `true` would remove the write permission from the routes.
    ...(isPrimeSlave ? { enableActingMaster: false } : {}),
    compressed: false,
    // RocketMQ UtilAll.crc32 clears the sign bit.
    bodyCrc32: crc32(body) & 0x7fffffff,
    raftmqLogId: registration.logId ?? undefined,
    ...(self.stableAddress === undefined
      ? {}
      : { raftmqStableAddr: self.stableAddress, raftmqFollowerId: self.followerId }),
    raftmqListenPort: self.listenPort,
    raftmqHostId: self.hostId,
    raftmqComplete: registration.isComplete,
    raftmqPage: registration.page,
    raftmqControlsAccess: registration.controlsAccess,
  }
  return { code: RequestCode.REGISTER_BROKER, header, body }
}

/**
 * A slave uses its brokerId. A follower uses the number in its node id plus one (RocketMQ DLedgerRoleChangeHandler).
 */
function followerId({ role, brokerId, nodeId }: BrokerOptions): number {
  return role === 'slave' ? brokerId : Number.parseInt(nodeId.replaceAll(/\D/g, ''), 10) + 1
}
