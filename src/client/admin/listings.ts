/** Combines what the name servers list. One that has just started, or that is cut off, knows only some nodes. */
import { clusterInfoRequest, succeeded } from '../core/broker-client.ts'
import { noNamesrv } from '../core/errors.ts'
import { type BrokerGroup, leaderOf, parseBrokerGroups } from '../core/topic-route.ts'
import type { AdminConnection } from './base/connection.ts'
import type { NameServerHealth } from './health-report.ts'

const NAMESRV_TIMEOUT_MS = 2_000

interface Listing extends NameServerHealth {
  readonly groups: readonly BrokerGroup[]
}

export async function listingAt(connection: AdminConnection, address: string): Promise<Listing> {
  const timeoutMs = Math.min(connection.options.requestTimeoutMs, NAMESRV_TIMEOUT_MS)
  try {
    const { body } = succeeded(await connection.invoke(address, clusterInfoRequest, { timeoutMs }))
    return { address, error: undefined, groups: parseBrokerGroups(body) }
  } catch (error) {
    return { address, error: noNamesrv([address], error).message, groups: [] }
  }
}

export const listingsOf = (connection: AdminConnection): Promise<Listing[]> =>
  Promise.all(connection.options.namesrv.map((address) => listingAt(connection, address)))

const rank = (group: BrokerGroup): number => group.addresses.size + (leaderOf(group) === undefined ? 0 : 1_000)

/** The fullest listing of each group counts. The others add the nodes that do not contradict it. */
export function registeredIn(listings: readonly Pick<Listing, 'groups'>[]): BrokerGroup[] {
  const combined = new Map<string, BrokerGroup & { readonly addresses: Map<number, string> }>()
  for (const group of listings.flatMap(({ groups }) => groups).sort((a, b) => rank(b) - rank(a))) {
    const fullest = combined.getOrInsert(group.brokerName, { ...group, addresses: new Map(group.addresses) })
    const listed = new Set(fullest.addresses.values())
    for (const [brokerId, address] of group.addresses) {
      if (!fullest.addresses.has(brokerId) && !listed.has(address)) fullest.addresses.set(brokerId, address)
    }
  }
  return [...combined.values()].filter(({ addresses }) => addresses.size > 0)
}
