/** The crash model. Behaviour without faults is covered by the file system contract suite. */
import { expect, test } from 'vitest'
import { seededRandom } from '../../src/lib/prng.ts'
import { FaultyFileSystem } from '../../testkit/disk/faulty-file-system.ts'

const sectors = (letters: string): Buffer[] => letters.split('').map((letter) => Buffer.alloc(512, letter))

/** A disk with one durable file `f` of two sectors, `aa`. */
async function setUp() {
  const disk = new FaultyFileSystem()
  disk.put('f', Buffer.concat(sectors('aa')))
  return { disk, file: await disk.open('f', 'write') }
}

/** Every state that 100 power losses produce, as `name:letter per sector`. */
function outcomes(disk: FaultyFileSystem): string[] {
  const states = Array.from({ length: 100 }, (_, seed) => {
    const copy = disk.copy()
    copy.crash(seededRandom(seed + 1))
    return copy
      .paths()
      .map(
        (path) =>
          `${path}:${copy
            .content(path)
            .filter((_, at) => at % 512 === 0)
            .toString()}`,
      )
      .join(' ')
  })
  return [...new Set(states)].sort()
}

test('unsynced sectors survive independently until they are synced', async () => {
  const { disk, file } = await setUp()
  await file.writev(sectors('bb'), 0)
  expect(outcomes(disk)).toEqual(['f:aa', 'f:ab', 'f:ba', 'f:bb'])
  await file.fdatasync()
  expect(outcomes(disk)).toEqual(['f:bb'])
})

test('a durable write does not sync earlier writes', async () => {
  const { disk, file } = await setUp()
  await file.writev(sectors('b'), 0)
  await file.writevDurable(sectors('c'), 512)
  expect(outcomes(disk)).toEqual(['f:ac', 'f:bc'])
})

test('writes dropped by a failed sync stay readable, but a later sync does not save them', async () => {
  const { disk, file } = await setUp()
  await file.writev(sectors('bb'), 0)
  disk.fail('fdatasync', 'EIO')
  await expect(file.fdatasync()).rejects.toThrow('EIO')
  await file.fdatasync()
  expect(disk.content('f')).toEqual(Buffer.concat(sectors('bb')))
  expect(outcomes(disk)).toEqual(['f:aa'])
})

test('a rename can be lost or torn until its directory is synced', async () => {
  const { disk } = await setUp()
  await disk.rename('f', 'g')
  expect(outcomes(disk)).toEqual(['f:aa', 'g:aa'])
  disk.volume.tearsRenames = true
  expect(outcomes(disk)).toEqual(['f:aa', 'f:aa g:aa', 'g:aa'])
  await disk.fsyncDirectory('')
  expect(outcomes(disk)).toEqual(['g:aa'])
})

test('a killed process cannot change the disk', async () => {
  const { disk, file } = await setUp()
  const view = disk.process()
  void file.writev(sectors('b'), 0)
  disk.kill()
  void file.writev(sectors('c'), 512)
  void view.unlink('f')
  await new Promise((resolve) => setImmediate(resolve))
  expect(outcomes(disk)).toEqual(['f:aa'])
})
