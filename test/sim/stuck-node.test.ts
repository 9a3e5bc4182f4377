import { expect, test } from 'vitest'
import { expectRecovery, runWithTimeout } from '../../sim/node/recovery-phase.ts'
import type { Machine } from '../../sim/node/machine.ts'
import { tearDown, createHarness, type Harness } from '../../sim/node/harness.ts'
import { present } from '../../src/lib/assert.ts'

const SEGMENT = /\/commitlog\/\d{20}$/
/** Smaller than any frame, so a bit flip at this interval corrupts every frame. */
const MIN_FRAME_BYTES = 200

const segmentsOf = ({ disk }: Machine): readonly string[] =>
  [...disk.names.keys()].filter((path) => SEGMENT.test(path)).sort()

async function bootstrappedGroup(): Promise<Harness> {
  const harness = createHarness({
    seed: 5,
    nodes: 3,
    modes: { flush: 'sync', replication: 'sync' },
    reservedHours: 0,
    victim: 2,
    features: [],
  })
  const { cluster, messages, tables } = harness
  await cluster.startNameServers()
  for (const machine of cluster.machines) cluster.boot(machine)
  const prepared = messages.prepare().then(() => tables.prepare())
  await runWithTimeout(cluster, 20_000, 'the group bootstraps', prepared)
  return harness
}

test('a node recovers automatically when its unapplied committed entries are corrupt and all peers have deleted them', async () => {
  const harness = await bootstrappedGroup()
  const { cluster, messages, operator, victim } = harness
  const others = cluster.machines.filter((machine) => machine !== victim)
  const fillSegments = async (): Promise<void> => {
    while (segmentsOf(victim).length < 4) await Promise.all(Array.from({ length: 20 }, () => messages.send()))
  }
  await runWithTimeout(cluster, 60_000, 'four segments are filled', fillSegments())
  const isLevel = (): boolean => others.every((machine) => segmentsOf(machine).at(-1) === segmentsOf(victim).at(-1))
  await cluster.run(cluster.scheduler.nowMs + 200)
  expect(isLevel()).toBe(true)
  cluster.kill(victim)
  await cluster.run(cluster.scheduler.nowMs + 5_000, () => cluster.leader !== undefined)

  // Corrupt the entries that the node would replay at startup.
  const last = present(segmentsOf(victim).at(-1), 'last segment')
  for (const path of segmentsOf(victim).slice(0, -1)) {
    const inode = present(victim.disk.names.get(path), path)
    for (let at = 0; at < inode.size; at += MIN_FRAME_BYTES) inode.flip(at, 0)
  }
  operator.deleteExpired()
  const isDropped = (): boolean => others.every((machine) => segmentsOf(machine)[0] === last)
  expect(await cluster.run(cluster.scheduler.nowMs + 30_000, isDropped)).toBe(true)

  // The node must keep the later entries that it acknowledged.
  const kept = victim.disk.names.get(last)
  cluster.boot(victim)
  messages.start()
  await expectRecovery(harness)
  expect(segmentsOf(victim)[0]).toBe(last)
  expect(victim.disk.names.get(last)).toBe(kept)
  await tearDown(harness)
})
