/**
 * A former leader that acknowledged messages before their commit reports how many of them it had to truncate and
 * quarantine, which refines its successor's `LossDeclaration`. It does so after applying an entry of a later term,
 * because its log then matches the group's (Raft, Log Matching). Until the report is committed, the node makes no early
 * acknowledgements (`EarlyGate`).
 */
import { errorMessage, toError } from '../../../lib/errors.ts'
import type { EarlyAckState as EarlyTerm, LostMessages } from '../../../store/index.ts'
import type { Base } from '../base/base.ts'
import { lossCommands } from '../metadata/losses.ts'
import type { Command } from '../common/ports.ts'

export interface LossReportDeps extends Base {
  readonly ownId: string
  readonly early: { readonly value: EarlyTerm; save(value: EarlyTerm): Promise<void> }
  readonly lost: LostMessages
  /** Resolves when all pending log truncations have completed. */
  readonly flushLog: () => Promise<void>
}

/**
 * The retry interval of a loss report, which is rejected while the report of another node is in flight. It is short
 * enough to allow retries during a shutdown.
 */
const RETRY_MS = 250

export class LossReport {
  readonly #deps: LossReportDeps
  #isReporting = false
  #isClosed = false
  #onReported: (() => void) | undefined

  constructor(deps: LossReportDeps) {
    this.#deps = deps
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
