import type { StandardSchemaV1 } from '@standard-schema/spec'
import { describe, expect, expectTypeOf, test } from 'vitest'
import * as z from 'zod'
import { json, Producer, PushConsumer, text, TypedTopic } from '../../src/client/index.ts'
import type { Codec, ReceivedMessage } from '../../src/client/index.ts'
import { FakeCluster } from '../support/fake-broker.ts'
import { until } from '../support/until.ts'
import { opened } from '../support/open.ts'

async function started(): Promise<{ fake: FakeCluster; producer: Producer; consumer: PushConsumer }> {
  const fake = opened(await FakeCluster.start())
  fake.createTopic('T', 1)
  const producer = new Producer({ namesrv: fake.namesrv })
  const consumer = new PushConsumer({ namesrv: fake.namesrv, group: 'G', from: 'first', closeTimeoutMs: 100 })
  opened(producer)
  opened(consumer)
  await producer.start()
  return { fake, producer, consumer }
}

interface Order {
  readonly id: number
}

function order(value: unknown): Order {
  if (typeof value === 'object' && value !== null && 'id' in value && typeof value.id === 'number') {
    return { id: value.id }
  }
  throw new Error('id must be a number')
}

describe('TypedTopic', () => {
  test('round-trips a payload and sets its content type', async () => {
    const { producer, consumer } = await started()
    const orders = new TypedTopic('T', json(order))
    await producer.send(orders.message({ id: 7 }, { tag: 'new', properties: { a: 'b' } }))
    const seen: [Order, ReceivedMessage][] = []
    await consumer.subscribe(orders.name).run(orders.handler((value, message) => seen.push([value, message])))
    await until('the order', () => seen.length === 1)
    expect(seen[0]?.[0]).toEqual({ id: 7 })
    expect(seen[0]?.[1].property('content-type')).toBe('application/json')
    expect(seen[0]?.[1].property('a')).toBe('b')
  })

  test('decodes a message without a content type', async () => {
    const { fake, consumer } = await started()
    fake.put('T', 0, 'plain')
    const notes = new TypedTopic('T', text)
    const seen: string[] = []
    await consumer.subscribe('T').run(notes.handler((value) => seen.push(value)))
    await until('the note', () => seen.length === 1)
    expect(seen).toEqual(['plain'])
  })

  test('ignores the case and parameters of the content type', async () => {
    const { fake, consumer } = await started()
    fake.put('T', 0, '{"id":7}', 'content-type\u0001Application/JSON; charset=utf-8\u0002')
    const orders = new TypedTopic('T', json(order))
    const seen: Order[] = []
    await consumer.subscribe('T').run(orders.handler((value) => seen.push(value)))
    await until('the order', () => seen.length === 1 || fake.sentBack.length === 1)
    expect(seen).toEqual([{ id: 7 }])
  })

  test('dead-letters undecodable messages without calling the handler', async () => {
    const { fake, consumer } = await started()
    fake.put('T', 0, '{"id":"seven"}')
    fake.put('T', 0, 'not json')
    fake.put('T', 0, 'x', 'content-type\u0001application/xml\u0002')
    const orders = new TypedTopic('T', json(order))
    const seen: Order[] = []
    await consumer.subscribe('T').run(orders.handler((value) => seen.push(value)))
    await until('three dead letters', () => (fake.topics.get('%DLQ%G')?.queues[0] ?? []).length === 3)
    expect(seen).toEqual([])
    expect(fake.sentBack.map(({ delayLevel }) => delayLevel)).toEqual([-1, -1, -1])
  })

  test('refuses to encode what a consumer would refuse', () => {
    const invalid = expect.objectContaining({ code: 'CLIENT_PAYLOAD' })
    expect(() => new TypedTopic('T', json(order)).message({ id: Number.NaN })).toThrow(invalid)
    expect(() => new TypedTopic('T', z.date()).message(new Date(1_800_000_000_000))).toThrow(invalid)
    expect(() => new TypedTopic('T', json(z.object({ ids: z.array(z.int()) }))).message({ ids: [1, 1.5] })).toThrow(
      expect.objectContaining({
        message: expect.stringMatching(/^invalid payload for topic T: ids\.1: /),
        cause: [expect.objectContaining({ path: ['ids', 1] })],
      }),
    )
  })

  test('sends the input of a schema, and delivers its output', async () => {
    const { fake, producer, consumer } = await started()
    const lengths = new TypedTopic(
      'T',
      z.string().transform((word) => word.length),
    )
    expectTypeOf(lengths).toEqualTypeOf<TypedTopic<number, string>>()
    await producer.send(lengths.message('four'))
    expect(fake.bodies('T')).toEqual(['"four"'])
    for await (const message of consumer.subscribe('T')) {
      expect(lengths.valueOf(message)).toBe(4)
      break
    }
  })

  test('awaits an asynchronous schema, and retries a message that it could not examine', async () => {
    const { fake, producer, consumer } = await started()
    let isDown = false
    const standard: StandardSchemaV1.Props<string, string[]> = {
      version: 1,
      vendor: 'test',
      async validate(value) {
        if (isDown && value === 'known') {
          isDown = false
          throw new Error('the database is down')
        }
        return value === 'known' ? { value: [value] } : { issues: [{ message: 'unknown', path: [{ key: 'name' }] }] }
      },
    }
    // Like an ArkType schema, it is also a function.
    const schema = Object.assign(() => 'not a check', { '~standard': standard })
    const names = new TypedTopic('T', json(schema))
    expect(() => names.message('other')).toThrow('use messageAsync()')
    await expect(names.messageAsync('other')).rejects.toThrow('invalid payload for topic T: name: unknown')
    await producer.send(await names.messageAsync('known'))
    fake.put('T', 0, '"other"')
    isDown = true
    const seen: string[][] = []
    await consumer.subscribe('T').run(names.handler((value) => seen.push(value)))
    await until('the retry and the dead letter', () => seen.length === 1 && fake.sentBack.length === 2)
    expect(seen).toEqual([['known']])
    expect(fake.bodies('%DLQ%G')).toEqual(['"other"'])
  })

  test('leaves no rejection of a Zod schema unhandled', async () => {
    let calls = 0
    const lookUp = async (name: string): Promise<boolean> => {
      calls += 1
      return name === 'down' ? Promise.reject(new Error('database is down')) : name === 'known'
    }
    const names = new TypedTopic('T', z.object({ name: z.string().refine(lookUp, 'unknown') }))
    // The test runner fails on an unhandled rejection.
    await expect(names.messageAsync({ name: 'down' })).rejects.toThrow('database is down')
    expect(() => names.message({ name: 'down' })).toThrow('use messageAsync()')
    await names.messageAsync({ name: 'known' })
    expect(calls).toBe(3)
    await expect(names.messageAsync({ name: 'other' })).rejects.toThrow('invalid payload for topic T: name: unknown')
  })

  test('reports a value that has no JSON', () => {
    const circular: unknown[] = []
    circular.push(circular)
    for (const value of [1n, circular]) {
      expect(() => new TypedTopic('T', json()).message(value)).toThrow(
        expect.objectContaining({ code: 'CLIENT_PAYLOAD' }),
      )
    }
  })

  test('supports custom codecs and reports encoding errors', () => {
    const numbers: Codec<number> = {
      contentType: 'application/x-number',
      encode: (value) => Buffer.of(value),
      decode: (body) => body[0] ?? Number.NaN,
    }
    expect(new TypedTopic('T', numbers).message(7)).toMatchObject({
      topic: 'T',
      body: Buffer.of(7),
      properties: { 'content-type': 'application/x-number' },
    })
    expect(() => new TypedTopic('T', json()).message(undefined)).toThrow(
      expect.objectContaining({ code: 'CLIENT_PAYLOAD', message: 'cannot serialize undefined as JSON' }),
    )
    expect(() => new TypedTopic('a b', text)).toThrow(expect.objectContaining({ code: 'CLIENT_MESSAGE_ILLEGAL' }))
  })
})
