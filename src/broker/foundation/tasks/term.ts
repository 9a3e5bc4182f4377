/** One term of this node as a ready leader, and everything that ends with it. */
import { Alarm } from '../../../lib/alarm.ts'
import type { Proposals } from '../common/ports.ts'
import { notLeader } from '../replication/proposal-outcomes.ts'
import type { TaskDeps } from './task.ts'
import type { Tasks } from './tasks.ts'

export interface TermDeps extends Pick<TaskDeps, 'leadership' | 'clock'> {
  readonly proposals: Proposals
  readonly tasks: Tasks
}

export class Term {
  readonly number: number
  /**
   * Refuses with `BROKER_NOT_LEADER` once the term has ended, even if this node leads again: another leader may have
   * changed anything in between. It never forwards a command.
   */
  readonly proposals: Proposals
  /** Its tasks stop with the term, and their failures are forgotten. */
  readonly tasks: Tasks
  readonly #deps: TermDeps
  readonly #cleanups = new DisposableStack()

  constructor(deps: TermDeps) {
    const { proposals } = deps
    this.#deps = deps
    this.number = deps.leadership.term
    this.tasks = deps.tasks.during(this)
    this.proposals = {
      admissionError: (...request) => (this.isCurrent ? proposals.admissionError(...request) : this.#ended()),
      records: (drafts, done, ...rest) =>
        this.isCurrent ? proposals.records(drafts, done, ...rest) : done(this.#ended(), undefined),
      command: (command) => (this.isCurrent ? proposals.command(command) : Promise.reject(this.#ended())),
      commandWithRecords: (...entry) =>
        this.isCurrent ? proposals.commandWithRecords(...entry) : Promise.reject(this.#ended()),
    }
  }

  /** It turns false with the role, before any listener hears of the change. */
  get isCurrent(): boolean {
    const { leadership } = this.#deps
    return leadership.isReady && leadership.term === this.number && !this.#cleanups.disposed
  }

  /**
   * Throws `BROKER_NOT_LEADER` if the term has ended. A proposal needs no check. Any other effect, such as a response
   * or a call to another group, must follow one without an `await`.
   */
  check(): void {
    if (!this.isCurrent) throw this.#ended()
  }

  /**
   * Settles like `work`, but rejects instead of resolving if the term has ended, which stops a loop. It does not
   * replace `check`, because the term can still end before the caller continues.
   */
  async wait<Result>(work: Result | Promise<Result>): Promise<Result> {
    const result = await work
    this.check()
    return result
  }

  /** An alarm that never fires after the term. */
  alarm(callback: () => void): Alarm {
    const { clock } = this.#deps
    const alarm = new Alarm(
      {
        monotonicMs: () => clock.monotonicMs(),
        after: (delayMs, run) => (this.#cleanups.disposed ? { cancel() {} } : clock.after(delayMs, run)),
      },
      () => this.isCurrent && callback(),
    )
    this.onEnd(() => alarm.cancel())
    return alarm
  }

  /** Calls `cleanUp` when the term ends, or now if it has ended. The last one to be added runs first. */
  onEnd(cleanUp: () => void): void {
    if (this.#cleanups.disposed) cleanUp()
    else this.#cleanups.defer(cleanUp)
  }

  /** Only for `Terms`. */
  end(): void {
    this.#cleanups.dispose()
  }

  #ended(): Error {
    return notLeader(`this node no longer leads in term ${this.number}`)
  }
}
