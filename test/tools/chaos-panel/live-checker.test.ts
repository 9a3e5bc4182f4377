import { expect, test } from 'vitest'
import { LiveChecker } from '../../../src/tools/chaos-panel/live-checker.ts'

function setup() {
  const checker = new LiveChecker()
  const common = { atMs: 0, producer: 0, queue: 'q' }
  return {
    checker,
    ack: (sequence: number, queueOffset: number) =>
      checker.append({ type: 'acknowledged', sequence, queueOffset, mayBeTwice: false, ...common }),
    read: (sequence: number, queueOffset: number) =>
      checker.append({ type: 'received', reader: 'r', sequence, queueOffset, ...common }),
    counts: (isAtEnd = false) => {
      checker.settle({ isAtEnd })
      return checker.counts
    },
  }
}

test('a message is lost only once the reader has passed its position or reached the end', () => {
  const { ack, read, counts } = setup()
  ack(0, 0)
  ack(1, 1)
  ack(2, 2)
  read(0, 0)
  expect(counts()).toMatchObject({ acknowledged: 3, verified: 1, lost: 0 })
  read(3, 1)
  expect(counts()).toMatchObject({ verified: 1, lost: 1 })
  ack(3, 1)
  expect(counts(true)).toMatchObject({ acknowledged: 4, verified: 2, lost: 2 })
})

test('a second position is a duplicate, but a second delivery of one position is not', () => {
  const { read, counts } = setup()
  read(0, 0)
  read(0, 0)
  expect(counts().duplicated).toBe(0)
  read(0, 1)
  expect(counts().duplicated).toBe(1)
})

test('forgets verified messages but still detects their duplicates', () => {
  const { checker, ack, read, counts } = setup()
  for (let sequence = 0; sequence < 50_000; sequence++) {
    ack(sequence, sequence)
    read(sequence, sequence)
  }
  read(7, 50_000)
  expect(counts()).toMatchObject({ verified: 50_000, lost: 0, duplicated: 1 })
  expect(checker.undecided).toBe(0)
})
