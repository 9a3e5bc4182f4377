import { describe, expect, test } from 'vitest'
import { Claims } from '../../../../src/broker/foundation/replication/claims.ts'
import { brokerError } from '../../../../src/broker/foundation/common/errors.ts'
import type { Proposals } from '../../../../src/broker/foundation/common/ports.ts'
import { topicConfig } from '../../../../src/broker/foundation/metadata/topics.ts'
import { Transactions } from '../../../../src/broker/messaging/transaction/transactions.ts'
import { decodeProperties } from '../../../../src/message/properties.ts'
import { RequestCode, ResponseCode } from '../../../../src/remoting/codes.ts'
import { identity, sendHeader } from '../../../gateway/remoting/bindings/harness.ts'
import { wait } from '../../../gateway/remoting/bindings/topic-harness.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import {
  HALF,
  OP,
  DISCARDED,
  COMMIT,
  ROLLBACK,
  type TransactionFixture,
  createFixture,
  checksOf,
  sendHalf,
  endHeader,
  heartbeat,
  texts,
  receivedChecks,
} from './transaction-fixture.ts'

describe('a half message', () => {
  test("is stored in the half topic in RocketMQ's format, invisible to consumers", async () => {
    const fixture = createFixture()
    expect(await sendHalf(fixture)).toMatchObject({ queueOffset: 0 })
    expect(texts(fixture, 'T', 1)).toEqual([])
    const [half] = fixture.log.messages(HALF, 0)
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
    const fixture = createFixture()
    fixture.options.rejectTransactionMessage = true
    const reply = await fixture.sendRequest(
      RequestCode.SEND_MESSAGE,
      sendHeader('T', { properties: 'TRAN_MSG\u0001true\u0002' }),
      'x',
    )
    expect(reply).toMatchObject({
      code: ResponseCode.NO_PERMISSION,
      remark: expect.stringContaining('transaction message is forbidden'),
    })
    expect(fixture.log.queues.size).toBe(0)
  })

  test('is rejected at send time if its delay is invalid, because a commit error would not reach the producer', async () => {
    const fixture = createFixture()
    const properties = `TRAN_MSG\u0001true\u0002TIMER_DELAY_SEC\u0001${2 ** 31}\u0002`
    expect((await fixture.sendRequest(RequestCode.SEND_MESSAGE, sendHeader('T', { properties }), 'x')).code).toBe(
      ResponseCode.MESSAGE_ILLEGAL,
    )
    expect(fixture.log.queues.size).toBe(0)
  })

  test('is an ordinary message if only its sysFlag marks it as transactional', async () => {
    const fixture = createFixture()
    for (const sysFlag of [4, 12]) {
      await fixture.sendRequest(RequestCode.SEND_MESSAGE, sendHeader('T', { queueId: 1, sysFlag }), 'x')
    }
    expect(fixture.log.messages('T', 1).map(({ sysFlag }) => sysFlag)).toEqual([0, 0])
  })
})

describe('END_TRANSACTION', () => {
  test('delivers a committed message once despite repeated requests', async () => {
    const fixture = createFixture()
    const half = await sendHalf(fixture)
    for (let i = 0; i < 3; i++) {
      expect((await fixture.sendRequest(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))).code).toBe(0)
    }
    const [message, ...more] = fixture.log.messages('T', 1)
    expect(more).toEqual([])
    expect(message).toMatchObject({ sysFlag: COMMIT, preparedTransactionOffset: half.offset })
    expect(message?.body.toString()).toBe('paid')
    expect(texts(fixture, OP)).toEqual(['0,'])
    expect(fixture.halfMessages.from).toBe(1)
  })

  test('does not end a later transaction that its sender has named in a property', async () => {
    const fixture = createFixture()
    const forged = await sendHalf(fixture, { properties: 'TRAN_PREPARED_QUEUE_OFFSET\u00011\u0002' })
    await fixture.sendRequest(RequestCode.END_TRANSACTION, endHeader(forged, ROLLBACK))
    const victim = await sendHalf(fixture)
    await fixture.sendRequest(RequestCode.END_TRANSACTION, endHeader(forged, ROLLBACK))
    await fixture.sendRequest(RequestCode.END_TRANSACTION, endHeader(victim, COMMIT))
    expect(texts(fixture, 'T', 1)).toEqual(['paid'])
  })

  test('delivers once when two commits of the same half message are in flight', async () => {
    const fixture = createFixture()
    const half = await sendHalf(fixture)
    fixture.log.isHolding = true
    const replies = [
      fixture.send(RequestCode.END_TRANSACTION, endHeader(half, COMMIT)),
      fixture.send(RequestCode.END_TRANSACTION, endHeader(half, COMMIT)),
    ]
    await fixture.turn(3)
    fixture.log.isHolding = false
    fixture.log.release()
    await wait(fixture, 1_000)
    expect(replies.map(([reply]) => reply?.code)).toEqual([0, 0])
    expect(texts(fixture, 'T', 1)).toEqual(['paid'])
  })

  test('ignores the unknown state and rejects an invalid one', async () => {
    const fixture = createFixture()
    const half = await sendHalf(fixture)
    expect((await fixture.sendRequest(RequestCode.END_TRANSACTION, endHeader(half, 0))).code).toBe(0)
    expect((await fixture.sendRequest(RequestCode.END_TRANSACTION, endHeader(half, 5))).code).toBe(
      ResponseCode.SYSTEM_ERROR,
    )
    expect(texts(fixture, 'T', 1)).toEqual([])
    expect((await fixture.sendRequest(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))).code).toBe(0)
    expect(texts(fixture, 'T', 1)).toEqual(['paid'])
  })

  test('delivers nothing after a rollback, even if a commit follows', async () => {
    const fixture = createFixture()
    const half = await sendHalf(fixture)
    expect((await fixture.sendRequest(RequestCode.END_TRANSACTION, endHeader(half, ROLLBACK))).code).toBe(0)
    expect((await fixture.sendRequest(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))).remark).toBe(
      'the transaction has already ended',
    )
    expect(texts(fixture, 'T', 1)).toEqual([])
    expect(texts(fixture, OP)).toEqual(['0,'])
  })

  test('leaves the half message pending for the unknown state', async () => {
    const fixture = createFixture()
    const half = await sendHalf(fixture)
    await fixture.sendRequest(RequestCode.END_TRANSACTION, endHeader(half, 0))
    expect(fixture.halfMessages.isPending(half.queueOffset)).toBe(true)
    expect(texts(fixture, OP)).toEqual([])
  })

  test('shares a log entry with other requests of the same event loop turn', async () => {
    const fixture = createFixture()
    const halfMessages = [await sendHalf(fixture), await sendHalf(fixture), await sendHalf(fixture)]
    const before = fixture.log.commands.length
    await Promise.all(
      halfMessages.map((half) => fixture.sendRequest(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))),
    )
    expect(fixture.log.commands.length - before).toBe(1)
    expect(texts(fixture, 'T', 1)).toEqual(['paid', 'paid', 'paid'])
    expect(texts(fixture, OP)).toEqual(['0,1,2,'])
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
  ])('%s is rejected and stores nothing', async (_what, overrides, code, remark) => {
    const fixture = createFixture()
    const half = await sendHalf(fixture)
    expect(await fixture.sendRequest(RequestCode.END_TRANSACTION, endHeader(half, COMMIT, overrides))).toMatchObject({
      code,
      remark,
    })
    expect(texts(fixture, 'T', 1)).toEqual([])
    expect(fixture.halfMessages.isPending(half.queueOffset)).toBe(true)
  })

  test('is rejected for a message that is not a half message', async () => {
    const fixture = createFixture()
    await fixture.sendRequest(
      RequestCode.SEND_MESSAGE,
      sendHeader('T', { queueId: 1, properties: 'PGROUP\u0001PG\u0002' }),
      'x',
    )
    const reply = await fixture.sendRequest(
      RequestCode.END_TRANSACTION,
      endHeader({ queueOffset: 0, offset: 0 }, COMMIT),
    )
    expect(reply).toMatchObject({ code: ResponseCode.SYSTEM_ERROR, remark: 'Find prepared transaction message failed' })
  })

  test('returns ILLEGAL_OPERATION after the immunity time, unless it responds to a check', async () => {
    const fixture = createFixture()
    const half = await sendHalf(fixture, { properties: 'CHECK_IMMUNITY_TIME_IN_SECONDS\u000110\u0002' })
    await wait(fixture, 11_000)
    expect((await fixture.sendRequest(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))).code).toBe(
      ResponseCode.ILLEGAL_OPERATION,
    )
    expect(
      (await fixture.sendRequest(RequestCode.END_TRANSACTION, endHeader(half, COMMIT, { fromTransactionCheck: true })))
        .code,
    ).toBe(0)
    expect(texts(fixture, 'T', 1)).toEqual(['paid'])
  })

  test('returns TOPIC_NOT_EXIST for a deleted topic', async () => {
    const fixture = createFixture()
    const half = await sendHalf(fixture)
    fixture.topics.apply('delete', ['T'], { timestampMs: 2 })
    expect((await fixture.sendRequest(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))).code).toBe(
      ResponseCode.TOPIC_NOT_EXIST,
    )
    expect(fixture.halfMessages.isPending(half.queueOffset)).toBe(true)
  })

  test('delivers to a readable queue if the topic has shrunk', async () => {
    const fixture = createFixture()
    const half = await sendHalf(fixture)
    fixture.topics.apply('update', [[topicConfig('T', { readQueueNums: 1 })], [{}]], { timestampMs: 2 })
    expect((await fixture.sendRequest(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))).code).toBe(0)
    expect(texts(fixture, 'T', 0)).toEqual(['paid'])
  })

  test('counts a commit, but not a rollback, in the statistics of the real topic', async () => {
    const fixture = createFixture()
    for (const state of [COMMIT, ROLLBACK]) {
      await fixture.sendRequest(RequestCode.END_TRANSACTION, endHeader(await sendHalf(fixture), state))
    }
    expect(Object.fromEntries(fixture.stats.sums('TOPIC_PUT_NUMS'))).toEqual({ [HALF]: 2, T: 1 })
  })

  test('schedules a delayed message on commit', async () => {
    const fixture = createFixture()
    const half = await sendHalf(fixture, { properties: 'DELAY\u00013\u0002' })
    await fixture.sendRequest(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))
    expect(texts(fixture, 'T', 1)).toEqual([])
    expect(texts(fixture, 'SCHEDULE_TOPIC_XXXX', 2)).toEqual(['paid'])
  })

  test('is not proposed again in the same term after an unknown outcome, and succeeds in the next term', async () => {
    const fixture = createFixture()
    const half = await sendHalf(fixture)
    fixture.log.failure = brokerError('BROKER_OUTCOME_UNKNOWN', 'timed out waiting for a quorum')
    expect((await fixture.sendRequest(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))).remark).toMatch(/^UNKNOWN/)
    fixture.log.failure = undefined
    const retry = fixture.send(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))
    for (let passed = 0; passed < 2_500; passed += 20) {
      fixture.clock.advance(20)
      await fixture.turn()
    }
    expect(retry[0]?.code).toBe(ResponseCode.SYSTEM_BUSY)
    expect(texts(fixture, 'T', 1)).toEqual([])
    fixture.leadership.term = 2
    expect((await fixture.sendRequest(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))).code).toBe(0)
    expect(texts(fixture, 'T', 1)).toEqual(['paid'])
  })

  test('is redirected to the next leader if the outcome is unknown after a step-down', async () => {
    const fixture = createFixture()
    const half = await sendHalf(fixture)
    fixture.log.failure = brokerError('BROKER_OUTCOME_UNKNOWN', 'timed out waiting for a quorum')
    fixture.log.isHolding = true
    const replies = fixture.send(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))
    await fixture.turn(3)
    fixture.leadership.isReady = false
    fixture.log.release()
    await fixture.turn()
    expect(replies[0]?.code).toBe(ResponseCode.SERVICE_NOT_AVAILABLE)
  })

  test('is redirected to the next leader if leadership changes while it waits for a concurrent request', async () => {
    const fixture = createFixture()
    const half = await sendHalf(fixture)
    fixture.log.isHolding = true
    const first = fixture.send(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))
    const second = fixture.send(RequestCode.END_TRANSACTION, endHeader(half, COMMIT))
    await fixture.turn(3)
    // Re-elected but not ready: the first request is in the log but not applied.
    Object.assign(fixture.leadership, { isReady: false, term: 2 })
    await wait(fixture, 20)
    fixture.log.release()
    await fixture.turn()
    expect([first[0]?.code, second[0]?.code]).toEqual([0, 14])
    expect(texts(fixture, 'T', 1)).toEqual(['paid'])
  })
})

/** Proposals of a leader that crashes at its `step`th entry, which is either lost or has reached a majority. */
function crashingProposals(fixture: TransactionFixture, step: number, outcome: 'lost' | 'kept'): Proposals {
  let entries = 0
  return {
    admissionError: () => undefined,
    records: fixture.log.records.bind(fixture.log),
    command: fixture.log.command.bind(fixture.log),
    commandWithRecords(command, drafts) {
      if (++entries < step) return fixture.log.commandWithRecords(command, drafts)
      fixture.checks.close()
      if (outcome === 'kept') void fixture.log.commandWithRecords(command, drafts)
      return new Promise(() => undefined)
    },
  }
}

function transactionsOf(fixture: TransactionFixture, proposals: Proposals, claims: Claims<number>): Transactions {
  return new Transactions(
    fakeDeps({
      ...fixture.deps,
      proposals,
      claims,
      schedule: (draft) => draft,
      storeHost: identity.storeHost,
    }),
  )
}

describe('when the leader crashes between any two steps', () => {
  test.each(['lost', 'kept'] as const)('a commit whose entry is %s is applied once', async (outcome) => {
    const fixture = createFixture()
    const half = await sendHalf(fixture)
    const end = { group: 'PG', ...half, isCommit: true, isFromCheck: false }
    void transactionsOf(fixture, crashingProposals(fixture, 1, outcome), new Claims(fakeDeps({ term: 1 }))).end(end)
    await fixture.turn(4)
    expect(texts(fixture, 'T', 1)).toEqual(outcome === 'kept' ? ['paid'] : [])
    const next = transactionsOf(fixture, fixture.log, new Claims(fakeDeps({ term: 2 })))
    const ended = next.end(end)
    await fixture.turn(4)
    expect(await ended).toBe(outcome === 'lost')
    expect(texts(fixture, 'T', 1)).toEqual(['paid'])
  })

  test.each([1, 2, 3].flatMap((step) => [[step, 'lost'] as const, [step, 'kept'] as const]))(
    'at check %d with its entry %s, the producer is checked and the half message is discarded once',
    async (step, outcome) => {
      const fixture = createFixture()
      fixture.checks.close()
      fixture.options.transactionCheckMax = 2
      await heartbeat(fixture)
      await sendHalf(fixture)
      Object.assign(fixture, {
        checks: checksOf(fixture, crashingProposals(fixture, step, outcome), new Claims(fakeDeps({ term: 1 }))),
      })
      await wait(fixture, step * 31_000)
      fixture.leadership.term = 2
      fixture.checks.close()
      checksOf(fixture, fixture.log, new Claims(fakeDeps({ term: 2 })))
      await wait(fixture, 5 * 31_000)
      const pendingAt = [...new Set(receivedChecks(fixture).map(({ queueOffset }) => queueOffset))]
      expect(texts(fixture, DISCARDED)).toEqual(['paid'])
      // The second check reached the producer, from either leader.
      expect(pendingAt).toContain(2)
      expect(receivedChecks(fixture).length).toBeGreaterThanOrEqual(2 - (step === 1 && outcome === 'kept' ? 1 : 0))
    },
  )
})
