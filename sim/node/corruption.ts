/** Injects disk corruption (bit flips, misdirected writes and lost journals) into the CommitLog and derived files. */
import type { Random } from '../../src/lib/prng.ts'
import { PAGE_BYTES } from '../../src/store/journal/journal-format.ts'
import type { Disk } from './disk.ts'
import { unpadded } from './unpadded.ts'

const MISDIRECTED_BYTES = 512

/**
 * Corrupts one location in one file. Raft's hard state is excluded: losing both of its copies is outside the fault
 * model.
 */
export function injectCorruption(disk: Disk, random: Random): void {
  const files = [...disk.names].filter(([path, { size }]) => /^\/store\/(commitlog|derived)\//.test(path) && size > 0)
  const [, inode] = files[random.integer(0, files.length - 1)] ?? []
  if (inode === undefined) return
  disk.isCorrupted = true
  // Padding can make up most of a file and corrupting it has no effect, so include only its start.
  const size = Math.min(inode.size, unpadded(inode.bytes).length + MISDIRECTED_BYTES)
  const position = random.integer(0, size - 1)
  if (random.next() < 0.5) {
    disk.counts.add('bit flip')
    inode.flip(position, random.integer(0, 7))
    return
  }
  disk.counts.add('misdirected write')
  const from = random.integer(0, size - 1)
  inode.overwrite(position, Buffer.from(inode.bytes.subarray(from, from + MISDIRECTED_BYTES)))
}

/** Removes or shortens the journal. Returns false if there is none. */
export function loseJournal(disk: Disk, random: Random): boolean {
  const [path, inode] = disk.names.entries().find(([name]) => name.endsWith('.journal')) ?? []
  if (path === undefined || inode === undefined) return false
  disk.isCorrupted = true
  disk.counts.add('lost journal')
  const pages = random.integer(0, inode.size / PAGE_BYTES - 1)
  disk.setFile(path, random.next() < 0.5 ? undefined : inode.bytes.subarray(0, pages * PAGE_BYTES))
  return true
}
