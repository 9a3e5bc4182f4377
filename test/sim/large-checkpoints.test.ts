/** Full disks on nodes that have more to write than their disk reserve holds, which is 64 KiB here. */
import { expect, test } from 'vitest'
import { BROKER, CLIENT_HOST, type Machine } from '../../sim/node/machine.ts'
import { present } from '../../src/lib/assert.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { bodiesOf, idleGroup, sendHeader } from './scripted-requests.ts'

/** Each key takes ten bytes of a checkpoint. */
const KEYS_PER_MESSAGE = 1_000
const BODY = 'x'.repeat(30_000)
const CHECKPOINT_PERIOD_MS = 10_000

const queueOf = (topic: string) => ({ topic, queueId: 0 })
const segmentsOf = ({ disk }: Machine): string[] => [...disk.names.keys()].filter((path) => /\d{20}$/.test(path))
const pull = { consumerGroup: 'readers', maxMsgNums: 1, commitOffset: 0, suspendTimeoutMillis: 0, subVersion: 0 }

test.each([
  { nodes: 1, kilobytes: 100, cause: 'its keys are new', losesPower: true },
  { nodes: 1, kilobytes: 650, cause: 'a restart makes it a full one', losesPower: false },
  { nodes: 3, kilobytes: 100, cause: 'its keys are new', losesPower: false },
  { nodes: 3, kilobytes: 100, cause: 'a restart makes it a full one', losesPower: true },
  { nodes: 3, kilobytes: 650, cause: 'its keys are new', losesPower: true },
])(
  'a full node of $nodes deletes segments if its checkpoint has $kilobytes KB because $cause (power loss: $losesPower)',
  async ({ nodes, kilobytes, cause, losesPower }) => {
    const { cluster, host, sendRequest, send, wait, run } = await idleGroup({ nodes })
    const node = present(cluster.machines.find((machine) => machine !== cluster.leader) ?? cluster.leader, 'a node')
    const offsetOf = async (code: number, topic: string, at?: Machine): Promise<number> =>
      Number((await sendRequest(code, queueOf(topic), undefined, at)).fields.get('offset'))
    await run(host.admin.updateConfig(BROKER, { fileReservedTime: '0' }))
    // The node sets up its reserve meanwhile.
    await wait(2_000)
    expect((await send('Emptied', 'deleted')).code).toBe(0)
    const messages = kilobytes / 10
    for (let sent = 0; sent < messages; sent++) {
      const keys = Array.from({ length: KEYS_PER_MESSAGE }, (_, at) => sent * KEYS_PER_MESSAGE + at)
      const header = { ...sendHeader('Keyed'), properties: `KEYS\u0001${keys.join(' ')}` }
      expect((await sendRequest(RequestCode.SEND_MESSAGE, header, Buffer.from(BODY))).code).toBe(0)
    }
    if (cause !== 'its keys are new') {
      await wait(CHECKPOINT_PERIOD_MS + 1_000)
      cluster.kill(node)
      cluster.boot(node)
      await wait(2_000)
    }

    const [oldest] = segmentsOf(node)
    node.disk.limitsDatabases = true
    node.disk.faults.capacityBytes = node.disk.usedBytes
    const { leader } = cluster
    await send('Keyed', 'x'.repeat(4_000))
    await wait(2_000)
    await sendRequest(RequestCode.DELETE_EXPIRED_COMMITLOG, {}, undefined, leader)
    const hasDeleted = (): boolean => segmentsOf(node).length === 1
    await cluster.run(cluster.scheduler.nowMs + 15_000, hasDeleted)
    expect(segmentsOf(node)).not.toContain(oldest)
    if (losesPower) {
      cluster.powerLoss(node)
      cluster.network.reset(CLIENT_HOST, node.host)
      cluster.boot(node)
    }
    await wait(5_000)

    // The group needs this node from now on.
    const other = cluster.machines.find((machine) => machine !== node && machine !== cluster.leader)
    if (other !== undefined) cluster.kill(other)
    const stored = await send('Emptied', 'next')
    expect([stored.remark, stored.fields.get('queueOffset')]).toEqual([undefined, '1'])
    await wait(1_000)
    const read = async (topic: string, queueOffset: number): Promise<string[]> => {
      const header = { ...pull, ...queueOf(topic), queueOffset, sysFlag: 4, subscription: '*' }
      return bodiesOf(await sendRequest(RequestCode.PULL_MESSAGE, header, undefined, node))
    }
    expect(await read('Emptied', 1)).toEqual(['next'])
    expect(await offsetOf(RequestCode.GET_MIN_OFFSET, 'Emptied', node)).toBe(1)
    expect(await offsetOf(RequestCode.GET_MIN_OFFSET, 'Keyed', node)).toBeGreaterThanOrEqual(messages - 1)
    expect(await offsetOf(RequestCode.GET_MAX_OFFSET, 'Keyed', node)).toBeGreaterThanOrEqual(messages)
  },
)

test('a lagging follower keeps a reserve for the next deletion, although its backlog fills its disk at once', async () => {
  const { cluster, host, sendRequest, send, wait, run } = await idleGroup({ nodes: 3 })
  const follower = present(
    cluster.machines.find((machine) => machine !== cluster.leader),
    'a follower',
  )
  const sendMany = async (count: number): Promise<void> => {
    for (let sent = 0; sent < count; sent++) expect((await send('Stored', BODY)).code).toBe(0)
  }
  await run(host.admin.updateConfig(BROKER, { fileReservedTime: '0' }))
  await wait(2_000)
  await sendMany(15)
  follower.disk.limitsDatabases = true
  follower.disk.faults.capacityBytes = follower.disk.usedBytes
  for (let round = 0; round < 3; round++) {
    const [oldest] = segmentsOf(follower)
    await sendRequest(RequestCode.DELETE_EXPIRED_COMMITLOG, {})
    await sendMany(30)
    await wait(5_000)
    expect(segmentsOf(follower), `round ${round}`).not.toContain(oldest)
  }
})
