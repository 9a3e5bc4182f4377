/** A group and its standby, in simulated time. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { Sites, STANDBY } from '../../sim/mirror/sites.ts'
import { simulatedDriver } from '../../sim/node/driver.ts'
import { addressOf, BROKER, CLIENT_HOST } from '../../sim/node/machine.ts'
import { runWithTimeout } from '../../sim/node/recovery-phase.ts'
import { FencedSource } from '../../src/broker/extensions/mirror/fenced-source.ts'
import { busy } from '../../src/broker/foundation/replication/proposal-outcomes.ts'
import { present } from '../../src/lib/assert.ts'
import { RequestCode, ResponseCode } from '../../src/remoting/codes.ts'
import { PopClient } from '../../testkit/workloads/pop-client.ts'
import { bodiesOf, idleGroup, sendHeader } from './scripted-requests.ts'

const topic = 'tasks'

const fence = { id: 'fence', name: 'out', topics: [topic] }

async function idleSource() {
  const group = await idleGroup({ nodes: 1 })
  const run = <T>(work: Promise<T>): Promise<T> => runWithTimeout(group.cluster, 60_000, 'a request completes', work)
  await run(group.host.admin.createTopic({ topic, queues: 1 }))
  return { ...group, run }
}

async function twoSites() {
  const group = await idleGroup({ nodes: 3 })
  const { cluster, host } = group
  const run = <T>(work: Promise<T>): Promise<T> => runWithTimeout(cluster, 60_000, 'a request completes', work)
  const sites = new Sites(cluster, host, 3)
  await sites.standbyNamesrv.start()
  for (const machine of cluster.machinesOf(STANDBY)) cluster.boot(machine)
  const leaderOf = (site: string) => present(cluster.leaderOf(site), 'a leader')
  return { ...group, run, sites, leaderOf }
}

test('failing back does not deliver what the first promotion transferred, although the source had not dropped it yet', async () => {
  const { cluster, host, run, sites, leaderOf, send, wait } = await twoSites()
  const driver = { ...simulatedDriver(cluster, host), nodeAddress: () => addressOf(leaderOf(sites.active)) }
  const client = new PopClient(driver, { group: 'workers', topic, isOrdered: false, invisibleMs: 1_000 })
  await run(host.admin.createTopic({ topic, queues: 1 }))
  await run(host.admin.createGroup('workers'))
  await send(topic, 'once')
  expect(await run(client.pop())).toHaveLength(1)
  await wait(2_000)

  const retire = vi.spyOn(FencedSource.prototype, 'retire').mockRejectedValue(busy('the source has no leader'))
  onTestFinished(() => retire.mockRestore())
  await run(sites.createMirror('out', [topic]))
  await run(sites.promote('out', {}))
  await wait(2_000)
  const retried = present((await run(client.pop()))?.[0], 'the retry')
  expect(await run(client.acknowledge(retried))).toBe(true)

  await run(sites.createMirror('back', [topic]))
  await wait(2_000)
  retire.mockRestore()
  await run(sites.promote('back', {}))
  await wait(2_000)
  expect([sites.active, await run(client.pop())]).toEqual([BROKER, []])
})

test('a copy loses the maximum age that its source has dropped while the standby was down', async () => {
  const { cluster, host, run, sites, leaderOf, send, sendRequest, wait } = await twoSites()
  await run(host.admin.createTopic({ topic, queues: 1, limits: { maxAgeMs: 3_000 } }))
  await run(sites.createMirror('out', [topic]))
  await wait(3_000)
  for (const machine of cluster.machinesOf(STANDBY)) cluster.kill(machine)
  await run(host.admin.deleteTopic(topic))
  await run(host.admin.createTopic({ topic, queues: 1 }))
  await send(topic, 'kept')
  for (const machine of cluster.machinesOf(STANDBY)) cluster.boot(machine)
  await wait(8_000)
  const offsetOf = async (code: number) =>
    (await sendRequest(code, { topic, queueId: 0 }, undefined, leaderOf(STANDBY))).fields.get('offset')
  expect([await offsetOf(RequestCode.GET_MIN_OFFSET), await offsetOf(RequestCode.GET_MAX_OFFSET)]).toEqual(['0', '1'])
})

test.each([
  ['a timer message', 'TIMER_DELAY_SEC\x011'],
  ['a delayed message', 'DELAY\x011'],
  ['a half message', 'TRAN_MSG\x01true\x02PGROUP\x01p'],
])('%s that waits for a quota is refused if its topic is fenced meanwhile', async (_name, properties) => {
  const { host, run, sendRequest, send, wait } = await idleSource()
  await run(host.admin.setQuota({ type: 'topic', name: topic, messagesPerSecond: 2 }))
  await wait(2_000)
  while ((await waitedMs(() => send(topic, 'uses up the quota'))) < 100);
  const waiting = sendRequest(RequestCode.SEND_MESSAGE, { ...sendHeader(topic), properties }, Buffer.from('late'))
  const fenced = host.sleep(20).then(() => host.admin.call(BROKER, 'fenceTopics', fence))
  expect((await waiting).remark).toContain('is fenced')
  await run(fenced)

  async function waitedMs(request: () => Promise<unknown>): Promise<number> {
    const startMs = host.clock.monotonicMs()
    await request()
    return host.clock.monotonicMs() - startMs
  }
})

test('a fenced source takes no retry or dead letter of its topics, but those of other topics', async () => {
  const { host, run, sendRequest, send } = await idleSource()
  const bystander = `eu_${topic}`
  await run(host.admin.createTopic({ topic: bystander, queues: 1 }))
  await run(host.admin.createGroup('workers'))
  const offsets = new Map<string, number>()
  for (const name of [topic, bystander]) {
    offsets.set(name, Number.parseInt((await send(name, 'fails')).fields.get('msgId')?.slice(-16) ?? '', 16))
  }
  await run(host.admin.call(BROKER, 'fenceTopics', fence))

  for (const [origin, offset] of offsets) {
    const codes = []
    for (const delayLevel of [0, -1]) {
      codes.push((await sendRequest(RequestCode.CONSUMER_SEND_MSG_BACK, { group: 'workers', offset, delayLevel })).code)
    }
    // After an error, a stock consumer sends its own copy.
    for (const reconsumeTimes of [1, 100]) {
      const header = {
        ...sendHeader('%RETRY%workers'),
        reconsumeTimes,
        properties: `RETRY_TOPIC\x01${origin}\x02DELAY\x013`,
      }
      codes.push((await sendRequest(RequestCode.SEND_MESSAGE, header, Buffer.from('fails'))).code)
    }
    expect(new Set(codes)).toEqual(new Set([origin === topic ? ResponseCode.NO_PERMISSION : ResponseCode.SUCCESS]))
  }
})

test('a member that arrives late with its position in the retry topic of the source skips nothing, even after an election', async () => {
  const { cluster, host, run, sites, leaderOf, send, sendRequest, wait } = await twoSites()
  const group = 'workers'
  const retries = '%RETRY%workers'
  await run(host.admin.createTopic({ topic, queues: 1 }))
  await run(host.admin.createGroup(group))
  await send(topic, 'fails')
  await sendRequest(RequestCode.UPDATE_CONSUMER_OFFSET, { consumerGroup: group, topic, queueId: 0, commitOffset: 1 })
  for (let count = 0; count < 5; count++) {
    await sendRequest(
      RequestCode.SEND_MESSAGE,
      { ...sendHeader(retries), properties: `RETRY_TOPIC\x01${topic}` },
      Buffer.from('retry'),
    )
  }
  const commit = { consumerGroup: group, topic: retries, queueId: 0, commitOffset: 2 }
  await sendRequest(RequestCode.UPDATE_CONSUMER_OFFSET, commit)
  await run(sites.createMirror('out', [topic]))
  await run(sites.promote('out', {}))
  await wait(2_000)
  const pull = (queueOffset: number) => {
    const header = {
      ...commit,
      queueOffset,
      maxMsgNums: 32,
      sysFlag: 4,
      subscription: '*',
      subVersion: 0,
      suspendTimeoutMillis: 0,
    }
    return sendRequest(RequestCode.PULL_MESSAGE, header, undefined, leaderOf(STANDBY))
  }
  const reconnect = async (): Promise<void> => {
    cluster.network.reset(CLIENT_HOST, leaderOf(STANDBY).host)
    await wait(100)
  }

  // The first member ends the pending reset. Its commit keeps the next leader from rebuilding it.
  expect(bodiesOf(await pull(0))).toHaveLength(3)
  await sendRequest(RequestCode.UPDATE_CONSUMER_OFFSET, { ...commit, commitOffset: 1 }, undefined, leaderOf(STANDBY))
  await reconnect()
  expect((await pull(5)).fields.get('nextBeginOffset')).toBe('1')
  cluster.kill(leaderOf(STANDBY))
  await wait(3_000)
  const moved = await pull(2)
  expect([moved.code, moved.fields.get('nextBeginOffset')]).toEqual([ResponseCode.PULL_OFFSET_MOVED, '1'])
  expect(bodiesOf(await pull(1))).toHaveLength(2)
})
