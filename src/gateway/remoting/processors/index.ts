/** All routes of a broker. */
import { assert } from '../../../lib/assert.ts'
import type { Log } from '../../../lib/log.ts'
import type { Route } from '../../../remoting/route.ts'
import type { ClientServices } from '../../../broker/consume/client-services.ts'
import type { NodeTables } from '../../../broker/replication/node-tables.ts'
import type { PopServices } from '../../../broker/pop/pop-services.ts'
import type { ScheduleServices } from '../../../broker/schedule/schedule-services.ts'
import { accessAdmin } from './access-admin.ts'
import { assignment } from './assignment.ts'
import { cleaning } from './cleanup.ts'
import { clientRequest } from './client-request.ts'
import { connections } from './connections.ts'
import { consumerOffset } from './consumer-offset.ts'
import { endTransaction } from './end-transaction.ts'
import { groupAdmin } from './group-admin.ts'
import { heartbeat } from './heartbeat.ts'
import { membersAdmin } from './members.ts'
import { popAck } from './pop-ack.ts'
import { popMessage } from './pop-message.ts'
import { pullMessage } from './pull-message.ts'
import { queryMessage } from './query-message.ts'
import { queueInspection } from './queue-inspection.ts'
import { queueLock } from './queue-lock.ts'
import { queueOffset } from './queue-offset.ts'
import { replyMessage } from './reply-message.ts'
import { resetOffset } from './reset-offset.ts'
import { recallMessage } from './recall-message.ts'
import { runtimeInfo } from './runtime-info.ts'
import { sendBack } from './send-back.ts'
import { raftAdmin } from './raft-admin.ts'
import { sendMany } from './send-many.ts'
import { sendMessage } from './send-message.ts'
import { tellingChanges } from './audit-log.ts'
import { topicAdmin } from './topic-admin.ts'
import { whereHandled } from '../routing-policy.ts'

/** Everything that any processor needs; each takes the few that it names. */
export type ProcessorDeps = AllOf<Parameters<(typeof processors)[number]>[0]> & { readonly log: Log }

/** `A | B` as `A & B`: what may be any of them as a parameter has to be all of them. */
type AllOf<Deps> = (Deps extends unknown ? (deps: Deps) => void : never) extends (deps: infer All) => void ? All : never

/** What is built alike for a node and for the tests of processors. */
export interface ProcessorServices {
  readonly tables: NodeTables
  readonly clients: ClientServices
  readonly timed: Pick<ScheduleServices, 'levels' | 'waiting' | 'transactions' | 'timers'>
  readonly pop: PopServices
}

/** What processors need of them, by the names that processors have for it. */
export function needsFrom({ tables, clients, timed, pop }: ProcessorServices) {
  return {
    topics: tables.topics,
    groups: tables.groups,
    offsets: tables.offsets,
    delayOffsets: tables.delayOffsets,
    locks: tables.locks,
    access: tables.access,
    forbidden: tables.forbidden,
    modes: tables.requestModes,
    checkpoints: tables.checkpoints,
    tablesState: () => ({ appliedIndex: tables.standsAt, digest: tables.digest() }),
    hold: clients.hold,
    subscriptionWaits: clients.subscriptionWaits,
    resets: clients.resets,
    goneTopics: clients.goneTopics,
    commits: clients.commits,
    pullOffsets: clients.pullOffsets,
    cutQueues: clients.cutQueues,
    sessions: clients.sessions,
    delayLevels: timed.levels,
    waiting: timed.waiting,
    transactions: timed.transactions,
    timers: timed.timers,
    pops: pop.pops,
    popHold: pop.popHold,
    proposer: pop.proposer,
    acks: pop.acks,
  } satisfies Partial<ProcessorDeps>
}

const processors = [
  accessAdmin,
  assignment,
  cleaning,
  clientRequest,
  connections,
  consumerOffset,
  endTransaction,
  groupAdmin,
  heartbeat,
  membersAdmin,
  popAck,
  popMessage,
  pullMessage,
  queryMessage,
  queueInspection,
  queueLock,
  queueOffset,
  raftAdmin,
  replyMessage,
  resetOffset,
  recallMessage,
  runtimeInfo,
  sendBack,
  sendMany,
  sendMessage,
  topicAdmin,
] as const

/** One route per request code, each with its place in `routing-policy.ts`. */
export function brokerRoutes(deps: ProcessorDeps): Route<unknown>[] {
  const routes = processors.flatMap((processor) => processor(deps)).map((row) => tellingChanges(row, deps.log))
  const codes = new Set<number>()
  for (const { code } of routes) {
    assert(!codes.has(code), 'two routes for request code %', code)
    assert(whereHandled(code) !== undefined, 'request code % has no place in routing-policy.ts', code)
    codes.add(code)
  }
  return routes
}
