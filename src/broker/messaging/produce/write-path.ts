/**
 * The only way in which a client's message reaches the log, whatever its protocol:
 *
 * 1. `validator` checks it against its topic and turns it into a draft.
 * 2. It waits for the quotas of its user and topic, and admission control decides whether the log can take it.
 * 3. The deduplicator drops the messages that are already stored, and a write guard may refuse the others
 *    (`write-guards.ts`).
 * 4. The rest is proposed in one entry, together with a table command if the protocol has one.
 * 5. On a SYNC_MASTER, the result waits for a slave. Only the status `stored` is success.
 *
 * `write` runs steps 2 to 5. Writes that share an entry with a command run them through `admit` and `openEntry`.
 */
import { present } from '../../../lib/assert.ts'
import { errorCode, toError } from '../../../lib/errors.ts'
import { draftLength, draftMessages, plainDraftLength } from '../../../message/batch-draft.ts'
import { FRAME_RECORDS_MAX } from '../../../message/entry-frame.ts'
import { isLiteQueue } from '../../../message/logical-queues.ts'
import { deliveredBytes, isPendingTopic } from '../../../message/real-destination.ts'
import type { RecordDraft } from '../../../message/record.ts'
import type { SendId } from '../../../message/send-id.ts'
import { fail } from '../../foundation/api/broker-api.ts'
import type { RequestContext } from '../../foundation/api/context.ts'
import { toSend } from '../../foundation/api/permissions.ts'
import type { SendStatus } from '../../foundation/api/shapes.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { AckWhen, Command, Stored } from '../../foundation/common/ports.ts'
import type { Claim, Deduplicator, SendOutcome, SendPlan } from '../deduplication/deduplicator.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'
import type { TopicUsage, WriteThrottle } from '../../foundation/quotas/write-throttle.ts'
import type { Admission } from '../../foundation/replication/admission.ts'
import { busy, outcomeUnknown } from '../../foundation/replication/proposal-outcomes.ts'
import type { SlaveAckResult } from '../../foundation/replication/slave-acks.ts'
import { putCountsOf } from '../../foundation/stats/broker-stats.ts'
import type { CopyWriter } from '../transaction/handlers.ts'
import type { PendingBudgets } from '../schedule/pending-budgets.ts'
import { countListings } from './listings.ts'
import { produceOperations } from './operations.ts'
import { SendValidator, type SendValidatorDeps } from './send-validator.ts'
import type { PreparedSend } from './prepared-send.ts'
import { UnknownOutcomes } from './unknown-outcomes.ts'
import { type Release, releaseWhenApplied } from './write-guards.ts'

export interface WritePathDeps extends SendValidatorDeps {
  readonly admission: Admission
  readonly pendingBudgets: PendingBudgets
  readonly deduplicator: Deduplicator
  readonly appliedIndex: () => number
}

export interface Write {
  readonly requester: RequestContext
  readonly sends: readonly PreparedSend[]
  readonly id?: SendId | undefined
  /**
   * Applied atomically with the sends. It is proposed before `write` returns, or not at all, so a quota cannot delay
   * it.
   */
  readonly command?: Command
  /**
   * A consumer returns a message that it has failed to handle. This may use the disk space that sends must leave,
   * because the consumer cannot commit, and so free any space, until it has succeeded.
   */
  readonly isReturn?: boolean
}

export interface Written {
  readonly outcomes: readonly SendOutcome[]
  readonly status: SendStatus
}

/** `isIdempotent`: a retry with the same send id will be recognized. */
type OnStored = (outcomes: readonly SendOutcome[], status: SendStatus, isIdempotent: boolean) => void

/** A write that counts against the admission limit until it is passed to `confirm` or `abandon`. */
export interface Admitted {
  readonly requester: RequestContext
  readonly owner: string
  readonly startedMs: number
}

/** A log entry that collects the sends of several writes. It must be stored in the turn in which it was opened. */
export interface SharedEntry {
  /** The number of records so far. */
  readonly size: () => number
  /** Holds room for a client's message in its topic until the entry is applied. Returns false if the topic is full. */
  readonly admit: (send: PreparedSend) => boolean
  /** Returns false for a duplicate, which adds no record. */
  readonly add: (send: PreparedSend) => boolean
  /** Resolves when the entry is applied. */
  readonly store: (command: Command) => Promise<void>
}

interface Pending {
  readonly admitted: Admitted
  readonly onFailure: (error: Error) => void
  readonly onStored: OnStored
  /** Set when the write first waits, for an earlier copy of a message or for the size of a topic. */
  deadlineMs: number | undefined
  /** Set once it holds room in a topic that has limits, or in a budget of pending messages. */
  release: Release | undefined
}

const STATUS_BY_SLAVE_OUTCOME: Readonly<Record<SlaveAckResult, SendStatus>> = {
  replicated: 'stored',
  unavailable: 'slaveUnavailable',
  timeout: 'slaveTimeout',
}

const TOPIC_FULL_WARNING = 'rejecting sends: a topic is at its limit'
/** Failures caused by the state of the broker rather than by the request, which operators need to know about. */
const WARNINGS: ReadonlyMap<string | undefined, string> = new Map([
  ['BROKER_BUSY', 'rejecting sends: the broker is busy'],
  ['BROKER_DISK_FULL', 'rejecting sends: disk full'],
  ['BROKER_TOPIC_FULL', TOPIC_FULL_WARNING],
  ['BROKER_OUTCOME_UNKNOWN', 'sends timed out with an unknown outcome'],
])

export class WritePath implements CopyWriter {
  readonly validator: SendValidator
  readonly throttle: WriteThrottle
  readonly unknownOutcomes: UnknownOutcomes
  readonly #deps: WritePathDeps

  constructor(deps: WritePathDeps) {
    this.#deps = deps
    this.throttle = deps.throttle
    this.unknownOutcomes = new UnknownOutcomes(deps.clock)
    this.validator = new SendValidator(deps)
  }

  /**
   * The error with which the log would reject `bytes` now, counted as a failure. Call it first to skip validation under
   * overload.
   */
  rejection(requester: RequestContext, bytes: number, owner = ownerOf(requester)): Error | undefined {
    const error = this.#deps.proposals.admissionError(bytes, owner)
    return error && this.#countFailure(requester, error)
  }

  /**
   * Step 2. Calls `done` once the quotas allow the write: synchronously, unless a quota delays it and `mayWait` is
   * true. Errors: `BROKER_BUSY`, `BROKER_DISK_FULL` and `BROKER_NOT_LEADER`.
   */
  admit(
    requester: RequestContext,
    usage: readonly TopicUsage[],
    done: (admitted: Admitted | Error) => void,
    { mayWait = true, isReturn = false } = {},
  ): void {
    const { throttle, stats, writeGuards } = this.#deps
    for (const { topic } of usage) {
      const refusal = topic === undefined ? undefined : writeGuards.refusal('admissionRefusal', topic)
      if (refusal !== undefined) return done(this.#countFailure(requester, refusal))
    }
    const bytes = usage.reduce((sum, one) => sum + one.bytes, 0)
    if (!throttle.isActive) return done(this.#enter(requester, bytes, isReturn))
    // A write that the log rejects anyway must not use up a quota.
    const rejection = this.rejection(requester, bytes)
    if (rejection !== undefined) return done(rejection)
    throttle.pace({
      requester,
      usage,
      mayWait,
      done: (error) => {
        if (error !== undefined) stats.putFailed()
        done(error ?? this.#enter(requester, bytes, isReturn))
      },
    })
  }

  /**
   * Stores the new messages of the sends in one log entry. Calls exactly one of the callbacks, possibly before it
   * returns.
   */
  write(write: Write, onError: (error: Error) => void, onStored: OnStored): void {
    let messages = 0
    let bytes = 0
    for (const { draft } of write.sends) {
      messages += draftMessages(draft)
      bytes += draftLength(draft)
    }
    if (messages > FRAME_RECORDS_MAX) {
      const reason = `the request has ${messages} messages; the maximum is ${FRAME_RECORDS_MAX}. Send smaller batches`
      return onError(brokerError('BROKER_MESSAGE_ILLEGAL', reason))
    }
    const { requester, sends, command, isReturn = false } = write
    try {
      let listings = 0
      for (const { names } of sends) {
        if (names === undefined) continue
        listings = countListings(listings, names)
        this.#authorizeListings(requester, names)
      }
    } catch (error) {
      return fail(onError, error)
    }
    if (!this.#deps.throttle.isActive) {
      return this.#start(write, this.#enter(requester, bytes, isReturn), onError, onStored)
    }
    const start = (admitted: Admitted | Error): void => {
      const changed = admitted instanceof Error ? undefined : this.#changedTopic(write)
      if (admitted instanceof Error || changed === undefined) this.#start(write, admitted, onError, onStored)
      else onError(this.abandon(admitted, busy(`topic ${changed} changed while the send waited for a quota`)))
    }
    this.admit(requester, usageOf(sends), start, { mayWait: command === undefined, isReturn })
  }

  /** `write` as a promise, for code that is not on a hot path. */
  writeAsync(write: Write): Promise<Written> {
    return new Promise((resolve, reject) =>
      this.write(write, reject, (outcomes, status) => resolve({ outcomes, status })),
    )
  }

  /**
   * Stores a copy of a message that is already in the log, such as one that a consumer returns. It is never a
   * duplicate. It does not wait for a slave: a slave that lacks the copy also lacks the later entries that mark the
   * original as consumed, so the original would be delivered again.
   */
  async writeCopy(requester: RequestContext, draft: RecordDraft): Promise<void> {
    const unchecked = { topic: undefined, window: undefined, uniqueKey: undefined }
    const ack = { ackWhen: 'byMode', skipsSlaves: true } as const
    const send: PreparedSend = { draft, queueId: draft.queueId, timerMs: 0, part: 0, ...ack, ...unchecked }
    await this.writeAsync({ requester, sends: [send], isReturn: true })
  }

  openEntry(): SharedEntry {
    const planner = this.#deps.deduplicator.begin(undefined)
    const releases: Release[] = []
    return {
      size: planner.records,
      admit: (send) => {
        const verdict = this.#deps.writeGuards.roomFor([send])?.admit(usageOf([send], roomOf), false)
        if (typeof verdict === 'function') releases.push(verdict)
        if (verdict instanceof Error) this.#deps.warnings.warn({ reason: verdict.message }, TOPIC_FULL_WARNING)
        return !(verdict instanceof Error)
      },
      add(send) {
        const before = planner.records()
        // The entry cannot wait for the outcome of an earlier copy, and a second copy is better than none.
        if (planner.add(send) !== undefined) planner.add({ ...send, window: undefined })
        return planner.records() > before
      },
      store: (command) =>
        new Promise((resolve, reject) => {
          const end = (error?: Error): void => {
            for (const release of releases) release(error ?? this.#deps.appliedIndex())
            if (error === undefined) resolve()
            else reject(error)
          }
          this.#store(planner.finish(), command, 'applied', end, () => end())
        }),
    }
  }

  /** Ends a write whose messages are in entry `index` or before it; by default, in any applied entry. */
  confirm(admitted: Admitted, done: (status: SendStatus) => void, index = this.#deps.appliedIndex()): void {
    const { slaveAcks } = this.#deps
    const end = (outcome: SlaveAckResult): void => {
      this.#leave(admitted)
      done(STATUS_BY_SLAVE_OUTCOME[outcome])
    }
    if (slaveAcks === undefined) end('replicated')
    else slaveAcks.confirm(index, end)
  }

  /** The status for the repetition of a write that is already applied. */
  confirmApplied(): Promise<SendStatus> {
    const { slaveAcks, appliedIndex } = this.#deps
    if (slaveAcks === undefined) return Promise.resolve('stored')
    return new Promise((resolve) =>
      slaveAcks.confirm(appliedIndex(), (outcome) => resolve(STATUS_BY_SLAVE_OUTCOME[outcome])),
    )
  }

  /** Ends a write that failed, and returns `error`. */
  abandon(admitted: Admitted, error: Error): Error {
    this.#leave(admitted)
    return this.#countFailure(admitted.requester, error)
  }

  /**
   * A light message queue is a topic to its consumers, so the permission for the parent topic is not enough to add to
   * it.
   */
  #authorizeListings(requester: RequestContext, names: readonly string[]): void {
    const required = [...new Set(names.filter((name) => !isLiteQueue(name)))].flatMap(toSend)
    if (required.length > 0) this.#deps.authorizer.require(produceOperations.send, requester, required)
  }

  #enter(requester: RequestContext, bytes: number, isReturn: boolean): Admitted | Error {
    const owner = ownerOf(requester)
    const rejection = this.rejection(requester, bytes, owner)
    if (rejection !== undefined) return rejection
    try {
      this.#deps.admission.enter(owner, isReturn)
    } catch (error) {
      return this.#countFailure(requester, toError(error))
    }
    return { requester, owner, startedMs: this.#deps.stats.started() }
  }

  #start(write: Write, admitted: Admitted | Error, onError: (error: Error) => void, onStored: OnStored): void {
    if (admitted instanceof Error) return onError(admitted)
    const onFailure = (error: Error): void => onError(this.abandon(admitted, error))
    this.#submit(write, { admitted, onFailure, onStored, deadlineMs: undefined, release: undefined })
  }

  /** A topic of the write that has been changed or deleted since its validation. */
  #changedTopic({ sends }: Write): string | undefined {
    const { topics } = this.#deps
    return sends.find(({ topic }) => topic !== undefined && topics.get(topic.topicName) !== topic)?.topic?.topicName
  }

  #submit(write: Write, pending: Pending): void {
    const { sends, command } = write
    const planner = this.#deps.deduplicator.begin(write.id, pending.admitted.owner)
    let claim: Claim | undefined
    try {
      for (const send of sends) {
        claim = planner.add(send)
        if (claim !== undefined) break
      }
    } catch (error) {
      return fail(pending.onFailure, error)
    }
    if (claim === undefined) {
      // The retry of a stored send must succeed whatever the guards say now, or its producer would store it again
      // elsewhere.
      if (planner.records() > 0 && !this.#passesGuards(write, pending)) return
      // Sends that share an entry are acknowledged together. A command alone, like any change, waits for no slave.
      const when = sends.some(({ ackWhen }) => ackWhen === 'applied') ? 'applied' : 'byMode'
      const awaitsSlaves = sends.some(({ skipsSlaves }) => !skipsSlaves)
      this.#complete(planner.finish(), command, when, awaitsSlaves, pending)
    } else if (command === undefined) this.#submitAfter(claim, write, pending)
    else pending.onFailure(busy('an earlier copy of a message is waiting for the log', 'logWait'))
  }

  /** Returns false if the write has failed, or will be submitted again. */
  #passesGuards(write: Write, pending: Pending): boolean {
    const { writeGuards } = this.#deps
    const { sends, command } = write
    const verdict =
      writeGuards.refusalOfNew(sends) ??
      writeGuards.roomFor(sends)?.admit(usageOf(sends, roomOf), command === undefined)
    if (verdict instanceof Error) pending.onFailure(verdict)
    else if (typeof verdict === 'object') this.#submitAfter(verdict, write, pending, true)
    else {
      pending.release = verdict
      const charge = writeGuards.charge(sends) ?? this.#deps.pendingBudgets.admit(sends)
      if (typeof charge === 'function') pending.release = releaseBoth(verdict, releaseWhenApplied(this.#deps, charge))
      if (!(charge instanceof Error)) return true
      verdict?.()
      pending.onFailure(charge)
    }
    return false
  }

  /** The callbacks must not capture the drafts, which would stay in memory until the entry commits. */
  #complete(
    plan: SendPlan,
    command: Command | undefined,
    when: AckWhen,
    awaitsSlaves: boolean,
    pending: Pending,
  ): void {
    const { outcomes, isIdempotent } = plan
    this.#store(
      plan,
      command,
      when,
      pending.release === undefined
        ? pending.onFailure
        : (error) => {
            pending.release?.(error)
            pending.onFailure(error)
          },
      (stored) => {
        pending.release?.(stored[0]?.index)
        const done = (status: SendStatus): void => pending.onStored(outcomes(stored), status, isIdempotent)
        if (awaitsSlaves) return this.confirm(pending.admitted, done, stored[0]?.index)
        this.#leave(pending.admitted)
        done('stored')
      },
      pending.admitted,
    )
  }

  #store(
    { drafts, receipt, usesWindow }: SendPlan,
    command: Command | undefined,
    when: AckWhen,
    onFailure: (error: Error) => void,
    onStored: (stored: readonly Stored[]) => void,
    { requester, owner }: Partial<Admitted> = {},
  ): void {
    const { proposals, leadership, stats } = this.#deps
    const puts = drafts.map((draft) => putCountsOf(draft))
    const onOutcome = (error: Error | undefined, stored: readonly Stored[] | undefined): void => {
      if (stored === undefined) return onFailure(present(error, 'a proposal either stores records or fails'))
      for (const put of puts) stats.put(put, requester)
      onStored(stored)
    }
    const onError = (error: unknown): void => fail(onFailure, error)
    if (command !== undefined) {
      proposals
        .commandWithRecords(command, drafts, receipt, owner)
        .then((stored) => onOutcome(undefined, stored), onError)
    } else if (drafts.length > 0) proposals.records(drafts, onOutcome, when, receipt, owner)
    // All messages are duplicates. The barrier is needed because a deposed leader does not know that its successor has
    // recalled the original or deleted its topic.
    else if (usesWindow) leadership.readBarrier().then(() => onStored([]), onError)
    else onStored([])
  }

  /** Waits for the proposal of an earlier copy, or for the size of a topic. */
  #submitAfter(claim: Claim, write: Write, pending: Pending, isForSize = false): void {
    const { clock, options, replica } = this.#deps
    replica.expedite()
    const nowMs = clock.monotonicMs()
    pending.deadlineMs ??= nowMs + options.proposalTimeoutMs
    const waiters = (claim.waiters ??= new Set())
    const failure = isForSize ? busy : outcomeUnknown
    const timeout = clock.after(Math.max(0, pending.deadlineMs - nowMs), () => {
      waiters.delete(wake)
      pending.onFailure(
        failure(
          `timed out waiting for ${isForSize ? 'the size of its topic' : 'the outcome of an earlier copy of the message'}`,
        ),
      )
    })
    const resubmit = (): void => {
      const changed = this.#changedTopic(write)
      if (changed === undefined) this.#submit(write, pending)
      else pending.onFailure(failure(`topic ${changed} changed during the send`))
    }
    const wake = (): void => {
      timeout.cancel()
      // An earlier copy wakes this write from within the proposal pipeline. That is not reentrant, so the write is
      // submitted at the end of the turn.
      if (isForSize) resubmit()
      else clock.endOfTurn(resubmit)
    }
    waiters.add(wake)
  }

  #leave({ owner, startedMs }: Admitted): void {
    this.#deps.admission.leave(owner)
    this.#deps.stats.finished('send', startedMs)
  }

  #countFailure({ session }: RequestContext, error: Error): Error {
    this.#deps.stats.putFailed()
    const warning = WARNINGS.get(errorCode(error))
    if (warning !== undefined) this.#deps.warnings.warn({ reason: error.message, client: session.remoteHost }, warning)
    return error
  }
}

/**
 * Delayed and half messages count against the topic that they were sent to, and copies against none. A compressed
 * batch counts with its uncompressed size, because the leader and most readers process all of it.
 */
function usageOf(sends: readonly PreparedSend[], bytesOf = plainBytesOf): TopicUsage[] {
  const byTopic = new Map<string | undefined, { topic: string | undefined; messages: number; bytes: number }>()
  for (const send of sends) {
    const topic = send.topic?.topicName
    const usage = byTopic.getOrInsertComputed(topic, () => ({ topic, messages: 0, bytes: 0 }))
    usage.messages += draftMessages(send.draft)
    usage.bytes += bytesOf(send)
  }
  return [...byTopic.values()]
}

const releaseBoth =
  (first: Release | undefined, second: Release): Release =>
  (outcome) => {
    first?.(outcome)
    second(outcome)
  }

const plainBytesOf = ({ draft }: PreparedSend): number => plainDraftLength(draft)

/** The room that a send needs in its topic. */
const roomOf = ({ draft, topic }: PreparedSend): number =>
  isPendingTopic(draft.topic)
    ? deliveredBytes(plainDraftLength(draft), topic?.topicName ?? '')
    : plainDraftLength(draft)
