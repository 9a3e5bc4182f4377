/** Broker-side queue assignment, and the choice between PULL and POP (RocketMQ QueryAssignmentProcessor). */
import { isLightQueue } from '../../../message/logical-queues.ts'
import { isRetryTopic, STATIC_BROKER_NAME } from '../../../message/topic-name.ts'
import type { RequestOf } from '../../foundation/api/operation.ts'
import type { QueueRef } from '../../foundation/api/shapes.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { chargedTo } from '../../foundation/common/ports.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { type RequestMode, requestModeCommands } from '../../foundation/metadata/request-modes.ts'
import { isReadable } from '../../foundation/metadata/topics.ts'
import type { ConsumeHandlers, consumeOperations } from './operations.ts'
import type { TopicQueues } from './topic-queues.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'

export interface AssignmentDeps extends Foundation {
  readonly topicQueues: TopicQueues
}

type Strategy = (queues: readonly QueueRef[], clients: readonly string[], index: number) => QueueRef[]

/** One client's share of the sorted queues (RocketMQ AllocateMessageQueueAveragely and …ByCircle). */
const STRATEGIES: Readonly<Record<string, Strategy>> = {
  AVG(queues, clients, index) {
    const remainder = queues.length % clients.length
    const floor = Math.floor(queues.length / clients.length)
    const start = index < remainder ? index * (floor + 1) : index * floor + remainder
    return queues.slice(start, start + (index < remainder ? floor + 1 : floor))
  },
  AVG_BY_CIRCLE: (queues, clients, index) => queues.filter((_queue, at) => at % clients.length === index),
}

const PULL_MODE: RequestMode = { mode: 'PULL', popShareQueueNum: 0 }

export function assignmentHandlers(deps: AssignmentDeps) {
  const { topics, requestModes, clients, options } = deps
  const defaultMode = (): RequestMode => ({
    mode: options.defaultMessageRequestMode,
    popShareQueueNum: options.defaultPopShareQueueNum,
  })

  return {
    async getAssignment(request) {
      await deps.leadership.readBarrier()
      const mode =
        requestModes.get(request.topic, request.group) ?? (isRetryTopic(request.topic) ? PULL_MODE : defaultMode())
      const { topic } = request
      const config = deps.queueLocations.staticConfigOf(topic)
      if (config === undefined) {
        return { mode: mode.mode, queues: assign(request, mode, await deps.topicQueues.of(topic)) }
      }
      if (!isReadable(config)) return { mode: mode.mode }
      // A client sends a pop to the broker group that the assignment names. POP consumers are therefore assigned every
      // broker group, so that they find a static queue wherever it moves.
      const queues =
        mode.mode === 'POP'
          ? deps.brokerGroups.namesIn('active', 'draining').map((brokerName) => ({ topic, brokerName, queueId: -1 }))
          : Array.from({ length: config.readQueueNums }, (_, queueId) => ({
              topic,
              brokerName: STATIC_BROKER_NAME,
              queueId,
            }))
      return { mode: mode.mode, queues: assign(request, { mode: mode.mode, popShareQueueNum: 0 }, queues) }
    },

    async setRequestMode({ topic, group, mode, popShareQueueNum }, context) {
      if (isRetryTopic(topic)) throw brokerError('BROKER_NO_PERMISSION', 'retry topic is not allowed to set mode')
      if (!topics.has(topic) && !isLightQueue(topic)) {
        throw brokerError('BROKER_TOPIC_NOT_EXIST', `topic[${topic}] not exist`)
      }
      if (mode !== 'PULL' && mode !== 'POP') {
        throw brokerError('BROKER_INVALID_PARAMETER', `mode must be PULL or POP, got ${mode}`)
      }
      const owner = ownerOf(context)
      const row = deps.autoCreate.groupOrDefault(group)
      if (row === undefined) throw brokerError('BROKER_GROUP_NOT_EXIST', 'subscription group does not exist')
      const command = requestModeCommands.set({ topic, group, mode, popShareQueueNum })
      await deps.autoCreate.all({ groups: [row], topics: [] }, owner, [command])
      await deps.proposals.command(chargedTo(owner, command))
    },

    listRequestModes: () => requestModes.all().map(({ topic, group, mode }) => ({ topic, group, ...mode })),
  } satisfies Partial<ConsumeHandlers>

  function assign(
    {
      topic,
      group,
      clientId,
      messageModel,
      strategy: strategyName = 'AVG',
    }: RequestOf<typeof consumeOperations.getAssignment>,
    { mode, popShareQueueNum }: RequestMode,
    queues: readonly QueueRef[],
  ): readonly QueueRef[] | undefined {
    if (queues.length === 0) return undefined
    if (messageModel === 'BROADCASTING' || !options.serverLoadBalancerEnable) return queues
    const mixed = clients.filtersOf(group)
    const ids = mixed?.subscribersOf(topic) ?? clients.clientIds(group)
    const strategy = Object.hasOwn(STRATEGIES, strategyName) ? STRATEGIES[strategyName] : undefined
    if (ids.length === 0 || strategy === undefined) return undefined
    const index = ids.indexOf(clientId)
    const share = (at: number): QueueRef[] => (at < 0 ? [] : strategy(queues, ids, at % ids.length))
    if (mode === 'PULL') return share(index)
    // Among members that subscribe differently, any of them may be the only one that wants a queue's next message.
    if (mixed !== undefined || popShareQueueNum <= 0 || popShareQueueNum >= ids.length - 1) {
      // Every client reads all queues, with one pop per broker.
      return [...new Set(queues.map(({ brokerName }) => brokerName))].map((brokerName) => ({
        topic,
        brokerName,
        queueId: -1,
      }))
    }
    if (ids.length > queues.length) {
      const only = queues[index % queues.length]
      return index < 0 || only === undefined ? [] : [only]
    }
    const sharers = index < 0 ? [] : Array.from({ length: popShareQueueNum + 1 }, (_, at) => index + at)
    return [...new Set(sharers.flatMap(share))]
  }
}
