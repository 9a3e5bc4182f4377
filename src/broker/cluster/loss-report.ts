/**
 * Tells the group what an election may have lost. The new leader declares the most that it can be. Who led before, and
 * acknowledged messages before their commit, reports what it had to set aside of them. It does once it has applied an entry
 * of a later term, its own or another's: by then its log is the group's (Raft, Log Matching). Until that is told it
 * acknowledges nothing early (`EarlyGate`).
 */
import type { Clock } from '../../lib/clock.ts'
import { errorMessage, toError } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type { Early as EarlyTerm } from '../../store/directory/early-ack-file.ts'
import type { LostMessages } from '../../store/recovery/lost-messages.ts'
import { lossCommands, type Early, type Loss } from '../metadata/losses.ts'
import type { Leadership } from '../replication/leadership.ts'
import type { Command, Proposals } from '../common/ports.ts'

export type Exposure = Pick<Loss, 'maxBytes' | 'inDoubt'>

export interface LossReportDeps {
  readonly ownId: string
  readonly leadership: Pick<Leadership, 'isReady' | 'term'>
  readonly proposals: Pick<Proposals, 'command'>
  readonly early: { readonly value: EarlyTerm; save(value: EarlyTerm): Promise<void> }
  readonly lost: Pick<LostMessages, 'settle' | 'count'>
  /** Resolves when every cut of the log that was asked for is done. */
  readonly logSettled: () => Promise<void>
  /** What this election may have lost: bytes at most, and whether because of logs in doubt. Undefined: nothing. */
  readonly exposure: () => Exposure | undefined
  /** That is in the log, or is nothing: `Replica.lossTold`. */
  readonly declared: () => void
  readonly clock: Pick<Clock, 'after'>
  readonly log: Log
  readonly fatal: (error: Error) => void
}

/** A word is refused while another node's is on its way: who is being stopped has the time to say it again. */
const AGAIN_MS = 250

/**
 * What an election may have lost: what the leader before it said that it acknowledges `early`, and where logs in doubt elected
 * what these may lack (0: none did): what their nodes may have written and not flushed, or anything. Undefined: nothing.
 */
export function exposureOf(early: Early, lackedBytes: number): Exposure | undefined {
  const maxBytes = early.maxBytes + lackedBytes
  return maxBytes > 0 ? { maxBytes, inDoubt: lackedBytes > 0 } : undefined
}

export class LossReport {
  readonly #deps: LossReportDeps
  #declaredTerm = 0
  #isTelling = false
  #isClosed = false
  #whenTold: (() => void) | undefined

  constructor(deps: LossReportDeps) {
    this.#deps = deps
  }

  /** Leadership changed. On a ready leader: declares what its election may have lost, once. */
  settle(): void {
    const { leadership, early, exposure, declared, proposals, log, clock } = this.#deps
    const { term } = leadership
    if (this.#isClosed || !leadership.isReady || this.#declaredTerm === term) return
    this.#declaredTerm = term
    const exposed = exposure()
    // Who led in the term before and leads again has lost nothing: its own log is the one.
    if (exposed === undefined || (!exposed.inDoubt && early.value.term === term - 1)) return declared()
    const { maxBytes, inDoubt } = exposed
    const much = maxBytes === Infinity ? 'any number of' : `0 to ${maxBytes}`
    log.warn({ term, maxBytes, inDoubt }, `the election of term ${term} may have lost ${much} acknowledged bytes`)
    proposals.command(lossCommands.open({ term, maxBytes, inDoubt })).then(
      () => {
        // Committed in a later term, it is another leader that owes its word.
        if (leadership.term === term) declared()
      },
      () => {
        clock.after(AGAIN_MS, () => {
          if (this.#declaredTerm === term) this.#declaredTerm = 0
          this.settle()
        })
      },
    )
  }

  /** An entry of `term` was applied. */
  applied(term: number): void {
    const { early } = this.#deps
    const { value } = early
    if (value.term === 0 || term <= value.term || this.#isTelling || this.#isClosed) return
    this.#isTelling = true
    this.#tell(value.term).then(
      () => {
        this.#isTelling = false
      },
      (error: unknown) => this.#deps.fatal(toError(error)),
    )
  }

  /** On who has left leadership: resolves when the group knows what became of its early acknowledgements, or in time. */
  async told(withinMs: number): Promise<void> {
    const { leadership, early, clock } = this.#deps
    if (leadership.isReady || early.value.term === 0) return
    await new Promise<void>((resolve) => {
      const timer = clock.after(withinMs, resolve)
      this.#whenTold = () => {
        timer.cancel()
        resolve()
      }
    })
  }

  close(): void {
    this.#isClosed = true
  }

  async #tell(term: number): Promise<void> {
    const { ownId, early, lost, clock, log, logSettled } = this.#deps
    try {
      await logSettled()
    } catch {
      // The log is closed, or failed, and stays so: whoever is told of that ends the node.
      this.close()
      return
    }
    await lost.settle(() => true)
    const { messages, bytes } = await lost.count(term)
    const [from, to] = early.value.rotten ?? [0, 0]
    const rottenBytes = to - from
    const isNothing = messages === 0 && rottenBytes === 0
    if (isNothing) log.info({ term }, `nothing that this node acknowledged in term ${term} was lost`)
    if (messages > 0) {
      log.warn(
        { term, messages, bytes },
        `${messages} messages that this node may have acknowledged in term ${term} were cut off and set aside (raftmq lost)`,
      )
    }
    if (rottenBytes > 0) {
      log.warn(
        { term, rottenBytes },
        `up to ${rottenBytes} bytes that this node may have acknowledged in term ${term} are gone: they had rotted, or it lost its power`,
      )
    }
    const word = lossCommands.seen(term, { node: ownId, messages, bytes, rottenBytes })
    // Without a leader for as long as it takes: what is told was read once, and stands in the log of this node once.
    while (!(await this.#isHeard(word))) {
      await new Promise<void>((resolve) => clock.after(AGAIN_MS, resolve))
      if (this.#isClosed) return
    }
    await early.save({ term: 0, all: false })
    this.#whenTold?.()
  }

  async #isHeard(word: Command): Promise<boolean> {
    const { proposals, log } = this.#deps
    try {
      await proposals.command(word)
      return true
    } catch (error) {
      log.debug({ reason: errorMessage(error) }, 'the loss is told again')
      return false
    }
  }
}
