/** Reports the usage of the budgets, and lists and deletes the rows of any replicated table that clients can grow. */
import type { Clock } from '../../lib/clock.ts'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import { forEachPaced, pace, UNITS_PER_TURN } from '../../lib/pacing.ts'
import { QUOTA_TYPES } from '../../lib/quota.ts'
import { callAsync, type BrokerApi, type Handlers } from '../api/broker-api.ts'
import type { RequestContext } from '../api/context.ts'
import { type TableBudgetName, tableBudgets } from '../common/budgets.ts'
import { brokerError } from '../common/errors.ts'
import type { Proposals } from '../common/ports.ts'
import { addedQueueCommands } from '../consume/added-queues.ts'
import type { OffsetCommits } from '../consume/offset-commits.ts'
import { sendsCommands } from '../deduplication/sends-table.ts'
import type { DestinationServices } from '../jms/destination-services.ts'
import type { Ledger } from '../limits/ledger.ts'
import type { OwnedRow, RowOwners } from '../limits/row-owners.ts'
import { aclCommands } from '../metadata/acls.ts'
import { type ConsumerOffsets, offsetCommands } from '../metadata/consumer-offsets.ts'
import { forbiddenCommands } from '../metadata/group-forbidden.ts'
import type { QueueLocks } from '../metadata/queue-locks.ts'
import { requestModeCommands } from '../metadata/request-modes.ts'
import { scriptFilterCommands } from '../metadata/script-filters.ts'
import type { MqttServices } from '../mqtt/mqtt-services.ts'
import type { PopProposer } from '../pop/checkpoint-proposer.ts'
import { type PopCheckpoints, popChanges } from '../pop/checkpoints.ts'
import { orderChanges } from '../pop/ordered-pops.ts'
import type { Leadership } from '../replication/leadership.ts'

export interface UsageAdminDeps {
  readonly ledger: Pick<Ledger, 'usage'>
  readonly owners: Pick<RowOwners, 'rowsOf' | 'has'>
  readonly offsets: Pick<ConsumerOffsets, 'get'>
  readonly commits: Pick<OffsetCommits, 'forget'>
  readonly locks: Pick<QueueLocks, 'revoke'>
  readonly checkpoints: Pick<PopCheckpoints, 'get'>
  readonly proposer: PopProposer
  readonly destinations: DestinationServices
  readonly mqtt: Pick<MqttServices, 'endSession' | 'endShare' | 'deleteRetained'>
  readonly proposals: Pick<Proposals, 'command'>
  readonly leadership: Pick<Leadership, 'readBarrier'>
  readonly clock: Clock
}

const PAGE_ROWS = 1_000
/** In characters. A key of a retained message can have 65,535. */
const PAGE_LENGTH = 1 << 20
/** A deletion may cascade, so few of them start in one turn. */
const DELETIONS_PER_TURN = 25

type Deletion = (key: string, context: RequestContext) => Promise<unknown>

/** `broker` authorizes and audits the deletions that have an operation of their own. */
export function usageAdminHandlers(deps: UsageAdminDeps, broker: BrokerApi) {
  const { ledger, owners, proposals, proposer, destinations, mqtt, leadership, clock } = deps
  const deleteGroup: Deletion = (group, context) =>
    callAsync(broker, 'deleteGroup', context, { group, withOffsets: true })
  const endSession: Deletion = (key) => mqtt.endSession(key)

  /** A budget cannot be added without a way to free it. */
  const deletions: Readonly<Record<TableBudgetName, Deletion>> = {
    topics: (topic, context) => callAsync(broker, 'deleteTopic', context, { topic }),
    addedQueues: (topic) => proposals.command(addedQueueCommands.complete(topic)),
    groups: deleteGroup,
    offsets(key) {
      const [topic, group] = partsOf(key)
      deps.commits.forget((name, ofGroup) => name === topic && ofGroup === group)
      return proposals.command(offsetCommands.remove(topic, group))
    },
    queueLocks: (key) => deps.locks.revoke(key),
    popCheckpoints: (key) => proposer.propose(popChanges.ack(key, [...(deps.checkpoints.get(key)?.pending ?? [])])),
    orderedPops: (key) => proposer.propose(orderChanges.drop(key)),
    requestModes: (key) => proposals.command(requestModeCommands.delete(key)),
    forbiddenTopics(key) {
      const [group, topic] = partsOf(key)
      return proposals.command(forbiddenCommands.set(group, topic, false))
    },
    scriptFilters: (group) => proposals.command(scriptFilterCommands.delete(group)),
    users: (username, context) => callAsync(broker, 'deleteUser', context, { username }),
    acls: (username) => proposals.command(aclCommands.delete(username, 'Custom', undefined)),
    async quotas(key, context) {
      const type = QUOTA_TYPES.find((one) => key.startsWith(`${one}:`))
      if (type !== undefined)
        await callAsync(broker, 'deleteQuota', context, { type, name: key.slice(type.length + 1) })
    },
    jmsLeases: (id) => destinations.leases.closeLease(id),
    jmsConsumers: (id) => destinations.leases.closeConsumer(id),
    jmsSubscriptions: deleteGroup,
    jmsTemporaries: (topic) => destinations.deleteTemporary(topic),
    jmsBacklogs(key) {
      // The committed offset is the first unacknowledged message, so a reset to it loses nothing.
      const [topic, group, queueId] = partsOf(key)
      const offsets = new Map([[queueId, deps.offsets.get(topic, group, queueId) ?? 0]])
      return proposals.command(offsetCommands.reset([{ topic, group, offsets }]))
    },
    mqttSessions: endSession,
    mqttDeliveries: endSession,
    mqttShares: (key) => mqtt.endShare(key),
    mqttRetained: (topic) => mqtt.deleteRetained(topic),
    producerSessions: (producerId) => proposals.command(sendsCommands.forgetProducer(producerId)),
    deduplicationKeys: (key) => proposals.command(sendsCommands.forgetKeys(key)),
  }

  return {
    getUsage: ({ maxOwners }) => ledger.usage(maxOwners),

    async listRows({ budget, owner, after }) {
      const name = budgetNamed(budget)
      await leadership.readBarrier()
      const found: OwnedRow[] = []
      /** No later key can be on the page. */
      let last: string | undefined
      const trim = (): void => {
        found.sort((a, b) => (a.key < b.key ? -1 : 1))
        if (found.splice(PAGE_ROWS).length > 0) last = found.at(-1)?.key
      }
      const visit = (row: OwnedRow): void => {
        if (row.owner !== (owner ?? row.owner) || (after !== undefined && row.key <= after)) return
        if ((last === undefined || row.key < last) && found.push(row) >= 2 * PAGE_ROWS) trim()
      }
      await forEachPaced(clock, owners.rowsOf(name), visit, 0.25)
      trim()
      let length = 0
      // A row that is replaced during the scan is visited twice.
      const unique = found.filter(({ key }, at) => key !== found[at + 1]?.key)
      const rows = unique.filter(({ key }) => (length += key.length) <= PAGE_LENGTH)
      return { rows, hasMore: last !== undefined || rows.length < unique.length }
    },

    async deleteRows({ budget, keys }, context) {
      const name = budgetNamed(budget)
      await leadership.readBarrier()
      const failures: { key: string; reason: string }[] = []
      let deleted = 0
      const attempt = (key: string): Promise<unknown> =>
        deletions[name](key, context).then(
          () => deleted++,
          (error: unknown) => {
            if (errorCode(error) === 'RMQ_ASSERTION') throw error
            failures.push({ key, reason: errorMessage(error) })
          },
        )
      const attempts: Promise<unknown>[] = []
      for (const key of new Set(keys)) {
        await pace(clock, UNITS_PER_TURN / DELETIONS_PER_TURN)
        // The deletions rely on the form of an existing key.
        if (owners.has(name, key)) attempts.push(attempt(key))
      }
      await Promise.all(attempts)
      return { deleted, failures }
    },
  } satisfies Partial<Handlers>
}

const isBudgetName = (name: string): name is TableBudgetName => Object.hasOwn(tableBudgets, name)

function budgetNamed(name: string): TableBudgetName {
  if (isBudgetName(name)) return name
  const names = Object.keys(tableBudgets).join(', ')
  throw brokerError('BROKER_INVALID_PARAMETER', `${JSON.stringify(name)} is not a table; the tables are ${names}`)
}

function partsOf(key: string): [string, string, number] {
  const [first = '', second = '', queueId] = key.split('@')
  return [first, second, Number(queueId)]
}
