/** A simulated message network with delays, reordering, loss, duplication and one-way or two-way partitions. */
import type { Random } from '../../src/lib/prng.ts'
import type { Envelope } from '../../src/raft/protocol/ports.ts'
import type { Counts } from '../runtime/counts.ts'
import { Partitions } from '../runtime/partitions.ts'
import type { Scheduler } from '../runtime/scheduler.ts'

export interface NetworkFaults {
  readonly dropRate: number
  readonly duplicateRate: number
  /** The fraction of messages that may be reordered. The rest keep their order per link, as over TCP. */
  readonly reorderRate: number
  readonly maxDelayMs: number
}

export interface Packet {
  readonly from: string
  readonly to: string
  /** The incarnation of the sending process. */
  readonly incarnation: number
  readonly envelope: Envelope
}

export interface NetworkDeps {
  readonly scheduler: Scheduler
  readonly random: Random
  readonly deliver: (packet: Packet) => void
  readonly counts: Counts
}

export const healthyNetwork: NetworkFaults = { dropRate: 0, duplicateRate: 0, reorderRate: 0, maxDelayMs: 1 }

export class Network {
  readonly #scheduler: Scheduler
  readonly #random: Random
  readonly #deliver: (packet: Packet) => void
  readonly partitions = new Partitions()
  readonly #lastMs = new Map<string, number>()
  readonly #counts: Counts
  faults: NetworkFaults = healthyNetwork
  /** For scripted runs: return false to drop a message. */
  filter: ((packet: Packet) => boolean) | undefined

  constructor({ scheduler, random, deliver, counts }: NetworkDeps) {
    this.#scheduler = scheduler
    this.#random = random
    this.#deliver = deliver
    this.#counts = counts
  }

  send(packet: Packet): void {
    if (this.partitions.has(packet.from, packet.to) || this.filter?.(packet) === false) return
    if (this.#random.next() < this.faults.dropRate) return this.#counts.add('lost message')
    this.#transmit(packet)
    if (this.#random.next() >= this.faults.duplicateRate) return
    this.#counts.add('duplicated message')
    this.#transmit(packet)
  }

  #transmit(packet: Packet): void {
    const link = `${packet.from}>${packet.to}`
    const delayMs = 0.05 + this.#random.next() * this.faults.maxDelayMs
    let atMs = this.#scheduler.nowMs + delayMs
    if (this.#random.next() >= this.faults.reorderRate) {
      atMs = Math.max(atMs, this.#lastMs.get(link) ?? 0)
      this.#lastMs.set(link, atMs)
    } else this.#counts.add('reordered message')
    this.#scheduler.at(atMs, () => {
      // Messages in flight are lost if the link is partitioned on arrival.
      if (!this.partitions.has(packet.from, packet.to)) this.#deliver(packet)
    })
  }
}
