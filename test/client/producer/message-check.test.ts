import { expect, test } from 'vitest'
import { Producer } from '../../../src/client/producer/producer.ts'
import { clusterWithTopic, producerOf, isSend } from '../../support/sending.ts'

/** Calls a method without type checking. */
function callUntyped(
  producer: Producer,
  method: 'send' | 'sendOneway' | 'sendBatch' | 'request',
  argument: unknown,
): unknown {
  const run: unknown = Reflect.get(producer, method)
  if (typeof run !== 'function') throw new TypeError(`no method ${method}`)
  return Reflect.apply(run, producer, [argument])
}

test.each<[object | string | undefined, string]>([
  [{ topic: 'T', body: 'x', delayTimeLevel: 3 }, 'unknown message field "delayTimeLevel"; did you mean "delayLevel"?'],
  [[{ topic: 'T', body: 'x' }], 'message must be an object, got an array; use sendBatch() to send several messages'],
  [{ topic: 'T', body: 'x', tags: 'a' }, 'unknown message field "tags"; did you mean "tag"?'],
  [{ topic: 'T', body: 'x', colour: undefined }, 'unknown message field "colour"'],
  [undefined, 'message must be an object, got undefined'],
  ['hello', 'message must be an object, got hello'],
  [{}, 'topic must be a string, got undefined'],
  [{ body: 'x' }, 'topic must be a string, got undefined'],
  [{ topic: 'T' }, 'body must be a string or a Uint8Array'],
  [{ topic: 'T', body: { a: 1 } }, 'body must be a string or a Uint8Array; serialize objects with JSON.stringify()'],
  [
    { topic: 'T', body: new ArrayBuffer(3) },
    'body must be a string or a Uint8Array, got an ArrayBuffer; wrap it in new Uint8Array()',
  ],
  [{ topic: 'T', body: 'x', keys: 7 }, 'keys must be a string or an array of strings'],
  [{ topic: 'T', body: 'x', keys: [7] }, 'keys must be a string or an array of strings'],
  [{ topic: 'T', body: 'x', tag: 7 }, 'tag must be a string'],
  [{ topic: 'T', body: 'x', shardingKey: 7 }, 'shardingKey must be a string'],
  [{ topic: 'T', body: 'x', properties: 'a=b' }, 'properties must be an object with string values'],
  [
    { topic: 'T', body: 'x', properties: new Map([['a', 'b']]) },
    'properties must be a plain object, got a Map; to forward a received message, use its userProperties',
  ],
  [{ topic: 'T', body: 'x', properties: { a: 7 } }, 'property a must be a string'],
  [{ topic: 'T', body: 'x', deliverAt: 'tomorrow' }, 'deliverAt must be a Date, got tomorrow'],
  [{ topic: 'T', body: 'x', deliverAt: new Date(Number.NaN) }, 'deliverAt must be a valid Date'],
  [{ topic: 'T', body: 'x', delayMs: '5' }, "delayMs must be a non-negative integer, got '5'"],
  [{ topic: 'T', body: 'x', queue: 2 }, 'queue must be an object with topic, brokerName and queueId'],
])('every send method rejects the invalid message %j', async (input, message) => {
  const fake = await clusterWithTopic()
  const illegal = { code: 'CLIENT_MESSAGE_ILLEGAL', message }
  for (const trace of [false, true]) {
    const producer = await producerOf(fake, { trace })
    await expect(callUntyped(producer, 'send', input)).rejects.toMatchObject(illegal)
    await expect(callUntyped(producer, 'sendOneway', input)).rejects.toMatchObject(illegal)
    await expect(callUntyped(producer, 'request', input)).rejects.toMatchObject(illegal)
    await expect(callUntyped(producer, 'sendBatch', [input ?? null])).rejects.toMatchObject({
      code: 'CLIENT_MESSAGE_ILLEGAL',
    })
  }
  expect(fake.requests.filter(isSend)).toEqual([])
})

test('accepts every documented field', async () => {
  const fake = await clusterWithTopic()
  const producer = await producerOf(fake)
  const [queue] = await producer.queues('T')
  const optional = { tag: 'a', keys: ['k'], properties: { colour: 'red' }, flag: 1, shardingKey: 's' }
  for (const when of [{ delayLevel: 1 }, { delayMs: 1 }, { deliverAt: new Date(1_800_000_000_000) }, { queue }, {}]) {
    const message = { topic: 'T', body: new Uint8Array(3), ...optional, ...when }
    expect(await callUntyped(producer, 'send', message)).toMatchObject({ status: 'SEND_OK' })
  }
})

test('accepts an empty array of keys', async () => {
  const fake = await clusterWithTopic()
  const producer = await producerOf(fake)
  const { messageId } = await producer.send({ topic: 'T', body: 'x', keys: [] })
  expect(fake.draftAt(0)?.properties.toString()).toBe(`UNIQ_KEY\u0001${messageId}\u0002`)
})
