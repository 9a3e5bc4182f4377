import { beforeEach, expect, test } from 'vitest'
import { stageReceivedSnapshot } from '../../src/server/staged-snapshot.ts'
import { LOG_ORIGIN } from '../../src/store/common/log-position.ts'
import { SnapshotFile } from '../../src/store/snapshot/snapshot-format.ts'
import { FaultyFileSystem } from '../../testkit/disk/faulty-file-system.ts'

const start = { position: LOG_ORIGIN, logStart: 0 }
const saveNothing = (): Promise<void> => Promise.resolve()

let disk: FaultyFileSystem
let state: Uint8Array

beforeEach(async () => {
  disk = new FaultyFileSystem()
  await disk.mkdir('d')
  const file = await SnapshotFile.create(disk, 'd/sent', { start, queues: [], tables: { index: 7, rows: [] } })
  state = await file.read(0, file.byteLength)
  await file.close()
})

async function* chunksOf(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield await Promise.resolve(bytes)
}

function staged(bytes = state, saveUncommitted = saveNothing): Promise<unknown> {
  return stageReceivedSnapshot({ fileSystem: disk, path: 'd/state', saveUncommitted }, chunksOf(bytes))
}

test('stages the snapshot before saving uncommitted messages', async () => {
  const paths: (readonly string[])[] = []
  expect(await staged(state, () => Promise.resolve(void paths.push(disk.paths())))).toEqual({
    ...start,
    tablesIndex: 7,
  })
  expect(paths).toEqual([['d/state']])
})

test('rejects a snapshot on a full disk, leaves no file and allows a retry', async () => {
  disk.capacityBytes = 10
  await expect(staged()).rejects.toMatchObject({ code: 'RAFT_LOG_FULL' })
  expect(disk.paths()).toEqual([])
  disk.capacityBytes = Infinity
  expect(await staged()).toEqual({ ...start, tablesIndex: 7 })
})

test('rejects a snapshot if there is no space to save uncommitted messages', async () => {
  const full = Object.assign(new Error('no space left on device'), { code: 'ENOSPC' })
  await expect(staged(state, () => Promise.reject(full))).rejects.toMatchObject({ code: 'RAFT_LOG_FULL' })
})

test('rejects a corrupt snapshot and propagates other disk errors', async () => {
  await expect(staged(Buffer.from('not a snapshot'))).rejects.toMatchObject({ code: 'RAFT_BAD_ENTRIES' })
  const broken = Object.assign(new Error('broken'), { code: 'EIO' })
  await expect(staged(state, () => Promise.reject(broken))).rejects.toBe(broken)
})
