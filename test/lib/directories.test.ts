import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { nodeTextFiles } from '../../src/namesrv/text-files.ts'
import { nodeFileSystem } from '../../src/store/index.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { platformHas } from '../../src/lib/platform.ts'

test.runIf(platformHas.directorySync)(
  'a file in new directories is durable together with every name that leads to it',
  () => {
    const top = temporaryDirectory()
    const synced = new Set<number>()
    const spy = vi.spyOn(fs, 'fsyncSync').mockImplementation((file) => void synced.add(fs.fstatSync(file).ino))
    syncBuiltinESMExports()
    onTestFinished(() => {
      spy.mockRestore()
      syncBuiltinESMExports()
    })
    nodeTextFiles.write(join(top, 'a/b/file'), 'text')
    const unsynced = ['', 'a', 'a/b', 'a/b/file'].filter((name) => !synced.has(fs.statSync(join(top, name)).ino))
    expect(unsynced).toEqual([])
  },
)

test('locking makes the name of a directory durable even if someone else created it', async () => {
  const top = fs.realpathSync(temporaryDirectory())
  fs.mkdirSync(join(top, 'a/store'), { recursive: true })
  const spy = vi.spyOn(nodeFileSystem, 'fsyncDirectory')
  onTestFinished(() => spy.mockRestore())
  await (await nodeFileSystem.lock(join(top, 'a/store'))).release()
  expect(spy.mock.calls.flat()).toEqual(expect.arrayContaining([top, join(top, 'a')]))
})
