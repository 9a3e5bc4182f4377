/** Name server lookups: a topic's queues and broker groups, and the hosts of all groups. */
import type { Request } from '../../remoting/route.ts'
import type { GroupListing } from '../../broker/foundation/cluster/cluster-membership.ts'
import type { LeaderBalancerDeps } from '../../broker/foundation/group/leader-balancer.ts'
import type { OffsetInheritanceDeps } from '../../broker/messaging/consume/offset-inheritance.ts'
import type { TopicQueuesDeps } from '../../broker/messaging/consume/topic-queues.ts'
import { type BrokerData, ClusterInfo, TopicRouteData } from '../../remoting/bodies/route.ts'
import { RequestCode, ResponseCode } from '../../remoting/codes.ts'
import type { RemotingCommand } from '../../remoting/command.ts'

export interface RouteLookupDeps {
  readonly client: { invoke(address: string, request: Request, timeoutMs: number): Promise<RemotingCommand> }
  readonly namesrvs: () => readonly string[]
}

const TIMEOUT_MS = 1_000

export function routeLookup({ client, namesrvs }: RouteLookupDeps): TopicQueuesDeps['lookUpRoute'] {
  return async (topic) => {
    const header = { topic, acceptStandardJsonOnly: true, raftmqNodeAddrs: false }
    const request = { code: RequestCode.GET_ROUTEINFO_BY_TOPIC, header }
    for (const namesrv of namesrvs()) {
      const response = await client.invoke(namesrv, request, TIMEOUT_MS).catch(() => undefined)
      if (response?.code === ResponseCode.TOPIC_NOT_EXIST) return []
      if (response?.code === ResponseCode.SUCCESS) return TopicRouteData.decode(response.body).queueDatas
    }
    return namesrvs().length === 0 ? [] : undefined
  }
}

/**
 * The broker groups that any name server lists for a topic; undefined if none responds. One response is not enough,
 * because a restarted name server knows only the groups that have registered since.
 */
export function topicBrokersLookup(deps: RouteLookupDeps): OffsetInheritanceDeps['brokersOf'] {
  return async (topic) => {
    const routes = await Promise.all(
      deps.namesrvs().map((namesrv) => routeLookup({ client: deps.client, namesrvs: () => [namesrv] })(topic)),
    )
    if (routes.length > 0 && routes.every((route) => route === undefined)) return undefined
    return [...new Set(routes.flatMap((route) => route ?? []).map(({ brokerName }) => brokerName))]
  }
}

function hostsOf({ brokerAddrs, raftmqHostIds }: BrokerData): ReadonlyMap<number, string> {
  const hostOf = (address: string): string => raftmqHostIds?.get(address) ?? address.slice(0, address.lastIndexOf(':'))
  return new Map(Array.from(brokerAddrs, ([id, address]) => [id, hostOf(address)]))
}

/** Passes over a name server that no broker has registered with, unless no other responds. */
async function clusterInfo({ client, namesrvs }: RouteLookupDeps, header: { readonly raftmqNodeAddrs?: true }) {
  let empty: ClusterInfo | undefined
  for (const namesrv of namesrvs()) {
    const info = await client
      .invoke(namesrv, { code: RequestCode.GET_BROKER_CLUSTER_INFO, header }, TIMEOUT_MS)
      .then(({ code, body }) => (code === ResponseCode.SUCCESS ? ClusterInfo.decode(body) : undefined))
      .catch(() => undefined)
    if (info !== undefined && info.brokerAddrTable.size > 0) return info
    empty ??= info
  }
  return empty
}

export function groupHostsLookup(deps: RouteLookupDeps): LeaderBalancerDeps['groupHosts'] {
  return async () => {
    const info = await clusterInfo(deps, { raftmqNodeAddrs: true })
    return info && new Map(Array.from(info.brokerAddrTable, ([name, group]) => [name, hostsOf(group)]))
  }
}

/** Asks every name server, because one that has restarted knows only the groups that have registered since. */
export function clusterGroupsLookup({ client, namesrvs }: RouteLookupDeps, clusterName: string) {
  return async (): Promise<GroupListing> => {
    const infos = await Promise.all(namesrvs().map((namesrv) => clusterInfo({ client, namesrvs: () => [namesrv] }, {})))
    const groups = infos.flatMap((info) => [...(info?.brokerAddrTable.values() ?? [])])
    const names = groups.flatMap(({ cluster, brokerName }) => (cluster === clusterName ? brokerName : []))
    const responded = infos.includes(undefined) ? (infos.some(Boolean) ? 'some' : 'none') : 'all'
    return { names: [...new Set(names)], responded }
  }
}

/** See `AccessLeaseDeps.areLeaderless`. An isolated host may reach a name server of its own, so one is not enough. */
export async function areLeaderless({ client, namesrvs }: RouteLookupDeps, names: readonly string[]): Promise<boolean> {
  const infos = await Promise.all(namesrvs().map((namesrv) => clusterInfo({ client, namesrvs: () => [namesrv] }, {})))
  const isLed = infos.some((info) => names.some((name) => info?.brokerAddrTable.get(name)?.brokerAddrs.has(0)))
  return !isLed && 2 * infos.filter(Boolean).length >= infos.length
}

/** The `host:port` that stock clients see as the master of a group. Undefined if no name server lists one. */
export async function listedMaster(deps: RouteLookupDeps, brokerName: string): Promise<string | undefined> {
  return (await clusterInfo(deps, {}))?.brokerAddrTable.get(brokerName)?.brokerAddrs.get(0)
}
