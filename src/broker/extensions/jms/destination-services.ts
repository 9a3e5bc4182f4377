/**
 * The leader's services for JMS destinations, and their periodic work: it closes expired leases, deletes the temporary
 * topics that they leave, and moves dead messages to their group's dead-letter topic.
 */
import { oncePerTurn } from '../../../lib/clock.ts'
import { hasExpired, JmsProperty } from '../../../message/jms-properties.ts'
import { decodeProperties, EditedProperties, PropertyName } from '../../../message/properties.ts'
import { decodeRecord, type RecordDraft } from '../../../message/record.ts'
import { deadLetterOf } from '../../messaging/delivery/dead-letters.ts'
import { isTemporaryTopic } from '../../../message/topic-name.ts'
import type { DeliveryServices } from '../../messaging/delivery/services.ts'
import type { QueuePosition } from './shapes.ts'
import { Claims, whileClaimed } from '../../foundation/replication/claims.ts'
import type { LeaseWatcherDeps } from '../../foundation/leases/lease-watcher.ts'
import { type Backlog, DEAD } from './backlogs.ts'
import { JmsDispatcher, type JmsDispatcherDeps } from './dispatcher.ts'
import { destinationCommands, type DestinationsTable } from './destinations-table.ts'
import { Leases } from './leases.ts'
import { dropExcessDependents } from '../../foundation/limits/dependents.ts'
import { BROKER_OWNER } from '../../foundation/limits/owner.ts'
import type { Placements } from '../protocol-state/placements.ts'
import type { Task } from '../../foundation/tasks/task.ts'
import type { InTerm } from '../../foundation/tasks/terms.ts'

export interface DestinationServicesDeps extends DeliveryServices, JmsDispatcherDeps, LeaseWatcherDeps {
  readonly placements: Placements
}

/** About a minute. */
const TICKS_PER_RESCAN = 240
const WARNINGS_PER_RESCAN = 10
const DELETIONS_PER_TICK = 256
const MESSAGES_PER_ENTRY = 256
const BYTES_PER_ENTRY = 1 << 20

export class DestinationServices {
  readonly table: DestinationsTable
  readonly leases: Leases
  readonly dispatcher: JmsDispatcher
  /** Transactions and dead letters that this leader has proposed. */
  readonly claims: Claims<string>
  readonly #deps: InTerm<DestinationServicesDeps>
  readonly #task: Task
  #ticks = 0

  constructor(deps: InTerm<DestinationServicesDeps>) {
    const { table, term, clock, leadership } = deps
    this.#deps = deps
    this.#task = deps.tasks.define({ name: 'jms-cleanup' })
    this.table = table
    this.leases = new Leases({
      ...deps,
      isReceiving: () => deps.placements.holdingOf('jms').state === 'receiving',
      checked: (expired) => this.#tick(expired),
    })
    this.dispatcher = new JmsDispatcher(deps)
    this.claims = new Claims(leadership)
    const changed = new Set<string>()
    const wakeSoon = oncePerTurn(clock, () => {
      const groups = [...changed]
      changed.clear()
      for (const group of groups) deps.polls.wake(table.subscriptions.get(group)?.topic ?? '', group)
    })
    table.onChange = (group) => {
      changed.add(group)
      wakeSoon()
    }
    // Only the leader of a group that serves JMS clients needs a timer.
    table.onUse = () => {
      if (term.isCurrent && !table.isEmpty) this.leases.start()
    }
    table.onUse()
  }

  async deleteTemporary(topic: string): Promise<void> {
    await dropExcessDependents(this.#deps, ['topic', topic], BROKER_OWNER)
    await this.#deps.proposals.command(this.#deps.topics.commands.delete(topic, []))
  }

  #tick(expired: readonly string[]): void {
    for (const id of expired) void this.#task.attempt(() => this.leases.closeLease(id), `lease ${id}`)
    if (++this.#ticks % TICKS_PER_RESCAN === 0) this.#rescanFull()
    void this.#task.attempt(() => this.#clean())
  }

  /** Reports the full queues. A rescan makes room if messages that were passed over have expired or been deleted. */
  #rescanFull(): void {
    const { backlogs } = this.table
    const full = backlogs.full()
    for (const { topic, group, queueId, unacknowledged, available } of full.slice(0, WARNINGS_PER_RESCAN)) {
      this.#deps.log.warn(
        { topic, group, queueId, held: unacknowledged.size - available.size, available: available.size },
        'a JMS queue is full and delivers no new messages; acknowledge the held messages, and consume or purge the available ones',
      )
    }
    for (const group of new Set(full.filter(({ available }) => available.size > 0).map((backlog) => backlog.group))) {
      backlogs.rescan(group)
    }
  }

  async #clean(): Promise<void> {
    const { temporariesByLease, backlogs } = this.table
    const orphans = temporariesByLease.get('').slice(0, DELETIONS_PER_TICK)
    const withDead = [...backlogs.withDead]
    await Promise.all(
      orphans.map((topic) => this.deleteTemporary(topic).catch((error: unknown) => this.#task.skipped(topic, error))),
    )
    for (const backlog of withDead) {
      await this.#deadLetter(backlog).catch((error: unknown) => this.#task.skipped(backlog.topic, error))
    }
  }

  async #deadLetter({ topic, group, queueId, pending }: Backlog): Promise<void> {
    const { proposals, stats } = this.#deps
    const keyOf = (queueOffset: number): string => `${topic}@${group}@${queueId}@${queueOffset}`
    const isDue = (position: QueuePosition): boolean =>
      this.table.backlogs.pending(group, position)?.holder === DEAD && !this.claims.has(keyOf(position.queueOffset))
    const positions: QueuePosition[] = []
    const drafts: RecordDraft[] = []
    let bytes = 0
    for (const [queueOffset, { holder, failures }] of pending) {
      const position = { topic, queueId, queueOffset }
      if (holder !== DEAD || !isDue(position)) continue
      const draft = await this.#deadLetterDraft(group, position, failures)
      if (draft !== undefined) drafts.push(draft)
      bytes += draft?.body.length ?? 0
      if (positions.push(position) >= MESSAGES_PER_ENTRY || bytes >= BYTES_PER_ENTRY) break
    }
    if (positions.length === 0 || !positions.every(isDue)) return
    await whileClaimed(
      this.claims,
      positions.map(({ queueOffset }) => keyOf(queueOffset)),
      () => proposals.commandWithRecords(destinationCommands.deadLetter({ group, positions }), drafts),
    )
    stats.delivered(drafts)
  }

  /** Undefined if the message is discarded: it has expired, or its subscription would not outlive the client. */
  async #deadLetterDraft(group: string, position: QueuePosition, failures: number): Promise<RecordDraft | undefined> {
    const subscription = this.table.subscriptions.get(group)
    if (subscription === undefined || subscription.kind === 'volatile' || isTemporaryTopic(subscription.topic)) {
      return undefined
    }
    const record = await this.#deps.corruptMessages.recordAt(position)
    if (record === undefined) return undefined
    const message = decodeRecord(record, 0)
    if (hasExpired(record, decodeProperties(message.properties), this.#deps.clock)) return undefined
    const properties = EditedProperties.of(message.properties)
      .without(JmsProperty.domain)
      .withIfFits(PropertyName.RETRY_TOPIC, subscription.topic)
      .toBuffer()
    const owner = this.#deps.owners.ownerOf('jmsSubscriptions', group)
    return deadLetterOf(this.#deps.autoCreate, { ...message, properties }, { group, owner, reconsumeTimes: failures })
  }
}
