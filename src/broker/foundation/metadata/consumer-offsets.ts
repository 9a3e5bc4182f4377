/**
 * The replicated table of committed consumer offsets (RocketMQ ConsumerOffsetManager). Each `topic@group` row holds the
 * offsets of all queues. One command batches the commits of many consumers.
 *
 * Commits never create a row for a deleted topic or group. A late commit may follow the deletion in the log, and a
 * recreated topic or group would otherwise inherit its offset.
 */
import { assert } from '../../../lib/assert.ts'
import { parseLiteQueueName } from '../../../message/logical-queues.ts'
import { command, commandGrowth, commandHandlers, defineCommands } from '../common/commands.ts'
import { arrayOf, isString } from '../../../lib/guards.ts'
import { topicGroupKey } from '../common/group-keys.ts'
import { restartQueue } from '../common/queue-commands.ts'
import type { ReplicatedTable, TopicReaders } from '../common/ports.ts'
import { type Growth, sumOf, type TableBudget } from '../common/budgets.ts'
import { MovedOffsets, QUEUES_KEPT } from './moved-offsets.ts'
import type { SubscriptionGroups } from './subscription-groups.ts'
import { keyPart, RowTable, TableRows } from './table-rows.ts'
import type { Topics } from './topics.ts'

/** One group's committed offsets for the queues of one topic. */
export interface OffsetCommit {
  readonly topic: string
  readonly group: string
  readonly offsets: ReadonlyMap<number, number>
}

export interface GroupQueue {
  readonly topic: string
  readonly group: string
  readonly queueId: number
}

/** The tables that say who consumes what, for the tables of features that keep state about it. */
export interface ConsumerTables {
  readonly topics: Topics
  readonly groups: SubscriptionGroups
  readonly offsets: ConsumerOffsets
}

export interface ConsumerOffsetsDeps {
  /** Called while applying the entry that resets a group's offset. */
  readonly onReset: (queue: GroupQueue) => void
  /** Whether both exist. Checked when applying the group's first commit for the topic. */
  readonly isKnown: (topic: string, group: string) => boolean
  readonly moved: MovedOffsets
}

const NO_READERS: TopicReaders = { readers: [], queues: 0 }

type Queues = Map<number, number>

const TABLE = 'consumerOffsets'
const SEPARATOR = '@'
/** The memory of a row's map with its index entries, and of each queue in that map. */
const ROW_BYTES = 360
const QUEUE_BYTES = 48

/** Pairs of a queueId and a queueOffset follow the names. */
type EncodedCommit = readonly [topic: string, group: string, ...pairs: number[]]

function isCommit(commit: unknown): commit is EncodedCommit {
  if (!Array.isArray(commit) || commit.length < 2 || commit.length % 2 !== 0) return false
  for (let at = 2; at < commit.length; at++) if (typeof commit[at] !== 'number') return false
  return typeof commit[0] === 'string' && typeof commit[1] === 'string'
}

const withCommits = command({ commits: arrayOf(isCommit) }).from((commits: Iterable<OffsetCommit>) => ({
  commits: Array.from(commits, ({ topic, group, offsets }): EncodedCommit => [topic, group, ...[...offsets].flat()]),
}))

export const offsetCommands = defineCommands(TABLE, {
  /** Sets the offsets, which may decrease. */
  commit: withCommits,
  /** An administrator's commit, which also invalidates the group's in-flight messages of those queues. */
  reset: withCommits,
  /** Removes the group's offsets for the topic. */
  remove: command({ topic: isString, group: isString }),
  /** Changes nothing in this table. A migration uses it to make an empty queue start at a given queueOffset. */
  restartQueue: restartQueue({}),
})

export class ConsumerOffsets extends RowTable<Queues> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget: TableBudget = {
    parts: [this.stored],
    growth: commandGrowth(offsetCommands, {
      commit: ({ commits }) => this.#growthOf(commits),
      reset: ({ commits }) => this.#growthOf(commits),
    }),
  }
  readonly #byTopic = this.stored.indexBy(keyPart(0))
  /** The offsets in lite topics, which are deleted with their parent. */
  readonly #byParent = this.stored.indexBy((_row, key) => parseLiteQueueName(key)?.parent)
  readonly #byGroup = this.stored.indexBy(keyPart(1), 'group')
  readonly #deps: ConsumerOffsetsDeps

  constructor(deps: Partial<ConsumerOffsetsDeps> = {}) {
    super(
      { name: 'offsets', bytes: (queues) => ROW_BYTES + QUEUE_BYTES * queues.size },
      { encode: encodeQueues, decode: decodeQueues },
    )
    this.#deps = { onReset: () => {}, isKnown: () => true, moved: new MovedOffsets(), ...deps }
    const byTopic = this.#byTopic
    const byParent = this.#byParent
    this.stored.dependents.topic = {
      count: (topic) => byTopic.count(topic) + byParent.count(topic),
      *values(topic) {
        yield* byParent.values(topic)
        yield* byTopic.values(topic)
      },
    }
  }

  get size(): number {
    return this.stored.size
  }

  /** The next queueOffset to consume, or undefined if the group has never committed one for this queue. */
  get(topic: string, group: string, queueId: number): number | undefined {
    return this.stored.get(topicGroupKey(topic, group))?.get(queueId)
  }

  /** The group's committed offsets for the topic, by queueId. */
  ofTopic(topic: string, group: string): ReadonlyMap<number, number> {
    return this.stored.get(topicGroupKey(topic, group)) ?? new Map()
  }

  /**
   * The bytes that storing offsets for `queueIds` would add. If `queueIds` is a number, it is the count of queues that
   * have no offset yet.
   */
  growth(topic: string, group: string, queueIds: readonly number[] | number): number {
    const key = topicGroupKey(topic, group)
    const queues = this.stored.get(key)
    const added = typeof queueIds === 'number' ? queueIds : sumOf(queueIds, (id) => (queues?.has(id) === true ? 0 : 1))
    return QUEUE_BYTES * added + (queues === undefined ? TableRows.bytesOfNew(key, ROW_BYTES) : 0)
  }

  groupsOfTopic(topic: string): string[] {
    return this.#byTopic.get(topic).map((key) => key.slice(topic.length + 1))
  }

  topicsOfGroup(group: string): string[] {
    return this.#byGroup.get(group).map((key) => key.slice(0, -group.length - 1))
  }

  /** Whether the offset was reset or deleted, with no commit above 0 since. */
  isMoved(topic: string, group: string, queueId: number): boolean {
    const { moved } = this.#deps
    return !moved.isEmpty && moved.has(topicGroupKey(topic, group), queueId)
  }

  /** All rows: `topic@group` → queueId → queueOffset. */
  all(): Iterable<readonly [key: string, offsets: ReadonlyMap<number, number>]> {
    return this.stored.entries()
  }

  readonly apply = commandHandlers(offsetCommands, {
    commit: ({ commits }) => {
      for (const commit of commits) this.#commit(commit)
      this.#deps.moved.evict()
    },
    reset: ({ commits }) => {
      for (const commit of commits) {
        this.#commit(commit)
        const [topic, group] = commit
        for (const queueId of queueIdsOf(commit)) {
          this.#deps.onReset({ topic, group, queueId })
          if (this.get(topic, group, queueId) !== undefined) {
            this.#deps.moved.add(topicGroupKey(topic, group), [queueId])
          }
        }
      }
      this.#deps.moved.evict()
    },
    remove: ({ topic, group }) => this.remove(topic, group),
    restartQueue() {},
  })

  /** Sets an offset while applying another table's entry, such as a popped batch. */
  move({ topic, group, queueId }: GroupQueue, queueOffset: number): void {
    this.#commit([topic, group, queueId, queueOffset])
  }

  /** Called during apply. */
  remove(topic: string, group: string): void {
    this.stored.delete(topicGroupKey(topic, group))
  }

  /** The offsets in the lite topics of a parent. The iterator remains valid while the table changes. */
  *inLiteTopics(parent: string): Generator<{ readonly name: string; readonly group: string }> {
    for (const key of this.#byParent.values(parent)) {
      const [name = '', group = ''] = key.split(SEPARATOR)
      yield { name, group }
    }
  }

  /**
   * Gives the group an offset of 0 in the queues `[first, end)` in which it has none. The group need not exist here.
   */
  startAtBeginning(topic: string, group: string, first: number, end: number): void {
    if (first >= end) return
    const key = topicGroupKey(topic, group)
    const queues: Queues = this.stored.get(key) ?? new Map<number, number>()
    for (let queueId = first; queueId < end; queueId++) if (!queues.has(queueId)) queues.set(queueId, 0)
    this.stored.set(key, queues)
  }

  /** Called while applying an entry that moves the queue to or from another broker group. */
  forgetQueue({ topic, queueId }: Omit<GroupQueue, 'group'>): void {
    for (const key of this.#byTopic.get(topic)) {
      if (this.stored.get(key)?.delete(queueId) === true) this.stored.touch(key)
      this.#deps.moved.remove(key, [queueId])
    }
  }

  /** Called while applying a topic deletion. `readers` are the groups pulling from it, even those without commits. */
  forgetTopic(topic: string, { readers, queues }: TopicReaders = NO_READERS): void {
    for (const key of this.#byParent.get(topic)) this.stored.delete(key)
    const { moved } = this.#deps
    // Note at most `QUEUES_KEPT` queues as moved, because `evict` would drop any more. The groups are sorted, so that
    // every replica omits the same ones.
    let room = QUEUES_KEPT
    const note = (group: string, queueIds: readonly number[]): void => {
      room -= queueIds.length
      if (room >= 0) moved.add(topicGroupKey(topic, group), queueIds)
    }
    const allQueues = Array.from({ length: queues }, (_, queueId) => queueId)
    for (const group of readers) note(group, allQueues)
    for (const group of this.groupsOfTopic(topic).sort()) {
      if (room > 0) note(group, [...this.ofTopic(topic, group).keys()])
      this.stored.delete(topicGroupKey(topic, group))
    }
    moved.evict()
  }

  /**
   * Called while applying a group deletion. The group's `MovedOffsets` rows for topics that were deleted earlier are
   * kept, because running consumers may still hold offsets from those topics.
   */
  forgetGroup(group: string, withOffsets = true): void {
    if (!withOffsets) return
    for (const topic of this.topicsOfGroup(group)) {
      this.#deps.moved.remove(topicGroupKey(topic, group), this.ofTopic(topic, group).keys())
      this.stored.delete(topicGroupKey(topic, group))
    }
  }

  #growthOf(commits: readonly EncodedCommit[]): Growth {
    return { offsets: sumOf(commits, (commit) => this.growth(commit[0], commit[1], queueIdsOf(commit))) }
  }

  #commit(commit: EncodedCommit): void {
    const [topic, group] = commit
    const key = topicGroupKey(topic, group)
    let queues = this.stored.get(key)
    if (queues === undefined) {
      if (!this.#deps.isKnown(topic, group)) return
      queues = new Map()
      this.stored.set(key, queues)
    } else this.stored.touch(key)
    setPairs(queues, commit, 2)
    if (this.#deps.moved.isEmpty) return
    // A commit of 0 leaves the queue marked as moved. A member that takes the queue over for a moment commits 0, while
    // the usual consumer of the queue may still hold an offset from the deleted topic.
    const advanced = queueIdsOf(commit).filter((queueId) => queues.get(queueId) !== 0)
    this.#deps.moved.remove(key, advanced)
  }
}

/** `[queueId, queueOffset, …]` sorted by queueId, so that the encoding does not depend on insertion order. */
function encodeQueues(queues: Queues): number[] {
  const pairs: number[] = []
  for (const queueId of [...queues.keys()].sort((a, b) => a - b)) pairs.push(queueId, queues.get(queueId) ?? 0)
  return pairs
}

function decodeQueues(value: unknown): Queues {
  assert(Array.isArray(value) && value.length % 2 === 0, 'offsets row must be an array of pairs')
  const queues: Queues = new Map()
  setPairs(queues, value, 0)
  return queues
}

function queueIdsOf(commit: EncodedCommit): number[] {
  return commit.filter((_value, at) => at >= 2 && at % 2 === 0).map(Number)
}

function setPairs(queues: Queues, pairs: readonly unknown[], from: number): void {
  for (let at = from; at < pairs.length; at += 2) {
    const queueId = pairs[at]
    const queueOffset = pairs[at + 1]
    assert(typeof queueId === 'number' && typeof queueOffset === 'number', 'offsets must be pairs of numbers')
    queues.set(queueId, queueOffset)
  }
}
