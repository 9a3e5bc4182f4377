/** Disks that fail, fill or slow down. */
import { present } from '../../src/lib/assert.ts'
import type { NodeProcess } from '../../src/tools/launcher/node-process.ts'
import type { DiskFault } from '../../src/tools/faults/faulty-disk.ts'
import { electing } from '../elections.ts'
import type { Heal, Scenario, Scene } from '../scenario.ts'

/** A fault of the disk for as long as it is held. */
async function breakDisk(scene: Scene, node: NodeProcess, faults: readonly DiskFault[]): Promise<Heal> {
  scene.note(`${node.id}: ${JSON.stringify(faults)}`)
  await node.setFaults(faults)
  return async () => {
    if (node.pid === undefined) node.start()
    else await node.setFaults([])
  }
}

/** `slowDiskWindowMs` by default, and 1 s. */
const SLOW_LEADER_GONE_WITHIN_MS = 3_000

const follower = (scene: Scene): NodeProcess => present(scene.cluster.followers[0], 'a follower')

export const diskScenarios: readonly Scenario[] = [
  {
    name: 'fsync-fails-on-leader',
    family: 'disk',
    number: '8',
    hypothesis: 'A leader whose fsync fails once ends, acknowledges nothing by it, and another one leads.',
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
    hypothesis: 'A follower whose fsync takes 2 s is not noticed.',
    fault: (scene) => breakDisk(scene, follower(scene), [{ on: 'sync', delayMs: 2_000 }]),
    holdMs: 4_000,
    recoverWithinMs: 30_000,
    maxGapMs: 1_000,
  },
  {
    name: 'slow-disk-on-leader',
    family: 'disk',
    number: '24',
    hypothesis: 'A leader whose fsync takes 2 s has handed leadership over within 3 s.',
    fault: async (scene) => {
      const leader = await scene.cluster.waitForLeader()
      const heal = await breakDisk(scene, leader, [{ on: 'sync', delayMs: 2_000 }])
      for (let waitedMs = 0; scene.cluster.leader === leader || scene.cluster.leader === undefined; waitedMs += 50) {
        if (waitedMs > SLOW_LEADER_GONE_WITHIN_MS) throw new Error(`${leader.id} leads on, ${waitedMs} ms later`)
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
    hypothesis:
      'Where every fsync takes 0.7 s on all nodes, leadership moves once at most, and everything goes on, slowly.',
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
    hypothesis: 'A follower whose disk is full takes no writes and is not noticed; it goes on when there is room.',
    fault: (scene) => breakDisk(scene, follower(scene), [{ on: 'write', path: 'commitlog', code: 'ENOSPC' }]),
    holdMs: 3_000,
    recoverWithinMs: 30_000,
    maxGapMs: 1_000,
  },
  {
    name: 'full-disk-on-leader',
    family: 'disk',
    number: '23',
    hypothesis: 'A leader whose disk is full hands leadership over and goes on as a follower when there is room.',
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
    hypothesis: 'A group of which two disks of three are full loses nothing, and goes on by itself when there is room.',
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
    hypothesis: 'A leader whose file system became read-only acknowledges nothing any more, and another one leads.',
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
