import { expect, test } from 'vitest'
import { UnrecoverableEntries } from '../../../src/store/recovery/unrecoverable-entries.ts'
import { seededRandom } from '../../../src/lib/prng.ts'
import { FaultyFileSystem } from '../../../testkit/disk/faulty-file-system.ts'

test('the first unrecoverable range survives a power loss', async () => {
  const disk = new FaultyFileSystem()
  await disk.mkdir('data')
  const range = { offset: 100, end: 300, first: 4, last: 5 }
  const unrecoverable = await UnrecoverableEntries.open(disk, 'data/unrecoverable')
  await unrecoverable.add([range])
  disk.crash(seededRandom(1), 0)
  expect((await UnrecoverableEntries.open(disk, 'data/unrecoverable')).ranges).toEqual([range])
})
