import { describe, expect, test } from 'vitest'
import type { MessageQueue } from '../../../src/client/core/message-queue.ts'
import { lapsOf, RoundRobin } from '../../../src/client/producer/queue-selector.ts'
import type { Random } from '../../../src/lib/prng.ts'

/** `a0 a1 b0`: two queues of the broker group `a`, and one of `b`. */
const queuesOf = (names: string): MessageQueue[] =>
  names.split(' ').map((name) => ({ topic: 'T', brokerName: name.charAt(0), queueId: Number(name.slice(1)) }))

/** The turn at `place` was the last. */
const after = (place: number): Random => ({ next: () => 0, integer: () => place })

function turns(count: number, next: () => MessageQueue | undefined): string {
  return Array.from({ length: count }, () => next())
    .map((queue) => `${queue?.brokerName}${queue?.queueId}`)
    .join(' ')
}

describe('whose turn it is of the queues of several broker groups', () => {
  const queues = queuesOf('a0 a1 b0 b1 b2 c0')

  test('in one lap each queue follows the one before', () => {
    const robin = new RoundRobin(after(0))
    expect(turns(7, () => robin.next(queues))).toBe('a1 b0 b1 b2 c0 a0 a1')
  })

  test('in two laps a group has each of its queues twice, and then the next group has', () => {
    const robin = new RoundRobin(after(0))
    expect(turns(15, () => robin.next(queues, undefined, 2))).toBe('a1 a0 a1 b0 b1 b2 b0 b1 b2 c0 c0 a0 a1 a0 a1')
  })

  test.each([0, 1, 2, 3, 4, 5, 0x3fff_0000])('every queue gets as many, from turn %i on', (place) => {
    const robin = new RoundRobin(after(place))
    const chosen = turns(240, () => robin.next(queues, undefined, 4)).split(' ')
    for (const { brokerName, queueId } of queues) {
      expect(chosen.filter((name) => name === `${brokerName}${queueId}`)).toHaveLength(40)
    }
  })

  test('a group that fails in the middle of its laps is passed over at once', () => {
    const robin = new RoundRobin(after(0))
    expect(turns(3, () => robin.next(queues, undefined, 4))).toBe('a1 a0 a1')
    expect(turns(40, () => robin.next(queues, (name) => name !== 'a', 4))).not.toContain('a')
  })

  test('laps end as soon as little is in flight', () => {
    const robin = new RoundRobin(after(0))
    expect(turns(3, () => robin.next(queues, undefined, 4))).toBe('a1 a0 a1')
    expect(turns(4, () => robin.next(queues))).toBe('b0 b1 b2 c0')
  })

  test.each([
    { inFlight: 1_000, queueCount: 8, messages: 1, laps: 1 },
    { inFlight: 2_048, queueCount: 16, messages: 256, laps: 1 },
    { inFlight: 4_096, queueCount: 8, messages: 256, laps: 2 },
    { inFlight: 16_128, queueCount: 16, messages: 256, laps: 4 },
    { inFlight: 100_000, queueCount: 2, messages: 256, laps: 4 },
  ])('$inFlight in flight by $messages over $queueCount queues make $laps laps', (row) => {
    expect(lapsOf(row.inFlight, row.queueCount, row.messages)).toBe(row.laps)
  })
})
