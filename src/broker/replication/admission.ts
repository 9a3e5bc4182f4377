/** Limits the number of requests waiting for the log, and rejects the excess. */
import { assert } from '../../lib/assert.ts'
import { brokerError } from '../common/errors.ts'
import { diskFull } from './proposal-outcomes.ts'

export class Admission {
  readonly #max: number
  readonly #label: string
  readonly #isClosed: () => boolean
  #count = 0

  /** `label` names the counted requests in errors, such as `sends`. `isClosed` returns true while the disk is full. */
  constructor(options: { readonly max: number; readonly label: string; readonly isClosed?: () => boolean }) {
    this.#max = options.max
    this.#label = options.label
    this.#isClosed = options.isClosed ?? (() => false)
  }

  get count(): number {
    return this.#count
  }

  get max(): number {
    return this.#max
  }

  /** Throws `BROKER_BUSY` at the limit and `BROKER_DISK_FULL` when closed. On success, call `leave` exactly once. */
  enter(): void {
    if (this.#isClosed()) throw diskFull()
    if (this.#count >= this.#max)
      throw brokerError('BROKER_BUSY', `${this.#count} ${this.#label} are waiting for the log`)
    this.#count++
  }

  leave(): void {
    assert(this.#count > 0, 'leave called without enter')
    this.#count--
  }
}
