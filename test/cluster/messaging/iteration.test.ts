/** Failed messages in `for await` loops. */
import { describe, expect, test } from 'vitest'
import { Admin, AdminConnection, GroupSettings, LiteConsumer, PopConsumer } from '../../../src/client/index.ts'
import { Producer, PullConsumer, PushConsumer } from '../../../src/client/index.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { until } from '../../support/until.ts'
import { sharedCluster } from '../../support/cluster.ts'

const cluster = sharedCluster({ nodes: 1, properties: { messageDelayLevel: '1s' } })

const access = () => ({ namesrv: cluster.namesrv, requestTimeoutMs: 60_000, log: silentLog })
/** Each test has a topic and a group of the same name. */
const limited = (group: string) => ({ ...access(), group, maxReconsumeTimes: 2 })
const from = 'first'

type Create = (name: string) => PushConsumer | PopConsumer | LiteConsumer
const kinds: [string, Create][] = [
  ['push', (name) => new PushConsumer({ ...limited(name), from }).subscribe(name)],
  ['ordered', (name) => new PushConsumer({ ...limited(name), from, ordered: true, retryPauseMs: 10 }).subscribe(name)],
  ['pop', (name) => new PopConsumer({ ...limited(name), from, concurrency: 1, pollMs: 100 }).subscribe(name)],
  [
    'orderedPop',
    (name) =>
      new PopConsumer({ ...limited(name), from, ordered: true, popBatch: 1, retryPauseMs: 10, pollMs: 100 }).subscribe(
        name,
      ),
  ],
  ['lite', (name) => new LiteConsumer({ ...limited(name), topic: name, pollMs: 100 })],
]

async function fill(topic: string, ...bodies: string[]): Promise<void> {
  const isLite = topic.startsWith('lite')
  using admin = new Admin(access())
  await admin.createTopic({ topic, queues: 1, messageType: isLite ? 'LITE' : undefined })
  using connection = new AdminConnection(access())
  if (isLite) await new GroupSettings(connection).bind(topic, { topic, mode: 'wildcard' })
  await using producer = new Producer(access())
  await producer.start()
  for (const body of bodies) await producer.send({ topic, body, liteTopic: isLite ? 'key' : undefined })
}

async function deadLetters(group: string, count: number): Promise<string[]> {
  await using reader = new PullConsumer({ ...access(), group: `${group}-dlq`, from }).subscribe(`%DLQ%${group}`)
  const bodies: string[] = []
  await until('the dead letters', async () => {
    return bodies.push(...(await reader.poll({ timeoutMs: 100 })).map(({ body }) => body.toString())) >= count
  })
  return bodies
}

describe.concurrent.each(kinds)('%s', (kind, create) => {
  test('dead-letters a message that ends the loop of each new consumer', async () => {
    const name = `${kind}-crashing`
    await fill(name, 'poison', 'good')
    const seen: string[] = []
    const runOnce = async (): Promise<void> => {
      await using consumer = create(name)
      for await (const { body } of consumer) {
        seen.push(body.toString())
        if (body.toString() === 'poison') throw new Error('crash')
        if (seen.length === 4) await consumer.close()
      }
    }
    for (let restarts = 0; restarts < 3; restarts++) await expect(runOnce()).rejects.toThrow('crash')
    expect(await deadLetters(name, 1)).toEqual(['poison'])
    if (!seen.includes('good')) await runOnce()
    expect(seen.toSorted()).toEqual(['good', 'poison', 'poison', 'poison'])
  })

  test('retries one message up to the limit, and dead-letters another at once', async () => {
    const name = `${kind}-settling`
    await fill(name, 'invalid', 'failing')
    await using consumer = create(name)
    const seen: string[] = []
    for await (const message of consumer) {
      seen.push(message.body.toString())
      if (seen.length === 1) await consumer.deadLetter(message)
      else await consumer.retry(message, { delayLevel: 1 })
      await expect(consumer.retry(message)).rejects.toMatchObject({ code: 'CLIENT_STATE' })
      if (seen.length === 4) break
    }
    expect(seen).toEqual(['invalid', 'failing', 'failing', 'failing'])
    expect(await deadLetters(name, 2)).toEqual(['invalid', 'failing'])
  })
})

test.each(['throw', 'retry'])('a pull consumer with a limit gives up after %s', async (how) => {
  const name = `pull-${how}`
  await fill(name, 'poison', 'good')
  const seen: string[] = []
  const runOnce = async (): Promise<void> => {
    await using consumer = new PullConsumer({ ...limited(name), from }).subscribe(name)
    for await (const message of consumer) {
      seen.push(`${message.body.toString()}/${message.reconsumeTimes}`)
      if (message.body.toString() === 'good') await consumer.close()
      else if (how === 'retry') await consumer.retry(message)
      else throw new Error('crash')
    }
  }
  if (how === 'throw') for (let n = 0; n < 3; n++) await expect(runOnce()).rejects.toThrow('crash')
  await runOnce()
  const counts = how === 'throw' ? [0, 1, 2] : [0, 0, 0]
  expect(seen).toEqual([...counts.map((count) => `poison/${count}`), 'good/0'])
  expect(await deadLetters(name, 1)).toEqual(['poison'])
})

test('a pull consumer returns a retried message again, and moves past a dead letter', async () => {
  await fill('pull', 'poison', 'good')
  await using consumer = new PullConsumer({ ...access(), group: 'pull', from }).subscribe('pull')
  const seen: string[] = []
  for await (const message of consumer) {
    if (seen.push(message.body.toString()) === 3) break
    await (seen.length === 1 ? consumer.retry(message) : consumer.deadLetter(message))
  }
  expect(seen).toEqual(['poison', 'poison', 'good'])
  expect(await deadLetters('pull', 1)).toEqual(['poison'])
})
