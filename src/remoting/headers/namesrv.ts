/** Headers for name server requests. */
import { flag, int32, integer, name, optional, required } from '../../net/shape.ts'
import { defineHeader, type HeaderOf } from '../header.ts'

/** PUT_KV_CONFIG. */
export const PutKvConfigRequestHeader = defineHeader({
  namespace: required(name),
  key: required(name),
  value: required(name),
})

/** GET_KV_CONFIG and DELETE_KV_CONFIG. */
export const KvConfigRequestHeader = defineHeader({
  namespace: required(name),
  key: required(name),
})

/** REGISTER_BROKER. */
export const RegisterBrokerRequestHeader = defineHeader({
  brokerName: required(name),
  brokerAddr: required(name),
  clusterName: required(name),
  haServerAddr: optional(name),
  brokerId: required(integer),
  heartbeatTimeoutMillis: optional(integer),
  enableActingMaster: optional(flag),
  compressed: optional(flag),
  bodyCrc32: optional(int32),
  /** The id of the group's log. This and the following fields are RaftMQ extensions that stock name servers ignore. */
  raftmqLogId: optional(name),
  /** The body names all topics, not only those that changed. */
  raftmqComplete: optional(flag),
  /** `first`, `middle` or `last`: the body is one page of all topics. */
  raftmqPage: optional(name),
  /** The broker authenticates or authorizes clients, and handles VERIFY_ADMIN. */
  raftmqControlsAccess: optional(flag),
  /** The address of the group's load balancer. */
  raftmqStableAddr: optional(name),
  /** With `raftmqStableAddr`: the id under which the node is listed even while it is the leader. */
  raftmqFollowerId: optional(integer),
  /** The port on which the node listens, if `brokerAddr` has another. */
  raftmqListenPort: optional(integer),
  /** See the option `raftHostId`. */
  raftmqHostId: optional(name),
})
export type RegisterBrokerRequestHeader = HeaderOf<typeof RegisterBrokerRequestHeader.fields>

export const RegisterBrokerResponseHeader = defineHeader({
  haServerAddr: optional(name),
  masterAddr: optional(name),
  /** The master's `raftmqDirectAddrs`, separated by semicolons. */
  raftmqDirectAddrs: optional(name),
  /** The name server verified the node identity. */
  raftmqIdentified: optional(flag),
  /** Echoes the request's `raftmqStableAddr`, so that the broker can detect a name server that ignores it. */
  raftmqStableAddr: optional(name),
})

/** UNREGISTER_BROKER. */
export const UnregisterBrokerRequestHeader = defineHeader({
  brokerName: required(name),
  brokerAddr: required(name),
  clusterName: required(name),
  brokerId: required(integer),
})

/** GET_ROUTEINFO_BY_TOPIC. */
export const GetRouteInfoRequestHeader = defineHeader({
  topic: required(name),
  acceptStandardJsonOnly: optional(flag),
})

/** WIPE_WRITE_PERM_OF_BROKER and ADD_WRITE_PERM_OF_BROKER. */
export const WritePermOfBrokerRequestHeader = defineHeader({
  brokerName: required(name),
})

export const WipeWritePermOfBrokerResponseHeader = defineHeader({
  wipeTopicCount: required(int32),
})

export const AddWritePermOfBrokerResponseHeader = defineHeader({
  addTopicCount: required(int32),
})

/** DELETE_TOPIC_IN_NAMESRV. */
export const DeleteTopicFromNamesrvRequestHeader = defineHeader({
  topic: required(name),
  clusterName: optional(name),
})

/** REGISTER_TOPIC_IN_NAMESRV. */
export const RegisterTopicRequestHeader = defineHeader({
  topic: required(name),
})

/** GET_KVLIST_BY_NAMESPACE. */
export const GetKvListByNamespaceRequestHeader = defineHeader({
  namespace: required(name),
})

/** GET_TOPICS_BY_CLUSTER. */
export const GetTopicsByClusterRequestHeader = defineHeader({
  cluster: required(name),
})

/** QUERY_DATA_VERSION. */
export const QueryDataVersionRequestHeader = defineHeader({
  brokerName: required(name),
  brokerAddr: required(name),
  clusterName: required(name),
  brokerId: required(integer),
})

/** GET_BROKER_MEMBER_GROUP. */
export const GetBrokerMemberGroupRequestHeader = defineHeader({
  clusterName: required(name),
  brokerName: required(name),
})

/** BROKER_HEARTBEAT. `heartbeatTimeoutMills` is RocketMQ's spelling. */
export const BrokerHeartbeatRequestHeader = defineHeader({
  clusterName: required(name),
  brokerAddr: required(name),
  brokerName: required(name),
  brokerId: optional(integer),
  epoch: optional(int32),
  maxOffset: optional(integer),
  confirmOffset: optional(integer),
  heartbeatTimeoutMills: optional(integer),
  electionPriority: optional(int32),
})
