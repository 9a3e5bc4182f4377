/** Lite topics from the application's side: our client, gRPC and the CLI, on two broker groups and through a proxy. */
import { expect, test } from 'vitest'
import { register as dlqCommand } from '../../../../src/cli/commands/messages/dlq.ts'
import { register as groupCommand } from '../../../../src/cli/commands/messages/group.ts'
import { register as produceCommand } from '../../../../src/cli/commands/messages/produce.ts'
import { register as topicCommand } from '../../../../src/cli/commands/messages/topic.ts'
import {
  Admin,
  LiteConsumer,
  type LiteConsumerOptions,
  type MessageHandler,
  Producer,
} from '../../../../src/client/index.ts'
import type { StartClusterOptions } from '../../../../src/index.ts'
import { present } from '../../../../src/lib/assert.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import { GrpcClient, message } from '../../../../testkit/grpc-client.ts'
import { bodies, receiveAll } from '../../../gateway/grpc/harness.ts'
import { opened } from '../../../support/open.ts'
import { runWith, terminal } from '../../../support/terminal.ts'
import { until } from '../../../support/until.ts'
import { PATIENT_MS, securedCluster, startProxy } from '../../support/proxy-fixture.ts'

const topic = 'Orders'
const eventually = { timeout: PATIENT_MS }
const range = (length: number): number[] => Array.from({ length }, (_, at) => at)

async function start(options: StartClusterOptions) {
  const cluster = await securedCluster({ flush: 'async', ...options })
  const { namesrv } = cluster
  const run = (line: string) =>
    runWith([topicCommand, groupCommand, dlqCommand, produceCommand])([...line.split(' '), '-n', namesrv], terminal())
  async function cli(line: string): Promise<string> {
    const { out, error } = await run(line)
    expect(error).toBeUndefined()
    return out
  }
  await cli(`topic create ${topic} --type LITE`)
  const admin = opened(new Admin({ namesrv }))
  await until('all groups have the topic', async () => (await admin.route(topic))?.brokers.size === options.brokers)
  const producer = opened(new Producer({ namesrv, group: 'shop', sendTimeoutMs: PATIENT_MS, log: silentLog }))
  await producer.start()
  return {
    cluster,
    run,
    cli,
    producer,
    send: (liteTopic: string, step: number) => producer.send({ topic, liteTopic, body: String(step) }),
    consumer: (group: string, rest: Partial<LiteConsumerOptions> = {}) =>
      opened(new LiteConsumer({ namesrv, group, topic, log: silentLog, closeTimeoutMs: 0, ...rest })),
  }
}

/** Collects the steps of each lite topic. Delivery is at least once, so an immediate repeat is dropped. */
function recorder(before: MessageHandler = () => {}) {
  const steps: Record<string, number[]> = {}
  const handler: MessageHandler = async (received, context) => {
    await before(received, context)
    const own = (steps[received.liteTopic ?? ''] ??= [])
    const step = Number(received.body.toString())
    if (own.at(-1) !== step) own.push(step)
  }
  return { steps, handler }
}

test('keeps the order of each key through a leader kill, while one key is stuck and another fails', async () => {
  const { cluster, cli, send, consumer } = await start({ brokers: 2 })
  await cli(`group create billing --lite ${topic}`)
  const proxy = await startProxy(cluster.namesrv)
  const keys = range(60).map((at) => `order-${at}`)
  const stuck = Promise.withResolvers<void>()
  const { steps, handler } = recorder(({ liteTopic, body }, { deliveries }) => {
    if (liteTopic === 'failing' && body.toString() === '1' && deliveries === 0) throw new Error('not yet')
    return liteTopic === 'stuck' ? stuck.promise : undefined
  })
  // Longer than the test, so a key that a lost response had blocked would fail it.
  const patient = { invisibleMs: 600_000 }
  await consumer('billing', patient).run(handler)
  await consumer('billing', { namesrv: proxy.address, ...patient }).run(handler)
  const brokers = new Set<string>()
  for (const step of range(6)) {
    const sent = await Promise.all([...keys, 'stuck', 'failing'].map((key) => send(key, step)))
    for (const { queue } of sent) brokers.add(queue.brokerName)
    if (step === 2) cluster.kill(present(cluster.leader('broker-a'), 'a leader'))
  }
  expect(brokers.size).toBe(2)
  const expected = Object.fromEntries([...keys, 'failing'].map((key) => [key, range(6)]))
  await expect.poll(() => steps, eventually).toEqual(expected)
  await expect
    .poll(async (): Promise<unknown> => JSON.parse(await cli('group keys billing --json')), eventually)
    .toMatchObject({ topic, mode: 'wildcard', lag: 6, liteTopics: [{ liteTopic: 'stuck', lag: 6, inFlight: 1 }] })
  expect(await cli('group show billing')).toMatch(/lag 6\n[^]*stuck/)
  expect(await cli('group keys billing --lite-topic stuck')).toMatch(/stuck +broker-\w +6/)
  stuck.resolve()
  await expect.poll(() => steps['stuck'], eventually).toEqual(range(6))
})

test('subscribes to keys, hands an exclusive one over, and dead-letters and resends a message', async () => {
  const { cluster, run, cli, producer, send, consumer } = await start({ nodes: 1, brokers: 2 })
  await expect(consumer('sessions').run(() => {})).rejects.toMatchObject({ code: 'CLIENT_REJECTED' })
  expect((await run('group keys sessions')).error).toMatch(/not a lite group/)
  expect((await run('group set sessions --lite Missing')).error).toMatch(/not a LITE topic/)
  await expect(producer.send({ topic, liteTopic: 'a b', body: 'x' })).rejects.toThrow(/letters/)
  await expect(producer.send({ topic, liteTopic: 'a', shardingKey: 'b', body: 'x' })).rejects.toThrow(/combined/)
  await cli(`group set sessions --lite ${topic} --lite-mode exclusive`)

  const lost: string[] = []
  let isBroken = true
  const first = consumer('sessions', { onUnsubscribed: (key) => lost.push(key), maxReconsumeTimes: 0 })
  const one = recorder(({ liteTopic, body }) => {
    if (isBroken && liteTopic === 'b' && body.toString() === '0') throw new Error('broken')
  })
  await first.subscribe(['a', 'b'])
  await first.run(one.handler)
  await cli(`produce -t ${topic} --lite-topic a 0`)
  for (const step of [0, 1]) await Promise.all([send('b', step), send('c', step)])
  await expect.poll(() => one.steps, eventually).toEqual({ a: [0], b: [1] })

  const second = consumer('sessions', { namesrv: (await startProxy(cluster.namesrv)).address })
  const two = recorder()
  await second.run(two.handler)
  await second.subscribe('c', { from: 'last' })
  await second.subscribe('a')
  await expect.poll(() => lost, eventually).toEqual(['a'])
  expect(first.liteTopics).toEqual(['b'])
  await Promise.all([send('a', 1), send('c', 2)])
  await expect.poll(() => [two.steps['a']?.at(-1), two.steps['c']], eventually).toEqual([1, [2]])

  isBroken = false
  await expect.poll(async () => (await run('dlq resend -g sessions')).error, eventually).toMatch(/--to-topic/)
  await cli('dlq resend -g sessions --to-topic')
  await expect.poll(() => one.steps, eventually).toEqual({ a: [0], b: [1, 0] })
})

test('serves gRPC lite consumers through a proxy', async () => {
  const { cluster, cli, send } = await start({ nodes: 1, brokers: 2 })
  await cli(`group create chat --lite ${topic} --lite-mode exclusive`)
  await cli('group set chat lite.sub.client.quota=3')
  const { proxy } = await startProxy(cluster.namesrv, { grpcClientConsumerMinLongPollingTimeoutMillis: 0 })
  const first = opened(new GrpcClient(`127.0.0.1:${proxy.grpcPort}`))
  const second = opened(new GrpcClient(`127.0.0.1:${proxy.grpcPort}`))
  const sync = async (client: GrpcClient, liteTopicSet: string[], rest: object = {}) =>
    (
      await client.call('SyncLiteSubscription', {
        topic: { name: topic },
        group: { name: 'chat' },
        liteTopicSet,
        ...rest,
      })
    ).code
  const lite = (body: string, liteTopic: string) => message(topic, body, { messageType: 5, liteTopic })

  expect((await second.asConsumer(topic, 'chat', 2).first).code).toBe('grpc:INVALID_ARGUMENT')
  const { commands, first: settings } = first.asConsumer(topic, 'chat', 5)
  expect((await settings).reply.settings).toMatchObject({
    subscription: { liteSubscriptionQuota: 3, maxLiteTopicSize: 64 },
  })
  expect(await sync(first, ['a b'])).toBe('ILLEGAL_LITE_TOPIC')
  expect(await sync(first, ['a'], { action: 9 })).toBe('BAD_REQUEST')
  expect(await sync(first, ['a'], { group: { name: 'plain' } })).toBe('ILLEGAL_CONSUMER_GROUP')
  expect(await sync(first, range(400).map(String))).toBe('LITE_SUBSCRIPTION_QUOTA_EXCEEDED')
  expect((await first.send(lite('x', 'a b'))).code).toBe('ILLEGAL_LITE_TOPIC')
  expect(await sync(first, ['room'])).toBe('OK')

  // Both producers choose the same queue.
  const { queue } = await send('room', 0)
  expect((await first.send(lite('1', 'room'), lite('2', 'room'))).code).toBe('OK')
  const poll = { messageQueue: { topic: { name: topic }, id: -1, broker: { name: queue.brokerName } } }
  const next = async (client: GrpcClient) => (await receiveAll(client, [topic, 'chat'], 1, poll))[0]
  const zero = await next(first)
  expect(zero.systemProperties).toMatchObject({ liteTopic: 'room', messageType: 5, deliveryAttempt: 1 })
  expect(
    (await first.settle('ChangeInvisibleDuration', 'chat', zero, { invisibleDuration: { nanos: 1_000_000 } })).code,
  ).toBe('OK')
  const again = await next(first)
  expect(again.systemProperties.deliveryAttempt).toBe(2)
  expect((await first.settle('ForwardMessageToDeadLetterQueue', 'chat', again)).code).toBe('OK')
  const one = await next(first)
  expect(one.systemProperties.queueId).toBe(queue.queueId)
  expect((await first.settle('AckMessage', 'chat', one)).code).toBe('OK')
  expect(bodies([zero, again, one])).toEqual(['0', '0', '1'])

  expect(await sync(second, ['room'], { offsetOption: { offset: 1 } })).toBe('OK')
  expect(bodies([await next(second)])).toEqual(['1'])
  expect((await first.receive(topic, 'chat', { ...poll, longPollingTimeout: { nanos: 1 } })).messages).toEqual([])
  await expect
    .poll(() => commands.at(-1), eventually)
    .toMatchObject({ notifyUnsubscribeLiteCommand: { liteTopic: 'room' } })
  await expect.poll(() => cli('dlq list -g chat --json'), eventually).toContain('room')
})
