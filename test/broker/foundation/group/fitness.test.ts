import { describe, expect, test } from 'vitest'
import { RemoteChecks } from '../../../../src/broker/foundation/group/balancer-reach.ts'
import { Fitness, type FitnessDeps } from '../../../../src/broker/foundation/group/fitness.ts'
import { SlowDisk } from '../../../../src/broker/foundation/group/slow-disk.ts'
import type { ServiceHandler } from '../../../../src/broker/foundation/peers/service-handlers.ts'
import { Leadership } from '../../../../src/broker/foundation/replication/leadership.ts'
import { present } from '../../../../src/lib/assert.ts'
import { seededRandom } from '../../../../src/lib/prng.ts'
import type { FollowerStatus } from '../../../../src/raft/core/status.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { RecordedLog } from '../../../support/recorded-log.ts'
import { leaderStatus } from '../../../support/replica-status.ts'
import { testTasks } from '../../../support/tasks.ts'

const IDS = ['n0', 'n1', 'n2']
const ENTRY_BYTES = 100_000
const payload = Buffer.alloc(0)
const never = (): Promise<never> => new Promise(() => {})

/**
 * A node whose Raft state the test sets. It shares its host with a name server, which has the node's id as its address.
 */
class Node {
  readonly id: string
  readonly fitness: Fitness
  readonly leadership: Leadership
  readonly log = new RecordedLog()
  readonly handlers = new Map<string, ServiceHandler>()
  readonly machine = { appliedIndex: 1, committedIndex: 1 }
  readonly slowDisk = new SlowDisk({ limitMs: 500, windowMs: 2_000 })
  readonly reserve = { isReleased: false }
  readonly hardStateSaves = { started: 0, completed: 0 }
  readonly transfers: string[] = []
  isDiskFull = false
  unwrittenEntries = 0
  uncommittedEntries = 0
  nameServers = IDS
  hasDescriptors = true
  areProposalsStarved = false
  isChecked = true
  checks = 0
  readonly ignored: (string | undefined)[] = []
  isSuspect = false
  isSynced = true
  /** The error of every connection from or to this node. */
  linkError: string | undefined

  constructor(id: string, clock: ManualClock, nodes: ReadonlyMap<string, Node>) {
    this.id = id
    this.leadership = new Leadership({
      readIndex: never,
      whenApplied: never,
      sendsApplied: () => undefined,
      isSlave: false,
      clock,
      electionTimeoutMaxMs: 1_000,
    })
    const nodeOf = (peer: string): Node => present(nodes.get(peer), peer)
    const peers: FitnessDeps['peers'] = fakeDeps({
      ids: IDS.filter((peer) => peer !== id),
      handle: (method, handler) => void this.handlers.set(method, handler),
      isConnected: (peer) => peers.dialFailureOf(peer) === undefined,
      isReachable: () => false,
      ignoreRaftOf: (peer) => void this.ignored.push(peer),
      dialFailureOf: (peer) => {
        const code = this.linkError ?? nodeOf(peer).linkError
        return code === undefined ? undefined : { code, message: code }
      },
      async sendRequest(peer, { method, meta }) {
        if (peers.dialFailureOf(peer)) throw new Error('unreachable')
        return { ...(await present(nodeOf(peer).handlers.get(method), method)(id, meta, payload)), payload }
      },
      request: (peer, request, done) =>
        void peers.sendRequest(peer, request).then((response) => done(undefined, response)),
    })
    const isDiskFull = (): boolean => this.isDiskFull
    this.fitness = new Fitness(
      fakeDeps({
        clock,
        peers,
        log: this.log,
        machine: this.machine,
        leadership: this.leadership,
        hardStateSaves: this.hardStateSaves,
        tasks: testTasks({ clock }),
        options: { raftElectionTimeoutMaxMs: 1_000, raftMaxInflightBytes: 8 << 20, slowDiskLimitMs: 500 },
        state: {
          slowDisk: this.slowDisk,
          reserve: this.reserve,
          get isDiskFull() {
            return isDiskFull()
          },
          log: { byteLength: (first, last) => (last - first + 1) * ENTRY_BYTES },
        },
        balancerChecks: () => (this.isChecked ? ++this.checks : this.checks),
        areProposalsStarved: () => this.areProposalsStarved,
        canOpenFile: () => this.hasDescriptors,
        nameServers: () => IDS,
        probeNameServer: (address) =>
          Promise.resolve(this.nameServers.includes(address) ? { address, isLocal: address === id } : undefined),
        replica: {
          status: () =>
            leaderStatus({
              ...this.leadership.view,
              id,
              isSynced: this.isSynced,
              members: { voters: IDS, outgoing: [], learners: [] },
              commitIndex: this.machine.committedIndex,
              stableIndex: this.machine.committedIndex + this.uncommittedEntries,
              lastIndex: this.machine.committedIndex + this.unwrittenEntries,
              progress: Object.fromEntries(
                this.leadership.isReady ? peers.ids.map((peer) => [peer, nodeOf(peer).progress]) : [],
              ),
            }),
          setHealth: (health) => {
            this.isSuspect = health.avoidsLeadership === true
          },
          transferLeadership: (to) => (this.transfers.push(to), never()),
        },
      }),
    )
  }

  get progress(): FollowerStatus {
    const match = this.machine.committedIndex
    const contact = { lastContactMs: this.linkError === undefined ? 0 : 9_000, isDisconnected: false }
    return {
      ...contact,
      match,
      next: match + 1,
      state: 'replicate',
      lagEntries: 0,
      isSynced: this.isSynced,
      isHealthy: !this.isSuspect,
    }
  }

  get unfit(): string[] {
    return this.fitness.unfitMembers.map(({ member, cause }) => `${member} ${cause}`)
  }

  follow(leader: string | null): void {
    this.leadership.roleChanged({ role: leader === this.id ? 'leader' : 'follower', term: 1, leader })
    this.leadership.applied(1)
  }

  applyTo(index: number): void {
    this.machine.appliedIndex = index
    this.machine.committedIndex = index
  }
}

async function group(configure?: (node: Node) => void) {
  const clock = new ManualClock()
  const nodes = new Map<string, Node>()
  const start = (id: string): Node => {
    const node = new Node(id, clock, nodes)
    nodes.set(id, node)
    configure?.(node)
    expect([node.isSuspect, node.fitness.isInService]).toEqual([true, false])
    node.follow('n0')
    return node
  }
  const wait = async (ms: number): Promise<void> => {
    for (let waitedMs = 0; waitedMs < ms; waitedMs += 100) {
      clock.advance(100)
      await new Promise(setImmediate)
    }
  }
  const started = { leader: start('n0'), follower: start('n1'), other: start('n2') }
  await wait(1_000)
  return { ...started, all: [...nodes.values()], clock, wait }
}

test('a leader transfers leadership if the balancer checks only the others, but not if the balancer restarts', async () => {
  const { leader, follower, other, all, wait } = await group()
  await wait(3_000)
  for (const node of all) node.isChecked = false
  await wait(10_000)
  for (const node of [follower, other, leader]) {
    node.isChecked = true
    await wait(1_000)
  }
  expect([leader.transfers, leader.unfit]).toEqual([[], []])
  leader.isChecked = false
  await wait(2_500)
  expect([leader.transfers, leader.unfit]).toEqual([['n1'], ['n0 client-network']])
  for (const node of all) node.follow('n1')
  await wait(1_500)
  expect([leader.fitness.isShedding, await leader.fitness.notReadyReason()]).toEqual([true, undefined])
})

describe('links that carry only heartbeats', () => {
  test("make the followers ignore the leader for a moment, if they are the leader's", async () => {
    const { leader, follower, other, wait } = await group()
    leader.linkError = 'ETIMEDOUT'
    await wait(2_500)
    expect([follower.ignored, other.ignored, follower.fitness.isInService]).toEqual([['n0'], ['n0'], true])
    leader.linkError = undefined
    await wait(5_000)
    expect(follower.ignored).toEqual(['n0', undefined])
  })

  test('make the leader shed its clients once its commits are late too', async () => {
    const { leader, wait } = await group()
    leader.linkError = 'ETIMEDOUT'
    await wait(2_500)
    expect(leader.fitness.isInService).toBe(true)
    leader.uncommittedEntries = 1
    await wait(1_500)
    expect([leader.fitness.isInService, leader.unfit[0]]).toEqual([false, 'n0 peer-network'])
  })

  test('make a follower shed its clients, whether or not it knows a leader', async () => {
    const { follower, wait } = await group()
    follower.linkError = 'ETIMEDOUT'
    await wait(2_500)
    expect(follower.unfit).toEqual(['n1 peer-network'])
    follower.follow(null)
    await wait(500)
    expect([follower.unfit, follower.ignored]).toEqual([['n1 peer-network'], []])
  })

  test('do not keep a follower with a leader that has stepped down', async () => {
    const { leader, follower, wait } = await group()
    await wait(2_000)
    leader.follow(null)
    await wait(1_000)
    expect(follower.ignored).toEqual(['n0'])
  })

  test('cause no election if all members have them', async () => {
    const { all, wait } = await group()
    for (const node of all) node.linkError = 'ETIMEDOUT'
    await wait(10_000)
    expect(all.flatMap(({ ignored }) => ignored)).toEqual([])
  })
})

describe.each<[string, string, (node: Node, nowMs: number) => unknown]>([
  ['a hung fsync', 'disk-slow', (node, nowMs) => node.slowDisk.syncStarted(nowMs)],
  [
    'a hung write',
    'disk-slow',
    (node) => {
      node.unwrittenEntries = 1
    },
  ],
  ['a hung write of the vote', 'disk-slow', (node) => node.hardStateSaves.started++],
  [
    'a lack of descriptors',
    'descriptors',
    (node) => {
      node.hasDescriptors = false
    },
  ],
  ['a stuck state machine', 'apply-lag', (node) => node.machine.committedIndex++],
  [
    'reaching only the name server on its own host',
    'client-network',
    (node) => {
      node.nameServers = [node.id]
    },
  ],
  [
    'reaching no name server',
    'client-network',
    (node) => {
      node.nameServers = []
    },
  ],
])('%s', (_name, cause, inject) => {
  test('makes the leader transfer leadership once, to a member without the fault', async () => {
    const { leader, follower, clock, wait } = await group()
    for (const node of [leader, follower]) inject(node, clock.monotonicMs())
    await wait(1_500)
    expect(leader.unfit).toEqual([])
    await wait(3_500)
    expect([leader.transfers, leader.unfit]).toEqual([['n2'], [`n0 ${cause}`, `n1 ${cause}`]])
  })

  test('changes nothing for clients if all members share it', async () => {
    const { leader, all, clock, wait } = await group()
    for (const node of all) inject(node, clock.monotonicMs())
    await wait(30_000)
    expect([leader.transfers, all.map(({ fitness }) => fitness.isInService)]).toEqual([[], [true, true, true]])
    expect(leader.log.texts.filter((text) => text.includes('no other member')).length).toBeLessThan(2)
  })
})

test('a leader with a full disk transfers leadership at once, and is fit again when it has space', async () => {
  const { leader, wait } = await group()
  await wait(2_000)
  leader.reserve.isReleased = true
  await wait(200)
  expect([leader.transfers, leader.unfit, leader.isSuspect]).toEqual([['n1'], ['n0 disk-full'], true])
  leader.reserve.isReleased = false
  await wait(200)
  expect([leader.unfit, leader.isSuspect]).toEqual([[], false])
})

test('a write that has waited for space does not count as a slow disk', async () => {
  const { leader, clock, wait } = await group()
  leader.slowDisk.syncStarted(clock.monotonicMs())
  Object.assign(leader, { unwrittenEntries: 1, isDiskFull: true })
  await wait(10_000)
  leader.slowDisk.syncEnded(clock.monotonicMs())
  Object.assign(leader, { unwrittenEntries: 0, isDiskFull: false })
  await wait(200)
  expect(leader.unfit).toEqual([])
})

test('fsyncs of 200 to 900 ms, changing at random on every node, move neither the leader nor any client', async () => {
  const { leader, all, clock, wait } = await group()
  const random = seededRandom(1)
  const disks = all.map((node) => ({ node, flushMs: 0, endsAtMs: 0 }))
  for (let elapsedMs = 0; elapsedMs < 120_000; elapsedMs += 100) {
    for (const disk of disks) {
      if (elapsedMs % 2_000 === 0) disk.flushMs = random.integer(200, 900)
      if (elapsedMs < disk.endsAtMs) continue
      disk.node.slowDisk.syncEnded(clock.monotonicMs())
      disk.node.slowDisk.syncStarted(clock.monotonicMs())
      disk.node.applyTo(elapsedMs + 1)
      disk.endsAtMs = elapsedMs + disk.flushMs
    }
    await wait(100)
    expect([leader.transfers, all.filter(({ fitness }) => fitness.isShedding).map(({ id }) => id)]).toEqual([[], []])
  }
})

test('a leader stays if the name server on its host is the only one that runs', async () => {
  const { leader, all, wait } = await group()
  for (const node of all) node.nameServers = ['n0']
  await wait(30_000)
  expect(leader.unfit).toEqual([])
})

test('a pause or starvation of the process is not blamed on the disk, and a hang is timed from its end', async () => {
  const { leader, clock, wait } = await group()
  leader.slowDisk.syncStarted(clock.monotonicMs())
  leader.unwrittenEntries = 1
  for (let turn = 0; turn < 20; turn++) {
    clock.stall(350)
    await new Promise(setImmediate)
  }
  clock.stall(2_500)
  await wait(1_800)
  expect(leader.log.texts).toEqual([])
  await wait(1_400)
  expect(leader.unfit).toEqual(['n0 disk-slow'])
})

test('slow fsyncs between two periods of starvation are not blamed on the disk', async () => {
  const { leader, clock, wait } = await group()
  for (let round = 0; round < 5; round++) {
    leader.slowDisk.syncStarted(clock.monotonicMs())
    await wait(600)
    leader.slowDisk.syncEnded(clock.monotonicMs())
    await wait(200)
    clock.stall(600)
    await wait(200)
  }
  expect(leader.log.texts).toEqual([])
})

test('starvation that only the proposals notice is not blamed on the disk', async () => {
  const { leader, clock, wait } = await group()
  leader.slowDisk.syncStarted(clock.monotonicMs())
  leader.areProposalsStarved = true
  await wait(5_000)
  expect(leader.unfit).toEqual([])
  leader.areProposalsStarved = false
  await wait(3_000)
  expect(leader.unfit).toEqual(['n0 disk-slow'])
})

describe('a follower', () => {
  test('is stale while it lacks even one entry that the group applied 2 s ago', async () => {
    const { leader, follower, other, wait } = await group()
    for (const node of [leader, other]) node.applyTo(2)
    await wait(1_800)
    expect(follower.fitness.isInService).toBe(true)
    await wait(1_400)
    expect([follower.leadership.isStale, follower.fitness.isInService]).toEqual([true, false])
    expect([leader.unfit, leader.fitness.isFit('n1')]).toEqual([['n1 peer-network'], false])
    follower.applyTo(2)
    await wait(600)
    expect([follower.leadership.isStale, follower.fitness.isInService, leader.unfit]).toEqual([false, true, []])
  })

  test('that keeps a short distance is fit', async () => {
    const { leader, follower, other, wait } = await group()
    for (let index = 50; index < 1_000; index += 10) {
      for (const node of [leader, other]) node.applyTo(index)
      follower.applyTo(index - 40)
      await wait(100)
    }
    expect([await follower.fitness.notReadyReason(), follower.log.texts]).toEqual([undefined, []])
  })

  test('is not ready while it lacks many bytes or old entries, however few the entries are', async () => {
    const { leader, follower, wait } = await group()
    leader.applyTo(400)
    expect(await follower.fitness.notReadyReason()).toBe('this node is catching up with the leader')
    follower.applyTo(399)
    await wait(1_200)
    expect(await follower.fitness.notReadyReason()).toBe('this node is catching up with the leader')
    follower.applyTo(400)
    expect(await follower.fitness.notReadyReason()).toBeUndefined()
  })

  test('is not ready after a start until it has applied the log, nor without its data or its leader', async () => {
    const { follower } = await group((node) => {
      node.machine.appliedIndex = node.id === 'n1' ? 0 : 1
    })
    expect([await follower.fitness.notReadyReason(), follower.isSuspect]).toEqual([
      'this node is still applying committed entries',
      true,
    ])
    follower.linkError = 'ETIMEDOUT'
    expect(await follower.fitness.notReadyReason()).toBe('the leader is not responding')
    follower.isSynced = false
    expect(await follower.fitness.notReadyReason()).toBe('initial sync in progress')
    follower.follow(null)
    expect(await follower.fitness.notReadyReason()).toBe('no leader')
  })

  test.each([
    ['ETIMEDOUT', 'peer-network'],
    ['EAI_AGAIN', 'name-resolution'],
  ])('that is cut off with %s sheds its clients, but not for the length of an election', async (code, cause) => {
    const { leader, follower, wait } = await group()
    follower.linkError = code
    follower.follow(null)
    await wait(1_800)
    expect(follower.fitness.isInService).toBe(true)
    await wait(3_000)
    expect([follower.fitness.isShedding, follower.unfit, leader.unfit]).toEqual([
      true,
      [`n1 ${cause}`],
      ['n1 unreachable'],
    ])
  })

  test('keeps its clients if the other members have stopped', async () => {
    const { leader, follower, other, wait } = await group()
    for (const node of [leader, other]) node.linkError = 'ECONNREFUSED'
    follower.follow(null)
    await wait(10_000)
    expect(follower.log.texts).toEqual([])
  })

  test('stays in service if no member has a leader', async () => {
    const { all, wait } = await group()
    for (const node of all) node.follow(null)
    await wait(10_000)
    expect(all.map(({ fitness }) => fitness.isInService)).toEqual([true, true, true])
  })
})

test.each([
  ['on this host', '127.0.0.1', 0],
  ['on another host', '10.0.0.9', 2],
])('attributes a health check that was reset before it was accepted to a balancer %s', (_, host, count) => {
  const checks = new RemoteChecks()
  for (const remoteHost of ['', host, '']) checks.add(remoteHost)
  expect(checks.count).toBe(count)
})
