/**
 * Replicated table of recently stored sends. Its main command, `stored`, is part of the entry that holds the sends (see
 * also `Command.receipts`), so a message and the knowledge that it is stored commit, or are lost, together.
 */
import { assert, present } from '../../../lib/assert.ts'
import { BatchRecord, isBatchRecord } from '../../../message/batch-record.ts'
import { frameOffset, frameRecordsStart } from '../../../message/entry-frame.ts'
import { recordOffset, recordQueueOffset, recordSize } from '../../../message/record.ts'
import { SENDS_TABLE } from '../../../message/send-id.ts'
import { command, commandHandlers, defineCommands } from '../../foundation/common/commands.ts'
import { isString } from '../../../lib/guards.ts'
import { type PlacedReceipt, storedReceipts } from '../../foundation/replication/proposal-flight.ts'
import type { AppliedAt, ReplicatedTable } from '../../foundation/common/ports.ts'
import { type IsAboveAverage, ProducerSessions, type SessionLimits } from './producer-sessions.ts'
import { TopicWindows } from './topic-windows.ts'
import { NO_GROWTH, type TableBudget } from '../../foundation/common/budgets.ts'
import { BROKER_OWNER } from '../../foundation/limits/owner.ts'

/** Consecutive sends of a producer. `sends` has the number of messages, the queue id and the timer of each. */
export type ReceiptRun = readonly [
  record: number,
  producerId: string,
  sequence: number,
  firstPending: number,
  sends: number[],
]

/**
 * The `record` of a key that marks a recall (`recallDigest`). The mark has the offset of its log entry. A window drops
 * its keys in order, so the mark is kept at least as long as the key of the recalled message.
 */
export const NO_RECORD = -1

/** A message for its topic's window. */
export type ReceiptKey = readonly [
  record: number,
  topic: string,
  windowMs: number,
  digest: string,
  queueId: number,
  timerMs: number,
  uniqueKey: string,
]

/** What to remember about one request. `record` counts from its first record, and `maxKeys` is the leader's limit. */
export type Receipt = readonly [runs: readonly ReceiptRun[], keys?: readonly ReceiptKey[], maxKeys?: number]

/** See `RowOwners`. */
export interface SendOwners {
  readonly chargeTo: (owner: string) => void
  readonly isAboveAverage: IsAboveAverage
  readonly ownerOfTopic: (topic: string) => string
}

export const sendsCommands = defineCommands(SENDS_TABLE, {
  stored: storedReceipts<Receipt>(),
  /** These two are an administrator's deletions. Afterwards, a retry of a forgotten send is stored again. */
  forgetProducer: command({ producerId: isString }),
  forgetKeys: command({ rowKey: isString }),
})

const SESSION = 'p'
const WINDOW = 'w'

export class SendsTable implements ReplicatedTable {
  readonly name = SENDS_TABLE
  readonly budget: TableBudget
  readonly sessions: ProducerSessions
  readonly windows = new TopicWindows()
  readonly #hasTopic: (topic: string) => boolean
  readonly #owners: SendOwners | undefined

  constructor(hasTopic: (topic: string) => boolean, limits?: SessionLimits, owners?: SendOwners) {
    this.#hasTopic = hasTopic
    this.sessions = new ProducerSessions(limits, owners?.isAboveAverage)
    this.#owners = owners
    // Both are caches, which make room for what is added.
    this.budget = { parts: [this.sessions.rows, this.windows.rows], growth: () => NO_GROWTH }
  }

  readonly apply = commandHandlers(sendsCommands, {
    stored: (receipts, at) => this.#stored(receipts, at),
    forgetProducer: ({ producerId }) => this.sessions.delete(producerId),
    forgetKeys: ({ rowKey }) => this.windows.forgetThrough(rowKey),
  })

  #stored(receipts: readonly PlacedReceipt<Receipt>[], at: AppliedAt): void {
    const frame = present(at.frame, 'sends are applied with their entry')
    const placed = new EntryMessages(frame)
    let payer: string | undefined
    for (const [first, [runs, keys = [], maxKeys = Infinity], owner = BROKER_OWNER] of receipts) {
      if (owner !== payer) {
        payer = owner
        this.#owners?.chargeTo(owner)
      }
      for (const [from, producerId, sequence, firstPending, sends] of runs) {
        const results: number[] = []
        for (let send = 0, record = first + from; send < sends.length; send += 3) {
          const messages = sends[send] ?? 0
          placed.seek(record)
          results.push(sends[send + 1] ?? 0, sends[send + 2] ?? 0, placed.queueOffset)
          if (placed.batch !== undefined) results.push(-messages, placed.offset, placed.batch.step)
          else {
            results.push(messages)
            for (let n = 0; n < messages; n++) results.push(placed.seek(record + n).offset)
          }
          record += messages
        }
        this.sessions.add({ producerId, sequence, firstPending }, sends.length / 3, results)
      }
      for (const [record, topic, windowMs, digest, queueId, timerMs, uniqueKey] of keys) {
        // A delayed message is stored in a system topic, so its entry can be applied after its destination topic has
        // been deleted.
        if (!this.#hasTopic(topic)) continue
        const { offset, queueOffset } =
          record === NO_RECORD ? { offset: frameOffset(frame, 0), queueOffset: 0 } : placed.seek(first + record)
        this.windows.add(topic, windowMs, [digest, at.timestampMs, offset, queueOffset, queueId, timerMs, uniqueKey])
      }
      this.windows.limitTo(maxKeys, at.timestampMs, this.#owners?.ownerOfTopic)
    }
  }

  forgetTopic(topic: string): void {
    this.windows.forgetTopic(topic)
  }

  takeChanges(): ReadonlyMap<string, unknown> {
    return new Map([
      ...prefixed(SESSION, this.sessions.rows.takeChanges(unchanged)),
      ...prefixed(WINDOW, this.windows.rows.takeChanges(unchanged)),
    ])
  }

  *rows(): Iterable<readonly [key: string, value: unknown]> {
    yield* prefixed(SESSION, this.sessions.rows.sorted(unchanged))
    yield* prefixed(WINDOW, this.windows.rows.sorted(unchanged))
  }

  load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    const all = [...rows]
    const withPrefix = (prefix: string): (readonly [string, unknown])[] =>
      all.filter(([key]) => key.startsWith(prefix)).map(([key, value]) => [key.slice(prefix.length), value])
    this.sessions.load(withPrefix(SESSION))
    this.windows.load(withPrefix(WINDOW))
  }
}

/** Finds the messages of an entry by their position in it, without visiting those of a batch record. */
class EntryMessages {
  /** Of the message that was found last. */
  offset = 0
  queueOffset = 0
  batch: BatchRecord | undefined = undefined
  readonly #frame: Buffer
  /** For each record: where it starts, the position of its first message, and its view if it is a batch record. */
  readonly #starts: number[] = []
  readonly #firsts: number[] = []
  readonly #batches: (BatchRecord | undefined)[] = []
  #messages = 0
  /** Receipts are nearly in order, so the search starts at the previous record. */
  #record = 0

  constructor(frame: Buffer) {
    this.#frame = frame
    for (let at = frameRecordsStart(frame, 0); at < frame.length; at += recordSize(frame, at)) {
      const batch = isBatchRecord(frame, at) ? new BatchRecord(frame, at) : undefined
      this.#starts.push(at)
      this.#firsts.push(this.#messages)
      this.#batches.push(batch)
      this.#messages += batch?.messages ?? 1
    }
  }

  seek(position: number): this {
    assert(position >= 0 && position < this.#messages, 'a receipt refers to a record of its entry')
    while ((this.#firsts[this.#record] ?? 0) > position) this.#record--
    while ((this.#firsts[this.#record + 1] ?? Infinity) <= position) this.#record++
    const at = this.#starts[this.#record] ?? 0
    const n = position - (this.#firsts[this.#record] ?? 0)
    this.batch = this.#batches[this.#record]
    this.offset = this.batch?.offsetOf(n) ?? recordOffset(this.#frame, at)
    this.queueOffset = recordQueueOffset(this.#frame, at) + n
    return this
  }
}

const unchanged = (row: unknown): unknown => row

function* prefixed(prefix: string, rows: Iterable<readonly [string, unknown]>): Generator<readonly [string, unknown]> {
  for (const [key, value] of rows) yield [prefix + key, value]
}
