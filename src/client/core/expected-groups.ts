/** The broker groups that should be serving. Name servers forget a group that is down, but its cluster does not. */
import type { clusterContracts } from '../../domain/contracts/cluster.ts'
import type { ResultOf } from '../../domain/contracts/contract.ts'

type ExpectedGroups = ResultOf<typeof clusterContracts.listExpectedGroups>

/** According to the newest metadata of each cluster that has responded. Stock brokers expect none. */
export async function expectedGroupsIn(responses: readonly Promise<ExpectedGroups>[]): Promise<string[]> {
  const views = (await Promise.allSettled(responses))
    .flatMap((outcome) => (outcome.status === 'fulfilled' ? outcome.value : []))
    .sort((a, b) => a.epoch - b.epoch || a.version - b.version)
  return [...new Set([...new Map(views.map(({ clusterId, names }) => [clusterId, names])).values()].flat())].sort()
}
