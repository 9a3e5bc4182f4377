import { expect, onTestFinished, test } from 'vitest'
import { addressOf, BROKER, CLIENT_HOST } from '../../sim/node/machine.ts'
import { runWithTimeout } from '../../sim/node/recovery-phase.ts'
import { Admin } from '../../src/client/admin/admin.ts'
import { AdminConnection } from '../../src/client/admin/base/connection.ts'
import { queueEnds } from '../../src/client/core/broker-client.ts'
import { present } from '../../src/lib/assert.ts'
import { errorCode, errorMessage } from '../../src/lib/errors.ts'
import { RequestCode, ResponseCode } from '../../src/remoting/codes.ts'
import { STALE } from '../../src/remoting/stale-reads.ts'
import { idleGroup } from './scripted-requests.ts'

const topic = 'orders'
const consumerGroup = 'readers'

/**
 * Two groups with a topic. The first has one message and a committed offset, and keeps only one of its three members.
 */
async function withoutQuorum() {
  const harness = await idleGroup({ nodes: 3 })
  const { cluster, host, send, sendRequest, wait } = harness
  const run = <T>(work: Promise<T>): Promise<T> => runWithTimeout(cluster, 60_000, 'the call ends', work)
  for (const machine of cluster.addGroup('broker-b', 1)) cluster.boot(machine)
  await cluster.run(cluster.scheduler.nowMs + 30_000, () => cluster.leaderOf('broker-b') !== undefined)
  await run(host.admin.createTopic({ topic, queues: 1 }))
  await run(host.admin.createGroup(consumerGroup))
  for (const body of ['a', 'b']) await send(topic, body)
  await sendRequest(RequestCode.UPDATE_CONSUMER_OFFSET, { topic, consumerGroup, queueId: 0, commitOffset: 1 })
  await wait(6_000)
  const members = cluster.machinesOf(BROKER)
  const survivor = present(
    members.find((machine) => machine !== cluster.leader),
    'a follower',
  )
  for (const machine of members) if (machine !== survivor) cluster.kill(machine)
  const connection = new AdminConnection(host.options())
  onTestFinished(() => connection.close())
  return { ...harness, run, survivor, connection }
}

test('a member without a leader answers the reports of stock tools, and nothing that decides a change', async () => {
  const { sendRequest, run, wait, survivor, connection } = await withoutQuorum()
  await wait(1_500)
  const header = { topic, consumerGroup, group: consumerGroup, queueId: 0, isOrder: false }
  const ask = async (code: number) => {
    const response = await sendRequest(code, header, undefined, survivor)
    return [response.code, response.fields.get(STALE)]
  }
  for (const code of [
    RequestCode.GET_CONSUME_STATS,
    RequestCode.GET_TOPIC_STATS_INFO,
    RequestCode.GET_TOPIC_CONFIG,
    RequestCode.GET_BROKER_CONSUME_STATS,
    RequestCode.QUERY_TOPIC_CONSUME_BY_WHO,
    RequestCode.QUERY_CONSUME_TIME_SPAN,
  ]) {
    expect(await ask(code), String(code)).toEqual([ResponseCode.SUCCESS, 'true'])
  }
  expect(await ask(RequestCode.GET_CONSUMER_CONNECTION_LIST)).toEqual([ResponseCode.CONSUMER_NOT_ONLINE, 'true'])

  const address = addressOf(survivor)
  const options = { timeoutMs: 5_000 }
  for (const code of [RequestCode.GET_ALL_CONSUMER_OFFSET, RequestCode.GET_MAX_OFFSET]) {
    const response = await run(connection.invoke(address, { code, header }, options))
    expect(response.code).toBe(ResponseCode.SERVICE_NOT_AVAILABLE)
  }
  // A consumer that starts at the end of its queues.
  expect(await run(queueEnds(connection.invoke, address, topic, options).catch(errorMessage))).toContain(
    'SERVICE_NOT_AVAILABLE',
  )
})

test('the admin client reports stale and unavailable groups beside the healthy ones, but only on request', async () => {
  const { cluster, run, wait, survivor, connection } = await withoutQuorum()
  await wait(1_500)
  const admin = new Admin(connection)
  expect(await run(admin.groupStats(consumerGroup).catch(errorCode))).toBe('CLIENT_NO_LEADER')

  const reported = new Set<string>()
  connection.onStale = (broker, error) => reported.add(`${broker} ${error === undefined ? 'stale' : 'left out'}`)
  const lags = (await run(admin.groupStats(consumerGroup))).map(({ queue, lag }) => [queue.brokerName, lag])
  expect(Object.fromEntries(lags)).toEqual({ [BROKER]: 1, 'broker-b': 0 })
  expect([...reported]).toEqual([`${BROKER} stale`])

  cluster.network.partitions.isolate(survivor.host, [CLIENT_HOST])
  expect((await run(admin.topicStats(topic))).map(({ queue }) => queue.brokerName)).toEqual(['broker-b'])
  expect([...reported]).toContain(`${BROKER} left out`)
})
