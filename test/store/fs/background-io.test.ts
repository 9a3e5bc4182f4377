/** A slow disk is simulated by opening a FIFO, which blocks a thread of libuv's pool until a writer appears. */
import { execFileSync } from 'node:child_process'
import fs from 'node:fs'
import { join } from 'node:path'
import { Level } from 'level'
import { expect, onTestFinished, test, vi } from 'vitest'
import { nodeFileSystem } from '../../../src/store/fs/node-file-system.ts'
import { openLevelDatabase } from '../../../src/store/metadata/level-database.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const OPERATIONS = 40

function slowDisk(directory: string) {
  const path = join(directory, 'fifo')
  execFileSync('mkfifo', [path])
  let writer: number | undefined
  const recover = (): void => void (writer ??= fs.openSync(path, 'r+'))
  onTestFinished(() => {
    recover()
    vi.restoreAllMocks()
  })
  const access = async (): Promise<void> => (await fs.promises.open(path, 'r')).close()
  return { access, recover, close: () => fs.closeSync(writer ?? -1) }
}

async function appendDurably(directory: string): Promise<void> {
  const log = await nodeFileSystem.open(join(directory, 'log'), 'create')
  await log.writevDurable([Buffer.from('entry')], 0)
  await log.fdatasync()
  await log.close()
}

test.skipIf(process.platform === 'win32')(
  'slow reads leave threads for the log, and finish before a close',
  async () => {
    const directory = temporaryDirectory()
    const disk = slowDisk(directory)
    fs.writeFileSync(join(directory, 'cold'), 'x')
    const cold = await nodeFileSystem.open(join(directory, 'cold'), 'read')
    const { read } = fs
    vi.spyOn(fs, 'read').mockImplementation((...all) => void disk.access().then(() => Reflect.apply(read, fs, all)))
    const reads = Array.from({ length: OPERATIONS }, () => cold.pread(Buffer.alloc(1), 0))
    const closed = cold.close()
    await appendDurably(directory)
    disk.recover()
    expect(await Promise.all(reads)).toEqual(Array(OPERATIONS).fill(1))
    await closed
    disk.close()
  },
)

test.skipIf(process.platform === 'win32')('a slow LevelDB leaves threads for the log', async () => {
  const directory = temporaryDirectory()
  const disk = slowDisk(directory)
  const database = await openLevelDatabase(join(directory, 'level'))
  const get = vi.spyOn(Level.prototype, 'get').mockImplementation(disk.access)
  const lookups = Array.from({ length: OPERATIONS }, () => database.get('key'))
  await appendDurably(directory)
  disk.recover()
  await Promise.all(lookups)
  expect(get).toHaveBeenCalledTimes(OPERATIONS)
  await database.close()
  disk.close()
})
