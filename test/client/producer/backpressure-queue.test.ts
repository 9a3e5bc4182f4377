import { describe, expect, test } from 'vitest'
import { BackpressureQueue } from '../../../src/client/producer/backpressure-queue.ts'
import { ManualClock } from '../../support/manual-clock.ts'

interface Setup {
  readonly clock: ManualClock
  readonly queue: BackpressureQueue<string>
  /** Address → number of further requests that its connection accepts. */
  readonly capacity: Map<string, number>
  readonly resumed: string[]
}

function setup(capacity: Record<string, number>): Setup {
  const clock = new ManualClock()
  const left = new Map(Object.entries(capacity))
  const resumed: string[] = []
  const queue = new BackpressureQueue<string>({
    clock,
    hasCapacity: (address) => (left.get(address) ?? 0) > 0,
    resume: (waiting) => {
      const address = waiting.slice(0, 1)
      left.set(address, (left.get(address) ?? 0) - 1)
      resumed.push(waiting)
    },
  })
  return { clock, queue, capacity: left, resumed }
}

describe('BackpressureQueue', () => {
  test('resumes sends in FIFO order as capacity becomes available', () => {
    const { clock, queue, capacity, resumed } = setup({ a: 0 })
    expect(queue.mustWait('a')).toBe(true)
    for (const send of ['a1', 'a2', 'a3']) queue.add('a', send)
    clock.advance(100)
    expect(resumed).toEqual([])
    capacity.set('a', 2)
    clock.advance(10)
    expect(resumed).toEqual(['a1', 'a2'])
    capacity.set('a', 5)
    expect(queue.mustWait('a')).toBe(true)
    queue.add('a', 'a4')
    clock.advance(10)
    expect(resumed).toEqual(['a1', 'a2', 'a3', 'a4'])
    expect(queue.mustWait('a')).toBe(false)
  })

  test('queues each connection independently', () => {
    const { clock, queue, resumed } = setup({ a: 0, b: 1 })
    queue.add('a', 'a1')
    queue.add('b', 'b1')
    clock.advance(10)
    expect(resumed).toEqual(['b1'])
  })

  test('requeues a send that the connection rejects', () => {
    const clock = new ManualClock()
    const resumed: string[] = []
    let capacity = 1
    const queue: BackpressureQueue<string> = new BackpressureQueue<string>({
      clock,
      hasCapacity: () => capacity > 0,
      resume: (waiting) => {
        capacity--
        if (waiting === 'first' && resumed.length === 0) {
          resumed.push('rejected')
          queue.add('a', waiting)
        } else resumed.push(waiting)
      },
    })
    queue.add('a', 'first')
    queue.add('a', 'second')
    clock.advance(5)
    capacity = 2
    clock.advance(5)
    expect(resumed).toEqual(['rejected', 'second', 'first'])
  })

  test('removes only the matching sends', () => {
    const { clock, queue, capacity, resumed } = setup({ a: 0 })
    for (const send of ['a1', 'a2', 'a3']) queue.add('a', send)
    expect(queue.take((waiting) => waiting === 'a2')).toEqual(['a2'])
    capacity.set('a', 5)
    clock.advance(10)
    expect(resumed).toEqual(['a1', 'a3'])
  })
})
