import { expect, test } from 'vitest'
import { Producer, type ReceivedMessage } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { KvTable } from '../../src/remoting/bodies/broker.ts'
import { idleGroup } from './scripted-requests.ts'

const topic = 'waits'
const numbered = (prefix: string, length: number): string[] => Array.from({ length }, (_, at) => `${prefix} ${at}`)
const bodies = (messages: readonly ReceivedMessage[]): string[] => messages.map(({ body }) => String(body)).sort()

async function start(...options: Parameters<typeof idleGroup>) {
  const group = await idleGroup(...options)
  const { host, run, started } = group
  const received: ReceivedMessage[] = []
  return {
    ...group,
    received,
    producer: await started(new Producer(host.producerOptions('timed'))),
    listen: async () => {
      const consumer = host.consumer('readers', topic)
      await started({
        start: () => consumer.run((message) => void received.push(message)),
        close: () => consumer.close(),
      })
    },
    until: (isDone: () => boolean) => run(host.retryForever(async () => expect(isDone()).toBe(true))),
  }
}

test('scheduled messages are delivered once and not early, across a failover', async () => {
  const { cluster, host, run, wait, until, producer, listen, received } = await start({ nodes: 3 })
  await run(producer.send({ topic, body: 'now' }))
  await listen()
  const timers = numbered('timer', 40)
  const levels = numbered('level', 10)
  const dueMs = host.nowMs + 4_000
  for (const [at, body] of timers.entries()) {
    await run(producer.send({ topic, body, deliverAt: new Date(dueMs + at * 25) }))
  }
  for (const body of levels) await run(producer.send({ topic, body, delayLevel: 2 }))
  const first = present(cluster.leader, 'a leader')
  await until(() => bodies(received).some((body) => body.startsWith('timer')))
  cluster.kill(first)
  const expected = ['now', ...timers, ...levels].sort()
  await until(() => new Set(bodies(received)).size === expected.length)
  cluster.boot(first)
  await wait(1_000)
  expect([...new Set(bodies(received))]).toEqual(expected)
  // The consumer may see duplicates, but the broker must have stored each message at one queueOffset only.
  expect(new Set(received.map(({ queueId, queueOffset }) => `${queueId}/${queueOffset}`)).size).toBe(expected.length)
  for (const { properties, storeTimestampMs } of received) {
    expect(storeTimestampMs).toBeGreaterThanOrEqual(Number(properties.get('TIMER_OUT_MS') ?? 0))
  }
})

test('scheduled messages survive retention, a restart and the loss of the timer index, and can still be recalled', async () => {
  const deleteWhen = Array.from({ length: 24 }, (_, hour) => hour).join(';')
  const { cluster, host, run, wait, until, sendRequest, producer, listen, received } = await start(
    { nodes: 1, reservedHours: 0 },
    (idle) => {
      idle.propertiesOf = () => ({ deleteWhen })
    },
  )
  const dueMs = Math.floor(host.nowMs) + 25_000
  const late = numbered('late', 300)
  const sent = await run(Promise.all(late.map((body) => producer.send({ topic, body, deliverAt: new Date(dueMs) }))))
  const levels = numbered('level', 3)
  for (const body of levels) await run(producer.send({ topic, body, delayLevel: 4 }))
  for (let at = 0; at < 300; at++) await run(producer.send({ topic: 'filler', body: 'x'.repeat(1_000) }))
  await wait(15_000)
  const { table } = KvTable.decode((await sendRequest(RequestCode.GET_BROKER_RUNTIME_INFO, {})).body)
  expect(Number(table.get('commitLogMinOffset'))).toBeGreaterThan(65_536)

  const node = present(cluster.leader, 'a leader')
  cluster.kill(node)
  cluster.boot(node)
  await until(() => cluster.leader === node)
  cluster.kill(node)
  node.disk.removeDirectory('/store/timers')
  cluster.boot(node)
  await until(() => cluster.leader === node)
  const recalled = [0, 150, 299]
  for (const at of recalled) await run(producer.recall({ topic, recallHandle: sent[at]?.recallHandle ?? '' }))
  await listen()
  const expected = [...late.filter((_, at) => !recalled.includes(at)), ...levels]
  await until(() => received.length >= expected.length)
  expect(bodies(received)).toEqual(expected.toSorted())
  expect(received.every(({ storeTimestampMs }) => storeTimestampMs >= dueMs)).toBe(true)
})
