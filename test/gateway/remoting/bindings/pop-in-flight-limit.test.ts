import { expect, test } from 'vitest'
import { subscriptionGroup } from '../../../../src/broker/foundation/metadata/subscription-groups.ts'
import { topicConfig } from '../../../../src/broker/foundation/metadata/topics.ts'
import { present } from '../../../../src/lib/assert.ts'
import { decodeRecords } from '../../../../src/message/record.ts'
import { RequestCode } from '../../../../src/remoting/codes.ts'
import { createHarness, sendHeader } from './harness.ts'

const queue = { consumerGroup: 'CG', topic: 'T', queueId: 0 }

test('acknowledgements that were proposed before the queue reached its in-flight limit wake a waiting pop', async () => {
  const harness = createHarness({ options: { popInflightMessageThreshold: 10 } })
  const { log, clock } = harness
  harness.topics.apply('create', [topicConfig('T', { readQueueNums: 1, writeQueueNums: 1 })], { timestampMs: 1 })
  harness.groups.apply('create', [subscriptionGroup('CG')], { timestampMs: 1 })
  for (let n = 0; n < 11; n++) await harness.sendRequest(RequestCode.SEND_MESSAGE, sendHeader('T'), `${n}`)
  const pop = async (maxMsgNums: number) => {
    const times = { invisibleTime: 60_000, pollTime: 15_000, bornTime: clock.nowMs() }
    const replies = harness.send(RequestCode.POP_MESSAGE, { ...queue, ...times, maxMsgNums, initMode: 0 })
    await harness.turn(10)
    return replies
  }
  const { popTime } = present((await pop(2))[0], 'a reply').fields

  log.isHolding = true
  await pop(8)
  for (const offset of [0, 1]) {
    const extraInfo = `0 ${Number(popTime)} 60000 0 0 broker-a 0 ${offset}`
    harness.send(RequestCode.ACK_MESSAGE, { ...queue, offset, extraInfo })
  }
  await harness.turn(10)
  expect(log.held).toHaveLength(2)
  present(log.held.shift(), 'the second pop')()
  await harness.turn(10)
  const waiting = await pop(1)
  expect(waiting).toEqual([])

  log.isHolding = false
  log.release()
  await harness.turn(10)
  expect(waiting.flatMap(({ bytes }) => decodeRecords(bytes).map(({ body }) => body.toString()))).toEqual(['10'])
})
