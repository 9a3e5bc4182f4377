import { expect, test } from 'vitest'
import { Admin, Producer } from '../../../src/client/index.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { ConsumeStats } from '../../../src/remoting/bodies/queue.ts'
import { RemotingClient } from '../../../src/remoting/client.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { pullHeader } from '../../gateway/remoting/bindings/request-headers.ts'
import { opened } from '../../support/open.ts'
import { startCluster } from '../../support/cluster.ts'

test('consume stats report the pull offset of pulls, pops and follower pulls', async () => {
  const cluster = opened(await startCluster())
  const { namesrv } = cluster
  const admin = opened(new Admin({ namesrv }))
  await admin.createTopic({ topic: 'T', queues: 1 })
  for (const group of ['CG', 'poppers']) await admin.createGroup(group)
  const producer = opened(new Producer({ namesrv }))
  await producer.start()
  for (let i = 0; i < 5; i++) await producer.send({ topic: 'T', body: 'x' })

  const client = opened(new RemotingClient({ clock: systemClock, log: silentLog }))
  const leader = cluster.leader()?.address ?? ''
  const follower = cluster.nodes.find(({ address }) => address !== leader)?.address ?? ''
  const invoke = (address: string, code: number, header: Record<string, string | number | boolean>) =>
    client.invoke(address, { code, header }, 20_000)
  const statsOf = async (consumerGroup: string) => {
    const { body } = await invoke(leader, RequestCode.GET_CONSUME_STATS, { consumerGroup, topic: 'T' })
    return ConsumeStats.decode(body).offsetTable[0]?.[1]
  }

  await invoke(leader, RequestCode.PULL_MESSAGE, pullHeader('T', { maxMsgNums: 3 }))
  expect(await statsOf('CG')).toMatchObject({ brokerOffset: 5, consumerOffset: 0, pullOffset: 3 })

  await invoke(follower, RequestCode.PULL_MESSAGE, pullHeader('T', { queueOffset: 3, maxMsgNums: 1 }))
  await expect.poll(() => statsOf('CG'), { timeout: 20_000 }).toMatchObject({ consumerOffset: 0, pullOffset: 4 })

  const reset = { topic: 'T', group: 'CG', timestamp: 0, isForce: true }
  await invoke(leader, RequestCode.INVOKE_BROKER_TO_RESET_OFFSET, reset)
  expect(await statsOf('CG')).toMatchObject({ consumerOffset: 0, pullOffset: 0 })

  const pop = { consumerGroup: 'poppers', topic: 'T', queueId: 0, maxMsgNums: 2, order: true, initMode: 0 }
  await invoke(leader, RequestCode.POP_MESSAGE, { ...pop, invisibleTime: 60_000, pollTime: 0, bornTime: 0 })
  expect(await statsOf('poppers')).toMatchObject({ consumerOffset: 0, pullOffset: 2 })
})
