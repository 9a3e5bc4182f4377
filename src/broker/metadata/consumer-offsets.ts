/**
 * How far every consumer group is in every queue: a replicated table (RocketMQ ConsumerOffsetManager). One row per
 * `topic@group`, holding the queues' offsets; one command carries what many consumers committed in a while.
 *
 * | op | arguments | effect |
 * | --- | --- | --- |
 * | `commit` | list of `[topic, group, queueId, queueOffset, queueId, queueOffset, …]` | sets them; offsets may go back |
 * | `reset` | as `commit` | an administrator moves the group: what it has in hand of those queues counts no more |
 * | `removeTopic` | topic | forgets what all groups know of the topic |
 * | `removeGroup` | group | forgets the group |
 *
 * Of a topic or group that is gone nothing begins anew: a commit may lie behind the deletion that it was said before, and who has
 * the name next would go on from there.
 */
import { assert } from '../../lib/assert.ts'
import { forgetOldest } from '../../lib/evict-oldest.ts'
import type { Command, ReplicatedTable } from '../common/ports.ts'
import { TableRows, unknownOperation } from './table-rows.ts'

/** Offsets of the queues of one topic, as one group committed them. */
export interface OffsetCommit {
  readonly topic: string
  readonly group: string
  readonly offsets: ReadonlyMap<number, number>
}

export interface OffsetPlace {
  readonly topic: string
  readonly group: string
  readonly queueId: number
}

export interface ConsumerOffsetsDeps {
  /** Part of the entry that moves a group. */
  readonly onReset: (place: OffsetPlace) => void
  /** Whether both are there, as the entry finds them that brings the group's first offset of the topic. */
  readonly isKnown: (topic: string, group: string) => boolean
}

/** A group was taken from its place in a queue. */
export interface MovedPlace extends OffsetPlace {
  /** Where to; undefined: its topic was deleted. */
  readonly to: number | undefined
}

/** Groups that pull from a topic, and how many queues it has. */
export interface TopicReaders {
  readonly readers: readonly string[]
  readonly queues: number
}

const nobody: TopicReaders = { readers: [], queues: 0 }

type Queues = Map<number, number>

const TABLE = 'consumerOffsets'
/** Of `#moved`: the oldest are forgotten first. */
const MOVED_MAX = 10_000
const SEPARATOR = '@'

export class ConsumerOffsets implements ReplicatedTable {
  readonly name = TABLE
  readonly #rows = new TableRows<Queues>()
  /** Of each group the topics that it has a row for: asked for one group after the other, where there are thousands. */
  readonly #topicsOf = new Map<string, Set<string>>()
  /**
   * `topic@group` → queues where an entry took the group from its place, by a reset or as the topic was deleted, and where it
   * committed nothing since: its consumers may not have heard of it. In no snapshot, for they soon do.
   */
  readonly #moved = new Map<string, Set<number>>()
  readonly #deps: ConsumerOffsetsDeps

  constructor(deps: Partial<ConsumerOffsetsDeps> = {}) {
    this.#deps = { onReset: () => {}, isKnown: () => true, ...deps }
  }

  /** The queueOffset to consume next, or undefined when the group never committed one for this queue. */
  get(topic: string, group: string, queueId: number): number | undefined {
    return this.#rows.get(keyOf(topic, group))?.get(queueId)
  }

  /** All that the group committed for the topic. */
  ofTopic(topic: string, group: string): ReadonlyMap<number, number> {
    return this.#rows.get(keyOf(topic, group)) ?? new Map()
  }

  groupsOfTopic(topic: string): string[] {
    const prefix = topic + SEPARATOR
    return [...this.#rows.keys()].filter((key) => key.startsWith(prefix)).map((key) => key.slice(prefix.length))
  }

  topicsOfGroup(group: string): string[] {
    return [...(this.#topicsOf.get(group) ?? [])]
  }

  /** Of groups that committed nothing since. */
  *moved(): Generator<MovedPlace> {
    for (const [key, queueIds] of this.#moved) {
      const [topic = '', group = ''] = key.split(SEPARATOR)
      for (const queueId of queueIds) yield { topic, group, queueId, to: this.get(topic, group, queueId) }
    }
  }

  /** All rows: `topic@group` → queueId → queueOffset. */
  all(): Iterable<readonly [key: string, offsets: ReadonlyMap<number, number>]> {
    return this.#rows.entries()
  }

  apply(op: string, args: readonly unknown[]): undefined {
    switch (op) {
      case 'commit':
      case 'reset': {
        const commits = args[0]
        assert(Array.isArray(commits), 'commits come as a list')
        const list: readonly unknown[] = commits
        for (const commit of list) {
          this.#commit(commit)
          if (op === 'commit') continue
          for (const place of placesOf(commit)) {
            this.#deps.onReset(place)
            if (this.get(place.topic, place.group, place.queueId) !== undefined) this.#noteMoved(place)
          }
        }
        return undefined
      }
      case 'removeTopic':
        assert(typeof args[0] === 'string', 'the topic is named')
        this.forgetTopic(args[0])
        return undefined
      case 'removeGroup':
        assert(typeof args[0] === 'string', 'the group is named')
        this.forgetGroup(args[0])
        return undefined
      default:
        return unknownOperation(TABLE, op)
    }
  }

  /** As part of an entry that moves a group by itself: what it popped is recorded there. */
  move({ topic, group, queueId }: OffsetPlace, queueOffset: number): void {
    this.#commit([topic, group, queueId, queueOffset])
  }

  /** As part of the entry that deletes the topic. `readers`: who pulls from its `queues`, whether they committed there or not. */
  forgetTopic(topic: string, { readers, queues }: TopicReaders = nobody): void {
    for (const group of readers) {
      for (let queueId = 0; queueId < queues; queueId++) this.#noteMoved({ topic, group, queueId })
    }
    for (const group of this.groupsOfTopic(topic)) {
      for (const queueId of this.ofTopic(topic, group).keys()) this.#noteMoved({ topic, group, queueId })
      this.#forget(topic, group)
    }
  }

  /** As part of the entry that deletes the group. Members that run on still have topics in mind that are gone. */
  forgetGroup(group: string): void {
    for (const topic of this.topicsOfGroup(group)) {
      this.#forgetMoved(keyOf(topic, group), this.ofTopic(topic, group).keys())
      this.#forget(topic, group)
    }
  }

  takeChanges(): ReadonlyMap<string, unknown> {
    return this.#rows.takeChanges(encodeQueues)
  }

  rows(): Iterable<readonly [key: string, value: unknown]> {
    return this.#rows.sorted(encodeQueues)
  }

  load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    this.#rows.load(rows, decodeQueues)
    this.#topicsOf.clear()
    this.#moved.clear()
    for (const key of this.#rows.keys()) {
      const [topic = '', group = ''] = key.split(SEPARATOR)
      this.#note(topic, group)
    }
  }

  #note(topic: string, group: string): void {
    const topics = this.#topicsOf.get(group)
    if (topics === undefined) this.#topicsOf.set(group, new Set([topic]))
    else topics.add(topic)
  }

  #forget(topic: string, group: string): void {
    this.#rows.delete(keyOf(topic, group))
    const topics = this.#topicsOf.get(group)
    topics?.delete(topic)
    if (topics?.size === 0) this.#topicsOf.delete(group)
  }

  #commit(commit: unknown): void {
    assert(Array.isArray(commit) && commit.length % 2 === 0, 'a commit is topic, group and pairs')
    const [topic, group]: readonly unknown[] = commit
    assert(typeof topic === 'string' && typeof group === 'string', 'a commit names topic and group')
    const key = keyOf(topic, group)
    let queues = this.#rows.get(key)
    if (queues === undefined) {
      if (!this.#deps.isKnown(topic, group)) return
      this.#rows.set(key, (queues = new Map()))
      this.#note(topic, group)
    } else this.#rows.touch(key)
    setPairs(queues, commit, 2)
    if (this.#moved.has(key)) this.#forgetMoved(key, queueIdsOf(commit))
  }

  #noteMoved({ topic, group, queueId }: OffsetPlace): void {
    const key = keyOf(topic, group)
    const queueIds = this.#moved.get(key) ?? new Set()
    this.#moved.set(key, queueIds.add(queueId))
    forgetOldest(this.#moved, MOVED_MAX)
  }

  /** The group committed in these queues, or its places there are gone. */
  #forgetMoved(key: string, queueIds: Iterable<number>): void {
    const moved = this.#moved.get(key)
    if (moved === undefined) return
    for (const queueId of queueIds) moved.delete(queueId)
    if (moved.size === 0) this.#moved.delete(key)
  }
}

export const offsetCommands = {
  commit: (commits: Iterable<OffsetCommit>): Command => ({ table: TABLE, op: 'commit', args: [listOf(commits)] }),
  reset: (commits: Iterable<OffsetCommit>): Command => ({ table: TABLE, op: 'reset', args: [listOf(commits)] }),
  removeTopic: (topic: string): Command => ({ table: TABLE, op: 'removeTopic', args: [topic] }),
  removeGroup: (group: string): Command => ({ table: TABLE, op: 'removeGroup', args: [group] }),
}

function listOf(commits: Iterable<OffsetCommit>): unknown[] {
  return Array.from(commits, ({ topic, group, offsets }) => [topic, group, ...[...offsets].flat()])
}

function keyOf(topic: string, group: string): string {
  return topic + SEPARATOR + group
}

/** `[queueId, queueOffset, …]` by queueId, so that replicas that heard of queues in another order write the same. */
function encodeQueues(queues: Queues): number[] {
  const pairs: number[] = []
  for (const queueId of [...queues.keys()].sort((a, b) => a - b)) pairs.push(queueId, queues.get(queueId) ?? 0)
  return pairs
}

function decodeQueues(value: unknown): Queues {
  assert(Array.isArray(value) && value.length % 2 === 0, 'an offsets row is a list of pairs')
  const queues: Queues = new Map()
  setPairs(queues, value, 0)
  return queues
}

/** The places that a commit names, which was applied. */
function placesOf(commit: unknown): OffsetPlace[] {
  assert(Array.isArray(commit), 'a commit is a list')
  const [topic, group]: readonly unknown[] = commit
  return queueIdsOf(commit).map((queueId) => ({ topic: String(topic), group: String(group), queueId }))
}

function queueIdsOf(commit: readonly unknown[]): number[] {
  return commit.filter((_value, at) => at >= 2 && at % 2 === 0).map(Number)
}

function setPairs(queues: Queues, pairs: readonly unknown[], from: number): void {
  for (let at = from; at < pairs.length; at += 2) {
    const queueId = pairs[at]
    const queueOffset = pairs[at + 1]
    assert(typeof queueId === 'number' && typeof queueOffset === 'number', 'offsets are pairs of numbers')
    queues.set(queueId, queueOffset)
  }
}
