/** Batches the checkpoint changes of one event loop turn into one log entry for each owner. */
import type { Clock } from '../../../lib/clock.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { Change } from '../../foundation/common/commands.ts'
import type { Command, Proposals } from '../../foundation/common/ports.ts'
import { errorCode } from '../../../lib/errors.ts'

interface Pending {
  readonly change: Change
  readonly resolve: (result: unknown) => void
  readonly reject: (error: unknown) => void
}

export interface PopProposerDeps {
  readonly proposals: Pick<Proposals, 'command'>
  readonly clock: Clock
  /** Maximum number of pending changes; further changes are rejected with `BROKER_BUSY`. */
  readonly maxPending: number
  /** The command that applies a list of changes and returns their results. */
  readonly command: (changes: readonly Change[]) => Command<readonly unknown[]>
  readonly changesPerEntry: number
}

export class PopProposer {
  readonly #deps: PopProposerDeps
  #batches = new Map<string | undefined, Pending[]>()
  #pendingCount = 0

  constructor(deps: PopProposerDeps) {
    this.#deps = deps
  }

  /**
   * Resolves with the result of applying the change. Rejects like `Proposals.command`. A change that may add a row needs an
   * `owner`. The others share an entry that is never refused.
   */
  propose(change: Change, owner?: string): Promise<unknown> {
    const { maxPending, clock } = this.#deps
    if (this.#pendingCount >= maxPending) {
      return Promise.reject(
        brokerError('BROKER_BUSY', `too many pending pops and acknowledgements (${this.#pendingCount}); retry later`),
      )
    }
    this.#pendingCount++
    return new Promise((resolve, reject) => {
      if (this.#batches.size === 0) clock.endOfTurn(() => this.#flush())
      const batch = this.#batches.get(owner) ?? []
      this.#batches.set(owner, batch)
      batch.push({ change, resolve, reject })
    })
  }

  #flush(): void {
    const { changesPerEntry } = this.#deps
    const batches = this.#batches
    this.#batches = new Map()
    for (const [owner, batch] of batches) {
      for (let at = 0; at < batch.length; at += changesPerEntry)
        void this.#send(batch.slice(at, at + changesPerEntry), owner)
    }
  }

  async #alone(change: Change, owner: string | undefined): Promise<unknown> {
    return (await this.#deps.proposals.command({ owner, ...this.#deps.command([change]) }))[0]
  }

  async #send(pending: readonly Pending[], owner: string | undefined): Promise<void> {
    try {
      const command = { owner, ...this.#deps.command(pending.map(({ change }) => change)) }
      const results = await this.#deps.proposals.command(command)
      pending.forEach(({ resolve }, at) => resolve(results[at]))
    } catch (error) {
      if (errorCode(error) === 'BROKER_LIMIT_EXCEEDED' && pending.length > 1) {
        // Some of the changes may fit, such as a renewal that adds nothing.
        for (const { change, resolve, reject } of pending) this.#alone(change, owner).then(resolve, reject)
      } else for (const { reject } of pending) reject(error)
    } finally {
      this.#pendingCount -= pending.length
    }
  }
}
