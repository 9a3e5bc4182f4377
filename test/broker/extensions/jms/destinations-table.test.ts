import { pack, unpack } from 'msgpackr'
import { expect, test } from 'vitest'
import type { Command } from '../../../../src/broker/foundation/common/ports.ts'
import {
  DestinationServices,
  type DestinationServicesDeps,
} from '../../../../src/broker/extensions/jms/destination-services.ts'
import {
  destinationCommands as commands,
  DestinationsTable,
} from '../../../../src/broker/extensions/jms/destinations-table.ts'
import { ConsumerOffsets } from '../../../../src/broker/foundation/metadata/consumer-offsets.ts'
import { createSubscriptionGroups } from '../../../../src/broker/foundation/metadata/subscription-groups.ts'
import { present } from '../../../../src/lib/assert.ts'
import { LeaseSilences } from '../../../../src/broker/foundation/leases/silences.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { testTasks } from '../../../support/tasks.ts'
import type { InTerm } from '../../../../src/broker/foundation/tasks/terms.ts'
import { QueueView } from '../../../../src/store/consumequeue/queue-view.ts'

const topic = 'orders'
const group = 'JMS_Q_orders'
const definition = {
  topic,
  address: topic,
  kind: 'queue',
  name: '',
  isShared: true,
  selector: '',
  excludedOrigin: '',
} as const

/** After every command, the table is replaced by one loaded from its incremental snapshots. */
function restartingTable() {
  const offsets = new ConsumerOffsets()
  const groups = createSubscriptionGroups({ deleted: (name) => table.forgetGroup(name) })
  const create = () => new DestinationsTable(fakeDeps({ topics: { has: () => true }, groups, offsets }))
  const stored = new Map<string, unknown>()
  let table = create()
  const apply = ({ op, args }: Command): unknown => {
    const result = table.apply(op, [unpack(pack(args[0]))])
    for (const [key, row] of table.takeChanges()) {
      if (row === undefined) stored.delete(key)
      else stored.set(key, JSON.parse(JSON.stringify(row)))
    }
    const rows = [...table.rows()]
    table = create()
    table.load(stored)
    expect([...table.rows()]).toEqual(rows)
    return result
  }
  apply(commands.openLease({ id: 'lease', username: '', clientId: 'id', durationMs: 1, commits: {} }))
  apply(commands.openConsumer({ id: 'consumer', lease: 'lease', definition, starts: [] }))
  const take = (attempt: number, received: number, from: number, taken: number[]): unknown => {
    const queues = [{ topic, queueId: 0, from, next: 2, taken, passed: [], dropped: [] }]
    return apply(commands.take({ consumer: 'consumer', attempt, received, queues }))
  }
  const pending = (queueOffset: number) => table.backlogs.pending(group, { topic, queueId: 0, queueOffset })
  return { apply, take, pending, committed: () => offsets.get(topic, group, 0), keys: () => [...stored.keys()] }
}

const accept = (queueOffset: number, attempt: number) =>
  ({ consumer: 'consumer', topic, queueId: 0, queueOffset, attempt, outcome: 'accept' }) as const

test('releases the messages of a take whose response was lost, and ignores late requests', () => {
  const { apply, take, pending } = restartingTable()
  expect(take(1, 0, -1, [0, 1])).toMatchObject([{ failures: 0 }, { failures: 0 }])
  expect(take(2, 0, 2, [])).toBe(false)
  apply(commands.undoTake({ consumer: 'consumer', attempt: 2, received: 0 }))
  expect(take(1, 0, 2, [0])).toBe(false)
  expect(take(2, 0, 2, [0])).toMatchObject([{ failures: 0 }])
  apply(commands.undoTake({ consumer: 'consumer', attempt: 1, received: 0 }))
  apply(commands.settle({ settlements: [accept(0, 1)] }))
  expect([pending(0)?.holder, pending(1)?.holder]).toEqual(['consumer', ''])
})

test('commits the first unacknowledged offset, and returns messages when the lease ends', () => {
  const { apply, take, pending, committed, keys } = restartingTable()
  take(1, 0, -1, [0, 1])
  expect(committed()).toBe(0)
  apply(commands.commit({ lease: 'lease', slot: 0, sequence: 1, settlements: [accept(0, 1)] }))
  expect(committed()).toBe(1)
  expect(apply(commands.openLease({ id: 'other', username: '', clientId: 'id', durationMs: 1, commits: {} }))).toBe(
    false,
  )
  apply(commands.closeLease({ id: 'lease' }))
  expect(pending(1)).toMatchObject({ holder: '', failures: 0, interruptions: 1 })
  expect(keys().sort()).toEqual([`b${topic}@${group}@0`, `s${group}`])
})

test('leases that keep ending make suspects, but never dead letters', () => {
  const { apply, take, pending } = restartingTable()
  const histories = Array.from({ length: 20 }, (_, at) => {
    const taken = take(1, 0, at === 0 ? -1 : 2, [0])
    apply(commands.closeLease({ id: 'lease' }))
    apply(commands.openLease({ id: 'lease', username: '', clientId: 'id', durationMs: 1, commits: {} }))
    apply(commands.openConsumer({ id: 'consumer', lease: 'lease', definition, starts: [] }))
    return taken
  })
  expect([0, 1, 2, 19].flatMap((at) => histories[at])).toEqual([
    { failures: 0, isSuspect: false },
    { failures: 1, isSuspect: false },
    { failures: 1, isSuspect: true },
    { failures: 1, isSuspect: true },
  ])
  expect(pending(0)?.holder).toBe('')
})

test('remembers a refusal until its consumer closes', () => {
  const { apply, take, pending } = restartingTable()
  take(1, 0, -1, [0, 1])
  apply(commands.settle({ settlements: [{ ...accept(0, 1), outcome: 'refuse' }, accept(1, 1)] }))
  expect(pending(0)).toMatchObject({ holder: '', failures: 0, refusers: new Set(['consumer']) })
  apply(commands.closeConsumer({ id: 'consumer', outcome: 'release' }))
  expect(pending(0)?.refusers).toBeUndefined()
})

test.each([
  [100_000, true],
  [99_999, false],
])('a queue with %i returned messages is reported as full, and examined again: %s', (count, isRescanned) => {
  const groups = createSubscriptionGroups({ deleted: () => {} })
  const table = new DestinationsTable(fakeDeps({ topics: { has: () => true }, groups, offsets: new ConsumerOffsets() }))
  const taken = Array.from({ length: count }, (_, at) => at)
  const queues = [{ topic, queueId: 0, from: -1, next: count, taken, passed: [], dropped: [] }]
  for (const { op, args } of [
    commands.openLease({ id: 'lease', username: '', clientId: '', durationMs: 600_000, commits: {} }),
    commands.openConsumer({ id: 'consumer', lease: 'lease', definition, starts: [] }),
    commands.take({ consumer: 'consumer', attempt: 1, received: 0, queues }),
    commands.undoTake({ consumer: 'consumer', attempt: 2, received: 0 }),
  ]) {
    table.apply(op, args)
  }
  table.backlogs.get({ topic, group, queueId: 0 })?.scanned.set('consumer', count)
  const clock = new ManualClock()
  const woken = new Set<string>()
  const warnings: object[] = []
  const deps: unknown = {
    log: { warn: (fields: object) => warnings.push(fields) },
    table,
    clock,
    tasks: testTasks({ clock }),
    term: { isCurrent: true, onEnd() {} },
    leaseSilences: new LeaseSilences(),
    featureLevel: { current: 1 },
    leadership: { isReady: true, term: 1 },
    topics: { get: (name: string) => (name === topic ? { readQueueNums: 1, attributes: {} } : undefined) },
    store: { queue: () => new QueueView(count, count) },
    polls: { wake: (name: string) => woken.add(name) },
    placements: { holdingOf: () => ({ state: 'held' }) },
  }
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- only these dependencies are used
  const { dispatcher } = new DestinationServices(deps as InTerm<DestinationServicesDeps>)
  const consumer = present(table.consumers.get('consumer'), 'the consumer is open')
  expect(dispatcher.hasWork(consumer, topic)).toBe(false)
  clock.advance(60_000)
  expect([dispatcher.hasWork(consumer, topic), woken.has(topic)]).toEqual([isRescanned, isRescanned])
  expect(warnings).toEqual(isRescanned ? [{ topic, group, queueId: 0, held: 0, available: count }] : [])
})
