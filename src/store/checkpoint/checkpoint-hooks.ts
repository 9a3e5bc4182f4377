/**
 * Writes a companion snapshot after each checkpoint. It is captured in the same turn and written afterward, so that it
 * is never ahead of the queues (`table-store.ts`).
 */
export class CheckpointHooks {
  readonly #cut: (() => () => Promise<void>) | undefined
  #isSaved: boolean

  /**
   * `capture` is called when a checkpoint is captured; the function it returns is called once the checkpoint is
   * durable.
   */
  constructor(cut: (() => () => Promise<void>) | undefined) {
    this.#cut = cut
    this.#isSaved = cut === undefined
  }

  /** Whether the last capture was written. Initially false, because an earlier process may not have written it. */
  get isSaved(): boolean {
    return this.#isSaved
  }

  /** Captures the current state and returns a function that writes it. */
  cut(): () => Promise<void> {
    const write = this.#cut?.()
    this.#isSaved = write === undefined
    return async () => {
      await write?.()
      this.#isSaved = true
    }
  }
}
