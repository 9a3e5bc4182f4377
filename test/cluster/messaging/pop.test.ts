import { describe, expect, test } from 'vitest'
import type { Cluster } from '../../../src/index.ts'
import { Producer } from '../../../src/client/index.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { decodeRecords } from '../../../src/message/record.ts'
import { RemotingClient } from '../../../src/remoting/client.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import type { RemotingCommand } from '../../../src/remoting/command.ts'
import { tablesState } from '../support/admin-calls.ts'
import { leaderOf } from '../support/cluster-state.ts'
import { until } from '../../support/until.ts'
import { opened } from '../../support/open.ts'
import { startCluster } from '../../support/cluster.ts'

const INVISIBLE_MS = 6_000

/** RocketMQ's retry topic formats: the topic name and its flag in receipt handles. */
const retryTopics = [
  { version: 'V1', retry: '%RETRY%poppers_Popped', flag: '1' },
  { version: 'V2', retry: '%RETRY%poppers+Popped', flag: '2' },
] as const

/** Pops the available messages. Resolves with undefined while there is no leader. */
async function pop(client: RemotingClient, cluster: Cluster, pollTime = 500): Promise<RemotingCommand | undefined> {
  const header = {
    consumerGroup: 'poppers',
    topic: 'Popped',
    queueId: -1,
    maxMsgNums: 32,
    invisibleTime: INVISIBLE_MS,
    pollTime,
    bornTime: 0,
    initMode: 0,
  }
  const address = cluster.leader()?.address
  if (address === undefined) return undefined
  return client.invoke(address, { code: RequestCode.POP_MESSAGE, header }, 30_000).catch(() => undefined)
}

const bodiesOf = (response: RemotingCommand | undefined): string[] =>
  response?.code === 0 ? decodeRecords(response.body).map(({ body }) => body.toString()) : []

async function acknowledge(client: RemotingClient, cluster: Cluster, response: RemotingCommand): Promise<void> {
  const { popTime, invisibleTime, reviveQid, startOffsetInfo } = response.fields.toRecord()
  const starts = (startOffsetInfo ?? '').split(';').map((part) => part.split(' '))
  for (const { topic, queueId, queueOffset } of decodeRecords(response.body)) {
    const flag = retryTopics.find(({ retry }) => retry === topic)?.flag ?? '0'
    const start = starts.find(([retryFlag, id]) => retryFlag === flag && Number(id) === queueId)?.[2]
    const extraInfo = `${start} ${popTime} ${invisibleTime} ${reviveQid} ${flag} broker-a ${queueId} ${queueOffset}`
    const header = { consumerGroup: 'poppers', topic, queueId, offset: queueOffset, extraInfo }
    const ack = await client.invoke(cluster.leader()?.address ?? '', { code: RequestCode.ACK_MESSAGE, header }, 30_000)
    expect([ack.code, ack.remark]).toEqual([0, undefined])
  }
}

describe.each(retryTopics)('popped messages with $version retry topics', ({ version, retry }) => {
  test('stay acknowledged across a leader kill, and are redelivered otherwise', async () => {
    const cluster = opened(
      await startCluster({ nodes: 3, properties: { enableRetryTopicV2: String(version === 'V2') } }),
    )
    const producer = opened(new Producer({ namesrv: cluster.namesrv, group: 'p' }))
    await producer.start()
    const numbered = Array.from({ length: 20 }, (_, at) => `m${at}`)
    for (const body of numbered) await producer.send({ topic: 'Popped', body })
    const client = opened(new RemotingClient({ clock: systemClock, log: silentLog }))
    const first = await pop(client, cluster)
    if (first === undefined) throw new Error('expected a response from the leader')
    const acked = bodiesOf(first)
    await acknowledge(client, cluster, first)
    for (const body of ['n0', 'n1', 'n2']) await producer.send({ topic: 'Popped', body })
    const lost = bodiesOf(await pop(client, cluster))
    expect(lost.length).toBeGreaterThan(0)
    const leader = leaderOf(cluster)
    cluster.kill(leader)
    const redelivered: string[] = []
    const topics = new Set<string>()
    await until(
      'all unacknowledged messages are redelivered',
      async () => {
        const response = await pop(client, cluster)
        redelivered.push(...bodiesOf(response))
        if (response?.code === 0) {
          for (const { topic } of decodeRecords(response.body)) topics.add(topic)
          await acknowledge(client, cluster, response)
        }
        return [...numbered, 'n0', 'n1', 'n2'].every((body) => acked.includes(body) || redelivered.includes(body))
      },
      30_000,
    )
    expect(topics).toContain(retry)
    expect(new Set(redelivered).size).toBe(redelivered.length)
    expect(redelivered.filter((body) => acked.includes(body))).toEqual([])
    await cluster.restart(leader)
    await until('the replicas converge', async () => {
      const states = await Promise.all(
        cluster.nodes.map((node) => tablesState(client, node.address).catch(() => undefined)),
      )
      return states.every((state) => state !== undefined && state.digest === states[0]?.digest)
    })
  })
})
