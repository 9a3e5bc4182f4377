/** What a name server is told of a node (103, RocketMQ BrokerOuterAPI.registerBroker). */
import { crc32 } from 'node:zlib'
import { RequestCode } from '../remoting/codes.ts'
import type { Request } from '../remoting/connection.ts'
import type { BrokerOptions } from '../broker/config/options.ts'
import { formatAddress } from '../broker/config/options-values.ts'
import type { TopicConfig } from '../broker/metadata/topics.ts'

export interface RegisteredSelf {
  readonly clusterName: string
  readonly brokerName: string
  /** Advertised to clients, `host:port`. */
  readonly address: string
  /** Advertised to peers, `host:port`. */
  readonly haAddress: string
  /** The brokerId of this node while it does not lead, from 1. */
  readonly followerId: number
  readonly isSlave: boolean
  /** What its group allows, 4 to read and 2 to write (`brokerPermission`): it may change while the node runs. */
  readonly permission: number
}

export interface Registered {
  readonly brokerId: number
  /** Its topics are to be taken while nobody leads the group: RouteInfoManager's prime slave. */
  readonly standsIn: boolean
  readonly topics: Readonly<Record<string, TopicConfig>>
  /** `topics` are all of them, not only those that changed. */
  readonly isComplete: boolean
  /** Tells the logs of two groups with one name apart; null until the group has formed. */
  readonly logId: string | null
  /** Clients are authenticated or authorized: name servers then demand admin credentials, too. Undefined: not known yet. */
  readonly controlsAccess: boolean | undefined
  /** RocketMQ DataVersion. */
  readonly version: { readonly stateVersion: number; readonly timestamp: number; readonly counter: number }
}

export function selfOf(options: BrokerOptions): RegisteredSelf {
  const { role, brokerIP1, brokerIP2, haListenPort, peerListen } = options
  return {
    clusterName: options.brokerClusterName,
    brokerName: options.brokerName,
    address: formatAddress(options.advertised),
    haAddress: formatAddress(
      role === undefined ? { host: brokerIP1, port: peerListen.port } : { host: brokerIP2, port: haListenPort },
    ),
    followerId: followerId(options),
    isSlave: role === 'slave',
    get permission() {
      return options.brokerPermission
    },
  }
}

export function registerRequest(self: RegisteredSelf, registered: Registered): Request {
  const { brokerId, standsIn, topics, version } = registered
  const body = Buffer.from(
    JSON.stringify({
      filterServerList: [],
      topicConfigSerializeWrapper: {
        topicConfigTable: topics,
        dataVersion: version,
        topicQueueMappingInfoMap: {},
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
    // What counts is that it is named; true would take from producers what they may write to.
    ...(standsIn ? { enableActingMaster: false } : {}),
    compressed: false,
    // RocketMQ UtilAll.crc32 clears the sign.
    bodyCrc32: crc32(body) & 0x7fffffff,
    raftmqLogId: registered.logId ?? undefined,
    raftmqComplete: registered.isComplete,
    raftmqControlsAccess: registered.controlsAccess,
  }
  return { code: RequestCode.REGISTER_BROKER, header, body }
}

/** Of a slave its brokerId; RocketMQ's DLedgerRoleChangeHandler gives a follower the number in its id, plus one. */
function followerId({ role, brokerId, nodeId }: BrokerOptions): number {
  return role === 'slave' ? brokerId : Number.parseInt(nodeId.replaceAll(/\D/g, ''), 10) + 1
}
