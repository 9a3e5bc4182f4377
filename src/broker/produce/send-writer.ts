/** The second half of the send path: stores validated sends. */
import { present } from '../../lib/assert.ts'
import type { Clock } from '../../lib/clock.ts'
import { errorCode, toError } from '../../lib/errors.ts'
import type { RateLimitedLogger } from '../../lib/rate-limited-logger.ts'
import { draftMessages } from '../../message/batch-draft.ts'
import { FRAME_RECORDS_MAX } from '../../message/entry-frame.ts'
import type { SendId } from '../../message/send-id.ts'
import { fail } from '../api/broker-api.ts'
import type { SendStatus } from '../api/shapes.ts'
import { brokerError } from '../common/errors.ts'
import type { AckWhen, Proposals, Stored } from '../common/ports.ts'
import {
  type CandidateSend,
  Claim,
  type Deduplicator,
  type SendOutcome,
  type SendPlan,
} from '../deduplication/deduplicator.ts'
import type { TopicConfig, Topics } from '../metadata/topics.ts'
import type { Admission } from '../replication/admission.ts'
import { outcomeUnknown } from '../replication/proposal-outcomes.ts'
import type { SlaveAckResult, SlaveAcks } from '../replication/slave-acks.ts'
import { type BrokerStats, putCountsOf } from '../stats/broker-stats.ts'

/** A validated send, ready to be stored. */
export interface PreparedSend extends CandidateSend {
  /** The configuration that it was validated against. */
  readonly topic: TopicConfig
  readonly uniqueKey: string | undefined
  readonly ackWhen: AckWhen
}

export interface SendWriterDeps {
  readonly proposals: Pick<Proposals, 'records' | 'admissionError'>
  readonly admission: Admission
  readonly deduplicator: Pick<Deduplicator, 'plan'>
  readonly topics: Pick<Topics, 'get'>
  /** Present on a SYNC_MASTER. */
  readonly slaveAcks: Pick<SlaveAcks, 'confirm'> | undefined
  readonly stats: Pick<BrokerStats, 'put' | 'putFailed' | 'started' | 'finished'>
  readonly warnings: Pick<RateLimitedLogger, 'warn'>
  readonly clock: Clock
  /** After `proposalTimeoutMs`, sends that are still pending fail with `BROKER_OUTCOME_UNKNOWN`. */
  readonly options: { readonly proposalTimeoutMs: number }
}

/** `isIdempotent`: a retry with the same send id will be recognized. */
type OnStored = (outcomes: readonly SendOutcome[], status: SendStatus, isIdempotent: boolean) => void

/** An admitted request. */
interface Write {
  readonly id: SendId | undefined
  readonly startedMs: number
  readonly onFailure: (error: Error) => void
  readonly onStored: OnStored
  /** Set when it first waits for an earlier copy. */
  deadlineMs: number | undefined
}

const STATUS_BY_SLAVE_OUTCOME: Readonly<Record<SlaveAckResult, SendStatus>> = {
  replicated: 'stored',
  unavailable: 'slaveUnavailable',
  timeout: 'slaveTimeout',
}

/** Failures caused by the state of the broker rather than by the request, which operators need to know about. */
const WARNINGS: ReadonlyMap<string | undefined, string> = new Map([
  ['BROKER_BUSY', 'rejecting sends: the broker is busy'],
  ['BROKER_DISK_FULL', 'rejecting sends: disk full'],
  ['BROKER_OUTCOME_UNKNOWN', 'sends timed out with an unknown outcome'],
])

/** Admits prepared sends, proposes those that are not duplicates and, on a SYNC_MASTER, waits for a slave. */
export class SendWriter {
  readonly #deps: SendWriterDeps

  constructor(deps: SendWriterDeps) {
    this.#deps = deps
  }

  /** The error that a send of this size would fail with now, counted as a failure. Lets overload skip the parsing. */
  rejection(bodyBytes: number): Error | undefined {
    const error = this.#deps.proposals.admissionError(bodyBytes)
    return error && this.#countFailure(error)
  }

  /** Stores the new messages of the sends in one log entry. Calls exactly one of the callbacks, possibly before it returns. */
  write(
    sends: readonly PreparedSend[],
    id: SendId | undefined,
    onError: (error: Error) => void,
    onStored: OnStored,
  ): void {
    const { admission, stats } = this.#deps
    const messages = sends.reduce((sum, { draft }) => sum + draftMessages(draft), 0)
    if (messages > FRAME_RECORDS_MAX) {
      return onError(
        brokerError(
          'BROKER_MESSAGE_ILLEGAL',
          `the request has ${messages} messages; the maximum is ${FRAME_RECORDS_MAX}`,
        ),
      )
    }
    try {
      admission.enter()
    } catch (error) {
      return onError(this.#countFailure(toError(error)))
    }
    const startedMs = stats.started()
    const onFailure = (error: Error): void => {
      admission.leave()
      stats.finished('send', startedMs)
      onError(this.#countFailure(error))
    }
    this.#submit(sends, { id, startedMs, onFailure, onStored, deadlineMs: undefined })
  }

  #submit(sends: readonly PreparedSend[], write: Write): void {
    const { admission, proposals, deduplicator, slaveAcks, stats } = this.#deps
    let plan: SendPlan | Claim
    try {
      plan = deduplicator.plan(sends, write.id)
    } catch (error) {
      return fail(write.onFailure, error)
    }
    if (plan instanceof Claim) return this.#submitAfter(plan, sends, write)
    // The callbacks must not capture the drafts, which would stay in memory until the entry commits.
    const { drafts, receipt, outcomes, isIdempotent, appliedIndex } = plan
    const puts = drafts.map((draft) => putCountsOf(draft))
    const when = strictest(sends)
    const onOutcome = (error: Error | undefined, stored: readonly Stored[] | undefined): void => {
      if (stored === undefined) return write.onFailure(present(error, 'a proposal either stores records or fails'))
      const complete = (status: SendStatus): void => {
        admission.leave()
        stats.finished('send', write.startedMs)
        for (const put of puts) stats.put(put)
        write.onStored(outcomes(stored), status, isIdempotent)
      }
      if (when === 'written' || slaveAcks === undefined) complete('stored')
      else slaveAcks.confirm(stored[0]?.index ?? appliedIndex, (outcome) => complete(STATUS_BY_SLAVE_OUTCOME[outcome]))
    }
    if (drafts.length === 0) onOutcome(undefined, [])
    else proposals.records(drafts, onOutcome, when, receipt)
  }

  /** Waits for the proposal of an earlier copy. */
  #submitAfter(claim: Claim, sends: readonly PreparedSend[], write: Write): void {
    const { clock, options, topics } = this.#deps
    const nowMs = clock.monotonicMs()
    write.deadlineMs ??= nowMs + options.proposalTimeoutMs
    const waiters = (claim.waiters ??= new Set())
    const timeout = clock.after(Math.max(0, write.deadlineMs - nowMs), () => {
      waiters.delete(wake)
      write.onFailure(outcomeUnknown('timed out waiting for the outcome of an earlier copy of the message'))
    })
    const wake = (): void => {
      timeout.cancel()
      // The claim is released from within the proposal pipeline, which is not reentrant.
      clock.endOfTurn(() => {
        const changed = sends.find(({ topic }) => topics.get(topic.topicName) !== topic)
        if (changed === undefined) this.#submit(sends, write)
        else write.onFailure(outcomeUnknown(`topic ${changed.topic.topicName} changed during the send`))
      })
    }
    waiters.add(wake)
  }

  #countFailure(error: Error): Error {
    this.#deps.stats.putFailed()
    const warning = WARNINGS.get(errorCode(error))
    if (warning !== undefined) this.#deps.warnings.warn({ reason: error.message }, warning)
    return error
  }
}

/** Sends that share an entry are acknowledged together. */
function strictest(sends: readonly PreparedSend[]): AckWhen {
  if (sends.some(({ ackWhen }) => ackWhen === 'applied')) return 'applied'
  return sends.every(({ ackWhen }) => ackWhen === 'written') ? 'written' : 'byMode'
}
