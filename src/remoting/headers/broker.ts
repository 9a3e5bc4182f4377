/** Headers for broker configuration, statistics and high availability. */
import { boolean, defineHeader, type HeaderOf, long, string } from '../header.ts'

/** GET_BROKER_CONFIG. `version` is a DataVersion in JSON. */
export const GetBrokerConfigResponseHeader = defineHeader({
  version: string.required(),
})
export type GetBrokerConfigResponseHeader = HeaderOf<typeof GetBrokerConfigResponseHeader.fields>

/** VIEW_BROKER_STATS_DATA. */
export const ViewBrokerStatsDataRequestHeader = defineHeader({
  statsName: string.required(),
  statsKey: string.required(),
})
export type ViewBrokerStatsDataRequestHeader = HeaderOf<typeof ViewBrokerStatsDataRequestHeader.fields>

/** GET_BROKER_CONSUME_STATS. */
export const GetConsumeStatsInBrokerRequestHeader = defineHeader({
  isOrder: boolean.optional(),
})
export type GetConsumeStatsInBrokerRequestHeader = HeaderOf<typeof GetConsumeStatsInBrokerRequestHeader.fields>

/** CHECK_ROCKSDB_CQ_WRITE_PROGRESS. */
export const CheckRocksdbCqWriteProgressRequestHeader = defineHeader({
  topic: string.required(),
  checkStoreTime: long.optional(),
})
export type CheckRocksdbCqWriteProgressRequestHeader = HeaderOf<typeof CheckRocksdbCqWriteProgressRequestHeader.fields>

/** EXPORT_ROCKSDB_CONFIG_TO_JSON. */
export const ExportRocksDbConfigToJsonRequestHeader = defineHeader({
  configType: string.required(),
})
export type ExportRocksDbConfigToJsonRequestHeader = HeaderOf<typeof ExportRocksDbConfigToJsonRequestHeader.fields>

/** ADD_BROKER. */
export const AddBrokerRequestHeader = defineHeader({
  configPath: string.optional(),
})
export type AddBrokerRequestHeader = HeaderOf<typeof AddBrokerRequestHeader.fields>

/** REMOVE_BROKER. */
export const RemoveBrokerRequestHeader = defineHeader({
  brokerName: string.required(),
  brokerClusterName: string.required(),
  brokerId: long.required(),
})
export type RemoveBrokerRequestHeader = HeaderOf<typeof RemoveBrokerRequestHeader.fields>

/** NOTIFY_MIN_BROKER_ID_CHANGE, name server to broker. */
export const NotifyMinBrokerIdChangeRequestHeader = defineHeader({
  minBrokerId: long.optional(),
  brokerName: string.optional(),
  minBrokerAddr: string.optional(),
  offlineBrokerAddr: string.optional(),
  haBrokerAddr: string.optional(),
})
export type NotifyMinBrokerIdChangeRequestHeader = HeaderOf<typeof NotifyMinBrokerIdChangeRequestHeader.fields>

/** EXCHANGE_BROKER_HA_INFO, both directions. */
export const ExchangeHaInfoHeader = defineHeader({
  masterHaAddress: string.optional(),
  masterFlushOffset: long.optional(),
  masterAddress: string.optional(),
})
export type ExchangeHaInfoHeader = HeaderOf<typeof ExchangeHaInfoHeader.fields>

/** RESET_MASTER_FLUSH_OFFSET. */
export const ResetMasterFlushOffsetRequestHeader = defineHeader({
  masterFlushOffset: long.required(),
})
export type ResetMasterFlushOffsetRequestHeader = HeaderOf<typeof ResetMasterFlushOffsetRequestHeader.fields>
