/** Headers for RocketMQ's auto-switch HA controller. */
import { boolean, defineHeader, type HeaderOf, int, long, string } from '../header.ts'

/** CONTROLLER_ALTER_SYNC_STATE_SET. */
export const AlterSyncStateSetRequestHeader = defineHeader({
  brokerName: string.optional(),
  masterBrokerId: long.optional(),
  masterEpoch: int.optional(),
  invokeTime: long.optional(),
})
export type AlterSyncStateSetRequestHeader = HeaderOf<typeof AlterSyncStateSetRequestHeader.fields>

export const AlterSyncStateSetResponseHeader = defineHeader({
  newSyncStateSetEpoch: int.optional(),
})
export type AlterSyncStateSetResponseHeader = HeaderOf<typeof AlterSyncStateSetResponseHeader.fields>

/** CONTROLLER_ELECT_MASTER. */
export const ElectMasterRequestHeader = defineHeader({
  clusterName: string.required(),
  brokerName: string.required(),
  brokerId: long.required(),
  designateElect: boolean.required(),
  invokeTime: long.optional(),
})
export type ElectMasterRequestHeader = HeaderOf<typeof ElectMasterRequestHeader.fields>

export const ElectMasterResponseHeader = defineHeader({
  masterBrokerId: long.optional(),
  masterAddress: string.optional(),
  masterEpoch: int.optional(),
  syncStateSetEpoch: int.optional(),
})
export type ElectMasterResponseHeader = HeaderOf<typeof ElectMasterResponseHeader.fields>

/** CONTROLLER_REGISTER_BROKER. */
export const RegisterBrokerToControllerRequestHeader = defineHeader({
  clusterName: string.optional(),
  brokerName: string.optional(),
  brokerId: long.optional(),
  brokerAddress: string.optional(),
  invokeTime: long.optional(),
})
export type RegisterBrokerToControllerRequestHeader = HeaderOf<typeof RegisterBrokerToControllerRequestHeader.fields>

export const RegisterBrokerToControllerResponseHeader = defineHeader({
  clusterName: string.optional(),
  brokerName: string.optional(),
  masterBrokerId: long.optional(),
  masterAddress: string.optional(),
  masterEpoch: int.optional(),
  syncStateSetEpoch: int.optional(),
})
export type RegisterBrokerToControllerResponseHeader = HeaderOf<typeof RegisterBrokerToControllerResponseHeader.fields>

/** CONTROLLER_GET_REPLICA_INFO. */
export const GetReplicaInfoRequestHeader = defineHeader({
  brokerName: string.optional(),
})
export type GetReplicaInfoRequestHeader = HeaderOf<typeof GetReplicaInfoRequestHeader.fields>

export const GetReplicaInfoResponseHeader = defineHeader({
  masterBrokerId: long.optional(),
  masterAddress: string.optional(),
  masterEpoch: int.optional(),
})
export type GetReplicaInfoResponseHeader = HeaderOf<typeof GetReplicaInfoResponseHeader.fields>

/** CONTROLLER_GET_METADATA_INFO. */
export const GetMetaDataResponseHeader = defineHeader({
  group: string.optional(),
  controllerLeaderId: string.optional(),
  controllerLeaderAddress: string.optional(),
  isLeader: boolean.optional(),
  peers: string.optional(),
})
export type GetMetaDataResponseHeader = HeaderOf<typeof GetMetaDataResponseHeader.fields>

/** NOTIFY_BROKER_ROLE_CHANGED. */
export const NotifyBrokerRoleChangedRequestHeader = defineHeader({
  masterAddress: string.optional(),
  masterEpoch: int.optional(),
  syncStateSetEpoch: int.optional(),
  masterBrokerId: long.optional(),
})
export type NotifyBrokerRoleChangedRequestHeader = HeaderOf<typeof NotifyBrokerRoleChangedRequestHeader.fields>

/** CLEAN_BROKER_DATA. */
export const CleanControllerBrokerDataRequestHeader = defineHeader({
  clusterName: string.optional(),
  brokerName: string.required(),
  brokerControllerIdsToClean: string.optional(),
  isCleanLivingBroker: boolean.optional(),
  invokeTime: long.optional(),
})
export type CleanControllerBrokerDataRequestHeader = HeaderOf<typeof CleanControllerBrokerDataRequestHeader.fields>

/** CONTROLLER_GET_NEXT_BROKER_ID. */
export const GetNextBrokerIdRequestHeader = defineHeader({
  clusterName: string.optional(),
  brokerName: string.optional(),
})
export type GetNextBrokerIdRequestHeader = HeaderOf<typeof GetNextBrokerIdRequestHeader.fields>

export const GetNextBrokerIdResponseHeader = defineHeader({
  clusterName: string.optional(),
  brokerName: string.optional(),
  nextBrokerId: long.optional(),
})
export type GetNextBrokerIdResponseHeader = HeaderOf<typeof GetNextBrokerIdResponseHeader.fields>

/** CONTROLLER_APPLY_BROKER_ID. */
export const ApplyBrokerIdRequestHeader = defineHeader({
  clusterName: string.optional(),
  brokerName: string.optional(),
  appliedBrokerId: long.optional(),
  registerCheckCode: string.optional(),
})
export type ApplyBrokerIdRequestHeader = HeaderOf<typeof ApplyBrokerIdRequestHeader.fields>

export const ApplyBrokerIdResponseHeader = defineHeader({
  clusterName: string.optional(),
  brokerName: string.optional(),
})
export type ApplyBrokerIdResponseHeader = HeaderOf<typeof ApplyBrokerIdResponseHeader.fields>
