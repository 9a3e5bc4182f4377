/**
 * Room that is kept back beside the segments, in a file of its own. On a disk that something else has filled to the last byte not
 * even the entry could be written by which old segments go, nor what has to be on disk before they do, nor what a node writes when
 * it starts: then it is given away. The file stays, empty, until there is other room: it says so to the next process.
 *
 * Where the log has a single segment, half of it is released instead, so that offset commits, POP and elections continue; the other half is
 * kept for a start.
 */
import { createCipheriv } from 'node:crypto'
import { errorCode } from '../../lib/errors.ts'
import type { FileSystem } from './file-system.ts'
import { LACK_OF_ROOM } from './resource-retry.ts'

const NAME = 'reserve'
/** What is written at once: the log's own writes wait no longer than for that. */
const STEP_BYTES = 1 << 20
/** By one call of `grow`, which is made every second: a disk that fills up again soon finds it whole. */
const STEPS = 16
/** What a start may write: a lock, and what databases make anew when they are opened. */
const START_SHARE = 1 / 4
/** While no segment could go: twice the largest message by default, which may be waiting when half is released. */
const SMALL_BYTES = 8 << 20
/** Of a small disk, at most. */
const DISK_SHARE = 1 / 8

export interface SpaceReserveDeps {
  readonly fileSystem: FileSystem
  /** Where the segments lie. */
  readonly folder: string
  /** No more than a segment: one that goes makes room for it. */
  readonly bytes: number
}

export class SpaceReserve {
  readonly #deps: SpaceReserveDeps
  #length = 0
  #isGiven = false
  #isLent = false

  constructor(deps: SpaceReserveDeps) {
    this.#deps = deps
  }

  /** It was given away, and the disk has no other room yet: what is left is for letting go of segments. */
  get isGiven(): boolean {
    return this.#isGiven
  }

  /** What room there is, is needed to let go of segments: the log takes no more entries of a leader. */
  get isLent(): boolean {
    return this.#isLent
  }

  /** Keeps the log from taking the room that `work` needs to let go of segments, until it is done. */
  async lend(work: () => Promise<void>): Promise<void> {
    this.#isLent = true
    await work().finally(() => (this.#isLent = false))
  }

  /** At the start of a node, before anything is written: takes up what there is, and gives it away where a start finds no room. */
  async open(): Promise<void> {
    const { fileSystem, folder, bytes } = this.#deps
    const found = await fileSystem.stat(`${folder}/${NAME}`)
    if (found === undefined) return
    if (found.size === 0) this.#isGiven = true
    else if ((await fileSystem.space(folder)).freeBytes < Math.min(found.size, bytes * START_SHARE)) await this.give()
  }

  /** Writes some of it, unless it is whole or the disk has room for little else. `isSmall`: the log has a single segment. */
  async grow(isSmall = false): Promise<void> {
    const bytes = Math.min(this.#deps.bytes, isSmall ? SMALL_BYTES : Infinity)
    for (let step = 0; step < STEPS && this.#length < bytes; step++) if (!(await this.#step(bytes))) return
  }

  async #step(wantedBytes: number): Promise<boolean> {
    const { fileSystem, folder } = this.#deps
    const { freeBytes, totalBytes } = await fileSystem.space(folder)
    const bytes = Math.min(wantedBytes, Math.floor(totalBytes * DISK_SHARE))
    // What was given away, and is not used up yet, is no room.
    if (freeBytes < 1.5 * bytes) return false
    this.#isGiven = false
    const file = await fileSystem.open(`${folder}/${NAME}`, 'create')
    try {
      const length = await file.size()
      const step = Math.max(0, Math.min(STEP_BYTES, bytes - length))
      if (step > 0) await file.writevDurable([noise(step, length)], length)
      this.#length = length + step
      return step > 0
    } catch (error) {
      if (!LACK_OF_ROOM.has(errorCode(error) ?? '')) throw error
      return false
    } finally {
      await file.close()
    }
  }

  /** False: there is none. */
  give(): Promise<boolean> {
    return this.#shrink(0)
  }

  /** Releases half, once per full disk. False: nothing was released; under a quota or without inodes it would not help. */
  async giveHalf(): Promise<boolean> {
    const { fileSystem, folder } = this.#deps
    if (this.#isGiven) return false
    const half = Math.floor(((await fileSystem.stat(`${folder}/${NAME}`))?.size ?? 0) / 2)
    return (await fileSystem.space(folder)).freeBytes < half && this.#shrink(half)
  }

  async #shrink(length: number): Promise<boolean> {
    const { fileSystem, folder } = this.#deps
    const found = await fileSystem.stat(`${folder}/${NAME}`)
    if (found === undefined || found.size === 0) return false
    this.#isGiven = true
    this.#length = 0
    const file = await fileSystem.open(`${folder}/${NAME}`, 'write')
    try {
      await file.truncate(length)
      await file.fdatasync()
    } finally {
      await file.close()
    }
    return true
  }
}

/** Where a file system compresses (ZFS, Btrfs), zeros take no room, and giving them away makes none: they are enciphered. */
function noise(bytes: number, position: number): Buffer {
  const start = Buffer.alloc(16)
  start.writeBigUInt64BE(BigInt(position))
  return createCipheriv('aes-128-ctr', Buffer.alloc(16), start).update(Buffer.alloc(bytes))
}
