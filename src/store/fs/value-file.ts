/** A slot file with a JSON value, whose saves run in order and wait for disk space. */
import type { WriteRetry } from './resource-retry.ts'
import type { SlotFile } from './slot-file.ts'

export class ValueFile<Value> {
  readonly #slots: SlotFile
  readonly #retry: WriteRetry
  #value: Value
  #saving: Promise<void> = Promise.resolve()

  constructor(slots: SlotFile, value: Value, retry: WriteRetry) {
    this.#slots = slots
    this.#retry = retry
    this.#value = value
  }

  /** The durable value. */
  get value(): Value {
    return this.#value
  }

  /** Resolves when both copies are durable. A rejection stops the node, and all later calls reject with it. */
  save(value: Value): Promise<void> {
    const bytes = Buffer.from(JSON.stringify(value))
    this.#saving = this.#saving.then(async () => {
      await this.#retry(() => this.#slots.save(bytes))
      this.#value = value
    })
    return this.#saving
  }

  async close(): Promise<void> {
    await this.#saving.catch(() => undefined)
    await this.#slots.close()
  }
}
