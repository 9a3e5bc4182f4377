/** Scenarios with failing, full and slow disks. */
import { present } from '../../src/lib/assert.ts'
import type { NodeProcess } from '../../src/local-cluster/node-process.ts'
import type { DiskFault } from '../../src/local-cluster/faults/faulty-disk.ts'
import { limitElections } from '../elections.ts'
import { type FaultContext, type Heal, outageMs, type Scenario } from '../scenario.ts'

/** Injects disk faults into one node until they are healed. */
async function breakDisk(context: FaultContext, node: NodeProcess, faults: readonly DiskFault[]): Promise<Heal> {
  context.note(`${node.id}: ${JSON.stringify(faults)}`)
  await node.setFaults({ disk: faults })
  return async () => {
    if (node.pid === undefined) node.start()
    else await node.setFaults({})
  }
}

/** `SLOW_WINDOW_MS` plus one second. */
const SLOW_LEADER_STEP_DOWN_MS = 3_000

const follower = (context: FaultContext): NodeProcess => present(context.cluster.followers[0], 'a follower')

export const diskScenarios: readonly Scenario[] = [
  {
    name: 'fsync-fails-on-leader',
    family: 'disk',
    number: '8',
    hypothesis: 'A leader exits after a failed fsync without acknowledging the write, and another node takes over.',
    fault: async (context) => {
      const leader = await context.cluster.waitForLeader()
      await breakDisk(context, leader, [{ on: 'sync', path: 'commitlog', code: 'EIO', times: 1 }])
      await leader.ended
      return () => {
        leader.start()
        return Promise.resolve()
      }
    },
    holdMs: 500,
    recoverWithinMs: 20_000,
    maxGapMs: 3_000,
  },
  {
    name: 'slow-disk-on-follower',
    family: 'disk',
    number: '24',
    hypothesis: 'A follower whose fsync takes 2 s does not affect clients.',
    fault: (context) => breakDisk(context, follower(context), [{ on: 'sync', delayMs: 2_000 }]),
    holdMs: 4_000,
    recoverWithinMs: 30_000,
    maxGapMs: 1_000,
  },
  {
    name: 'slow-disk-on-leader',
    family: 'disk',
    number: '24',
    hypothesis: 'A leader whose fsync takes 2 s transfers leadership within 3 s.',
    fault: async (context) => {
      const leader = await context.cluster.waitForLeader()
      const heal = await breakDisk(context, leader, [{ on: 'sync', delayMs: 2_000 }])
      for (
        let waitedMs = 0;
        context.cluster.leader === leader || context.cluster.leader === undefined;
        waitedMs += 50
      ) {
        if (waitedMs > SLOW_LEADER_STEP_DOWN_MS) {
          throw new Error(`${leader.id} is still the leader after ${waitedMs} ms`)
        }
        await context.sleep(50)
      }
      await context.acknowledged(200)
      return heal
    },
    holdMs: 0,
    recoverWithinMs: 30_000,
    maxGapMs: 6_000,
  },
  {
    name: 'slow-disk-on-all',
    family: 'disk',
    number: '24',
    hypothesis: 'If fsync takes 0.7 s on all nodes, leadership moves at most once and traffic continues.',
    fault: limitElections(1, async (context) => {
      const heals: Heal[] = []
      for (const node of context.cluster.nodes) {
        heals.push(await breakDisk(context, node, [{ on: 'sync', delayMs: 700 }]))
      }
      return async () => {
        for (const heal of heals) await heal()
      }
    }),
    holdMs: 8_000,
    recoverWithinMs: 30_000,
    maxGapMs: 6_000,
  },
  {
    name: 'full-disk-on-follower',
    family: 'disk',
    number: '23',
    hypothesis: 'A follower with a full disk does not affect clients, and catches up when space is freed.',
    fault: (context) => breakDisk(context, follower(context), [{ on: 'write', path: 'commitlog', code: 'ENOSPC' }]),
    holdMs: 3_000,
    recoverWithinMs: 30_000,
    maxGapMs: 1_000,
  },
  {
    name: 'full-disk-on-leader',
    family: 'disk',
    number: '23',
    hypothesis: 'A leader with a full disk transfers leadership, and follows when space is freed.',
    fault: async (context) =>
      breakDisk(context, await context.cluster.waitForLeader(), [{ on: 'write', path: 'commitlog', code: 'ENOSPC' }]),
    holdMs: 3_000,
    recoverWithinMs: 30_000,
    maxGapMs: 5_000,
  },
  {
    name: 'two-full-disks',
    family: 'disk',
    number: '23',
    hypothesis: 'A group with two full disks loses nothing, and recovers automatically when space is freed.',
    fault: async (context) => {
      const nodes = [await context.cluster.waitForLeader(), follower(context)]
      const heals = nodes.map((node) => breakDisk(context, node, [{ on: 'write', path: 'commitlog', code: 'ENOSPC' }]))
      const all = await Promise.all(heals)
      return async () => {
        for (const heal of all) await heal()
      }
    },
    holdMs: 3_000,
    recoverWithinMs: 30_000,
    maxGapMs: outageMs(3_000),
  },
  {
    name: 'read-only-leader',
    family: 'disk',
    number: '25',
    hypothesis: 'A leader whose file system becomes read-only stops acknowledging, and another node takes over.',
    fault: async (context) =>
      breakDisk(context, await context.cluster.waitForLeader(), [
        { on: 'write', code: 'EROFS' },
        { on: 'name', code: 'EROFS' },
      ]),
    holdMs: 3_000,
    recoverWithinMs: 30_000,
    maxGapMs: 5_000,
  },
]
