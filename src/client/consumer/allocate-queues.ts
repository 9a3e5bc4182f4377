/**
 * Queue allocation. Each member computes its share independently from the same two sorted lists, so strategies must be
 * pure. They match RocketMQ's `AllocateMessageQueue*` classes exactly, because a group may include stock clients.
 */
import { createHash } from 'node:crypto'
import { compareQueues, compareText, queueKey, type MessageQueue } from '../core/message-queue.ts'
import { invalidValue } from '../core/validation.ts'

/** The input of an allocation strategy. */
export interface Allocation {
  /** This consumer's client ID. */
  readonly clientId: string
  /** All queues of one topic, sorted. */
  readonly queues: readonly MessageQueue[]
  /** The client IDs of all members, including this consumer, sorted and without duplicates. */
  readonly clientIds: readonly string[]
}

/**
 * An allocation strategy: returns this consumer's share of `queues`. All members must use the same strategy, and shares
 * must not overlap.
 */
export type AllocateQueues = (allocation: Allocation) => readonly MessageQueue[]

/** Contiguous ranges; the first `queues % clients` consumers get one extra queue. RocketMQ's default, AVG. */
export const averagely: AllocateQueues = ({ clientId, queues, clientIds }) => {
  const index = clientIds.indexOf(clientId)
  const remainder = queues.length % clientIds.length
  const floor = Math.floor(queues.length / clientIds.length)
  const share = index < remainder ? floor + 1 : floor
  const start = index < remainder ? index * share : index * floor + remainder
  return queues.slice(start, start + share)
}

/** Round-robin allocation. RocketMQ's AVG_BY_CIRCLE. */
const byCircle: AllocateQueues = ({ clientId, queues, clientIds }) =>
  queues.filter((_, index) => index % clientIds.length === clientIds.indexOf(clientId))

const strategies = { averagely, byCircle, consistentHash } as const

/** Built-in allocation strategies: contiguous ranges, round-robin and consistent hashing. */
export type AllocateStrategy = keyof typeof strategies

export const allocateStrategies = Object.keys(strategies)

/**
 * Wraps a named or custom strategy so that it accepts unsorted input. A consumer that the broker does not list yet gets
 * no queues.
 */
export function allocateQueuesBy(strategy: string | AllocateQueues): AllocateQueues {
  const allocate = typeof strategy === 'string' && isStrategy(strategy) ? strategies[strategy] : strategy
  if (typeof allocate !== 'function') {
    throw invalidValue('allocate', `one of ${allocateStrategies.join(', ')} or a function`, strategy)
  }
  return ({ clientId, queues, clientIds }) => {
    const clients = [...new Set(clientIds)].sort(compareText)
    if (!clients.includes(clientId)) return []
    const sorted = [...queues].sort(compareQueues)
    const existing = new Set(sorted.map(queueKey))
    return allocate({ clientId, queues: sorted, clientIds: clients }).filter((queue) => existing.has(queueKey(queue)))
  }
}

function isStrategy(name: string): name is AllocateStrategy {
  return Object.hasOwn(strategies, name)
}

/** Virtual nodes per consumer. */
const VIRTUAL_NODES = 10

interface VirtualNode {
  readonly hash: number
  readonly clientId: string
}

/**
 * Consistent hashing, which moves few queues when membership changes. Matches RocketMQ
 * AllocateMessageQueueConsistentHash with its defaults.
 */
function consistentHash({ clientId, queues, clientIds }: Allocation): readonly MessageQueue[] {
  const nodes = new Map<number, VirtualNode>()
  for (const id of clientIds) {
    for (let replica = 0; replica < VIRTUAL_NODES; replica++) {
      const hash = ringHash(`${id}-${replica}`)
      nodes.set(hash, { hash, clientId: id })
    }
  }
  const ring = [...nodes.values()].sort((a, b) => a.hash - b.hash)
  return queues.filter((queue) => {
    const hash = ringHash(javaToString(queue))
    const next = ring.find((node) => node.hash >= hash) ?? ring[0]
    return next?.clientId === clientId
  })
}

/** ConsistentHashRouter.MD5Hash. */
function ringHash(text: string): number {
  return createHash('md5').update(text).digest().readUInt32BE(0)
}

/** MessageQueue.toString. */
function javaToString({ topic, brokerName, queueId }: MessageQueue): string {
  return `MessageQueue [topic=${topic}, brokerName=${brokerName}, queueId=${queueId}]`
}
