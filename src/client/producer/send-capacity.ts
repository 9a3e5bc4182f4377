/**
 * Who waits until a producer may have one more message in flight. They are let in one after the other: if the end of one
 * send let in all who wait, all but one of them would be refused.
 */
export class SendCapacity {
  readonly #isFull: (bytes: number) => boolean
  /** Of whoever came last. The next one looks behind him, when he has sent. */
  #last: Promise<void> = Promise.resolve()
  #look: (() => void) | undefined

  /** `isFull`: whether a message of so many bytes would be refused now. */
  constructor(isFull: (bytes: number) => boolean) {
    this.#isFull = isFull
  }

  /** Resolves when a message of so many bytes may be sent: at once, before anybody else looks. */
  whenFree(bytes: number): Promise<void> {
    this.#last = this.#last.then(() => this.#free(bytes))
    return this.#last
  }

  /** There may be room now. */
  look(): void {
    this.#look?.()
  }

  async #free(bytes: number): Promise<void> {
    while (this.#isFull(bytes)) {
      await new Promise<void>((resolve) => {
        this.#look = resolve
      })
    }
    this.#look = undefined
  }
}
