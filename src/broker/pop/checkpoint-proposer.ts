/** Batches the checkpoint changes of one event loop turn into one log entry. */
import type { Clock } from '../../lib/clock.ts'
import { brokerError } from '../common/errors.ts'
import type { Proposals } from '../common/ports.ts'
import { listOf } from './lists.ts'
import { type PopChange, popCommands } from './checkpoints.ts'

interface Pending {
  readonly change: PopChange
  readonly resolve: (result: unknown) => void
  readonly reject: (error: unknown) => void
}

export interface PopProposerDeps {
  readonly proposals: Pick<Proposals, 'command'>
  readonly clock: Clock
  /** Maximum number of pending changes; further changes are rejected with `BROKER_BUSY`. */
  readonly maxPending: number
}

const CHANGES_PER_ENTRY = 1_000

export class PopProposer {
  readonly #deps: PopProposerDeps
  #batch: Pending[] = []
  #pendingCount = 0

  constructor(deps: PopProposerDeps) {
    this.#deps = deps
  }

  /** Resolves with the result of applying the change. Rejects like `Proposals.command`. */
  propose(change: PopChange): Promise<unknown> {
    const { maxPending, clock } = this.#deps
    if (this.#pendingCount >= maxPending) {
      return Promise.reject(
        brokerError('BROKER_BUSY', `too many pending pops and acknowledgements (${this.#pendingCount}); retry later`),
      )
    }
    this.#pendingCount++
    return new Promise((resolve, reject) => {
      if (this.#batch.length === 0) clock.endOfTurn(() => this.#flush())
      this.#batch.push({ change, resolve, reject })
    })
  }

  #flush(): void {
    const batch = this.#batch
    this.#batch = []
    for (let at = 0; at < batch.length; at += CHANGES_PER_ENTRY) {
      void this.#send(batch.slice(at, at + CHANGES_PER_ENTRY))
    }
  }

  async #send(pending: readonly Pending[]): Promise<void> {
    try {
      const command = popCommands.apply(pending.map(({ change }) => change))
      const results = listOf(await this.#deps.proposals.command(command))
      pending.forEach(({ resolve }, at) => resolve(results[at]))
    } catch (error) {
      for (const { reject } of pending) reject(error)
    } finally {
      this.#pendingCount -= pending.length
    }
  }
}
