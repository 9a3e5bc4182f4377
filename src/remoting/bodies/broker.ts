/** Broker runtime information and statistics. */
import {
  decimal,
  defineBody,
  flag,
  integer,
  listOf,
  mapOf,
  objectOf,
  optional,
  text,
  withDefault,
} from '../../net/shape.ts'
import { SubscriptionData } from './client.ts'

/** A string map. Response body of GET_BROKER_RUNTIME_INFO, REGISTER_BROKER and GET_KVLIST_BY_NAMESPACE. */
export const KvTable = defineBody({ table: withDefault(mapOf(text), new Map()) })

const BrokerStatsItem = objectOf({
  avgpt: withDefault(decimal, 0),
  sum: withDefault(integer, 0),
  tps: withDefault(decimal, 0),
})
const noStats = { avgpt: 0, sum: 0, tps: 0 }

/** Response body of VIEW_BROKER_STATS_DATA. */
export const BrokerStatsData = defineBody({
  statsDay: withDefault(BrokerStatsItem, noStats),
  statsHour: withDefault(BrokerStatsItem, noStats),
  statsMinute: withDefault(BrokerStatsItem, noStats),
})

const ConsumeQueueData = objectOf({
  bitMap: optional(text),
  eval: withDefault(flag, false),
  extendDataJson: optional(text),
  msg: optional(text),
  physicOffset: withDefault(integer, 0),
  physicSize: withDefault(integer, 0),
  tagsCode: withDefault(integer, 0),
})

/** Response body of QUERY_CONSUME_QUEUE. */
export const QueryConsumeQueueResponseBody = defineBody({
  filterData: optional(text),
  maxQueueIndex: withDefault(integer, 0),
  minQueueIndex: withDefault(integer, 0),
  queueData: withDefault(listOf(ConsumeQueueData), []),
  subscriptionData: optional(SubscriptionData),
})
