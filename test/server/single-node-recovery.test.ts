/** Recovery from the last surviving replica: preconditions and crash safety. */
import { describe, expect, test } from 'vitest'
import { BufferLoan } from '../../src/lib/buffer-pool.ts'
import { decodeMembership, encodeMembership } from '../../src/broker/foundation/replication/raft-log.ts'
import { SingleNodeRecovery } from '../../src/server/single-node-recovery.ts'
import type { NodeState } from '../../src/server/node-state.ts'
import { isRemoved } from '../../src/raft/membership/memberships.ts'
import { emptyHardState, type HardState, type Membership } from '../../src/raft/protocol/types.ts'
import type { PullResult } from '../../src/store/consumequeue/consume-queue-pull.ts'
import { draftOf, withClockRunning } from '../store/commitlog/log-support.ts'
import { Machine, options } from './machine.ts'
import { entryReader, skippingUnrecoverable } from '../../src/broker/foundation/replication/state-machine.ts'

const SEGMENT = '/store/commitlog/00000000000000000000'
const ENTRIES = 6
const threeNodes: Membership = {
  voters: ['n0', 'n1', 'n2'],
  outgoing: [],
  learners: ['n4'],
  removed: ['n3'],
  addresses: { n0: '10.0.0.1:1', n1: '10.0.0.2:1' },
  clusterId: 'c',
}
const singleNode: Membership = {
  voters: ['n0'],
  outgoing: [],
  learners: [],
  removed: [[1, 4]],
  clusterId: 'c',
}

interface ReplicaOptions {
  readonly hard?: Partial<HardState>
  readonly membership?: Membership
  /** Whether the node had applied its entire log. */
  readonly isApplied?: boolean
  /** The last entry in the tables of a snapshot. */
  readonly tablesIndex?: number
}

/** A machine whose node was shut down gracefully. */
async function stopped(replica: ReplicaOptions = {}): Promise<Machine> {
  const { hard, membership = threeNodes, isApplied = true, tablesIndex } = replica
  const machine = new Machine()
  const { state, tables } = await machine.open()
  const { log, store } = state
  await state.stableStore.save({ ...emptyHardState, term: 3, vote: 'n1', isSynced: true, clusterId: 'c', ...hard })
  log.appendMembership({ index: 1, term: 1 }, encodeMembership(membership))
  for (let index = 2; index <= ENTRIES; index++) {
    log.append({ index, term: 3 }, { ...draftOf(index), queueOffsets: [index - 2] })
  }
  await log.flush()
  if (isApplied) {
    for (const { id, frame } of await entryReader(log, machine.clock)(1, ENTRIES, 2 ** 20, new BufferLoan())) {
      tables.begin(id)
      store.apply(frame)
    }
  }
  if (tablesIndex !== undefined) tables.loaded(tablesIndex)
  await withClockRunning(machine.clock, state.close())
  await state.directory.close()
  return machine
}

const openRecovery = (machine: Machine, as = options): Promise<SingleNodeRecovery> =>
  withClockRunning(machine.clock, SingleNodeRecovery.open(as, machine.process()))

interface Group {
  readonly membership: Membership
  readonly entries: number
  readonly hard: HardState
}

/** Reads the state that the next start would find. */
async function groupOn(machine: Machine): Promise<Group> {
  const { state } = await machine.open()
  const { runs, memberships } = state.log.state()
  const found = {
    membership: decodeMembership(memberships.at(-1)?.bytes ?? Buffer.alloc(0)),
    entries: runs.at(-1)?.last ?? 0,
    hard: state.stableStore.load(),
  }
  await state.abandon()
  await state.directory.close()
  return found
}

test('makes the node the only voter in a much higher term and removes all other members', async () => {
  const machine = await stopped()
  const recovery = await openRecovery(machine)
  expect([recovery.warnings, recovery.others]).toEqual([[], ['n1', 'n2', 'n4']])
  expect(recovery.end).toMatchObject({ index: ENTRIES, term: 3 })
  await recovery.forceSingleNode()
  expect(recovery.end).toMatchObject({ index: ENTRIES + 1, term: 1_000_003 })
  await withClockRunning(machine.clock, recovery.close())
  const { membership, entries, hard } = await groupOn(machine)
  expect([membership, entries]).toEqual([singleNode, ENTRIES + 1])
  expect(hard).toMatchObject({ isSynced: true, trusted: false, wasForced: true })
  await expect(openRecovery(machine)).rejects.toThrow('n0 is already the only voter of its group: start it normally')
})

test('opening the replica without recovering changes nothing', async () => {
  const machine = await stopped()
  const before = await groupOn(machine)
  await withClockRunning(machine.clock, (await openRecovery(machine)).close())
  expect(await groupOn(machine)).toEqual(before)
})

test.each([0, 0.5, 1])(
  'a power loss at any step leaves either the old or the new group (unsynced data survives with probability %d)',
  async (keep) => {
    const outcomes = new Set<string>()
    for (let step = 0; !outcomes.has('done'); step++) {
      const machine = await stopped()
      const recovery = await openRecovery(machine)
      machine.disk.crashAfter(step)
      const end = await Promise.race([
        recovery.forceSingleNode().then(() => 'done'),
        machine.disk.whenDown.then(() => 'down'),
      ])
      machine.losePower(keep)
      const { membership, entries, hard } = await groupOn(machine)
      const isNew = membership.voters.length === 1
      expect([membership, entries]).toEqual(isNew ? [singleNode, ENTRIES + 1] : [threeNodes, ENTRIES])
      // The next leader must report a possible loss.
      if (isNew) expect(hard).toMatchObject({ trusted: false, wasForced: true })
      if (end === 'done') expect(isNew).toBe(true)
      outcomes.add(end).add(isNew ? 'new' : 'old')
    }
    expect(outcomes).toEqual(new Set(['down', 'old', 'new', 'done']))
  },
)

describe('recovery proceeds with a warning', () => {
  test.each<[string, ReplicaOptions]>([
    ['its initial sync is incomplete', { hard: { isSynced: false } }],
    ['its log is untrusted', { hard: { trusted: false } }],
    ['the node had already been removed', { membership: { ...threeNodes, voters: ['n1', 'n2'], removed: ['n0'] } }],
  ])('if %s', async (warning, replicaOptions) => {
    const machine = await stopped(replicaOptions)
    const recovery = await openRecovery(machine)
    expect(recovery.warnings).toEqual([expect.stringContaining(warning)])
    await recovery.forceSingleNode()
    await withClockRunning(machine.clock, recovery.close())
    const { membership, hard } = await groupOn(machine)
    expect(membership.voters).toEqual(['n0'])
    expect(isRemoved(membership, 'n0')).toBe(false)
    expect(hard.isSynced).toBe(true)
  })

  test('if the node was copying the log after a snapshot, and its tables take the commands of new entries', async () => {
    const machine = await stopped({ tablesIndex: 100 })
    const recovery = await openRecovery(machine)
    expect(recovery.warnings).toEqual([expect.stringContaining('still copying the rest')])
    await recovery.forceSingleNode()
    await withClockRunning(machine.clock, recovery.close())
    const { tables } = await machine.open()
    expect(tables.lastAppliedIndex).toBe(ENTRIES + 1)
  })

  test('if applied entries are corrupt', async () => {
    const machine = await stopped()
    machine.disk.flip(SEGMENT, 400, 1)
    machine.disk.remove(`${SEGMENT}.index`)
    const recovery = await openRecovery(machine)
    expect(recovery.warnings).toEqual([expect.stringContaining('corrupt entries')])
    await withClockRunning(machine.clock, recovery.close())
  })
})

async function withCorruptEntry(membership: Membership): Promise<Machine> {
  const machine = await stopped({ membership, isApplied: false })
  machine.disk.flip(SEGMENT, 400, 1)
  return machine
}

/** Starts the recovered node and applies its entire log. */
async function started(machine: Machine): Promise<NodeState> {
  const { state, tables } = await machine.open()
  const { log, unrecoverable, store } = state
  const entries = skippingUnrecoverable(log, unrecoverable)
  for (let next = 1; next <= log.end.index;) {
    for (const { id, frame } of await entryReader(entries, machine.clock)(
      next,
      log.end.index,
      2 ** 20,
      new BufferLoan(),
    )) {
      tables.begin(id)
      store.apply(frame)
      next = id.index + 1
    }
  }
  return state
}

describe('corrupt entries that are not yet applied', () => {
  test('are marked unrecoverable, and the remaining entries are applied with their queue offsets intact', async () => {
    const machine = await withCorruptEntry(threeNodes)
    const recovery = await openRecovery(machine)
    expect(recovery.warnings).toEqual([expect.stringContaining('corrupt entries')])
    expect(recovery.corruptRanges).toMatchObject([{ first: 3, last: 3 }])
    await recovery.forceSingleNode()
    await withClockRunning(machine.clock, recovery.close())
    const { store, early } = await started(machine)
    expect(store.queueBounds('orders', 0)).toEqual({ min: 0, max: ENTRIES - 1 })
    const pullFrom = (queueOffset: number): Promise<PullResult> =>
      Promise.resolve(store.pull({ topic: 'orders', queueId: 0, queueOffset, maxCount: 32, maxBytes: 2 ** 20 }))
    expect(await pullFrom(0)).toMatchObject({ count: 1, nextQueueOffset: 1 })
    await expect(pullFrom(1)).rejects.toMatchObject({ code: 'STORE_CORRUPT' })
    expect(await pullFrom(2)).toMatchObject({ count: 3, nextQueueOffset: ENTRIES - 1 })
    // The loss that the next leader reports.
    const [offset = 0, end = 0] = early.value.corrupt ?? []
    expect(end - offset).toBe(recovery.corruptBytes)
  })

  test('are skipped on a node that is already the only voter, which only adds the demand for a gap', async () => {
    const machine = await withCorruptEntry({ voters: ['n0'], outgoing: [], learners: ['n1'], clusterId: 'c' })
    const before = await groupOn(machine)
    const recovery = await openRecovery(machine)
    expect([recovery.isAlone, recovery.others]).toEqual([true, []])
    await recovery.forceSingleNode()
    await withClockRunning(machine.clock, recovery.close())
    expect(await groupOn(machine)).toEqual({ ...before, entries: ENTRIES + 1 })
    await expect(openRecovery(machine)).rejects.toThrow('n0 is already the only voter of its group: start it normally')
    expect((await started(machine)).store.appliedIndex).toBe(ENTRIES + 1)
  })
})

describe('recovery rejects', () => {
  test('a directory without node data', async () => {
    await expect(openRecovery(new Machine())).rejects.toMatchObject({ code: 'STORE_NOT_DATA_DIRECTORY' })
  })

  test('a node that never received the log', async () => {
    const machine = new Machine()
    const { state } = await machine.open()
    await withClockRunning(machine.clock, state.close())
    await state.directory.close()
    await expect(openRecovery(machine)).rejects.toThrow('n0 never received the group')
  })

  test('a slave, and explains the required configuration', async () => {
    const machine = await stopped()
    const slave = {
      ...options,
      role: 'slave',
      nodeId: '',
      peers: [{ id: '', host: '10.0.0.1', port: 10_912 }],
    } as const
    await expect(openRecovery(machine, slave)).rejects.toThrow('dLegerSelfId=n0 and dLegerPeers=n0-10.0.0.1:10912')
  })
})
