/** The order of lite topics while queues and broker groups come and go, and in a mirror. */
import { setTimeout } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { register as clusterCommand } from '../../../../src/cli/commands/cluster/cluster.ts'
import { register as groupCommand } from '../../../../src/cli/commands/messages/group.ts'
import { register as topicCommand } from '../../../../src/cli/commands/messages/topic.ts'
import { MirrorAdmin } from '../../../../src/client/admin/migration/mirrors.ts'
import { Admin, AdminConnection, LiteConsumer, Producer } from '../../../../src/client/index.ts'
import type { StartClusterOptions } from '../../../../src/index.ts'
import { present } from '../../../../src/lib/assert.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import { encodeBatch } from '../../../../src/message/batch.ts'
import { RequestCode } from '../../../../src/remoting/codes.ts'
import { sendRaw } from '../../../../testkit/raw-request.ts'
import { opened } from '../../../support/open.ts'
import { runWith } from '../../../support/terminal.ts'
import { until } from '../../../support/until.ts'
import { startCluster } from '../../../support/cluster.ts'
import { PATIENT_SENDS } from '../../../support/tolerate-stalls.ts'

const topic = 'Orders'
const B = 'broker-b'
const eventually = { timeout: 25_000 }
const range = (length: number): number[] => Array.from({ length }, (_, at) => at)
const keys = range(20).map((at) => `order-${at}`)
const each = (steps: readonly number[]) => Object.fromEntries(keys.map((key) => [key, steps]))

async function start(options: StartClusterOptions) {
  const cluster = opened(await startCluster({ nodes: 1, flush: 'async', ...options }))
  const { namesrv } = cluster
  const connection = opened(new AdminConnection({ namesrv }))
  const admin = new Admin(connection)
  async function cli(line: string) {
    const outcome = await runWith([topicCommand, groupCommand, clusterCommand])([...line.split(' '), '-n', namesrv])
    expect(outcome.error).toBeUndefined()
    return outcome
  }
  /** Resolves with a producer that knows the given number of queues. */
  async function producerFor(queues: number) {
    await until('the route has the queues', async () => (await admin.route(topic))?.writeQueues.length === queues)
    const producer = opened(new Producer({ namesrv, ...PATIENT_SENDS, log: silentLog }))
    await producer.start()
    const send = (step: number) =>
      Promise.all(keys.map((liteTopic) => producer.send({ topic, liteTopic, body: String(step) })))
    return { send }
  }
  async function consume(group: string, subscribed: readonly string[] = [], handled?: Promise<void>) {
    const steps: Record<string, number[]> = {}
    const consumer = opened(
      new LiteConsumer({
        namesrv,
        group,
        topic,
        log: silentLog,
        invisibleMs: 600_000,
        routeRefreshMs: 200,
        concurrency: 64,
      }),
    )
    if (subscribed.length > 0) await consumer.subscribe(subscribed)
    await consumer.run(async ({ liteTopic = '', body }) => {
      ;(steps[liteTopic] ??= []).push(Number(body.toString()))
      await handled
    })
    return { steps, close: () => consumer.close() }
  }
  return { cluster, connection, admin, cli, producerFor, consume }
}

async function consumeInBoth(consume: Awaited<ReturnType<typeof start>>['consume'], handled?: Promise<void>) {
  const consumers = [await consume('all', [], handled), await consume('some', keys, handled)]
  const received = (count: number, timeout = eventually.timeout) =>
    expect.poll(() => consumers.map(({ steps }) => steps), { timeout }).toEqual(consumers.map(() => each(range(count))))
  return { received }
}

test('a mirror keeps the order and the offsets of keys that span several queues', async () => {
  const [source, standby] = await Promise.all([start({}), start({})])
  await source.cli(`topic create ${topic} --type LITE --queues 4`)
  await source.cli(`group create all --lite ${topic}`)
  await source.cli(`group create some --lite ${topic} --lite-mode shared`)
  await source.producerFor(4)
  // Like a stock remoting producer, which takes the queues in turn.
  async function send(step: number): Promise<void> {
    const [address = ''] = source.cluster.nodes.map((node) => node.address)
    const header = { a: 'shop', b: topic, c: 'TBW102', d: 4, e: 3 - (step % 4), f: 0, g: 1, h: 0, m: true }
    const members = keys.map((key) => ({
      flag: 0,
      body: Buffer.from(String(step)),
      properties: `__LITE_TOPIC\u0001${key}\u0002`,
    }))
    expect(await sendRaw(address, RequestCode.SEND_BATCH_MESSAGE, header, encodeBatch(members))).toMatchObject({
      code: 0,
    })
  }
  for (const step of range(3)) await send(step)
  for (const { steps, close } of [await source.consume('all'), await source.consume('some', keys)]) {
    await expect.poll(() => steps, eventually).toEqual(each(range(3)))
    await close()
  }
  await until('the offsets in the parent have followed', async () =>
    (await source.admin.groupStats('all')).every((queue) => queue.consumerOffset === queue.brokerOffset),
  )
  for (const step of range(10).slice(3)) await send(step)
  const mirrors = new MirrorAdmin(standby.connection)
  await mirrors.create({ name: 'dr', source: { namesrvs: [source.cluster.namesrv] }, topics: [topic] })
  for (const step of range(40).slice(10)) await send(step)
  await mirrors.promote('dr', false)
  await expect.poll(async () => (await mirrors.list()).mirrors[0]?.phase, eventually).toBe('promoted')
  await (await standby.producerFor(4)).send(40)
  for (const { steps } of [await standby.consume('all'), await standby.consume('some', keys)]) {
    await until('the last step', () => keys.every((key) => steps[key]?.includes(40)), 20_000)
    expect(steps).toEqual(each(range(41).slice(3)))
  }
})

test('consumers follow added queues, an added group and a drain, which warns about the order', async () => {
  const { admin, cli, producerFor, consume } = await start({ brokers: 2 })
  await cli(`topic create ${topic} --type LITE --queues 2 --broker ${B}`)
  await cli(`group create all --lite ${topic}`)
  await cli(`group create some --lite ${topic} --lite-mode exclusive`)
  await (await producerFor(2)).send(0)
  await cli(`topic set ${topic} --queues 6`)
  await (await producerFor(6)).send(1)
  const { received } = await consumeInBoth(consume)
  await received(2)
  const { notes } = await cli(`topic spread ${topic} --yes`)
  const { send } = await producerFor(12)
  await send(2)
  await received(3)
  const { warnings } = await admin.drainBrokerGroup(B)
  await send(3)
  await received(4)
  await expect.poll(async () => (await admin.drainStatus(B)).remains, eventually).toEqual([])
  expect(`${notes}${warnings.join()}`).not.toContain('static')
  expect(warnings.join()).toMatch(/overtake an unread one: Orders/)
})

test('keys stay in a group that has lost its quorum, and continue at once after a transfer of leadership', async () => {
  const { cluster, cli, admin, producerFor, consume } = await start({ brokers: 2, nodes: 3 })
  await cli(`topic create ${topic} --type LITE --queues 2`)
  await cli(`group create all --lite ${topic}`)
  await cli(`group create some --lite ${topic} --lite-mode shared`)
  const { send } = await producerFor(4)
  const handled = Promise.withResolvers<void>()
  const { received } = await consumeInBoth(consume, handled.promise)
  const homesOf = async (step: number) => (await send(step)).map(({ queue }) => queue.brokerName)
  const followers = () => cluster.nodes.filter((node) => node.broker === B && node !== cluster.leader(B))
  const homes = await homesOf(0)
  await received(1)
  const down = followers()
  for (const node of down) cluster.kill(node)
  await until('the leader has stepped down', () => cluster.leader(B) === undefined)
  // The acknowledgements now fail, and their keys would wait for the invisible time unless they were repeated.
  handled.resolve()
  const sending = homesOf(1)
  // Longer than a client otherwise repeats an acknowledgement.
  await setTimeout(10_000)
  for (const node of down) await cluster.restart(node)
  expect(await sending).toEqual(homes)
  await received(2)
  for (const step of [2, 3]) {
    await admin.transferLeader({ broker: B, to: present(followers()[0], 'a follower').id })
    // The polls that the old leader passes on, and those that replace them, are then both waiting.
    await setTimeout(1_000)
    await send(step)
    await received(step + 1, 10_000)
  }
})
