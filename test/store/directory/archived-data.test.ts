import { lstatSync, mkdirSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { leaveForNew, moveFormer } from '../../../src/store/directory/archived-data.ts'
import { nodeFileSystem } from '../../../src/store/fs/node-file-system.ts'
import { temporaryFolder } from '../../support/temporary-folder.ts'

/** A data directory and a separate segment directory. */
function folders(): readonly [own: string, log: string] {
  const root = temporaryFolder()
  const [own, log] = [join(root, 'store'), join(root, 'log')]
  for (const folder of [own, log, join(own, 'tables'), join(own, 'lost')]) mkdirSync(folder)
  for (const file of ['lock', 'identity', 'early', 'tables/000005.ldb', 'lost/x.frames'])
    writeFileSync(join(own, file), '')
  writeFileSync(join(log, '0'.repeat(20)), '')
  return [own, log]
}

test('archives a marked directory but keeps lost messages in place', async () => {
  const both = folders()
  const [own, log] = both
  await moveFormer(nodeFileSystem, both)
  expect(readdirSync(own)).toContain('identity')
  await leaveForNew(nodeFileSystem, both)
  await moveFormer(nodeFileSystem, both)
  expect(readdirSync(own).sort()).toEqual(['early', 'former', 'lock', 'lost'])
  expect(readdirSync(join(own, 'former')).sort()).toEqual(['identity', 'tables'])
  expect(readdirSync(join(log, 'former'))).toEqual(['0'.repeat(20)])
})

test('resumes archiving after a crash', async () => {
  const both = folders()
  const [own] = both
  await leaveForNew(nodeFileSystem, both)
  let moves = 0
  const dying = {
    ...nodeFileSystem,
    rename: (from: string, to: string) =>
      moves++ === 1 ? Promise.reject(new Error('killed')) : nodeFileSystem.rename(from, to),
  }
  await expect(moveFormer(dying, both)).rejects.toThrow('killed')
  await moveFormer(nodeFileSystem, both)
  expect(readdirSync(join(own, 'former')).sort()).toEqual(['identity', 'tables'])
})

test('archives a log on its own mount point inside that mount', async () => {
  const [own] = folders()
  const log = join(own, 'commitlog')
  for (const folder of [log, join(log, 'lost+found')]) mkdirSync(folder)
  writeFileSync(join(log, '0'.repeat(20)), '')
  const mounted = {
    ...nodeFileSystem,
    rename: (from: string, to: string) =>
      from === log
        ? Promise.reject(Object.assign(new Error('resource busy'), { code: 'EBUSY' }))
        : nodeFileSystem.rename(from, to),
  }
  await leaveForNew(mounted, [own, log])
  await moveFormer(mounted, [own, log])
  expect(readdirSync(own).sort()).toEqual(['commitlog', 'early', 'former', 'lock', 'lost'])
  expect(readdirSync(log).sort()).toEqual(['former', 'lost+found'])
  expect(readdirSync(join(log, 'former'))).toEqual(['0'.repeat(20)])
})

function linked(): { readonly own: string; readonly log: string; readonly disk: string } {
  const [own, disk] = folders()
  const log = join(own, 'commitlog')
  symlinkSync(disk, log)
  return { own, log, disk }
}

describe('a segment directory that is a symlink to another disk', () => {
  test('is archived on that disk and stays linked', async () => {
    const { own, log, disk } = linked()
    await leaveForNew(nodeFileSystem, [own, log])
    await moveFormer(nodeFileSystem, [own, log])
    expect(lstatSync(log).isSymbolicLink()).toBe(true)
    expect(readdirSync(join(own, 'former')).sort()).toEqual(['identity', 'tables'])
    expect(readdirSync(disk)).toEqual(['former'])
    expect(readdirSync(join(disk, 'former'))).toEqual(['0'.repeat(20)])
  })

  test('blocks archiving while that disk is missing', async () => {
    const { own, log, disk } = linked()
    await leaveForNew(nodeFileSystem, [own, log])
    rmSync(disk, { recursive: true })
    await expect(moveFormer(nodeFileSystem, [own, log])).rejects.toMatchObject({ code: 'ENOENT' })
    mkdirSync(disk)
    await moveFormer(nodeFileSystem, [own, log])
    expect(readdirSync(own).sort()).toEqual(['commitlog', 'early', 'former', 'lock', 'lost'])
  })
})
