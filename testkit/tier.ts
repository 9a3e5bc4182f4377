/** What the tests, the simulator, the chaos suite and the benchmarks of tiered storage share. */
import { type Invoke, succeeded } from '../src/client/core/broker-client.ts'
import type { TierReport } from '../src/domain/tier-report.ts'
import { parseNodeStatus } from '../src/net/status/node-status.ts'
import { RequestCode } from '../src/remoting/codes.ts'

export const YEAR = { 'reserve.time': '8760' } as const

/**
 * Creates or changes a topic in one group, like `mqadmin updateTopic -b`. An attribute that is undefined is removed.
 */
export async function updateTopic(
  invoke: Invoke,
  address: string,
  { topic, queues }: { readonly topic: string; readonly queues: number },
  changes: Readonly<Record<string, string | undefined>>,
): Promise<void> {
  const pairs = Object.entries(changes).map(([name, value]) => (value === undefined ? `-${name}` : `+${name}=${value}`))
  const config = { readQueueNums: queues, writeQueueNums: queues, perm: 6, topicFilterType: 'SINGLE_TAG', order: false }
  const header = { topic, defaultTopic: 'TBW102', ...config, topicSysFlag: 0, attributes: pairs.join(',') }
  succeeded(await invoke(address, { code: RequestCode.UPDATE_AND_CREATE_TOPIC, header }))
}

/** Like `raftmq clean`. */
export async function deleteExpired(invoke: Invoke, address: string): Promise<void> {
  succeeded(await invoke(address, { code: RequestCode.DELETE_EXPIRED_COMMITLOG }))
}

/** From a node's runtime information. `logStart` is the CommitLog offset before which it has no message. */
export function tierStateOf(runtime: ReadonlyMap<string, string>): TierReport & { readonly logStart: number } {
  const { tier, commitLogMinOffset } = parseNodeStatus(runtime)
  if (tier === undefined) throw new Error('the node has no tiered storage')
  return { ...tier, logStart: commitLogMinOffset }
}
