/** Maps the tables and services of a node to the dependency names of the broker's handlers. */
import type { NodeTables } from './node-tables.ts'
import type { ClientServices } from '../broker/consume/client-services.ts'
import type { ScheduleServices } from '../broker/schedule/schedule-services.ts'
import type { PopServices } from '../broker/pop/pop-services.ts'
import type { LocalBrokerDeps } from '../broker/local-broker.ts'

export interface HandlerServices {
  readonly tables: NodeTables
  readonly clients: ClientServices
  readonly schedule: Pick<ScheduleServices, 'levels' | 'transactions' | 'timers'>
  readonly pop: PopServices
}

export function handlerDeps({ tables, clients, schedule, pop }: HandlerServices) {
  return {
    topics: tables.topics,
    groups: tables.groups,
    offsets: tables.offsets,
    delayOffsets: tables.delayOffsets,
    halfMessages: tables.halfMessages,
    locks: tables.locks,
    owners: tables.owners,
    ledger: tables.ledger,
    mqttTable: tables.mqtt,
    access: tables.access,
    forbidden: tables.forbidden,
    modes: tables.requestModes,
    scriptFilters: tables.scriptFilters,
    quotas: tables.quotas,
    checkpoints: tables.checkpoints,
    hold: clients.hold,
    subscriptionWaits: clients.subscriptionWaits,
    resets: clients.resets,
    missingTopics: clients.missingTopics,
    commits: clients.commits,
    pullOffsets: clients.pullOffsets,
    truncatedQueues: clients.truncatedQueues,
    sessions: clients.sessions,
    delayLevels: schedule.levels,
    transactions: schedule.transactions,
    timers: schedule.timers,
    pops: pop.pops,
    popHold: pop.popHold,
    proposer: pop.proposer,
    acks: pop.acks,
    destinations: pop.destinations,
  } satisfies Partial<LocalBrokerDeps>
}
