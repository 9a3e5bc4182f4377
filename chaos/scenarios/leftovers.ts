/** A scenario in which forgotten messages are carried again and again, while leaders lose power. */
import { readNodes } from '../../src/client/admin/base/node-statuses.ts'
import { type LeftoverOptions, LeftoverWorkload } from '../../testkit/workloads/leftovers.ts'
import { until } from '../consumer-round.ts'
import { type OwnGroup, WITHOUT_PLAIN_TRAFFIC, withOwnGroup } from '../own-group.ts'
import type { Scenario } from '../scenario.ts'

const SEGMENT_BYTES = 262_144
const DELIVERY_MS = 60_000

interface SmallDisk extends Pick<LeftoverOptions, 'prefix' | 'broker'> {
  /** Above the group's `diskSpaceCleanForciblyRatio`. */
  readonly usedRatio: number
  readonly powerLosses: number
}

/** Rejects on a violation. The disks are still nearly full when it returns. */
export async function carryWhileLeadersDie(
  { cluster, driver, random, note, sleep }: Pick<OwnGroup, 'cluster' | 'driver' | 'random' | 'note' | 'sleep'>,
  { usedRatio, powerLosses, ...names }: SmallDisk,
) {
  const options = { capacityBytes: Infinity, backlogBytes: SEGMENT_BYTES, bodyBytes: 12_000, pauseMs: 10, ...names }
  const workload = new LeftoverWorkload(driver, options)

  const logOffset = async (key: 'commitLogMinOffset' | 'commitLogMaxOffset'): Promise<number> => {
    const nodes = await driver.retry(() => readNodes(driver.admin))
    const members = nodes.filter(({ brokerName }) => brokerName === driver.brokerName)
    return Math.max(...members.map(({ status }) => status?.[key] ?? 0))
  }

  /** Other files keep the disks nearly full, until all that the log has now is deleted. */
  async function turnOver(): Promise<void> {
    const { acknowledged } = workload
    await Promise.all(cluster.nodes.map((node) => node.setFaults({ disk: [{ on: 'space', usedRatio }] })))
    const end = await logOffset('commitLogMaxOffset')
    await until('the log turns over', async () => {
      return workload.acknowledged > acknowledged && (await logOffset('commitLogMinOffset')) > end
    })
  }

  try {
    await workload.prepare()
    const running = workload.run()
    for (let count = 0; count < powerLosses; count++) {
      await turnOver()
      await sleep(random.integer(0, 1_000))
      const leader = await cluster.waitForLeader()
      note(`${leader.plan.id} loses power`)
      await leader.kill()
      leader.start()
      await cluster.waitUntilServing()
    }
    await turnOver()
    workload.stop()
    await running
    await workload.checkStored()
    await workload.checkDelivered(DELIVERY_MS)
    return { acknowledged: workload.acknowledged, ...workload.gaps }
  } finally {
    await workload.close()
  }
}

export const leftoverScenarios: readonly Scenario[] = [
  {
    name: 'leftovers-while-leaders-die',
    family: 'resources',
    number: '23',
    hypothesis:
      'On nearly full disks, old segments are deleted although they have a dead letter, a long POP and unread messages. Those keep their queue offsets and ids while leaders lose power.',
    mode: { flush: 'sync', replication: 'sync' },
    async ownRound(context) {
      let measured = {}
      const result = await withOwnGroup(
        context,
        { nodes: 3, properties: () => [['mappedFileSizeCommitLog', String(SEGMENT_BYTES)]] },
        async (group) => {
          measured = await carryWhileLeadersDie(group, { usedRatio: 0.9, powerLosses: 3 })
        },
      )
      return { ...result, ...measured }
    },
    ...WITHOUT_PLAIN_TRAFFIC,
  },
]
