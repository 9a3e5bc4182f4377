import { expect, test } from 'vitest'
import { EarlyAckFile } from '../../../src/store/directory/early-ack-file.ts'
import { FaultyFileSystem } from '../../../testkit/disk/faulty-file-system.ts'

test('persists the span covering all corrupt ranges until it is cleared', async () => {
  const disk = new FaultyFileSystem()
  await disk.mkdir('d')
  const early = await EarlyAckFile.open(disk, 'd/early')
  await early.save({ term: 3, all: true })
  await early.markCorrupt(500, 600)
  await early.markCorrupt(900, 950)
  const changes = disk.changeCount
  await early.markCorrupt(500, 600)
  expect(disk.changeCount).toBe(changes)
  await early.close()
  const again = await EarlyAckFile.open(disk, 'd/early')
  expect(again.value).toEqual({ term: 3, all: true, corrupt: [500, 950] })
  await again.save({ term: 0, all: false })
  expect(again.value).toEqual({ term: 0, all: false })
  await again.close()
})
