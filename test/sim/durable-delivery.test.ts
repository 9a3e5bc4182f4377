/** Under async flush, a send does not wait for an fsync, and a consumer sees only what has had one. */
import { expect, onTestFinished, test } from 'vitest'
import type { Cluster, ClusterDeps } from '../../sim/node/cluster.ts'
import { noDiskFaults } from '../../sim/node/disk.ts'
import { createHarness, tearDown } from '../../sim/node/harness.ts'
import { addressOf, type Machine } from '../../sim/node/machine.ts'
import { expectRecovery } from '../../sim/node/recovery-phase.ts'
import { bootstrap } from '../../sim/node/scope/run-seed.ts'
import { GAP_STEP } from '../../src/domain/queue-gaps.ts'
import { MINIMUM_LEVEL } from '../../src/domain/feature-levels.ts'
import { present } from '../../src/lib/assert.ts'
import { decodeOffsetMessageId } from '../../src/message/message-id.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { from, gappedGroup, NEW, OLD, topic } from './gapped-group.ts'
import { atLevel, bodiesOf } from './scripted-requests.ts'

/** Far below the 100 ms that a node waits before it flushes by itself. */
const PROMPT_MS = 40
const HELD_PULL = {
  maxMsgNums: 32,
  sysFlag: 6,
  commitOffset: 0,
  suspendTimeoutMillis: 9_000,
  subscription: '*',
  subVersion: 0,
}

async function asyncGroup(deps: Partial<ClusterDeps> = {}, configure?: (cluster: Cluster) => void) {
  const group = await gappedGroup({ nodes: 3, losesCommits: false, ...deps }, configure)
  const { cluster, host, leader } = group
  await group.define()
  await group.put(OLD)
  await group.wait(2_000)
  const statusOf = async (): Promise<ReadonlyMap<string, string>> =>
    group.run(host.admin.runtimeInfo(addressOf(leader())))
  return {
    ...group,
    follower: () =>
      present(
        cluster.machines.find((one) => one !== leader()),
        'a follower',
      ),
    async uncommitted(this: void): Promise<number> {
      const status = await statusOf()
      return Number(status.get('raftmq.lastIndex')) - Number(status.get('raftmq.commitIndex'))
    },
    /** A pull that waits at the end of the queue. */
    waitingPull(this: void, at: Machine): Promise<string[]> {
      const header = { consumerGroup: 'G', topic, queueId: 0, queueOffset: OLD.length, ...HELD_PULL }
      return host.invoke(addressOf(at), { code: RequestCode.PULL_MESSAGE, header }).then(bodiesOf)
    },
    async elapsedMs(this: void, work: () => Promise<unknown>): Promise<number> {
      const startMs = cluster.scheduler.nowMs
      await work()
      return cluster.scheduler.nowMs - startMs
    },
  }
}

test.each([
  [1, 'sync'],
  [3, 'sync'],
  [3, 'async'],
] as const)('a power loss of %i nodes with %s replication leaves no phantom and no gap', async (nodes, replication) => {
  const { cluster, host, run, leader, put, read, recover } = await asyncGroup({
    nodes,
    modes: { flush: 'async', replication },
  })
  await recover(async () => {
    expect(await put(['lost'])).toBe(OLD.length)
    for (const machine of cluster.machines) expect(await read(0, {}, machine)).toEqual(from(0, OLD))
  })
  await put(NEW)
  await cluster.run(cluster.scheduler.nowMs + 1_000)
  expect(await read()).toEqual(from(0, [...OLD, ...NEW]))
  const status = await run(host.admin.runtimeInfo(addressOf(leader())))
  expect(JSON.parse(status.get('raftmq.losses') ?? '')).toMatchObject([{ isUnclean: true }])
})

test('at the previous level, a consumer may see a lost message, and a gap protects it', async () => {
  const { put, read, recover } = await asyncGroup({}, (cluster) => {
    cluster.moreFeaturesOf = () => [atLevel(MINIMUM_LEVEL)]
  })
  await recover(async () => {
    await put(['lost'])
    expect(await read()).toEqual(from(0, [...OLD, 'lost']))
  })
  const base = await put(NEW)
  expect(base).toBeGreaterThan(GAP_STEP)
  expect(await read(OLD.length + 1)).toEqual(from(base, NEW))
})

test.each(['leader', 'follower'] as const)(
  'a consumer that waits on the %s has a message flushed at once',
  async (role) => {
    const group = await asyncGroup()
    const pull = group.waitingPull(group[role]())
    await group.wait(1_000)
    const deliver = async (): Promise<void> => {
      await group.put(['new'])
      expect(await group.run(pull)).toEqual(['new'])
    }
    expect(await group.elapsedMs(deliver)).toBeLessThan(PROMPT_MS)
  },
)

test.each(['leader', 'follower'] as const)('so has one that arrives on the %s after the send', async (role) => {
  const group = await asyncGroup()
  await group.put(['new'])
  const deliver = async () => expect(await group.run(group.waitingPull(group[role]()))).toEqual(['new'])
  expect(await group.elapsedMs(deliver)).toBeLessThan(PROMPT_MS)
})

test('nothing is flushed early once the consumers have left', async () => {
  const { put, read, wait, uncommitted, follower } = await asyncGroup()
  await read()
  await read(0, {}, follower())
  await wait(1_000)
  await put(NEW)
  await wait(PROMPT_MS)
  expect(await uncommitted()).toBe(NEW.length)
})

test('a lookup, the end of a queue and a change of metadata follow an acknowledged send at once', async () => {
  const { trySend, request, define, elapsedMs } = await asyncGroup()
  const lookUp = async (): Promise<void> => {
    const { offset } = decodeOffsetMessageId((await trySend('by id')).fields.get('msgId') ?? '')
    expect(bodiesOf(await request(RequestCode.VIEW_MESSAGE_BY_ID, { offset }))).toEqual(['by id'])
    await trySend('key')
    const query = { key: 'key', maxNum: 1, beginTimestamp: 0, endTimestamp: Number.MAX_SAFE_INTEGER }
    expect(bodiesOf(await request(RequestCode.QUERY_MESSAGE, query))).toEqual(['key'])
    await trySend('last')
    expect((await request(RequestCode.GET_MAX_OFFSET, {})).fields.get('offset')).toBe(String(OLD.length + 3))
    await define({ 'message.type': 'NORMAL' })
  }
  expect(await elapsedMs(lookUp)).toBeLessThan(3 * PROMPT_MS)
})

test('so do a pull and a pop that do not wait', async () => {
  const { host, put, read, request } = await asyncGroup()
  const pop = async (): Promise<string[]> => {
    const fields = { maxMsgNums: 32, invisibleTime: 60_000, pollTime: 0, bornTime: Math.floor(host.nowMs), initMode: 0 }
    return bodiesOf(await request(RequestCode.POP_MESSAGE, { ...fields, consumerGroup: 'P' }))
  }
  expect(await pop()).toEqual(OLD)
  await put(['popped'])
  expect(await pop()).toEqual(['popped'])
  await put(['pulled'])
  expect(await read(OLD.length + 1)).toEqual(from(OLD.length + 1, ['pulled']))
})

test('stalled disks delay a read of the end of a queue, but do not stop it', async () => {
  const { put, request, recover } = await asyncGroup()
  await recover(async () => {
    await put(['unflushed'])
    expect((await request(RequestCode.GET_MAX_OFFSET, {})).fields.get('offset')).toBe(String(OLD.length))
  })
})

/** Cuts the power of a group under load while its fsyncs hang, and runs the simulator's checks. */
async function checkedPowerLoss(configure?: (cluster: Cluster) => void): Promise<void> {
  const modes = { flush: 'async', replication: 'sync' } as const
  const harness = createHarness({ seed: 1, nodes: 3, modes, victim: 0, features: [] })
  const { cluster, messages } = harness
  onTestFinished(() => tearDown(harness))
  cluster.hasBattery = () => false
  configure?.(cluster)
  await bootstrap(harness)
  messages.start()
  await cluster.run(cluster.scheduler.nowMs + 2_000)
  for (const { disk } of cluster.machines) disk.faults = { ...disk.faults, slowSyncRate: 1, slowSyncMs: 600_000 }
  await cluster.run(cluster.scheduler.nowMs + 400)
  for (const machine of cluster.machines) cluster.powerLoss(machine, true)
  for (const machine of cluster.machines) {
    machine.disk.faults = noDiskFaults()
    cluster.boot(machine)
  }
  await expectRecovery(harness)
}

test('the checkers accept a power loss under load', async () => {
  await expect(checkedPowerLoss()).resolves.toBeUndefined()
})

test('the checkers reject the delivery of a message that is then lost, as the previous level makes it', async () => {
  const run = checkedPowerLoss((cluster) => {
    cluster.moreFeaturesOf = () => [atLevel(MINIMUM_LEVEL)]
  })
  await expect(run).rejects.toThrow(/seen at .* is missing for/)
})
