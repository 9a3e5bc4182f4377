import fs from 'node:fs'
import { expect, onTestFinished, test, vi } from 'vitest'
import { usedRatio } from '../../../src/store/fs/file-system.ts'
import { nodeFileSystem } from '../../../src/store/fs/node-file-system.ts'

test('excludes reserved blocks from disk usage, as df does', async () => {
  const stats = { type: 0, bsize: 4_096, frsize: 4_096, blocks: 1_000, bfree: 900, bavail: 300, files: 0, ffree: 0 }
  const statfs = vi.spyOn(fs.promises, 'statfs').mockResolvedValue(stats)
  onTestFinished(() => statfs.mockRestore())
  const space = await nodeFileSystem.space('anywhere')
  expect(space).toEqual({ totalBytes: 400 * 4_096, freeBytes: 300 * 4_096 })
  expect(usedRatio(space)).toBe(0.25)
})

test('counts blocks in fragments if the transfer size is larger, as on a bind mount of Docker Desktop', async () => {
  const stats = {
    type: 0,
    bsize: 256 * 4_096,
    frsize: 4_096,
    blocks: 1_000,
    bfree: 300,
    bavail: 300,
    files: 0,
    ffree: 0,
  }
  const statfs = vi.spyOn(fs.promises, 'statfs').mockResolvedValue(stats)
  onTestFinished(() => statfs.mockRestore())
  expect(await nodeFileSystem.space('.')).toEqual({ totalBytes: 1_000 * 4_096, freeBytes: 300 * 4_096 })
})
