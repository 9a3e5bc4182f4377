import { beforeEach, describe, expect, test } from 'vitest'
import { type DiskFault, FaultyDisk } from '../../../../src/local-cluster/faults/faulty-disk.ts'
import type { OpenFile } from '../../../../src/store/fs/file-system.ts'
import { nodeFileSystem } from '../../../../src/store/fs/node-file-system.ts'
import { fileSystemSuite } from '../../../suites/file-system.ts'
import { FaultyFileSystem } from '../../../../testkit/disk/faulty-file-system.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

fileSystemSuite('FaultyDisk without faults', async () => {
  const directory = temporaryDirectory()
  const fileSystem = new FaultyDisk(nodeFileSystem, new ManualClock())
  return { fileSystem, directory }
})

describe('FaultyDisk', () => {
  let clock: ManualClock
  let memory: FaultyFileSystem
  let disk: FaultyDisk

  beforeEach(async () => {
    clock = new ManualClock()
    memory = new FaultyFileSystem()
    await memory.mkdir('d')
    disk = new FaultyDisk(memory, clock)
  })

  async function open(...faults: DiskFault[]): Promise<OpenFile> {
    const file = await disk.open('d/a', 'create')
    disk.set(faults)
    return file
  }

  /** Advances the clock until `work` completes and returns the time. */
  async function doneAtMs(work: Promise<unknown> | undefined): Promise<number> {
    const seen = { isDone: false }
    void Promise.resolve(work).then(() => {
      seen.isDone = true
    })
    for (let turn = 0; !seen.isDone; turn++) {
      expect(turn).toBeLessThan(10_000)
      await new Promise((resolve) => setImmediate(resolve))
      if (!seen.isDone) clock.advance(1)
    }
    return clock.monotonicMs()
  }

  test('a stall holds an operation until it ends', async () => {
    const file = await open({ on: 'sync', hangs: true })
    clock.after(100, () => disk.set([{ on: 'sync', hangs: true }]))
    clock.after(200, () => disk.set([]))
    expect(await doneAtMs(file.fdatasync())).toBeGreaterThanOrEqual(200)
  })

  test('a sync delay slows syncs and durable writes but not plain writes', async () => {
    const file = await open({ on: 'sync', delayMs: 40 })
    expect(await doneAtMs(file.writev([Buffer.from('a')], 0))).toBeLessThan(5)
    expect(await doneAtMs(file.fdatasync())).toBeGreaterThanOrEqual(40)
    expect(await doneAtMs(file.writevDurable([Buffer.from('b')], 1))).toBeGreaterThanOrEqual(80)
  })

  test('concurrent writes share the throughput limit', async () => {
    const file = await open({ on: 'write', bytesPerSecond: 1_000 })
    const first = file.writev([Buffer.alloc(50)], 0)
    const second = file.writev([Buffer.alloc(50)], 50)
    expect(await doneAtMs(first)).toBeGreaterThanOrEqual(50)
    const atMs = await doneAtMs(second)
    expect(atMs).toBeGreaterThanOrEqual(100)
    expect(atMs).toBeLessThan(110)
  })

  test('written data stays readable after a failed sync', async () => {
    const file = await open({ on: 'sync', code: 'EIO' })
    await expect(file.writevDurable([Buffer.from('abc')], 0)).rejects.toMatchObject({ code: 'EIO' })
    expect(memory.content('d/a').toString()).toBe('abc')
    await expect(file.fdatasync()).rejects.toMatchObject({ code: 'EIO' })
    await expect(disk.fsyncDirectory('d')).rejects.toMatchObject({ code: 'EIO' })
  })

  test('a failed write writes nothing', async () => {
    const file = await open({ on: 'write', code: 'ENOSPC' })
    await expect(file.writev([Buffer.from('abc')], 0)).rejects.toMatchObject({ code: 'ENOSPC' })
    await expect(file.writevDurable([Buffer.from('abc')], 0)).rejects.toMatchObject({ code: 'ENOSPC' })
    expect(await file.size()).toBe(0)
  })

  test('a name fault fails directory changes but not reads', async () => {
    await open({ on: 'name', code: 'EROFS' })
    await expect(disk.open('d/b', 'create')).rejects.toMatchObject({ code: 'EROFS' })
    await expect(disk.rename('d/a', 'd/c')).rejects.toMatchObject({ code: 'EROFS' })
    await expect(disk.unlink('d/a')).rejects.toMatchObject({ code: 'EROFS' })
    await expect(disk.mkdir('e')).rejects.toMatchObject({ code: 'EROFS' })
    expect(await disk.readdir('d')).toEqual(['a'])
    await (await disk.open('d/a', 'read')).close()
  })

  test('a read fault fails asynchronous and synchronous reads', async () => {
    const file = await open({ on: 'read', code: 'EIO' })
    await expect(file.pread(Buffer.alloc(1), 0)).rejects.toMatchObject({ code: 'EIO' })
    expect(() => disk.readSync('d/a', Buffer.alloc(1), 0)).toThrow('EIO')
  })

  test('a fault applies only to matching paths and at most `times` times', async () => {
    const file = await open({ on: 'sync', code: 'EIO', times: 2, path: 'd/a' })
    await disk.fsyncDirectory('d')
    await expect(file.fdatasync()).rejects.toThrow('EIO')
    await expect(file.fdatasync()).rejects.toThrow('EIO')
    await file.fdatasync()
  })

  test('set() replaces the previous faults', async () => {
    const file = await open({ on: 'write', code: 'ENOSPC' })
    disk.set([])
    await file.writev([Buffer.from('abc')], 0)
    expect(memory.content('d/a').toString()).toBe('abc')
  })
})
