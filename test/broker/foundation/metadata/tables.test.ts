import { fc, test } from '@fast-check/vitest'
import { pack, unpack } from 'msgpackr'
import { describe, expect } from 'vitest'
import { ConsumerOffsets, offsetCommands } from '../../../../src/broker/foundation/metadata/consumer-offsets.ts'
import { DelayOffsets } from '../../../../src/broker/messaging/schedule/delay-offsets.ts'
import type { Command, ReplicatedTable } from '../../../../src/broker/foundation/common/ports.ts'
import { QueueLocks } from '../../../../src/broker/foundation/metadata/queue-locks.ts'
import {
  createSubscriptionGroups,
  subscriptionGroup,
  systemGroups,
} from '../../../../src/broker/foundation/metadata/subscription-groups.ts'
import { digestRows } from '../../../../src/broker/foundation/metadata/table-rows.ts'
import { MovedOffsets } from '../../../../src/broker/foundation/metadata/moved-offsets.ts'
import { createTopics, systemTopics, topicConfig } from '../../../../src/broker/foundation/metadata/topics.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'

/** One replica's tables, driven like the state machine drives them. */
class Replica {
  readonly moved = new MovedOffsets()
  readonly offsets = new ConsumerOffsets({ moved: this.moved })
  readonly delays = new DelayOffsets()
  readonly locks = new QueueLocks(
    fakeDeps({
      proposals: { commandWithRecords: () => Promise.reject(new Error('not used')) },
    }),
  )
  readonly topics = createTopics({ deleted: (topic) => this.offsets.forgetTopic(topic) })
  readonly groups = createSubscriptionGroups({
    deleted: (group, withOffsets) => {
      this.locks.forgetGroup(group)
      if (withOffsets) this.offsets.forgetGroup(group)
    },
  })
  /** The accumulated output of `takeChanges`, by table. */
  readonly snapshot = new Map<string, Map<string, unknown>>()

  get tables(): readonly ReplicatedTable[] {
    return [this.topics, this.groups, this.offsets, this.moved, this.locks, this.delays]
  }

  apply(command: Command, timestampMs: number): void {
    const table = this.tables.find(({ name }) => name === command.table)
    if (table === undefined) throw new Error(`no table ${command.table}`)
    const args: unknown = unpack(pack(command.args))
    if (!Array.isArray(args)) throw new Error('arguments must be an array')
    table.apply(command.op, args, { timestampMs })
  }

  saveSnapshot(): void {
    for (const table of this.tables) {
      const rows = this.snapshot.get(table.name) ?? new Map<string, unknown>()
      this.snapshot.set(table.name, rows)
      for (const [key, value] of table.takeChanges()) {
        if (value === undefined) rows.delete(key)
        else rows.set(key, unpack(pack(value)))
      }
    }
  }

  /** A replica restored from another replica's snapshot. */
  static from(snapshot: ReadonlyMap<string, ReadonlyMap<string, unknown>>): Replica {
    const replica = new Replica()
    for (const table of replica.tables) table.load(snapshot.get(table.name) ?? [])
    return replica
  }

  digests(): string[] {
    return this.tables.map((table) => digestRows(table.rows()))
  }
}

const name = fc.constantFrom('a', 'B', 'c-1', '%RETRY%a', '0x')
const queueId = fc.nat(3)
const topics = createTopics({ deleted: () => undefined }).commands
const groups = createSubscriptionGroups({ deleted: () => undefined }).commands
const topic = fc
  .record({ topic: name, queues: fc.nat(8) })
  .map(({ topic, queues }) => topicConfig(topic, { readQueueNums: queues }))
const changes = fc.constantFrom<Record<string, string>>({}, { '+message.type': 'FIFO' }, { '-message.type': '' })

const command: fc.Arbitrary<Command> = fc.oneof(
  fc.array(topic, { maxLength: 3 }).map((rows) => topics.initialize(rows)),
  topic.map((row) => topics.create(row)),
  fc.tuple(topic, changes).map(([row, change]) => topics.update({ rows: [row], changes: [change] })),
  name.map((topic) => topics.delete(topic)),
  name.map((group) => groups.create(subscriptionGroup(group))),
  fc
    .tuple(name, fc.nat(20))
    .map(([group, retryMaxTimes]) =>
      groups.update({ rows: [subscriptionGroup(group, { retryMaxTimes })], changes: [{}] }),
    ),
  fc.tuple(name, fc.boolean()).map(([group, withOffsets]) => groups.delete(group, withOffsets)),
  fc
    .array(
      fc.record({ topic: name, group: name, offsets: fc.array(fc.tuple(queueId, fc.nat())).map((it) => new Map(it)) }),
      {
        maxLength: 4,
      },
    )
    .map((commits) => offsetCommands.commit(commits)),
  fc
    .record({
      op: fc.constantFrom('lock', 'unlock'),
      group: name,
      client: name,
      queues: fc.array(fc.tuple(name, queueId)),
    })
    .map(({ op, group, client, queues }) => ({
      table: 'queueLocks',
      op,
      args: [group, client, queues.map(([topic, id]) => `${topic}@${id}`)],
    })),
)

describe('the replicated tables', () => {
  test.prop([fc.array(command, { maxLength: 40 })])(
    'are equal on replicas that applied the same commands',
    (commands) => {
      const first = new Replica()
      const second = new Replica()
      commands.forEach((next, at) => first.apply(next, at))
      commands.forEach((next, at) => second.apply(next, at))
      expect(first.digests()).toEqual(second.digests())
    },
  )

  test.prop([fc.array(command, { maxLength: 40 }), fc.array(fc.nat(40)), fc.array(command, { maxLength: 10 })])(
    'are restored exactly from incremental snapshots',
    (commands, snapshotPoints, more) => {
      const replica = new Replica()
      commands.forEach((next, at) => {
        replica.apply(next, at)
        if (snapshotPoints.includes(at)) replica.saveSnapshot()
      })
      replica.saveSnapshot()
      const loaded = Replica.from(replica.snapshot)
      expect(loaded.digests()).toEqual(replica.digests())
      more.forEach((next) => {
        replica.apply(next, 1_000)
        loaded.apply(next, 1_000)
      })
      expect(loaded.digests()).toEqual(replica.digests())
    },
  )

  test.prop([fc.array(command, { maxLength: 40 })])(
    'return their rows in key order, in the format that `load` accepts',
    (commands) => {
      const replica = new Replica()
      commands.forEach((next, at) => replica.apply(next, at))
      for (const table of replica.tables) {
        const keys = [...table.rows()].map(([key]) => key)
        expect(keys).toEqual([...keys].sort())
      }
      const loaded = Replica.from(new Map(replica.tables.map((table) => [table.name, new Map(table.rows())])))
      expect(loaded.digests()).toEqual(replica.digests())
    },
  )

  test('have a digest that depends on queue offsets but not on insertion order', () => {
    expect(digestOf([1, 5], [0, 7])).toBe(digestOf([0, 7], [1, 5]))
    expect(digestOf([1, 5], [0, 7])).not.toBe(digestOf([1, 5], [0, 8]))
  })
})

describe('topics', () => {
  test('of a new group are RocketMQ’s system topics, with its queue counts and permissions', () => {
    const rows = systemTopics({
      clusterName: 'C',
      brokerName: 'b',
      autoCreateTopicEnable: true,
      defaultTopicQueueNums: 8,
      clusterTopicEnable: true,
      brokerTopicEnable: true,
      traceTopicEnable: true,
      msgTraceTopicName: 'RMQ_SYS_TRACE_TOPIC',
      reviveQueueNum: 8,
    })
    const shape = rows.map((row) => [row.topicName, row.readQueueNums, row.perm])
    expect(shape).toEqual(
      expect.arrayContaining([
        ['TBW102', 8, 7],
        ['BenchmarkTest', 1024, 6],
        ['C', 16, 7],
        ['b', 1, 7],
        ['SCHEDULE_TOPIC_XXXX', 18, 6],
        ['RMQ_SYS_TRACE_TOPIC', 1, 6],
        ['C_REPLY_TOPIC', 1, 6],
        ['rmq_sys_REVIVE_LOG_C', 8, 6],
        ['rmq_sys_SYNC_BROKER_MEMBER_b', 1, 1],
        ['RMQ_SYS_TRANS_HALF_TOPIC', 1, 6],
      ]),
    )
  })

  test('are not changed by a create command if they exist', () => {
    const { topics: table } = new Replica()
    table.apply('create', [topicConfig('T', { readQueueNums: 4 })], { timestampMs: 1 })
    const version = table.version
    table.apply('create', [topicConfig('T', { readQueueNums: 9 })], { timestampMs: 2 })
    expect(table.get('T')?.readQueueNums).toBe(4)
    expect(table.version).toBe(version)
  })

  test('lose their committed offsets when deleted', () => {
    const replica = new Replica()
    replica.apply(topics.create(topicConfig('T')), 1)
    replica.apply(offsetCommands.commit([{ topic: 'T', group: 'g', offsets: new Map([[0, 9]]) }]), 2)
    replica.apply(offsetCommands.commit([{ topic: 'TT', group: 'g', offsets: new Map([[0, 9]]) }]), 2)
    replica.apply(topics.delete('T'), 3)
    expect(replica.offsets.get('T', 'g', 0)).toBeUndefined()
    expect(replica.offsets.get('TT', 'g', 0)).toBe(9)
  })

  test('keep the attributes that an update omits', () => {
    const replica = new Replica()
    replica.apply(topics.update({ rows: [topicConfig('T')], changes: [{ '+message.type': 'FIFO' }] }), 1)
    replica.apply(topics.update({ rows: [topicConfig('T', { perm: 4 })], changes: [{}] }), 2)
    expect(replica.topics.get('T')).toMatchObject({ perm: 4, attributes: { 'message.type': 'FIFO' } })
    replica.apply(topics.update({ rows: [topicConfig('T')], changes: [{ '-message.type': '' }] }), 3)
    expect(replica.topics.get('T')?.attributes).toEqual({})
  })
})

test('a deleted group keeps its offsets unless their removal is requested', () => {
  const replica = new Replica()
  replica.apply(groups.initialize(systemGroups()), 1)
  replica.apply(groups.create(subscriptionGroup('g')), 1)
  const commit = offsetCommands.commit([{ topic: 'T', group: 'g', offsets: new Map([[0, 9]]) }])
  replica.apply(commit, 2)
  replica.apply(groups.delete('g', false), 3)
  expect(replica.offsets.get('T', 'g', 0)).toBe(9)
  replica.apply(groups.delete('g', true), 4)
  expect(replica.offsets.get('T', 'g', 0)).toBeUndefined()
  expect(replica.groups.has('TOOLS_CONSUMER')).toBe(true)
})

test('tracks reset and deleted offsets until the group commits, so that the next leader can notify consumers', () => {
  const replica = new Replica()
  const commit = (...offsets: [number, number][]): void =>
    replica.apply(offsetCommands.commit([{ topic: 'T', group: 'g', offsets: new Map(offsets) }]), 1)
  const moved = (): (readonly [number, number | undefined])[] =>
    [0, 1].filter((id) => replica.offsets.isMoved('T', 'g', id)).map((id) => [id, replica.offsets.get('T', 'g', id)])
  commit([0, 9], [1, 3])
  replica.apply(offsetCommands.reset([{ topic: 'T', group: 'g', offsets: new Map([[0, 2]]) }]), 2)
  expect(moved()).toEqual([[0, 2]])
  commit([0, 4])
  expect(moved()).toEqual([])
  replica.apply(topics.delete('T'), 3)
  commit([1, 1])
  expect(moved()).toEqual([[0, undefined]])
  replica.apply(offsetCommands.reset([{ topic: 'T', group: 'g', offsets: new Map([[1, 0]]) }]), 4)
  expect(moved()).toEqual([
    [0, undefined],
    [1, 0],
  ])
  // Its consumers may still be running with the deleted topic.
  replica.offsets.forgetGroup('g')
  expect(moved()).toEqual([[0, undefined]])
  commit([0, 0])
  expect(moved()).toEqual([[0, 0]])
})

test('a replica that starts from a snapshot knows the moved offsets, and evicts the same ones', () => {
  let index = 0
  const replicaOf = (rows: Iterable<readonly [string, unknown]>) => {
    const moved = new MovedOffsets(() => index)
    moved.load(rows)
    return { moved, offsets: new ConsumerOffsets({ moved }) }
  }
  const readers = { readers: ['g'], queues: 1_000 }
  const first = replicaOf([])
  // The order of the keys is the opposite of their age.
  for (index = 1; index <= 20; index++) first.offsets.forgetTopic(`T${99 - index}`, readers)
  const second = replicaOf(first.moved.rows())
  expect(second.offsets.isMoved('T98', 'g', 999)).toBe(true)
  for (const { offsets } of [first, second]) offsets.forgetTopic('last', readers)
  expect(digestRows(second.moved.rows())).toBe(digestRows(first.moved.rows()))
  expect(['T98', 'T96', 'T95', 'last'].map((topic) => second.offsets.isMoved(topic, 'g', 0))).toEqual([
    false,
    false,
    true,
    true,
  ])
})

function digestOf(...pairs: [number, number][]): string {
  const table = new ConsumerOffsets()
  for (const pair of pairs) {
    table.apply('commit', offsetCommands.commit([{ topic: 't', group: 'g', offsets: new Map([pair]) }]).args)
  }
  return digestRows(table.rows())
}
