/**
 * A node's replicated tables and the cascades between them. For example, the entry that deletes a topic also removes
 * its queues and offsets on every replica.
 */
import { createHash } from 'node:crypto'
import type { BudgetedRows } from '../broker/common/budgets.ts'
import { brokerError } from '../broker/common/errors.ts'
import type { Clock } from '../lib/clock.ts'
import { workMeter } from '../lib/pacing.ts'
import { createTopics, type TopicConfig, type Topics } from '../broker/metadata/topics.ts'
import { createSubscriptionGroups, type SubscriptionGroups } from '../broker/metadata/subscription-groups.ts'
import { ConsumerOffsets } from '../broker/metadata/consumer-offsets.ts'
import { AddedQueues } from '../broker/consume/added-queues.ts'
import { DelayOffsets } from '../broker/schedule/delay-offsets.ts'
import { SendsTable } from '../broker/deduplication/sends-table.ts'
import { DestinationsTable } from '../broker/jms/destinations-table.ts'
import { GroupMode } from '../broker/metadata/group-mode.ts'
import { Acls } from '../broker/metadata/acls.ts'
import { Users } from '../broker/metadata/users.ts'
import { Losses } from '../broker/metadata/losses.ts'
import { GroupForbidden } from '../broker/metadata/group-forbidden.ts'
import { PopCheckpoints } from '../broker/pop/checkpoints.ts'
import { MqttTable } from '../broker/mqtt/table.ts'
import { RequestModes } from '../broker/metadata/request-modes.ts'
import { ScriptFilters } from '../broker/metadata/script-filters.ts'
import { LogStartTable } from '../broker/metadata/log-start-table.ts'
import type { ReplicatedTable } from '../broker/common/ports.ts'
import type { EntryId } from '../raft/protocol/types.ts'
import { PendingHalfMessages } from '../broker/transaction/pending-half-messages.ts'
import type { QueueLocks } from '../broker/metadata/queue-locks.ts'
import type { TimerRemovals } from '../broker/schedule/timer-removals.ts'
import { canonicalRow } from '../broker/metadata/table-rows.ts'
import { Ledger, type LedgerDeps } from '../broker/limits/ledger.ts'
import { RowOwners, type RowOwnersDeps } from '../broker/limits/row-owners.ts'
import { QuotaTable } from '../broker/quotas/quota-table.ts'

export interface NodeTablesDeps {
  readonly options: LedgerDeps['options'] & RowOwnersDeps['options']
  /** Whether an ACL 1.0 account of this name is an administrator. */
  readonly isAdminAccount?: (name: string) => boolean
  readonly locks: QueueLocks
  readonly timers: TimerRemovals
  /** Called when an existing topic is deleted, before its rows in other tables are removed. */
  readonly beforeTopicDeleted: (topic: TopicConfig) => void
  /** Called after entry `index` has deleted the topic, to remove its queues. */
  readonly topicDeleted: (topic: string, index: number) => void
}

/** A digest of up to this many rows takes one turn, and therefore succeeds under load. */
const UNPACED_DIGEST_ROWS = 4_000
const DIGEST_ROW_UNITS = 10

/** A larger row takes as long to encode as several of this size. */
const TYPICAL_ROW_BYTES = 1_024

export class NodeTables {
  readonly topics: Topics
  readonly groups: SubscriptionGroups
  readonly offsets: ConsumerOffsets = new ConsumerOffsets({
    onReset: (queue) => {
      this.checkpoints.ordered.onOffsetReset(queue)
      this.destinations.backlogs.forgetQueue(queue)
    },
    isKnown: (topic, group) => this.topics.has(topic) && this.groups.has(group),
  })
  readonly delayOffsets = new DelayOffsets()
  readonly halfMessages = new PendingHalfMessages()
  readonly sends: SendsTable = new SendsTable((topic) => this.topics.has(topic), undefined, {
    chargeTo: (owner) => this.owners.chargeTo(owner),
    ownerOfTopic: (topic) => this.owners.ownerOf('topics', topic),
    isAboveAverage: (producerId, unit) => this.owners.isAboveAverage('producerSessions', producerId, unit),
  })
  readonly logStart = new LogStartTable()
  readonly mode = new GroupMode(() => this.losses.account(this.#applying.term))
  readonly losses = new Losses()
  readonly forbidden = new GroupForbidden()
  readonly mqtt = new MqttTable((owner) => this.owners.chargeTo(owner))
  readonly quotas = new QuotaTable()
  readonly requestModes = new RequestModes()
  readonly scriptFilters: ScriptFilters = new ScriptFilters((group) => this.groups.has(group))
  readonly access: { readonly users: Users; readonly acls: Acls } = {
    users: new Users((username) => this.access.acls.forget(username)),
    acls: new Acls((username) => this.access.users.has(username)),
  }
  readonly checkpoints = new PopCheckpoints({
    offsetOf: ({ topic, group, queueId }) => this.offsets.get(topic, group, queueId),
    commit: (queue, queueOffset) => this.offsets.move(queue, queueOffset),
    offsetGrowth: ({ topic, group, queueId }) => this.offsets.growth(topic, group, [queueId]),
  })
  readonly destinations: DestinationsTable
  readonly addedQueues: AddedQueues
  readonly locks: QueueLocks
  readonly timers: TimerRemovals
  /** The budgets of the tables, and of the node's registries in memory. */
  readonly ledger: Ledger
  readonly owners: RowOwners
  readonly isAdministrator: (owner: string) => boolean
  readonly byName: ReadonlyMap<string, ReplicatedTable>
  readonly #parts: readonly BudgetedRows[]
  #applying: EntryId = { index: 0, term: 0 }
  #lastAppliedIndex = 0

  constructor(deps: NodeTablesDeps) {
    this.isAdministrator = (owner) =>
      this.access.users.get(owner)?.userType === 'Super' || deps.isAdminAccount?.(owner) === true
    this.ledger = new Ledger({
      options: deps.options,
      isAdministrator: this.isAdministrator,
    })
    this.locks = deps.locks
    this.timers = deps.timers
    this.topics = createTopics({
      changed: (row, previous) => this.addedQueues.topicChanged(row, previous),
      cascadeGrowth: (row, previous) => this.addedQueues.growthOfTopic(row, previous),
      deleted: (topic, row, readers) => {
        if (row !== undefined) deps.beforeTopicDeleted(row)
        this.offsets.forgetTopic(topic, { readers, queues: row?.readQueueNums ?? 0 })
        this.addedQueues.forgetTopic(topic)
        deps.locks.forgetTopic(topic)
        this.sends.windows.forgetTopic(topic)
        this.checkpoints.forget('topic', topic)
        this.requestModes.forgetTopic(topic)
        this.destinations.forgetTopic(topic)
        deps.topicDeleted(topic, this.#applying.index)
      },
    })
    this.groups = createSubscriptionGroups({
      deleted: (group, withOffsets) => {
        if (withOffsets) {
          this.offsets.forgetGroup(group)
          // Unacknowledged messages lie before the offsets, so keep their checkpoints for redelivery if the offsets are
          // kept.
          this.checkpoints.forget('group', group)
        }
        deps.locks.forgetGroup(group)
        this.forbidden.forgetGroup(group)
        this.scriptFilters.forget(group)
        this.destinations.forgetGroup(group)
        this.requestModes.forgetGroup(group)
      },
    })
    this.destinations = new DestinationsTable(this)
    this.addedQueues = new AddedQueues(this)
    const all: readonly ReplicatedTable[] = [
      this.topics,
      this.groups,
      this.offsets,
      this.addedQueues,
      this.delayOffsets,
      this.halfMessages,
      this.sends,
      this.logStart,
      this.mode,
      this.losses,
      this.forbidden,
      this.requestModes,
      this.scriptFilters,
      this.quotas,
      this.checkpoints,
      this.mqtt,
      this.destinations,
      this.access.users,
      this.access.acls,
      deps.locks,
      deps.timers,
    ]
    this.owners = new RowOwners({ ledger: this.ledger, tables: all, options: deps.options })
    // The owners are loaded last.
    this.#parts = all.flatMap(({ budget }) => ('parts' in budget ? budget.parts : []))
    this.byName = new Map([...all, this.owners].map((table) => [table.name, table]))
  }

  /** The index of the last entry reflected in the tables. */
  get lastAppliedIndex(): number {
    return this.#lastAppliedIndex
  }

  /** How many rows that clients create have changed since the last snapshot. */
  get changedRows(): number {
    let count = this.owners.changedBytes / TYPICAL_ROW_BYTES
    for (const part of this.#parts) count += part.changedCount ?? 0
    return count
  }

  /** Called after the rows are loaded from a snapshot taken at entry `index`. */
  loaded(index: number): void {
    this.#lastAppliedIndex = index
  }

  /** Called before an entry is applied. An entry already covered by the snapshot changes no table. */
  begin(id: EntryId): void {
    this.#applying = id
    if (id.index > this.#lastAppliedIndex) this.#lastAppliedIndex = id.index
  }

  /** Equal on replicas that applied the same entries. Rejects with `BROKER_BUSY` if large tables change meanwhile. */
  async digest(clock: Clock): Promise<{ readonly appliedIndex: number; readonly digest: string }> {
    const appliedIndex = this.#lastAppliedIndex
    const hash = createHash('sha256')
    const spend = workMeter(clock)
    let count = 0
    for (const [name, table] of [...this.byName].sort(([a], [b]) => (a < b ? -1 : 1))) {
      hash.update(`${name}=`)
      for (const row of table.rows()) {
        hash.update(canonicalRow(row))
        if (++count > UNPACED_DIGEST_ROWS) await spend(DIGEST_ROW_UNITS)
        if (this.#lastAppliedIndex !== appliedIndex)
          throw brokerError('BROKER_BUSY', 'entries were applied during the digest; repeat it when the group is idle')
      }
    }
    return { appliedIndex, digest: hash.digest('hex') }
  }
}
