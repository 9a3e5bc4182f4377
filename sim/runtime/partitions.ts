/** Network partitions as a set of blocked one-way links, shared by all simulated networks. */
import type { Random } from '../../src/lib/prng.ts'
import type { Scheduler } from './scheduler.ts'

const FLAPS = 6

export class Partitions {
  readonly #links = new Set<string>()
  readonly #healed: () => void

  /** `healed` is called whenever links are restored. */
  constructor(healed: () => void = () => {}) {
    this.#healed = healed
  }

  has(from: string, to: string): boolean {
    return this.#links.has(`${from}>${to}`)
  }

  block(from: string, to: string): void {
    this.#links.add(`${from}>${to}`)
  }

  /** Blocks outgoing traffic to a random subset (about 70%) of `others`. */
  blockOneWay(from: string, others: readonly string[], random: Random): void {
    for (const to of others) if (to !== from && random.next() < 0.7) this.block(from, to)
  }

  isolate(host: string, others: readonly string[]): void {
    for (const other of others) {
      if (other === host) continue
      this.block(host, other)
      this.block(other, host)
    }
  }

  /** Repeatedly isolates and reconnects `host`. */
  flap(host: string, others: readonly string[], scheduler: Scheduler, random: Random): void {
    const periodMs = 20 + random.next() * 300
    for (let at = 0; at < FLAPS; at++) {
      scheduler.after(at * periodMs, () => (at % 2 === 0 ? this.isolate(host, others) : this.rejoin(host)))
    }
  }

  /** Restores all links to and from `host`. */
  rejoin(host: string): void {
    for (const link of this.#links) if (link.split('>').includes(host)) this.#links.delete(link)
    this.#healed()
  }

  heal(): void {
    this.#links.clear()
    this.#healed()
  }
}
