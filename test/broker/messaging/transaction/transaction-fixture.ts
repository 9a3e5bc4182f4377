/** Test fixture: a broker with one topic and a transactional producer. */
import { expect } from 'vitest'
import type { Proposals } from '../../../../src/broker/foundation/common/ports.ts'
import { TransactionChecks } from '../../../../src/broker/messaging/transaction/transaction-checks.ts'
import { RequestCode } from '../../../../src/remoting/codes.ts'
import { FakeOrigin, type Harness, identity, sendHeader } from '../../../gateway/remoting/bindings/harness.ts'
import { withTopic } from '../../../gateway/remoting/bindings/topic-harness.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { testTerms } from '../../../support/tasks.ts'

export const HALF = 'RMQ_SYS_TRANS_HALF_TOPIC'
export const OP = 'RMQ_SYS_TRANS_OP_HALF_TOPIC'
export const DISCARDED = 'TRANS_CHECK_MAX_TIME_TOPIC'
export const COMMIT = 8
export const ROLLBACK = 12

export interface TransactionFixture extends Harness {
  readonly producer: FakeOrigin
  readonly checks: ReturnType<typeof checksOf>
}

export function createFixture(): TransactionFixture {
  const harness = withTopic()
  return Object.assign(harness, { producer: new FakeOrigin('10.0.0.9'), checks: checksOf(harness) })
}

export function checksOf(
  harness: Harness,
  proposals: Proposals = harness.log,
  claims = harness.claims,
): TransactionChecks & { close(): void } {
  const own = testTerms(harness.deps, proposals)
  const checks = new TransactionChecks(fakeDeps({ ...harness.deps, ...own, claims, brokerName: identity.brokerName }))
  return Object.assign(checks, { close: () => own.tasks.close() })
}

export interface HalfPosition {
  readonly queueOffset: number
  readonly offset: number
}

export async function sendHalf(
  harness: Harness,
  overrides: { properties?: string; bornTimestamp?: number } = {},
): Promise<HalfPosition> {
  const properties = `TRAN_MSG\u0001true\u0002PGROUP\u0001PG\u0002UNIQ_KEY\u0001U1\u0002${overrides.properties ?? ''}`
  const bornTimestamp = overrides.bornTimestamp ?? harness.clock.nowMs()
  const reply = await harness.sendRequest(
    RequestCode.SEND_MESSAGE,
    sendHeader('T', { queueId: 1, sysFlag: 4, properties, bornTimestamp }),
    'paid',
  )
  expect(reply).toMatchObject({ code: 0, fields: { queueId: 1, transactionId: 'U1' } })
  const id = String(reply.fields['msgId'])
  return { queueOffset: Number(reply.fields['queueOffset']), offset: Number.parseInt(id.slice(-16), 16) }
}

export function endHeader(
  half: HalfPosition,
  commitOrRollback: number,
  overrides: Record<string, string | number | boolean> = {},
) {
  return {
    producerGroup: 'PG',
    tranStateTableOffset: half.queueOffset,
    commitLogOffset: half.offset,
    commitOrRollback,
    fromTransactionCheck: false,
    msgId: 'U1',
    ...overrides,
  }
}

export async function heartbeat(fixture: TransactionFixture): Promise<void> {
  const body = { clientID: 'p1', producerDataSet: [{ groupName: 'PG' }], consumerDataSet: [] }
  await fixture.sendRequest(RequestCode.HEART_BEAT, {}, JSON.stringify(body), { origin: fixture.producer })
}

export const texts = (harness: Harness, topic: string, queueId = 0): string[] =>
  harness.log.messages(topic, queueId).map(({ body }) => body.toString())

/** The positions of the half messages in the checks that the producer received. */
export function receivedChecks(fixture: TransactionFixture): HalfPosition[] {
  return fixture.producer.received
    .filter(({ code }) => code === RequestCode.CHECK_TRANSACTION_STATE)
    .map(({ header }) => ({
      queueOffset: Number(header?.['tranStateTableOffset']),
      offset: Number(header?.['commitLogOffset']),
    }))
}
