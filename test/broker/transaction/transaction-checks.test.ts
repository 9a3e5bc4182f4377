import { describe, expect, test, vi } from 'vitest'
import { decodeProperties } from '../../../src/message/properties.ts'
import { decodeRecord } from '../../../src/message/record.ts'
import { RequestCode, ResponseCode } from '../../../src/remoting/codes.ts'
import { FakeOrigin } from '../../gateway/remoting/bindings/harness.ts'
import { wait } from '../../gateway/remoting/bindings/topic-harness.ts'
import {
  HALF,
  GIVEN_UP,
  COMMIT,
  begin,
  checksOf,
  sendHalf,
  endHeader,
  heartbeat,
  texts,
  asked,
} from './transaction-world.ts'

describe('an unresolved half message', () => {
  test('is checked repeatedly after transactionTimeOut, with an increasing check count', async () => {
    const world = begin()
    await heartbeat(world)
    await wait(world, 27_000)
    await sendHalf(world)
    // At the first pass, after 30 s, the half message is not yet due for a check.
    await wait(world, 4_000)
    expect(asked(world)).toEqual([])
    await wait(world, 60_000)
    const records = world.producer.received.map(({ body }) =>
      decodeRecord(Buffer.isBuffer(body) ? body : Buffer.alloc(0), 0),
    )
    expect(records.map(({ topic, queueId }) => [topic, queueId])).toEqual([
      ['T', 1],
      ['T', 1],
    ])
    const times = records.map(({ properties }) => decodeProperties(properties).get('TRANSACTION_CHECK_TIMES'))
    expect(times).toEqual(['1', '2'])
    expect(world.producer.received[0]?.header).toMatchObject({
      topic: HALF,
      msgId: 'U1',
      transactionId: 'U1',
      bname: 'broker-a',
    })
  })

  test("is resolved by the producer's response to a check", async () => {
    const world = begin()
    await heartbeat(world)
    await sendHalf(world)
    await wait(world, 31_000)
    const [half] = asked(world)
    if (half === undefined) throw new Error('expected a transaction check')
    expect(
      (await world.ask(RequestCode.END_TRANSACTION, endHeader(half, COMMIT, { fromTransactionCheck: true }))).code,
    ).toBe(0)
    await wait(world, 61_000)
    expect(texts(world, 'T', 1)).toEqual(['paid'])
    expect(asked(world)).toHaveLength(1)
  })

  test('is committed once by its original offset after it was checked', async () => {
    const world = begin()
    await heartbeat(world)
    const first = await sendHalf(world)
    await wait(world, 61_000)
    expect(asked(world)).toHaveLength(2)
    expect((await world.ask(RequestCode.END_TRANSACTION, endHeader(first, COMMIT))).code).toBe(0)
    for (const half of asked(world))
      await world.ask(RequestCode.END_TRANSACTION, endHeader(half, COMMIT, { fromTransactionCheck: true }))
    await wait(world, 61_000)
    expect(texts(world, 'T', 1)).toEqual(['paid'])
    expect(asked(world)).toHaveLength(2)
  })

  test('is looked up only from its original offset onward, not in the whole index', async () => {
    const world = begin()
    await heartbeat(world)
    const half = await sendHalf(world)
    const [{ offset } = { offset: -1 }] = world.log.messages('RMQ_SYS_TRANS_HALF_TOPIC', 0)
    await wait(world, 31_000)
    const byKey = vi.spyOn(world.store, 'byKey')
    expect((await world.ask(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))).code).toBe(0)
    expect(byKey.mock.calls.map(([query]) => [query.beginMs, query.fromOffset])).toEqual([[0, offset]])
    expect(texts(world, 'T', 1)).toEqual(['paid'])
  })

  test('is discarded after transactionCheckMax checks, and an operator can resume it', async () => {
    const world = begin()
    world.options.transactionCheckMax = 2
    await heartbeat(world)
    await sendHalf(world)
    await wait(world, 91_000)
    expect(asked(world)).toHaveLength(2)
    expect(texts(world, GIVEN_UP)).toEqual(['paid'])
    expect(world.halves.from).toBe(3)
    const [given] = world.log.messages(GIVEN_UP, 0)
    const msgId = `7F00000100002A9F${(given?.offset ?? 0).toString(16).toUpperCase().padStart(16, '0')}`
    expect((await world.ask(RequestCode.RESUME_CHECK_HALF_MESSAGE, { msgId })).code).toBe(0)
    await wait(world, 31_000)
    const half = asked(world).at(-1)
    if (half === undefined) throw new Error('expected a transaction check')
    await world.ask(RequestCode.END_TRANSACTION, endHeader(half, COMMIT, { fromTransactionCheck: true }))
    expect(texts(world, 'T', 1)).toEqual(['paid'])
  })

  test('is re-appended before retention deletes it, and can still be committed by its original offset', async () => {
    const world = begin()
    await heartbeat(world)
    const [half, stays] = [await sendHalf(world), await sendHalf(world)]
    await world.checks.keepBefore(stays.offset)
    expect([world.halves.from, texts(world, HALF).length]).toEqual([1, 3])
    expect(asked(world)).toEqual([])
    expect((await world.ask(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))).code).toBe(0)
    expect(texts(world, 'T', 1)).toEqual(['paid'])
  })

  test('is checked with each producer in turn, because non-transactional producers never respond', async () => {
    const world = begin()
    await heartbeat(world)
    await heartbeat({ ...world, producer: new FakeOrigin('10.0.0.10') })
    for (let sent = 0; sent < 2; sent++) await sendHalf(world)
    await wait(world, 61_000)
    const firstPlaces = world.producer.received.map(({ body }) => {
      const { properties } = decodeRecord(Buffer.isBuffer(body) ? body : Buffer.alloc(0), 0)
      return decodeProperties(properties).get('TRAN_PREPARED_QUEUE_OFFSET')
    })
    expect(new Set(firstPlaces)).toEqual(new Set(['0', '1']))
  })

  test('gets the full number of checks even if it was sent with a check count', async () => {
    const world = begin()
    await heartbeat(world)
    await sendHalf(world, { properties: 'TRANSACTION_CHECK_TIMES\u000115\u0002' })
    await wait(world, 91_000)
    expect(asked(world)).toHaveLength(3)
    expect(texts(world, GIVEN_UP)).toEqual([])
  })

  test.each(['', 'xyz', '7F00000100002A9F0000000000000000', '7F00000100002A9F00000000000FFFFF'])(
    'is not resumed by the id %j, which matches no discarded message',
    async (msgId) => {
      const world = begin()
      await sendHalf(world)
      expect((await world.ask(RequestCode.RESUME_CHECK_HALF_MESSAGE, { msgId })).code).toBe(ResponseCode.SYSTEM_ERROR)
      expect(texts(world, HALF)).toHaveLength(1)
    },
  )

  test('is not checked before its immunity time has passed', async () => {
    const world = begin()
    await heartbeat(world)
    await sendHalf(world, { properties: 'CHECK_IMMUNITY_TIME_IN_SECONDS\u0001100\u0002' })
    await sendHalf(world)
    await wait(world, 91_000)
    expect(asked(world).filter(({ queueOffset }) => queueOffset === 0)).toEqual([])
    expect(asked(world)).toHaveLength(3)
    await wait(world, 30_000)
    expect(asked(world)).toHaveLength(5)
  })

  test('is re-appended hourly while immune, without counting a check, so that retention can proceed', async () => {
    const world = begin()
    await heartbeat(world)
    await sendHalf(world, { properties: 'CHECK_IMMUNITY_TIME_IN_SECONDS\u000190000\u0002' })
    await wait(world, 3_700_000)
    const [, again, ...more] = world.log.messages(HALF, 0)
    expect(more).toEqual([])
    expect(decodeProperties(again?.properties ?? Buffer.alloc(0)).get('TRANSACTION_CHECK_TIMES')).toBeUndefined()
    expect(world.halves.from).toBe(1)
    expect(asked(world)).toEqual([])
  })

  test('is re-appended after an hour even if it was stored while the clock was a year ahead', async () => {
    const world = begin()
    const yearMs = 365 * 86_400_000
    const bornTimestamp = world.clock.nowMs()
    world.clock.jumpWall(yearMs)
    await sendHalf(world, { bornTimestamp })
    world.clock.jumpWall(-yearMs)
    await wait(world, 3_700_000)
    expect([texts(world, HALF), world.halves.from]).toEqual([['paid', 'paid'], 1])
  })

  test('waits while all producers are offline and is checked when one connects', async () => {
    const world = begin()
    world.options.transactionCheckMax = 2
    await sendHalf(world)
    await wait(world, 600_000)
    expect(texts(world, GIVEN_UP)).toEqual([])
    await heartbeat(world)
    await wait(world, 31_000)
    const [half] = asked(world)
    if (half === undefined) throw new Error('expected a transaction check')
    await world.ask(RequestCode.END_TRANSACTION, endHeader(half, COMMIT, { fromTransactionCheck: true }))
    expect(texts(world, 'T', 1)).toEqual(['paid'])
  })

  test('is checked soon after a one-hour check interval is shortened', async () => {
    const world = begin()
    world.checks.close()
    world.options.transactionCheckInterval = 3_600_000
    checksOf(world)
    await heartbeat(world)
    await sendHalf(world)
    world.options.transactionCheckInterval = 1_000
    world.clock.advance(30_000)
    await world.turn(10)
    expect(asked(world)).toHaveLength(1)
  })

  test('is not discarded when the clock temporarily jumps days ahead', async () => {
    const world = begin()
    const half = await sendHalf(world)
    world.clock.jumpWall(90 * 3_600_000)
    await wait(world, 31_000)
    world.clock.jumpWall(-90 * 3_600_000)
    expect((await world.ask(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))).code).toBe(0)
    expect(texts(world, 'T', 1)).toEqual(['paid'])
  })

  test("is checked, not discarded, if the producer's clock is days behind", async () => {
    const world = begin()
    await heartbeat(world)
    await sendHalf(world, { bornTimestamp: world.clock.nowMs() - 73 * 3_600_000 })
    await wait(world, 31_000)
    const [half] = asked(world)
    if (half === undefined) throw new Error('expected a transaction check')
    await world.ask(RequestCode.END_TRANSACTION, endHeader(half, COMMIT, { fromTransactionCheck: true }))
    expect([texts(world, 'T', 1), texts(world, GIVEN_UP)]).toEqual([['paid'], []])
  })

  test('is moved to the discard topic when it is older than the retention period', async () => {
    const world = begin()
    await sendHalf(world, { bornTimestamp: world.clock.nowMs() - 73 * 3_600_000 })
    await wait(world, 31_000)
    expect(texts(world, GIVEN_UP)).toEqual(['paid'])
  })
})
