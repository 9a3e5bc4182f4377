/** After committed messages are lost, new ones reuse their queueOffsets. No consumer may skip those. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { Sites, STANDBY } from '../../sim/mirror/sites.ts'
import { call, senderTo } from '../../sim/cluster/row-kinds.ts'
import { noDiskFaults } from '../../sim/node/disk.ts'
import { addressOf, BROKER, type Machine } from '../../sim/node/machine.ts'
import { PushConsumer } from '../../src/client/consumer/push-consumer.ts'
import { present } from '../../src/lib/assert.ts'
import { RequestCode, ResponseCode } from '../../src/remoting/codes.ts'
import { bodiesOf, idleGroup } from './scripted-requests.ts'

const topic = 'tasks'
const ELECTION_MS = 5_000
const numbered = (prefix: string, count: number): string[] => Array.from({ length: count }, (_, at) => `${prefix}${at}`)
const NEW = numbered('new', 6)

/** The queue has two messages that are flushed. */
async function asyncGroup({ nodes = 3 } = {}) {
  const group = await idleGroup({ nodes, modes: { flush: 'async', replication: 'sync' } }, (cluster) => {
    cluster.hasBattery = () => false
  })
  const { cluster, host, run, wait } = group
  const machines = cluster.machinesOf(BROKER)
  const leader = (): Machine => present(cluster.leaderOf(BROKER), 'a leader')
  async function send(bodies: readonly string[]): Promise<void> {
    for (const body of bodies) expect((await group.send(topic, body, leader())).code).toBe(ResponseCode.SUCCESS)
  }
  await run(host.admin.createTopic({ topic, queues: 1 }))
  await send(numbered('old', 2))
  // The first request after a power loss finds its connection broken.
  const request = (code: number, fields: object, to = leader()) => {
    const header = { consumerGroup: 'G', topic, queueId: 0, ...fields }
    return run(host.retryForever(() => host.invoke(addressOf(to), { code, header })))
  }
  return {
    ...group,
    machines,
    leader,
    send,
    request,
    follower: () => present(machines.filter((one) => one !== leader() && one.process !== undefined)[0], 'a follower'),
    /** The bodies, or where the pull is redirected to. */
    pull: async (queueOffset: number, to = leader()) => {
      const header = { queueOffset, maxMsgNums: 32, sysFlag: 4, commitOffset: 0, suspendTimeoutMillis: 0 }
      const response = await request(RequestCode.PULL_MESSAGE, { ...header, subscription: '*', subVersion: 0 }, to)
      const isMoved = response.code === ResponseCode.PULL_OFFSET_MOVED
      return isMoved ? Number(response.fields.get('nextBeginOffset')) : bodiesOf(response)
    },
    /** Loses four messages and whatever `before` writes, and sends `NEW` in their place. */
    loseMessages: async (before: () => Promise<unknown>, meanwhile = () => {}): Promise<void> => {
      await wait(2_000)
      for (const { disk } of machines) disk.faults = { ...disk.faults, slowSyncRate: 1, slowSyncMs: 5_000 }
      await send(numbered('lost', 4))
      await before()
      for (const machine of machines) cluster.powerLoss(machine, true)
      meanwhile()
      for (const machine of machines) {
        machine.disk.faults = noDiskFaults()
        cluster.boot(machine)
      }
      await wait(ELECTION_MS)
      expect((await request(RequestCode.GET_MAX_OFFSET, {})).fields.get('offset')).toBe('2')
      await send(NEW)
    },
  }
}

test.each([
  ['a member of a group', { group: 'G' }],
  ['an ordered consumer', { group: 'G', ordered: true }],
  ['a broadcasting consumer', { group: 'B', model: 'broadcast' }],
] as const)('%s that has read lost messages receives the new ones', async (_kind, options) => {
  const { host, run, wait, loseMessages, started } = await asyncGroup()
  const directory = mkdtempSync(join(tmpdir(), 'offsets-'))
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }))
  const own = host.neighbor('10.0.2.9')
  const offsetFile = 'model' in options ? join(directory, 'offsets.json') : undefined
  const consumer = new PushConsumer({ ...own.consumerOptions(), ...options, offsetFile, from: 'first' }).subscribe(
    topic,
  )
  const received = new Set<string>()
  await started({
    start: () => consumer.run(({ body }) => Promise.resolve(void received.add(String(body)))),
    close: () => consumer.close(),
  })
  const until = async (body: string): Promise<void> => {
    while (!received.has(body)) await host.sleep(1)
  }
  await run(until('old1'))
  await loseMessages(
    () => run(until('lost3')),
    () => own.clock.stall(2 * ELECTION_MS),
  )
  await wait(4 * ELECTION_MS)
  expect([...received].filter((body) => body.startsWith('new'))).toEqual(NEW)
})

test.each([{ nodes: 1 }, { nodes: 3 }])(
  'a group that was lost too continues at the first new message: %o',
  async (options) => {
    const { loseMessages, pull, request } = await asyncGroup(options)
    await loseMessages(async () => expect(await pull(2)).toEqual(numbered('lost', 4)))
    expect(await pull(6)).toBe(2)
    expect(await pull(2)).toEqual(NEW)
    expect(await pull(6)).toEqual(NEW.slice(4))
    expect((await request(RequestCode.UPDATE_CONSUMER_OFFSET, { commitOffset: 8 })).remark).toBeFalsy()
  },
)

test('a follower redirects too, and so does the next leader', async () => {
  const { cluster, loseMessages, pull, leader, follower, wait } = await asyncGroup()
  await loseMessages(() => pull(2))
  await wait(1_000)
  expect(await pull(6, follower())).toBe(2)
  cluster.kill(leader())
  await wait(ELECTION_MS)
  expect(await pull(6)).toBe(2)
})

test('a stale commit is ignored after all nodes have restarted, and a reader of a follower may commit', async () => {
  const { cluster, host, run, machines, loseMessages, pull, follower, request, wait } = await asyncGroup()
  const commit = async (commitOffset: number, to?: Machine) => {
    await request(RequestCode.UPDATE_CONSUMER_OFFSET, { commitOffset }, to)
    return (await request(RequestCode.QUERY_CONSUMER_OFFSET, { setZeroIfNotFound: false })).fields.get('offset')
  }
  await run(host.admin.createGroup('G'))
  await commit(1)
  await loseMessages(() => pull(2))
  await wait(2_000)
  for (const machine of machines) cluster.kill(machine)
  for (const machine of machines) cluster.boot(machine)
  await wait(ELECTION_MS)
  expect([await commit(6), await pull(6, follower())]).toEqual(['1', 1])
  expect(await pull(1, follower())).toEqual(['old1', ...NEW])
  await wait(1_000)
  expect(await commit(6, follower())).toBe('6')
})

test('a mirror that has copied lost messages stops, and copies the new ones after a resync', async () => {
  const { cluster, host, run, wait, loseMessages, pull } = await asyncGroup({ nodes: 1 })
  const sites = new Sites(cluster, host, 1)
  await sites.standbyNamesrv.start()
  const standby = present(cluster.machinesOf(STANDBY)[0], 'a node')
  cluster.boot(standby)
  await run(sites.createMirror('out', [topic]))
  await wait(ELECTION_MS)
  const copied = async (): Promise<void> => {
    for (let bodies = await pull(0, standby); !Array.isArray(bodies) || bodies.length < 6; ) {
      bodies = await pull(0, standby)
    }
  }
  await loseMessages(copied, () => standby.process?.clock.stall(2 * ELECTION_MS))
  await wait(6 * ELECTION_MS)
  expect(await pull(0, standby)).toEqual([...numbered('old', 2), ...numbered('lost', 4)])
  await run(call(senderTo(host.invoke, addressOf(standby)), 'resyncMirror', { name: 'out', topic }))
  await wait(6 * ELECTION_MS)
  expect(await pull(0, standby)).toEqual([...numbered('old', 2), ...NEW])
})
