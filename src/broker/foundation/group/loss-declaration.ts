/**
 * A new leader declares in the log what its election may have lost: an upper bound and an interval. Former leaders then
 * report what they know (`LossReport`).
 */
import { allows } from '../../../domain/feature-levels.ts'
import { describeLoss, lossFactsOf, lossText } from '../../../domain/loss-description.ts'
import type { Alarm } from '../../../lib/alarm.ts'
import type { EarlyAckState } from '../../../store/index.ts'
import type { Base } from '../base/base.ts'
import { type Declaration, type EarlyAckBound, type Loss, lossCommands, type LossInterval } from '../metadata/losses.ts'
import type { InTerm } from '../tasks/terms.ts'

export type Exposure = Pick<Loss, 'maxBytes' | 'isUnclean'>

export interface LossDeclarationDeps extends Base {
  readonly early: { readonly value: EarlyAckState }
  /** The maximum bytes this election may have lost, and whether incomplete logs are the cause. Undefined if none. */
  readonly exposure: () => Exposure | undefined
  /** When the messages that this election may have lost were acknowledged. It may read the disk. */
  readonly interval: () => LossInterval
  /** The duration of this node's `EarlyLease`. */
  readonly leaseMs: number
  /** Called once the declaration is committed or found unnecessary (`Replica.lossReported`). */
  readonly onDeclared: () => void
}

const RETRY_MS = 250
const NO_EXPOSURE: Exposure = { maxBytes: 0, isUnclean: false }

/**
 * The upper bound on what an election may have lost, or undefined if nothing. It is the previous leader's declared
 * early-acknowledgement window plus `missingBytes`: what voters with possibly incomplete logs may lack (0 if there were
 * none, their unflushed window, or Infinity). After a restore the window is Infinity, and no former leader will report.
 */
export function exposureOf(early: EarlyAckBound, missingBytes: number): Exposure | undefined {
  const maxBytes = early.maxBytes + missingBytes
  return maxBytes > 0 ? { maxBytes, isUnclean: missingBytes > 0 || maxBytes === Infinity } : undefined
}

/** On a ready leader: whether its election may have lost entries that were committed, and so seen by consumers. */
export function mayHaveLostCommitted({ replica, featureLevel }: Pick<Base, 'replica' | 'featureLevel'>): boolean {
  const { electedUncleanly, mayLackDurable } = replica.status()
  // The entry that raises the level is durable with all before it, so the level that has survived governed what is
  // lost.
  return allows(featureLevel.current, 'durableCommits') ? mayLackDurable : electedUncleanly
}

export class LossDeclaration {
  readonly #deps: InTerm<LossDeclarationDeps>
  /** Retries repeat it, because it describes the election. */
  readonly #declaration: Declaration
  readonly #retry: Alarm
  /** The rows that this leader has logged, or that existed before its term. */
  #logged: readonly Loss[]
  #hasBegun = false

  constructor(deps: InTerm<LossDeclarationDeps>) {
    this.#deps = deps
    this.#declaration = this.#declarationOf(deps.term.number)
    this.#logged = deps.losses.all
    this.#retry = deps.term.alarm(() => this.#propose())
  }

  /** Proposes the declaration until it is committed. Only the first call has an effect. */
  declare(): void {
    if (this.#hasBegun) return
    this.#hasBegun = true
    this.#propose()
  }

  /** Called after a declaration or a report is applied. The leader logs the losses that are new or have changed. */
  lossesChanged(): void {
    const { losses, log } = this.#deps
    for (const row of losses.all) {
      if (this.#logged.includes(row)) continue
      const found = row.found && { unrecoverableBytes: row.found.corruptBytes ?? 0, ...row.found }
      const description = describeLoss(lossFactsOf({ ...row, found }))
      const { term, acknowledgedFromMs, acknowledgedUntilMs } = row
      const level = description.severity === 'none' ? 'info' : 'warn'
      log[level]({ term, acknowledgedFromMs, acknowledgedUntilMs }, lossText(description))
    }
    this.#logged = losses.all
  }

  #propose(): void {
    const { term, onDeclared, clock } = this.#deps
    term.proposals.command(lossCommands.declare(this.#declaration)).then(
      // If it was committed in a later term, that term's leader must make its own declaration.
      () => term.isCurrent && onDeclared(),
      () => this.#retry.fireBy(clock.monotonicMs() + RETRY_MS),
    )
  }

  #declarationOf(term: number): Declaration {
    const { early, exposure, interval, losses, leaseMs } = this.#deps
    const exposed = exposure()
    // A leader that is re-elected in the next term has lost nothing, because its own log prevails.
    const isLossless = exposed === undefined || (!exposed.isUnclean && early.value.term === term - 1)
    const isIntervalNeeded = !isLossless || losses.all.some((row) => row.term > losses.declared.term)
    return { term, leaseMs, ...(isLossless ? NO_EXPOSURE : exposed), ...(isIntervalNeeded && interval()) }
  }
}
