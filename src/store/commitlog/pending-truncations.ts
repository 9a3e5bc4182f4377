import type { LogPosition } from '../common/log-position.ts'

export class PendingTruncations {
  readonly #cuts: LogPosition[] = []

  get isEmpty(): boolean {
    return this.#cuts.length === 0
  }

  add(to: LogPosition): void {
    this.#cuts.push(to)
  }

  made(): void {
    this.#cuts.shift()
  }

  lowestIndex(index: number): number {
    let lowest = index
    for (const cut of this.#cuts) lowest = Math.min(lowest, cut.index)
    return lowest
  }

  /** The lowest of `position` and the pending truncations, by offset. The order by index may differ. */
  lowest(position: LogPosition): LogPosition {
    let lowest = position
    for (const cut of this.#cuts) if (cut.offset < lowest.offset) lowest = cut
    return lowest
  }
}
