/**
 * A way of consuming whose progress the committed offsets do not describe completely. Its feature passes it to
 * `ConsumerProgress.register`. Without any, a group has consumed exactly the messages before its committed offsets.
 */
import { commandWord } from '../../../lib/command-word.ts'
import type { StoredMessage } from '../../../message/record.ts'
import type { GroupStatus } from '../../../message/status.ts'
import type { GroupQueue } from '../metadata/consumer-offsets.ts'
import type { RecordFilter } from './queue-holds.ts'

export interface TopicGroup {
  readonly topic: string
  readonly group: string
}

export type MessageState = Omit<GroupStatus, 'group' | 'copiedAtMs'>

/** Messages before a group's position that it has yet to acknowledge. */
export interface Unacknowledged {
  readonly count: number
  /** The lowest queueOffset. */
  readonly first: number
  /**
   * The queue offsets of all these messages, in any order. They are iterated only if some lie outside the range that is
   * counted.
   */
  readonly queueOffsets: Iterable<number>
}

/** One of the consumers of a group that each need every message, such as an MQTT session. */
export interface IndependentMember {
  readonly group: string
  /** Unique in the group. */
  readonly name: string
  readonly isConnected: boolean
  /** Nothing says that it will return, as for a pod that was replaced. What it holds must not stop its topic. */
  readonly hasLeft?: boolean
  /** Changes when the member consumes. */
  readonly mark: number
  /** The first message of a queue that it still needs. */
  readonly firstOf: (queueId: number) => number
  /** The budget in which it is the row `topic@group@name`. An operator ends it by deleting that row. */
  readonly budget?: string
}

export const forgetCommand = (topic: string, { group, name, budget }: IndependentMember): string | undefined =>
  budget && `raftmq usage delete ${budget} ${commandWord(`${topic}@${group}@${name}`)}`

/** The first message of a key that a consumer has been given, and does not finish. The key's later messages wait. */
export interface HeldKey {
  /** The name of the key's queue. */
  readonly topic: string
  readonly queueOffset: number
  /** The key's lag. */
  readonly messages: number
  readonly waitedMs: number
  readonly attempt: number
  /** The consumer, as its gateway names it. */
  readonly recipient: string | undefined
  readonly hasOtherFailures: boolean
}

/**
 * Each method returns undefined, or nothing, for the topics and groups of other kinds, and at most one kind answers for
 * a group. The methods are called on the leader for every queue of every group, so the synchronous ones must be cheap.
 * A kind that is unsure must report less progress, never more, because messages that it reports as consumed may be
 * deleted.
 */
export interface ConsumerKind {
  /**
   * The groups that read `topic` even if they have no offsets in it. The names need not be valid names of consumer
   * groups.
   */
  readersOf?(topic: string): Iterable<string>
  /**
   * The readers of `topic` that come and go independently of their group. They hold messages in place of the group,
   * unless that has offsets or connected consumers, which hold theirs too.
   */
  membersOf?(topic: string): Iterable<IndependentMember>
  /**
   * The topics in which messages of `reader.topic` wait for the group, although it may have no offsets or subscription
   * there.
   */
  retryTopicsOf?(reader: TopicGroup): readonly string[]
  /** Whether the topic's messages are of no use unless a group already reads it. */
  isTransient?(topic: string): boolean
  /** The subscriptions that exist in a broker group only while it has their topic. */
  durableSubscriptions?(): Iterable<TopicGroup>
  /** Names the subscriptions that outlast their connections, and that no other user can resume. */
  ownedBy?(username: string): Promise<readonly string[]>
  /** Whether the cluster seems to use such subscriptions, so that a broker group that is down may have some. */
  expectsOwners?(): boolean
  /**
   * The first message that the group has not been given, in place of its committed offset; Infinity if it needs none.
   * With `mustBeReplicated`, the answer may rest only on replicated tables.
   */
  nextOf?(queue: GroupQueue, mustBeReplicated: boolean): number | undefined
  /**
   * A position that a consumer has reported, and that only the memory of this leader has. `nextOf` takes precedence.
   */
  reportedNextOf?(queue: GroupQueue): number | undefined
  /**
   * For consumers that commit no offsets: the first message that one of them has not received. It takes the place of
   * the committed offset when retention asks.
   */
  receivedOf?(queue: GroupQueue): number | undefined
  /**
   * A filter that accepts the messages, from the group's position on, that the group can still be given. It may depend
   * only on replicated tables. `includes` selects some of the group's `membersOf` by name.
   */
  filterOf?(queue: GroupQueue, includes?: (member: string) => boolean): RecordFilter | undefined
  /**
   * The messages that the group was given and has not acknowledged. The answer may depend only on replicated tables.
   */
  unacknowledgedOf?(queue: GroupQueue): Unacknowledged | undefined
  /** For a group that consumes out of order: at most how many messages of the topic it has not consumed. */
  countOf?(reader: TopicGroup): Promise<number> | undefined
  /**
   * For a group that consumes out of order: what it has done with a message of the queue, leaving dead letters aside.
   */
  stateOf?(queue: GroupQueue, message: StoredMessage): MessageState | undefined
  /** For a group whose consumers send no heartbeats: their clients. `address` names the protocol. */
  consumersOf?(group: string): readonly { clientId: string; address: string }[] | undefined
  /** For such a group: the client that has an unacknowledged message, or whether none of the consumers wants it. */
  holderOf?(queue: GroupQueue, queueOffset: number): { client?: string; isUnwanted?: boolean } | undefined
  /** For a group that consumes by key: those that have been held for `limitMs`, longest first. */
  heldKeysOf?(reader: TopicGroup, limitMs: number): Promise<HeldKey[]> | undefined
  /**
   * If consumers have been given the first message of a key, and it is the one at `queueOffset`: the function that
   * moves it to the dead letters.
   */
  skipperOf?(queue: GroupQueue, queueOffset: number): ((owner: string) => Promise<void>) | undefined
}
