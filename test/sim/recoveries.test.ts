/** After committed messages are lost, new ones get other queueOffsets, so no consumer skips them. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fc } from '@fast-check/vitest'
import { expect, onTestFinished, test } from 'vitest'
import { noDiskFaults } from '../../sim/node/disk.ts'
import { addressOf, BROKER, type Machine } from '../../sim/node/machine.ts'
import { baseOf } from '../../src/broker/messaging/consume/recoveries.ts'
import { PushConsumer } from '../../src/client/consumer/push-consumer.ts'
import { GAP_STEP } from '../../src/domain/queue-gaps.ts'
import { present } from '../../src/lib/assert.ts'
import { RequestCode, ResponseCode } from '../../src/remoting/codes.ts'
import { bodiesOf, idleGroup } from './scripted-requests.ts'

const topic = 'tasks'
const ELECTION_MS = 5_000
const numbered = (prefix: string, count: number): string[] => Array.from({ length: count }, (_, at) => `${prefix}${at}`)
const NEW = numbered('new', 6)
const PULL = { maxMsgNums: 32, sysFlag: 4, commitOffset: 0, suspendTimeoutMillis: 0, subscription: '*', subVersion: 0 }
const pullAt = (queueOffset: number) => ({ ...PULL, queueOffset })

/** The queue has two messages that are flushed. */
async function asyncGroup({ nodes = 3 } = {}) {
  const group = await idleGroup(
    { nodes, modes: { flush: 'async', replication: 'sync' }, losesCommits: true },
    (cluster) => {
      cluster.hasBattery = () => false
    },
  )
  const { cluster, host, run, wait } = group
  const machines = cluster.machinesOf(BROKER)
  const leader = (): Machine => present(cluster.leaderOf(BROKER), 'a leader')
  // The first request after a power loss finds its connection broken.
  const request = (code: number, fields: object, to = leader()) => {
    const header = { consumerGroup: 'G', topic, queueId: 0, ...fields }
    return run(host.retryForever(() => host.invoke(addressOf(to), { code, header })))
  }
  async function sendTo(name: string, bodies: readonly string[]): Promise<void> {
    await request(RequestCode.GET_MAX_OFFSET, {})
    for (const body of bodies) expect((await group.send(name, body, leader())).code).toBe(ResponseCode.SUCCESS)
  }
  const send = (bodies: readonly string[]) => sendTo(topic, bodies)
  await run(host.admin.createTopic({ topic, queues: 1 }))
  await send(numbered('old', 2))
  return {
    ...group,
    machines,
    leader,
    send,
    sendTo,
    request,
    follower: () => present(machines.filter((one) => one !== leader() && one.process !== undefined)[0], 'a follower'),
    /** The bodies, or where the pull is redirected to. */
    pull: async (queueOffset: number, to = leader()) => {
      const response = await request(RequestCode.PULL_MESSAGE, pullAt(queueOffset), to)
      const isMoved = response.code === ResponseCode.PULL_OFFSET_MOVED
      return isMoved ? Number(response.fields.get('nextBeginOffset')) : bodiesOf(response)
    },
    /** Loses four messages and whatever `before` writes, and sends `after`. */
    loseMessages: async (before: () => Promise<unknown>, meanwhile = () => {}, after = NEW): Promise<void> => {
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
      await send(after)
    },
  }
}

test.each([
  ['a member of a group', { group: 'G' }],
  ['an ordered consumer', { group: 'G', ordered: true }],
  ['a broadcasting consumer', { group: 'B', model: 'broadcast' }],
] as const)('%s that has read lost messages receives each new one once', async (_kind, options) => {
  const { host, run, wait, loseMessages, started } = await asyncGroup()
  const directory = mkdtempSync(join(tmpdir(), 'offsets-'))
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }))
  const own = host.neighbor('10.0.2.9')
  const offsetFile = 'model' in options ? join(directory, 'offsets.json') : undefined
  const consumer = new PushConsumer({ ...own.consumerOptions(), ...options, offsetFile, from: 'first' }).subscribe(
    topic,
  )
  const received: string[] = []
  await started({
    start: () => consumer.run(({ body }) => Promise.resolve(void received.push(String(body)))),
    close: () => consumer.close(),
  })
  const until = async (body: string): Promise<void> => {
    while (!received.includes(body)) await host.sleep(1)
  }
  await run(until('old1'))
  await loseMessages(
    async () => {
      await run(until('lost3'))
      await wait(10)
      if (offsetFile === undefined) await run(consumer.commit())
    },
    () => own.clock.stall(2 * ELECTION_MS),
  )
  await wait(4 * ELECTION_MS)
  expect(received.filter((body) => body.startsWith('new'))).toEqual(NEW)
})

test.each([{ nodes: 1 }, { nodes: 3 }])('a position among lost messages leads to the new ones: %o', async (options) => {
  const { host, run, loseMessages, pull, request } = await asyncGroup(options)
  await loseMessages(async () => expect(await pull(2)).toEqual(numbered('lost', 4)))
  expect([await pull(6), await pull(2), await pull(1)]).toEqual([NEW, NEW, ['old1']])
  const end = Number((await request(RequestCode.GET_MAX_OFFSET, {})).fields.get('offset'))
  expect([end % GAP_STEP, await pull(end - 1)]).toEqual([NEW.length, NEW.slice(-1)])
  await run(host.retryForever(() => host.admin.createGroup('G')))
  expect((await request(RequestCode.UPDATE_CONSUMER_OFFSET, { commitOffset: 6 })).code).toBe(ResponseCode.SUCCESS)
})

test('so it does on a follower, under the next leader, and after all nodes have restarted', async () => {
  const { cluster, machines, loseMessages, pull, leader, follower, wait } = await asyncGroup()
  await loseMessages(() => pull(2))
  await wait(1_000)
  expect(await pull(6, follower())).toEqual(NEW)
  const first = leader()
  cluster.kill(first)
  await wait(ELECTION_MS)
  expect(await pull(6)).toEqual(NEW)
  for (const machine of machines) if (machine !== first) cluster.kill(machine)
  for (const machine of machines) cluster.boot(machine)
  await wait(ELECTION_MS)
  expect(await pull(6)).toEqual(NEW)
})

test('a consumer waits among lost messages until the first new one', async () => {
  const { loseMessages, pull, send } = await asyncGroup()
  await loseMessages(() => pull(2), undefined, [])
  expect(await pull(6)).toEqual([])
  await send(NEW)
  expect(await pull(6)).toEqual(NEW)
})

test('a new group may seek in a topic that is created after a recovery', async () => {
  const { cluster, host, run, wait, loseMessages, request, leader, sendTo } = await asyncGroup()
  await loseMessages(() => Promise.resolve())
  await run(host.retryForever(() => host.admin.createTopic({ topic: 'later', queues: 1 })))
  await sendTo('later', numbered('m', 9))
  cluster.kill(leader())
  await wait(ELECTION_MS)
  await sendTo('later', ['m9'])
  await run(host.retryForever(() => host.admin.createGroup('G')))
  const last = Number((await request(RequestCode.GET_MIN_OFFSET, { topic: 'later' })).fields.get('offset')) + 9
  await request(RequestCode.UPDATE_CONSUMER_OFFSET, { topic: 'later', commitOffset: last })
  expect((await request(RequestCode.QUERY_CONSUMER_OFFSET, { topic: 'later' })).fields.get('offset')).toBe(String(last))
  expect(bodiesOf(await request(RequestCode.PULL_MESSAGE, { ...pullAt(last), topic: 'later' }))).toEqual(['m9'])
})

test('a lost topic that is created again a day later starts beyond the position of a stopped consumer', async () => {
  const { cluster, host, run, loseMessages, request, sendTo } = await asyncGroup()
  await loseMessages(() => Promise.resolve())
  const pull = () => request(RequestCode.PULL_MESSAGE, { ...pullAt(4), topic: 'lost' })
  cluster.scheduler.skippedMs += 86_400_000
  await run(host.retryForever(() => host.admin.createTopic({ topic: 'lost', queues: 1 })))
  await sendTo('lost', NEW)
  expect(bodiesOf(await pull())).toEqual(NEW)
})

test('a recreated topic continues at the end of the deleted one, and a new group starts at its first message', async () => {
  const { cluster, host, run, wait, send, pull, request, leader } = await asyncGroup()
  await run(host.admin.deleteTopic(topic))
  await wait(1_000)
  cluster.kill(leader())
  await wait(ELECTION_MS)
  await run(host.admin.createTopic({ topic, queues: 1 }))
  expect(await pull(2)).toEqual([])
  await send(NEW)
  expect([await pull(0), await pull(2), await pull(7)]).toEqual([NEW, NEW, NEW.slice(-1)])
  expect((await request(RequestCode.QUERY_CONSUMER_OFFSET, {})).fields.get('offset')).toBe('2')
})

const NOW_MS = Date.UTC(2027, 0)
const STEP_MS = 4_000

test('a base exceeds all earlier ones in any sequence of elections, backups and restores', async () => {
  const event = fc.record({
    kind: fc.constantFrom('election', 'backup', 'restore'),
    pick: fc.nat(),
    sent: fc.nat(1_000),
  })
  const laterMs = fc.oneof(fc.constant(STEP_MS), fc.integer({ min: STEP_MS, max: 86_400_000 }))
  // The second log has a base from four single-node recoveries at level 5.
  const starts = fc.constantFrom({ highest: 90 }, { highest: 4e14 + 5, latest: { base: 4e14, atMs: NOW_MS } })
  const property = fc.property(starts, fc.array(fc.tuple(event, laterMs), { maxLength: 30 }), (start, events) => {
    let known: Parameters<typeof baseOf>[1] = start
    const backups = [known]
    let atMs = NOW_MS
    let issued = known.highest
    for (const [{ kind, pick, sent }, afterMs] of events) {
      atMs += afterMs
      if (kind === 'backup') backups.push(known)
      else {
        const base = baseOf(
          atMs,
          kind === 'restore' ? (backups[pick % backups.length] ?? known) : known,
          kind === 'restore',
        )
        expect([base > issued, base % GAP_STEP]).toEqual([true, 0])
        issued = base + sent
        known = { highest: issued, latest: { base, atMs } }
      }
    }
  })
  await fc.assert(property, { seed: 1, numRuns: 300 })
})

test('a restore passes elections within the same second, and the bases of level 5 that it has lost', () => {
  let known: Parameters<typeof baseOf>[1] = { highest: 90 }
  for (let election = 0; election < 5; election++) {
    const base = baseOf(NOW_MS, known)
    expect(base).toBeGreaterThan(known.highest)
    known = { highest: base + 10, latest: { base, atMs: NOW_MS } }
  }
  const afterSingleNodeRecovery = (NOW_MS - Date.UTC(2024, 0)) * 100 + 1_010_000 * 1e8
  expect(baseOf(NOW_MS, { highest: 90 }, true)).toBeGreaterThan(Math.max(known.highest, afterSingleNodeRecovery))
})

test('a leader whose clock is far behind leaves room for lost messages', () => {
  const base = baseOf(NOW_MS, { highest: 0 })
  expect(baseOf(NOW_MS - 3_600_000, { highest: base + 5, latest: { base, atMs: NOW_MS } })).toBeGreaterThan(base + 1e8)
})
