/** Headers for broker configuration, statistics and high availability. */
import { flag, integer, name, optional, required } from '../../net/shape.ts'
import { defineHeader, type HeaderOf } from '../header.ts'

/** GET_BROKER_CONFIG. `version` is a DataVersion in JSON. */
export const GetBrokerConfigResponseHeader = defineHeader({
  version: required(name),
})
export type GetBrokerConfigResponseHeader = HeaderOf<typeof GetBrokerConfigResponseHeader.fields>

/** VIEW_BROKER_STATS_DATA. */
export const ViewBrokerStatsDataRequestHeader = defineHeader({
  statsName: required(name),
  statsKey: required(name),
})
export type ViewBrokerStatsDataRequestHeader = HeaderOf<typeof ViewBrokerStatsDataRequestHeader.fields>

/** GET_BROKER_CONSUME_STATS. */
export const GetConsumeStatsInBrokerRequestHeader = defineHeader({
  isOrder: optional(flag),
})
export type GetConsumeStatsInBrokerRequestHeader = HeaderOf<typeof GetConsumeStatsInBrokerRequestHeader.fields>

/** CHECK_ROCKSDB_CQ_WRITE_PROGRESS. */
export const CheckRocksdbCqWriteProgressRequestHeader = defineHeader({
  topic: required(name),
  checkStoreTime: optional(integer),
})
export type CheckRocksdbCqWriteProgressRequestHeader = HeaderOf<typeof CheckRocksdbCqWriteProgressRequestHeader.fields>

/** EXPORT_ROCKSDB_CONFIG_TO_JSON. */
export const ExportRocksDbConfigToJsonRequestHeader = defineHeader({
  configType: required(name),
})
export type ExportRocksDbConfigToJsonRequestHeader = HeaderOf<typeof ExportRocksDbConfigToJsonRequestHeader.fields>

/** ADD_BROKER. */
export const AddBrokerRequestHeader = defineHeader({
  configPath: optional(name),
})
export type AddBrokerRequestHeader = HeaderOf<typeof AddBrokerRequestHeader.fields>

/** REMOVE_BROKER. */
export const RemoveBrokerRequestHeader = defineHeader({
  brokerName: required(name),
  brokerClusterName: required(name),
  brokerId: required(integer),
})
export type RemoveBrokerRequestHeader = HeaderOf<typeof RemoveBrokerRequestHeader.fields>

/** NOTIFY_MIN_BROKER_ID_CHANGE, name server to broker. */
export const NotifyMinBrokerIdChangeRequestHeader = defineHeader({
  minBrokerId: optional(integer),
  brokerName: optional(name),
  minBrokerAddr: optional(name),
  offlineBrokerAddr: optional(name),
  haBrokerAddr: optional(name),
})
export type NotifyMinBrokerIdChangeRequestHeader = HeaderOf<typeof NotifyMinBrokerIdChangeRequestHeader.fields>

/** EXCHANGE_BROKER_HA_INFO, both directions. */
export const ExchangeHaInfoHeader = defineHeader({
  masterHaAddress: optional(name),
  masterFlushOffset: optional(integer),
  masterAddress: optional(name),
})
export type ExchangeHaInfoHeader = HeaderOf<typeof ExchangeHaInfoHeader.fields>

/** RESET_MASTER_FLUSH_OFFSET. */
export const ResetMasterFlushOffsetRequestHeader = defineHeader({
  masterFlushOffset: required(integer),
})
export type ResetMasterFlushOffsetRequestHeader = HeaderOf<typeof ResetMasterFlushOffsetRequestHeader.fields>
