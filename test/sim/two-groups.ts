/** A simulated cluster without background traffic. */
import { onTestFinished } from 'vitest'
import { createHarness } from '../../sim/cluster/harness.ts'
import { senderTo } from '../../sim/cluster/row-kinds.ts'
import { tearDown } from '../../sim/node/harness.ts'
import { addressOf } from '../../sim/node/machine.ts'
import { runWithTimeout } from '../../sim/node/recovery-phase.ts'
import { parseNumbers } from '../../sim/runtime/step-numbers.ts'
import { queryOffset, updateOffset } from '../../src/client/core/broker-client.ts'
import { present } from '../../src/lib/assert.ts'
import type { AnyFeature } from '../../src/broker/foundation/api/feature.ts'

export const topic = 'orders'

/** Starts two groups without workloads, with one static queue in the metadata group. */
export async function twoGroups(onLine: (line: string) => void = () => {}, moreFeatures: readonly AnyFeature[] = []) {
  const harness = createHarness({ seed: 1, without: parseNumbers('1-9,1041'), trace: onLine })
  const { cluster, host, operator, offsets } = harness
  cluster.moreFeaturesOf = () => moreFeatures
  onTestFinished(() => tearDown({ ...harness, tables: offsets }))
  const run = <T>(work: Promise<T>): Promise<T> => runWithTimeout(cluster, 60_000, 'a step completes', work)
  const retry = <T>(work: () => Promise<T>): Promise<T> => run(host.retryForever(async () => work()))
  const leaderOf = (group: string) => present(cluster.leaderOf(group), 'a leader')
  await cluster.startNameServers()
  await run(operator.startCluster())
  const home = present((await run(host.admin.describeCluster()))?.metadataGroup, 'the metadata group')
  const other = present(
    operator.groups.find((name) => name !== home),
    'another group',
  )
  await run(host.admin.createStaticTopic(topic, { queueCount: 1, brokerNames: [home] }))
  const queue = { topic, brokerName: home, queueId: 0 }
  const address = () => addressOf(leaderOf(home))
  return {
    ...harness,
    run,
    retry,
    leaderOf,
    home,
    other,
    request: senderTo(host.invoke, address()),
    commit: (group: string, queueOffset: number) => updateOffset(host.invoke, address(), { group, queue, queueOffset }),
    offsetOf: (group: string, isStart = false) => queryOffset(host.invoke, address(), { group, queue, isStart }),
  }
}
