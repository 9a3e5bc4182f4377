import { describe, expect, test } from 'vitest'
import { Claims } from '../../../src/broker/replication/claims.ts'
import { refusal } from '../../../src/broker/common/errors.ts'
import type { Proposals } from '../../../src/broker/common/ports.ts'
import { topicConfig } from '../../../src/broker/metadata/topics.ts'
import { Transactions } from '../../../src/broker/transaction/transactions.ts'
import { decodeProperties } from '../../../src/message/properties.ts'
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
  test('is stored where no consumer looks, as stock tools know it', async () => {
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

  test('is refused where transactions are', async () => {
    const world = begin()
    world.options.rejectTransactionMessage = true
    const reply = await world.ask(10, sendHeader('T', { properties: 'TRAN_MSG\u0001true\u0002' }), 'x')
    expect(reply).toMatchObject({ code: 16, remark: expect.stringContaining('transaction message is forbidden') })
    expect(world.log.queues.size).toBe(0)
  })

  test('is refused where its message may not wait for its time: nobody would hear that it cannot be committed', async () => {
    const world = begin()
    const properties = `TRAN_MSG\u0001true\u0002TIMER_DELAY_SEC\u0001${2 ** 31}\u0002`
    expect((await world.ask(10, sendHeader('T', { properties }), 'x')).code).toBe(13)
    expect(world.log.queues.size).toBe(0)
  })

  test('that only its flags make one is an ordinary message', async () => {
    const world = begin()
    for (const sysFlag of [4, 12]) await world.ask(10, sendHeader('T', { queueId: 1, sysFlag }), 'x')
    expect(world.log.messages('T', 1).map(({ sysFlag }) => sysFlag)).toEqual([0, 0])
  })
})

describe('the end of a transaction', () => {
  test('delivers a committed message, once, however often it is said', async () => {
    const world = begin()
    const half = await sendHalf(world)
    for (let i = 0; i < 3; i++) expect((await world.ask(37, endHeader(half, COMMIT))).code).toBe(0)
    const [message, ...more] = world.log.messages('T', 1)
    expect(more).toEqual([])
    expect(message).toMatchObject({ sysFlag: COMMIT, preparedTransactionOffset: half.offset })
    expect(message?.body.toString()).toBe('paid')
    expect(texts(world, OP)).toEqual(['0,'])
    expect(world.halves.from).toBe(1)
  })

  test('delivers once when two ends of the same half are on their way together', async () => {
    const world = begin()
    const half = await sendHalf(world)
    world.log.isHolding = true
    const replies = [world.send(37, endHeader(half, COMMIT)), world.send(37, endHeader(half, COMMIT))]
    await world.turn(3)
    world.log.isHolding = false
    world.log.release()
    await wait(world, 1_000)
    expect(replies.map(([reply]) => reply?.code)).toEqual([0, 0])
    expect(texts(world, 'T', 1)).toEqual(['paid'])
  })

  test('of an unknown state ends nothing, of one that is none is refused', async () => {
    const world = begin()
    const half = await sendHalf(world)
    expect((await world.ask(37, endHeader(half, 0))).code).toBe(0)
    expect((await world.ask(37, endHeader(half, 5))).code).toBe(1)
    expect(texts(world, 'T', 1)).toEqual([])
    expect((await world.ask(37, endHeader(half, COMMIT))).code).toBe(0)
    expect(texts(world, 'T', 1)).toEqual(['paid'])
  })

  test('delivers nothing when it is a rollback, and nothing more when a commit follows', async () => {
    const world = begin()
    const half = await sendHalf(world)
    expect((await world.ask(37, endHeader(half, ROLLBACK))).code).toBe(0)
    expect((await world.ask(37, endHeader(half, COMMIT))).remark).toBe('the transaction had ended before')
    expect(texts(world, 'T', 1)).toEqual([])
    expect(texts(world, OP)).toEqual(['0,'])
  })

  test('that is unknown leaves the half as it is', async () => {
    const world = begin()
    const half = await sendHalf(world)
    await world.ask(37, endHeader(half, 0))
    expect(world.halves.isPending(half.queueOffset)).toBe(true)
    expect(texts(world, OP)).toEqual([])
  })

  test('shares an entry with others of the same turn', async () => {
    const world = begin()
    const halves = [await sendHalf(world), await sendHalf(world), await sendHalf(world)]
    const before = world.log.commands.length
    await Promise.all(halves.map((half) => world.ask(37, endHeader(half, COMMIT))))
    expect(world.log.commands.length - before).toBe(1)
    expect(texts(world, 'T', 1)).toEqual(['paid', 'paid', 'paid'])
    expect(texts(world, OP)).toEqual(['0,1,2,'])
  })

  test.each([
    ['of another group', { producerGroup: 'OTHER' }, 1, 'The producer group wrong'],
    ['with another queueOffset', { tranStateTableOffset: 5 }, 1, 'The transaction state table offset wrong'],
    ['with an offset where no record is', { commitLogOffset: 3 }, 1, 'Find prepared transaction message failed'],
    ['beyond the end of the log', { commitLogOffset: 99_999_999 }, 1, 'Find prepared transaction message failed'],
  ])('%s is refused, and nothing is stored', async (_what, given, code, remark) => {
    const world = begin()
    const half = await sendHalf(world)
    expect(await world.ask(37, endHeader(half, COMMIT, given))).toMatchObject({ code, remark })
    expect(texts(world, 'T', 1)).toEqual([])
    expect(world.halves.isPending(half.queueOffset)).toBe(true)
  })

  test('of a message that is no half is refused', async () => {
    const world = begin()
    await world.ask(10, sendHeader('T', { queueId: 1, properties: 'PGROUP\u0001PG\u0002' }), 'x')
    const reply = await world.ask(37, endHeader({ queueOffset: 0, offset: 0 }, COMMIT))
    expect(reply).toMatchObject({ code: 1, remark: 'Find prepared transaction message failed' })
  })

  test('after the half’s own time limit is ILLEGAL_OPERATION, unless a check asked for it', async () => {
    const world = begin()
    const half = await sendHalf(world, { properties: 'CHECK_IMMUNITY_TIME_IN_SECONDS\u000110\u0002' })
    await wait(world, 11_000)
    expect((await world.ask(37, endHeader(half, COMMIT))).code).toBe(604)
    expect((await world.ask(37, endHeader(half, COMMIT, { fromTransactionCheck: true }))).code).toBe(0)
    expect(texts(world, 'T', 1)).toEqual(['paid'])
  })

  test('for a topic that is gone is TOPIC_NOT_EXIST', async () => {
    const world = begin()
    const half = await sendHalf(world)
    world.topics.apply('delete', ['T'], { timestampMs: 2 })
    expect((await world.ask(37, endHeader(half, COMMIT))).code).toBe(17)
    expect(world.halves.isPending(half.queueOffset)).toBe(true)
  })

  test('delivers to a queue that is read where the topic has fewer by then', async () => {
    const world = begin()
    const half = await sendHalf(world)
    world.topics.apply('update', [[topicConfig('T', { readQueueNums: 1 })], [{}]], { timestampMs: 2 })
    expect((await world.ask(37, endHeader(half, COMMIT))).code).toBe(0)
    expect(texts(world, 'T', 0)).toEqual(['paid'])
  })

  test('counts for the topic of what it delivers, and for none where it takes back', async () => {
    const world = begin()
    for (const state of [COMMIT, ROLLBACK]) await world.ask(37, endHeader(await sendHalf(world), state))
    expect(Object.fromEntries(world.stats.sums('TOPIC_PUT_NUMS'))).toEqual({ [HALF]: 2, T: 1 })
  })

  test('lets a delayed message wait for its time', async () => {
    const world = begin()
    const half = await sendHalf(world, { properties: 'DELAY\u00013\u0002' })
    await world.ask(37, endHeader(half, COMMIT))
    expect(texts(world, 'T', 1)).toEqual([])
    expect(texts(world, 'SCHEDULE_TOPIC_XXXX', 2)).toEqual(['paid'])
  })

  test('that is undecided is not proposed again in the same term, and ends in the next', async () => {
    const world = begin()
    const half = await sendHalf(world)
    world.log.failure = refusal('BROKER_OUTCOME_UNKNOWN', 'no quorum in time')
    expect((await world.ask(37, endHeader(half, COMMIT))).remark).toMatch(/^UNKNOWN/)
    world.log.failure = undefined
    const again = world.send(37, endHeader(half, COMMIT))
    for (let passed = 0; passed < 2_500; passed += 20) {
      world.clock.advance(20)
      await world.turn()
    }
    expect(again[0]?.code).toBe(2)
    expect(texts(world, 'T', 1)).toEqual([])
    world.leadership.term = 2
    expect((await world.ask(37, endHeader(half, COMMIT))).code).toBe(0)
    expect(texts(world, 'T', 1)).toEqual(['paid'])
  })

  test('goes to the next leader when its fate went with this one’s leadership', async () => {
    const world = begin()
    const half = await sendHalf(world)
    world.log.failure = refusal('BROKER_OUTCOME_UNKNOWN', 'no quorum in time')
    world.log.isHolding = true
    const replies = world.send(37, endHeader(half, COMMIT))
    await world.turn(3)
    world.leadership.isReady = false
    world.log.release()
    await world.turn()
    expect(replies[0]?.code).toBe(14)
  })

  test('goes to the next leader when it waited for another one and leadership moved: that one may end the half yet', async () => {
    const world = begin()
    const half = await sendHalf(world)
    world.log.isHolding = true
    const first = world.send(37, endHeader(half, COMMIT))
    const second = world.send(37, endHeader(half, COMMIT))
    await world.turn(3)
    // Elected again, and not ready: the first end is in the log, and not applied.
    Object.assign(world.leadership, { isReady: false, term: 2 })
    await wait(world, 20)
    world.log.release()
    await world.turn()
    expect([first[0]?.code, second[0]?.code]).toEqual([0, 14])
    expect(texts(world, 'T', 1)).toEqual(['paid'])
  })
})

/** A log for a leader that dies with its `step`th entry: it is lost with it, or reached a majority. */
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

describe('when the leader dies between any two steps', () => {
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
    'at check %d, whose entry is %s: the producer is asked, and the half is given up once',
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
      // Both numbers of checks reached the producer, whoever sent them.
      expect(pendingAt).toContain(2)
      expect(asked(world).length).toBeGreaterThanOrEqual(2 - (step === 1 && fate === 'kept' ? 1 : 0))
    },
  )
})
