import fs from 'node:fs'
import { join } from 'node:path'
import { runInNewContext } from 'node:vm'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { seededRandom } from '../../../src/lib/prng.ts'
import { readFile } from '../../../src/store/fs/file-system.ts'
import { nodeFileSystem } from '../../../src/store/fs/node-file-system.ts'
import { fileSystemSuite } from '../../suites/file-system.ts'
import { FaultyFileSystem } from '../../../testkit/disk/faulty-file-system.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { hasSymlinks } from '../../support/system.ts'

fileSystemSuite('the real file system', async () => {
  const directory = temporaryDirectory()
  return { fileSystem: nodeFileSystem, directory }
})

fileSystemSuite('the fault-injecting file system without faults', async () => {
  const fileSystem = new FaultyFileSystem()
  await fileSystem.mkdir('data')
  return { fileSystem, directory: 'data' }
})

test.runIf(process.platform === 'linux')(
  'a durable write starts synchronously once its descriptor is open',
  async () => {
    const directory = temporaryDirectory()
    const file = await nodeFileSystem.open(join(directory, 'a'), 'create')
    const write = vi.spyOn(fs, 'write')
    try {
      await file.writevDurable([Buffer.from('a')], 0)
      write.mockClear()
      const second = file.writevDurable([Buffer.from('b')], 1)
      expect(write).toHaveBeenCalledOnce()
      await second
    } finally {
      write.mockRestore()
      await file.close()
    }
  },
)

test('a durable write retries opening its descriptor after a failure', async () => {
  const directory = temporaryDirectory()
  const path = join(directory, 'a')
  const movedPath = join(directory, 'b')
  const file = await nodeFileSystem.open(path, 'create')
  await nodeFileSystem.rename(path, movedPath)
  // On systems without O_DSYNC the file is not reopened, so this succeeds.
  await file.writevDurable([Buffer.from('a')], 0).catch(() => undefined)
  await nodeFileSystem.rename(movedPath, path)
  await file.writevDurable([Buffer.from('b')], 0)
  expect((await readFile(nodeFileSystem, path))?.toString()).toBe('b')
  await file.close()
})

test('recognizes system errors by code, even from another realm such as a Jest sandbox', async () => {
  const foreignError: unknown = runInNewContext("Object.assign(new Error('gone'), { code: 'ENOENT' })")
  expect(foreignError).not.toBeInstanceOf(Error)
  const unlink = vi.spyOn(fs.promises, 'unlink').mockRejectedValueOnce(foreignError)
  onTestFinished(() => unlink.mockRestore())
  await nodeFileSystem.unlink('a')
})

async function disk(): Promise<FaultyFileSystem> {
  const fileSystem = new FaultyFileSystem()
  await fileSystem.mkdir('d')
  return fileSystem
}

describe('the fault-injecting file system', () => {
  test('loses unsynced writes in a crash and keeps synced ones', async () => {
    const fileSystem = await disk()
    const file = await fileSystem.open('d/a', 'create')
    await file.writev([Buffer.from('kept')], 0)
    await file.fdatasync()
    await fileSystem.fsyncDirectory('d')
    await file.writev([Buffer.from('lost')], 4)
    fileSystem.crash(seededRandom(1), 0)
    expect(fileSystem.content('d/a').toString()).toBe('kept')
  })

  test('keeps a durable write but not an earlier plain one', async () => {
    const fileSystem = await disk()
    const file = await fileSystem.open('d/a', 'create')
    await fileSystem.fsyncDirectory('d')
    await file.writev([Buffer.from('aaaa')], 0)
    await file.writevDurable([Buffer.from('bb')], 4)
    fileSystem.crash(seededRandom(1), 0)
    expect(fileSystem.content('d/a')).toEqual(Buffer.from([0, 0, 0, 0, 98, 98]))
  })

  test('loses a file whose directory entry was not synced', async () => {
    const fileSystem = await disk()
    const file = await fileSystem.open('d/a', 'create')
    await file.fdatasync()
    fileSystem.crash(seededRandom(1), 0)
    expect(fileSystem.paths()).toEqual([])
  })

  test('keeps unsynced writes when only the process is killed', async () => {
    const fileSystem = await disk()
    const file = await fileSystem.open('d/a', 'create')
    await file.writev([Buffer.from('abc')], 0)
    fileSystem.kill()
    expect((await readFile(fileSystem, 'd/a'))?.toString()).toBe('abc')
  })

  test('tears a long write at sectors, and may keep a later one without an earlier one', async () => {
    const seen = new Set<string>()
    for (let seed = 0; seed < 40; seed++) {
      const fileSystem = await disk()
      const file = await fileSystem.open('d/a', 'create')
      await fileSystem.fsyncDirectory('d')
      await file.writev([Buffer.alloc(512, 1)], 0)
      await file.writev([Buffer.alloc(1024, 2)], 512)
      fileSystem.crash(seededRandom(seed), 0.5)
      const content = fileSystem.content('d/a')
      seen.add([content[0], content[512], content[1024]].map((byte) => byte ?? '-').join(''))
    }
    expect(seen).toContain('02-')
    expect(seen).toContain('1--')
    expect(seen).toContain('002')
    expect(seen).toContain('122')
  })

  test('still serves data from the cache that a failed fsync never persisted', async () => {
    const fileSystem = await disk()
    const file = await fileSystem.open('d/a', 'create')
    await fileSystem.fsyncDirectory('d')
    await file.writev([Buffer.from('abc')], 0)
    fileSystem.fail('fdatasync', 'EIO')
    await expect(file.fdatasync()).rejects.toMatchObject({ code: 'EIO' })
    expect((await readFile(fileSystem, 'd/a'))?.toString()).toBe('abc')
    fileSystem.crash(seededRandom(1), 1)
    expect(fileSystem.content('d/a').length).toBe(0)
  })

  test('fails with ENOSPC at its capacity, after a partial write', async () => {
    const fileSystem = await disk()
    fileSystem.capacityBytes = 5
    const file = await fileSystem.open('d/a', 'create')
    await expect(file.writev([Buffer.from('abcdefgh')], 0)).rejects.toMatchObject({ code: 'ENOSPC' })
    expect(await file.size()).toBe(5)
  })

  test('hangs forever after the change set by crashAfter', async () => {
    const fileSystem = await disk()
    const file = await fileSystem.open('d/a', 'create')
    fileSystem.crashAfter(1)
    await file.writev([Buffer.from('a')], 0)
    let isDone = false
    void Promise.resolve(file.writev([Buffer.from('b')], 1)).then(() => {
      isDone = true
    })
    await fileSystem.whenDown
    await Promise.resolve()
    expect(isDone).toBe(false)
    expect(fileSystem.content('d/a').toString()).toBe('a')
  })
})

test.runIf(hasSymlinks)('isLink is true for a dangling symlink', async () => {
  const directory = temporaryDirectory()
  fs.symlinkSync(join(directory, 'elsewhere'), join(directory, 'a'))
  fs.mkdirSync(join(directory, 'b'))
  const names = ['a', 'b', 'c'].map((name) => nodeFileSystem.isLink(join(directory, name)))
  expect(await Promise.all(names)).toEqual([true, false, false])
})
