/** The longest log of a group, on a disk that does not rot, and what it says of the queues. */
import { Violation } from '../../testkit/checkers/violation.ts'
import type { Disk } from './disk.ts'
import type { Machine } from './machine.ts'
import { type NaiveQueue, naiveQueues, SEGMENT } from './naive-queues.ts'
import { unpadded } from './unpadded.ts'

export class LongestLog {
  readonly #machines: readonly Machine[]
  /** As it was read last: reading it takes longer than all else that is compared. */
  #read: { readonly disk: Disk; readonly bytes: number; readonly queues: ReadonlyMap<string, NaiveQueue> } | undefined

  constructor(machines: readonly Machine[]) {
    this.#machines = machines
  }

  /** By `queueKey`, up to the entry `index`. */
  upTo(index: number): ReadonlyMap<string, NaiveQueue> {
    return naiveQueues(this.#disk, index)
  }

  /** Up to its end: entries may come at any time, and a trouble that began before the calm may end a disk only now. */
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
    if (longest === undefined) throw new Violation('replicas', 'every disk rots')
    return longest
  }
}

function logBytes(disk: Disk): number {
  let sum = 0
  for (const [path, { bytes }] of disk.names) if (SEGMENT.test(path)) sum += unpadded(bytes).length
  return sum
}
