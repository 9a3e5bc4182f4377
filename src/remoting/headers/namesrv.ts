/** Headers for name server requests. */
import { boolean, defineHeader, type HeaderOf, int, long, string } from '../header.ts'

/** PUT_KV_CONFIG. */
export const PutKvConfigRequestHeader = defineHeader({
  namespace: string.required(),
  key: string.required(),
  value: string.required(),
})
export type PutKvConfigRequestHeader = HeaderOf<typeof PutKvConfigRequestHeader.fields>

/** GET_KV_CONFIG and DELETE_KV_CONFIG. */
export const KvConfigRequestHeader = defineHeader({
  namespace: string.required(),
  key: string.required(),
})
export type KvConfigRequestHeader = HeaderOf<typeof KvConfigRequestHeader.fields>

export const GetKvConfigResponseHeader = defineHeader({
  value: string.optional(),
})
export type GetKvConfigResponseHeader = HeaderOf<typeof GetKvConfigResponseHeader.fields>

/** REGISTER_BROKER. */
export const RegisterBrokerRequestHeader = defineHeader({
  brokerName: string.required(),
  brokerAddr: string.required(),
  clusterName: string.required(),
  haServerAddr: string.optional(),
  brokerId: long.required(),
  heartbeatTimeoutMillis: long.optional(),
  enableActingMaster: boolean.optional(),
  compressed: boolean.optional(),
  bodyCrc32: int.optional(),
  /** The id of the group's log. This and the following fields are RaftMQ extensions that stock name servers ignore. */
  raftmqLogId: string.optional(),
  /** The body names all topics, not only those that changed. */
  raftmqComplete: boolean.optional(),
  /** `first`, `middle` or `last`: the body is one page of all topics. */
  raftmqPage: string.optional(),
  /** The broker authenticates or authorizes clients, and handles VERIFY_ADMIN. */
  raftmqControlsAccess: boolean.optional(),
  /** The address of the group's load balancer. */
  raftmqStableAddr: string.optional(),
  /** With `raftmqStableAddr`: the id under which the node is listed even while it is the leader. */
  raftmqFollowerId: long.optional(),
})
export type RegisterBrokerRequestHeader = HeaderOf<typeof RegisterBrokerRequestHeader.fields>

export const RegisterBrokerResponseHeader = defineHeader({
  haServerAddr: string.optional(),
  masterAddr: string.optional(),
  /** The name server verified the node identity. */
  raftmqIdentified: boolean.optional(),
  /** Confirms the request's field. */
  raftmqStableAddr: string.optional(),
})
export type RegisterBrokerResponseHeader = HeaderOf<typeof RegisterBrokerResponseHeader.fields>

/** UNREGISTER_BROKER. */
export const UnregisterBrokerRequestHeader = defineHeader({
  brokerName: string.required(),
  brokerAddr: string.required(),
  clusterName: string.required(),
  brokerId: long.required(),
})
export type UnregisterBrokerRequestHeader = HeaderOf<typeof UnregisterBrokerRequestHeader.fields>

/** GET_ROUTEINFO_BY_TOPIC. */
export const GetRouteInfoRequestHeader = defineHeader({
  topic: string.required(),
  acceptStandardJsonOnly: boolean.optional(),
})
export type GetRouteInfoRequestHeader = HeaderOf<typeof GetRouteInfoRequestHeader.fields>

/** WIPE_WRITE_PERM_OF_BROKER and ADD_WRITE_PERM_OF_BROKER. */
export const WritePermOfBrokerRequestHeader = defineHeader({
  brokerName: string.required(),
})
export type WritePermOfBrokerRequestHeader = HeaderOf<typeof WritePermOfBrokerRequestHeader.fields>

export const WipeWritePermOfBrokerResponseHeader = defineHeader({
  wipeTopicCount: int.required(),
})
export type WipeWritePermOfBrokerResponseHeader = HeaderOf<typeof WipeWritePermOfBrokerResponseHeader.fields>

export const AddWritePermOfBrokerResponseHeader = defineHeader({
  addTopicCount: int.required(),
})
export type AddWritePermOfBrokerResponseHeader = HeaderOf<typeof AddWritePermOfBrokerResponseHeader.fields>

/** DELETE_TOPIC_IN_NAMESRV. */
export const DeleteTopicFromNamesrvRequestHeader = defineHeader({
  topic: string.required(),
  clusterName: string.optional(),
})
export type DeleteTopicFromNamesrvRequestHeader = HeaderOf<typeof DeleteTopicFromNamesrvRequestHeader.fields>

/** REGISTER_TOPIC_IN_NAMESRV. */
export const RegisterTopicRequestHeader = defineHeader({
  topic: string.required(),
})
export type RegisterTopicRequestHeader = HeaderOf<typeof RegisterTopicRequestHeader.fields>

/** GET_KVLIST_BY_NAMESPACE. */
export const GetKvListByNamespaceRequestHeader = defineHeader({
  namespace: string.required(),
})
export type GetKvListByNamespaceRequestHeader = HeaderOf<typeof GetKvListByNamespaceRequestHeader.fields>

/** GET_TOPICS_BY_CLUSTER. */
export const GetTopicsByClusterRequestHeader = defineHeader({
  cluster: string.required(),
})
export type GetTopicsByClusterRequestHeader = HeaderOf<typeof GetTopicsByClusterRequestHeader.fields>

/** QUERY_DATA_VERSION. */
export const QueryDataVersionRequestHeader = defineHeader({
  brokerName: string.required(),
  brokerAddr: string.required(),
  clusterName: string.required(),
  brokerId: long.required(),
})
export type QueryDataVersionRequestHeader = HeaderOf<typeof QueryDataVersionRequestHeader.fields>

export const QueryDataVersionResponseHeader = defineHeader({
  changed: boolean.required(),
})
export type QueryDataVersionResponseHeader = HeaderOf<typeof QueryDataVersionResponseHeader.fields>

/** GET_BROKER_MEMBER_GROUP. */
export const GetBrokerMemberGroupRequestHeader = defineHeader({
  clusterName: string.required(),
  brokerName: string.required(),
})
export type GetBrokerMemberGroupRequestHeader = HeaderOf<typeof GetBrokerMemberGroupRequestHeader.fields>

/** BROKER_HEARTBEAT. `heartbeatTimeoutMills` is RocketMQ's spelling. */
export const BrokerHeartbeatRequestHeader = defineHeader({
  clusterName: string.required(),
  brokerAddr: string.required(),
  brokerName: string.required(),
  brokerId: long.optional(),
  epoch: int.optional(),
  maxOffset: long.optional(),
  confirmOffset: long.optional(),
  heartbeatTimeoutMills: long.optional(),
  electionPriority: int.optional(),
})
export type BrokerHeartbeatRequestHeader = HeaderOf<typeof BrokerHeartbeatRequestHeader.fields>
