import { describe, expect, test, vi } from 'vitest'
import { wait } from '../../../gateway/remoting/bindings/topic-harness.ts'
import { sleep } from '../../../../src/lib/clock.ts'
import { decodeProperties } from '../../../../src/message/properties.ts'
import { brokerError } from '../../../../src/broker/foundation/common/errors.ts'
import { topicConfig } from '../../../../src/broker/foundation/metadata/topics.ts'
import { createHarness, type Harness, sendHeader } from '../../../gateway/remoting/bindings/harness.ts'

function scheduled(): Harness {
  const harness = createHarness()
  harness.topics.apply('create', [topicConfig('T', { readQueueNums: 4, writeQueueNums: 4 })], { timestampMs: 1 })
  return harness
}

async function send(harness: Harness, text: string, level: number): Promise<void> {
  await harness.sendRequest(
    10,
    sendHeader('T', { queueId: 1, properties: `DELAY\u0001${level}\u0002UNIQ_KEY\u0001${text}\u0002` }),
    text,
  )
}

const delivered = (harness: Harness): string[] => harness.log.messages('T', 1).map(({ body }) => body.toString())

describe('a delayed message', () => {
  test('is delivered to its queue after its level’s delay, and not before', async () => {
    const harness = scheduled()
    await send(harness, 'late', 2)
    await wait(harness, 4_900)
    expect(delivered(harness)).toEqual([])
    await wait(harness, 200)
    expect(delivered(harness)).toEqual(['late'])
    const properties = decodeProperties(harness.log.messages('T', 1)[0]?.properties ?? Buffer.alloc(0))
    // The same properties as from a stock broker.
    expect(properties.get('DELAY')).toBe('2')
    expect(properties.get('UNIQ_KEY')).toBe('late')
  })

  test('shares an entry with the others of its tick, even if more become due during each delivery', async () => {
    const harness = scheduled()
    for (let at = 0; at < 100; at++) {
      await send(harness, `m${at}`, 1)
      harness.clock.advance(5)
    }
    const propose = harness.log.commandWithRecords.bind(harness.log)
    const proposals = vi.spyOn(harness.log, 'commandWithRecords').mockImplementation(async (...args) => {
      await sleep(harness.clock, 10)
      return propose(...args)
    })
    for (let step = 0; step < 300; step++) await wait(harness, 5)
    expect(delivered(harness)).toHaveLength(100)
    expect(proposals.mock.calls.length).toBeLessThanOrEqual(6)
  })

  test('is not delivered again after a restart', async () => {
    const harness = scheduled()
    await send(harness, 'once', 1)
    await wait(harness, 5_000)
    expect(delivered(harness)).toEqual(['once'])
    expect(harness.delayOffsets.get(1)).toBe(1)
    harness.elected()
    await wait(harness, 5_000)
    expect(delivered(harness)).toEqual(['once'])
  })

  test('is delivered after one second if its level is no longer configured', async () => {
    const harness = scheduled()
    await send(harness, 'left over', 3)
    harness.options.messageDelayLevel = [60_000]
    harness.elected()
    await wait(harness, 1_500)
    expect(delivered(harness)).toEqual(['left over'])
  })

  test('does not wait for an earlier message with a longer delay', async () => {
    const harness = scheduled()
    await send(harness, 'long', 3)
    await send(harness, 'short', 1)
    await wait(harness, 1_200)
    expect(delivered(harness)).toEqual(['short'])
    await wait(harness, 9_000)
    expect(delivered(harness)).toEqual(['short', 'long'])
  })

  test('is delivered in order within its level, in batches', async () => {
    const harness = scheduled()
    const texts = Array.from({ length: 600 }, (_, at) => `m${at}`)
    for (const text of texts) await send(harness, text, 1)
    const before = harness.log.commands.length
    await wait(harness, 1_500)
    expect(delivered(harness)).toEqual(texts)
    expect(harness.log.commands.length - before).toBe(3)
  })

  test('waits while there is no leader, and is delivered by the next one', async () => {
    const harness = scheduled()
    await send(harness, 'm', 1)
    harness.leadership.isReady = false
    await wait(harness, 3_000)
    expect(delivered(harness)).toEqual([])
    harness.leadership.isReady = true
    harness.elected()
    await wait(harness, 200)
    expect(delivered(harness)).toEqual(['m'])
  })

  test('that is corrupt is skipped on a single node, but waited for if a peer may have a copy', async () => {
    const harness = scheduled()
    for (const text of ['before', 'lost', 'lost, too', 'behind']) await send(harness, text, 1)
    const pending = harness.log.messages('SCHEDULE_TOPIC_XXXX', 0)
    for (const { offset } of pending.slice(1, 3)) harness.store.corruptOffsets.add(offset)
    harness.peers.push('n1')
    await wait(harness, 2_000)
    expect(delivered(harness)).toEqual(['before'])
    harness.peers.pop()
    await wait(harness, 59_000)
    expect(delivered(harness)).toEqual(['before'])
    await wait(harness, 2_000)
    expect(delivered(harness)).toEqual(['before', 'behind'])
    expect(harness.stats.sums('CORRUPT_NUMS')).toEqual([['SCHEDULE_TOPIC_XXXX', 2]])
  })

  test('is delivered after a transient read failure, even on a single node', async () => {
    const harness = scheduled()
    await send(harness, 'm', 1)
    harness.store.corruptOffsets.add(harness.log.messages('SCHEDULE_TOPIC_XXXX', 0)[0]?.offset ?? -1)
    await wait(harness, 30_000)
    expect(delivered(harness)).toEqual([])
    harness.store.corruptOffsets.clear()
    await wait(harness, 300)
    expect(delivered(harness)).toEqual(['m'])
    expect(harness.stats.sums('CORRUPT_NUMS')).toEqual([])
  })

  test('is retried if its delivery is rejected as busy', async () => {
    const harness = scheduled()
    await send(harness, 'm', 1)
    harness.log.failure = brokerError('BROKER_BUSY', 'full')
    await wait(harness, 2_000)
    harness.log.failure = undefined
    await wait(harness, 200)
    expect(delivered(harness)).toEqual(['m'])
  })

  test('is not redelivered in the same term if the outcome of its delivery is unknown', async () => {
    const harness = scheduled()
    await send(harness, 'm', 1)
    harness.log.isHolding = true
    await wait(harness, 1_200)
    const [late] = harness.log.held.splice(0)
    harness.log.failure = brokerError('BROKER_OUTCOME_UNKNOWN', 'timed out waiting for a quorum')
    late?.()
    harness.log.failure = undefined
    harness.log.isHolding = false
    await wait(harness, 3_000)
    expect(delivered(harness)).toEqual([])
    harness.elected()
    await wait(harness, 200)
    expect(delivered(harness)).toEqual(['m'])
  })

  test('is rewritten before retention deletes it, and is still delivered once, on time and in order', async () => {
    const harness = scheduled()
    for (const text of ['first', 'second']) {
      await send(harness, text, 2)
      await wait(harness, 1_000)
    }
    const retained = harness.log.messages('SCHEDULE_TOPIC_XXXX', 1)[1]
    await harness.schedule.delays.require().rewriteBefore(retained?.offset ?? 0)
    expect(harness.log.messages('rmq_sys_wheel_timer', 0).map(({ body }) => body.toString())).toEqual(['first'])
    expect(harness.delayOffsets.get(2)).toBe(1)
    await wait(harness, 2_900)
    expect(delivered(harness)).toEqual([])
    await wait(harness, 200)
    expect(delivered(harness)).toEqual(['first'])
    await wait(harness, 1_000)
    expect(delivered(harness)).toEqual(['first', 'second'])
  })

  test('is dropped if its topic is deleted, without blocking later messages', async () => {
    const harness = scheduled()
    await send(harness, 'gone', 1)
    harness.topics.apply('create', [topicConfig('T2')], { timestampMs: 1 })
    await harness.sendRequest(10, sendHeader('T2', { properties: 'DELAY\u00011\u0002' }), 'stays')
    harness.topics.apply('delete', ['T'], { timestampMs: 2 })
    await wait(harness, 1_500)
    expect(harness.log.messages('T', 1)).toEqual([])
    expect(harness.log.messages('T2', 0)).toHaveLength(1)
  })

  test('goes to a readable queue if its topic has shrunk, and counts in that topic’s statistics', async () => {
    const harness = scheduled()
    await send(harness, 'm', 1)
    harness.topics.apply('update', [[topicConfig('T', { readQueueNums: 1 })], [{}]], { timestampMs: 2 })
    await wait(harness, 1_500)
    expect([0, 1].map((queueId) => harness.log.messages('T', queueId).length)).toEqual([1, 0])
    expect(Object.fromEntries(harness.stats.sums('TOPIC_PUT_NUMS'))).toEqual({ SCHEDULE_TOPIC_XXXX: 1, T: 1 })
  })

  test.each([
    [-8 * 3_600_000, 0],
    [0, 8 * 3_600_000],
  ])('is not delivered early when the clock is off by %i ms at the send, then by %i ms', async (duringMs, afterMs) => {
    const harness = scheduled()
    await wait(harness, 200)
    harness.clock.jumpWall(duringMs)
    await send(harness, 'm', 2)
    harness.clock.jumpWall(afterMs - duringMs)
    await wait(harness, 4_700)
    expect(delivered(harness)).toEqual([])
    await wait(harness, 500)
    expect(delivered(harness)).toEqual(['m'])
  })

  test('is not delayed further when the wall clock goes back', async () => {
    const harness = scheduled()
    await send(harness, 'm', 2)
    harness.clock.jumpWall(-3_600_000)
    await wait(harness, 4_900)
    expect(delivered(harness)).toEqual([])
    await wait(harness, 300)
    expect(delivered(harness)).toEqual(['m'])
  })

  test('does not restart its delay after an earlier message when the clock was a year ahead', async () => {
    const harness = scheduled()
    const yearMs = 365 * 86_400_000
    harness.clock.jumpWall(yearMs)
    await send(harness, 'first', 3)
    await wait(harness, 1_000)
    await send(harness, 'second', 3)
    harness.clock.jumpWall(-yearMs)
    await wait(harness, 9_100)
    expect(delivered(harness)).toEqual(['first'])
    await wait(harness, 1_300)
    expect(delivered(harness)).toEqual(['first', 'second'])
  })

  test('does not restart its delay after each earlier message when the wall clock goes back', async () => {
    const harness = scheduled()
    const texts = ['a', 'b', 'c', 'd']
    for (const text of texts) await send(harness, text, 2)
    harness.clock.jumpWall(-3_600_000)
    await wait(harness, 4_900)
    expect(delivered(harness)).toEqual([])
    await wait(harness, 300)
    expect(delivered(harness)).toEqual(texts)
  })
})

describe('a sent-back message', () => {
  test('is redelivered through the retry topic after 10 s, with its original topic and id', async () => {
    const harness = await consumed()
    expect((await harness.sendRequest(36, sendBackHeader({ offset: harness.offset }))).code).toBe(0)
    await wait(harness, 9_900)
    expect(harness.log.messages('%RETRY%CG', 0)).toEqual([])
    await wait(harness, 300)
    const [retried] = harness.log.messages('%RETRY%CG', 0)
    expect(retried).toMatchObject({ reconsumeTimes: 1, bornTimestampMs: 1_600_000_000_000 })
    expect(retried?.body.toString()).toBe('x')
    expect(Object.fromEntries(decodeProperties(retried?.properties ?? Buffer.alloc(0)))).toMatchObject({
      RETRY_TOPIC: 'T',
      ORIGIN_MESSAGE_ID: '7F00000100002A9F0000000000000000',
      UNIQ_KEY: 'U1',
      TAGS: 'A',
      REAL_TOPIC: '%RETRY%CG',
    })
  })

  test('uses the next delay level on its second retry and keeps its original topic and id', async () => {
    const harness = await consumed()
    await harness.sendRequest(36, sendBackHeader({ offset: harness.offset }))
    await wait(harness, 10_200)
    const first = harness.log.messages('%RETRY%CG', 0)[0]
    await harness.sendRequest(36, sendBackHeader({ offset: first?.offset ?? -1 }))
    await wait(harness, 29_800)
    expect(harness.log.messages('%RETRY%CG', 0)).toHaveLength(1)
    await wait(harness, 400)
    const second = harness.log.messages('%RETRY%CG', 0)[1]
    expect(second?.reconsumeTimes).toBe(2)
    const properties = decodeProperties(second?.properties ?? Buffer.alloc(0))
    expect(properties.get('RETRY_TOPIC')).toBe('T')
    expect(properties.get('ORIGIN_MESSAGE_ID')).toBe('7F00000100002A9F0000000000000000')
  })

  test.each([
    ['with no retries left', { maxReconsumeTimes: 0 }],
    ['with a negative delay', { delayLevel: -1 }],
  ])('%s goes directly to the dead-letter topic', async (_name, overrides) => {
    const harness = await consumed()
    expect((await harness.sendRequest(36, sendBackHeader({ offset: harness.offset, ...overrides }))).code).toBe(0)
    expect(harness.log.messages('%DLQ%CG', 0)[0]?.reconsumeTimes).toBe(1)
    expect(harness.log.messages('SCHEDULE_TOPIC_XXXX', 2)).toEqual([])
  })

  test('fails with SYSTEM_ERROR if it is not in the log', async () => {
    const harness = await consumed()
    expect(await harness.sendRequest(36, sendBackHeader({ offset: 12_345 }))).toMatchObject({
      code: 1,
      remark: 'look message by offset failed, 12345',
    })
  })

  test('gets an UNKNOWN remark if the outcome is unknown', async () => {
    const harness = await consumed()
    await harness.sendRequest(36, sendBackHeader({ offset: harness.offset }))
    harness.log.failure = brokerError('BROKER_OUTCOME_UNKNOWN', 'timed out waiting for a quorum')
    expect((await harness.sendRequest(36, sendBackHeader({ offset: harness.offset }))).remark).toMatch(/^UNKNOWN/)
  })

  test('advances the delay offsets', async () => {
    const harness = await consumed()
    await harness.sendRequest(36, sendBackHeader({ offset: harness.offset, delayLevel: 1 }))
    await wait(harness, 1_200)
    expect((await harness.sendRequest(45)).bytes.toString()).toContain('"offsetTable":{1:1}')
  })
})

async function consumed(): Promise<Harness & { offset: number }> {
  const harness = scheduled()
  await harness.sendRequest(10, sendHeader('T', { queueId: 1 }), 'x')
  return Object.assign(harness, { offset: harness.log.messages('T', 1)[0]?.offset ?? -1 })
}

function sendBackHeader(overrides: Record<string, number | string>): Record<string, number | string> {
  return { group: 'CG', delayLevel: 0, ...overrides }
}
