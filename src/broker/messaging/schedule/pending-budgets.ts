/**
 * Bounds the scheduled messages and the half messages of open transactions. Retention cannot free their disk space, and
 * every pass of transaction checks reads all open half messages. The leader charges each message to the owner of its
 * topic when it admits it, and rejects the sends beyond that owner's share.
 *
 * Nothing is released when a message stops being pending. Instead the leader measures all pending messages again: after
 * its election, then periodically, and more often while an owner is near its limit.
 */
import { draftLength, type MessagesDraft } from '../../../message/batch-draft.ts'
import { hasProperty, nameSet, PropertyName } from '../../../message/properties.ts'
import { isPendingTopic, realDestination } from '../../../message/real-destination.ts'
import type { RecordDraft } from '../../../message/record.ts'
import { SystemTopic } from '../../../message/topic-name.ts'
import type { Lifecycle } from '../../foundation/api/feature.ts'
import type { Budget } from '../../foundation/limits/ledger.ts'
import { ownerOfTopic } from '../../foundation/limits/topic-charges.ts'
import type { PeriodicTask } from '../../foundation/tasks/tasks.ts'
import type { Term } from '../../foundation/tasks/term.ts'
import { pendingMessages, type PendingRecordsDeps } from './pending-records.ts'

type Kind = 'scheduledMessages' | 'openTransactions'

/** The pending messages of one kind and topic. The owner is kept, because below level 6 they outlive their topic. */
interface Charge {
  readonly kind: Kind
  readonly owner: string
  bytes: number
  rows: number
}

/** By kind and topic. */
type Charges = Map<string, Charge>

/** Added to the size of each message, for its index entries and the work of delivering or checking it. */
const MESSAGE_BYTES = 1_024
const DISK_FRACTION = 1 / 4
const DEFAULT_BYTES_MIN = 256 * 1024 * 1024
const TRANSACTION_FRACTION = 1 / 16
const PERIOD_MS = 1_000
/** The pause after a measurement: at least `ms`, and at least `factor` times the duration of the measurement. */
const PAUSES = { idle: { ms: 60_000, factor: 100 }, nearLimit: { ms: 0, factor: 10 } }
const DELAYS = nameSet([
  PropertyName.DELAY,
  PropertyName.TIMER_DELAY_SEC,
  PropertyName.TIMER_DELAY_MS,
  PropertyName.TIMER_DELIVER_MS,
])

const isPending = ({ draft: { topic } }: { readonly draft: MessagesDraft }): boolean => isPendingTopic(topic)

/** A delayed half message counts as scheduled already, because its commit cannot be refused. */
function kindsOf({ topic, properties }: RecordDraft): readonly Kind[] {
  if (topic === SystemTopic.timer || topic === SystemTopic.schedule) return ['scheduledMessages']
  if (topic !== SystemTopic.transactionHalf) return []
  return hasProperty(properties, 0, properties.length, DELAYS)
    ? ['openTransactions', 'scheduledMessages']
    : ['openTransactions']
}

export class PendingBudgets implements Lifecycle {
  readonly #deps: PendingRecordsDeps
  readonly #task: PeriodicTask
  /** Created on first use, so that only groups with such messages report them. */
  #budgets: Readonly<Record<Kind, Budget>> | undefined
  #charges: Charges = new Map()
  /** What was admitted since the running measurement began. */
  #admitted: Charges | undefined
  /** The admitted writes that the store does not have yet, and that a measurement would therefore miss. */
  readonly #inFlight = new Set<Charges>()
  #measured: { readonly term: Term; readonly endMs: number; readonly tookMs: number } | undefined
  #isNearLimit = false
  #diskBytes = 0

  constructor(deps: PendingRecordsDeps) {
    this.#deps = deps
    const spec = { name: 'pending-message-budgets', periodMs: PERIOD_MS, isLeaderOnly: true, startsStopped: true }
    this.#task = deps.tasks.every({ ...spec, isDue: () => this.#isDue() }, () => this.#measure())
  }

  /**
   * Returns `BROKER_LIMIT_EXCEEDED`, or charges the sends and returns a function to call once they are applied or have
   * failed.
   */
  admit(sends: readonly { readonly draft: MessagesDraft }[]): Error | (() => void) | undefined {
    if (!sends.some(isPending)) return undefined
    const budgets = (this.#budgets ??= this.#createBudgets())
    const added: Charges = new Map()
    for (const { draft } of sends) if (!('batch' in draft)) this.#count(added, draft, draftLength(draft))
    for (const { kind, owner, bytes } of added.values()) {
      this.#isNearLimit ||= !budgets[kind].fits(owner, budgets[kind].bytesOf(owner) + bytes)
      const refusal = budgets[kind].refusal(owner, bytes)
      if (refusal !== undefined) return refusal
    }
    this.#charge(added)
    if (this.#admitted !== undefined) merge(this.#admitted, added)
    this.#inFlight.add(added)
    return () => void this.#inFlight.delete(added)
  }

  roleChanged(): void {
    if (this.#deps.leadership.isReady) return
    this.#inFlight.clear()
    this.#releaseAll()
  }

  #createBudgets(): Record<Kind, Budget> {
    const { ledger, options } = this.#deps
    const maxBytes = (): number =>
      options.maxPendingMessageBytes || Math.max(DEFAULT_BYTES_MIN, DISK_FRACTION * this.#diskBytes)
    const budget = (name: Kind, fraction: number, remedy: string): Budget =>
      ledger.budget({
        name,
        size: { option: 'maxPendingMessageBytes', maxBytes: () => Math.floor(fraction * maxBytes()) },
        remedy,
      })
    this.#task.start()
    return {
      scheduledMessages: budget('scheduledMessages', 1, 'wait for scheduled messages to be delivered, or recall some'),
      openTransactions: budget('openTransactions', TRANSACTION_FRACTION, 'commit or roll back transactions'),
    }
  }

  #isDue(): boolean {
    if (this.#measured?.term.isCurrent !== true) return true
    const { clock } = this.#deps
    const { endMs, tookMs } = this.#measured
    const { ms, factor } = PAUSES[this.#isNearLimit ? 'nearLimit' : 'idle']
    return (this.#isNearLimit || this.#charges.size > 0) && clock.monotonicMs() >= endMs + Math.max(ms, factor * tookMs)
  }

  async #measure(): Promise<void> {
    const { store, state, terms, clock } = this.#deps
    const term = terms.require()
    const startMs = clock.monotonicMs()
    const found: Charges = new Map()
    const { endOffset } = store
    for (const charges of this.#inFlight) merge(found, charges)
    this.#admitted = found
    this.#isNearLimit = false
    try {
      this.#diskBytes = (await state.directory.space()).log.totalBytes
      for await (const message of pendingMessages(this.#deps, endOffset)) {
        term.check()
        this.#count(found, message, message.size)
      }
    } finally {
      this.#admitted = undefined
    }
    term.check()
    this.#releaseAll()
    this.#charge(found)
    this.#measured = { term, endMs: clock.monotonicMs(), tookMs: clock.monotonicMs() - startMs }
  }

  #count(charges: Charges, message: RecordDraft, bytes: number): void {
    const topic = realDestination(message)?.topic ?? ''
    for (const kind of kindsOf(message)) {
      const key = `${kind} ${topic}`
      const known = this.#charges.get(key)?.owner
      const owner = known ?? (this.#deps.topics.has(topic) ? ownerOfTopic(this.#deps, topic) : undefined)
      // The messages of a topic that was deleted under another leader have no owner, and must not take the room of all
      // others.
      if (owner !== undefined) add(charges, key, { kind, owner, bytes: MESSAGE_BYTES + bytes, rows: 1 })
    }
  }

  #charge(charges: Charges): void {
    for (const { kind, owner, bytes, rows } of charges.values()) this.#budgets?.[kind].charge(owner, bytes, rows)
    merge(this.#charges, charges)
  }

  #releaseAll(): void {
    for (const { kind, owner, bytes, rows } of this.#charges.values()) this.#budgets?.[kind].release(owner, bytes, rows)
    this.#charges = new Map()
    this.#measured = undefined
  }
}

function add(charges: Charges, key: string, { kind, owner, bytes, rows }: Charge): void {
  const charge = charges.get(key)
  if (charge === undefined) return void charges.set(key, { kind, owner, bytes, rows })
  charge.bytes += bytes
  charge.rows += rows
}

function merge(charges: Charges, others: Charges): void {
  for (const [key, charge] of others) add(charges, key, charge)
}
