import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { isBookkeepingTopic, isSystemTopic, topicKind } from '../../src/message/topic-name.ts'

const brokers = [{ clusterName: 'DefaultCluster', brokerName: 'broker-a' }]

test('every topic that a new RocketMQ 5.5.0 broker registers is a system topic', () => {
  const frame = readFileSync(new URL('../remoting/golden/broker-5.5.0-json-103-request.bin', import.meta.url), 'latin1')
  const topics = Array.from(frame.matchAll(/"topicName":"([^"]+)"/g), ([, topic = '']) => topic)
  expect(topics).toContain('RMQ_SYS_ROCKSDB_TRANS_HALF_TOPIC')
  expect(topics.filter((topic) => topicKind(topic, brokers) !== 'system')).toEqual([])
  expect(topics.filter((topic) => isBookkeepingTopic(topic) && !isSystemTopic(topic))).toEqual([])
})

test.each(['ORDER_REPLY_TOPIC', 'RMQ_SYS_ORDERS', 'broker-ab', 'TBW1020'])('%s belongs to an application', (topic) => {
  expect(topicKind(topic, brokers)).toBe('user')
})
