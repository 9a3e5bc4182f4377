import { describe, expect, test } from 'vitest'
import type { MessageQueue } from '../../../src/client/core/message-queue.ts'
import { passesOf, RoundRobin } from '../../../src/client/producer/queue-selector.ts'
import type { Random } from '../../../src/lib/prng.ts'

/** Parses a list such as `a0 a1 b0`: two queues on broker group `a` and one on `b`. */
const queuesOf = (names: string): MessageQueue[] =>
  names.split(' ').map((name) => ({ topic: 'T', brokerName: name.charAt(0), queueId: Number(name.slice(1)) }))

/** Starts the rotation after the given position. */
const after = (position: number): Random => ({ next: () => 0, integer: () => position })

function turns(count: number, next: () => MessageQueue | undefined): string {
  return Array.from({ length: count }, () => next())
    .map((queue) => `${queue?.brokerName}${queue?.queueId}`)
    .join(' ')
}

describe('round-robin over several broker groups', () => {
  const queues = queuesOf('a0 a1 b0 b1 b2 c0')

  test('one pass visits the queues in order', () => {
    const roundRobin = new RoundRobin(after(0))
    expect(turns(7, () => roundRobin.next(queues))).toBe('a1 b0 b1 b2 c0 a0 a1')
  })

  test('two passes visit a group’s queues twice before the next group', () => {
    const roundRobin = new RoundRobin(after(0))
    expect(turns(15, () => roundRobin.next(queues, undefined, 2))).toBe('a1 a0 a1 b0 b1 b2 b0 b1 b2 c0 c0 a0 a1 a0 a1')
  })

  test.each([0, 1, 2, 3, 4, 5, 0x3fff_0000])('distributes evenly, starting at position %i', (position) => {
    const roundRobin = new RoundRobin(after(position))
    const chosen = turns(240, () => roundRobin.next(queues, undefined, 4)).split(' ')
    for (const { brokerName, queueId } of queues) {
      expect(chosen.filter((name) => name === `${brokerName}${queueId}`)).toHaveLength(40)
    }
  })

  test('skips a group as soon as it becomes unusable', () => {
    const roundRobin = new RoundRobin(after(0))
    expect(turns(3, () => roundRobin.next(queues, undefined, 4))).toBe('a1 a0 a1')
    expect(turns(40, () => roundRobin.next(queues, (name) => name !== 'a', 4))).not.toContain('a')
  })

  test('returns to a single pass when the load drops', () => {
    const roundRobin = new RoundRobin(after(0))
    expect(turns(3, () => roundRobin.next(queues, undefined, 4))).toBe('a1 a0 a1')
    expect(turns(4, () => roundRobin.next(queues))).toBe('b0 b1 b2 c0')
  })

  test.each([
    { inFlight: 1_000, queueCount: 8, messages: 1, passes: 1 },
    { inFlight: 2_048, queueCount: 16, messages: 256, passes: 1 },
    { inFlight: 4_096, queueCount: 8, messages: 256, passes: 2 },
    { inFlight: 16_128, queueCount: 16, messages: 256, passes: 4 },
    { inFlight: 100_000, queueCount: 2, messages: 256, passes: 4 },
  ])('$inFlight in flight, $messages per request and $queueCount queues give $laps passes', (row) => {
    expect(passesOf(row.inFlight, row.queueCount, row.messages)).toBe(row.passes)
  })
})
