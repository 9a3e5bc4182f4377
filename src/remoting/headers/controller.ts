/** Headers for RocketMQ's auto-switch HA controller. */
import { flag, int32, integer, name, optional, required } from '../../net/shape.ts'
import { defineHeader, type HeaderOf } from '../header.ts'

/** CONTROLLER_ALTER_SYNC_STATE_SET. */
export const AlterSyncStateSetRequestHeader = defineHeader({
  brokerName: optional(name),
  masterBrokerId: optional(integer),
  masterEpoch: optional(int32),
  invokeTime: optional(integer),
})
export type AlterSyncStateSetRequestHeader = HeaderOf<typeof AlterSyncStateSetRequestHeader.fields>

export const AlterSyncStateSetResponseHeader = defineHeader({
  newSyncStateSetEpoch: optional(int32),
})
export type AlterSyncStateSetResponseHeader = HeaderOf<typeof AlterSyncStateSetResponseHeader.fields>

/** CONTROLLER_ELECT_MASTER. */
export const ElectMasterRequestHeader = defineHeader({
  clusterName: required(name),
  brokerName: required(name),
  brokerId: required(integer),
  designateElect: required(flag),
  invokeTime: optional(integer),
})
export type ElectMasterRequestHeader = HeaderOf<typeof ElectMasterRequestHeader.fields>

export const ElectMasterResponseHeader = defineHeader({
  masterBrokerId: optional(integer),
  masterAddress: optional(name),
  masterEpoch: optional(int32),
  syncStateSetEpoch: optional(int32),
})
export type ElectMasterResponseHeader = HeaderOf<typeof ElectMasterResponseHeader.fields>

/** CONTROLLER_REGISTER_BROKER. */
export const RegisterBrokerToControllerRequestHeader = defineHeader({
  clusterName: optional(name),
  brokerName: optional(name),
  brokerId: optional(integer),
  brokerAddress: optional(name),
  invokeTime: optional(integer),
})
export type RegisterBrokerToControllerRequestHeader = HeaderOf<typeof RegisterBrokerToControllerRequestHeader.fields>

export const RegisterBrokerToControllerResponseHeader = defineHeader({
  clusterName: optional(name),
  brokerName: optional(name),
  masterBrokerId: optional(integer),
  masterAddress: optional(name),
  masterEpoch: optional(int32),
  syncStateSetEpoch: optional(int32),
})
export type RegisterBrokerToControllerResponseHeader = HeaderOf<typeof RegisterBrokerToControllerResponseHeader.fields>

/** CONTROLLER_GET_REPLICA_INFO. */
export const GetReplicaInfoRequestHeader = defineHeader({
  brokerName: optional(name),
})
export type GetReplicaInfoRequestHeader = HeaderOf<typeof GetReplicaInfoRequestHeader.fields>

export const GetReplicaInfoResponseHeader = defineHeader({
  masterBrokerId: optional(integer),
  masterAddress: optional(name),
  masterEpoch: optional(int32),
})
export type GetReplicaInfoResponseHeader = HeaderOf<typeof GetReplicaInfoResponseHeader.fields>

/** CONTROLLER_GET_METADATA_INFO. */
export const GetMetaDataResponseHeader = defineHeader({
  group: optional(name),
  controllerLeaderId: optional(name),
  controllerLeaderAddress: optional(name),
  isLeader: optional(flag),
  peers: optional(name),
})
export type GetMetaDataResponseHeader = HeaderOf<typeof GetMetaDataResponseHeader.fields>

/** NOTIFY_BROKER_ROLE_CHANGED. */
export const NotifyBrokerRoleChangedRequestHeader = defineHeader({
  masterAddress: optional(name),
  masterEpoch: optional(int32),
  syncStateSetEpoch: optional(int32),
  masterBrokerId: optional(integer),
})
export type NotifyBrokerRoleChangedRequestHeader = HeaderOf<typeof NotifyBrokerRoleChangedRequestHeader.fields>

/** CLEAN_BROKER_DATA. */
export const CleanControllerBrokerDataRequestHeader = defineHeader({
  clusterName: optional(name),
  brokerName: required(name),
  brokerControllerIdsToClean: optional(name),
  isCleanLivingBroker: optional(flag),
  invokeTime: optional(integer),
})
export type CleanControllerBrokerDataRequestHeader = HeaderOf<typeof CleanControllerBrokerDataRequestHeader.fields>

/** CONTROLLER_GET_NEXT_BROKER_ID. */
export const GetNextBrokerIdRequestHeader = defineHeader({
  clusterName: optional(name),
  brokerName: optional(name),
})
export type GetNextBrokerIdRequestHeader = HeaderOf<typeof GetNextBrokerIdRequestHeader.fields>

export const GetNextBrokerIdResponseHeader = defineHeader({
  clusterName: optional(name),
  brokerName: optional(name),
  nextBrokerId: optional(integer),
})
export type GetNextBrokerIdResponseHeader = HeaderOf<typeof GetNextBrokerIdResponseHeader.fields>

/** CONTROLLER_APPLY_BROKER_ID. */
export const ApplyBrokerIdRequestHeader = defineHeader({
  clusterName: optional(name),
  brokerName: optional(name),
  appliedBrokerId: optional(integer),
  registerCheckCode: optional(name),
})
export type ApplyBrokerIdRequestHeader = HeaderOf<typeof ApplyBrokerIdRequestHeader.fields>

export const ApplyBrokerIdResponseHeader = defineHeader({
  clusterName: optional(name),
  brokerName: optional(name),
})
export type ApplyBrokerIdResponseHeader = HeaderOf<typeof ApplyBrokerIdResponseHeader.fields>
