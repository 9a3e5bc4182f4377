/** A group that changes between a client that pulls and one that only pops, as the gRPC SDKs do. */
import { expect, onTestFinished, test } from 'vitest'
import { simulatedDriver } from '../../sim/node/driver.ts'
import { addressOf } from '../../sim/node/machine.ts'
import { DeadLetters, Producer } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import { dlqTopic, retryTopic } from '../../src/message/topic-name.ts'
import { PopClient } from '../../testkit/workloads/pop-client.ts'
import { consumerGroup, TOPIC } from './consumer-group.ts'
import { twoGroups } from './two-groups.ts'

const fail = (): never => {
  throw new Error('injected handler failure')
}

async function changingGroup(nodes = 1) {
  const group = await consumerGroup(nodes)
  const { cluster, host, run } = group
  /** Pops for a while, and returns each body with its retries. */
  async function pop({ topic = TOPIC, isOrdered = false, acknowledges = true, forMs = 5_000 } = {}): Promise<string[]> {
    const client = new PopClient(simulatedDriver(cluster, host), { group: 'g', topic, isOrdered, invisibleMs: 8_000 })
    const bodies: string[] = []
    for (const endMs = cluster.scheduler.nowMs + forMs; cluster.scheduler.nowMs < endMs;) {
      for (const popped of (await run(client.pop())) ?? []) {
        bodies.push(`${popped.message.body.toString()} after ${popped.message.reconsumeTimes}`)
        if (acknowledges) await run(client.acknowledge(popped))
      }
    }
    return bodies.sort()
  }
  const lag = async (): Promise<number> =>
    (await run(host.admin.groupStats('g'))).reduce((sum, one) => sum + one.lag, 0)
  return { ...group, pop, lag }
}

const after = (retries: number, bodies: readonly string[]): string[] =>
  bodies.map((body) => `${body} after ${retries}`).sort()

test.each([false, true])(
  'pops get the pending retries of a push consumer, by topic (ordered: %s)',
  async (isOrdered) => {
    const { join, send, expectArrived, wait, pop, lag } = await changingGroup()
    const push = await join('push', { filters: { [TOPIC]: '*', bills: '*' }, handle: fail })
    const orders = await send(['paid'], 20)
    const bills = await send(['bill'], 20, 'bills')
    await expectArrived([...orders, ...bills])
    await wait(1_000)
    await push.close()
    await wait(12_000)
    expect(await lag()).toBe(40)
    expect(await pop({ isOrdered })).toEqual(after(1, orders))
    expect(await lag()).toBe(20)
    expect(await pop({ topic: 'bills', isOrdered })).toEqual(after(1, bills))
    expect(await lag()).toBe(0)
  },
)

test('pops get the dead letters that were resent while the group was stopped, through an election', async () => {
  const { cluster, connection, run, producer, join, send, expectArrived, wait, pop } = await changingGroup(3)
  const push = await join('push', { handle: fail, maxReconsumeTimes: 0 })
  const sent = await send(['paid'], 40)
  await expectArrived(sent)
  await wait(1_000)
  await push.close()
  expect(await run(new DeadLetters(connection, 'g').resend((letter) => producer.send(letter)))).toBe(40)
  const first = await pop({ forMs: 900 })
  const leader = present(cluster.leader, 'a leader')
  cluster.kill(leader)
  await wait(100)
  cluster.boot(leader)
  const all = [...first, ...(await pop({ forMs: 15_000 }))]
  expect([...new Set(all.map((body) => body.replace(/ after.*/, '')))].sort()).toEqual(sent.toSorted())
})

test.each(['push', 'ordered', 'pull'] as const)('a %s consumer gets the retries of pops', async (kind) => {
  const { join, send, wait, pop, lag, bodies } = await changingGroup()
  const sent = await send(['paid'], 20)
  expect(await pop({ acknowledges: false })).toHaveLength(20)
  await wait(10_000)
  expect(await lag()).toBe(20)
  const seen = new Set<string>()
  await join(kind, { handle: ({ topic, reconsumeTimes }) => void seen.add(`${topic} ${reconsumeTimes}`) })
  await wait(20_000)
  expect([bodies.toSorted(), [...seen], await lag()]).toEqual([sent.toSorted(), [`${TOPIC} 1`], 0])
})

test('a retry whose topic has been deleted becomes a dead letter instead of being left behind', async () => {
  const { host, run, join, send, expectArrived, wait, pop, deadLetters } = await changingGroup()
  const push = await join('push', { filters: { bills: '*' }, handle: fail })
  const sent = await send(['bill'], 1, 'bills')
  await expectArrived(sent)
  await wait(1_000)
  await push.close()
  await wait(12_000)
  await run(host.admin.deleteTopic('bills'))
  expect([await pop(), await deadLetters()]).toEqual([[], sent])
})

test('retries wait while the broker group of their topic is down, and delay no other redelivery', async () => {
  const { cluster, host, run, retry, leaderOf, home, other } = await twoGroups()
  const producer = new Producer({ ...host.options(), group: 'p' })
  onTestFinished(() => run(producer.close()))
  async function pop(topic: string, brokerName: string, forMs: number): Promise<string[]> {
    const driver = { ...simulatedDriver(cluster, host), brokerName, nodeAddress: () => addressOf(leaderOf(brokerName)) }
    const client = new PopClient(driver, { group: 'g', topic, isOrdered: false, invisibleMs: 8_000 })
    const bodies: string[] = []
    for (const endMs = cluster.scheduler.nowMs + forMs; cluster.scheduler.nowMs < endMs;) {
      for (const { message } of (await run(client.pop())) ?? []) bodies.push(message.body.toString())
    }
    return bodies
  }
  for (const [topic, broker] of Object.entries({ here: home, there: other, [retryTopic('g')]: home })) {
    await retry(() => host.admin.createTopic({ topic, queues: 1, broker }))
  }
  await run(producer.start())
  await run(host.sleep(4_000))
  await pop('there', other, 2_000)
  for (const machine of cluster.machinesOf(other)) cluster.kill(machine)
  await run(host.sleep(15_000))
  // What a Java push consumer does when it cannot return a message to its broker.
  const sent = Array.from({ length: 20 }, (_, n) => `retry ${n}`)
  const returned = { topic: retryTopic('g'), properties: { RETRY_TOPIC: 'there' } }
  for (const body of sent) await run(producer.send({ ...returned, body }))
  await run(producer.send({ topic: 'here', body: 'unacknowledged' }))
  expect(await pop('here', home, 14_000)).toEqual(['unacknowledged', 'unacknowledged'])
  for (const machine of cluster.machinesOf(other)) cluster.boot(machine)
  await run(host.sleep(10_000))
  await pop('here', home, 15_000)
  expect(await run(host.admin.topics())).not.toContain(dlqTopic('g'))
  expect((await pop('there', other, 4_000)).sort()).toEqual(sent.toSorted())
})
