import { expect, test } from 'vitest'
import { RequestCode } from '../../../../src/remoting/codes.ts'
import { createHarness, FakeOrigin, sendHeader } from '../../../gateway/remoting/bindings/harness.ts'
import { checksOf } from './transaction-fixture.ts'

test('checks valid half messages despite corrupt ones, and drops those once no replica can repair them', async () => {
  const harness = createHarness()
  const { clock, log, store } = harness
  const checks = checksOf(harness)
  const producer = new FakeOrigin()
  const body = { clientID: 'p1', producerDataSet: [{ groupName: 'PG' }], consumerDataSet: [] }
  await harness.sendRequest(RequestCode.HEART_BEAT, {}, JSON.stringify(body), { origin: producer })
  for (let at = 0; at < 6; at++) {
    const properties = `TRAN_MSG\u0001true\u0002PGROUP\u0001PG\u0002UNIQ_KEY\u0001U${at}\u0002`
    await harness.sendRequest(
      RequestCode.SEND_MESSAGE,
      sendHeader('T', { properties, bornTimestamp: clock.nowMs() }),
      'x',
    )
  }
  const halfMessages = log.messages('RMQ_SYS_TRANS_HALF_TOPIC', 0)
  for (const at of [1, 2, 4]) store.corruptOffsets.add(halfMessages[at]?.offset ?? 0)
  harness.peers.push('n1')
  clock.jumpWall(harness.options.transactionTimeOut + 1)
  const check = async (): Promise<void> => {
    const checking = checks.check()
    for (let turns = 0; turns < 20; turns++) await harness.turn()
    await checking
  }
  await check()
  const checked = producer.received
    .filter(({ code }) => code === RequestCode.CHECK_TRANSACTION_STATE)
    .map(({ header }) => header?.['transactionId'])
  expect(checked).toEqual(['U0', 'U3', 'U5'])
  const pending = (): readonly boolean[] => [1, 2, 4].map((at) => harness.halfMessages.isPending(at))
  expect(pending()).toEqual([true, true, true])

  // With no peer left, the records are dropped after a minute of failed reads; otherwise they would block retention
  // forever.
  harness.peers.pop()
  await check()
  expect(pending()).toEqual([true, true, true])
  clock.advance(60_000)
  await check()
  checks.close()
  expect(pending()).toEqual([false, false, false])
  expect(harness.stats.sums('CORRUPT_NUMS')).toEqual([['RMQ_SYS_TRANS_HALF_TOPIC', 3]])
})
