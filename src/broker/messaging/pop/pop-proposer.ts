/**
 * Combines the changes that pops and acknowledgements make in one event loop turn into one log entry for each owner.
 */
import { assert } from '../../../lib/assert.ts'
import { busy } from '../../foundation/common/errors.ts'
import type { Change } from '../../foundation/common/commands.ts'
import type { Command } from '../../foundation/common/ports.ts'
import { errorCode } from '../../../lib/errors.ts'
import { FairShares } from '../../../lib/fair-shares.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { BROKER_OWNER } from '../../foundation/limits/owner.ts'

interface Pending {
  readonly change: Change
  readonly sender: string
  readonly weight: number
  readonly resolve: (result: unknown) => void
  readonly reject: (error: unknown) => void
}

export interface PopProposerDeps extends Foundation {
  /** The maximum number of pending changes, shared fairly among their senders. Further changes get `BROKER_BUSY`. */
  readonly maxPending: number
  /** The command that applies a list of changes and returns their results. */
  readonly command: (changes: readonly Change[]) => Command<readonly unknown[]>
  readonly changesPerEntry: number
}

/** A change has a weight of 1, plus 1 for every this many offsets or keys in its lists. */
const ITEMS_PER_CHANGE = 32

function weightOf(change: Change): number {
  let items = 0
  for (const argument of change) if (Array.isArray(argument)) items += argument.length
  return 1 + Math.floor(items / ITEMS_PER_CHANGE)
}

export class PopProposer {
  readonly #deps: PopProposerDeps
  #batches = new Map<string | undefined, Pending[]>()
  readonly #shares = new FairShares()

  constructor(deps: PopProposerDeps) {
    this.#deps = deps
  }

  /**
   * Resolves with the result of applying the change. Rejects like `Proposals.command`. A change that may add a row
   * needs an `owner`. The others share an entry that is never refused.
   */
  propose(change: Change, owner?: string): Promise<unknown> {
    return this.#add(change, owner, owner ?? BROKER_OWNER)
  }

  /**
   * Like `propose`, for a client's change that adds no row. It counts against the share of its `sender` while it is
   * pending.
   */
  proposeFor(sender: string, change: Change): Promise<unknown> {
    return this.#add(change, undefined, sender)
  }

  #add(change: Change, owner: string | undefined, sender: string): Promise<unknown> {
    const { maxPending, clock } = this.#deps
    const weight = weightOf(change)
    if (!this.#shares.fits(sender, weight, maxPending)) {
      const pending = this.#shares.of(sender)
      return Promise.reject(
        busy(`too many pending pops and acknowledgements (${pending}); retry later`, 'pendingRequests'),
      )
    }
    this.#shares.add(sender, weight)
    return new Promise((resolve, reject) => {
      if (this.#batches.size === 0) clock.endOfTurn(() => this.#flush())
      const batch = this.#batches.getOrInsertComputed(owner, () => [])
      batch.push({ change, sender, weight, resolve, reject })
    })
  }

  #flush(): void {
    const { changesPerEntry } = this.#deps
    // Acknowledgements go first, because an ordered pop of this turn may count on them.
    const batches = [...this.#batches].sort(([a], [b]) => Number(a !== undefined) - Number(b !== undefined))
    this.#batches = new Map()
    for (const [owner, batch] of batches) {
      let from = 0
      let weight = 0
      for (const [at, pending] of batch.entries()) {
        weight += pending.weight
        if (weight < changesPerEntry && at < batch.length - 1) continue
        void this.#send(batch.slice(from, at + 1), owner)
        from = at + 1
        weight = 0
      }
      assert(from === batch.length, 'every change must be proposed')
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
      for (const { sender, weight } of pending) this.#shares.add(sender, -weight)
      assert(this.#shares.total >= 0, 'a change must return its share only once')
    }
  }
}
