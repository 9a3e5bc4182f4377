import { describe, expect, test } from 'vitest'
import { seededRandom } from '../../../src/lib/prng.ts'
import { DataDirectory } from '../../../src/store/directory/data-directory.ts'
import { HardStateFile } from '../../../src/store/directory/hard-state.ts'
import { SlotFile } from '../../../src/store/fs/slot-file.ts'
import { codeOf } from '../../support/error-code.ts'
import { FaultyFileSystem } from '../../../testkit/disk/faulty-file-system.ts'

interface OpenOptions {
  readonly nodeId?: string
  readonly group?: string
  readonly path?: string
  readonly segmentDirectory?: string
}

function open(
  disk: FaultyFileSystem,
  { nodeId = 'n0', group = 'broker-a', path = 'data', segmentDirectory }: OpenOptions = {},
): Promise<DataDirectory> {
  return DataDirectory.open({ fileSystem: disk, path, segmentDirectory, owner: { nodeId, group } })
}

describe('the data directory lock', () => {
  test('is acquired before any change and held until close', async () => {
    const disk = new FaultyFileSystem()
    const directory = await open(disk)
    await directory.markInitialized()
    await directory.markForArchiving()
    const before = disk.changeCount
    expect(await codeOf(open(disk))).toBe('STORE_LOCKED')
    expect(disk.changeCount).toBe(before)
    await directory.close()
    await (await open(disk)).close()
  })

  test('covers a separate segment directory, which another node could be configured with', async () => {
    const disk = new FaultyFileSystem()
    const first = await open(disk, { segmentDirectory: 'log' })
    expect(await codeOf(open(disk, { path: 'other', segmentDirectory: 'log' }))).toBe('STORE_LOCKED')
    await first.close()
    await (await open(disk, { path: 'other', segmentDirectory: 'log' })).close()
    expect([...disk.locks]).toEqual([])
  })

  test('is released when opening fails', async () => {
    const disk = new FaultyFileSystem()
    const directory = await open(disk)
    await directory.markInitialized()
    await directory.close()
    expect(await codeOf(open(disk, { nodeId: 'n1' }))).toBe('STORE_WRONG_OWNER')
    expect([...disk.locks]).toEqual([])
  })
})

describe('the data directory identity', () => {
  test('is bound permanently to one node, group and cluster', async () => {
    const disk = new FaultyFileSystem()
    const directory = await open(disk)
    expect(directory.isNew).toBe(true)
    await directory.markInitialized()
    expect(directory.clusterId).toBeNull()
    await directory.join('c1')
    await directory.join('c1')
    expect(await codeOf(directory.join('c2'))).toBe('STORE_WRONG_OWNER')
    await directory.close()
    expect(await codeOf(open(disk, { nodeId: 'n1' }))).toBe('STORE_WRONG_OWNER')
    expect(await codeOf(open(disk, { group: 'broker-b' }))).toBe('STORE_WRONG_OWNER')
    const reopened = await open(disk)
    expect(reopened.isNew).toBe(false)
    expect(reopened.clusterId).toBe('c1')
  })

  test('suggests deleting a directory with the wrong node id only if it never joined a cluster', async () => {
    const disk = new FaultyFileSystem()
    const directory = await open(disk)
    await directory.markInitialized()
    await directory.close()
    await expect(open(disk, { nodeId: 'n1' })).rejects.toThrow('it has never joined a cluster')
    const joined = await open(disk)
    await joined.join('c1')
    await joined.close()
    await expect(open(disk, { nodeId: 'n1' })).rejects.toThrow(/to n1 \(dLegerSelfId\)$/)
  })

  test('handles concurrent joins', async () => {
    const directory = await open(new FaultyFileSystem())
    await directory.markInitialized()
    await Promise.all([directory.join('c1'), directory.join('c1'), directory.join('c1')])
    expect(directory.clusterId).toBe('c1')
    await directory.close()
  })

  test.each(['EIO', 'ENOSPC'])('is not written again after a sync failed with %s', async (code) => {
    const disk = new FaultyFileSystem()
    await disk.mkdir('data')
    const slots = await SlotFile.open(disk, 'data/identity')
    await slots.save(Buffer.from('one'))
    disk.fail('fdatasync', code, { path: /identity$/ })
    await expect(slots.save(Buffer.from('two'))).rejects.toMatchObject({ code: 'STORE_SYNC_FAILED' })
    await expect(slots.save(Buffer.from('three'))).rejects.toMatchObject({ code: 'STORE_SYNC_FAILED' })
    expect(slots.value?.toString()).toBe('one')
  })

  test.each([
    ['a newer format', { format: 3, featureLevel: 1 }, 'STORE_NEWER_FORMAT'],
    ['a higher feature level', { format: 2, featureLevel: 99 }, 'STORE_NEWER_FORMAT'],
  ])('is rejected, and nothing is changed, if it has %s', async (_case, version, code) => {
    const disk = new FaultyFileSystem()
    await disk.mkdir('data')
    const slots = await SlotFile.open(disk, 'data/identity')
    await slots.save(Buffer.from(JSON.stringify({ ...version, nodeId: 'n0', group: 'broker-a', clusterId: null })))
    await slots.close()
    const before = disk.changeCount
    expect(await codeOf(open(disk))).toBe(code)
    expect(disk.changeCount).toBe(before)
  })

  test('can be read without the lock while at least one copy is intact', async () => {
    const disk = new FaultyFileSystem()
    expect(await DataDirectory.ownerOf(disk, 'data')).toBeUndefined()
    const directory = await open(disk, { nodeId: 'n7' })
    expect(await DataDirectory.ownerOf(disk, 'data')).toBeUndefined()
    await directory.markInitialized()
    expect(await DataDirectory.ownerOf(disk, 'data')).toEqual({ nodeId: 'n7', group: 'broker-a' })
    for (const [at, expected] of [
      [30, undefined],
      [4096 + 30, 'STORE_SLOTS_CORRUPT'],
    ] as const) {
      const file = await disk.open('data/identity', 'create')
      await file.writev([Buffer.from('bad')], at)
      await file.close()
      expect(await codeOf(DataDirectory.ownerOf(disk, 'data'))).toBe(expected)
    }
  })

  test('stays new until initialization completes', async () => {
    const disk = new FaultyFileSystem()
    await (await open(disk)).close()
    expect((await open(disk)).isNew).toBe(true)
  })
})

describe('the clean-shutdown marker', () => {
  const end = { offset: 5, index: 4, term: 3, crc: 2, timestampMs: 1 }

  test('is read once', async () => {
    const disk = new FaultyFileSystem()
    const directory = await open(disk)
    await directory.markCleanShutdown(end)
    disk.crash(seededRandom(1), 0)
    const reopened = await open(disk)
    expect(await reopened.takeCleanMarker()).toEqual(end)
    disk.crash(seededRandom(1), 0)
    expect(await (await open(disk)).takeCleanMarker()).toBeUndefined()
  })

  test('is ignored if torn', async () => {
    const disk = new FaultyFileSystem()
    const directory = await open(disk)
    await directory.markCleanShutdown(end)
    disk.flip('data/clean', 10, 0)
    expect(await directory.takeCleanMarker()).toBeUndefined()
  })
})

async function openHardState(disk: FaultyFileSystem): Promise<HardStateFile> {
  const directory = await open(disk)
  const file = await HardStateFile.open(directory, { term: 0, vote: null })
  if (directory.isNew) await directory.markInitialized()
  return file
}

describe('term and vote', () => {
  test('survive a crash once saved', async () => {
    const disk = new FaultyFileSystem()
    const file = await openHardState(disk)
    for (let term = 1; term < 6; term++) await file.save({ term, vote: 'n1' })
    disk.crash(seededRandom(1), 0)
    expect((await openHardState(disk)).value).toEqual({ term: 5, vote: 'n1' })
  })

  test('are saved atomically across a crash at any step', async () => {
    for (let at = 0; at < 6; at++) {
      for (let seed = 0; seed < 20; seed++) {
        const disk = new FaultyFileSystem()
        const file = await openHardState(disk)
        await file.save({ term: 1, vote: 'n1' })
        disk.crashAfter(at)
        let isSaved = false
        const saving = file.save({ term: 2, vote: 'n2' }).then(() => {
          isSaved = true
        })
        await Promise.race([saving, disk.whenDown])
        disk.crash(seededRandom(seed))
        const { value } = await openHardState(disk)
        expect(isSaved ? [2] : [1, 2]).toContain(value['term'])
      }
    }
  })

  test('survive corruption of either copy, but not of both', async () => {
    const disk = new FaultyFileSystem()
    const file = await openHardState(disk)
    await file.save({ term: 7, vote: 'n2' })
    for (const position of [30, 4096 + 30]) {
      const copy = disk.copy()
      copy.kill()
      copy.flip('data/hard-state', position, 3)
      expect((await openHardState(copy)).value).toEqual({ term: 7, vote: 'n2' })
    }
    disk.kill()
    disk.flip('data/hard-state', 30, 3)
    disk.flip('data/hard-state', 4096 + 30, 3)
    expect(await codeOf(openHardState(disk))).toBe('STORE_SLOTS_CORRUPT')
  })

  test('survive an unreadable sector in either copy, but not in both', async () => {
    const disk = new FaultyFileSystem()
    const file = await openHardState(disk)
    await file.save({ term: 7, vote: 'n2' })
    for (const position of [0, 4096]) {
      const copy = disk.copy()
      copy.kill()
      for (const name of ['identity', 'hard-state']) copy.markBadSector(`data/${name}`, position)
      expect((await openHardState(copy)).value).toEqual({ term: 7, vote: 'n2' })
    }
    disk.kill()
    for (const position of [0, 4096]) disk.markBadSector('data/hard-state', position)
    expect(await codeOf(openHardState(disk))).toBe('STORE_SLOTS_CORRUPT')
  })

  test('left unsynced by a killed process are made durable on open', async () => {
    const disk = new FaultyFileSystem()
    const file = await openHardState(disk)
    await file.save({ term: 1, vote: 'n1' })
    disk.crashAfter(1)
    void file.save({ term: 2, vote: 'n2' })
    await disk.whenDown
    disk.kill()
    const { value } = await openHardState(disk)
    disk.crash(seededRandom(1), 0)
    expect((await openHardState(disk)).value).toEqual(value)
  })

  test('must exist in an initialized directory', async () => {
    const disk = new FaultyFileSystem()
    await openHardState(disk)
    disk.kill()
    disk.remove('data/hard-state')
    expect(await codeOf(openHardState(disk))).toBe('STORE_FILE_MISSING')
  })

  test('fail permanently after a disk error', async () => {
    const disk = new FaultyFileSystem()
    const file = await openHardState(disk)
    disk.fail('fdatasync', 'EIO')
    expect(await codeOf(file.save({ term: 1, vote: null }))).toBe('STORE_SYNC_FAILED')
    expect(await codeOf(file.save({ term: 2, vote: null }))).toBe('STORE_SYNC_FAILED')
    expect(file.value).toEqual({ term: 0, vote: null })
  })

  test('are saved in call order', async () => {
    const file = await openHardState(new FaultyFileSystem())
    const saves = [1, 2, 3].map((term) => file.save({ term, vote: null }))
    await Promise.all(saves)
    expect(file.value).toEqual({ term: 3, vote: null })
  })
})
