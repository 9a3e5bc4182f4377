/** Headers for broker configuration, statistics and high availability. */
import { flag, name, optional, required } from '../../net/shape.ts'
import { defineHeader } from '../header.ts'

/** VIEW_BROKER_STATS_DATA. */
export const ViewBrokerStatsDataRequestHeader = defineHeader({
  statsName: required(name),
  statsKey: required(name),
})

/** GET_BROKER_CONSUME_STATS. */
export const GetConsumeStatsInBrokerRequestHeader = defineHeader({
  isOrder: optional(flag),
})
