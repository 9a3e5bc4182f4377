/**
 * Gates early acknowledgements, which a leader sends before a quorum has the message. If the leader crashes, those
 * messages may be lost, and the next leader must be able to report that. A leader therefore sends none until its term
 * is recorded both in a local file and in a committed entry.
 *
 * The file and the replicated table each hold a single term. An older leader's term is replaced only after its loss has
 * been reported or declared (`LossReport`); otherwise that loss would never be reported.
 */
import { toError } from '../../../lib/errors.ts'
import type { EarlyAckState } from '../../../store/index.ts'

export interface EarlyGateDeps {
  readonly file: { readonly value: EarlyAckState; save(value: EarlyAckState): Promise<void> }
  readonly group: {
    /** The term whose early acknowledgements are neither accounted for nor declared, or 0 (`Losses`). */
    readonly earlyTerm: () => number
    /** Commits the entry that records `term`. Rejects if that fails or the term ends; a later `isOpen` retries. */
    readonly announce: (term: number) => Promise<unknown>
  }
  /** Called when early acknowledgements become allowed. */
  readonly opened: () => void
  readonly fatal: (error: Error) => void
}

export class EarlyGate {
  readonly #deps: EarlyGateDeps
  #isOpening = false

  constructor(deps: EarlyGateDeps) {
    this.#deps = deps
  }

  /**
   * Whether the leader of `term` may acknowledge early now. If not, starts recording the term and later calls `opened`.
   */
  isOpen(term: number): boolean {
    const { file, group } = this.#deps
    const earlyTerm = group.earlyTerm()
    if (file.value.term === term && earlyTerm === term) return true
    const isFree = [file.value.term, earlyTerm].every((known) => known === 0 || known === term)
    if (!this.#isOpening && isFree) this.#open(term)
    return false
  }

  #open(term: number): void {
    this.#isOpening = true
    this.#save(term).then(
      async () => {
        const { group, opened } = this.#deps
        const isAnnounced = group.earlyTerm() === term || (await succeeds(group.announce(term)))
        this.#isOpening = false
        if (isAnnounced) opened()
      },
      (error: unknown) => this.#deps.fatal(toError(error)),
    )
  }

  async #save(term: number): Promise<void> {
    const { file } = this.#deps
    if (file.value.term !== term) await file.save({ term, all: true })
  }
}

const succeeds = (done: Promise<unknown>): Promise<boolean> =>
  done.then(
    () => true,
    () => false,
  )
