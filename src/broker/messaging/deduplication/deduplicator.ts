/**
 * Decides on the leader which messages of a request are new. A ready leader has applied every entry of earlier terms,
 * so an earlier copy is either in the `SendsTable` or among this leader's own unresolved proposals. In the second case
 * the request waits for that proposal and is then planned again.
 */
import { present } from '../../../lib/assert.ts'
import { batchDraft, draftMessages, type MessagesDraft, plainBatchOf } from '../../../message/batch-draft.ts'
import { nextInBatch } from '../../../message/batch.ts'
import type { SendId } from '../../../message/send-id.ts'
import { SystemTopic } from '../../../message/topic-name.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { SendReceipt, Stored } from '../../foundation/common/ports.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { Claims, whileClaimed } from '../../foundation/replication/claims.ts'
import { type MessageKey, recallDigest } from './message-key.ts'
import type { StoredSend } from './producer-sessions.ts'
import { NO_RECORD, type Receipt, type ReceiptKey, type ReceiptRun, type SendsTable } from './sends-table.ts'
import { IN_OTHER_LOG, type WindowEntry } from './topic-windows.ts'

export interface OpenTransactions {
  /** Whether the half message at this position has been neither committed nor rolled back. */
  isPending(queueOffset: number): boolean
}

export interface DeduplicatorDeps extends Foundation {
  readonly table: SendsTable
  readonly halfMessages: OpenTransactions
}

/** One message or one batch. */
export interface CandidateSend extends Pick<StoredSend, 'queueId' | 'timerMs'> {
  readonly draft: MessagesDraft
  /** The topic that it was sent to. The draft of a delayed or transactional message names a system topic. */
  readonly topic?: { readonly topicName: string } | undefined
  /** Its position among the sends of the request. Its sequence is that of the request's send id plus this number. */
  readonly part: number
  /** Present if its topic has a deduplication window. */
  readonly window: SendWindow | undefined
}

export interface SendWindow {
  readonly topic: string
  readonly windowMs: number
  /** One per message. */
  readonly keys: readonly (MessageKey | undefined)[]
}

export interface SendOutcome extends StoredSend {
  /** Nothing was stored, and the other fields describe the original. */
  readonly isDuplicate: boolean
  /** The id of the original, if it may differ from that of the duplicate. */
  readonly uniqueKey: string | undefined
  /** One per message, if any of them is a duplicate by the topic's window. */
  readonly messages?: readonly Pick<SendOutcome, 'queueOffset' | 'uniqueKey'>[]
}

/**
 * The send ids and deduplication keys of a proposal that is still in flight. A request with one of them waits until the
 * proposal is applied or can no longer commit in this term.
 */
export class Claim {
  waiters: Set<() => void> | undefined = undefined
  readonly runs: readonly ReceiptRun[]
  readonly keys: readonly ReceiptKey[]

  constructor(runs: readonly ReceiptRun[], keys: readonly ReceiptKey[]) {
    this.runs = runs
    this.keys = keys
  }
}

/** For one send: its original result, or how to compute its result from those of the new records. */
type Source = SendOutcome | NewSend

interface NewSend extends Pick<StoredSend, 'queueId' | 'timerMs'> {
  /** The number of messages if all are new. Otherwise, the original of each message that has one. */
  readonly messages: number | readonly (Original | undefined)[]
}

/** A message in the window, or an earlier message of the same request. */
type Original = { readonly entry: WindowEntry } | { readonly key: ReceiptKey }

export interface SendPlan {
  /** The records to propose, if any. */
  readonly drafts: readonly MessagesDraft[]
  /** Must be proposed with the drafts, in the same turn. */
  readonly receipt: SendReceipt | undefined
  /** Whether a retry with the same send id will be recognized. */
  readonly isIdempotent: boolean
  /** Whether it depends on a topic's window, which a recall or a deletion can change. */
  readonly usesWindow: boolean
  /** The outcome of each send, given the results of the drafts. Does not retain the drafts. */
  readonly outcomes: (stored: readonly Stored[]) => SendOutcome[]
}

export interface Planner {
  /** The number of records so far. */
  readonly records: () => number
  /**
   * Returns a claim, and adds nothing, if the send must wait for it. Throws `BROKER_OUTCOME_UNKNOWN` if a send id is
   * too old.
   */
  readonly add: (send: CandidateSend) => Claim | undefined
  readonly finish: () => SendPlan
}

interface RecalledMessage {
  readonly topic: string
  readonly dueMs: number
  readonly uniqueKey: string
}

interface ProducerClaims {
  /** One more than the highest claimed sequence. */
  end: number
  readonly claims: Set<Claim>
}

/** Where delayed and transactional messages wait. */
const WAITING_TOPICS: ReadonlySet<string> = new Set([
  SystemTopic.timer,
  SystemTopic.schedule,
  SystemTopic.transactionHalf,
])

/** Estimated sizes in the log, without strings of variable length. */
const RUN_BYTES = 48
const SEND_BYTES = 3
const KEY_BYTES = 48

export class Deduplicator {
  readonly #deps: DeduplicatorDeps
  readonly #byProducer = new Map<string, ProducerClaims>()
  readonly #byKey = new Map<string, Claim>()
  /** The queue offsets of the half messages whose transactions are being ended (`whileEnding`). */
  readonly #ending: Claims<string>

  constructor(deps: DeduplicatorDeps) {
    this.#deps = deps
    this.#ending = new Claims(deps.leadership)
  }

  /** Plans one log entry. The planner must be finished in the same turn, or dropped. */
  begin(id: SendId | undefined, owner?: string): Planner {
    const builder = new PlanBuilder(id)
    return {
      records: () => builder.records,
      add: (send) => this.#add(builder, send, owner),
      finish: () => this.#finish(builder, owner),
    }
  }

  /**
   * The receipt for the entry that recalls a timer message. It invalidates the message's deduplication key, so that the
   * message can be sent again. Undefined if the topic has no window. Must be proposed in the same turn. With
   * `windowMs`, the recall also applies to a key that has yet to arrive from another group.
   */
  recallReceipt({ topic, dueMs, uniqueKey }: RecalledMessage, windowMs = 0): SendReceipt | undefined {
    if (windowMs === 0 && !this.#deps.table.windows.has(topic)) return undefined
    const keys: ReceiptKey[] = [[NO_RECORD, topic, windowMs, recallDigest(dueMs, uniqueKey), 0, 0, '']]
    return this.#claim({ runs: [], keys, destinations: [], bytes: KEY_BYTES + topic.length })
  }

  /**
   * Runs the request that ends the transaction of this half message. Producers do not wait for its response, so the
   * same message may arrive again meanwhile, and must not be matched with a half message that is about to be rolled
   * back. With `owner`, this applies only to the sends of that owner.
   */
  whileEnding<T>(queueOffset: number, end: () => Promise<T>, owner = ''): Promise<T> {
    return whileClaimed(this.#ending, [`${queueOffset} ${owner}`], end)
  }

  #add(builder: PlanBuilder, send: CandidateSend, owner = ''): Claim | undefined {
    const { id } = builder
    const original = id && this.#findSend(id.producerId, id.sequence + send.part)
    if (original instanceof Claim) return original
    if (original !== undefined) builder.sources.push({ isDuplicate: true, uniqueKey: undefined, ...original })
    else if (send.window === undefined) builder.addNew(send)
    else {
      const matches = this.#findMessages(send.draft, send.window, owner)
      if (matches instanceof Claim) return matches
      builder.addChecked(send, send.window, matches)
    }
    return undefined
  }

  #finish(builder: PlanBuilder, owner: string | undefined): SendPlan {
    return {
      drafts: builder.drafts,
      receipt: this.#claim(builder, owner),
      isIdempotent: builder.id !== undefined,
      usesWindow: builder.usesWindow,
      outcomes: outcomesOf.bind(undefined, builder.sources),
    }
  }

  #findSend(producerId: string, sequence: number): StoredSend | Claim | undefined {
    const stored = this.#deps.table.sessions.find(producerId, sequence)
    if (stored === 'forgotten') {
      throw brokerError(
        'BROKER_OUTCOME_UNKNOWN',
        `the result of send ${producerId}:${sequence} is no longer known; sending the message again may duplicate it`,
      )
    }
    if (stored !== undefined) return stored
    const pending = this.#byProducer.get(producerId)
    if (pending === undefined || sequence >= pending.end) return undefined
    for (const claim of pending.claims) {
      if (claim.runs.some((run) => sequence >= run[2] && sequence < endOf(run))) return claim
    }
    return undefined
  }

  #findMessages(
    draft: MessagesDraft,
    { topic, windowMs, keys }: SendWindow,
    owner: string,
  ): (WindowEntry | undefined)[] | Claim {
    const { table, halfMessages, clock } = this.#deps
    const nowMs = clock.nowMs()
    const matches: (WindowEntry | undefined)[] = []
    for (const key of keys) {
      const claim = key && this.#byKey.get(topic + key.digest)
      if (claim !== undefined) return claim
      const entry = key && table.windows.find(topic, key.digest)
      let isCurrent = entry !== undefined && nowMs - entry[1] < windowMs
      if (entry !== undefined && isCurrent) {
        const [, , offset, queueOffset, , timerMs, uniqueKey] = entry
        // A half message is a duplicate only while the original's transaction is open. After that has ended, perhaps by
        // a rollback, the same message starts a new transaction.
        if (draft.topic === SystemTopic.transactionHalf) {
          isCurrent =
            offset !== IN_OTHER_LOG &&
            halfMessages.isPending(queueOffset) &&
            !['', owner].some((one) => this.#ending.has(`${queueOffset} ${one}`))
        } else if (timerMs > 0) {
          const digest = recallDigest(timerMs, uniqueKey)
          const recalling = this.#byKey.get(topic + digest)
          if (recalling !== undefined) return recalling
          isCurrent = (table.windows.find(topic, digest)?.[2] ?? -1) < offset
        }
      }
      matches.push(isCurrent ? entry : undefined)
    }
    return matches
  }

  #claim({ runs, keys, bytes, destinations }: Claimed, owner?: string): SendReceipt | undefined {
    if (runs.length === 0 && keys.length === 0) return undefined
    const claim = new Claim(runs, keys)
    for (const run of runs) {
      const pending = this.#byProducer.getOrInsertComputed(run[1], () => ({ end: 0, claims: new Set() }))
      pending.end = Math.max(pending.end, endOf(run))
      pending.claims.add(claim)
    }
    for (const key of keys) this.#byKey.set(key[1] + key[3], claim)
    const value: Receipt = keys.length === 0 ? [runs] : [runs, keys, this.#deps.options.deduplicationMaxKeys]
    return { value, owner, bytes, destinations, resolved: () => this.#release(claim) }
  }

  #release(claim: Claim): void {
    for (const [, producerId] of claim.runs) {
      const claims = this.#byProducer.get(producerId)?.claims
      claims?.delete(claim)
      if (claims?.size === 0) this.#byProducer.delete(producerId)
    }
    for (const key of claim.keys) this.#byKey.delete(key[1] + key[3])
    if (claim.waiters !== undefined) for (const wake of claim.waiters) wake()
  }
}

const endOf = (run: ReceiptRun): number => run[2] + run[4].length / 3

/** What the receipt of a request records. */
interface Claimed {
  readonly runs: ReceiptRun[]
  readonly keys: ReceiptKey[]
  readonly destinations: readonly { readonly topic: string; readonly queueId: number }[]
  readonly bytes: number
}

class PlanBuilder {
  readonly drafts: MessagesDraft[] = []
  readonly sources: Source[] = []
  readonly runs: ReceiptRun[] = []
  readonly keys: ReceiptKey[] = []
  readonly destinations: { readonly topic: string; readonly queueId: number }[] = []
  bytes = 0
  usesWindow = false
  readonly id: SendId | undefined
  records = 0
  #ownKeys: Map<string, ReceiptKey> | undefined

  constructor(id: SendId | undefined) {
    this.id = id
  }

  addNew(send: CandidateSend): void {
    const { draft, topic, queueId, timerMs, part } = send
    if (topic !== undefined && WAITING_TOPICS.has(draft.topic)) {
      this.destinations.push({ topic: topic.topicName, queueId })
    }
    const messages = draftMessages(draft)
    if (this.id !== undefined) {
      const { producerId, sequence, firstPending } = this.id
      let run = this.runs.at(-1)
      if (run === undefined || endOf(run) !== sequence + part) {
        run = [this.records, producerId, sequence + part, firstPending, []]
        this.runs.push(run)
        this.bytes += RUN_BYTES
      }
      run[4].push(messages, queueId, timerMs)
      this.bytes += SEND_BYTES
    }
    this.drafts.push(draft)
    this.sources.push({ queueId, timerMs, messages })
    this.records += messages
  }

  /** `matches` has the original of each message that is in the window. */
  addChecked(send: CandidateSend, window: SendWindow, matches: readonly (WindowEntry | undefined)[]): void {
    const { draft, queueId, timerMs } = send
    const { topic, windowMs, keys } = window
    this.usesWindow = true
    const ownKeys = (this.#ownKeys ??= new Map<string, ReceiptKey>())
    let record = this.records
    const messages = keys.map((key, at): Original | undefined => {
      const entry = matches[at]
      if (entry !== undefined) return { entry }
      const earlier = key && ownKeys.get(topic + key.digest)
      if (earlier !== undefined) return { key: earlier }
      if (key !== undefined) {
        const added: ReceiptKey = [record, topic, windowMs, key.digest, queueId, timerMs, key.uniqueKey]
        ownKeys.set(topic + key.digest, added)
        this.keys.push(added)
        this.bytes += KEY_BYTES + topic.length + key.uniqueKey.length
      }
      record++
      return undefined
    })
    if (record - this.records === messages.length) return this.addNew(send)
    // A batch with duplicates is not added to its producer's session, which can only list the records of one entry.
    // Only the window recognizes its retries.
    this.sources.push({ queueId, timerMs, messages })
    this.records = record
    if (!('batch' in draft) || !messages.includes(undefined)) return
    const batch = plainBatchOf(draft)
    let start = 0
    for (const match of messages) {
      const end = nextInBatch(batch, start)
      // The message is copied. A view would keep the whole decompressed batch in memory, while admission control counts
      // only this message.
      if (match === undefined) {
        this.drafts.push(
          batchDraft(draft.head, Buffer.from(batch.subarray(start, end)), { start: 0, end: end - start }),
        )
      }
      start = end
    }
  }
}

function outcomesOf(sources: readonly Source[], stored: readonly Stored[]): SendOutcome[] {
  const storedAt = (record: number): Stored => present(stored[record], 'every new record was stored')
  let record = 0
  const newOutcome = ({ queueId, timerMs }: NewSend, messages: number): SendOutcome => {
    const { queueOffset } = storedAt(record)
    const offsets: number[] = []
    while (offsets.length < messages) offsets.push(storedAt(record++).offset)
    return { isDuplicate: false, uniqueKey: undefined, queueId, timerMs, queueOffset, offsets }
  }
  const originalOutcome = (original: Original): SendOutcome => {
    const [, , , , queueId, timerMs, uniqueKey] = 'entry' in original ? original.entry : original.key
    const { offset, queueOffset } =
      'entry' in original ? { offset: original.entry[2], queueOffset: original.entry[3] } : storedAt(original.key[0])
    return { isDuplicate: true, uniqueKey: uniqueKey || undefined, queueId, timerMs, queueOffset, offsets: [offset] }
  }
  return sources.map((source) => {
    if ('offsets' in source) return source
    const { messages } = source
    if (typeof messages === 'number') return newOutcome(source, messages)
    const each = messages.map((original) =>
      original === undefined ? newOutcome(source, 1) : originalOutcome(original),
    )
    return {
      ...present(each[0], 'a send has at least one message'),
      isDuplicate: each.every(({ isDuplicate }) => isDuplicate),
      offsets: each.flatMap(({ offsets }) => offsets),
      messages: each.map(({ queueOffset, uniqueKey }) => ({ queueOffset, uniqueKey })),
    }
  })
}
