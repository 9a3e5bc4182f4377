import { expect, test } from 'vitest'
import { noDiskFaults } from '../../sim/node/disk.ts'
import { addressOf } from '../../sim/node/machine.ts'
import { present } from '../../src/lib/assert.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { bodiesOf, idleGroup, sendHeader } from './scripted-requests.ts'

const queue = { consumerGroup: 'readers', topic: 'Stored', queueId: 0 }
const pull = { ...queue, queueOffset: 0, maxMsgNums: 1, commitOffset: 0, suspendTimeoutMillis: 0, subVersion: 0 }

test.each([
  { nodes: 1, restarts: false },
  { nodes: 1, restarts: true },
  { nodes: 3, restarts: false },
  { nodes: 3, restarts: true },
])(
  'with all $nodes disks full, reads continue and sends fail with "disk full" (leader restarts: $restarts)',
  async ({ nodes, restarts }) => {
    const { cluster, sendRequest, send, wait } = await idleGroup({ nodes })
    const read = async (machine = cluster.machines[0]): Promise<string[]> =>
      bodiesOf(
        await sendRequest(RequestCode.PULL_MESSAGE, { ...pull, sysFlag: 4, subscription: '*' }, undefined, machine),
      )
    expect((await send('Stored', 'kept')).code).toBe(0)
    // The node sets up its space reserve meanwhile.
    await wait(3_000)
    expect(await read()).toEqual(['kept'])

    const leader = present(cluster.leader, 'a leader')
    for (const { disk } of cluster.machines) disk.faults.capacityBytes = disk.usedBytes
    const large = 'x'.repeat(20_000)
    // The first sends may fit into space that was preallocated or released.
    const sendUntilFull = async (): Promise<void> => {
      while ((await send('Stored', large, leader).catch(() => undefined))?.code === 0);
    }
    await sendUntilFull()
    if (restarts) {
      cluster.kill(leader)
      cluster.boot(leader)
      await wait(5_000)
      await sendUntilFull()
    }
    await wait(10_000)
    await sendUntilFull()
    for (const machine of cluster.machines) {
      expect((await send('Stored', large, machine)).remark).toMatch(/disk full/)
      expect(await read(machine)).toEqual(['kept'])
      const end = await sendRequest(RequestCode.GET_MAX_OFFSET, queue, undefined, machine)
      expect(Number(end.fields.get('offset'))).toBeGreaterThan(0)
    }

    for (const { disk } of cluster.machines) disk.faults.capacityBytes = Infinity
    await wait(15_000)
    expect((await send('Stored', large)).code).toBe(0)
  },
)

test('a leader that is writable again assigns queueOffsets after those of its uncommitted messages', async () => {
  const { cluster, host, sendRequest, send, wait } = await idleGroup({ nodes: 3 })
  expect((await send('Stored', 'first')).code).toBe(0)
  await wait(3_000)
  const leader = present(cluster.leader, 'a leader')
  const followers = cluster.machines.filter((machine) => machine !== leader)
  for (const { disk } of followers) disk.faults.capacityBytes = disk.usedBytes
  const large = { code: RequestCode.SEND_MESSAGE, header: sendHeader('Stored'), body: Buffer.alloc(20_000) }
  for (let sent = 0; sent < 15; sent++) {
    host.invoke(addressOf(leader), large).catch(() => {})
    await wait(1)
  }
  await wait(500)
  expect((await send('Stored', 'refused', leader)).remark).toMatch(/disk full/)

  // Slow syncs keep the large messages uncommitted until after the next send is accepted.
  for (const { disk } of cluster.machines) disk.faults = { ...noDiskFaults(), slowSyncRate: 1, slowSyncMs: 60 }
  let response = await send('Stored', 'last', leader)
  while (response.code !== 0) response = await send('Stored', 'last', leader)
  const queueOffset = Number(response.fields.get('queueOffset'))
  const header = { ...pull, queueOffset, sysFlag: 4, subscription: '*' }
  expect(bodiesOf(await sendRequest(RequestCode.PULL_MESSAGE, header))).toEqual(['last'])
})

test.each([1, 3])(
  'the retry of a send that met %i newly full disks does not report it as not stored',
  async (nodes) => {
    const { cluster, sendRequest, send, wait } = await idleGroup({ nodes })
    await send('Stored', 'kept')
    await wait(3_000)
    const leader = present(cluster.leader, 'a leader')
    for (const { disk } of cluster.machines) disk.faults.capacityBytes = disk.usedBytes
    const attempt = (id: number) => {
      const header = { ...sendHeader('Stored'), properties: `UNIQ_KEY\u0001${id}` }
      return sendRequest(RequestCode.SEND_MESSAGE, header, Buffer.alloc(20_000), leader)
    }
    let id = 0
    let first = await attempt(id)
    while (first.code === 0) first = await attempt(++id)
    for (const { code, remark } of [first, await attempt(id), await attempt(id)]) {
      expect([code, remark]).toEqual([1, expect.stringMatching(/^UNKNOWN/)])
      expect(remark).not.toContain('not stored')
    }
  },
)

test.each([
  { modes: { flush: 'sync', replication: 'sync' }, full: 'one disk' },
  { modes: { flush: 'sync', replication: 'sync' }, full: 'every disk' },
  { modes: { flush: 'async', replication: 'async' }, full: 'every disk' },
] as const)(
  'nodes wait for space if overwrites fail on $full during an election ($modes.flush)',
  async ({ modes, full }) => {
    const { cluster, send, wait } = await idleGroup({ nodes: 3, modes })
    expect((await send('Stored', 'kept')).code).toBe(0)
    await wait(3_000)
    const leader = present(cluster.leader, 'a leader')
    const others = cluster.machines.filter((machine) => machine !== leader)
    const processes = others.map((machine) => machine.process)
    const disks = others.slice(full === 'one disk' ? 1 : 0).map(({ disk }) => disk)
    for (const disk of disks) {
      disk.isCopyOnWrite = true
      // Released space does not help either, as when a file system snapshot holds it.
      disk.faults.capacityBytes = 0
    }
    cluster.kill(leader)
    await wait(5_000)
    // A vote that cannot be saved is not cast.
    expect(cluster.leader).toBeUndefined()
    const reports = others.map((machine) => machine.process?.broker?.status.isDiskFull)
    expect(reports, 'a node that cannot save its vote reports a full disk').toContain(true)
    for (const disk of disks) disk.faults.capacityBytes = Infinity
    await wait(10_000)
    expect((await send('Stored', 'next')).code).toBe(0)
    expect(others.map((machine, at) => machine.process === processes[at])).toEqual([true, true])
  },
)

test('reserved space lets full copy-on-write disks elect a leader', async () => {
  const { cluster, send, wait } = await idleGroup({ nodes: 3 })
  expect((await send('Stored', 'kept')).code).toBe(0)
  await wait(15_000)
  for (const { disk } of cluster.machines) {
    disk.isCopyOnWrite = true
    disk.faults.capacityBytes = disk.usedBytes
  }
  cluster.kill(present(cluster.leader, 'a leader'))
  const processes = cluster.machines.map((machine) => machine.process)
  await wait(10_000)
  expect(cluster.leader).toBeDefined()
  expect(cluster.machines.every((machine, at) => machine.process === processes[at])).toBe(true)
})

test('a follower that a full disk has left behind finds a newer message by its offset message id', async () => {
  const { cluster, sendRequest, send, wait } = await idleGroup({ nodes: 3 })
  const follower = present(
    cluster.machines.find((machine) => machine !== cluster.leader),
    'a follower',
  )
  follower.disk.faults.capacityBytes = 0
  for (let count = 0; count < 10; count++) await send('Stored', 'x'.repeat(20_000))
  const messageId = present((await send('Stored', 'newer')).fields.get('msgId'), 'the offset message id')
  await wait(5_000)
  const offset = Number.parseInt(messageId.slice(-16), 16)
  const found = await sendRequest(RequestCode.VIEW_MESSAGE_BY_ID, { offset }, undefined, follower)
  expect(bodiesOf(found)).toEqual(['newer'])
})
