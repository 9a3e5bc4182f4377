import { expect, test } from 'vitest'
import { decodeMembership, encodeMembership, raftLog } from '../../../../src/broker/foundation/replication/raft-log.ts'
import { present } from '../../../../src/lib/assert.ts'
import { seededRandom } from '../../../../src/lib/prng.ts'
import { enterJoint, isRemoved, leaveJoint } from '../../../../src/raft/membership/memberships.ts'
import { lastIds } from '../../../../src/raft/membership/removed-ids.ts'
import type { Membership } from '../../../../src/raft/protocol/types.ts'
import { LOG_ORIGIN } from '../../../../src/store/common/log-position.ts'
import { LogStartFile } from '../../../../src/store/commitlog/log-start.ts'
import { damagedCopies } from '../../../support/damage.ts'
import { thrown } from '../../../support/error-code.ts'
import { FaultyFileSystem } from '../../../../testkit/disk/faulty-file-system.ts'
import { until } from '../../../support/until.ts'
import { draftOf, openNode } from '../../../store/commitlog/log-support.ts'

const addresses = { n0: 'broker-0.brokers.production.svc.cluster.local:10912' }
const membership = { voters: ['n0'], outgoing: [], learners: ['n1001'], addresses, clusterId: 'c'.repeat(32) }

test('a membership with 1,000 removed slaves fits in the log start file, even if an older leader lists them individually', async () => {
  const removed = Array.from({ length: 1_000 }, (_, at) => `n${at + 1}`)
  const bytes = encodeMembership({ ...membership, removed })
  expect(decodeMembership(bytes)).toEqual({ ...membership, removed: [[1, 1_000]] })
  const file = await LogStartFile.open(new FaultyFileSystem(), 'log-start')
  await file.save({ position: LOG_ORIGIN, membership: { index: 9, bytes }, replacing: false })
  expect(file.value?.membership?.bytes).toEqual(bytes)
})

test('a membership fits in the log start file after 1,000 slaves were replaced in random order', async () => {
  const random = seededRandom(1)
  let current: Membership = { ...membership, learners: Array.from({ length: 14 }, (_, at) => `n${at + 1}`) }
  for (let next = 15; next < 1_015; next++) {
    const replaced = random.integer(0, 13)
    const learners = current.learners.map((id, at) => (at === replaced ? `n${next}` : id))
    const all = Object.fromEntries(['n0', ...learners].map((id) => [id, addresses.n0]))
    current = leaveJoint(enterJoint(current, { voters: ['n0'], learners, addresses: all }))
  }
  expect(lastIds(current.removed ?? [], 2_000)).toHaveLength(1_000)
  const bytes = encodeMembership(current)
  expect(decodeMembership(bytes)).toEqual(current)
  const file = await LogStartFile.open(new FaultyFileSystem(), 'log-start')
  await file.save({ position: LOG_ORIGIN, membership: { index: 9, bytes }, replacing: false })
  expect(file.value?.membership?.bytes).toEqual(bytes)
})

test('a membership fits in the log start file with the maximum number of non-consecutive removed ids', async () => {
  const removed = Array.from({ length: 200 }, (_, at) => `n${1_000 + 2 * at}`)
  const learners = Array.from({ length: 14 }, (_, at) => `n${at + 1}`)
  const all = Object.fromEntries(['n0', ...learners].map((id) => [id, addresses.n0]))
  const bytes = encodeMembership({ ...membership, learners, removed, addresses: all })
  const file = await LogStartFile.open(new FaultyFileSystem(), 'log-start')
  await file.save({ position: LOG_ORIGIN, membership: { index: 9, bytes }, replacing: false })
  expect(file.value?.membership?.bytes).toEqual(bytes)
})

test('round-trips removed ids in any order and format', () => {
  const removed = ['n7', 'n3', 'n4', 'n5', 'n9', 'n8', 'n007']
  const read = decodeMembership(encodeMembership({ ...membership, removed }))
  expect(read.removed).toEqual(['n007', [3, 5], [7, 9]])
  expect(removed.filter((id) => !isRemoved(read, id))).toEqual([])
  expect(['n0', 'n2', 'n6', 'n10', 'n07'].filter((id) => isRemoved(read, id))).toEqual([])
})

function unused(): never {
  throw new Error('not used')
}

test('on a full disk, lets one append wait for space and rejects further ones', async () => {
  const leader = await openNode(new FaultyFileSystem())
  for (let index = 1; index <= 3; index++) leader.log.append({ index, term: 1 }, draftOf(index, 100))
  const disk = new FaultyFileSystem()
  const { log, clock } = await openNode(disk)
  let isSpaceReserved = false
  const store = raftLog(log, {
    isSpaceReserved: () => isSpaceReserved,
    setDurable: unused,
    checkTruncation: unused,
    checkReceived: () => undefined,
    damaged: unused,
    open: unused,
    apply: unused,
  })
  const append = async (index: number): Promise<string | undefined> => {
    const { bytes } = present(await leader.log.read(index, index, Infinity), 'the entry')
    const run = { term: 1, first: index, last: index }
    return thrown(() => store.appendFrames({ first: index, last: index, bytes }, [run], []))
  }
  disk.capacityBytes = disk.paths().reduce((sum, path) => sum + disk.content(path).length, 0)
  expect(await append(1)).toBeUndefined()
  const stable = log.stable()
  await until('the disk is full', () => log.isDiskFull)
  expect(await append(2)).toBe('RAFT_LOG_FULL')
  disk.capacityBytes = Infinity
  clock.advance(500)
  await stable
  expect(await append(2)).toBeUndefined()
  isSpaceReserved = true
  expect(await append(3)).toBe('RAFT_LOG_FULL')
})

const entries = (bytes: Buffer) => ({ first: 1, last: 2, bytes: [bytes] })

test('rejects and reports an append in which any byte is damaged, and accepts it intact', async () => {
  const leader = await openNode(new FaultyFileSystem())
  for (const index of [1, 2]) leader.log.append({ index, term: 1 }, draftOf(index, 20))
  const intact = Buffer.concat(present(await leader.log.read(1, 2, Infinity), 'the entries').bytes)
  const { log } = await openNode(new FaultyFileSystem())
  const reasons: string[] = []
  const store = raftLog(log, {
    isSpaceReserved: () => false,
    setDurable: unused,
    checkTruncation: unused,
    checkReceived: () => undefined,
    damaged: (reason) => reasons.push(reason),
    open: unused,
    apply: unused,
  })
  const runs = [{ term: 1, first: 1, last: 2 }]
  for (const { bytes, where } of damagedCopies(intact)) {
    expect(store.validateFrames(entries(bytes), runs, []), where).toBeDefined()
    expect(
      thrown(() => store.appendFrames(entries(bytes), runs, [])),
      where,
    ).toBe('RAFT_BAD_ENTRIES')
    expect([reasons.splice(0).length, log.end.index], where).toEqual([2, 0])
  }
  store.appendFrames(entries(intact), runs, [])
  expect([reasons, log.end.index]).toEqual([[], 2])
})
