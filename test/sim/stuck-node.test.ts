import { expect, test } from 'vitest'
import { expectCalm, within } from '../../sim/node/calm.ts'
import type { Machine } from '../../sim/node/machine.ts'
import { clearAway, makeScene, type Scene } from '../../sim/node/scene.ts'
import { present } from '../../src/lib/assert.ts'

const SEGMENT = /\/commitlog\/\d{20}$/
/** Smaller than any frame, so a bit flip at this interval corrupts every frame. */
const FRAME_BYTES_MIN = 200

const segmentsOf = ({ disk }: Machine): readonly string[] =>
  [...disk.names.keys()].filter((path) => SEGMENT.test(path)).sort()

async function formed(): Promise<Scene> {
  const scene = makeScene({
    seed: 5,
    nodes: 3,
    modes: { flush: 'sync', replication: 'sync' },
    reservedHours: 0,
    unlucky: 2,
    features: [],
  })
  const { cluster, messages, tables } = scene
  await cluster.startNameServers()
  for (const machine of cluster.machines) cluster.boot(machine)
  const prepared = messages.prepare().then(() => tables.prepare())
  await within(cluster, 20_000, 'the group bootstraps', prepared)
  return scene
}

test('a node recovers automatically when its unapplied committed entries are corrupt and all peers have deleted them', async () => {
  const scene = await formed()
  const { cluster, messages, operator, unlucky } = scene
  const others = cluster.machines.filter((machine) => machine !== unlucky)
  const filled = async (): Promise<void> => {
    while (segmentsOf(unlucky).length < 4) await Promise.all(Array.from({ length: 20 }, () => messages.send()))
  }
  await within(cluster, 60_000, 'four segments are filled', filled())
  cluster.kill(unlucky)

  // Corrupt the entries that the node would replay at startup.
  const last = present(segmentsOf(unlucky).at(-1), 'last segment')
  for (const path of segmentsOf(unlucky).slice(0, -1)) {
    const inode = present(unlucky.disk.names.get(path), path)
    for (let at = 0; at < inode.size; at += FRAME_BYTES_MIN) inode.flip(at, 0)
  }
  operator.deleteExpired()
  const isDropped = (): boolean => others.every((machine) => segmentsOf(machine)[0] === last)
  expect(await cluster.run(cluster.scheduler.nowMs + 30_000, isDropped)).toBe(true)

  // The node must keep the later entries that it acknowledged.
  const kept = unlucky.disk.names.get(last)
  cluster.boot(unlucky)
  await expectCalm(scene)
  expect(segmentsOf(unlucky)[0]).toBe(last)
  expect(unlucky.disk.names.get(last)).toBe(kept)
  await clearAway(scene)
})
