/** Where a new group with `from: 'last'` starts, and how a member divides its time among queues. */
import { describe, expect, test } from 'vitest'
import { CLIENT_HOST } from '../../sim/node/machine.ts'
import { NAMESRV_HOSTS } from '../../sim/node/name-server.ts'
import { PullConsumer } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import { consumerGroup, KINDS, TOPIC } from './consumer-group.ts'

describe.each(KINDS)('%s', (kind) => {
  test('gets no old message, and every new one', async () => {
    const { join, send, expectArrived, wait, bodies } = await consumerGroup()
    await send(['old'], 1_000)
    await join(kind, { from: 'last' })
    const sent = await send(['new'], 20)
    await join(kind, { from: 'last' })
    await expectArrived(sent)
    await wait(3_000)
    expect(bodies.filter((body) => body.startsWith('old'))).toEqual([])
  })

  test('keeps its start if its only member stops at once', async () => {
    const { join, send, expectArrived, bodies } = await consumerGroup()
    await send(['old'], 20)
    await (await join(kind, { from: 'last' })).close()
    const sent = await send(['new'], 20)
    await join(kind, { from: 'last' })
    await expectArrived(sent)
    expect(bodies.toSorted()).toEqual(sent.toSorted())
  })

  test.each(['broker', 'name servers'])('keeps its start if it cannot reach the %s at first', async (unreachable) => {
    const { cluster, join, send, expectArrived, wait, bodies, sendFrom } = await consumerGroup()
    await send(['old'], 20)
    await wait(1_000)
    const hosts = unreachable === 'broker' ? [present(cluster.leader, 'a leader').host] : NAMESRV_HOSTS
    cluster.network.partitions.isolate(CLIENT_HOST, hosts)
    await join(kind, { from: 'last' })
    const sent = await sendFrom('10.0.2.9', 'new')
    await wait(3_000)
    cluster.network.partitions.heal()
    await expectArrived(sent, 40_000)
    expect(bodies).toEqual(sent)
  })

  test('with one handler, serves queues and topics in turn', async () => {
    const { join, send, wait, host } = await consumerGroup()
    await send(['order'], 800)
    await send(['bill'], 800, 'bills')
    const queues: string[] = []
    await join(kind, {
      filters: { [TOPIC]: '*', bills: '*' },
      concurrency: 1,
      handle({ topic, queueId }) {
        queues.push(`${topic} ${queueId}`)
        return host.sleep(1_000)
      },
    })
    // A pop of all queues begins at a random one.
    await wait(kind === 'pop' ? 60_000 : 12_000)
    expect(new Set(queues).size).toBe(8)
  })
})

test('a retry does not wait for the backlog of a slow handler', async () => {
  const { join, send, wait, host, bodies } = await consumerGroup()
  await send(['order'], 800)
  await join('push', {
    concurrency: 1,
    async handle() {
      await host.sleep(1_000)
      if (bodies.length === 1) throw new Error('injected handler failure')
    },
  })
  await wait(20_000)
  expect(bodies.filter((body) => body === bodies[0])).toHaveLength(2)
})

test('polls alternate between the queues that have messages, however many are empty', async () => {
  const { host, run, wait, producer, started, options } = await consumerGroup()
  await run(host.admin.createTopic({ topic: 'wide', queues: 16 }))
  await wait(2_000)
  const consumer = await started(new PullConsumer({ ...options(), group: 'g', from: 'first' }).subscribe('wide'))
  const queues = (await run(consumer.queues('wide'))).slice(0, 2)
  for (const queue of queues) for (let n = 0; n < 8; n++) await run(producer.send({ topic: 'wide', body: 'x', queue }))
  await wait(1_000)
  const polled: (number | undefined)[] = []
  for (let n = 0; n < 6; n++) polled.push((await run(consumer.poll({ maxMessages: 1 })))[0]?.queueId)
  expect(polled.join('')).toMatch(/^(010101|101010)$/)
})
