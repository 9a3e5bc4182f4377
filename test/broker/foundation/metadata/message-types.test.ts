import { describe, expect, test } from 'vitest'
import { topicConfig } from '../../../../src/broker/foundation/metadata/topics.ts'
import { encodeBatch } from '../../../../src/message/batch.ts'
import { createHarness, type Harness, sendHeader } from '../../../gateway/remoting/bindings/harness.ts'

const kinds: Readonly<Record<string, string>> = {
  NORMAL: 'a\u0001b\u0002',
  FIFO: '__SHARDINGKEY\u0001k\u0002',
  DELAY: 'DELAY\u00011\u0002',
  TRANSACTION: 'TRAN_MSG\u0001true\u0002PGROUP\u0001PG\u0002',
  PRIORITY: '_SYS_MSG_PRIORITY_\u00011\u0002',
}

function withType(type: string | undefined): Harness {
  const harness = createHarness({ options: { enableTopicMessageTypeCheck: true } })
  const attributes: Record<string, string> = type === undefined ? {} : { 'message.type': type }
  harness.topics.apply('create', [topicConfig('T', { attributes })], { timestampMs: 1 })
  return harness
}

async function acceptedKinds(harness: Harness): Promise<string[]> {
  const accepted: string[] = []
  for (const [kind, properties] of Object.entries(kinds)) {
    const { code, remark } = await harness.sendRequest(10, sendHeader('T', { properties }), 'x')
    if (code === 0) accepted.push(kind)
    else expect([code, remark]).toEqual([13, expect.stringContaining(`but actual type is ${kind}`)])
  }
  return accepted
}

async function sendBatch(type: string, member: string): Promise<number> {
  const body = encodeBatch([{ flag: 0, body: Buffer.from('x'), properties: member }])
  return (await withType(type).sendRequest(10, sendHeader('T', { batch: true }), body)).code
}

describe('a topic', () => {
  test.each([
    ['NORMAL', ['NORMAL']],
    ['FIFO', ['NORMAL', 'FIFO']],
    ['DELAY', ['DELAY']],
    ['TRANSACTION', ['TRANSACTION']],
    ['PRIORITY', ['PRIORITY']],
    ['MIXED', Object.keys(kinds)],
    ['UNSPECIFIED', Object.keys(kinds)],
    [undefined, Object.keys(kinds)],
  ])('with message.type %s accepts only matching messages when types are checked', async (type, expected) => {
    expect(await acceptedKinds(withType(type))).toEqual(expected)
  })

  test('checks the type of each message in a batch', async () => {
    const fifo = kinds['FIFO'] ?? ''
    expect(await sendBatch('NORMAL', '')).toBe(0)
    expect(await sendBatch('NORMAL', fifo)).toBe(13)
    expect(await sendBatch('FIFO', fifo)).toBe(0)
    expect(await sendBatch('DELAY', '')).toBe(13)
  })

  test('accepts every type when the check is off', async () => {
    const harness = withType('NORMAL')
    harness.options.enableTopicMessageTypeCheck = false
    expect(await acceptedKinds(harness)).toEqual(Object.keys(kinds))
  })

  test('can be MIXED only with enableMixedMessageType', async () => {
    const harness = createHarness()
    const header = { topic: 'M', defaultTopic: 'TBW102', readQueueNums: 1, writeQueueNums: 1, perm: 6, order: false }
    const request = { ...header, topicFilterType: 'SINGLE_TAG', attributes: '+message.type=MIXED' }
    expect((await harness.sendRequest(17, request)).code).toBe(29)
    harness.options.enableMixedMessageType = true
    expect((await harness.sendRequest(17, request)).code).toBe(0)
  })
})
