import { expect, test } from 'vitest'
import type { Machine } from '../../sim/node/machine.ts'
import { present } from '../../src/lib/assert.ts'
import { idleGroup } from './scripted-requests.ts'

const isArchived = ({ disk }: Machine): boolean => [...disk.names.keys()].some((path) => path.includes('/archive/'))

/** A group in which only the leader and the victim have the last acknowledged message. */
async function groupWithTwoCopies() {
  const group = await idleGroup({ nodes: 3 })
  const { cluster, send, wait } = group
  await wait(1_000)
  const leader = present(cluster.leader, 'a leader')
  const [victim, behind] = cluster.machines.filter((machine) => machine !== leader)
  if (victim === undefined || behind === undefined) throw new Error('expected two followers')
  cluster.kill(behind)
  expect((await send('Stored', 'acknowledged')).code).toBe(0)
  await wait(1_000)
  cluster.kill(victim)
  return { ...group, leader, victim, behind }
}

test('a damaged node keeps its data and names the file and the remedy if there is no leader', async () => {
  const { cluster, wait, leader, victim, behind } = await groupWithTwoCopies()
  cluster.kill(leader)
  victim.disk.setFile('/store/hard-state')
  for (const machine of [victim, behind]) cluster.boot(machine)
  await expect(wait(20_000)).rejects.toThrow(/\/store\/hard-state is missing.*move the contents of \/store away/)
  expect(isArchived(victim)).toBe(false)
})

test('a node that resyncs does not help to elect a leader without the entries that it acknowledged', async () => {
  const { cluster, wait, send, leader, victim, behind } = await groupWithTwoCopies()
  victim.disk.setFile('/store/sync-mark')
  cluster.boot(victim)
  expect(await cluster.run(cluster.scheduler.nowMs + 20_000, () => isArchived(victim))).toBe(true)
  cluster.kill(leader)
  cluster.boot(behind)
  await wait(10_000)
  expect(cluster.leader).toBeUndefined()
  cluster.boot(leader)
  await wait(5_000)
  expect((await send('Stored', 'next')).fields.get('queueOffset')).toBe('1')
})

test('a node does not resync onto the wrong disk if the disk of its log is not mounted', async () => {
  const { cluster, wait, victim } = await groupWithTwoCopies()
  for (const path of victim.disk.names.keys()) if (path.includes('/commitlog/')) victim.disk.setFile(path)
  cluster.boot(victim)
  await expect(wait(20_000)).rejects.toThrow('that its disk is mounted')
  expect(isArchived(victim)).toBe(false)
})

test('one corrupt copy of the sync mark does not hide the loss of the last entry', async () => {
  for (const slot of [0, 4096]) {
    const { cluster, wait, victim, behind } = await groupWithTwoCopies()
    const [path, segment] = present(
      [...victim.disk.names].findLast(([name]) => /\/\d{20}$/.test(name)),
      'a segment',
    )
    victim.disk.setFile(path, Buffer.from(segment.bytes.subarray(0, segment.bytes.lastIndexOf('acknowledged'))))
    victim.disk.names.get('/store/sync-mark')?.flip(slot + 30, 0)
    for (const machine of [behind, victim]) cluster.boot(machine)
    await wait(5_000)
    expect(isArchived(victim)).toBe(true)
  }
})
