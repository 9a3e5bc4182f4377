import { expect, test } from 'vitest'
import { delayLevels } from '../../../src/broker/messaging/schedule/delay-levels.ts'
import { encodeProperties } from '../../../src/message/properties.ts'
import { recordLength, writeRecord } from '../../../src/message/record-writer.ts'
import { decodeRecord } from '../../../src/message/record.ts'
import { SystemTopic } from '../../../src/message/topic-name.ts'
import { PendingState } from '../../../src/tools/migrate/pending.ts'

const host = { ip: Buffer.from([127, 0, 0, 1]), port: 1 }

/** A Java producer keeps the id of a message object that it sends several times. */
function recordOf(topic: string, queueId: number, storeTimestampMs: number, own: Record<string, string>): Buffer {
  const properties = encodeProperties(Object.entries({ UNIQ_KEY: 'SAME', REAL_TOPIC: 'orders', REAL_QID: '0', ...own }))
  const head = { flag: 0, sysFlag: 0, bornTimestampMs: 1, bornHost: host, storeHost: host, reconsumeTimes: 0 }
  const draft = { topic, queueId, ...head, preparedTransactionOffset: 0, body: Buffer.from('reminder'), properties }
  const record = Buffer.alloc(recordLength(draft))
  writeRecord(draft, record, 0, { offset: 0, queueOffset: 0, storeTimestampMs })
  return record
}

test.each([
  {
    kind: 'delayed',
    near: recordOf(SystemTopic.schedule, 0, 1, { DELAY: '1' }),
    far: recordOf(SystemTopic.schedule, 1, 1, { DELAY: '2' }),
    delivered: recordOf('orders', 0, 2_000, { DELAY: '1' }),
  },
  {
    kind: 'timer',
    near: recordOf(SystemTopic.timer, 0, 1, { TIMER_OUT_MS: '1000' }),
    far: recordOf(SystemTopic.timer, 0, 1, { TIMER_OUT_MS: '3600000' }),
    delivered: recordOf('orders', 0, 2_000, { TIMER_OUT_MS: '1000', TIMER_DEQUEUE_MS: '2000' }),
  },
])(
  'a $kind message stays pending when one that differs only in its due time is delivered',
  ({ near, far, delivered }) => {
    const store = { offsets: new Map(), delayOffsets: new Map(), timerProgress: { readMs: 0, queueOffset: 0 } }
    const state = new PendingState(store, delayLevels({ messageDelayLevel: [1_000, 3_600_000] }))
    for (const record of [near, far, delivered]) state.observe(record, decodeRecord(record, 0).topic)
    expect(state.pendingProperties(decodeRecord(near, 0))).toBeUndefined()
    expect(state.pendingProperties(decodeRecord(far, 0))).toBeDefined()
  },
)
