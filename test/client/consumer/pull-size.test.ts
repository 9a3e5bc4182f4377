import { expect, test } from 'vitest'
import { PullSize } from '../../../src/client/consumer/pull-size.ts'

const limits = { pullBatch: 8_192, maxMessagesPerQueue: 8_192, maxSpanPerQueue: 10_000, maxBytesPerQueue: 2 ** 26 }

function sizeAfter(size: PullSize, responses: number, state: { lag: number; waiting: number }): number {
  for (let n = 0; n < responses; n++) size.adapt(state)
  return size.messages
}

test('grows only while the consumer lags and its handlers keep up', () => {
  const size = new PullSize(limits)
  expect(sizeAfter(size, 10, { lag: 0, waiting: 0 })).toBe(256)
  expect(sizeAfter(size, 10, { lag: 1e6, waiting: 0 })).toBe(8_192)
  expect(sizeAfter(size, 10, { lag: 1e6, waiting: 1 })).toBe(256)
})

test.each(['pullBatch', 'maxMessagesPerQueue', 'maxSpanPerQueue'])('stays within %s', (limit) => {
  expect(sizeAfter(new PullSize({ ...limits, [limit]: 10 }), 10, { lag: 1e6, waiting: 0 })).toBe(10)
})

test('stays within maxBytesPerQueue', () => {
  expect(new PullSize({ ...limits, maxBytesPerQueue: 5_000 }).bytes).toBe(5_000)
})
