/** The routes of static topics (RocketMQ RIP-21, ClientMetadata.topicRouteData2EndpointsForStaticTopic). */

import type { TopicRouteData } from './bodies/route.ts'

/** The home of a queue that no registered group lists (RocketMQ LOGICAL_QUEUE_MOCK_BROKER_NAME_NOT_EXIST). */
export const NO_HOME = '__syslo__none__'
/** Bounds what a corrupt response can allocate. */
export const QUEUES_MAX = 65_536

export interface StaticRoute {
  /** By queue id, the name of the group that serves it, or `NO_HOME`. */
  readonly homes: readonly string[]
  readonly perm: number
}

const parsed = new WeakMap<TopicRouteData, StaticRoute>()

/** Undefined for an ordinary topic. */
export function staticRouteOf(route: TopicRouteData): StaticRoute | undefined {
  const { topicQueueMappingByBroker: byBroker, queueDatas } = route
  if (byBroker === undefined || byBroker.size === 0) return undefined
  const known = parsed.get(route)
  if (known !== undefined) return known
  const mappings = [...byBroker].sort(([a, x], [b, y]) => x.epoch - y.epoch || (a < b ? -1 : 1))
  const count = Math.min(QUEUES_MAX, Math.max(...mappings.map(([, { totalQueues }]) => totalQueues)))
  const homes = Array.from({ length: count }, () => NO_HOME)
  for (const [brokerName, { currIdMap }] of mappings) {
    for (const queueId of currIdMap.keys()) if (queueId >= 0 && queueId < count) homes[queueId] = brokerName
  }
  const result = { homes, perm: queueDatas.reduce((all, { perm }) => all | perm, 0) }
  parsed.set(route, result)
  return result
}

/**
 * The route for clients that may not know static topics, and would take the queues that each group lists for different
 * ones. Every RaftMQ group serves every queue, so one group lists all of them, and the others none. Clients that know
 * static topics ignore this.
 */
export function withQueuesInOneGroup(route: TopicRouteData): TopicRouteData {
  const found = staticRouteOf(route)
  if (found === undefined) return route
  const { homes, perm } = found
  // A group of stock brokers lists only its own queues, and serves no others.
  if (!hasAllQueues(route, homes.length)) return route
  const [first] = homes.filter((name) => name !== NO_HOME).sort()
  const queueDatas = route.queueDatas.map((data) =>
    data.brokerName === first
      ? { ...data, perm, readQueueNums: homes.length, writeQueueNums: homes.length }
      : { ...data, readQueueNums: 0, writeQueueNums: 0 },
  )
  return { ...route, queueDatas }
}

function hasAllQueues({ topicQueueMappingByBroker: byBroker, queueDatas }: TopicRouteData, count: number): boolean {
  return queueDatas.every(
    ({ brokerName, readQueueNums }) => readQueueNums === (byBroker?.get(brokerName)?.totalQueues ?? count),
  )
}
