/** A slow disk that numbers the calls made to it, fails one of them, and reports each step. */
import { type Clock, sleep } from '../../../src/lib/clock.ts'
import { SECTOR_BYTES } from '../../../src/store/fs/file-system.ts'
import { FaultyFileSystem } from '../../../testkit/disk/faulty-file-system.ts'
import type { Sync } from '../../../testkit/disk/inode.ts'
import { type Operation, systemError, type Write } from '../../../testkit/disk/memory-file-system.ts'

export interface Call {
  readonly operation: Operation
  readonly path: string
}

export interface Fault {
  /** The position of the call in `SteppedDisk.calls`. */
  readonly at: number
  readonly code: string
  /** A write stores its first sector before it fails. */
  readonly isPartial?: boolean
}

/** Uneven, so that overlapping flushes end out of order. */
const LOG_SYNCS_MS = [40, 65, 45]

export class SteppedDisk extends FaultyFileSystem {
  /** The calls since `enumerate`. */
  readonly calls: Call[] = []
  readonly #clock: Clock
  #enumeration: { readonly fault: Fault | undefined; readonly onStep: () => void } | undefined
  #logSyncs = 0
  #partialWrite: { readonly path: string; readonly code: string } | undefined

  constructor(clock: Clock, ...volume: ConstructorParameters<typeof FaultyFileSystem>) {
    super(...volume)
    this.#clock = clock
    this.before = (operation, path) =>
      operation === 'fdatasync' && /\d{20}(?:\.journal)?$/.test(path)
        ? sleep(this.#clock, LOG_SYNCS_MS[this.#logSyncs++ % LOG_SYNCS_MS.length] ?? 0)
        : undefined
  }

  /** From now on, `onStep` is called before each call takes effect. */
  enumerate(fault: Fault | undefined, onStep: () => void): void {
    this.calls.length = 0
    this.#enumeration = { fault, onStep }
  }

  override readSync(path: string, target: Uint8Array, position: number): number {
    this.#count('open', path)
    return super.readSync(path, target, position)
  }

  /** Public, so that the calls of the simulated databases count too. */
  override async enter(operation: Operation, path: string): Promise<void> {
    await super.enter(operation, path)
    this.#count(operation, path)
  }

  protected override applyWrite(write: Write): readonly Sync[] {
    if (this.#partialWrite?.path !== write.path) return super.applyWrite(write)
    const { code } = this.#partialWrite
    this.#partialWrite = undefined
    const first = Buffer.concat(write.buffers).subarray(0, SECTOR_BYTES - (write.position % SECTOR_BYTES))
    super.applyWrite({ ...write, buffers: [first] })
    throw systemError(code, write.path)
  }

  #count(operation: Operation, path: string): void {
    if (this.#enumeration === undefined) return
    const { fault, onStep } = this.#enumeration
    onStep()
    if (this.calls.push({ operation, path }) - 1 !== fault?.at) return
    if (fault.isPartial !== true) throw systemError(fault.code, path)
    this.#partialWrite = { path, code: fault.code }
  }
}
