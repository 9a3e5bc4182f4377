/** Who may use the last free space, in simulated time. The space scope covers faults. */
import { expect, test } from 'vitest'
import { FAILED_WRITE } from '../../sim/node/disk-view.ts'
import { BROKER } from '../../sim/node/machine.ts'
import { subscriptionGroup } from '../../src/broker/foundation/metadata/subscription-groups.ts'
import { BENCH_TOPIC } from '../../src/message/topic-name.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { bodiesOf, idleGroup, sendHeader } from './scripted-requests.ts'

const BODY = 'x'.repeat(10_000)
const DISK_BYTES = 2_000_000

async function smallDisks(nodes: number, configure?: Parameters<typeof idleGroup>[1]) {
  const group = await idleGroup({ nodes }, (cluster) => {
    for (const { disk } of cluster.machines) {
      disk.limitsDatabases = true
      disk.faults.capacityBytes = DISK_BYTES
    }
    configure?.(cluster)
  })
  const { cluster, send, sendRequest, wait } = group
  await wait(2_000)
  return {
    ...group,
    failedWrites: (): number => cluster.counts.of(FAILED_WRITE),
    /** Another program takes all free space. */
    takeSpace: (): void => {
      for (const { disk } of cluster.machines) disk.faults.capacityBytes = disk.usedBytes
    },
    /** Resolves with whether that many sends were accepted, each within ten seconds. */
    accepts: async (count: number): Promise<boolean> => {
      for (let sent = 0, refused = 0; sent < count; await wait(refused > 0 ? 500 : 50)) {
        refused = (await send(BENCH_TOPIC, BODY, cluster.machines[0])).code === 0 ? 0 : refused + 1
        if (refused > 20) return false
        if (refused === 0) sent++
      }
      return true
    },
    first: async (topic: string): Promise<string[]> => {
      const header = { consumerGroup: 'TOOLS_CONSUMER', topic, queueId: 0, queueOffset: 0, maxMsgNums: 1, sysFlag: 4 }
      const rest = { subscription: '*', commitOffset: 0, suspendTimeoutMillis: 0, subVersion: 0 }
      return bodiesOf(await sendRequest(RequestCode.PULL_MESSAGE, { ...header, ...rest }))
    },
  }
}

test('timers that fill the disk and become due together are delivered only as far as they fit', async () => {
  const { host, run, sendRequest, wait, accepts, failedWrites, first } = await smallDisks(1, (cluster) => {
    // The headroom must hold one entry of delivered timers.
    for (const { disk } of cluster.machines) disk.faults.capacityBytes = 3 * DISK_BYTES
  })
  const header = { ...sendHeader('Later'), properties: `TIMER_DELIVER_MS\u0001${Math.floor(host.nowMs) + 60_000}` }
  while ((await sendRequest(RequestCode.SEND_MESSAGE, header, Buffer.from(BODY))).code === 0) await wait(10)
  await wait(70_000)
  expect([await first('Later'), failedWrites()]).toEqual([[BODY], 0])
  await run(host.admin.deleteTopic('Later'))
  await wait(20_000)
  expect([await accepts(20), failedWrites()]).toEqual([true, 0])
})

test.each([1, 3])(
  'a held message is carried out of the way on %i disks that another program has filled',
  async (nodes) => {
    const { send, accepts, takeSpace, wait, first } = await smallDisks(nodes)
    await send('Unread', 'kept')
    await accepts(100)
    takeSpace()
    await wait(20_000)
    expect([await accepts(10), await first('Unread')]).toEqual([true, ['kept']])
  },
)

test.each([1, 3])(
  'an administrator can free %i full disks after clients have used up their part of the reserve',
  async (nodes) => {
    const { cluster, host, run, send, sendRequest, accepts, takeSpace, wait } = await smallDisks(nodes)
    for (let sent = 0; sent < 100; sent++) await send('Backlog', BODY)
    await run(host.admin.call(BROKER, 'defineGroup', { group: subscriptionGroup('readers') }))
    takeSpace()
    let accepted = 0
    for (let refused = 0, n = 0; refused < 20; n++) {
      const commit = { topic: 'Backlog', queueId: 0, consumerGroup: 'readers', commitOffset: n % 2 }
      refused =
        (await sendRequest(RequestCode.UPDATE_CONSUMER_OFFSET, commit, undefined, cluster.machines[0])).code === 0
          ? 0
          : refused + 1
      if (refused === 0) accepted++
      else await wait(500)
      // The other program also takes what the reserve has released first.
      if (n === 10) takeSpace()
    }
    expect(accepted).toBeGreaterThan(50)
    await run(host.admin.deleteTopic('Backlog'))
    expect(await accepts(10)).toBe(true)
  },
)
