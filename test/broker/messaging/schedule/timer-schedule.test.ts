import { describe, expect, test, vi } from 'vitest'
import { wait } from '../../../gateway/remoting/bindings/topic-harness.ts'
import { brokerError } from '../../../../src/broker/foundation/common/errors.ts'
import type { Proposals } from '../../../../src/broker/foundation/common/ports.ts'
import { encodeRecallHandle } from '../../../../src/broker/messaging/schedule/recall-handle.ts'
import { TimerSchedule } from '../../../../src/broker/messaging/schedule/timer-schedule.ts'
import { topicConfig } from '../../../../src/broker/foundation/metadata/topics.ts'
import { sleep } from '../../../../src/lib/clock.ts'
import { decodeProperties } from '../../../../src/message/properties.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { RecordedLog } from '../../../support/recorded-log.ts'
import { createHarness, type Harness, sendHeader } from '../../../gateway/remoting/bindings/harness.ts'
import { testTerms } from '../../../support/tasks.ts'

const TIMER = 'rmq_sys_wheel_timer'
const YEAR_MS = 365 * 86_400_000

function withTopic(): Harness {
  const harness = createHarness()
  harness.topics.apply('create', [topicConfig('T', { readQueueNums: 4, writeQueueNums: 4 })], { timestampMs: 1 })
  return harness
}

function send(harness: Harness, properties: string, key = 'U1') {
  const text = `${properties}\u0002UNIQ_KEY\u0001${key}\u0002`
  return harness.sendRequest(10, sendHeader('T', { queueId: 1, properties: text }), key)
}

const delivered = (harness: Harness): string[] => harness.log.messages('T', 1).map(({ body }) => body.toString())

describe('a timer message', () => {
  test.each([
    ['TIMER_DELAY_SEC', '5', 5_000],
    ['TIMER_DELAY_MS', '2500', 2_500],
    ['TIMER_DELIVER_MS', String(1_700_000_000_000 + 3_300), 3_300],
  ])('with %s=%s is delivered on time, and not before', async (name, value, delayMs) => {
    const harness = withTopic()
    const reply = await send(harness, `${name}\u0001${value}`)
    expect(reply).toMatchObject({ code: 0, fields: { queueId: 1, queueOffset: 0, transactionId: 'U1' } })
    expect(harness.log.messages(TIMER, 0)).toHaveLength(1)
    await wait(harness, delayMs - 100)
    expect(delivered(harness)).toEqual([])
    await wait(harness, 200)
    expect(delivered(harness)).toEqual(['U1'])
    const properties = decodeProperties(harness.log.messages('T', 1)[0]?.properties ?? Buffer.alloc(0))
    // The same properties as from a stock broker.
    for (const kept of ['REAL_TOPIC', 'REAL_QID', 'TIMER_ENQUEUE_MS', 'TIMER_DEQUEUE_MS']) {
      expect(properties.has(kept)).toBe(true)
    }
    expect(properties.get('TIMER_OUT_MS')).toBe(String(1_700_000_000_000 + delayMs))
    await wait(harness, 10_000)
    expect(delivered(harness)).toEqual(['U1'])
  })

  test('that is corrupt does not block others, and is delivered after a repair from a peer', async () => {
    const harness = withTopic()
    harness.peers.push('n1')
    for (const key of ['U1', 'U2', 'U3']) await send(harness, 'TIMER_DELAY_MS\u00011000', key)
    harness.store.corruptOffsets.add(harness.log.messages(TIMER, 0)[1]?.offset ?? 0)
    await wait(harness, 2_000)
    expect(delivered(harness)).toEqual(['U1', 'U3'])
    harness.store.corruptOffsets.clear()
    await wait(harness, 300)
    expect(delivered(harness)).toEqual(['U1', 'U3', 'U2'])
    expect(harness.stats.sums('CORRUPT_NUMS')).toEqual([])
  })

  test('that is corrupt on a single node is skipped and counted', async () => {
    const harness = withTopic()
    for (const key of ['U1', 'U2']) await send(harness, 'TIMER_DELAY_MS\u00011000', key)
    harness.store.corruptOffsets.add(harness.log.messages(TIMER, 0)[0]?.offset ?? 0)
    await wait(harness, 2_000)
    expect(delivered(harness)).toEqual(['U2'])
    expect(harness.stats.sums('CORRUPT_NUMS')).toEqual([])
    await wait(harness, 62_000)
    harness.store.corruptOffsets.clear()
    await wait(harness, 300)
    expect(delivered(harness)).toEqual(['U2'])
    expect(harness.stats.sums('CORRUPT_NUMS')).toEqual([[TIMER, 1]])
  })

  test('is delivered immediately if it is already due', async () => {
    const harness = withTopic()
    await send(harness, 'TIMER_DELIVER_MS\u00011000')
    await send(harness, 'TIMER_DELAY_MS\u0001-5', 'U2')
    await send(harness, 'TIMER_DELAY_SEC\u00010', 'U3')
    expect(delivered(harness)).toEqual(['U1', 'U2', 'U3'])
  })

  test('can be delayed by a year', async () => {
    const harness = withTopic()
    expect((await send(harness, `TIMER_DELAY_MS\u0001${YEAR_MS}`)).code).toBe(0)
    harness.clock.advance(0)
    harness.clock.jumpWall(YEAR_MS - 1_000)
    await wait(harness, 500)
    expect(delivered(harness)).toEqual([])
    await wait(harness, 700)
    expect(delivered(harness)).toEqual(['U1'])
  })

  test.each(['abc', '1.5', '31622401', '9999999999999999999'])(
    'with a delay of %j seconds is rejected with MESSAGE_ILLEGAL and not stored',
    async (value) => {
      const harness = withTopic()
      const reply = await send(harness, `TIMER_DELAY_SEC\u0001${value}`)
      expect(reply).toMatchObject({ code: 13, remark: expect.stringContaining('timer message illegal') })
      expect(harness.log.queues.size).toBe(0)
    },
  )

  test('is rejected if timerWheelEnable is false', async () => {
    const harness = withTopic()
    harness.options.timerWheelEnable = false
    const reply = await send(harness, 'TIMER_DELAY_SEC\u00015')
    expect(reply).toMatchObject({ code: 1, remark: expect.stringContaining('timerWheelEnable is false') })
  })

  test('cannot be sent directly to the timer topic', async () => {
    const harness = withTopic()
    expect((await harness.sendRequest(10, sendHeader(TIMER), 'x')).code).toBe(16)
  })

  test('is delivered in due time order, in batches', async () => {
    const harness = withTopic()
    const keys = Array.from({ length: 300 }, (_, at) => `m${at}`)
    for (const [at, key] of keys.entries()) await send(harness, `TIMER_DELAY_MS\u0001${2_000 - at}`, key)
    const before = harness.log.commands.length
    await wait(harness, 2_500)
    expect(delivered(harness)).toEqual(keys.toReversed())
    expect(harness.log.commands.length - before).toBeLessThan(20)
  })

  test('shares an entry with the others of its tick, even if more become due during each delivery', async () => {
    const harness = withTopic()
    for (let at = 0; at < 100; at++) {
      await send(harness, 'TIMER_DELAY_MS\u00011000', `m${at}`)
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

  test('is dropped if its topic is deleted', async () => {
    const harness = withTopic()
    await send(harness, 'TIMER_DELAY_SEC\u00011')
    harness.topics.apply('delete', ['T'], { timestampMs: 2 })
    await wait(harness, 1_500)
    expect(delivered(harness)).toEqual([])
    expect(harness.timerIndex.pending.size).toBe(0)
  })

  test('goes to a readable queue if its topic has shrunk', async () => {
    const harness = withTopic()
    await send(harness, 'TIMER_DELAY_SEC\u00011')
    harness.topics.apply('update', [[topicConfig('T', { readQueueNums: 1 })], [{}]], { timestampMs: 2 })
    await wait(harness, 1_500)
    expect([0, 1].map((queueId) => harness.log.messages('T', queueId).length)).toEqual([1, 0])
  })

  test('waits while there is no leader, and is delivered by the next one', async () => {
    const harness = withTopic()
    await send(harness, 'TIMER_DELAY_SEC\u00011')
    harness.leadership.isReady = false
    await wait(harness, 3_000)
    expect(delivered(harness)).toEqual([])
    harness.leadership.isReady = true
    harness.leadership.term = 2
    await wait(harness, 200)
    expect(delivered(harness)).toEqual(['U1'])
  })

  test('is retried if its delivery is rejected as busy', async () => {
    const harness = withTopic()
    await send(harness, 'TIMER_DELAY_SEC\u00011')
    harness.log.failure = brokerError('BROKER_BUSY', 'full')
    await wait(harness, 2_000)
    harness.log.failure = undefined
    await wait(harness, 200)
    expect(delivered(harness)).toEqual(['U1'])
  })

  test('causes at most one warning a minute while its delivery keeps failing', async () => {
    const log = new RecordedLog()
    const harness = withTopic()
    const stop = replaceSchedule(harness, harness.log, log)
    await send(harness, 'TIMER_DELAY_SEC\u00011')
    harness.log.failure = brokerError('BROKER_BUSY', 'full')
    await wait(harness, 50_000)
    stop()
    expect(log.texts).toEqual(['a background task keeps failing; will retry'])
  })

  test('is not redelivered in the same term if the outcome of its delivery is unknown', async () => {
    const harness = withTopic()
    await send(harness, 'TIMER_DELAY_SEC\u00011')
    harness.log.failure = brokerError('BROKER_OUTCOME_UNKNOWN', 'timed out waiting for a quorum')
    await wait(harness, 1_200)
    harness.log.failure = undefined
    await wait(harness, 3_000)
    expect(delivered(harness)).toEqual([])
    harness.leadership.term = 2
    await wait(harness, 200)
    expect(delivered(harness)).toEqual(['U1'])
  })

  test('is rewritten before retention deletes it, and is still delivered once and on time', async () => {
    const harness = withTopic()
    await send(harness, 'TIMER_DELAY_SEC\u00015')
    await send(harness, 'TIMER_DELAY_SEC\u00016', 'U2')
    const end = harness.log.messages(TIMER, 0)[1]?.offset ?? 0
    expect(await harness.timers.rewriteBefore(end)).toBe(Infinity)
    const [first, second, rewritten, ...more] = harness.log.messages(TIMER, 0)
    expect(more).toEqual([])
    expect([...harness.timerIndex.pending.keys()].toSorted((a, b) => a - b)).toEqual([
      second?.offset,
      rewritten?.offset,
    ])
    expect(first?.offset).toBe(0)
    expect(decodeProperties(rewritten?.properties ?? Buffer.alloc(0)).get('TIMER_ROLL_TIMES')).toBe('1')
    await wait(harness, 4_900)
    expect(delivered(harness)).toEqual([])
    await wait(harness, 1_300)
    expect(delivered(harness)).toEqual(['U1', 'U2'])
  })
})

/** Runs a schedule in place of the harness's own, and returns a function that stops it. */
function replaceSchedule(harness: Harness, proposals: Proposals, log = new RecordedLog()): () => void {
  harness.tasks.close()
  const own = testTerms({ ...harness.deps, log }, proposals)
  void new TimerSchedule(fakeDeps({ ...harness.deps, ...own }))
  return () => own.tasks.close()
}

describe('when the leader crashes during a delivery', () => {
  test.each(['lost', 'kept'] as const)('and the entry is %s, the messages are delivered once', async (outcome) => {
    const harness = withTopic()
    const crashing: Pick<Proposals, 'commandWithRecords'> = {
      commandWithRecords(command, drafts) {
        if (outcome === 'kept') void harness.log.commandWithRecords(command, drafts)
        return new Promise(() => undefined)
      },
    }
    const crash = replaceSchedule(harness, fakeDeps(crashing))
    for (const key of ['a', 'b', 'c']) await send(harness, 'TIMER_DELAY_SEC\u00011', key)
    await wait(harness, 1_200)
    crash()
    expect(delivered(harness)).toEqual(outcome === 'kept' ? ['a', 'b', 'c'] : [])
    harness.leadership.term = 2
    const stop = replaceSchedule(harness, harness.log)
    await wait(harness, 500)
    stop()
    expect(delivered(harness)).toEqual(['a', 'b', 'c'])
  })
})

async function sendTimer(harness: Harness, delayMs = 5_000): Promise<string> {
  const reply = await send(harness, `TIMER_DELAY_MS\u0001${delayMs}`)
  return String(reply.fields['recallHandle'])
}

const handle = (overrides: Record<string, string | number> = {}): string =>
  encodeRecallHandle({
    topic: 'T',
    brokerName: 'broker-a',
    timestampMs: 1_700_000_005_001,
    uniqueKey: 'U1',
    ...overrides,
  })

describe('a recall', () => {
  test('with the handle from the send prevents delivery', async () => {
    const harness = withTopic()
    const recallHandle = await sendTimer(harness)
    expect(Buffer.from(recallHandle, 'base64url').toString()).toBe('v1 T broker-a 1700000005001 U1')
    const reply = await harness.sendRequest(370, { topic: 'T', recallHandle })
    expect(reply).toMatchObject({ code: 0, fields: { msgId: 'U1' } })
    expect((await harness.sendRequest(370, { topic: 'T', recallHandle })).code).toBe(0)
    await wait(harness, 6_000)
    expect(delivered(harness)).toEqual([])
  })

  test('removes both copies of a message that was sent twice after a lost response', async () => {
    const harness = withTopic()
    const deliverAt = `TIMER_DELIVER_MS\u0001${1_700_000_000_000 + 5_000}`
    await send(harness, deliverAt)
    const { fields } = await send(harness, deliverAt)
    const recallHandle = String(fields['recallHandle'])
    expect((await harness.sendRequest(370, { topic: 'T', recallHandle })).code).toBe(0)
    await wait(harness, 6_000)
    expect(delivered(harness)).toEqual([])
  })

  test('works for a pending message whose delay exceeds a since-lowered timerMaxDelaySec', async () => {
    const harness = withTopic()
    const recallHandle = await sendTimer(harness)
    harness.options.timerMaxDelaySec = 1
    expect((await harness.sendRequest(370, { topic: 'T', recallHandle })).code).toBe(0)
    expect(harness.timerIndex.pending.size).toBe(0)
    expect((await harness.sendRequest(370, { topic: 'T', recallHandle: handle({ uniqueKey: 'U2' }) })).code).toBe(604)
  })

  test('does not affect other messages due at the same time', async () => {
    const harness = withTopic()
    const recallHandle = await sendTimer(harness)
    await send(harness, 'TIMER_DELAY_MS\u00015000', 'U2')
    await harness.sendRequest(370, { topic: 'T', recallHandle })
    await wait(harness, 5_200)
    expect(delivered(harness)).toEqual(['U2'])
  })

  test('finds its message among many due in the same millisecond without reading the others', async () => {
    const harness = withTopic()
    const keys = Array.from({ length: 500 }, (_, at) => `m${at}`)
    let recallHandle: unknown
    for (const key of keys) ({ recallHandle } = (await send(harness, 'TIMER_DELAY_MS\u00015000', key)).fields)
    const reads = vi.spyOn(harness.store, 'recordAt')
    expect((await harness.sendRequest(370, { topic: 'T', recallHandle: String(recallHandle) })).code).toBe(0)
    expect(reads).toHaveBeenCalledTimes(1)
    await wait(harness, 6_000)
    expect(delivered(harness)).toEqual(keys.slice(0, -1))
  })

  test('removes only its own message when keys have the same hash', async () => {
    const harness = withTopic()
    // 'Aa' and 'BB' have the same Java hash code, as do all equal-length concatenations of them.
    const keys = Array.from({ length: 256 }, (_, at) =>
      at.toString(2).padStart(8, '0').replaceAll('0', 'Aa').replaceAll('1', 'BB'),
    )
    for (const key of keys) await send(harness, 'TIMER_DELAY_MS\u00015000', key)
    const recallHandle = handle({ uniqueKey: keys[200] ?? '' })
    expect((await harness.sendRequest(370, { topic: 'T', recallHandle })).code).toBe(0)
    await wait(harness, 6_000)
    expect(delivered(harness)).toEqual(keys.filter((_, at) => at !== 200))
  })

  test('removes a message that was acknowledged but is not yet applied', async () => {
    const harness = withTopic()
    harness.log.isHolding = true
    harness.send(
      10,
      sendHeader('T', { queueId: 1, properties: 'TIMER_DELAY_MS\u00015000\u0002UNIQ_KEY\u0001U1\u0002' }),
      'U1',
    )
    const replies = harness.send(370, { topic: 'T', recallHandle: handle() })
    await harness.turn()
    expect(replies).toEqual([])
    harness.log.isHolding = false
    harness.log.release()
    await wait(harness, 6_000)
    expect(replies[0]?.code).toBe(0)
    expect(harness.log.messages(TIMER, 0)).toHaveLength(1)
    expect(delivered(harness)).toEqual([])
  })

  test('fails if the delivery of its message is already in flight', async () => {
    const harness = withTopic()
    const recallHandle = await sendTimer(harness, 1_000)
    await wait(harness, 900)
    harness.log.isHolding = true
    harness.clock.advance(100)
    for (let i = 0; i < 4; i++) await harness.turn()
    // At the exact due millisecond, the handle's timestamp is still valid.
    expect(harness.log.held).toHaveLength(1)
    const replies = harness.send(370, { topic: 'T', recallHandle })
    await harness.turn()
    harness.log.isHolding = false
    harness.log.release()
    await wait(harness, 500)
    expect(replies[0]).toMatchObject({ code: 604, remark: 'recall failed, timestamp invalid' })
    expect(delivered(harness)).toEqual(['U1'])
  })

  test('proposed before the message is due prevents a delivery from being proposed', async () => {
    const harness = withTopic()
    const recallHandle = await sendTimer(harness, 1_000)
    await wait(harness, 900)
    harness.log.isHolding = true
    const replies = harness.send(370, { topic: 'T', recallHandle })
    for (let i = 0; i < 4; i++) await harness.turn()
    await wait(harness, 500)
    expect(harness.log.held).toHaveLength(1)
    harness.log.isHolding = false
    harness.log.release()
    await wait(harness, 1_000)
    expect(replies[0]?.code).toBe(0)
    expect(delivered(harness)).toEqual([])
  })

  test.each([
    ['that is not base64', '!!', 604, 'recall handle is invalid'],
    ['that is incomplete', Buffer.from('v1').toString('base64url'), 604, 'recall handle is invalid'],
    ['of another version', Buffer.from('v2 T broker-a 1 U').toString('base64url'), 604, 'recall handle is invalid'],
    ['of another topic', handle({ topic: 'X' }), 604, 'recall failed, topic not match'],
    ['of another broker', handle({ brokerName: 'broker-b' }), 604, 'recall failed, broker service not available'],
    ['with a past timestamp', handle({ timestampMs: 5 }), 604, 'recall failed, timestamp invalid'],
    [
      'without a timestamp',
      Buffer.from('v1 T broker-a x U').toString('base64url'),
      604,
      'recall failed, timestamp invalid',
    ],
  ])('with a handle %s is rejected', async (_name, recallHandle, code, remark) => {
    const harness = withTopic()
    await sendTimer(harness)
    expect(await harness.sendRequest(370, { topic: 'T', recallHandle })).toMatchObject({ code, remark })
    expect(harness.timerIndex.pending.size).toBe(1)
  })

  test('is rejected for an unknown topic, or if recallMessageEnable is false', async () => {
    const harness = withTopic()
    expect((await harness.sendRequest(370, { topic: 'X', recallHandle: handle({ topic: 'X' }) })).code).toBe(17)
    harness.options.recallMessageEnable = false
    expect((await harness.sendRequest(370, { topic: 'T', recallHandle: handle() })).code).toBe(16)
  })
})
