/** Draining a broker group: refusing its writes, moving its scheduled messages, what remains, and its removal. */
import { defineFeature } from '../../foundation/api/feature.ts'
import { whileEither } from '../../foundation/common/scopes.ts'
import { whileLeading } from '../../foundation/tasks/terms.ts'
import { DrainGuard } from './guard.ts'
import { groupHandlers, type GroupHandlersDeps } from './group-handlers.ts'
import { MovedTimers } from './moved-timers.ts'
import { Mover, type MoverDeps } from './mover.ts'
import { drainOperations } from './operations.ts'
import { stateHandlers, type StateHandlersDeps } from './state-handlers.ts'
import { Successors } from './successors.ts'
import { DrainTable } from './table.ts'
import { type UnreadDeps, soleSubscriptions, unreadMessages } from './unread.ts'

export type DrainDeps = Omit<MoverDeps & UnreadDeps, 'drainGuard' | 'successors' | 'moved'>

export const drainFeature = defineFeature({
  directory: 'extensions/drain',
  operations: drainOperations,
  tables: () => ({ drainTable: new DrainTable() }),
  services(deps: DrainDeps) {
    const drainGuard = new DrainGuard(deps)
    const successors = new Successors(deps)
    const { drainTable } = deps
    const scope = deps.cluster.isLeaving
    const refusal = (topic: string | undefined): Error | undefined => drainGuard.refusal(topic)
    // A draining group also refuses to create topics. The new topic would be in the routes without a writable queue,
    // and would therefore never be created in another group.
    deps.writeGuards.add({ scope, creationRefusal: refusal, refusalOfNew: refusal })
    deps.queueLocations.succession = {
      scope,
      isClosed: () => drainTable.isClosed,
      covers: (topic) => drainGuard.covers(topic),
      lookUp: (topics) => successors.lookUp(topics),
      successorOf: (topic, queueId) => successors.of(topic, queueId),
    }
    const moved = { count: 0 }
    whileLeading({ ...deps, drainGuard, successors, moved }, Mover)
    const arrivals = { count: 0 }
    deps.listen({ arrivalScope: whileEither(scope, drainTable.isUsed), arrived: () => void arrivals.count++ })
    const movedTimers = new MovedTimers(deps)
    deps.queueLocations.movedTimers = movedTimers
    return { drainGuard, successors, drainedTimers: moved, arrivals, movedTimers }
  },
  handlers: (deps: GroupHandlersDeps & StateHandlersDeps) => ({ ...groupHandlers(deps), ...stateHandlers(deps) }),
  remains: async (deps) => [
    { kind: 'cluster roles', name: 'metadata group', count: Number(deps.cluster.isMetadataGroup) },
    ...(await unreadMessages(deps)),
    ...(await soleSubscriptions(deps)),
  ],
  metrics: [
    {
      name: 'raftmq_draining',
      type: 'gauge',
      help: '1 while this broker group refuses new messages because it is draining or removed',
      samples: ({ drainGuard }) => [{ value: Number(drainGuard.isActive) }],
    },
    {
      name: 'raftmq_drain_moved_messages_total',
      type: 'counter',
      help: 'Scheduled messages that this node has moved to other broker groups',
      samples: ({ drainedTimers }) => [{ value: drainedTimers.count }],
    },
  ],
})
