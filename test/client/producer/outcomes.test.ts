/** What the users of a producer are told when a send is not confirmed or its outcome is unknown. */
import { expect, test, vi } from 'vitest'
import { AdminConnection, DeadLetters, TransactionProducer } from '../../../src/client/index.ts'
import { brokerError } from '../../../src/broker/foundation/common/errors.ts'
import { errorReply } from '../../../src/gateway/remoting/bindings/response-codes.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { errorMessage } from '../../../src/lib/errors.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { SendLoad } from '../../../src/tools/load/send-load.ts'
import { opened } from '../../support/open.ts'
import { clusterWithTopic, isSend, producerOf, unconfirmedSend } from '../../support/sending.ts'
import { until } from '../../support/until.ts'

const NOT_CONFIRMED = { code: 'CLIENT_NOT_CONFIRMED', message: expect.stringContaining('SLAVE_NOT_AVAILABLE') }
const unknown = errorReply(brokerError('BROKER_OUTCOME_UNKNOWN', 'disk full'))

async function withoutSlave() {
  const fake = await clusterWithTopic()
  fake.fault = ({ code }) => (isSend(code) ? unconfirmedSend : undefined)
  return fake
}

test('an unconfirmed dead letter does not count as resent', async () => {
  const fake = await withoutSlave()
  fake.createTopic('%DLQ%G', 1)
  fake.put('%DLQ%G', 0, 'x', 'UNIQ_KEY\u0001A\u0002RETRY_TOPIC\u0001T')
  const producer = await producerOf(fake)
  const letters = new DeadLetters(opened(new AdminConnection({ namesrv: fake.namesrv })), 'G')
  const resend = () => letters.resend((message) => producer.send(message), { ids: ['A'], toTopic: true })
  await expect(resend()).rejects.toMatchObject(NOT_CONFIRMED)
  fake.fault = undefined
  expect(await resend()).toBe(1)
})

test('the local transaction of an unconfirmed half message does not run', async () => {
  const fake = await withoutSlave()
  const producer = opened(new TransactionProducer({ namesrv: fake.namesrv, group: 'P', check: () => 'rollback' }))
  await producer.start()
  const local = vi.fn<() => 'commit'>(() => 'commit')
  await expect(producer.send({ topic: 'T', body: 'x' }, local)).rejects.toMatchObject(NOT_CONFIRMED)
  expect(local).not.toHaveBeenCalled()
})

test('a load counts unconfirmed sends as indeterminate', async () => {
  const producers = [await producerOf(await withoutSlave())]
  const load = new SendLoad({ clock: systemClock, producers, inFlight: 1, message: () => ({ topic: 'T', body: 'x' }) })
  await until('a send has ended', () => load.report().indeterminate + load.report().acknowledged > 0)
  await load.stop()
  expect(load.report()).toMatchObject({ acknowledged: 0, failed: 0 })
})

test('the text of an unknown outcome is not that of a later rejection', async () => {
  const fake = await clusterWithTopic()
  const replies = [unknown, errorReply(brokerError('BROKER_DISK_FULL', 'read-only'))]
  fake.fault = ({ code }) => (isSend(code) ? (replies.shift() ?? { code: 13, remark: 'not stored' }) : undefined)
  const producer = await producerOf(fake, { sendTimeoutMs: 60_000 })
  const error = await producer.send({ topic: 'T', body: 'x' }).catch((thrown: unknown) => thrown)
  expect(error).toMatchObject({ code: 'CLIENT_OUTCOME_UNKNOWN' })
  expect(errorMessage(error)).toMatch(/may or may not be stored: disk full$/)
})

test('a recall with an unknown outcome is not reported as rejected', async () => {
  const fake = await clusterWithTopic()
  fake.fault = ({ code }) => (code === RequestCode.RECALL_MESSAGE ? unknown : undefined)
  const recallHandle = Buffer.from('v1 T broker-a 1 ID').toString('base64url')
  const recalled = (await producerOf(fake)).recall({ topic: 'T', recallHandle })
  await expect(recalled).rejects.toMatchObject({ code: 'CLIENT_OUTCOME_UNKNOWN' })
})
