/**
 * Limits per topic for the messages that are not in the topic yet, or that are retried, on whole nodes in simulated
 * time.
 */
import { expect, test } from 'vitest'
import type { Machine } from '../../sim/node/machine.ts'
import { runWithTimeout } from '../../sim/node/recovery-phase.ts'
import type { TopicLimits } from '../../src/client/admin/topics/topic-limits.ts'
import { present } from '../../src/lib/assert.ts'
import { decodeOffsetMessageId } from '../../src/message/message-id.ts'
import { propertyText } from '../../src/message/properties.ts'
import { decodeRecords } from '../../src/message/record.ts'
import { RequestCode, ResponseCode } from '../../src/remoting/codes.ts'
import type { RemotingCommand } from '../../src/remoting/command.ts'
import { bodiesOf, idleGroup, sendHeader } from './scripted-requests.ts'

const HALF = { TRAN_MSG: 'true', PGROUP: 'p' }
const offsetOf = ({ fields }: RemotingCommand): number => decodeOffsetMessageId(fields.get('msgId') ?? '').offset

async function limitedGroup() {
  const group = await idleGroup({ nodes: 3 })
  const { cluster, host, sendRequest, wait } = group
  const run = <T>(work: Promise<T>): Promise<T> => runWithTimeout(cluster, 20_000, 'a request completes', work)
  const restart = async (machines: readonly Machine[]): Promise<void> => {
    for (const machine of machines) cluster.kill(machine)
    await wait(1_500)
    for (const machine of machines) cluster.boot(machine)
    await wait(1_500)
  }
  const send = (topic: string, body: string, properties: Record<string, string> = {}) =>
    sendRequest(
      RequestCode.SEND_MESSAGE,
      { ...sendHeader(topic), properties: propertyText(Object.entries(properties)) },
      Buffer.from(body),
    )
  const pull = (topic: string, machine?: Machine) => {
    const header = { consumerGroup: 'g', topic, queueId: 0, queueOffset: 0, maxMsgNums: 32, sysFlag: 4 }
    const rest = { subscription: '*', commitOffset: 0, suspendTimeoutMillis: 0, subVersion: 0 }
    return sendRequest(RequestCode.PULL_MESSAGE, { ...header, ...rest }, undefined, machine)
  }
  const end = (half: RemotingCommand, commitOrRollback: number) =>
    sendRequest(RequestCode.END_TRANSACTION, {
      producerGroup: 'p',
      tranStateTableOffset: half.fields.get('queueOffset') ?? '',
      commitLogOffset: offsetOf(half),
      commitOrRollback,
      fromTransactionCheck: false,
      msgId: '',
    })
  return {
    ...group,
    run,
    restart,
    send,
    pull,
    end,
    limit: (topic: string, limits: TopicLimits) => run(host.admin.createTopic({ topic, queues: 1, limits })),
    storage: async (topic: string) => (await run(host.retryForever(() => host.admin.topicStorage(topic))))[0],
    sendBack: (offset: number, delayLevel: number) =>
      sendRequest(RequestCode.CONSUMER_SEND_MSG_BACK, { group: 'g', offset, delayLevel, maxReconsumeTimes: 16 }),
    leader: () => present(cluster.leader, 'a leader'),
  }
}

test('delayed and half messages hold their room through elections and restarts, until they end', async () => {
  const { cluster, limit, send, end, storage, restart, leader, wait, pull } = await limitedGroup()
  for (const topic of ['orders', 'orders_eu']) await limit(topic, {})
  await send('orders', 'before the limit', { TIMER_DELAY_SEC: '20' })
  await limit('orders', { backlogMessages: 4 })
  await send('orders_eu', 'bystander', { TIMER_DELAY_SEC: '20' })
  await send('orders', 'level', { DELAY: '4' })
  const kept = await send('orders', 'committed', { ...HALF, DELAY: '1' })
  const undone = await send('orders', 'x', HALF)
  const expectFull = async (): Promise<void> => {
    for (const properties of [{}, { DELAY: '1' }, { TIMER_DELAY_SEC: '1' }, HALF]) {
      expect((await send('orders', 'refused', properties)).remark).toContain('4 delayed or transactional messages')
    }
  }
  await expectFull()
  await restart([leader()])
  await expectFull()
  await restart(cluster.machines)
  await expectFull()

  await end(kept, 8)
  await end(undone, 12)
  expect((await send('orders', 'plain')).code).toBe(ResponseCode.SUCCESS)
  await wait(31_000)
  expect(bodiesOf(await pull('orders'))).toEqual(['plain', 'committed', 'before the limit', 'level'])
  expect(await storage('orders')).toMatchObject({ pendingMessages: 0, reachedLimit: 'backlog' })
})

test('a size limit holds although a message grows on its way to the topic', async () => {
  const { limit, send, end, storage, wait } = await limitedGroup()
  const topic = 'long'.padEnd(120, 'g')
  await limit(topic, { maxBytes: 5_000, bytesPolicy: 'reject' })
  const halves: RemotingCommand[] = []
  for (;;) {
    const sent = await send(topic, 'x', { ...HALF, TIMER_DELAY_SEC: '1' })
    if (sent.code !== 0) break
    halves.push(sent)
  }
  for (const half of halves) await end(half, 8)
  await wait(2_000)
  const { bytes, messages } = present(await storage(topic), 'the topic')
  expect([messages > 3, messages, bytes <= 5_000]).toEqual([true, halves.length, true])
})

test('a retry expires with its original, and is counted once', async () => {
  const { cluster, host, run, limit, send, sendBack, pull, storage, wait, leader } = await limitedGroup()
  await run(host.admin.createGroup('g'))
  await limit('orders', { maxAgeMs: 10_000 })
  await limit('orders_eu', {})
  await limit('kept', { maxAgeMs: 10_000, agePolicy: 'reject' })
  const sent = [await send('orders_eu', 'bystander'), await send('orders', 'expires'), await send('kept', 'protected')]
  await wait(5_000)
  for (const one of sent) await sendBack(offsetOf(one), 1)
  await wait(2_000)
  const [, retry] = decodeRecords((await pull('%RETRY%g')).body)
  await sendBack(present(retry, 'a retry').offset, 1)
  await sendBack(present(retry, 'a retry').offset, -1)
  await wait(2_000)
  expect(bodiesOf(await pull('%RETRY%g'))).toEqual(['bystander', 'expires', 'protected', 'expires'])

  await wait(2_000)
  const follower = present(
    cluster.machines.find((machine) => machine !== leader()),
    'a follower',
  )
  for (let n = 0; n < 2; n++) expect(bodiesOf(await pull('%RETRY%g', follower))).toEqual(['bystander', 'protected'])
  await wait(3_000)
  expect((await storage('orders'))?.deleted).toContainEqual(expect.objectContaining({ group: 'g', messages: 2 }))
  const [letter] = decodeRecords((await pull('%DLQ%g')).body)
  expect([String(letter?.body), letter?.properties.includes('FIRST_STORE_MS')]).toEqual(['expires', false])

  // Without a leader, the node cannot know that the limit still applies.
  cluster.network.partitions.isolate(follower.host, cluster.hosts)
  await wait(2_000)
  expect((await pull('%RETRY%g', follower)).remark).toContain('cannot tell whether a retry has expired')
})
