/**
 * Disk space reserved in a file next to the segments. On a completely full disk the node could not write the retention
 * entry, the tables that must precede a deletion, or its startup files, so the reserve is released. The empty file
 * remains until there is free space again, which signals this state to the next process.
 *
 * If no segment can be deleted, it is released in steps, each when a write has failed, because another program may take
 * whatever is free. The first half is for any write, such as offset commits, POP and elections. The second half is only
 * for the writes that free space (`owedBytes`), and the last step is kept for startup and for deleting segments.
 */
import { createCipheriv } from 'node:crypto'
import { traced } from '../common/activities.ts'
import type { FileSystem } from './file-system.ts'
import { isExhaustion } from './resource-retry.ts'

const NAME = 'reserve'
/** Bytes per write, which bounds the delay for the log's own writes. */
const STEP_BYTES = 1 << 20
/** Writes per call of `grow`, which runs every second. Refills the reserve before the disk can fill up again. */
const STEPS = 16
/** The share needed at startup, for the lock and the files that LevelDB rewrites. */
const START_SHARE = 1 / 4
/**
 * The size while the log has one segment: twice the default maximum message, one of which may be pending on release.
 */
const SMALL_BYTES = 8 << 20
/** The share of one release. */
const RELEASE_SHARE = 1 / 8
/** The maximum share of a small disk. */
const DISK_SHARE = 1 / 8

export interface SpaceReserveDeps {
  readonly fileSystem: FileSystem
  /** The segment directory. */
  readonly directory: string
  /** At most one segment, so that deleting a segment frees enough space to refill it. */
  readonly bytes: number
}

export class SpaceReserve {
  readonly #deps: SpaceReserveDeps
  #length = 0
  /** The length before anything was released. */
  #wholeBytes = 0
  #isReleased = false
  #isReclaiming = false

  constructor(deps: SpaceReserveDeps) {
    this.#deps = deps
  }

  /** The reserve was released and the disk has no other free space. What remains is needed for deleting segments. */
  get isReleased(): boolean {
    return this.#isReleased
  }

  /** The size of one release. */
  get stepBytes(): number {
    return Math.floor(this.#wholeBytes * RELEASE_SHARE)
  }

  /**
   * What has been released of the second half. That much of the free space must be left to the writes that free space.
   */
  get owedBytes(): number {
    return this.#isReleased ? Math.max(0, Math.floor(this.#wholeBytes / 2) - this.#length) : 0
  }

  /** The free space is being used to delete segments, so the log accepts no entries from the leader. */
  get isReclaiming(): boolean {
    return this.#isReclaiming
  }

  /** Keeps the log from consuming the space that `work` needs to delete segments. */
  async whileReclaiming(work: () => Promise<void>): Promise<void> {
    this.#isReclaiming = true
    await work().finally(() => {
      this.#isReclaiming = false
    })
  }

  /** Call at startup before any write. Loads the reserve, and releases it if there is too little space to start. */
  async open(): Promise<void> {
    const { fileSystem, directory, bytes } = this.#deps
    const found = await fileSystem.stat(`${directory}/${NAME}`)
    if (found === undefined) return
    const { freeBytes, totalBytes } = await fileSystem.space(directory)
    // An empty file does not tell how large it was, so the smallest size is assumed.
    this.#wholeBytes = Math.max(found.size, Math.min(bytes, SMALL_BYTES, Math.floor(totalBytes * DISK_SHARE)))
    if (found.size === 0) this.#isReleased = true
    else if (freeBytes < Math.min(found.size, bytes * START_SHARE)) await this.release()
  }

  /**
   * Rejects with `ENOSPC` if a temporary file of `bytes` in `path` would leave so little that the log needs the
   * reserve.
   */
  async checkRoom(path: string, bytes: number): Promise<void> {
    const { freeBytes } = await this.#deps.fileSystem.space(path)
    const keptBytes = this.#isReleased ? this.stepBytes / 2 : this.#wholeBytes / 2
    if (freeBytes - bytes >= keptBytes) return
    const message = `no space left for a snapshot in ${path}: only ${freeBytes} bytes are free; free disk space`
    throw Object.assign(new Error(message), { code: 'ENOSPC' })
  }

  /** Grows the reserve unless it is complete or space is short. `isSmall`: the log has a single segment. */
  async grow(isSmall = false): Promise<void> {
    const bytes = Math.min(this.#deps.bytes, isSmall ? SMALL_BYTES : Infinity)
    for (let step = 0; step < STEPS && (this.#isReleased || this.#length < bytes); step++) {
      if (!(await this.#step(bytes))) return
    }
  }

  async #step(wantedBytes: number): Promise<boolean> {
    const { fileSystem, directory } = this.#deps
    const { freeBytes, totalBytes } = await fileSystem.space(directory)
    const bytes = Math.min(wantedBytes, Math.floor(totalBytes * DISK_SHARE))
    // Requires more free space than the reserve needs, so that the space of the released reserve alone does not count
    // as a recovered disk.
    if (freeBytes < 1.5 * bytes) return false
    this.#isReleased = false
    await using file = await fileSystem.open(`${directory}/${NAME}`, 'create')
    try {
      const length = await file.size()
      const step = Math.max(0, Math.min(STEP_BYTES, bytes - length))
      if (step > 0) await traced('reserve', () => file.writevDurable([incompressibleBytes(step, length)], length))
      this.#length = length + step
      this.#wholeBytes = this.#length
      return step > 0
    } catch (error) {
      if (!isExhaustion(error)) throw error
      return false
    }
  }

  /** Releases the reserve. Returns false if it is already empty. */
  release(): Promise<boolean> {
    return this.#shrink(0)
  }

  /**
   * Makes room for `pendingBytes` and `spareBytes`, by default one step. Returns false if nothing was released: only
   * the last step is left, or the disk has that room, as under a quota or without free inodes.
   */
  async releaseStep(pendingBytes = 0, spareBytes = this.stepBytes): Promise<boolean> {
    const { fileSystem, directory } = this.#deps
    const { stepBytes } = this
    const size = (await fileSystem.stat(`${directory}/${NAME}`))?.size ?? 0
    const missingBytes = pendingBytes + Math.min(spareBytes, stepBytes) - (await fileSystem.space(directory)).freeBytes
    return missingBytes > 0 && size > stepBytes && this.#shrink(Math.max(stepBytes, size - missingBytes))
  }

  async #shrink(length: number): Promise<boolean> {
    const { fileSystem, directory } = this.#deps
    const found = await fileSystem.stat(`${directory}/${NAME}`)
    if (found === undefined || found.size <= length) return false
    this.#isReleased = true
    this.#length = length
    await using file = await fileSystem.open(`${directory}/${NAME}`, 'write')
    await file.truncate(length)
    await file.fdatasync()
    return true
  }
}

/** Incompressible filler. On a compressing file system (ZFS, Btrfs), zeros would reserve no space. */
function incompressibleBytes(bytes: number, position: number): Buffer {
  const start = Buffer.alloc(16)
  start.writeBigUInt64BE(BigInt(position))
  return createCipheriv('aes-128-ctr', Buffer.alloc(16), start).update(Buffer.alloc(bytes))
}
