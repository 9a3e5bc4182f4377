import { describe, expect, test } from 'vitest'
import type { Cluster } from '../../../src/index.ts'
import {
  AdminConnection,
  DeadLetters,
  json,
  PopConsumer,
  Producer,
  type ReceivedMessage,
  tag,
  TypedTopic,
} from '../../../src/client/index.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { until } from '../../support/until.ts'
import { opened } from '../../support/open.ts'
import { startCluster } from '../../support/cluster.ts'

async function withProducer(nodes: number): Promise<{ cluster: Cluster; producer: Producer }> {
  const cluster = opened(await startCluster({ nodes }))
  const producer = opened(new Producer({ namesrv: cluster.namesrv, group: 'p' }))
  await producer.start()
  return { cluster, producer }
}

const bodyOf = (message: ReceivedMessage): string => message.body.toString()

describe('POP consumer', () => {
  test('shares messages between members without duplicates and retries failures', async () => {
    const { cluster, producer } = await withProducer(1)
    const bodies = Array.from({ length: 60 }, (_, at) => `m${at}`)
    for (const body of bodies) await producer.send({ topic: 'T', body, tag: body === 'm7' ? 'other' : 'wanted' })
    const received: string[] = []
    const options = { namesrv: cluster.namesrv, group: 'g', from: 'first', pollMs: 500 } as const
    let failures = 0
    for (let member = 0; member < 2; member++) {
      const consumer = opened(new PopConsumer(options))
      consumer.subscribe('T', tag('wanted'))
      await consumer.run(async (message, context) => {
        if (bodyOf(message) === 'm3' && context.deliveries === 0) {
          failures++
          throw new Error('simulated failure')
        }
        if (bodyOf(message) === 'm4') await context.extend(120_000)
        received.push(bodyOf(message))
      })
    }
    await until('all messages except the failed one', () => received.length >= 58)
    expect(failures).toBe(1)
    await until('the failed message', () => received.includes('m3'), 45_000)
    expect(received.toSorted()).toEqual(bodies.filter((body) => body !== 'm7').toSorted())
  })

  test('returns the messages that it has not started without using up a retry', async () => {
    const { cluster, producer } = await withProducer(1)
    for (const body of ['a', 'b', 'c']) await producer.send({ topic: 'T', body, shardingKey: 'one' })
    const options = { namesrv: cluster.namesrv, group: 'g', from: 'first', ordered: true, pollMs: 500 } as const
    const first = opened(new PopConsumer(options))
    const second = opened(new PopConsumer(options))
    const closed = Promise.withResolvers<void>()
    await first.subscribe('T').run(() => void first.close().then(() => closed.resolve()))
    await closed.promise
    const received: string[] = []
    await second.subscribe('T').run((message, { deliveries }) => received.push(`${bodyOf(message)} ${deliveries}`))
    await until('the rest is redelivered', () => received.some((text) => text.startsWith('c')))
    expect(received.slice(-2)).toEqual(['b 0', 'c 0'])
  })

  test('preserves order in ordered mode across a leader kill', async () => {
    const { cluster, producer } = await withProducer(3)
    const send = async (prefix: string): Promise<void> => {
      for (let at = 0; at < 20; at++) await producer.send({ topic: 'O', body: `${prefix}${at}`, shardingKey: 'one' })
    }
    await send('a')
    const received: string[] = []
    const consumer = opened(
      // An acknowledgement that the kill loses blocks the queue for `invisibleMs`.
      new PopConsumer({
        namesrv: cluster.namesrv,
        group: 'o',
        from: 'first',
        ordered: true,
        pollMs: 500,
        popBatch: 4,
        invisibleMs: 10_000,
      }),
    )
    consumer.subscribe('O')
    await consumer.run((message) => received.push(bodyOf(message)))
    await until('the first twenty messages', () => received.length >= 20)
    cluster.kill(cluster.leader() ?? cluster.nodes[0] ?? expect.unreachable())
    await send('b')
    await until('forty', () => new Set(received).size >= 40)
    const firsts = received.filter((body, at) => received.indexOf(body) === at)
    const wanted = ['a', 'b'].flatMap((prefix) => Array.from({ length: 20 }, (_, at) => `${prefix}${at}`))
    expect(firsts).toEqual(wanted)
  })

  test('dead-letters messages that exhaust their retries or cannot be decoded', async () => {
    const { cluster, producer } = await withProducer(1)
    const numbers = new TypedTopic('N', json(numberOf))
    for (const body of ['"x"', '7', '8']) await producer.send({ topic: 'N', body })
    const options = {
      namesrv: cluster.namesrv,
      group: 'n',
      from: 'first',
      maxReconsumeTimes: 1,
      routeRefreshMs: 500,
    } as const
    const handled: number[] = []
    let isFixed = false
    await opened(new PopConsumer(options).subscribe('N')).run(
      numbers.handler((value, _message, context) => {
        handled.push(value)
        context.delayLevel = 1
        if (value === 8 && !isFixed) throw new Error('simulated failure')
      }),
    )
    const deadLetters = new DeadLetters(opened(new AdminConnection({ namesrv: cluster.namesrv })), 'n')
    const letters = await until('two dead letters', async () => {
      const found: string[] = []
      for await (const { message } of deadLetters.list()) found.push(bodyOf(message))
      return found.length === 2 && found
    })
    expect(letters.toSorted()).toEqual(['"x"', '8'])
    expect(handled.toSorted((a, b) => a - b)).toEqual([7, 8, 8])
    isFixed = true
    expect(await deadLetters.resend((message) => producer.send(message))).toBe(2)
    await until('the decodable message', () => handled.length === 4)
  })

  test('takes no messages while paused', async () => {
    const { cluster, producer } = await withProducer(1)
    const options = { namesrv: cluster.namesrv, group: 'z', from: 'first', pollMs: 500 } as const
    const paused = opened(new PopConsumer(options).subscribe('Z'))
    const handled: string[] = []
    paused.pause()
    await paused.run((message) => handled.push(bodyOf(message)))
    for (const body of ['a', 'b', 'c']) await producer.send({ topic: 'Z', body })
    const other = opened(new PopConsumer(options).subscribe('Z'))
    const received: string[] = []
    for await (const message of other) if (received.push(bodyOf(message)) === 3) break
    expect([received.toSorted(), handled]).toEqual([['a', 'b', 'c'], []])
    paused.resume()
    await other.close()
    await until('the released message', () => handled.length === 1)
  })

  test('closes promptly and releases messages that it has not started', async () => {
    const { cluster, producer } = await withProducer(1)
    const options = { namesrv: cluster.namesrv, group: 'g', from: 'first' } as const
    const idle = opened(new PopConsumer(options).subscribe('C'))
    for (const body of ['a', 'b', 'c']) await producer.send({ topic: 'C', body })
    for await (const _first of idle) break
    const startMs = systemClock.monotonicMs()
    await idle.close()
    const received: string[] = []
    for await (const message of opened(new PopConsumer(options).subscribe('C'))) {
      if (received.push(bodyOf(message)) === 3) break
    }
    expect(received.toSorted()).toEqual(['a', 'b', 'c'])
    // Well below the invisible time and the long-polling timeout.
    expect(systemClock.monotonicMs() - startMs).toBeLessThan(10_000)
  })

  test('picks up new topics and is not blocked by idle ones', async () => {
    const { cluster, producer } = await withProducer(1)
    const topics = Array.from({ length: 6 }, (_, at) => `W${at}`)
    const consumer = opened(new PopConsumer({ namesrv: cluster.namesrv, group: 'w', from: 'first', concurrency: 2 }))
    for (const topic of topics) consumer.subscribe(topic)
    const received: string[] = []
    await consumer.run((message) => received.push(bodyOf(message)))
    for (const topic of topics) await producer.send({ topic, body: topic })
    await until('one message from each topic', () => received.length === 6, 10_000)
    await producer.send({ topic: 'W5', body: 'last' })
    await until('the last message', () => received.includes('last'), 10_000)
  })
})

function numberOf(value: unknown): number {
  if (typeof value !== 'number') throw new Error('expected a number')
  return value
}
