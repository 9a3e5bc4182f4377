import assert from 'node:assert/strict'
import { untilBalanced } from '../support/balanced.ts'
import { broadcasting, pause, type Scenario, until } from '../support/scenario.ts'
import type { Driver, Received } from '../support/driver.ts'

const release = 'client-5.5'
const bodiesOf = (received: readonly Received[]): string[] => received.map(({ body }) => body ?? '').sort()
const numbered = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, i) => `${prefix}-${i}`).sort()

/** Waits until the group has `count` dead letters. */
async function untilDeadLetters(driver: Driver, group: string, broker: string, count: number): Promise<void> {
  const end = { id: 'p', topic: `%DLQ%${group}`, broker, queueId: 0, of: 'max' }
  let found = 0
  for (let i = 0; i < 600 && found < count; i++) {
    found = await driver.call<number>('offset', end).catch(() => 0)
    if (found < count) await pause(200)
  }
  assert.equal(found, count, 'dead letters')
}

export const consume: readonly Scenario[] = [
  {
    name: 'two push consumers share the queues and receive every message once',
    async run(context) {
      const topic = context.name('cluster')
      const group = context.name('c-cluster')
      const one = await context.driver({ release })
      const two = await context.driver({ release })
      await one.call('producer', { id: 'p', group: context.name('p-cluster') })
      await one.send('p', { topic, body: 'first' })
      const clientIds: string[] = []
      for (const driver of [one, two]) clientIds.push(await driver.call<string>('push', { id: 'c', group, topic }))
      await until(
        'the first message',
        () => one.received('c').length + two.received('c').length > 0,
        () => 0,
      )
      await untilBalanced([one, two], topic, clientIds)
      await one.send('p', { topic, body: 'shared', count: 100 })
      const all = (): Received[] => [...one.received('c'), ...two.received('c')]
      await until(
        '101 messages',
        () => new Set(bodiesOf(all())).size >= 101,
        () => all().length,
      )
      await pause(500)
      // The first message may be redelivered: its queue can be reassigned before the offset is committed.
      const shared = all().filter(({ body }) => body !== 'first')
      assert.deepEqual(bodiesOf(shared), numbered('shared', 100))
      for (const driver of [one, two]) {
        const queues = new Set(
          driver
            .received('c')
            .filter(({ body }) => body !== 'first')
            .map(({ queueId }) => queueId),
        )
        assert.equal(queues.size, 2, 'each consumer has half of the four queues')
      }
    },
  },
  {
    name: 'each broadcast consumer receives every message',
    async run(context) {
      const topic = context.name('broadcast')
      const group = context.name('c-broadcast')
      const one = await context.driver({ release })
      const two = await context.driver({ release })
      await one.call('producer', { id: 'p', group: context.name('p-broadcast') })
      await one.send('p', { topic, body: 'notified', count: 20 })
      for (const [at, driver] of [one, two].entries()) {
        await driver.call('push', { id: 'c', group, topic, ...broadcasting(at) })
      }
      for (const driver of [one, two]) {
        await until(
          '20 messages',
          () => driver.received('c').length >= 20,
          () => driver.received('c').length,
        )
        assert.deepEqual(bodiesOf(driver.received('c')), numbered('notified', 20))
      }
    },
  },
  {
    name: 'a failed message is redelivered with reconsumeTimes, then dead-lettered',
    async run(context) {
      const topic = context.name('failing')
      const group = context.name('c-failing')
      const driver = await context.driver({ release })
      await driver.call('producer', { id: 'p', group: context.name('p-failing') })
      const [sent] = await driver.send('p', { topic, body: 'again', keys: 'k' })
      await driver.call('push', { id: 'c', group, topic, failBelow: 99, maxReconsumeTimes: 1 })
      await until(
        'a redelivery',
        () => driver.received('c').length >= 2,
        () => driver.received('c'),
      )
      const [first, second] = driver.received('c')
      assert.ok(first !== undefined && second !== undefined)
      assert.deepEqual([first.reconsumeTimes, second.reconsumeTimes], [0, 1])
      assert.deepEqual([second.topic, second.body, second.keys], [topic, 'again', 'k'])
      assert.equal(second.properties['ORIGIN_MESSAGE_ID'], sent?.offsetMsgId)
      context.note(`redelivered after ${((second.t - first.t) / 1_000).toFixed(1)} s`)
      assert.ok(second.t - first.t > 9_000, 'the first redelivery waits 10 s')
      await untilDeadLetters(driver, group, sent?.broker ?? '', 1)
    },
  },
  {
    name: 'an orderly consumer receives each shard in send order',
    async run(context) {
      const topic = context.name('orderly')
      const driver = await context.driver({ release })
      await driver.call('producer', { id: 'p', group: context.name('p-orderly') })
      await driver.send('p', { topic, body: 'step', count: 120, shards: 4 })
      await driver.call('push', { id: 'c', group: context.name('c-orderly'), topic, orderly: 1 })
      await until(
        '120 messages',
        () => driver.received('c').length >= 120,
        () => driver.received('c').length,
      )
      for (const shard of [0, 1, 2, 3]) {
        const steps = driver
          .received('c')
          .map(({ body }) => Number(body?.split('-')[1]))
          .filter((step) => step % 4 === shard)
        assert.deepEqual(
          steps,
          Array.from({ length: 30 }, (_, i) => i * 4 + shard),
        )
      }
    },
  },
  {
    name: 'a failing message blocks its ordered queue until it is dead-lettered',
    async run(context) {
      const topic = context.name('stuck')
      const group = context.name('c-stuck')
      const driver = await context.driver({ release })
      await driver.call('producer', { id: 'p', group: context.name('p-stuck') })
      // One shard puts all messages in the same queue.
      const sent = await driver.send('p', { topic, body: 'step', count: 3, shards: 1 })
      await driver.call('push', { id: 'c', group, topic, orderly: 1, failBelow: 99, maxReconsumeTimes: 2 })
      await until(
        'three steps, three times each',
        () => driver.received('c').length >= 9,
        () => driver.received('c').map(({ body, reconsumeTimes }) => `${body} ${reconsumeTimes}`),
      )
      assert.deepEqual(
        driver.received('c').map(({ body, reconsumeTimes }) => `${body} ${reconsumeTimes}`),
        [0, 1, 2].flatMap((step) => [0, 1, 2].map((times) => `step-${step} ${times}`)),
      )
      await untilDeadLetters(driver, group, sent[0]?.broker ?? '', 3)
    },
  },
  {
    name: 'a tag subscription receives only matching messages',
    async run(context) {
      const topic = context.name('tags')
      const driver = await context.driver({ release })
      await driver.call('producer', { id: 'p', group: context.name('p-tags') })
      await driver.send('p', { topic, body: 'tagged', tags: 'A,B,C', count: 60 })
      await driver.call('push', { id: 'c', group: context.name('c-tags'), topic, tags: 'A || C' })
      await until(
        '40 messages',
        () => driver.received('c').length >= 40,
        () => driver.received('c').length,
      )
      await pause(500)
      assert.equal(driver.received('c').length, 40)
      assert.deepEqual(new Set(driver.received('c').map(({ tags }) => tags)), new Set(['A', 'C']))
    },
  },
  {
    name: 'a lite pull consumer polls, commits and resumes',
    async run(context) {
      const topic = context.name('lite')
      const group = context.name('c-lite')
      const driver = await context.driver({ release })
      const poll = async (id: string, minCount: number): Promise<string[]> => {
        const bodies: string[] = []
        for (let i = 0; i < 80 && bodies.length < minCount; i++) {
          const found = await driver.call<Received[]>('poll', { id, waitMs: 1_500 })
          bodies.push(...found.map(({ body }) => body ?? ''))
        }
        return bodies.sort()
      }
      await driver.call('producer', { id: 'p', group: context.name('p-lite') })
      await driver.send('p', { topic, body: 'one', count: 30 })
      await driver.call('pull', { id: 'l', group, topic, manual: 1 })
      assert.deepEqual(await poll('l', 30), numbered('one', 30))
      await driver.call('commit', { id: 'l' })
      await driver.call('close', { id: 'l' })
      await driver.send('p', { topic, body: 'two', count: 8 })
      await driver.call('pull', { id: 'm', group, topic, manual: 1, instance: 'again' })
      assert.deepEqual(await poll('m', 8), numbered('two', 8))
      await driver.call('pull', { id: 'a', group: context.name('c-assign'), topic, assign: 1, instance: 'assigned' })
      await driver.call('seek', { id: 'a', topic })
      assert.deepEqual(await poll('a', 38), [...numbered('one', 30), ...numbered('two', 8)].sort())
    },
  },
  {
    name: 'a restarted consumer resumes at its committed offsets',
    async run(context) {
      const topic = context.name('resume')
      const group = context.name('c-resume')
      const before = await context.driver({ release })
      await before.call('producer', { id: 'p', group: context.name('p-resume') })
      await before.send('p', { topic, body: 'old', count: 40 })
      await before.call('push', { id: 'c', group, topic })
      await until(
        '40 messages',
        () => before.received('c').length >= 40,
        () => before.received('c').length,
      )
      await pause(500)
      await before.call('close', { id: 'c' })
      await before.send('p', { topic, body: 'new', count: 10 })
      const after = await context.driver({ release })
      await after.call('push', { id: 'c', group, topic })
      await until(
        '10 messages',
        () => after.received('c').length >= 10,
        () => bodiesOf(after.received('c')),
      )
      await pause(1_000)
      assert.deepEqual(bodiesOf(after.received('c')), numbered('new', 10))
    },
  },
  {
    name: 'a long-polling consumer receives a new message immediately',
    async run(context) {
      const topic = context.name('long-poll')
      const driver = await context.driver({ release })
      await driver.call('producer', { id: 'p', group: context.name('p-long-poll') })
      await driver.send('p', { topic, body: 'first', count: 4 })
      await driver.call('push', { id: 'c', group: context.name('c-long-poll'), topic })
      await until(
        'the first message',
        () => driver.received('c').length >= 4,
        () => driver.received('c').length,
      )
      await pause(2_000)
      const delays: number[] = []
      for (let i = 0; i < 20; i++) {
        const known = driver.received('c').length
        const sent = Date.now()
        await driver.send('p', { topic, body: `ping-${i}` })
        await until(
          'a ping',
          () => driver.received('c').length > known,
          () => known,
        )
        delays.push((driver.received('c').at(-1)?.t ?? 0) - sent)
        await pause(30)
      }
      const sorted = delays.toSorted((a, b) => a - b)
      context.note(`median ${sorted[10]} ms, longest ${sorted.at(-1)} ms`)
      // A pull that is not woken returns only after 15 s.
      assert.ok((sorted[10] ?? 0) < 2_000, `delays ${delays.join()}`)
    },
  },
]
