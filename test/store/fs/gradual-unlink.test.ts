import { closeSync, existsSync, fstatSync, ftruncateSync, linkSync, mkdtempSync, openSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { systemClock } from '../../../src/lib/clock.ts'
import { DescriptorPool } from '../../../src/store/fs/descriptor-pool.ts'
import { nodeFileSystem } from '../../../src/store/fs/node-file-system.ts'
import { isWine } from '../../support/system.ts'

const MIB = 1024 * 1024

function sparseFile(): { path: string; mebibytes: () => number } {
  const directory = mkdtempSync(join(tmpdir(), 'raftmq-unlink-'))
  const path = join(directory, 'segment')
  const fd = openSync(path, 'w')
  ftruncateSync(fd, 16 * MIB)
  onTestFinished(() => {
    closeSync(fd)
    rmSync(directory, { recursive: true })
  })
  return { path, mebibytes: () => fstatSync(fd).size / MIB }
}

// Under Wine, an unlinked file keeps its name while it is open.
test.skipIf(isWine)('unlink removes the name first, then frees the file in steps while it may', async () => {
  const { path, mebibytes } = sparseFile()
  const namedSizes = new Set<number>()
  await nodeFileSystem.unlink(path, () => {
    if (existsSync(path)) namedSizes.add(mebibytes())
    return mebibytes() > 8
  })
  expect([existsSync(path), [...namedSizes], mebibytes()]).toEqual([false, [16], 8])
  await nodeFileSystem.unlink(path, () => true)
})

test.skipIf(isWine)('unlink keeps the contents of a file that has another hard link', async () => {
  const { path, mebibytes } = sparseFile()
  linkSync(path, `${path}.copy`)
  await nodeFileSystem.unlink(path, () => true)
  expect([existsSync(path), mebibytes()]).toEqual([false, 16])
})

test('an evicted descriptor is in use until its reader has finished', async () => {
  const { path } = sparseFile()
  const pool = new DescriptorPool({ fileSystem: nodeFileSystem, clock: systemClock, pathOf: () => path, maxOpen: 1 })
  const read = Promise.withResolvers<void>()
  const reading = pool.use(7, () => read.promise)
  pool.evict(7)
  expect([pool.isInUse(7), pool.isInUse(8)]).toEqual([true, false])
  read.resolve()
  await reading
  expect(pool.isInUse(7)).toBe(false)
})
