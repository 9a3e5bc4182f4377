/** One kind of background work on a node, and the record of its failures. `Tasks` creates it. */
import type { Clock } from '../../../lib/clock.ts'
import { errorMessage, formatErrorForLog, toError } from '../../../lib/errors.ts'
import type { Log } from '../../../lib/log.ts'
import type { Lifetime } from '../common/ports.ts'
import type { Leadership } from '../replication/leadership.ts'
import { failureKind } from './failures.ts'

export interface TaskDeps {
  readonly leadership: Leadership
  readonly clock: Clock
  readonly log: Log
  /** Stops the node. */
  readonly fatal: (error: Error) => void
}

export interface TaskSpec {
  /** A constant in kebab case. It appears in logs, as a metric label and in `raftmq doctor`. */
  readonly name: string
  /** The work is a ready leader's. Its failures are forgotten when the term ends. */
  readonly isLeaderOnly?: boolean
}

/** A task that keeps failing, described by its oldest failure. */
export interface FailingTask {
  readonly task: string
  /** What the last attempt failed on, such as a topic or a broker group. May be empty. */
  readonly subject: string
  readonly reason: string
  readonly failingForMs: number
  readonly isBug: boolean
}

/** What the tasks of one node share. */
export interface TaskRunner extends TaskDeps {
  /** The attempts that have failed because of a bug. */
  bugCount: number
  isClosed: boolean
}

export type Work = () => void | Promise<void>

/** Consecutive failures for one subject. */
interface Streak {
  readonly sinceMs: number
  readonly lastMs: number
  readonly count: number
  readonly term: number
  readonly item: string
  readonly reason: string
  readonly isBug: boolean
  readonly isFailing: boolean
}

export const TASK_BUG_MESSAGE = 'a background task failed because of a bug; will retry'

/** Longer than an election takes, here or in another group, even on an overloaded machine. */
const FAILING_AFTER_MS = 30_000
/**
 * A task also needs this many failed attempts to count as failing, because a single attempt can take long if the
 * process is paused.
 */
const FAILING_AFTER_ATTEMPTS = 3
/** A subject that is no longer attempted, such as a deleted topic, is forgotten after this time. */
const FORGET_AFTER_MS = 30 * 60_000
const LOG_PERIOD_MS = 60_000
const SUBJECTS_MAX = 1_000
const TEXT_LENGTH_MAX = 500

/**
 * Work whose parts succeed and fail independently, such as the outbox of each target, names the part as its `subject`.
 * A success then clears only the failures of that subject.
 */
export class Task {
  readonly #deps: TaskRunner
  readonly #spec: TaskSpec
  readonly #term: Lifetime | undefined
  readonly #streaks = new Map<string, Streak>()
  readonly #running = new Set<string>()
  /** By kind of message, so that a warning does not suppress the stack trace of a bug. */
  readonly #loggedMs = { bug: -Infinity, failing: -Infinity, fault: -Infinity }
  /** Whether the log says that the task is failing. */
  #isLoggedAsFailing = false
  #isClosed = false

  constructor(deps: TaskRunner, spec: TaskSpec, term: Lifetime | undefined) {
    this.#deps = deps
    this.#spec = spec
    this.#term = term
  }

  /** False once the node is closing or the task's term has ended, and for a leader's task on any other node. */
  get isActive(): boolean {
    if (this.#isClosed || this.#term?.isCurrent === false) return false
    return this.#spec.isLeaderOnly !== true || this.#deps.leadership.isReady
  }

  get failure(): FailingTask | undefined {
    this.#forgetStale()
    for (const { isFailing, item, reason, sinceMs, isBug } of this.#streaks.values()) {
      if (!isFailing) continue
      const failingForMs = Math.round(this.#deps.clock.monotonicMs() - sinceMs)
      return { task: this.#spec.name, subject: item, reason, failingForMs, isBug }
    }
    return undefined
  }

  isRunning(subject = ''): boolean {
    return this.#running.has(subject)
  }

  /**
   * Runs `work` and records its outcome, unless the task is not active or an attempt for `subject` is running. Never
   * throws or rejects. The attempt succeeds if `work` neither throws nor reports a failure itself.
   */
  attempt(work: Work, subject = ''): void | Promise<void> {
    if (!this.isActive || this.#running.has(subject)) return undefined
    const before = this.#streaks.get(subject)
    const onSuccess = (): void => {
      this.#running.delete(subject)
      if (this.#streaks.get(subject) === before) this.succeeded(subject)
    }
    const onFailure = (error: unknown): void => {
      this.#running.delete(subject)
      this.failed(error, subject)
    }
    this.#running.add(subject)
    try {
      const result = work()
      return result instanceof Promise ? result.then(onSuccess, onFailure) : onSuccess()
    } catch (error) {
      return onFailure(error)
    }
  }

  /** Records that the running attempt goes on without `item`. The attempt counts as failed. */
  skipped(item: string, error: unknown): void {
    this.#record(error, '', item)
  }

  /** Records a failure of work that retries by itself. */
  failed(error: unknown, subject = ''): void {
    this.#record(error, subject, subject)
  }

  /** Records that the work for `subject` has succeeded, or is no longer needed. */
  succeeded(subject = ''): void {
    this.#streaks.delete(subject)
    if (!this.#isLoggedAsFailing || this.failure !== undefined) return
    this.#isLoggedAsFailing = false
    this.#deps.log.info({ task: this.#spec.name }, 'a background task is no longer failing')
  }

  close(): void {
    this.#isClosed = true
  }

  #record(error: unknown, subject: string, item: string): void {
    const { leadership, clock, log, fatal } = this.#deps
    const kind = failureKind(error)
    if (kind === 'invariant') return fatal(toError(error))
    if (kind === 'shutdown' || this.#deps.isClosed || (kind !== 'bug' && !this.isActive)) return
    const nowMs = clock.monotonicMs()
    const known = this.#streaks.get(subject)
    const last = known !== undefined && this.#isCurrent(known) ? known : undefined
    const sinceMs = last?.sinceMs ?? nowMs
    const count = (last?.count ?? 0) + 1
    const isBug = kind === 'bug'
    const isPersistent = count >= FAILING_AFTER_ATTEMPTS && nowMs - sinceMs >= FAILING_AFTER_MS
    const streak: Streak = {
      sinceMs,
      lastMs: nowMs,
      count,
      term: leadership.term,
      item: item.slice(0, TEXT_LENGTH_MAX),
      reason: errorMessage(error).slice(0, TEXT_LENGTH_MAX),
      isBug,
      isFailing: isBug || isPersistent || last?.isFailing === true,
    }
    if (known !== undefined || this.#hasRoom()) this.#streaks.set(subject, streak)

    const fields = { task: this.#spec.name, ...(item !== '' && { subject: streak.item }), reason: streak.reason }
    if (isBug) {
      this.#deps.bugCount++
      if (this.#mayLog('bug')) log.error({ ...fields, reason: formatErrorForLog(error) }, TASK_BUG_MESSAGE)
    } else if (streak.isFailing) {
      if (this.#mayLog('failing')) {
        log.warn(
          { ...fields, failingForMs: Math.round(nowMs - sinceMs) },
          'a background task keeps failing; will retry',
        )
      }
    } else {
      log[kind === 'fault' && this.#mayLog('fault') ? 'warn' : 'debug'](fields, 'a background task failed; will retry')
    }
  }

  #mayLog(message: 'bug' | 'failing' | 'fault'): boolean {
    const nowMs = this.#deps.clock.monotonicMs()
    if (nowMs - this.#loggedMs[message] < LOG_PERIOD_MS) return false
    this.#loggedMs[message] = nowMs
    this.#isLoggedAsFailing ||= message !== 'fault'
    return true
  }

  /**
   * Whether another streak can be stored. The oldest streaks are kept, because they are the ones that are reported.
   * Only the oldest one is checked for being stale, so that recording a failure stays cheap.
   */
  #hasRoom(): boolean {
    if (this.#streaks.size < SUBJECTS_MAX) return true
    const [oldest] = this.#streaks
    return oldest !== undefined && !this.#isCurrent(oldest[1]) && this.#streaks.delete(oldest[0])
  }

  #forgetStale(): void {
    for (const [subject, streak] of this.#streaks) if (!this.#isCurrent(streak)) this.#streaks.delete(subject)
  }

  #isCurrent({ term, lastMs }: Streak): boolean {
    const { leadership, clock } = this.#deps
    if (this.#spec.isLeaderOnly === true && (!leadership.isReady || leadership.term !== term)) return false
    return clock.monotonicMs() - lastMs < FORGET_AFTER_MS
  }
}
