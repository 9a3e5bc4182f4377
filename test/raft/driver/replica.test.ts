/** The driver's API: events, rejections and shutdown. */
import { expect, test } from 'vitest'
import { silentLog } from '../../../src/lib/log.ts'
import { seededRandom } from '../../../src/lib/prng.ts'
import { raftConfig, deriveTickTimes, type RaftConfig } from '../../../src/raft/protocol/config.ts'
import type { Envelope, ReplicaEvents } from '../../../src/raft/protocol/ports.ts'
import { Replica } from '../../../src/raft/driver/replica.ts'
import type { Membership } from '../../../src/raft/protocol/types.ts'
import { healthyDisk, Disk } from '../../../sim/core/disk.ts'
import { OpenDisk } from '../../../sim/core/open-disk.ts'
import { codeOf } from '../../support/error-code.ts'
import { ManualClock } from '../../support/manual-clock.ts'

/** Shared by all simulated disks, whose entries refer to memberships by position in this list. */
const memberships: Membership[] = []

interface Fixture {
  readonly replica: Replica<number>
  readonly clock: ManualClock
  readonly events: string[]
  readonly sent: Envelope[]
  /** Completes all pending disk operations. */
  readonly sync: () => Promise<void>
}

function createReplica(
  voters: readonly string[] = ['n0'],
  config: Partial<RaftConfig> = {},
  disk = new Disk(0),
): Fixture {
  const clock = new ManualClock()
  const events: string[] = []
  const sent: Envelope[] = []
  let io: (() => void)[] = []
  const open = new OpenDisk(
    disk,
    {
      random: seededRandom(1),
      later: (_delayMs, done) => io.push(done),
      digestAt: () => 0,
      memberships,
      rejected() {},
      onWrite() {},
      diverged() {},
    },
    () => healthyDisk,
  )
  const handlers: ReplicaEvents = {
    committed: (index) => events.push(`committed ${index}`),
    roleChanged: (state) => events.push(`${state.role} ${state.term}`),
    truncated: (index) => events.push(`truncated ${index}`),
    stable: (index) => events.push(`stable ${index}`),
    snapshotInstalled: (state) => events.push(`snapshot ${state.start.index}`),
    fatal: (error) => events.push(`fatal ${error.message}`),
  }
  const replica = new Replica<number>({
    id: 'n0',
    config: raftConfig(config),
    peers: { voters, outgoing: [], learners: [] },
    store: open,
    stableStore: open,
    transport: { send: (_to, envelope) => sent.push(envelope) },
    clock,
    random: seededRandom(2),
    events: handlers,
    log: silentLog,
  })
  const settle = async (): Promise<void> => {
    for (let round = 0; round < 10; round++) {
      await Promise.resolve()
      clock.turn()
    }
  }
  const sync = async (): Promise<void> => {
    await settle()
    while (io.length > 0) {
      const due = io
      io = []
      for (const done of due) done()
      await settle()
    }
  }
  return { replica, clock, events, sent, sync }
}

test('emits role, stable and commit events in order and never re-entrantly', async () => {
  const { replica, events, sync } = createReplica()
  replica.start()
  expect(events).toEqual([])
  await sync()
  expect(events).toEqual(['candidate 1', 'leader 1', 'stable 1', 'committed 1'])
  expect(replica.propose(7)).toEqual({ index: 2, term: 1 })
  expect(events).toHaveLength(4)
  await sync()
  expect(events.slice(4)).toEqual(['stable 2', 'committed 2'])
})

test('the cluster id is set when the first entry commits and survives a restart', async () => {
  const disk = new Disk(0)
  const first = createReplica(['n0'], {}, disk)
  first.replica.start()
  expect(first.replica.clusterId).toBeNull()
  await first.sync()
  const { clusterId } = first.replica
  expect(clusterId).toMatch(/^[0-9a-f]{32}$/)
  await first.replica.stop()
  const restarted = createReplica(['n0'], {}, disk)
  expect(restarted.replica.clusterId).toBe(clusterId)
})

test('rejects a log whose cluster id differs from the hard state', async () => {
  const disk = new Disk(0)
  const first = createReplica(['n0'], {}, disk)
  first.replica.start()
  await first.sync()
  disk.endSave({ ...disk.hard, clusterId: 'another' })
  expect(() => createReplica(['n0'], {}, disk)).toThrow('the hard state to another')
})

test('rejects proposals above maxUncommittedEntries as busy until entries commit', async () => {
  const { replica, sync } = createReplica(['n0'], { maxUncommittedEntries: 3 })
  replica.start()
  await sync()
  for (let value = 0; value < 3; value++) expect(replica.propose(value)).toBeDefined()
  expect(replica.propose(3)).toBeUndefined()
  expect(replica.proposalRejection()).toBe('busy')
  await sync()
  expect(replica.proposalRejection()).toBeUndefined()
})

test('rejects proposals above maxUncommittedBytes as busy', async () => {
  const { replica, sync } = createReplica(['n0'], { maxUncommittedBytes: 64, maxAppendBytes: 32, maxInflightBytes: 64 })
  replica.start()
  await sync()
  replica.propose(1)
  replica.propose(2)
  expect(replica.proposalRejection()).toBe('busy')
})

test('a follower rejects proposals, reads and leadership transfers', async () => {
  const { replica } = createReplica(['n0', 'n1', 'n2'])
  replica.start()
  expect(replica.proposalRejection()).toBe('notLeader')
  expect(replica.propose(1)).toBeUndefined()
  expect(await codeOf(replica.readIndex())).toBe('RAFT_NOT_LEADER')
  expect(await codeOf(replica.transferLeadership('n1'))).toBe('RAFT_NOT_LEADER')
})

test('rejects a leadership transfer to itself or to a non-member', async () => {
  const { replica, sync } = createReplica()
  replica.start()
  await sync()
  expect(await codeOf(replica.transferLeadership('n0'))).toBe('RAFT_BAD_TARGET')
  expect(await codeOf(replica.transferLeadership('stranger'))).toBe('RAFT_BAD_TARGET')
})

test('rejects reads above maxReadWaiters, and pending reads on stop', async () => {
  const { replica, sync } = createReplica(['n0'], { maxReadWaiters: 2 })
  replica.start()
  await sync()
  const waiting = [codeOf(replica.readIndex()), codeOf(replica.readIndex())]
  expect(await codeOf(replica.readIndex())).toBe('RAFT_BUSY')
  await replica.stop()
  expect(await Promise.all(waiting)).toEqual(['RAFT_STOPPED', 'RAFT_STOPPED'])
  expect(await codeOf(replica.readIndex())).toBe('RAFT_STOPPED')
})

test('flush processes proposals without waiting for the end of the turn', async () => {
  const { replica, events, sync } = createReplica()
  replica.start()
  await sync()
  replica.propose(1)
  replica.flush()
  expect(replica.status()).toMatchObject({ role: 'leader', lastIndex: 2, commitIndex: 1, stableIndex: 1 })
  await sync()
  expect(events.at(-1)).toBe('committed 2')
})

test('a leader with a full disk and no successor is read-only until space is freed', async () => {
  const { replica, clock, sync } = createReplica()
  replica.start()
  await sync()
  replica.setHealth({ diskFull: true })
  clock.advance(5000)
  await sync()
  expect([replica.status().role, replica.proposalRejection()]).toEqual(['leader', 'diskFull'])
  replica.setHealth({ diskFull: false })
  expect(replica.proposalRejection()).toBeUndefined()
})

test('stop waits for in-flight disk operations', async () => {
  const { replica, sync } = createReplica()
  replica.start()
  await sync()
  replica.propose(1)
  replica.flush()
  let stopped = false
  const stop = replica.stop().then(() => {
    stopped = true
  })
  await Promise.resolve()
  await Promise.resolve()
  expect(stopped).toBe(false)
  await sync()
  await stop
  expect(stopped).toBe(true)
})

test('derives the longest tick interval that the timeouts allow', () => {
  const times = { heartbeatMs: 100, electionTimeoutMinMs: 500, electionTimeoutMaxMs: 1_000 }
  for (const [change, tickMs, stallMs] of [
    [{}, 50, 200],
    [{ heartbeatMs: 250 }, 50, 200],
    [{ heartbeatMs: 10 }, 5, 200],
    [{ electionTimeoutMaxMs: 520 }, 10, 200],
    [{ heartbeatMs: 10, electionTimeoutMinMs: 20, electionTimeoutMaxMs: 21 }, 0.5, 10],
  ] as const) {
    const all = { ...times, ...change }
    expect(raftConfig({ ...all, ...deriveTickTimes(all) })).toMatchObject({ tickMs, stallMs })
  }
})

test('rejects invalid options and names the violated rule', () => {
  expect(() => raftConfig({ heartbeatMs: 400 })).toThrow('electionTimeoutMinMs must be at least twice heartbeatMs')
  expect(() => raftConfig({ electionTimeoutMaxMs: 500 })).toThrow('electionTimeoutMaxMs')
  expect(() => raftConfig({ tickMs: 150 })).toThrow('tickMs')
  expect(() => raftConfig({ stallMs: 10 })).toThrow('stallMs must be above tickMs')
  expect(() => raftConfig({ stallMs: 600 })).toThrow('stallMs must be below electionTimeoutMinMs')
  expect(() => raftConfig({ maxInflightBytes: 10 })).toThrow('maxInflightBytes')
  expect(() => raftConfig({ maxUncommittedBytes: 10 })).toThrow('maxUncommittedBytes')
  expect(() => raftConfig({ maxReadWaiters: 0 })).toThrow('maxReadWaiters must be a positive number')
  expect(raftConfig({ heartbeatMs: 50 })).toMatchObject({ heartbeatMs: 50, electionTimeoutMinMs: 500 })
})
