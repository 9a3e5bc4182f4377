import { inspect } from 'node:util'
import { fc, test } from '@fast-check/vitest'
import { describe, expect } from 'vitest'
import { machineRoom, machineRoomNearby, fixedQueues } from '../../../src/client/consumer/allocate-by-location.ts'
import { allocateQueuesBy } from '../../../src/client/consumer/allocate-queues.ts'
import type { AllocateQueues } from '../../../src/client/consumer/allocate-queues.ts'
import type { MessageQueue } from '../../../src/client/core/message-queue.ts'
import { queueKey } from '../../../src/client/core/message-queue.ts'

const queuesOf = (count: number, brokers = 1): MessageQueue[] =>
  Array.from({ length: count }, (_, n) => ({
    topic: 'T',
    brokerName: `broker-${n % brokers}`,
    queueId: Math.floor(n / brokers),
  }))
const clientsOf = (count: number): string[] => Array.from({ length: count }, (_, n) => `10.0.0.${n}@${1000 + n}`)
const idsOf = (queues: readonly MessageQueue[]): number[] => queues.map((queue) => queue.queueId)

/** Rotates a list. */
function rotated<T>(list: readonly T[], by: number): T[] {
  const at = by % (list.length || 1)
  return [...list.slice(at), ...list.slice(0, at)]
}

describe('averagely', () => {
  const allocate = allocateQueuesBy('averagely')

  test('assigns contiguous ranges like AllocateMessageQueueAveragely', () => {
    const shares = clientsOf(3).map((clientId) =>
      idsOf(allocate({ clientId, queues: queuesOf(8), clientIds: clientsOf(3) })),
    )
    expect(shares).toEqual([
      [0, 1, 2],
      [3, 4, 5],
      [6, 7],
    ])
  })

  test('leaves surplus consumers without a queue', () => {
    const shares = clientsOf(4).map((clientId) =>
      idsOf(allocate({ clientId, queues: queuesOf(2), clientIds: clientsOf(4) })),
    )
    expect(shares).toEqual([[0], [1], [], []])
  })
})

describe('byCircle', () => {
  test('assigns round-robin like AllocateMessageQueueAveragelyByCircle', () => {
    const allocate = allocateQueuesBy('byCircle')
    const shares = clientsOf(3).map((clientId) =>
      idsOf(allocate({ clientId, queues: queuesOf(8), clientIds: clientsOf(3) })),
    )
    expect(shares).toEqual([
      [0, 3, 6],
      [1, 4, 7],
      [2, 5],
    ])
  })
})

describe.each(['averagely', 'byCircle', 'consistentHash'])('%s', (strategy) => {
  const allocate = allocateQueuesBy(strategy)

  test.prop([
    fc.integer({ min: 0, max: 40 }),
    fc.integer({ min: 1, max: 12 }),
    fc.integer({ min: 1, max: 4 }),
    fc.nat(),
  ])(
    'assigns each queue exactly once regardless of input order, and evenly unless hashing',
    (queueCount, clientCount, brokers, seed) => {
      const queues = queuesOf(queueCount, brokers)
      const clientIds = clientsOf(clientCount)
      const shares = clientIds.map((clientId, n) =>
        allocate({ clientId, queues: rotated(queues, seed + n), clientIds: rotated(clientIds, seed * 7 + n) }),
      )
      expect(shares.flat().map(queueKey).sort()).toEqual(queues.map(queueKey).sort())
      if (strategy === 'consistentHash') return
      const sizes = shares.map((share) => share.length)
      expect(Math.max(...sizes) - Math.min(...sizes)).toBeLessThanOrEqual(1)
    },
  )

  test('assigns nothing to a consumer that is not in the member list', () => {
    expect(allocate({ clientId: 'stranger', queues: queuesOf(4), clientIds: clientsOf(2) })).toEqual([])
  })
})

describe('three consumers and twelve queues in three machine rooms', () => {
  const rooms = ['r1@broker-0', 'r2@broker-1', 'r3@broker-2']
  const queues = rooms.flatMap((brokerName) =>
    [0, 1, 2, 3].map((queueId): MessageQueue => ({ topic: 'T', brokerName, queueId })),
  )
  const near = machineRoomNearby({
    ofQueue: ({ brokerName }) => brokerName.split('@')[0] ?? '',
    ofClient: (clientId) => (clientId.startsWith('10.0.0.2') ? 'r2' : 'r1'),
  })

  // Expected values recorded from rocketmq-client 5.5.0.
  test.each<[string, string | AllocateQueues, string[]]>([
    ['AllocateMessageQueueConsistentHash', 'consistentHash', ['01 11 12', '03 10 13 21', '00 02 20 22 23']],
    ['AllocateMessageQueueByMachineRoom', machineRoom('r1', 'r3'), ['00 01 22', '02 03 23', '20 21']],
    ['AllocateMachineRoomNearby', near, ['00 01 20 21', '02 03 22', '10 11 12 13 23']],
  ])('matches %s', (_, strategy, expected) => {
    const clientIds = clientsOf(3)
    const shares = clientIds.map((clientId) =>
      allocateQueuesBy(strategy)({ clientId, queues: rotated(queues, 5), clientIds: rotated(clientIds, 1) })
        .map(({ brokerName, queueId }) => `${brokerName.at(-1)}${queueId}`)
        .join(' '),
    )
    expect(shares).toEqual(expected)
  })

  test('shares the queues of a machine room without consumers, and rejects a missing room', () => {
    const allocate = allocateQueuesBy(near)
    const [clientId = ''] = clientsOf(1)
    expect(
      allocate({ clientId, queues, clientIds: clientsOf(1) })
        .map(queueKey)
        .sort(),
    ).toEqual(queues.map(queueKey).sort())
    const nowhere = allocateQueuesBy(machineRoomNearby({ ofQueue: () => '', ofClient: () => 'r1' }))
    expect(() => nowhere({ clientId, queues, clientIds: [clientId] })).toThrow(
      expect.objectContaining({ code: 'CLIENT_OPTION' }),
    )
  })
})

test('fixedQueues assigns the listed queues and divides other topics evenly', () => {
  const [first, second] = queuesOf(4)
  if (first === undefined || second === undefined) throw new Error('no queues')
  const missing = { ...first, queueId: 9 }
  const allocate = allocateQueuesBy(fixedQueues(second, missing))
  const retries = queuesOf(2).map((queue) => ({ ...queue, topic: '%RETRY%g' }))
  for (const clientId of clientsOf(2)) {
    expect(allocate({ clientId, queues: queuesOf(4), clientIds: clientsOf(2) })).toEqual([second])
    expect(allocate({ clientId, queues: retries, clientIds: clientsOf(2) })).toHaveLength(1)
  }
})

test('a custom strategy receives sorted lists, and unknown queues in its result are ignored', () => {
  const seen: unknown[] = []
  const unknownQueue = { topic: 'X', brokerName: 'x', queueId: 0 }
  const allocate = allocateQueuesBy((allocation) => {
    seen.push(allocation)
    return [...allocation.queues.slice(0, 1), unknownQueue]
  })
  const clientIds = clientsOf(3)
  const queues = queuesOf(5)
  expect(
    allocate({ clientId: clientIds[1] ?? '', queues: rotated(queues, 2), clientIds: rotated(clientIds, 2) }),
  ).toEqual(queues.slice(0, 1))
  expect(seen).toEqual([{ clientId: clientIds[1], queues, clientIds }])
})

test.each([['toString'], [7], [undefined]])('rejects the unknown strategy %s', (strategy) => {
  expect(() => Reflect.apply(allocateQueuesBy, undefined, [strategy])).toThrow(
    expect.objectContaining({
      code: 'CLIENT_OPTION',
      message: `allocate must be one of averagely, byCircle, consistentHash or a function, got ${inspect(strategy)}`,
    }),
  )
  expect(() => machineRoom()).toThrow(expect.objectContaining({ code: 'CLIENT_OPTION' }))
})
