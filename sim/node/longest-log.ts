/** Derives the expected queues from the group's longest uncorrupted log. */
import { Violation } from '../../testkit/checkers/violation.ts'
import type { Disk } from './disk.ts'
import type { Machine } from './machine.ts'
import { type ReferenceQueue, referenceQueues, SEGMENT } from './reference-queues.ts'
import { unpadded } from './unpadded.ts'

export class LongestLog {
  readonly #machines: readonly Machine[]
  /** Cached, because parsing the log dominates the cost of the audit. */
  #cache:
    | { readonly disk: Disk; readonly bytes: number; readonly queues: ReadonlyMap<string, ReferenceQueue> }
    | undefined

  constructor(machines: readonly Machine[]) {
    this.#machines = machines
  }

  /** Queues by `queueKey`, up to entry `index`. */
  upTo(index: number): ReadonlyMap<string, ReferenceQueue> {
    return referenceQueues(this.#disk, index)
  }

  /**
   * Queues up to the current end of the log. Entries may still arrive, and a fault scheduled earlier may still wipe a
   * disk.
   */
  get queues(): ReadonlyMap<string, ReferenceQueue> {
    const disk = this.#disk
    const bytes = logBytes(disk)
    if (this.#cache?.disk !== disk || this.#cache.bytes !== bytes) {
      this.#cache = { disk, bytes, queues: referenceQueues(disk, Infinity) }
    }
    return this.#cache.queues
  }

  get #disk(): Disk {
    const [longest] = this.#machines
      .map(({ disk }) => disk)
      .filter(({ isCorrupted }) => !isCorrupted)
      .sort((a, b) => logBytes(b) - logBytes(a))
    if (longest === undefined) throw new Violation('replicas', 'every disk is corrupted')
    return longest
  }
}

function logBytes(disk: Disk): number {
  let sum = 0
  for (const [path, { bytes }] of disk.names) if (SEGMENT.test(path)) sum += unpadded(bytes).length
  return sum
}
