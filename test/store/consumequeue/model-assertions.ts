import { expect } from 'vitest'
import { systemClock } from '../../../src/lib/clock.ts'
import { tagsCode } from '../../../src/message/tags-code.ts'
import type { ModelMessage, ModelQueue, StoreHarness } from './store-harness.ts'

/** Compares the store with the model: queue bounds, all messages, and lookups by tag and time. */
export async function expectEqualToModel(harness: StoreHarness): Promise<void> {
  for (const [topic, queues] of harness.model) {
    for (const [queueId, queue] of queues) await expectQueue(harness, topic, queueId, queue)
  }
  const known = [...harness.model.keys()]
  for (const topic of ['a', 'b', 'c']) {
    if (!known.includes(topic)) expect(harness.store.queueIds(topic)).toEqual([])
  }
}

async function expectQueue(harness: StoreHarness, topic: string, queueId: number, queue: ModelQueue): Promise<void> {
  const { store } = harness
  const bounds = store.queueBounds(topic, queueId)
  const label = `${topic}/${queueId}`
  if (queue.next === 0) return expect(bounds ?? { min: 0, max: 0 }, label).toEqual({ min: 0, max: 0 })
  expect(bounds, label).toEqual({ min: queue.min, max: queue.next })
  expect(store.nextQueueOffset(topic, queueId)).toBe(queue.next)
  // Comparing bytes outside `expect` takes seconds instead of minutes.
  const all = await readAll(harness, topic, queueId, queue.min, undefined)
  expect(all.equals(bytesOf(queue.messages)), label).toBe(true)
  const tagged = queue.messages.filter((message) => message.tag === 'red')
  const red = await readAll(harness, topic, queueId, queue.min, 'red')
  expect(red.equals(bytesOf(tagged)), `red of ${label}`).toBe(true)
  expect(store.queue(topic, queueId).count(), label).toBe(queue.messages.length)
  for (const [at, { queueOffset, record }] of queue.messages.entries()) {
    const position = (queue.messages[at - 1]?.queueOffset ?? queueOffset - 1) + 2
    if (position >= queueOffset) continue
    const { slices } = await store.pull({ topic, queueId, queueOffset: position, maxCount: 1, maxBytes: 1 })
    expect(slices, `the gap before ${queueOffset} in ${label}`).toEqual([record])
    expect(store.queue(topic, queueId).count(position, queue.next)).toBe(queue.messages.length - at)
    expect(await store.units(topic, queueId, { from: position - 2, count: 2 })).toHaveLength(1)
  }
  if (queue.messages.length > 0) await expectTimes(harness, topic, queueId, queue)
}

async function expectTimes(harness: StoreHarness, topic: string, queueId: number, queue: ModelQueue): Promise<void> {
  const { messages } = queue
  const chosen = messages[harness.random.integer(0, messages.length - 1)]
  const timestampMs = (chosen?.timestampMs ?? 0) + harness.random.integer(-1, 1)
  const lower = messages.find((message) => message.timestampMs >= timestampMs)?.queueOffset ?? queue.next
  const upper = messages.findLast((message) => message.timestampMs <= timestampMs)?.queueOffset ?? queue.min
  expect(await harness.store.queueOffsetByTime(topic, queueId, timestampMs, 'lower')).toBe(lower)
  expect(await harness.store.queueOffsetByTime(topic, queueId, timestampMs, 'upper')).toBe(upper)
  expect(await harness.store.earliestTime(topic, queueId)).toBe(messages[0]?.timestampMs)
}

/** Pulls from `from` to the end of the queue, like a consumer. */
export async function readAll(
  harness: StoreHarness,
  topic: string,
  queueId: number,
  from: number,
  tag: string | undefined,
): Promise<Buffer> {
  const parts: Buffer[] = []
  const max = harness.store.queueBounds(topic, queueId)?.max ?? 0
  for (let queueOffset = from; queueOffset < max;) {
    const result = await harness.store.pull({
      topic,
      queueId,
      queueOffset,
      maxCount: harness.random.integer(1, 40),
      maxBytes: harness.random.integer(1, 5000),
      ...(tag === undefined ? {} : { tagsCodes: new Set([tagsCode(tag)]) }),
    })
    expect(result.status).toBe(result.count > 0 ? 'found' : 'noMatched')
    expect(result.nextQueueOffset).toBeGreaterThan(queueOffset)
    expect(result.bytes).toBe(result.slices.reduce((sum, slice) => sum + slice.length, 0))
    parts.push(...result.slices)
    queueOffset = result.nextQueueOffset
  }
  return Buffer.concat(parts)
}

/** Checks a query by key against the model. */
export async function expectKey(harness: StoreHarness, topic: string, key: string): Promise<void> {
  const all = [...(harness.model.get(topic)?.values() ?? [])].flatMap((queue) => queue.messages)
  const matching = all.filter((message) => message.keys.includes(key)).sort((a, b) => a.offset - b.offset)
  // A long query waits for later turns of the event loop.
  const turns = systemClock.every(1, () => harness.clock.turn())
  const found = await harness.store
    .byKey({ topic, key, maxCount: 64, beginMs: 0, endMs: Number.MAX_SAFE_INTEGER })
    .finally(() => turns.cancel())
  // As in RocketMQ, records of a deleted topic are found while they remain in the log.
  const live = found.records.filter((record) => all.some((message) => message.record.equals(record)))
  expect(live).toEqual(matching.slice(-64).map((message) => message.record))
}

const bytesOf = (messages: readonly ModelMessage[]): Buffer => Buffer.concat(messages.map((message) => message.record))
