import { expect, test } from 'vitest'
import { subscriptionGroup } from '../../../../src/broker/foundation/metadata/subscription-groups.ts'
import { type Harness, pullHeader, sendHeader } from './harness.ts'
import { withTopic } from './topic-harness.ts'

const group = { consumerGroup: 'CG', topic: 'T', queueId: 0 }

/** A queue of two messages, on a leader that was elected with untrusted logs. */
async function withTwoMessages(): Promise<Harness> {
  const harness = withTopic(1)
  harness.groups.apply('create', [subscriptionGroup('CG')], { timestampMs: 1 })
  for (const body of ['m0', 'm1']) await harness.sendRequest(10, sendHeader('T', { queueId: 0 }), body)
  return harness
}

const pull = (harness: Harness, queueOffset: number) => harness.sendRequest(11, pullHeader('T', { queueOffset }))
const commit = (harness: Harness, commitOffset: number) =>
  harness.sendRequest(15, { ...group, commitOffset }, '', { oneway: true })
const acknowledge = (harness: Harness, offset: number) =>
  harness.sendRequest(200_051, { ...group, offset, extraInfo: `0 1 10000 0 0 broker-a 0 ${offset}` })

test.each([
  ['pulls from', pull, 7],
  ['commits', commit, 7],
  ['acknowledges', acknowledge, 6],
])('reports a queue as truncated if a consumer %s an offset beyond its end', async (_what, reportOffset, position) => {
  const harness = await withTwoMessages()
  await reportOffset(harness, 1)
  expect(harness.truncatedQueues.all).toEqual([])
  await reportOffset(harness, position)
  expect(harness.truncatedQueues.all).toEqual([{ topic: 'T', queueId: 0, consumedQueueOffset: 7, end: 2 }])
})

test('reports a truncated queue once, with the highest offset seen', async () => {
  const harness = await withTwoMessages()
  await commit(harness, 7)
  await pull(harness, 9)
  await acknowledge(harness, 3)
  expect(harness.truncatedQueues.all).toEqual([{ topic: 'T', queueId: 0, consumedQueueOffset: 9, end: 2 }])
})
