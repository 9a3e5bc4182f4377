/** Lets callers wait for an idle condition. The owner calls `check` whenever it may have become true. */
export class Idle {
  readonly #isIdle: () => boolean
  readonly #waiting: (() => void)[] = []

  constructor(isIdle: () => boolean) {
    this.#isIdle = isIdle
  }

  /** Resolves once the condition holds, immediately if it already does. */
  wait(): Promise<void> {
    return new Promise((resolve) => {
      this.#waiting.push(resolve)
      this.check()
    })
  }

  check(): void {
    if (this.#waiting.length > 0 && this.#isIdle()) for (const resolve of this.#waiting.splice(0)) resolve()
  }
}
