/**
 * The readers of a queue whose messages were carried: it has gaps, and messages below the start of the log. Backups and
 * the console are in `test/cluster/extensions/carry`.
 */
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { Sites, STANDBY } from '../../sim/mirror/sites.ts'
import { DiskView } from '../../sim/node/disk-view.ts'
import { simulatedDriver } from '../../sim/node/driver.ts'
import { addressOf, BROKER } from '../../sim/node/machine.ts'
import { SimulatedStore } from '../../sim/tier/store.ts'
import { MirrorSession } from '../../src/broker/extensions/mirror/session.ts'
import { mirrorCommands } from '../../src/broker/extensions/mirror/tables.ts'
import { subscriptionGroup } from '../../src/broker/foundation/metadata/subscription-groups.ts'
import { AdminConnection, Messages, Producer, queueUnits } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import { seededRandom } from '../../src/lib/prng.ts'
import { BENCH_TOPIC } from '../../src/message/topic-name.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { updateTopic, YEAR } from '../../testkit/tier.ts'
import { PopClient } from '../../testkit/workloads/pop-client.ts'
import { bodiesOf, idleGroup, sendHeader } from './scripted-requests.ts'
import { topic as staticTopic, twoGroups } from './two-groups.ts'

type Group = Awaited<ReturnType<typeof idleGroup>>
type Harness = Pick<Group, 'cluster' | 'host' | 'run'>

const topic = 'tasks'
const HELD = ['m3', 'm4', 'm17']
const numbered = (count: number, from = 0): string[] => Array.from({ length: count }, (_, at) => `m${from + at}`)

const keyOf = (at: number): string => (at % 3 === 0 ? 'idle' : 'active')

/** Requests to whichever node leads a group. */
function requestsTo({ cluster, host, run }: Harness, group: string, brokerName = group) {
  const address = (): string => addressOf(present(cluster.leaderOf(group), 'a leader'))
  const wait = (ms: number): Promise<unknown> => cluster.run(cluster.scheduler.nowMs + ms)
  const request = (code: number, header: Record<string, string | number | boolean>, body = '') =>
    run(host.invoke(address(), { code, header, body: Buffer.from(body) }))
  const driver = { ...simulatedDriver(cluster, host), brokerName, nodeAddress: address }
  return {
    address,
    request,
    wait,
    async send(to: string, bodies: readonly string[], more: (at: number) => object = () => ({})): Promise<void> {
      for (const [at, body] of bodies.entries()) {
        const { remark = '' } = await request(RequestCode.SEND_MESSAGE, { ...sendHeader(to), ...more(at) }, body)
        expect(remark).toBe('')
      }
    },
    /** Pops everything, and acknowledges all except `held`. */
    async consume(from: string, held: readonly string[], invisibleMs = 3_600_000): Promise<string[]> {
      const client = new PopClient(driver, { group: 'workers', topic: from, isOrdered: false, invisibleMs })
      const bodies: string[] = []
      for (let all = await run(client.pop()); all?.length !== 0; all = await run(client.pop())) {
        for (const popped of present(all, 'a response')) {
          bodies.push(String(popped.message.body))
          if (!held.includes(String(popped.message.body))) await run(client.acknowledge(popped))
        }
      }
      return bodies
    },
    async pullAll(from: string, queueId = 0): Promise<string[]> {
      const bodies: string[] = []
      const header = { consumerGroup: 'TOOLS_CONSUMER', topic: from, queueId, maxMsgNums: 32, sysFlag: 4 }
      const rest = { subscription: '*', commitOffset: 0, suspendTimeoutMillis: 0, subVersion: 0 }
      for (let queueOffset = 0; ;) {
        const response = await request(RequestCode.PULL_MESSAGE, { ...header, ...rest, queueOffset })
        bodies.push(...bodiesOf(response))
        const next = Number(response.fields.get('nextBeginOffset'))
        if (!(next > queueOffset)) return bodies
        queueOffset = next
      }
    },
    async fillDisk(): Promise<void> {
      const spy = vi.spyOn(DiskView.prototype, 'space').mockResolvedValue({ totalBytes: 1e10, freeBytes: 8e8 })
      await this.send(BENCH_TOPIC, Array<string>(8).fill('x'.repeat(20_000)))
      await wait(12_000)
      spy.mockRestore()
    },
    /** Makes everything that was written so far leave its segments. */
    async turnOver(): Promise<void> {
      await this.fillDisk()
      const { fields } = await request(RequestCode.GET_MIN_OFFSET, { topic: BENCH_TOPIC, queueId: 0 })
      expect(Number(fields.get('offset'))).toBeGreaterThan(0)
    },
  }
}

async function groupWithTopic(options: { queues?: number } = {}, configure?: Parameters<typeof idleGroup>[1]) {
  const group = await idleGroup({ nodes: 1 }, configure)
  await group.run(group.host.admin.createTopic({ topic, queues: 1, ...options }))
  await group.run(group.host.admin.call(BROKER, 'defineGroup', { group: subscriptionGroup('workers') }))
  return { ...group, source: requestsTo(group, BROKER) }
}

async function withStandby(group: Harness) {
  const { cluster, host, run } = group
  const sites = new Sites(cluster, host, 1)
  await sites.standbyNamesrv.start()
  for (const machine of cluster.machinesOf(STANDBY)) cluster.boot(machine)
  const standby = requestsTo(group, STANDBY, BROKER)
  const problems = async () => (await run(sites.stateOf('out'))).progress.problems.map(({ kind }) => kind)
  async function mirror(): Promise<void> {
    await run(sites.createMirror('out', [topic]))
    await standby.wait(5_000)
  }
  return { sites, standby, problems, mirror }
}

describe('a mirror', () => {
  test.each([6, 2])('copies the popped messages between the gaps of a topic with perm %i', async (perm) => {
    const group = await groupWithTopic()
    const { source, run } = group
    const setPerm = (value: number) => {
      const config = { readQueueNums: 1, writeQueueNums: 1, topicFilterType: 'SINGLE_TAG', order: false }
      return source.request(RequestCode.UPDATE_AND_CREATE_TOPIC, {
        topic,
        defaultTopic: 'TBW102',
        ...config,
        perm: value,
      })
    }
    await source.send(topic, numbered(30))
    await source.consume(topic, HELD, 60_000)
    await source.turnOver()
    expect(await source.pullAll(topic)).toEqual(HELD)
    await setPerm(perm)
    const { sites, standby, problems, mirror } = await withStandby(group)
    await mirror()
    await source.send(topic, ['new'])
    await setPerm(6)
    await source.wait(12_000)
    expect([await problems(), await standby.pullAll(topic)]).toEqual([[], [...HELD, 'new']])
    await run(sites.promote('out', {}))
    await source.wait(60_000)
    expect((await standby.consume(topic, [])).toSorted()).toEqual([...HELD, 'new'].toSorted())
  })

  test('is not promoted while a consumer holds messages that the standby has deleted', async () => {
    const group = await groupWithTopic()
    const { source, run } = group
    const { sites, standby, mirror } = await withStandby(group)
    await source.send(topic, numbered(30))
    await source.consume(topic, HELD, 30_000)
    await mirror()
    await standby.turnOver()
    expect(await standby.pullAll(topic)).toEqual([])
    const promoted = sites.promote('out', {})
    await source.wait(3_000)
    expect(sites.passive).toBe(STANDBY)
    // Once they are visible again, they are retries, which a promotion reads from the source.
    await run(promoted)
    await source.wait(15_000)
    expect((await standby.consume(topic, [])).toSorted()).toEqual(HELD.toSorted())
  })

  test.each(['fence', 'open'])(
    'delivers the popped messages that it reports as transferred, if the standby deletes before the %s',
    async (step) => {
      const group = await groupWithTopic()
      const { source, run } = group
      const { sites, standby, mirror } = await withStandby(group)
      const bodies = numbered(20)
      await source.send(topic, bodies)
      await source.consume(topic, bodies, 60_000)
      await mirror()
      await standby.send(BENCH_TOPIC, Array<string>(8).fill('x'.repeat(20_000)))
      const reached = Promise.withResolvers<void>()
      const released = Promise.withResolvers<void>()
      // One moment is after the popped messages were read from the source, and the other after they were counted.
      const propose = MirrorSession.prototype.propose // oxlint-disable-line typescript/unbound-method
      const spy = vi.spyOn(MirrorSession.prototype, 'propose')
      onTestFinished(() => spy.mockRestore())
      spy.mockImplementation(async function (this: MirrorSession, ...args) {
        if (step === 'open' ? this.mirror.phase === 'opening' : mirrorCommands.restart.is(args[0])) {
          reached.resolve()
          await released.promise
        }
        return propose.apply(this, args)
      })
      const promoted = sites.promote('out', {})
      await run(reached.promise)
      await standby.fillDisk()
      released.resolve()
      await run(promoted)
      await source.wait(65_000)
      expect((await standby.consume(topic, [])).toSorted()).toEqual(bodies.toSorted())
    },
  )

  test('reports the messages that it has missed, and a resync keeps those that are still held', async () => {
    const group = await groupWithTopic()
    const { source, cluster, run } = group
    const { sites, standby, problems, mirror } = await withStandby(group)
    await source.send(topic, numbered(10))
    await mirror()
    for (const machine of cluster.machinesOf(STANDBY)) cluster.kill(machine)
    await source.send(topic, numbered(20, 10))
    await source.consume(topic, HELD)
    await source.turnOver()
    for (const machine of cluster.machinesOf(STANDBY)) cluster.boot(machine)
    await source.wait(8_000)
    expect(await problems()).toEqual(['expired'])
    await run(sites.promote('out', { resyncs: true }))
    expect(await standby.pullAll(topic)).toEqual(HELD)
  })

  test('lists the messages between gaps in their light message queue, in order', async () => {
    const group = await groupWithTopic({ queues: 2 })
    const { source } = group
    const light = '%LMQ%device'
    const listed = [1, 4, 5, 8, 11]
    await source.send(topic, numbered(14), (at) => ({
      queueId: at % 2,
      ...(listed.includes(at) && { properties: `INNER_MULTI_DISPATCH\u0001${light}` }),
    }))
    const bodies = listed.map((at) => `m${at}`)
    await source.consume(topic, bodies)
    await source.turnOver()
    const { standby, problems, mirror } = await withStandby(group)
    await mirror()
    // The queues of an ordinary topic are copied independently, so only the order within each is kept.
    expect([await problems(), (await standby.pullAll(light)).toSorted()]).toEqual([[], bodies.toSorted()])
  })

  test('keeps the order of a lite key across queues with gaps', async () => {
    const group = await idleGroup({ nodes: 1 })
    const { host, run, cluster } = group
    const source = requestsTo(group, BROKER)
    await run(host.admin.createTopic({ topic, queues: 2, messageType: 'LITE' }))
    const attributes = { '+lite.bind.topic': topic, '+lite.sub.wildcard': 'true' }
    await run(host.admin.call(BROKER, 'defineGroup', { group: subscriptionGroup('keys', { attributes }) }))
    await source.send(topic, numbered(16), (at) => ({ queueId: at % 2, properties: `__LITE_TOPIC\u0001${keyOf(at)}` }))
    const options = { group: 'keys', topic, isOrdered: true, isLite: true, invisibleMs: 10_000 }
    async function consume(site: { address(): string }, key: string): Promise<string[]> {
      const client = new PopClient({ ...simulatedDriver(cluster, host), nodeAddress: () => site.address() }, options)
      const bodies: string[] = []
      for (let round = 0; round < 12; round++) {
        for (const popped of (await run(client.pop())) ?? []) {
          const body = String(popped.message.body)
          if (keyOf(Number(body.slice(1))) === key && (await run(client.acknowledge(popped)))) bodies.push(body)
        }
      }
      return bodies
    }
    expect(await consume(source, 'active')).toHaveLength(10)
    await source.turnOver()
    expect(await source.pullAll(topic)).toEqual(['m0', 'm6', 'm12'])
    const { sites, standby, problems, mirror } = await withStandby(group)
    await mirror()
    expect(await problems()).toEqual([])
    await run(sites.promote('out', {}))
    await source.wait(10_000)
    expect(await consume(standby, 'idle')).toEqual(numbered(16).filter((_, at) => keyOf(at) === 'idle'))
  })
})

test('a static queue moves with its gaps and its popped messages', async () => {
  const cluster = await twoGroups()
  const { host, operator, run, home, other } = cluster
  const source = requestsTo(cluster, home)
  await run(host.admin.createGroup('workers'))
  await run(host.admin.createTopic({ topic: BENCH_TOPIC, broker: home, queues: 1 }))
  await source.send(staticTopic, numbered(30))
  await source.consume(staticTopic, HELD, 30_000)
  await source.turnOver()
  await run(host.admin.moveQueue(staticTopic, 0, other).then(() => operator.waitForMoves()))
  const target = requestsTo(cluster, other)
  expect(await target.pullAll(staticTopic)).toEqual(HELD)
  await source.wait(35_000)
  expect((await target.consume(staticTopic, [])).toSorted()).toEqual(HELD.toSorted())
})

test('a topic that becomes tiered keeps its carried messages before those in the store', async () => {
  const { source, host, run } = await groupWithTopic({}, (cluster) => void new SimulatedStore(cluster, seededRandom(1)))
  await run(host.admin.createTopic({ topic: BENCH_TOPIC, queues: 1 }))
  await source.send(topic, numbered(30))
  await source.consume(topic, HELD)
  await source.turnOver()
  await run(updateTopic(host.invoke, source.address(), { topic, queues: 1 }, YEAR))
  await source.send(topic, ['tiered'])
  for (let round = 0; round < 2; round++) await source.turnOver()
  expect(await source.pullAll(topic)).toEqual([...HELD, 'tiered'])
})

test.each([
  { held: 'all', keeps: () => true },
  { held: 'every second one', keeps: (at: number) => at % 2 === 0 },
  { held: 'one', keeps: (at: number) => at === 70 },
])('queries find the messages of compressed batches when $held is carried', async ({ keeps }) => {
  const { source, host, run, started, cluster } = await groupWithTopic()
  const producer = await started(new Producer({ ...host.producerOptions('p'), batch: { compression: 'zstd' } }))
  const bodies = numbered(150).map((name) => name.padEnd(1_400, ' json'))
  const outgoing = bodies.map((body, at) => ({ topic, body, keys: [`k${at}`] }))
  const usedBytes = (): number => present(cluster.leader, 'a leader').disk.usedBytes
  for (let at = 0; at < outgoing.length; at += 50) await run(producer.sendBatch(outgoing.slice(at, at + 50)))
  const connection = new AdminConnection(host.options())
  onTestFinished(() => connection.close())
  const messages = new Messages(connection)
  const queue = { topic, brokerName: BROKER, queueId: 0 }
  const original = present(await run(messages.byOffset(queue, 70)), 'the message')
  const held = bodies.filter((_, at) => keeps(at))
  await source.consume(topic, held)
  const before = usedBytes()
  for (let round = 0; round < 2; round++) await source.turnOver()
  // The active segment and the reserve may have grown, but 210 kB of unpacked messages would not fit.
  expect(usedBytes() - before).toBeLessThan(150_000)

  expect(await source.pullAll(topic)).toEqual(expect.arrayContaining(held))
  expect(await run(messages.byOffset(queue, 70))).toEqual(original)
  expect(await run(messages.byId(original.offsetMessageId))).toEqual(original)
  const found = [
    await run(messages.byId(original.messageId, topic)),
    ...(await run(messages.byKey({ topic, key: 'k70' }))),
  ]
  expect(found.map((one) => [one?.queueOffset, String(one?.body)])).toEqual([
    [70, bodies[70]],
    [70, bodies[70]],
  ])
  const { units } = await run(queueUnits(connection, { queue, from: 70, count: 1 }))
  expect(units).toMatchObject([{ queueOffset: 70, offset: original.offset }])
  const byTime = await source.request(RequestCode.SEARCH_OFFSET_BY_TIMESTAMP, {
    topic,
    queueId: 0,
    timestamp: original.storeTimestampMs,
  })
  expect(Number(byTime.fields.get('offset'))).toBe(held.length === 1 ? 70 : 50)
})
