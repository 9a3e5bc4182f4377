/**
 * Early acknowledgements are given by a leader before a quorum has the message. If it dies, such messages may be lost, and
 * whoever leads next has to tell so. It can only if it knows of them: so a leader gives none before its term is named by a
 * file on its disk, and by a committed entry to the whole group.
 * Both name one term. That of an older leader is replaced only once what was lost of it is known or declared
 * (`LossReport`): of a term that is named no longer it would never be told.
 */
import { toError } from '../../lib/errors.ts'
import type { Early } from '../../store/directory/early-ack-file.ts'

export interface EarlyGateDeps {
  readonly file: { readonly value: Early; save(value: Early): Promise<void> }
  readonly group: {
    /** Whose early acknowledgements are neither accounted for nor declared; 0: nobody's (`Losses`). */
    readonly earlyTerm: () => number
    /** Rejects when it could not be told, or the term is over; it is asked for again. */
    readonly tell: (term: number) => Promise<unknown>
  }
  /** Early acknowledgements may be given from now on. */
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
   * Whether the leader of `term` may acknowledge early now. If not, it is seen to, and `opened` is called. `all`: every
   * message, as the replication mode says, and not only those whose senders wait for nobody.
   */
  isOpen(term: number, all: boolean): boolean {
    const { file, group } = this.#deps
    const earlyTerm = group.earlyTerm()
    if (this.#isOnFile(term, all) && earlyTerm === term) return true
    const isFree = [file.value.term, earlyTerm].every((known) => known === 0 || known === term)
    if (!this.#isOpening && isFree) this.#open(term, all)
    return false
  }

  #open(term: number, all: boolean): void {
    this.#isOpening = true
    this.#save(term, all).then(
      async () => {
        const { group, opened } = this.#deps
        const isTold = group.earlyTerm() === term || (await succeeds(group.tell(term)))
        this.#isOpening = false
        if (isTold) opened()
      },
      (error: unknown) => this.#deps.fatal(toError(error)),
    )
  }

  async #save(term: number, all: boolean): Promise<void> {
    const { file } = this.#deps
    const { value } = file
    if (!this.#isOnFile(term, all)) await file.save({ term, all: all || (value.term === term && value.all) })
  }

  #isOnFile(term: number, all: boolean): boolean {
    const { value } = this.#deps.file
    return value.term === term && (value.all || !all)
  }
}

const succeeds = (done: Promise<unknown>): Promise<boolean> =>
  done.then(
    () => true,
    () => false,
  )
