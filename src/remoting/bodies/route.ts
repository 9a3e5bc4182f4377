/** Route and cluster information served by name servers. */
import {
  defineBody,
  flag,
  integer,
  integerMapOf,
  listOf,
  mapOf,
  objectOf,
  type Of,
  optional,
  required,
  text,
  withDefault,
} from '../../net/shape.ts'
import { TopicQueueMappingInfo } from './topic.ts'

const QueueData = objectOf({
  brokerName: required(text),
  perm: withDefault(integer, 6),
  readQueueNums: withDefault(integer, 0),
  topicSysFlag: withDefault(integer, 0),
  writeQueueNums: withDefault(integer, 0),
})
export type QueueData = Of<typeof QueueData>

/**
 * `brokerAddrs` by broker id. 0 is the group's stable address if it has one, and otherwise the leader. A request with
 * the field `raftmqNodeAddrs=true` always gets the leader as 0, and the stable address in `raftmqStableAddr`.
 */
const BrokerData = objectOf({
  brokerAddrs: withDefault(integerMapOf(text), new Map()),
  brokerName: required(text),
  cluster: withDefault(text, ''),
  enableActingMaster: withDefault(flag, false),
  /**
   * By advertised address, where other nodes may reach a node if they cannot reach it there, as with published
   * container ports.
   */
  raftmqDirectAddrs: optional(mapOf(listOf(text))),
  /** By advertised address, the `raftHostId` of the nodes that have one. */
  raftmqHostIds: optional(mapOf(text)),
  raftmqStableAddr: optional(text),
  zoneName: optional(text),
})
export type BrokerData = Of<typeof BrokerData>

/** Response body of GET_ROUTEINFO_BY_TOPIC; request body of REGISTER_TOPIC_IN_NAMESRV. */
export const TopicRouteData = defineBody({
  brokerDatas: withDefault(listOf(BrokerData), []),
  filterServerTable: withDefault(mapOf(listOf(text)), new Map()),
  orderTopicConf: optional(text),
  queueDatas: withDefault(listOf(QueueData), []),
  /**
   * With `raftmqNodeAddrs`, while a group of the topic is down: the write queues among which keys are divided, in the
   * form of `orderTopicConf`.
   */
  raftmqKeyQueues: optional(text),
  topicQueueMappingByBroker: optional(mapOf(TopicQueueMappingInfo)),
})
export type TopicRouteData = Of<typeof TopicRouteData>

/** Response body of GET_BROKER_CLUSTER_INFO. */
export const ClusterInfo = defineBody({
  brokerAddrTable: withDefault(mapOf(BrokerData), new Map()),
  clusterAddrTable: withDefault(mapOf(listOf(text)), new Map()),
})
export type ClusterInfo = Of<typeof ClusterInfo>

/** Response body of all requests that list topics, such as GET_ALL_TOPIC_LIST_FROM_NAMESERVER. */
export const TopicList = defineBody({ brokerAddr: optional(text), topicList: withDefault(listOf(text), []) })
export type TopicList = Of<typeof TopicList>

const BrokerMemberGroup = objectOf({
  brokerAddrs: withDefault(integerMapOf(text), new Map()),
  brokerName: required(text),
  cluster: withDefault(text, ''),
})

/** Response body of GET_BROKER_MEMBER_GROUP. */
export const GetBrokerMemberGroupResponseBody = defineBody({ brokerMemberGroup: optional(BrokerMemberGroup) })
