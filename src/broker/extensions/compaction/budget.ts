/**
 * Bounds the disk space of compacted topics, which retention never frees. The leader charges each topic's messages to
 * an owner, including those that are not compacted yet, and rejects sends beyond the owner's share. It measures in the
 * background, and adds the sends that it admits in between.
 */
import { workMeter } from '../../../lib/pacing.ts'
import { draftLength, type MessagesDraft, plainBatchOf } from '../../../message/batch-draft.ts'
import { decodeBatch } from '../../../message/batch.ts'
import { isDeletionMarker } from '../../../message/compaction-keys.ts'
import { sumOf } from '../../foundation/common/budgets.ts'
import type { Budget } from '../../foundation/limits/ledger.ts'
import { arrivalMs, ownerOfTopic } from '../../foundation/limits/topic-charges.ts'
import { isCompacted, type TopicConfig } from '../../foundation/metadata/topics.ts'
import type { Queue } from '../../foundation/replication/queue-copier.ts'
import { bytesFrom } from './queue-bytes.ts'
import type { CompactionBase } from './table.ts'

interface Send {
  readonly topic: TopicConfig | undefined
  readonly draft: MessagesDraft
  readonly timerMs: number
}

interface Account {
  owner: string
  chargedBytes: number
  /** The size of each queue when it was last measured. */
  readonly queues: Map<number, number>
  /** The queues that have received messages since the last measurement. */
  readonly changed: Set<number>
  /** Admitted since the last measurement began. */
  admittedBytes: number
  /**
   * The bytes of the delayed and transactional messages that this leader has admitted, by the time at which they will
   * have reached the topic.
   */
  readonly pending: Map<number, number>
}

const DISK_FRACTION = 1 / 4
/** Deletion markers may exceed an owner's share by about this fraction, so that a full topic can be emptied. */
const MARKER_MARGIN = 1 / 8
/**
 * Every fifth measurement covers all queues, not only those that have grown, because compaction and limits shrink
 * queues.
 */
const FULL_MEASUREMENT_EVERY = 5

export class CompactionBudget {
  readonly #deps: CompactionBase
  readonly #accounts = new Map<string, Account>()
  /** Created with the first measurement, so that only groups with compacted topics report it. */
  #budget: Budget | undefined
  #diskBytes = 0
  #measurements = 0

  constructor(deps: CompactionBase) {
    this.#deps = deps
  }

  get maxBytes(): number {
    return this.#deps.options.maxCompactedBytes || Math.floor(DISK_FRACTION * this.#diskBytes)
  }

  /** Step 3 of the write path. Returns `BROKER_LIMIT_EXCEEDED`, or charges the sends. */
  admit(sends: readonly Send[]): Error | undefined {
    for (const { topic, draft, timerMs } of sends) {
      if (topic === undefined || !isCompacted(topic)) continue
      const account = this.#accountOf(topic.topicName)
      const bytes = draftLength(draft)
      const refusal = this.#fitsAsMarkers(account, draft) ? undefined : this.#budget?.refusal(account.owner, bytes)
      if (refusal !== undefined) return refusal
      if (draft.topic === topic.topicName) account.admittedBytes += bytes
      else this.#addPending(account, draft, timerMs)
      this.#charge(account, account.chargedBytes + bytes)
    }
    return undefined
  }

  /** Like `admit`, for messages of any topic that come from another broker group. Throws. */
  admitCopy(topic: string, bytes: number): void {
    if (!this.#deps.compactionTable.isCompacted(topic)) return
    const account = this.#accountOf(topic)
    this.#budget?.check(account.owner, bytes)
    account.admittedBytes += bytes
    this.#charge(account, account.chargedBytes + bytes)
  }

  /** Whether the topic's owner has used three quarters of its share. */
  isNearlyFull(topic: string): boolean {
    const owner = this.#accounts.get(topic)?.owner
    return owner !== undefined && this.#budget?.fits(owner, this.#budget.bytesOf(owner) / 3) === false
  }

  changed({ topic, queueId }: Queue): void {
    this.#accountOf(topic).changed.add(queueId)
  }

  /**
   * Updates all charges. Resolves with the queues that compaction could relieve now, because their owners have little
   * room.
   */
  async measure(): Promise<Queue[]> {
    const { store, state, ledger, clock } = this.#deps
    const isFull = this.#measurements++ % FULL_MEASUREMENT_EVERY === 0 || this.#budget === undefined
    if (isFull) this.#diskBytes = (await state.directory.space()).log.totalBytes
    this.#budget ??= ledger.budget({
      name: 'compactedMessages',
      size: { option: 'maxCompactedBytes', maxBytes: () => this.maxBytes },
      remedy: 'delete keys of its compacted topics, or purge or delete those topics',
    })
    const spend = workMeter(clock)
    const urgent: Queue[] = []
    for (const [topic, account] of this.#accounts) {
      const { queues, changed, pending, admittedBytes } = account
      const grown = [...changed]
      changed.clear()
      for (const queueId of isFull ? store.queueIds(topic) : grown) {
        queues.set(queueId, await bytesFrom(store, { topic, queueId }))
        await spend(5)
      }
      if (this.#accounts.get(topic) !== account) continue
      for (const untilMs of pending.keys()) if (untilMs < clock.nowMs()) pending.delete(untilMs)
      account.admittedBytes -= admittedBytes
      this.#charge(account, 0)
      account.owner = ownerOfTopic(this.#deps, topic)
      this.#charge(
        account,
        sumOf([...queues.values(), ...pending.values(), account.admittedBytes], (bytes) => bytes),
      )
      if (this.isNearlyFull(topic)) {
        for (const queueId of isFull ? queues.keys() : grown) urgent.push({ topic, queueId })
      }
    }
    return urgent
  }

  /** Drops the account of `topic`. Without a topic it drops all accounts, because only the leader keeps them. */
  forget(topic?: string): void {
    for (const name of topic === undefined ? [...this.#accounts.keys()] : [topic]) {
      const account = this.#accounts.get(name)
      if (account !== undefined) this.#charge(account, 0)
      this.#accounts.delete(name)
    }
  }

  #accountOf(topic: string): Account {
    return this.#accounts.getOrInsertComputed(topic, () => {
      const sizes = { chargedBytes: 0, admittedBytes: 0, queues: new Map(), pending: new Map() }
      return { owner: ownerOfTopic(this.#deps, topic), changed: new Set(this.#deps.store.queueIds(topic)), ...sizes }
    })
  }

  /** Sets the bytes that the account is charged for. An account with any bytes counts as one row of the budget. */
  #charge(account: Account, bytes: number): void {
    const { owner, chargedBytes } = account
    if (this.#budget === undefined) return
    this.#budget.charge(owner, bytes - chargedBytes, Math.sign(bytes) - Math.sign(chargedBytes))
    account.chargedBytes = bytes
  }

  #fitsAsMarkers({ owner }: Account, draft: MessagesDraft): boolean {
    const budget = this.#budget
    const bytes = draftLength(draft)
    if (budget === undefined || budget.fits(owner, bytes)) return false
    if (!budget.fits(owner, bytes - MARKER_MARGIN * budget.bytesOf(owner))) return false
    const messages = 'batch' in draft ? decodeBatch(plainBatchOf(draft)) : [draft]
    return messages.every(({ body, properties }) => isDeletionMarker(body.length, properties))
  }

  #addPending({ pending }: Account, draft: MessagesDraft, timerMs: number): void {
    const { clock, options } = this.#deps
    const untilMs = arrivalMs(draft, timerMs, options.messageDelayLevel, clock.nowMs())
    pending.set(untilMs, (pending.get(untilMs) ?? 0) + draftLength(draft))
  }
}
