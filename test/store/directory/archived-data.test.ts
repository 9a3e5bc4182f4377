import { lstatSync, mkdirSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { markForArchiving, archiveIfMarked } from '../../../src/store/directory/archived-data.ts'
import { nodeFileSystem } from '../../../src/store/fs/node-file-system.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { hasSymlinks } from '../../support/system.ts'

/** A data directory and a separate segment directory. */
function directories(): readonly [own: string, log: string] {
  const root = temporaryDirectory()
  const dataDirectory = join(root, 'store')
  const log = join(root, 'log')
  for (const directory of [dataDirectory, log, join(dataDirectory, 'tables'), join(dataDirectory, 'lost')]) {
    mkdirSync(directory)
  }
  for (const file of ['lock', 'identity', 'early', 'tables/000005.ldb', 'lost/x.frames']) {
    writeFileSync(join(dataDirectory, file), '')
  }
  writeFileSync(join(log, '0'.repeat(20)), '')
  return [dataDirectory, log]
}

test('archives a marked directory but keeps lost messages in place', async () => {
  const paths = directories()
  const [dataDirectory, log] = paths
  await archiveIfMarked(nodeFileSystem, paths)
  expect(readdirSync(dataDirectory)).toContain('identity')
  await markForArchiving(nodeFileSystem, paths)
  await archiveIfMarked(nodeFileSystem, paths)
  expect(readdirSync(dataDirectory).sort()).toEqual(['archive', 'early', 'lock', 'lost'])
  expect(readdirSync(join(dataDirectory, 'archive')).sort()).toEqual(['identity', 'tables'])
  expect(readdirSync(join(log, 'archive'))).toEqual(['0'.repeat(20)])
})

test('resumes archiving after a crash', async () => {
  const paths = directories()
  const [dataDirectory] = paths
  await markForArchiving(nodeFileSystem, paths)
  let moves = 0
  const crashing = {
    ...nodeFileSystem,
    rename: (from: string, to: string) =>
      moves++ === 1 ? Promise.reject(new Error('killed')) : nodeFileSystem.rename(from, to),
  }
  await expect(archiveIfMarked(crashing, paths)).rejects.toThrow('killed')
  await archiveIfMarked(nodeFileSystem, paths)
  expect(readdirSync(join(dataDirectory, 'archive')).sort()).toEqual(['identity', 'tables'])
})

test('archives a log on its own mount point inside that mount', async () => {
  const [dataDirectory] = directories()
  const log = join(dataDirectory, 'commitlog')
  for (const directory of [log, join(log, 'lost+found')]) mkdirSync(directory)
  writeFileSync(join(log, '0'.repeat(20)), '')
  const mounted = {
    ...nodeFileSystem,
    rename: (from: string, to: string) =>
      join(from) === log
        ? Promise.reject(Object.assign(new Error('resource busy'), { code: 'EBUSY' }))
        : nodeFileSystem.rename(from, to),
  }
  await markForArchiving(mounted, [dataDirectory, log])
  await archiveIfMarked(mounted, [dataDirectory, log])
  expect(readdirSync(dataDirectory).sort()).toEqual(['archive', 'commitlog', 'early', 'lock', 'lost'])
  expect(readdirSync(log).sort()).toEqual(['archive', 'lost+found'])
  expect(readdirSync(join(log, 'archive'))).toEqual(['0'.repeat(20)])
})

function linked(): { readonly dataDirectory: string; readonly log: string; readonly disk: string } {
  const [dataDirectory, disk] = directories()
  const log = join(dataDirectory, 'commitlog')
  symlinkSync(disk, log)
  return { dataDirectory, log, disk }
}

describe.runIf(hasSymlinks)('a segment directory that is a symlink to another disk', () => {
  test('is archived on that disk and stays linked', async () => {
    const { dataDirectory, log, disk } = linked()
    await markForArchiving(nodeFileSystem, [dataDirectory, log])
    await archiveIfMarked(nodeFileSystem, [dataDirectory, log])
    expect(lstatSync(log).isSymbolicLink()).toBe(true)
    expect(readdirSync(join(dataDirectory, 'archive')).sort()).toEqual(['identity', 'tables'])
    expect(readdirSync(disk)).toEqual(['archive'])
    expect(readdirSync(join(disk, 'archive'))).toEqual(['0'.repeat(20)])
  })

  test('blocks archiving while that disk is missing', async () => {
    const { dataDirectory, log, disk } = linked()
    await markForArchiving(nodeFileSystem, [dataDirectory, log])
    rmSync(disk, { recursive: true })
    await expect(archiveIfMarked(nodeFileSystem, [dataDirectory, log])).rejects.toMatchObject({ code: 'ENOENT' })
    mkdirSync(disk)
    await archiveIfMarked(nodeFileSystem, [dataDirectory, log])
    expect(readdirSync(dataDirectory).sort()).toEqual(['archive', 'commitlog', 'early', 'lock', 'lost'])
  })
})
