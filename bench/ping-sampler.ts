/** Samples the request latency of nodes over time. */
import { setTimeout as sleep } from 'node:timers/promises'
import { systemClock } from '../src/lib/clock.ts'
import { silentLog } from '../src/lib/log.ts'
import { RemotingClient } from '../src/remoting/client.ts'
import type { Series } from '../src/tools/report/chart.ts'

export interface Pinged {
  readonly name: string
  readonly address: string
}

export interface Pings {
  /** A RequestCode. */
  readonly code: number
  readonly everyMs: number
  /** Responses averaged per point. */
  readonly together: number
}

/**
 * An unknown request code is rejected in the iteration that reads it, so its latency approximates the event loop delay.
 */
export const UNKNOWN_CODE = 32_767

const TIMEOUT_MS = 10_000

export class PingSampler {
  readonly #client = new RemotingClient({ clock: systemClock, log: silentLog })
  readonly #pings: Pings
  readonly #startMs = performance.now()
  readonly #tracks = new Map<string, [number, number][]>()
  #isStopped = false

  constructor(pings: Pings) {
    this.#pings = pings
  }

  watch(nodes: readonly Pinged[]): void {
    for (const node of nodes) void this.#watch(node)
  }

  /** Series of (seconds since creation, latency in milliseconds). A failed request counts as ten seconds. */
  stop(): readonly Series[] {
    this.#isStopped = true
    this.#client.close()
    return [...this.#tracks].map(([name, points]) => ({ name, points: [...points] }))
  }

  async #watch({ name, address }: Pinged): Promise<void> {
    const { code, everyMs, together: samplesPerPoint } = this.#pings
    const points: [number, number][] = []
    this.#tracks.set(name, points)
    let sumMs = 0
    for (let count = 1; !this.#isStopped; count++) {
      const begunMs = performance.now()
      sumMs += await this.#client.invoke(address, { code }, TIMEOUT_MS).then(
        () => performance.now() - begunMs,
        () => TIMEOUT_MS,
      )
      if (count % samplesPerPoint === 0) {
        points.push([(begunMs - this.#startMs) / 1_000, sumMs / samplesPerPoint])
        sumMs = 0
      }
      await sleep(everyMs)
    }
  }
}
