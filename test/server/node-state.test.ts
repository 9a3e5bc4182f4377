import { expect, test } from 'vitest'
import { encodeMembership } from '../../src/broker/foundation/replication/raft-log.ts'
import { present } from '../../src/lib/assert.ts'
import type { SnapshotSource } from '../../src/raft/protocol/ports.ts'
import { archiveDamaged, openDataDirectory } from '../../src/server/node-state.ts'
import { isDamage } from '../../src/store/index.ts'
import { draftOf, withClockRunning } from '../store/commitlog/log-support.ts'
import { Machine, options } from './machine.ts'

async function turns(): Promise<void> {
  for (let i = 0; i < 1000; i++) await Promise.resolve()
}

test('a checkpoint that is due while the tables load does not reset their applied index', async () => {
  const machine = new Machine()
  const before = await machine.open()
  before.tables.begin({ index: 7, term: 1 })
  await before.state.close()
  await before.state.directory.close()
  machine.beforeRead = async () => {
    machine.clock.advance(20_000)
    await turns()
  }
  const { state, tables } = await machine.open()
  expect(tables.lastAppliedIndex).toBe(7)
  await state.abandon()
})

const membership = { voters: ['n0', 'n1'], outgoing: [], learners: [] }

/** A leader that has deleted its first segment. */
async function compactedLeader(): ReturnType<Machine['open']> {
  const opened = await new Machine().open()
  const { log, store } = opened.state
  log.appendMembership({ index: 1, term: 1 }, encodeMembership(membership))
  while (log.segments().length < 3) {
    log.append({ index: log.end.index + 1, term: 1 }, { ...draftOf(1, 10_000), queueOffsets: [log.end.index - 1] })
  }
  await log.flush()
  const start = log.segments()[0]?.endOffset ?? 0
  while (store.endOffset < start) store.apply(present(await log.frameAt(store.endOffset), 'a frame'))
  opened.tables.begin(log.end)
  await store.moveLogStart(start)
  await log.dropBefore(start)
  return opened
}

async function* chunksOf(source: SnapshotSource): AsyncGenerator<Uint8Array> {
  for (let position = 0; position < source.meta.byteLength; position += 100) yield await source.read(position, 100)
}

test.each([/log-start/, /queue-starts/, /sync-mark/])(
  'a snapshot installation waits for space to write %s',
  async (path) => {
    const leader = await compactedLeader()
    await leader.state.store.checkpoint()
    const machine = new Machine()
    const { state } = await machine.open()
    const source = await leader.state.openSnapshot()
    machine.disk.fail('writev', 'ENOSPC', { path, times: 3 })
    await withClockRunning(machine.clock, state.installSnapshot(source.meta, chunksOf(source)))
    await state.close()
    const reopened = await machine.open()
    expect(reopened.state.log.end.index).toBe(source.meta.start.index)
    await reopened.state.abandon()
    await leader.state.abandon()
  },
)

test('reports the staged snapshot of an interrupted installation as damage if it is missing', async () => {
  const leader = await compactedLeader()
  await leader.state.store.checkpoint()
  const machine = new Machine()
  const { state } = await machine.open()
  const source = await leader.state.openSnapshot()
  machine.disk.fail('writev', 'EIO', { path: /queue-starts/ })
  await expect(state.installSnapshot(source.meta, chunksOf(source))).rejects.toThrow('EIO')
  machine.losePower()
  machine.disk.remove('/store/staged-snapshot')
  const error = await machine.open().catch((thrown: unknown) => thrown)
  expect(isDamage(error) && error.message).toMatch(
    /^\/store\/staged-snapshot is missing.* move the contents of \/store away/,
  )
  await leader.state.abandon()
})

test('does not report a failure of the system as damage, which would archive intact data', async () => {
  const machine = new Machine()
  await (await machine.open()).state.close()
  machine.beforeRead = () => Promise.reject(Object.assign(new Error('too many open files'), { code: 'EMFILE' }))
  const error = await machine.open().catch((thrown: unknown) => thrown)
  expect([String(error), isDamage(error)]).toEqual([expect.stringContaining('too many open files'), false])
})

test('reports early acknowledgements as possibly lost when it archives a damaged directory', async () => {
  const machine = new Machine()
  const { state } = await machine.open()
  await state.early.save({ term: 3, all: true })
  await state.close()
  await archiveDamaged(state.directory, options)
  const resynced = await machine.open()
  expect(resynced.state.early.value).toEqual({ term: 3, all: true, corrupt: [0, options.maxUnreplicatedBytes] })
  await resynced.state.abandon()
})

test.each(['trust', 'early'])('starts if both copies in %s are corrupt', async (name) => {
  const machine = new Machine()
  await (await machine.open()).state.close()
  machine.disk.put(`/store/${name}`, Buffer.alloc(8192, 1))
  const { state } = await machine.open()
  expect(state.stableStore.load().trusted).toBe(true)
  await state.abandon()
})

test('saves messages acknowledged early before installing a snapshot', async () => {
  const leader = await compactedLeader()
  await leader.state.store.checkpoint()
  const { state } = await new Machine().open()
  await state.early.save({ term: 3, all: true })
  for (const index of [1, 2]) state.log.append({ index, term: 3 }, draftOf(index))
  await state.log.stable()
  const source = await leader.state.openSnapshot()
  await state.installSnapshot(source.meta, chunksOf(source))
  expect(state.log.end.index).toBe(source.meta.start.index)
  await state.lost.resolvePending(() => true)
  expect(await state.lost.count(3)).toMatchObject({ messages: 2 })
  await state.abandon()
  await leader.state.abandon()
})

test('flushes the entries reflected in a snapshot before sending it, even in async flush mode', async () => {
  const { state, tables } = await compactedLeader()
  const { log } = state
  state.setDurable(false)
  await turns()
  log.append({ index: log.end.index + 1, term: 1 }, draftOf(2))
  await log.stable()
  tables.begin(log.end)
  expect(log.durableIndex).toBeLessThan(tables.lastAppliedIndex)
  const snapshot = await state.openSnapshot()
  expect(snapshot.meta).toMatchObject({
    start: { index: log.start.index, term: 1 },
    membership: { index: 1, membership },
  })
  expect(log.durableIndex).toBe(tables.lastAppliedIndex)
  snapshot.close()
  await state.abandon()
})

test('reports an upper bound for early-acknowledged bytes lost in a power failure', async () => {
  const machine = new Machine()
  const { state } = await machine.open()
  await state.early.save({ term: 3, all: true })
  state.setDurable(false)
  await turns()
  state.log.appendEmpty({ index: 1, term: 3 })
  await state.log.stable()
  machine.losePower()
  const after = await machine.open()
  expect(after.state.log.end.index).toBe(0)
  expect(after.state.early.value).toEqual({ term: 3, all: true, corrupt: [0, options.maxUnflushedBytes] })
  await after.state.abandon()
})

test('starts on a completely full disk by releasing the space reserve', async () => {
  const machine = new Machine()
  const { state } = await machine.open()
  await state.reserve.grow()
  await state.abandon()
  await machine.fillDisk()
  const after = await machine.open()
  expect(after.state.reserve.isReleased).toBe(true)
  await after.state.abandon()
})

test('keeps the space reserve if another process has locked the data directory', async () => {
  const machine = new Machine()
  const { state } = await machine.open()
  await state.reserve.grow()
  await machine.fillDisk()
  const kept = machine.disk.content('/store/commitlog/reserve').length
  await expect(openDataDirectory(options, machine.process())).rejects.toMatchObject({ code: 'STORE_LOCKED' })
  expect(machine.disk.content('/store/commitlog/reserve')).toHaveLength(kept)
  await state.abandon()
})
