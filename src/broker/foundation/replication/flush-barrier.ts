/** For a step on which another broker group relies. With async flush, a power loss on a majority could undo it although it is committed. */
import type { Proposals } from '../common/ports.ts'
import { type GroupMode, modeCommands } from '../metadata/group-mode.ts'

export interface FlushBarrierDeps {
  readonly mode: Pick<GroupMode, 'current'>
  readonly proposals: Pick<Proposals, 'commandWithRecords'>
}

export class FlushBarrier {
  readonly #deps: FlushBarrierDeps
  #last: Promise<unknown> = Promise.resolve()
  /** Only one command that overrides the flush mode may be in flight, so the callers that arrive meanwhile share the next. */
  #next: Promise<unknown> | undefined

  constructor(deps: FlushBarrierDeps) {
    this.#deps = deps
  }

  /** On the leader: resolves once every entry that is applied now is durable on a quorum. Rejects like `Proposals.commandWithRecords`. */
  async wait(): Promise<void> {
    const { mode, proposals } = this.#deps
    if (mode.current?.flush !== 'async') return
    const propose = (): Promise<unknown> => {
      this.#next = undefined
      // It changes nothing in a group that has a mode, and commits with sync flush because it names it (`flush-changes.ts`).
      return proposals.commandWithRecords(modeCommands.initialize({ flush: 'sync', replication: 'async' }), [])
    }
    await (this.#next ??= this.#last = this.#last.then(propose, propose))
  }
}
