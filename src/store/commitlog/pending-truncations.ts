import type { LogPosition } from '../common/log-position.ts'

/** Where truncations cut that wait for the disk: what is written and durable behind them is about to go. */
export class PendingTruncations {
  readonly #cuts: LogPosition[] = []

  get isEmpty(): boolean {
    return this.#cuts.length === 0
  }

  add(to: LogPosition): void {
    this.#cuts.push(to)
  }

  /** The first of them is made. */
  made(): void {
    this.#cuts.shift()
  }

  /** `index`, or that of the lowest cut below it. */
  lowestIndex(index: number): number {
    let lowest = index
    for (const cut of this.#cuts) lowest = Math.min(lowest, cut.index)
    return lowest
  }

  /** `position`, or the cut that lies lowest before it. Of two cuts one may have the lower index and the other the lower offset. */
  lowest(position: LogPosition): LogPosition {
    let lowest = position
    for (const cut of this.#cuts) if (cut.offset < lowest.offset) lowest = cut
    return lowest
  }
}
