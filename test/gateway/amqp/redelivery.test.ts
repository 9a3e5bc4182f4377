/** Which of a consumer's unsettled messages count as failed when it goes away. */
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { Cluster } from '../../../src/local-cluster/in-process-cluster.ts'
import { composite } from '../../../src/gateway/amqp/codec.ts'
import { Isolation } from '../../../src/gateway/amqp/isolation.ts'
import { Sections } from '../../../src/gateway/amqp/messages.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { sendRaw } from '../../../testkit/raw-request.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { amqpCluster, bodies, Client, portOf, uniqueName } from './harness.ts'
import { RawClient } from './raw-client.ts'

let cluster: Cluster
beforeAll(async () => {
  cluster = await amqpCluster({ nodes: 1 })
})
afterAll(() => cluster.close())

const ALL = Array.from({ length: 25 }, (_, at) => at)
/** One more than the default `retryMaxTimes`. */
const ATTEMPTS = 17

async function filled(): Promise<string> {
  const queue = uniqueName()
  await new Client(cluster).send(queue, ...ALL)
  return queue
}

async function prefetching(address: string): Promise<RawClient> {
  const raw = new RawClient(portOf(cluster))
  await raw.attach(true, composite('source', address))
  return raw
}

async function nextMessage(raw: RawClient) {
  const { fields, payload } = await raw.next('transfer')
  const accept = (): void =>
    raw.write(composite('disposition', true, fields.uint(1), undefined, true, composite('accepted')))
  return { body: new Sections(payload).body[0]?.value, accept }
}

async function expectOnlyDead(queue: string, dead: number, rest: readonly number[]): Promise<void> {
  const client = new Client(cluster)
  const deadLetters = await client.receiver(`%DLQ%JMS_Q_${queue}`)
  expect([...bodies(await deadLetters.take(1)), ...(await deadLetters.drain())]).toEqual([dead])
  const inbox = await client.receiver(queue)
  for (const body of rest) {
    const { message, delivery } = await inbox.one()
    expect([message.body, message.delivery_count]).toEqual([body, 1])
    delivery.accept()
  }
}

test.each(['is cut', 'is closed', 'is cut in a transaction'])(
  'dead-letters only the message in progress when a prefetching connection %s repeatedly',
  async (how) => {
    const queue = await filled()
    for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
      const raw = await prefetching(queue)
      if (how === 'is cut in a transaction') {
        const coordinator = await raw.attach(false, composite('coordinator'))
        expect(await raw.acceptNext(await raw.declare(coordinator))).toBe(0)
        await nextMessage(raw)
      } else expect((await nextMessage(raw)).body).toBe(0)
      if (how === 'is closed') raw.write(composite('close'))
      else raw.socket.end()
    }
    await expectOnlyDead(queue, 0, ALL.slice(1))
  },
)

test('spares the messages in front of one that makes the client lose their acknowledgements', async () => {
  const queue = await filled()
  for (let attempt = 0; attempt < 2; attempt++) {
    const raw = await prefetching(queue)
    for (const body of ALL) expect((await nextMessage(raw)).body).toBe(body)
    raw.close()
  }
  for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
    const raw = await prefetching(queue)
    for (let next = await nextMessage(raw); next.body !== 3; next = await nextMessage(raw)) next.accept()
    raw.socket.end()
  }
  await expectOnlyDead(queue, 3, ALL.slice(4))
})

test('isolates a message from those of other links, but not from a receiver that drains', async () => {
  const first = await filled()
  const second = await filled()
  for (const queue of [first, first, second, second]) {
    const raw = await prefetching(queue)
    for (const body of ALL) expect((await nextMessage(raw)).body).toBe(body)
    raw.write(composite('close'))
    await raw.next('close')
  }
  const raw = await prefetching(first)
  const isolated = await nextMessage(raw)
  await raw.attach(true, composite('source', second))
  isolated.accept()
  await nextMessage(raw)
  raw.write(composite('close'))
  await raw.next('close')
  await expect(nextMessage(raw)).rejects.toThrow('closed before')
  expect(await (await new Client(cluster).receiver(second)).drain()).toEqual(ALL)
})

test('a group without retries does not dead-letter a message before it was delivered alone', async () => {
  const queue = await filled()
  const group = Buffer.from(JSON.stringify({ groupName: `JMS_Q_${queue.replace('.', '%2E')}`, retryMaxTimes: 0 }))
  const address = cluster.leader()?.address ?? ''
  expect(await sendRaw(address, RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, {}, group)).toMatchObject({ code: 0 })
  for (let attempt = 0; attempt < 2; attempt++) {
    const raw = await prefetching(queue)
    expect((await nextMessage(raw)).body).toBe(0)
    raw.close()
  }
  await expectOnlyDead(queue, 0, ALL.slice(1))
})

test('isolation ends for a client that waits for more messages before it acknowledges', () => {
  const clock = new ManualClock()
  const isolation = new Isolation(clock)
  const slow = {}
  const other = {}
  const resumed = [] as string[]
  const link = { resume: () => void resumed.push('link') }
  isolation.begin(slow)
  expect(isolation.admits(link)).toBe(false)
  clock.advance(5_000)
  expect([resumed, isolation.admits(link)]).toEqual([['link'], true])
  isolation.begin(other)
  expect(isolation.admits(link)).toBe(true)
  isolation.end(slow)
  isolation.begin(other)
  expect(isolation.admits(link)).toBe(false)
})
