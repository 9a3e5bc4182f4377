import { expect, test } from 'vitest'
import {
  canSpare,
  type NodeDisks,
  availableForLog,
  afterDeletion,
} from '../../../../src/broker/foundation/maintenance/group-disks.ts'

const MB = 1_000_000
const disks = (freeBytes: number, totalBytes = 1000 * MB): NodeDisks => {
  const space = { totalBytes, freeBytes }
  return { data: space, log: space, startOffset: 0 }
}
const follower = {
  match: 1,
  next: 2,
  state: 'replicate',
  isSynced: true,
  lagEntries: 0,
  lastContactMs: 0,
  isDisconnected: false,
  isHealthy: true,
} as const

/** n0 leads three voters. `others` are the disk reports it received. */
const group = (others: Readonly<Record<string, NodeDisks>>, isSynced = true) => ({
  status: {
    members: { voters: ['n0', 'n1', 'n2'], outgoing: [], learners: [] },
    progress: { n1: follower, n2: { ...follower, isSynced } },
  },
  own: disks(500 * MB),
  others: new Map(Object.entries(others)),
})

test('a group can write without a full follower only if a quorum of other members reported free space', () => {
  const full = disks(0)
  expect(canSpare(group({ n1: full, n2: disks(500 * MB) }), 'n1')).toBe(true)
  expect(canSpare(group({ n1: full, n2: full }), 'n1')).toBe(false)
  expect(canSpare(group({}), 'n1')).toBe(false)
  // A member in initial sync does not count.
  expect(canSpare(group({ n1: full, n2: disks(500 * MB) }, false), 'n1')).toBe(false)
})

test('the space available to the log is that of a quorum, and unlimited on a file system without a size', () => {
  const reserved = (): number => 10 * MB
  expect(availableForLog(group({ n1: disks(0), n2: disks(50 * MB) }), reserved)).toBe(40 * MB)
  expect(availableForLog(group({ n1: disks(0), n2: disks(0, 0) }), reserved)).toBe(490 * MB)
})

test('counts segments that are about to be deleted as free space', () => {
  const { log } = afterDeletion({ ...disks(5), startOffset: 100 }, 140)
  expect([log.freeBytes, afterDeletion(disks(5), 0).log.freeBytes]).toEqual([45, 5])
})
