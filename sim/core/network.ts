/** A simulated message network with delays, reordering, loss, duplication and one-way or two-way partitions. */
import type { Random } from '../../src/lib/prng.ts'
import type { Envelope } from '../../src/raft/protocol/ports.ts'
import type { Counts } from '../world/counts.ts'
import { Cuts } from '../world/cuts.ts'
import type { Scheduler } from '../world/scheduler.ts'

export interface NetworkFaults {
  readonly dropRate: number
  readonly duplicateRate: number
  /** The fraction of messages that may be reordered. The rest keep their order per link, as over TCP. */
  readonly reorderRate: number
  readonly maxDelayMs: number
}

export interface Parcel {
  readonly from: string
  readonly to: string
  /** The incarnation of the sending process. */
  readonly incarnation: number
  readonly envelope: Envelope
}

export interface NetworkDeps {
  readonly scheduler: Scheduler
  readonly random: Random
  readonly deliver: (parcel: Parcel) => void
  readonly counts: Counts
}

export const calm: NetworkFaults = { dropRate: 0, duplicateRate: 0, reorderRate: 0, maxDelayMs: 1 }

export class Network {
  readonly #scheduler: Scheduler
  readonly #random: Random
  readonly #deliver: (parcel: Parcel) => void
  readonly cuts = new Cuts()
  readonly #lastMs = new Map<string, number>()
  readonly #counts: Counts
  faults: NetworkFaults = calm
  /** For scripted runs: return false to drop a message. */
  filter: ((parcel: Parcel) => boolean) | undefined

  constructor({ scheduler, random, deliver, counts }: NetworkDeps) {
    this.#scheduler = scheduler
    this.#random = random
    this.#deliver = deliver
    this.#counts = counts
  }

  send(parcel: Parcel): void {
    if (this.cuts.has(parcel.from, parcel.to) || this.filter?.(parcel) === false) return
    if (this.#random.next() < this.faults.dropRate) return this.#counts.add('lost message')
    this.#carry(parcel)
    if (this.#random.next() >= this.faults.duplicateRate) return
    this.#counts.add('duplicated message')
    this.#carry(parcel)
  }

  #carry(parcel: Parcel): void {
    const link = `${parcel.from}>${parcel.to}`
    const delayMs = 0.05 + this.#random.next() * this.faults.maxDelayMs
    let atMs = this.#scheduler.nowMs + delayMs
    if (this.#random.next() >= this.faults.reorderRate) {
      atMs = Math.max(atMs, this.#lastMs.get(link) ?? 0)
      this.#lastMs.set(link, atMs)
    } else this.#counts.add('reordered message')
    this.#scheduler.at(atMs, () => {
      // Messages in flight are lost if the link is partitioned on arrival.
      if (!this.cuts.has(parcel.from, parcel.to)) this.#deliver(parcel)
    })
  }
}
