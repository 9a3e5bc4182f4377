import { expect, test } from 'vitest'
import { encodeMembership } from '../../src/broker/replication/raft-log.ts'
import type { SnapshotSource } from '../../src/raft/protocol/ports.ts'
import { openDataDirectory } from '../../src/server/node-state.ts'
import { draftOf } from '../store/commitlog/log-support.ts'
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
  const { log } = opened.state
  log.appendMembership({ index: 1, term: 1 }, encodeMembership(membership))
  while (log.segments().length < 3) log.append({ index: log.end.index + 1, term: 1 }, draftOf(1, 10_000))
  await log.flush()
  await log.dropBefore(log.segments()[0]?.endOffset ?? 0)
  opened.tables.begin(log.end)
  return opened
}

async function* chunksOf(source: SnapshotSource): AsyncGenerator<Uint8Array> {
  for (let position = 0; position < source.meta.byteLength; position += 100) yield await source.read(position, 100)
}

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
  expect(after.state.early.value).toEqual({ term: 3, all: true, rotten: [0, options.maxUnflushedBytes] })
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
