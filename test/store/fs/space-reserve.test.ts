import { deflateSync } from 'node:zlib'
import { beforeEach, expect, test } from 'vitest'
import { readFile } from '../../../src/store/fs/file-system.ts'
import { SpaceReserve } from '../../../src/store/fs/space-reserve.ts'
import { FaultyFileSystem } from '../../../testkit/disk/faulty-file-system.ts'

const MIB = 2 ** 20

let disk: FaultyFileSystem
let reserve: SpaceReserve

beforeEach(async () => {
  disk = new FaultyFileSystem()
  await disk.mkdir('log')
  reserve = new SpaceReserve({ fileSystem: disk, directory: 'log', bytes: 3 * MIB })
})

const sizeOf = async (): Promise<number | undefined> => (await disk.stat('log/reserve'))?.size

async function sizeAfterGrowing(steps: number): Promise<number | undefined> {
  for (let i = 0; i < steps; i++) await reserve.grow()
  return sizeOf()
}

test('grows in steps and continues after a restart', async () => {
  const deps = { fileSystem: disk, directory: 'log', bytes: 20 * MIB }
  reserve = new SpaceReserve(deps)
  expect(await sizeAfterGrowing(1)).toBe(16 * MIB)
  reserve = new SpaceReserve(deps)
  expect(await sizeAfterGrowing(2)).toBe(20 * MIB)
})

test('is incompressible', async () => {
  await sizeAfterGrowing(1)
  const kept = await readFile(disk, 'log/reserve')
  expect(deflateSync(kept ?? Buffer.alloc(0), { level: 1 }).length).toBeGreaterThanOrEqual(3 * MIB)
})

test('is marked as reclaiming during the work, and cleared even if that fails', async () => {
  const seen: boolean[] = []
  await reserve.whileReclaiming(() => Promise.resolve(void seen.push(reserve.isReclaiming)))
  await reserve.whileReclaiming(() => Promise.reject(new Error('no'))).catch(() => undefined)
  expect([seen, reserve.isReclaiming]).toEqual([[true], false])
})

test('it takes at most an eighth of a small disk', async () => {
  disk.capacityBytes = 4 * MIB
  expect(await sizeAfterGrowing(3)).toBe(MIB / 2)
})

test('is not created on a nearly full disk', async () => {
  disk.capacityBytes = 4 * MIB
  disk.put('other', Buffer.alloc(3.5 * MIB))
  expect(await sizeAfterGrowing(3)).toBeUndefined()
  expect([await reserve.release(), reserve.isReleased]).toEqual([false, false])
})

test('stays released until other space is free', async () => {
  await sizeAfterGrowing(3)
  disk.put('other', Buffer.alloc(21 * MIB))
  disk.capacityBytes = 24 * MIB
  expect(await reserve.release()).toBe(true)
  expect(await sizeAfterGrowing(3)).toBe(0)
  expect([reserve.isReleased, await reserve.release()]).toEqual([true, false])
  // The state survives a restart; otherwise the next process would accept sends.
  reserve = new SpaceReserve({ fileSystem: disk, directory: 'log', bytes: 3 * MIB })
  await reserve.open()
  expect(reserve.isReleased).toBe(true)
  disk.capacityBytes = 26 * MIB
  expect(await sizeAfterGrowing(1)).toBeGreaterThan(0)
  expect(reserve.isReleased).toBe(false)
})

test('ignores ENOSPC while growing and propagates other errors', async () => {
  disk.fail('writev', 'ENOSPC')
  expect(await sizeAfterGrowing(1)).toBe(0)
  disk.fail('writev', 'EIO')
  await expect(reserve.grow()).rejects.toMatchObject({ code: 'EIO' })
})

test('is released at startup only if the disk is full', async () => {
  await sizeAfterGrowing(3)
  for (const [freeBytes, size] of [
    [MIB, 3 * MIB],
    [0, 0],
  ] as const) {
    disk.capacityBytes = 3 * MIB + freeBytes
    reserve = new SpaceReserve({ fileSystem: disk, directory: 'log', bytes: 3 * MIB })
    await reserve.open()
    expect([await sizeOf(), reserve.isReleased]).toEqual([size, size === 0])
  }
})

test('is released in steps that cover the pending writes, except for the last step', async () => {
  await sizeAfterGrowing(3)
  const step = (3 * MIB) / 8
  const states: unknown[] = []
  for (const pendingBytes of [0, 3 * step, 0, 3 * step, 0]) {
    disk.capacityBytes = (await sizeOf()) ?? 0
    states.push([await reserve.releaseStep(pendingBytes), disk.capacityBytes / step, reserve.owedBytes / step])
  }
  expect(states).toEqual([
    [true, 8, 0],
    [true, 7, 1],
    [true, 3, 2],
    [true, 2, 3],
    [false, 1, 3],
  ])
})

test('refuses a temporary file that would leave less than half of its size free', async () => {
  await sizeAfterGrowing(3)
  disk.capacityBytes = 5 * MIB
  await reserve.checkRoom('log', MIB / 2)
  await expect(reserve.checkRoom('log', MIB)).rejects.toMatchObject({ code: 'ENOSPC' })
})
