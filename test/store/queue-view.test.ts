import { expect, test } from 'vitest'
import { Numbering } from '../../src/store/consumequeue/numbering.ts'
import { QueueView } from '../../src/store/consumequeue/queue-view.ts'

const BASE = 5_000_000
/** `kept` messages precede the gap, of which those from `min` on are retained, and ten follow it. */
const gapped = (kept: number, min = 0) => new QueueView(min, BASE + 10, new Numbering([[kept, BASE]]))

test('an alias stands for its message, and a position among lost messages for itself', () => {
  const queue = gapped(90, 20)
  expect([0, 20, 89, 90, 100, BASE + 3, BASE + 99].map((position) => queue.dense(position) - BASE)).toEqual([
    -70, -70, -1, 0, 0, 3, 10,
  ])
  const positions = [-1, 5, 89, 100, BASE - 71, BASE, BASE + 99]
  expect(positions.map((position) => queue.resolve(position))).toEqual(positions)
  expect([queue.resolve(BASE - 70), queue.resolve(BASE - 1)]).toEqual([20, 89])
})

test('a gap that is shorter than the queue before it has aliases only in its upper half', () => {
  const queue = gapped(4_000_000)
  expect([queue.resolve(4_000_100), queue.dense(5), queue.dense(3_999_999)]).toEqual([4_000_100, 5, BASE - 1])
})

test('the lowest position is the start of the gap before the oldest message, and not one that retention has passed', () => {
  const queues = [gapped(90, 20), gapped(90, BASE), gapped(0, BASE), gapped(90, BASE + 1), new QueueView(BASE, BASE)]
  expect(queues.map(({ lowest }) => lowest)).toEqual([20, 90, 0, BASE + 1, 0])
})
