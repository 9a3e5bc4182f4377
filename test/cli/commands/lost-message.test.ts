import { expect, test } from 'vitest'
import { messageToResend } from '../../../src/cli/commands/recovery/lost-message.ts'
import { compressBody, compressionSysFlag } from '../../../src/message/compression.ts'
import { encodeProperties } from '../../../src/message/properties.ts'
import type { RecordDraft, StoredMessage } from '../../../src/message/record.ts'
import { halfDraft } from '../../../src/broker/messaging/transaction/half-messages.ts'
import { delayedDraft } from '../../../src/broker/messaging/schedule/delay-levels.ts'
import { timerDraft } from '../../../src/broker/messaging/schedule/timer-messages.ts'

const host = { ip: Buffer.from([127, 0, 0, 1]), port: 1 }

function sent(properties: Readonly<Record<string, string>>): RecordDraft {
  return {
    topic: 'demo',
    queueId: 3,
    flag: 7,
    sysFlag: 0,
    bornTimestampMs: 1,
    bornHost: host,
    storeHost: host,
    reconsumeTimes: 0,
    preparedTransactionOffset: 0,
    body: Buffer.from('hello'),
    properties: encodeProperties(Object.entries({ UNIQ_KEY: 'id', ...properties })),
  }
}

const stored = (draft: RecordDraft): StoredMessage => ({
  ...draft,
  queueOffset: 5,
  offset: 100,
  storeTimestampMs: 2,
  size: 0,
  bodyCrc: 0,
})

test('restores the original message and keeps its ID', () => {
  const generated = { WAIT: 'false', MSG_REGION: 'DefaultRegion', TRACE_ON: 'true', CLUSTER: 'C' }
  expect(messageToResend(stored(sent({ KEYS: 'k', colour: 'red', ...generated })))).toEqual({
    topic: 'demo',
    body: Buffer.from('hello'),
    flag: 7,
    properties: { UNIQ_KEY: 'id', KEYS: 'k', colour: 'red' },
  })
})

test('decompresses the body', () => {
  const body = compressBody(Buffer.from('hello'), 'zlib')
  const message = stored({ ...sent({}), body, sysFlag: compressionSysFlag('zlib') })
  expect(messageToResend(message).body.toString()).toBe('hello')
})

test('resends a timer message to its original topic with the same delivery time', () => {
  const message = stored(timerDraft(sent({ TIMER_DELAY_MS: '3000' }), 5_000))
  expect(messageToResend(message)).toMatchObject({
    topic: 'demo',
    properties: { UNIQ_KEY: 'id', TIMER_DELIVER_MS: '5000' },
  })
  expect(Object.keys(messageToResend(message).properties)).toEqual(['UNIQ_KEY', 'TIMER_DELIVER_MS'])
})

test('keeps the delay level of a delayed message and the transaction flag of a half message', () => {
  expect(messageToResend(stored(delayedDraft(sent({ DELAY: '2' }), 2)))).toMatchObject({
    topic: 'demo',
    properties: { UNIQ_KEY: 'id', DELAY: '2' },
  })
  const half = messageToResend(stored(halfDraft(sent({ TRAN_MSG: 'true', PGROUP: 'p' }), 'id')))
  expect(half.topic).toBe('demo')
  expect(half.properties['TRAN_MSG']).toBe('true')
})
