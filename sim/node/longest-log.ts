/** Derives the expected queues from the group's longest uncorrupted log. */
import { Violation } from '../../testkit/checkers/violation.ts'
import type { Disk } from './disk.ts'
import type { Machine } from './machine.ts'
import { type NaiveQueue, naiveQueues, SEGMENT } from './naive-queues.ts'
import { unpadded } from './unpadded.ts'

export class LongestLog {
  readonly #machines: readonly Machine[]
  /** Cached, because parsing the log dominates the cost of the audit. */
  #read: { readonly disk: Disk; readonly bytes: number; readonly queues: ReadonlyMap<string, NaiveQueue> } | undefined

  constructor(machines: readonly Machine[]) {
    this.#machines = machines
  }

  /** Queues by `queueKey`, up to entry `index`. */
  upTo(index: number): ReadonlyMap<string, NaiveQueue> {
    return naiveQueues(this.#disk, index)
  }

  /**
   * Queues up to the current end of the log. Entries may still arrive, and a fault scheduled earlier may still wipe a
   * disk.
   */
  get queues(): ReadonlyMap<string, NaiveQueue> {
    const disk = this.#disk
    const bytes = logBytes(disk)
    if (this.#read?.disk !== disk || this.#read.bytes !== bytes) {
      this.#read = { disk, bytes, queues: naiveQueues(disk, Infinity) }
    }
    return this.#read.queues
  }

  get #disk(): Disk {
    const [longest] = this.#machines
      .map(({ disk }) => disk)
      .filter(({ isRotten }) => !isRotten)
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
