/** Writes the audit entries of this node to its log output and to the replicated table. */
import { AUDIT_INPUT_BYTES_MAX, AUDIT_NAME_BYTES_MAX } from '../../../domain/contracts/audit.ts'
import { Alarm } from '../../../lib/alarm.ts'
import { errorCode, RaftmqError } from '../../../lib/errors.ts'
import { lruCache } from '../../../lib/lru-cache.ts'
import { callAsync } from '../api/broker-api.ts'
import { ForwardedSession, type RequestContext, type Requester } from '../api/context.ts'
import type { Lifecycle } from '../api/feature.ts'
import { needsLeader, type Operation } from '../api/operation.ts'
import { onCluster } from '../api/permissions.ts'
import type { Authorizer } from '../auth/authorizer.ts'
import type { Base } from '../base/base.ts'
import { brokerError } from '../common/errors.ts'
import { auditOperations } from './operations.ts'
import { auditCommands, auditedOwner, type AuditRow } from './table.ts'
import type { Task } from '../tasks/task.ts'

export interface AuditorDeps extends Base {
  readonly authorizer: Authorizer
}

/**
 * How long a response waits for its audit entry to be stored. It is short, so that the request does not time out
 * because of the audit log.
 */
const STORE_WAIT_MS = 250
const RETRY_MS = 200
/** A request that follows its own failure within this time is another attempt at the same change. */
const REPETITION_MS = 2_000
const RETRIABLE_MAX = 64
/** The entries of each pool that wait for a leader. */
const UNSTORED_MAX = 1_000
/**
 * Limits the denials that are recorded. Any user can cause denials at will, and must not be able to fill the Raft log
 * that way.
 */
const DENIALS = { periodMs: 60_000, perOwner: 10, owners: 50 }

export class Auditor implements Lifecycle {
  readonly #deps: AuditorDeps
  readonly #task: Task
  readonly #own = { principal: { username: '' }, session: new ForwardedSession('', 0) }
  readonly #alarm: Alarm
  /** In the order in which they are retried. */
  readonly #unstored: Record<AuditRow['pool'], AuditRow[]> = { administrators: [], users: [], denials: [] }
  /** By owner, in the current period. */
  readonly #denials = new Map<string, number>()
  /** The entries of requests that have just failed, and that their callers may repeat. */
  readonly #retriable = lruCache<string, Pick<AuditRow, 'id' | 'atMs'> & { readonly untilMs: number }>(RETRIABLE_MAX)
  #denialsResetMs = -Infinity
  #sequence = 0
  #executing = 0
  #isRetrying = false
  #isClosed = false

  constructor(deps: AuditorDeps) {
    this.#deps = deps
    this.#task = deps.tasks.define({ name: 'audit-log' })
    this.#alarm = new Alarm(deps.clock, () => void this.#retry())
    deps.authorizer.onDenied((operation, requester, request) => this.#denied(operation, requester, request))
  }

  /** Whether an administrative change is in progress. */
  get isExecuting(): boolean {
    return this.#executing > 0
  }

  /** Executes an authorized operation and records it. `execute` is called synchronously. */
  async run<Request, Result>(
    operation: Operation<Request, Result>,
    context: RequestContext,
    request: Request,
    execute: () => Result | Promise<Result>,
  ): Promise<Result> {
    const described = operation.audit?.(request)
    if (described === undefined) return execute()
    this.#executing++
    try {
      return await this.#runAudited(operation, context, described, execute)
    } finally {
      this.#executing--
    }
  }

  async #runAudited<Request, Result>(
    operation: Operation<Request, Result>,
    context: RequestContext,
    described: NonNullable<ReturnType<NonNullable<Operation<Request, Result>['audit']>>>,
    execute: () => Result | Promise<Result>,
  ): Promise<Result> {
    const { leadership, log } = this.#deps
    const row = this.#continued(this.#rowOf(operation, context, described))
    // Propose the entry, with an unknown outcome, before the change. Commands commit in order, so no change can survive
    // a crash without its audit entry.
    const begun = needsLeader(operation.runsOn) && leadership.isReady ? this.#put(row) : undefined
    let result: Result
    try {
      result = await execute()
    } catch (error) {
      const code = errorCode(error) ?? 'UNKNOWN'
      if (code === 'RMQ_ASSERTION') throw error
      const isUnknown = code === 'BROKER_OUTCOME_UNKNOWN'
      const outcome = isUnknown ? 'unknown' : code === 'BROKER_NO_PERMISSION' ? 'denied' : 'failed'
      const stored = this.#store({ ...row, outcome, error: clip(code) })
      // An entry that is not stored yet will be, and would then replace the outcome of the next attempt.
      if (!isUnknown && (await this.#briefly(stored)) && error instanceof RaftmqError && error.retriable) {
        const { id, atMs } = row
        this.#retriable.set(attemptOf(row), { id, atMs, untilMs: this.#deps.clock.monotonicMs() + REPETITION_MS })
      }
      throw error
    }
    const user = row.user === '' ? undefined : row.user
    log.info({ client: context.session.remoteAddress, user, ...described[1] }, described[0])
    const isStored = await this.#briefly(this.#store({ ...row, outcome: 'succeeded' }))
    // An overloaded log may have refused the first audit entry and still admitted the change. If neither entry is
    // stored, success must not be reported.
    if (!isStored && begun !== undefined && this.#canStore && !(await begun) && this.#canStore) {
      throw brokerError('BROKER_OUTCOME_UNKNOWN', `the audit entry of ${operation.name} is not stored yet; repeat it`)
    }
    return result
  }

  /** A tool that waits, as for a learner to catch up, repeats its request. All its attempts share one entry. */
  #continued(row: AuditRow): AuditRow {
    const key = attemptOf(row)
    const earlier = this.#retriable.get(key)
    this.#retriable.delete(key)
    if (earlier === undefined || earlier.untilMs < this.#deps.clock.monotonicMs()) return row
    return { ...row, id: earlier.id, atMs: earlier.atMs }
  }

  /**
   * Records what the broker has done on its own. The caller must limit the rate. The entry goes to the pool of users,
   * so it cannot displace those of administrators.
   */
  note(action: string, summary: string, details: object): void {
    void this.#store({ ...this.#describe(action, this.#own, [summary, details]), outcome: 'succeeded', pool: 'users' })
  }

  async leave(): Promise<void> {
    await this.#briefly(this.#retry().then(() => true))
  }

  close(): void {
    this.#isClosed = true
    this.#alarm.cancel()
  }

  get #canStore(): boolean {
    const { isReady, isReadOnly } = this.#deps.leadership
    return isReady && !isReadOnly
  }

  #denied<Request>(operation: Operation<Request>, requester: Requester, request: Request): void {
    if (operation.audit === undefined) return
    const nowMs = this.#deps.clock.monotonicMs()
    if (nowMs >= this.#denialsResetMs) {
      this.#denials.clear()
      this.#denialsResetMs = nowMs + DENIALS.periodMs
    }
    const described = operation.audit(request)
    if (described === undefined) return
    const owner = auditedOwner(this.#requesterOf(requester))
    const count = this.#denials.get(owner) ?? 0
    if (count >= DENIALS.perOwner || (count === 0 && this.#denials.size >= DENIALS.owners)) return
    this.#denials.set(owner, count + 1)
    const row = this.#rowOf(operation, requester, described)
    void this.#store({ ...row, pool: 'denials', outcome: 'denied', error: 'BROKER_NO_PERMISSION' })
  }

  #requesterOf(requester: Requester): Pick<AuditRow, 'user' | 'userVerified' | 'address'> {
    const user = clip(requester.principal.username)
    const userVerified = user !== '' && this.#deps.authorizer.verifiesUser(requester)
    return { user, userVerified, address: clip(requester.session.remoteHost) }
  }

  #rowOf(operation: Operation, requester: Requester, described: readonly [string, object?]): AuditRow {
    const { authorizer, identity } = this.#deps
    // The principal is rebuilt without `isWhitelisted`, which would allow anything and says nothing about the user.
    const user = { principal: { username: requester.principal.username }, session: requester.session }
    const isAdministrator = authorizer.allows(operation, user, onCluster('Update')(undefined, identity.clusterName))
    return {
      ...this.#describe(operation.name, requester, described),
      pool: isAdministrator ? 'administrators' : 'users',
    }
  }

  #describe(
    action: string,
    requester: Requester,
    [summary, details = {}]: readonly [string, object?],
  ): Omit<AuditRow, 'pool'> {
    const { identity, options, clock } = this.#deps
    const atMs = Math.floor(clock.nowMs())
    // One long value must not push the others out of the entry.
    const input = JSON.stringify(details, (_key, value: unknown) => (typeof value === 'string' ? clip(value) : value))
    return {
      id: clip(`${sortable(atMs)}-${sortable(++this.#sequence)}-${options.nodeId}-${identity.brokerName}`),
      atMs,
      node: clip(options.nodeId),
      ...this.#requesterOf(requester),
      action,
      summary: clip(summary),
      input: clip(input, AUDIT_INPUT_BYTES_MAX),
      outcome: 'unknown',
      error: '',
      droppedBefore: 0,
    }
  }

  /** Resolves with whether the first attempt succeeded. Otherwise the entry is retried until this node stops. */
  async #store(row: AuditRow): Promise<boolean> {
    if (await this.#put(row)) return true
    const unstored = this.#unstored[row.pool]
    if (unstored.length < UNSTORED_MAX) unstored.push(row)
    else this.#deps.warnings.warn(row, 'an audit entry is dropped, because too many are waiting for a leader')
    this.#retryLater()
    return false
  }

  async #put(row: AuditRow): Promise<boolean> {
    const { leadership, proposals, forwarder } = this.#deps
    try {
      if (leadership.isReady) await proposals.command(auditCommands.put(row))
      else await callAsync(forwarder, auditOperations.putAuditEntry, this.#own, row)
      this.#task.succeeded(row.pool)
      return true
    } catch (error) {
      this.#task.failed(error, row.pool)
      return false
    }
  }

  #retryLater(): void {
    if (!this.#isClosed) this.#alarm.fireBy(this.#deps.clock.monotonicMs() + RETRY_MS)
  }

  async #retry(): Promise<void> {
    if (this.#isRetrying) return
    this.#isRetrying = true
    const lists = Object.values(this.#unstored)
    for (const rows of lists) while (rows[0] !== undefined && (await this.#put(rows[0]))) rows.shift()
    this.#isRetrying = false
    if (lists.some((rows) => rows.length > 0)) this.#retryLater()
  }

  /** The result of `work`, or false if it takes longer than `STORE_WAIT_MS`. */
  #briefly(work: Promise<boolean>): Promise<boolean> {
    const timeout = Promise.withResolvers<boolean>()
    const timer = this.#deps.clock.after(STORE_WAIT_MS, () => timeout.resolve(false))
    return Promise.race([work, timeout.promise]).finally(() => timer.cancel())
  }
}

const attemptOf = ({ pool, user, userVerified, address, action, input }: AuditRow): string =>
  JSON.stringify([pool, user, userVerified, address, action, input])

const sortable = (count: number): string => count.toString(36).padStart(9, '0')

/** Returns a copy, because a slice would keep all of a long string in memory. */
function clip(text: string, maxBytes = AUDIT_NAME_BYTES_MAX): string {
  const bytes = Buffer.from(text.slice(0, maxBytes + 1))
  // A character that is cut in two becomes a replacement character, which like the ellipsis takes three bytes.
  return bytes.length <= maxBytes ? bytes.toString() : `${bytes.toString('utf8', 0, maxBytes - 6)}…`
}
