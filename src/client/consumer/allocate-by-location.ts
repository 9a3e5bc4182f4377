/** Queue allocation strategies based on location or static configuration. */
import { clientErrors } from '../core/errors.ts'
import { compareText, type MessageQueue } from '../core/message-queue.ts'
import { checkFunction, checkQueues } from '../core/validation.ts'
import { averagely, type AllocateQueues } from './allocate-queues.ts'

/**
 * Allocation strategy that evenly divides the queues of brokers named `room@name`, for the given machine rooms (data
 * centers). Other queues are not consumed. Matches RocketMQ AllocateMessageQueueByMachineRoom.
 * @throws `CLIENT_OPTION` if no machine room is given.
 */
export function machineRoom(...rooms: readonly string[]): AllocateQueues {
  if (rooms.length === 0) {
    throw clientErrors.create('CLIENT_OPTION', 'machineRoom requires at least one machine room name')
  }
  const wanted = new Set(rooms)
  return ({ clientId, queues, clientIds }) => {
    const eligible = queues.filter(({ brokerName }) => {
      const [room = '', name, ...more] = brokerName.split('@')
      return name !== undefined && name !== '' && more.length === 0 && wanted.has(room)
    })
    const index = clientIds.indexOf(clientId)
    // The remainder at the end of the list is assigned one queue per consumer.
    const floor = Math.floor(eligible.length / clientIds.length)
    const extra = eligible[index + floor * clientIds.length]
    return [...eligible.slice(index * floor, (index + 1) * floor), ...(extra === undefined ? [] : [extra])]
  }
}

/** Maps queues and consumers to machine rooms (data centers). */
export interface MachineRoomResolver {
  /** Returns the queue's machine room, a non-empty string. */
  readonly ofQueue: (queue: MessageQueue) => string
  /** Returns the consumer's machine room, a non-empty string. */
  readonly ofClient: (clientId: string) => string
}

/**
 * Allocation strategy that assigns a machine room's queues to the consumers in that room, or to all consumers if it has
 * no consumers. `then` divides each set of queues (default: evenly). Matches RocketMQ AllocateMachineRoomNearby.
 * @throws `CLIENT_OPTION` if an argument is invalid.
 */
export function machineRoomNearby(rooms: MachineRoomResolver, then: AllocateQueues = averagely): AllocateQueues {
  checkFunction('ofQueue', rooms?.ofQueue)
  checkFunction('ofClient', rooms.ofClient)
  checkFunction('then', then)
  return ({ clientId, queues, clientIds }) => {
    const queuesOf = byRoom(queues, (queue) => rooms.ofQueue(queue))
    const clientsOf = byRoom(clientIds, (id) => rooms.ofClient(id))
    const ownRoom = rooms.ofClient(clientId)
    const inOrder = [...queuesOf].sort(([a], [b]) => Number(b === ownRoom) - Number(a === ownRoom) || compareText(a, b))
    return inOrder.flatMap(([room, ofRoom]) => {
      if (room !== ownRoom && clientsOf.has(room)) return []
      return then({
        clientId,
        queues: ofRoom,
        clientIds: (room === ownRoom ? clientsOf.get(ownRoom) : undefined) ?? clientIds,
      })
    })
  }
}

/**
 * Allocation strategy that always assigns the given queues, regardless of other members. Topics with no listed queue,
 * such as the retry topic, are divided evenly. Matches RocketMQ AllocateMessageQueueByConfig.
 * @throws `CLIENT_OPTION` if a queue is malformed.
 */
export function fixedQueues(...queues: readonly MessageQueue[]): AllocateQueues {
  checkQueues(queues)
  const topics = new Set(queues.map(({ topic }) => topic))
  return (allocation) => {
    const topic = allocation.queues[0]?.topic
    return topic !== undefined && topics.has(topic) ? queues : averagely(allocation)
  }
}

/** @throws `CLIENT_OPTION` if an item has no machine room. */
function byRoom<T>(items: readonly T[], roomOf: (item: T) => string): Map<string, T[]> {
  return Map.groupBy(items, (item) => {
    const room = roomOf(item)
    if (typeof room !== 'string' || room === '') {
      throw clientErrors.create('CLIENT_OPTION', `machineRoomNearby: no machine room for ${JSON.stringify(item)}`)
    }
    return room
  })
}
