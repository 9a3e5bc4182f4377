import { describe, expect, test } from 'vitest'
import { saveQueueStarts } from '../../../src/store/snapshot/queue-starts.ts'
import { FaultyFileSystem } from '../../../testkit/disk/faulty-file-system.ts'

const DIRECTORY = '/derived'
const PATH = `${DIRECTORY}/queue-starts`

/** A disk that corrupts the next `times` files before they are flushed. */
async function diskThatCorrupts(times: number): Promise<FaultyFileSystem> {
  const disk = new FaultyFileSystem()
  await disk.mkdir(DIRECTORY)
  await saveQueueStarts(disk, DIRECTORY, 1_000, [])
  let remaining = times
  disk.before = (operation, path) => {
    if (operation === 'fdatasync' && remaining-- > 0) disk.flip(path, disk.content(path).length - 1, 0)
    return undefined
  }
  return disk
}

describe('saveQueueStarts', () => {
  test('writes the file again if it is read back corrupt', async () => {
    const healthy = await diskThatCorrupts(0)
    const faulty = await diskThatCorrupts(1)
    await saveQueueStarts(healthy, DIRECTORY, 2_000, [])
    await saveQueueStarts(faulty, DIRECTORY, 2_000, [])
    expect(faulty.content(PATH)).toEqual(healthy.content(PATH))
  })

  test('fails and keeps the old file if the disk corrupts it again', async () => {
    const disk = await diskThatCorrupts(2)
    const old = disk.content(PATH)
    await expect(saveQueueStarts(disk, DIRECTORY, 2_000, [])).rejects.toMatchObject({ code: 'STORE_SNAPSHOT_CORRUPT' })
    expect(disk.content(PATH)).toEqual(old)
  })
})
