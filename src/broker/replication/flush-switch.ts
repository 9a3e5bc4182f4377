/**
 * Turns sync and async flush of this node's log as Raft's leader says. Before the first answer that stands on unsynced
 * bytes the trust file says so, durably; once everything is durable again it says that.
 */
import { toError } from '../../lib/errors.ts'

export interface FlushSwitchDeps {
  readonly log: {
    setFlushMode(mode: 'sync' | 'async'): void
    flush(): Promise<void>
  }
  readonly trust: { beginUnsynced(): Promise<void>; endUnsynced(): Promise<void> }
  readonly fatal: (error: Error) => void
}

export class FlushSwitch {
  readonly #deps: FlushSwitchDeps
  #isDurable = true
  #working: Promise<void> | undefined

  constructor(deps: FlushSwitchDeps) {
    this.#deps = deps
  }

  /** Sync flush counts at once; async flush once the trust file knows. */
  set(durable: boolean): void {
    this.#isDurable = durable
    if (durable) this.#deps.log.setFlushMode('sync')
    this.#working ??= this.#work()
  }

  /** Resolves when nothing of it touches the disk any more. */
  async settled(): Promise<void> {
    await this.#working
  }

  /** Until what is done is what is wanted. */
  async #work(): Promise<void> {
    const { log, trust, fatal } = this.#deps
    try {
      for (let done: boolean | undefined; done !== this.#isDurable; ) {
        done = this.#isDurable
        if (!done) {
          await trust.beginUnsynced()
          if (!this.#isDurable) log.setFlushMode('async')
        } else {
          await log.flush()
          if (this.#isDurable) await trust.endUnsynced()
        }
      }
    } catch (error) {
      fatal(toError(error))
    }
    // In the turn of the last look at what is wanted: whoever says something else from now on begins anew.
    this.#working = undefined
  }
}
