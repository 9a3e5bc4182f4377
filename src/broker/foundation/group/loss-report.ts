/**
 * Records in the log what an election may have lost. The new leader declares an upper bound and an interval. A former
 * leader that acknowledged messages before their commit reports how many of them it had to truncate and quarantine. It
 * does so after applying an entry of a later term, because its log then matches the group's (Raft, Log Matching). Until
 * the report is committed, the node makes no early acknowledgements (`EarlyGate`).
 */
import { describeLoss, lossFactsOf, lossText } from '../../../domain/loss-description.ts'
import { errorMessage, toError } from '../../../lib/errors.ts'
import type { EarlyAckState as EarlyTerm, LostMessages } from '../../../store/index.ts'
import type { Base } from '../base/base.ts'
import { type Declaration, type EarlyAckBound, type Loss, lossCommands, type LossInterval } from '../metadata/losses.ts'
import type { Command } from '../common/ports.ts'

export type Exposure = Pick<Loss, 'maxBytes' | 'isUnclean'>

export interface LossReportDeps extends Base {
  readonly ownId: string
  readonly early: { readonly value: EarlyTerm; save(value: EarlyTerm): Promise<void> }
  readonly lost: LostMessages
  /** Resolves when all pending log truncations have completed. */
  readonly flushLog: () => Promise<void>
  /** The maximum bytes this election may have lost, and whether incomplete logs are the cause. Undefined if none. */
  readonly exposure: () => Exposure | undefined
  /** When the messages that this election may have lost were acknowledged. It may read the disk. */
  readonly interval: () => LossInterval
  /** The duration of this node's `EarlyLease`. */
  readonly leaseMs: number
  /** Called once the declaration is committed or found unnecessary (`Replica.lossReported`). */
  readonly onDeclared: () => void
}

/**
 * The retry interval of a loss report, which is rejected while the report of another node is in flight. It is short
 * enough to allow retries during a shutdown.
 */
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

export class LossReport {
  readonly #deps: LossReportDeps
  #declaredTerm = 0
  /** Of the last term in which this node was ready. Retries repeat it, because it describes the election. */
  #declaration: Declaration | undefined
  /** The rows that this leader has logged, or that existed before its term. */
  #logged: readonly Loss[] = []
  #isReporting = false
  #isClosed = false
  #onReported: (() => void) | undefined

  constructor(deps: LossReportDeps) {
    this.#deps = deps
  }

  /** Called on every leadership change. A ready leader declares, once per term, what its election may have lost. */
  settle(): void {
    const { leadership, onDeclared, proposals, clock } = this.#deps
    const { term } = leadership
    if (this.#isClosed || !leadership.isReady || this.#declaredTerm === term) return
    this.#declaredTerm = term
    if (this.#declaration?.term !== term) {
      this.#declaration = this.#declarationOf(term)
      this.#logged = this.#deps.losses.all
    }
    proposals.command(lossCommands.declare(this.#declaration)).then(
      () => {
        // If it was committed in a later term, that term's leader must make its own declaration.
        if (leadership.term === term) onDeclared()
      },
      () => {
        clock.after(RETRY_MS, () => {
          if (this.#declaredTerm === term) this.#declaredTerm = 0
          this.settle()
        })
      },
    )
  }

  /** Called after a declaration or a report is applied. The leader logs the losses that are new or have changed. */
  lossesChanged(): void {
    const { leadership, losses, log } = this.#deps
    if (!leadership.isReady) return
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

  /** Called after an entry of `term` is applied. */
  applied(term: number): void {
    const { early } = this.#deps
    const { value } = early
    if (value.term === 0 || term <= value.term || this.#isReporting || this.#isClosed) return
    this.#isReporting = true
    this.#report(value.term).then(
      () => {
        this.#isReporting = false
      },
      (error: unknown) => this.#deps.fatal(toError(error)),
    )
  }

  /** On a former leader: resolves when its loss report is committed, or after the timeout. */
  async waitUntilReported(timeoutMs: number): Promise<void> {
    const { leadership, early, clock } = this.#deps
    if (leadership.isReady || early.value.term === 0) return
    await new Promise<void>((resolve) => {
      const timer = clock.after(timeoutMs, resolve)
      this.#onReported = () => {
        timer.cancel()
        resolve()
      }
    })
  }

  close(): void {
    this.#isClosed = true
  }

  #declarationOf(term: number): Declaration {
    const { early, exposure, interval, losses, leaseMs } = this.#deps
    const exposed = exposure()
    // A leader that is re-elected in the next term has lost nothing, because its own log prevails.
    const isLossless = exposed === undefined || (!exposed.isUnclean && early.value.term === term - 1)
    const isIntervalNeeded = !isLossless || losses.all.some((row) => row.term > losses.declared.term)
    return { term, leaseMs, ...(isLossless ? NO_EXPOSURE : exposed), ...(isIntervalNeeded && interval()) }
  }

  async #report(term: number): Promise<void> {
    const { ownId, early, lost, clock, log, flushLog } = this.#deps
    try {
      await flushLog()
    } catch {
      // The log is closed or has failed. That is permanent, and the log's failure handler stops the node.
      this.close()
      return
    }
    await lost.resolvePending(() => true)
    const { messages, bytes } = await lost.count(term)
    const [from, to] = early.value.corrupt ?? [0, 0]
    const corruptBytes = to - from
    log.info({ term, messages, bytes, corruptBytes }, `reporting what this node saved from its term ${term} as leader`)
    const report = lossCommands.seen(term, { node: ownId, messages, bytes, corruptBytes })
    // Retry the same report until a leader commits it, so that it is computed and recorded only once.
    while (!(await this.#tryPropose(report))) {
      await new Promise<void>((resolve) => clock.after(RETRY_MS, resolve))
      if (this.#isClosed) return
    }
    await early.save({ term: 0, all: false })
    this.#onReported?.()
  }

  async #tryPropose(report: Command): Promise<boolean> {
    const { proposals, log } = this.#deps
    try {
      await proposals.command(report)
      return true
    } catch (error) {
      log.debug({ reason: errorMessage(error) }, 'retrying the loss report')
      return false
    }
  }
}
