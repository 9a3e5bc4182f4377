import { describe, expect, test } from 'vitest'
import { Claims } from '../../../src/broker/replication/claims.ts'
import { refusal } from '../../../src/broker/common/errors.ts'
import type { Proposals } from '../../../src/broker/common/ports.ts'
import { topicConfig } from '../../../src/broker/metadata/topics.ts'
import { Transactions } from '../../../src/broker/transaction/transactions.ts'
import { decodeProperties } from '../../../src/message/properties.ts'
import { RequestCode, ResponseCode } from '../../../src/remoting/codes.ts'
import { identity, sendHeader } from '../../gateway/remoting/bindings/harness.ts'
import { wait } from '../../gateway/remoting/bindings/topic-harness.ts'
import {
  HALF,
  OP,
  GIVEN_UP,
  COMMIT,
  ROLLBACK,
  type World,
  begin,
  checksOf,
  sendHalf,
  endHeader,
  heartbeat,
  texts,
  asked,
} from './transaction-world.ts'

describe('a half message', () => {
  test("is stored in the half topic in RocketMQ's format, invisible to consumers", async () => {
    const world = begin()
    expect(await sendHalf(world)).toMatchObject({ queueOffset: 0 })
    expect(texts(world, 'T', 1)).toEqual([])
    const [half] = world.log.messages(HALF, 0)
    expect(half?.sysFlag).toBe(0)
    expect(Object.fromEntries(decodeProperties(half?.properties ?? Buffer.alloc(0)))).toMatchObject({
      REAL_TOPIC: 'T',
      REAL_QID: '1',
      PGROUP: 'PG',
      TRAN_MSG: 'true',
      __transactionId__: 'U1',
    })
  })

  test('is rejected with rejectTransactionMessage', async () => {
    const world = begin()
    world.options.rejectTransactionMessage = true
    const reply = await world.ask(
      RequestCode.SEND_MESSAGE,
      sendHeader('T', { properties: 'TRAN_MSG\u0001true\u0002' }),
      'x',
    )
    expect(reply).toMatchObject({
      code: ResponseCode.NO_PERMISSION,
      remark: expect.stringContaining('transaction message is forbidden'),
    })
    expect(world.log.queues.size).toBe(0)
  })

  test('is rejected at send time if its delay is invalid, because a commit error would not reach the producer', async () => {
    const world = begin()
    const properties = `TRAN_MSG\u0001true\u0002TIMER_DELAY_SEC\u0001${2 ** 31}\u0002`
    expect((await world.ask(RequestCode.SEND_MESSAGE, sendHeader('T', { properties }), 'x')).code).toBe(
      ResponseCode.MESSAGE_ILLEGAL,
    )
    expect(world.log.queues.size).toBe(0)
  })

  test('is an ordinary message if only its sysFlag marks it as transactional', async () => {
    const world = begin()
    for (const sysFlag of [4, 12])
      await world.ask(RequestCode.SEND_MESSAGE, sendHeader('T', { queueId: 1, sysFlag }), 'x')
    expect(world.log.messages('T', 1).map(({ sysFlag }) => sysFlag)).toEqual([0, 0])
  })
})

describe('END_TRANSACTION', () => {
  test('delivers a committed message once despite repeated requests', async () => {
    const world = begin()
    const half = await sendHalf(world)
    for (let i = 0; i < 3; i++)
      expect((await world.ask(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))).code).toBe(0)
    const [message, ...more] = world.log.messages('T', 1)
    expect(more).toEqual([])
    expect(message).toMatchObject({ sysFlag: COMMIT, preparedTransactionOffset: half.offset })
    expect(message?.body.toString()).toBe('paid')
    expect(texts(world, OP)).toEqual(['0,'])
    expect(world.halves.from).toBe(1)
  })

  test('delivers once when two commits of the same half message are in flight', async () => {
    const world = begin()
    const half = await sendHalf(world)
    world.log.isHolding = true
    const replies = [
      world.send(RequestCode.END_TRANSACTION, endHeader(half, COMMIT)),
      world.send(RequestCode.END_TRANSACTION, endHeader(half, COMMIT)),
    ]
    await world.turn(3)
    world.log.isHolding = false
    world.log.release()
    await wait(world, 1_000)
    expect(replies.map(([reply]) => reply?.code)).toEqual([0, 0])
    expect(texts(world, 'T', 1)).toEqual(['paid'])
  })

  test('ignores the unknown state and rejects an invalid one', async () => {
    const world = begin()
    const half = await sendHalf(world)
    expect((await world.ask(RequestCode.END_TRANSACTION, endHeader(half, 0))).code).toBe(0)
    expect((await world.ask(RequestCode.END_TRANSACTION, endHeader(half, 5))).code).toBe(ResponseCode.SYSTEM_ERROR)
    expect(texts(world, 'T', 1)).toEqual([])
    expect((await world.ask(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))).code).toBe(0)
    expect(texts(world, 'T', 1)).toEqual(['paid'])
  })

  test('delivers nothing after a rollback, even if a commit follows', async () => {
    const world = begin()
    const half = await sendHalf(world)
    expect((await world.ask(RequestCode.END_TRANSACTION, endHeader(half, ROLLBACK))).code).toBe(0)
    expect((await world.ask(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))).remark).toBe(
      'the transaction has already ended',
    )
    expect(texts(world, 'T', 1)).toEqual([])
    expect(texts(world, OP)).toEqual(['0,'])
  })

  test('leaves the half message pending for the unknown state', async () => {
    const world = begin()
    const half = await sendHalf(world)
    await world.ask(RequestCode.END_TRANSACTION, endHeader(half, 0))
    expect(world.halves.isPending(half.queueOffset)).toBe(true)
    expect(texts(world, OP)).toEqual([])
  })

  test('shares a log entry with other requests of the same event loop turn', async () => {
    const world = begin()
    const halves = [await sendHalf(world), await sendHalf(world), await sendHalf(world)]
    const before = world.log.commands.length
    await Promise.all(halves.map((half) => world.ask(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))))
    expect(world.log.commands.length - before).toBe(1)
    expect(texts(world, 'T', 1)).toEqual(['paid', 'paid', 'paid'])
    expect(texts(world, OP)).toEqual(['0,1,2,'])
  })

  test.each([
    ['from another group', { producerGroup: 'OTHER' }, 1, 'The producer group wrong'],
    ['with a wrong queueOffset', { tranStateTableOffset: 5 }, 1, 'The transaction state table offset wrong'],
    [
      'with an offset that is not a record boundary',
      { commitLogOffset: 3 },
      1,
      'Find prepared transaction message failed',
    ],
    ['beyond the end of the log', { commitLogOffset: 99_999_999 }, 1, 'Find prepared transaction message failed'],
  ])('%s is rejected and stores nothing', async (_what, given, code, remark) => {
    const world = begin()
    const half = await sendHalf(world)
    expect(await world.ask(RequestCode.END_TRANSACTION, endHeader(half, COMMIT, given))).toMatchObject({ code, remark })
    expect(texts(world, 'T', 1)).toEqual([])
    expect(world.halves.isPending(half.queueOffset)).toBe(true)
  })

  test('is rejected for a message that is not a half message', async () => {
    const world = begin()
    await world.ask(RequestCode.SEND_MESSAGE, sendHeader('T', { queueId: 1, properties: 'PGROUP\u0001PG\u0002' }), 'x')
    const reply = await world.ask(RequestCode.END_TRANSACTION, endHeader({ queueOffset: 0, offset: 0 }, COMMIT))
    expect(reply).toMatchObject({ code: ResponseCode.SYSTEM_ERROR, remark: 'Find prepared transaction message failed' })
  })

  test('returns ILLEGAL_OPERATION after the immunity time, unless it responds to a check', async () => {
    const world = begin()
    const half = await sendHalf(world, { properties: 'CHECK_IMMUNITY_TIME_IN_SECONDS\u000110\u0002' })
    await wait(world, 11_000)
    expect((await world.ask(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))).code).toBe(
      ResponseCode.ILLEGAL_OPERATION,
    )
    expect(
      (await world.ask(RequestCode.END_TRANSACTION, endHeader(half, COMMIT, { fromTransactionCheck: true }))).code,
    ).toBe(0)
    expect(texts(world, 'T', 1)).toEqual(['paid'])
  })

  test('returns TOPIC_NOT_EXIST for a deleted topic', async () => {
    const world = begin()
    const half = await sendHalf(world)
    world.topics.apply('delete', ['T'], { timestampMs: 2 })
    expect((await world.ask(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))).code).toBe(
      ResponseCode.TOPIC_NOT_EXIST,
    )
    expect(world.halves.isPending(half.queueOffset)).toBe(true)
  })

  test('delivers to a readable queue if the topic has shrunk', async () => {
    const world = begin()
    const half = await sendHalf(world)
    world.topics.apply('update', [[topicConfig('T', { readQueueNums: 1 })], [{}]], { timestampMs: 2 })
    expect((await world.ask(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))).code).toBe(0)
    expect(texts(world, 'T', 0)).toEqual(['paid'])
  })

  test('counts a commit, but not a rollback, in the statistics of the real topic', async () => {
    const world = begin()
    for (const state of [COMMIT, ROLLBACK])
      await world.ask(RequestCode.END_TRANSACTION, endHeader(await sendHalf(world), state))
    expect(Object.fromEntries(world.stats.sums('TOPIC_PUT_NUMS'))).toEqual({ [HALF]: 2, T: 1 })
  })

  test('schedules a delayed message on commit', async () => {
    const world = begin()
    const half = await sendHalf(world, { properties: 'DELAY\u00013\u0002' })
    await world.ask(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))
    expect(texts(world, 'T', 1)).toEqual([])
    expect(texts(world, 'SCHEDULE_TOPIC_XXXX', 2)).toEqual(['paid'])
  })

  test('is not proposed again in the same term after an unknown outcome, and succeeds in the next term', async () => {
    const world = begin()
    const half = await sendHalf(world)
    world.log.failure = refusal('BROKER_OUTCOME_UNKNOWN', 'timed out waiting for a quorum')
    expect((await world.ask(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))).remark).toMatch(/^UNKNOWN/)
    world.log.failure = undefined
    const again = world.send(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))
    for (let passed = 0; passed < 2_500; passed += 20) {
      world.clock.advance(20)
      await world.turn()
    }
    expect(again[0]?.code).toBe(ResponseCode.SYSTEM_BUSY)
    expect(texts(world, 'T', 1)).toEqual([])
    world.leadership.term = 2
    expect((await world.ask(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))).code).toBe(0)
    expect(texts(world, 'T', 1)).toEqual(['paid'])
  })

  test('is redirected to the next leader if the outcome is unknown after a step-down', async () => {
    const world = begin()
    const half = await sendHalf(world)
    world.log.failure = refusal('BROKER_OUTCOME_UNKNOWN', 'timed out waiting for a quorum')
    world.log.isHolding = true
    const replies = world.send(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))
    await world.turn(3)
    world.leadership.isReady = false
    world.log.release()
    await world.turn()
    expect(replies[0]?.code).toBe(ResponseCode.SERVICE_NOT_AVAILABLE)
  })

  test('is redirected to the next leader if leadership changes while it waits for a concurrent request', async () => {
    const world = begin()
    const half = await sendHalf(world)
    world.log.isHolding = true
    const first = world.send(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))
    const second = world.send(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))
    await world.turn(3)
    // Re-elected but not ready: the first request is in the log but not applied.
    Object.assign(world.leadership, { isReady: false, term: 2 })
    await wait(world, 20)
    world.log.release()
    await world.turn()
    expect([first[0]?.code, second[0]?.code]).toEqual([0, 14])
    expect(texts(world, 'T', 1)).toEqual(['paid'])
  })
})

/** Proposals of a leader that crashes at its `step`th entry, which is either lost or has reached a majority. */
function dying(world: World, step: number, fate: 'lost' | 'kept'): Proposals {
  let entries = 0
  return {
    refusalOf: () => undefined,
    records: world.log.records.bind(world.log),
    command: world.log.command.bind(world.log),
    commandWithRecords(command, drafts) {
      if (++entries < step) return world.log.commandWithRecords(command, drafts)
      world.checks.close()
      if (fate === 'kept') void world.log.commandWithRecords(command, drafts)
      return new Promise(() => undefined)
    },
  }
}

function transactionsOf(world: World, proposals: Proposals, claims: Claims<number>): Transactions {
  return new Transactions({
    ...world,
    proposals,
    claims,
    placed: (draft) => draft,
    storeHost: identity.storeHost,
  })
}

describe('when the leader crashes between any two steps', () => {
  test.each(['lost', 'kept'] as const)('a commit whose entry is %s is applied once', async (fate) => {
    const world = begin()
    const half = await sendHalf(world)
    const end = { group: 'PG', ...half, isCommit: true, isFromCheck: false }
    void transactionsOf(world, dying(world, 1, fate), new Claims({ term: 1 })).end(end)
    await world.turn(4)
    expect(texts(world, 'T', 1)).toEqual(fate === 'kept' ? ['paid'] : [])
    const next = transactionsOf(world, world.log, new Claims({ term: 2 }))
    const ended = next.end(end)
    await world.turn(4)
    expect(await ended).toBe(fate === 'lost')
    expect(texts(world, 'T', 1)).toEqual(['paid'])
  })

  test.each([1, 2, 3].flatMap((step) => [[step, 'lost'] as const, [step, 'kept'] as const]))(
    'at check %d with its entry %s, the producer is checked and the half message is discarded once',
    async (step, fate) => {
      const world = begin()
      world.checks.close()
      world.options.transactionCheckMax = 2
      await heartbeat(world)
      await sendHalf(world)
      Object.assign(world, { checks: checksOf(world, dying(world, step, fate), new Claims({ term: 1 })) })
      await wait(world, step * 31_000)
      world.leadership.term = 2
      world.checks.close()
      checksOf(world, world.log, new Claims({ term: 2 }))
      await wait(world, 5 * 31_000)
      const pendingAt = [...new Set(asked(world).map(({ queueOffset }) => queueOffset))]
      expect(texts(world, GIVEN_UP)).toEqual(['paid'])
      // The second check reached the producer, from either leader.
      expect(pendingAt).toContain(2)
      expect(asked(world).length).toBeGreaterThanOrEqual(2 - (step === 1 && fate === 'kept' ? 1 : 0))
    },
  )
})
