/**
 * How many popped messages a consumer has. The time of each runs from the pop on, so that none should wait here for a
 * handler: no pop begins while there are as many as there are handlers. Pops that are under way together may bring more.
 */
export class PopCapacity {
  readonly #max: number
  #held = 0
  readonly #waiting: (() => void)[] = []

  constructor(max: number) {
    this.#max = max
  }

  /** Messages that the next pop may ask for. */
  get free(): number {
    return Math.max(0, this.#max - this.#held)
  }

  take(messages: number): void {
    this.#held += messages
  }

  giveBack(messages: number): void {
    this.#held -= messages
    if (this.free > 0) this.wake()
  }

  /** Resolves when something was given back, or `wake` was called. */
  whenFree(): Promise<void> {
    return new Promise((resolve) => this.#waiting.push(resolve))
  }

  wake(): void {
    for (const resolve of this.#waiting.splice(0)) resolve()
  }
}
