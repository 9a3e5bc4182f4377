/** Scenarios with failing, full and slow disks. */
import { present } from '../../src/lib/assert.ts'
import type { NodeProcess } from '../../src/tools/launcher/node-process.ts'
import type { DiskFault } from '../../src/tools/faults/faulty-disk.ts'
import { electing } from '../elections.ts'
import type { Heal, Scenario, Scene } from '../scenario.ts'

/** Injects disk faults into one node until they are healed. */
async function breakDisk(scene: Scene, node: NodeProcess, faults: readonly DiskFault[]): Promise<Heal> {
  scene.note(`${node.id}: ${JSON.stringify(faults)}`)
  await node.setFaults(faults)
  return async () => {
    if (node.pid === undefined) node.start()
    else await node.setFaults([])
  }
}

/** The default `slowDiskWindowMs` plus one second. */
const SLOW_LEADER_GONE_WITHIN_MS = 3_000

const follower = (scene: Scene): NodeProcess => present(scene.cluster.followers[0], 'a follower')

export const diskScenarios: readonly Scenario[] = [
  {
    name: 'fsync-fails-on-leader',
    family: 'disk',
    number: '8',
    hypothesis: 'A leader exits after a failed fsync without acknowledging the write, and another node takes over.',
    fault: async (scene) => {
      const leader = await scene.cluster.waitForLeader()
      await breakDisk(scene, leader, [{ on: 'sync', path: 'commitlog', code: 'EIO', times: 1 }])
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
    fault: (scene) => breakDisk(scene, follower(scene), [{ on: 'sync', delayMs: 2_000 }]),
    holdMs: 4_000,
    recoverWithinMs: 30_000,
    maxGapMs: 1_000,
  },
  {
    name: 'slow-disk-on-leader',
    family: 'disk',
    number: '24',
    hypothesis: 'A leader whose fsync takes 2 s transfers leadership within 3 s.',
    fault: async (scene) => {
      const leader = await scene.cluster.waitForLeader()
      const heal = await breakDisk(scene, leader, [{ on: 'sync', delayMs: 2_000 }])
      for (let waitedMs = 0; scene.cluster.leader === leader || scene.cluster.leader === undefined; waitedMs += 50) {
        if (waitedMs > SLOW_LEADER_GONE_WITHIN_MS)
          throw new Error(`${leader.id} is still the leader after ${waitedMs} ms`)
        await scene.sleep(50)
      }
      await scene.acknowledged(200)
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
    fault: electing(1, async (scene) => {
      const heals: Heal[] = []
      for (const node of scene.cluster.nodes) {
        heals.push(await breakDisk(scene, node, [{ on: 'sync', delayMs: 700 }]))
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
    fault: (scene) => breakDisk(scene, follower(scene), [{ on: 'write', path: 'commitlog', code: 'ENOSPC' }]),
    holdMs: 3_000,
    recoverWithinMs: 30_000,
    maxGapMs: 1_000,
  },
  {
    name: 'full-disk-on-leader',
    family: 'disk',
    number: '23',
    hypothesis: 'A leader with a full disk transfers leadership, and follows when space is freed.',
    fault: async (scene) =>
      breakDisk(scene, await scene.cluster.waitForLeader(), [{ on: 'write', path: 'commitlog', code: 'ENOSPC' }]),
    holdMs: 3_000,
    recoverWithinMs: 30_000,
    maxGapMs: 5_000,
  },
  {
    name: 'two-full-disks',
    family: 'disk',
    number: '23',
    hypothesis: 'A group with two full disks loses nothing, and recovers automatically when space is freed.',
    fault: async (scene) => {
      const nodes = [await scene.cluster.waitForLeader(), follower(scene)]
      const heals = nodes.map((node) => breakDisk(scene, node, [{ on: 'write', path: 'commitlog', code: 'ENOSPC' }]))
      const all = await Promise.all(heals)
      return async () => {
        for (const heal of all) await heal()
      }
    },
    holdMs: 3_000,
    recoverWithinMs: 30_000,
  },
  {
    name: 'read-only-leader',
    family: 'disk',
    number: '25',
    hypothesis: 'A leader whose file system becomes read-only stops acknowledging, and another node takes over.',
    fault: async (scene) =>
      breakDisk(scene, await scene.cluster.waitForLeader(), [
        { on: 'write', code: 'EROFS' },
        { on: 'name', code: 'EROFS' },
      ]),
    holdMs: 3_000,
    recoverWithinMs: 30_000,
    maxGapMs: 5_000,
  },
]
