/** A bound on requests that wait for the log: what does not fit is refused at the door. */
import { assert } from '../../lib/assert.ts'
import { refusal } from '../common/errors.ts'
import { diskFull } from './proposal-outcomes.ts'

export class Admission {
  readonly #max: number
  readonly #what: string
  readonly #isClosed: () => boolean
  #count = 0

  /** `what` is counted, for the message: `sends`. While it `isClosed` nothing enters: the disk has no room for that. */
  constructor(options: { readonly max: number; readonly what: string; readonly isClosed?: () => boolean }) {
    this.#max = options.max
    this.#what = options.what
    this.#isClosed = options.isClosed ?? (() => false)
  }

  get count(): number {
    return this.#count
  }

  get max(): number {
    return this.#max
  }

  /** Throws BROKER_BUSY when full, BROKER_DISK_FULL when closed; otherwise `leave` must be called once. */
  enter(): void {
    if (this.#isClosed()) throw diskFull()
    if (this.#count >= this.#max) throw refusal('BROKER_BUSY', `${this.#count} ${this.#what} wait for the log`)
    this.#count++
  }

  leave(): void {
    assert(this.#count > 0, 'who leaves has entered')
    this.#count--
  }
}
