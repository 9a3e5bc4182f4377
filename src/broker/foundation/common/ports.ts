/** Interfaces for proposing Raft entries and applying them to replicated tables. */
import type { MessagesDraft } from '../../../message/batch-draft.ts'
import type { Exemption, Growth, TableBudget } from './budgets.ts'
import type { Scope } from './scopes.ts'

/** The result of a successful send. */
export interface Stored {
  readonly queueOffset: number
  /** Byte offset of the record in the CommitLog. */
  readonly offset: number
  readonly storeTimestampMs: number
  /** The Raft index of the entry that contains the record. */
  readonly index: number
}

/**
 * When a send is acknowledged:
 * - `byMode`: according to the group's durability mode.
 * - `applied`: after apply, in every mode. Used for half messages, which END_TRANSACTION looks up right afterwards.
 */
export type AckWhen = 'byMode' | 'applied'

/** What the `sends` table records about a request, in the entry that holds its records (`deduplication`). */
export interface SendReceipt {
  readonly value: unknown
  /** Who is charged for it. */
  readonly owner?: string | undefined
  /** Its estimated size in the log. */
  readonly bytes: number
  /**
   * The queues to which the request's delayed and transactional messages will be delivered. The request is refused if
   * one of them is closed: the receipts of a queue move with the queue to another group, and a receipt that is recorded
   * after the queue was closed would stay behind.
   */
  readonly destinations?: readonly { readonly topic: string; readonly queueId: number }[]
  /** Called once: after the entry is applied, or when this leader can no longer commit it. */
  resolved(): void
}

/**
 * The owner of the entries that move messages out of segments which are about to be deleted. They may use disk space
 * that other messages must leave free. As a separate owner of the log's capacity, they cannot crowd out clients.
 */
export const RETENTION_OWNER = 'log retention'

/** The term of a leader, as far as its tasks and listeners need it. */
export interface Lifetime {
  readonly isCurrent: boolean
  onEnd(cleanUp: () => void): void
}

/** The part of `Proposals` that tables get. They exist before the node has opened its log. */
export interface TableProposals {
  /** Like `command`, but atomically appends records in the same entry (send-back, delayed delivery and so on). */
  commandWithRecords(
    command: Command,
    drafts: readonly MessagesDraft[],
    receipt?: SendReceipt,
    owner?: string,
  ): Promise<readonly Stored[]>
}

/** Proposes Raft entries. Every change to replicated state goes through this interface. */
export interface Proposals extends TableProposals {
  /**
   * The error that `records` would return now for a proposal of at least `bytes`, such as `BROKER_NOT_LEADER` or
   * `BROKER_BUSY`. Call it before decoding a request, so that an overloaded node sheds load cheaply. Capacity is shared
   * between owners (`ownerOf`); the default is the broker itself.
   */
  admissionError(bytes: number, owner?: string): Error | undefined
  /**
   * Appends the records of `drafts` (one or more, consecutive in their queue) as one entry. Calls `done` with either an
   * error or the results, at the point selected by `when` (by default, per the group's durability mode).
   * Errors: `BROKER_NOT_LEADER` and `BROKER_BUSY` (not stored), `BROKER_OUTCOME_UNKNOWN` (possibly stored).
   */
  records(
    drafts: readonly MessagesDraft[],
    done: (error: Error | undefined, stored: readonly Stored[] | undefined) => void,
    when?: AckWhen,
    receipt?: SendReceipt,
    owner?: string,
  ): void
  /**
   * Appends a table command and resolves with its result after it is committed and applied, in every mode. Also rejects
   * with `BROKER_LIMIT_EXCEEDED`.
   */
  command<Result>(command: Command<Result>): Promise<Result>
}

/**
 * A change to a replicated table, stored in the log as the MessagePack array `[table, operation, ...arguments]`.
 * Applying it depends only on its arguments and the tables, so every replica gets the same result. `defineCommands`
 * builds and reads it.
 */
export interface Command<Result = unknown> {
  readonly table: string
  readonly op: string
  readonly args: readonly unknown[]
  /**
   * Who is charged for what the command adds (`ownerOf`). Without one, rows keep their owner and new ones are the
   * broker's.
   */
  readonly owner?: string | undefined
  /**
   * Set only on commands in the log: the arguments of the `stored` operation of the `sends` table, applied after this
   * command.
   */
  readonly receipts?: readonly unknown[] | undefined
  /** Never set: it only carries the type of what applying the command returns. */
  readonly result?: Result
}

export const chargedTo = <Result>(owner: string, command: Command<Result>): Command<Result> => ({ ...command, owner })

/** What the log and the fixtures know of a declared command. */
export interface CommandFormat {
  readonly op: string
  readonly featureLevel: number
  readonly accepts: (args: readonly unknown[]) => boolean
}

/** Applies a command deterministically and returns the result for the proposer. `commandHandlers` builds it. */
export interface Apply {
  (op: string, args: readonly unknown[], at?: AppliedAt): unknown
  /** By `op`. */
  readonly commands: ReadonlyMap<string, CommandFormat>
}

/** The entry whose command is being applied. */
export interface AppliedAt {
  readonly timestampMs: number
  /** Valid only during the call. */
  readonly frame?: Buffer
}

export interface TopicQueueCount {
  readonly topicName: string
  readonly readQueueNums: number
}

/** The groups whose offsets in a deleted topic restart at 0, and the number of its queues. */
export interface TopicReaders {
  readonly readers: readonly string[]
  readonly queues: number
}

/** Changes in other tables. Each is reported while its entry is applied, so the reaction must be deterministic too. */
export interface TableListener {
  topicChanged?(row: TopicQueueCount, previous: TopicQueueCount | undefined): void
  /** At most how much `topicChanged` would add. */
  growthOfTopic?(row: TopicQueueCount, previous: TopicQueueCount | undefined): Growth
  forgetTopic?(topic: string, readers: TopicReaders): void
  /** The queue was emptied (`restartQueue`), and its next message gets `queueOffset`. */
  queueRestarted?(start: { readonly topic: string; readonly queueId: number; readonly queueOffset: number }): void
  /** The logical queues no longer list their messages before `max` (`removeLogicalQueues`). */
  logicalQueuesRemoved?(queues: readonly (readonly [name: string, max: number])[]): void
  forgetGroup?(group: string, withOffsets: boolean): void
  offsetReset?(queue: { readonly topic: string; readonly group: string; readonly queueId: number }): void
}

/** Whether any table closes the queue. A closed queue takes no messages, and delivers none to POP consumers. */
export type IsQueueClosed = (topic: string, queueId: number) => boolean

/** The responses of this node that wait to be written to clients. */
export interface ResponseBacklog {
  /** Whether they take too much memory, so that no more messages should be read. */
  readonly isBackedUp: boolean
  /** Whether the node is so busy with requests that a client gets few round trips. */
  readonly isBusy: boolean
}

/** The rows of a cluster-wide table, as they are copied between broker groups (`RowTable.share`). */
export interface SharedRows {
  readonly budgetName: string | undefined
  /** Up to `count` keys in ascending order. */
  keysAfter(after: string | undefined, count: number): string[]
  /** The encoded row, or undefined. */
  read(key: string): unknown
  /** Throws unless `value` is an encoded row. */
  decode(value: unknown, key: string): unknown
  /** Sets a row, or deletes it if `value` is undefined. */
  write(key: string, value: unknown): void
  onChange(listener: (key: string) => void): void
}

/** One table of the replicated state machine. */
export interface ReplicatedTable extends TableListener {
  readonly name: string
  readonly budget: TableBudget | Exemption
  /**
   * Only the metadata group applies this table's commands, and the other groups cache its rows
   * (`broker/foundation/cluster`).
   */
  readonly clusterWide?: SharedRows
  /** Called once, with the tables of all features and a function that returns the feature level of each. */
  tablesCreated?(tables: readonly ReplicatedTable[], levelOf: (table: string) => number): void
  /** The feature level of a command whose level depends on its arguments (`commandReader`). */
  featureLevelOf?(op: string, args: readonly unknown[]): number
  /** The topics for which the next three methods are called. */
  readonly scope?: Scope
  /**
   * Whether the table says that a queue is not served here, because it is moving between groups or lives in another.
   */
  closesQueue?(topic: string, queueId: number): boolean
  /** The error for any record of a topic that takes only copies from another cluster. */
  refusesRecords?(topic: string): Error | undefined
  /**
   * Whether another cluster is taking over the consumers of the topic, so that their state must not change. A POP retry
   * topic of `group` is fenced if the topic whose retries it holds is fenced.
   */
  isFenced?(topic: string, group: string): boolean
  /** The error if the rows need a feature that has been removed. A node then refuses to open its data directory. */
  unsupported?(): Error | undefined
  readonly apply: Apply
  /** The rows changed since the last call, for incremental snapshots. `undefined` marks a deleted row. */
  takeChanges(): ReadonlyMap<string, unknown>
  /** All rows in key order, for full snapshots and digests. */
  rows(): Iterable<readonly [key: string, value: unknown]>
  /** Replaces the table's contents with `rows`. */
  load(rows: Iterable<readonly [key: string, value: unknown]>): void
}
