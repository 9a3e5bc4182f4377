/** Rot of a disk: bits that flip, and writes that land where another belongs, in the CommitLog and what is derived. */
import type { Random } from '../../src/lib/prng.ts'
import type { Disk } from './disk.ts'
import { unpadded } from './unpadded.ts'

const MISDIRECTED_BYTES = 512

/** Damages one place of one file. What Raft votes with is spared: both copies of it at once are more than a disk may lose. */
export function rot(disk: Disk, random: Random): void {
  const files = [...disk.names].filter(([path, { size }]) => /^\/store\/(commitlog|derived)\//.test(path) && size > 0)
  const [, inode] = files[random.integer(0, files.length - 1)] ?? []
  if (inode === undefined) return
  disk.isRotten = true
  // Of padding, which may be most of a file, only what begins it: elsewhere rot would meet nothing.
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
