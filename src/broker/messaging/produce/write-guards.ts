/**
 * Lets a feature refuse the messages of clients, whatever their protocol. The write path calls the methods in the order
 * in which they are declared here, so that no guard has charged anything when a later method refuses. All of them are
 * synchronous, and the entry is proposed in the same turn as the last.
 */
import { OUTBOX_TOPIC_PREFIX } from '../../../message/topic-name.ts'
import { promised } from '../../foundation/api/broker-api.ts'
import { type Interceptor, intercept, invoke, type Operation } from '../../foundation/api/operation.ts'
import { errorCode } from '../../../lib/errors.ts'
import type { Scope } from '../../foundation/common/scopes.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import type { TopicUsage } from '../../foundation/quotas/write-throttle.ts'
import type { Claim } from '../deduplication/deduplicator.ts'
import type { PreparedSend } from './prepared-send.ts'

/**
 * Releases the room that was reserved for a write. `outcome` is the index of the write's entry, or its error. Undefined
 * means that the write stored nothing.
 */
export type Release = (outcome?: number | Error) => void

/** Calls `end` once the store has the write, or never will. */
export const releaseWhenApplied =
  (deps: Foundation, end: () => void): Release =>
  (outcome) => {
    // An entry that has timed out may still commit.
    const index = errorCode(outcome) === 'BROKER_OUTCOME_UNKNOWN' ? deps.replica.status().lastIndex : outcome
    if (typeof index === 'number') void deps.machine.whenApplied(index).then(end)
    else end()
  }

export interface WriteGuard {
  /** The guard is called only for writes that have a message of one of these topics. */
  readonly scope: Scope
  /** During validation: the error for a message that would create its topic. */
  creationRefusal?(topic: string): Error | undefined
  /** During validation: the error for any message, even the retry of one that is already stored. */
  refusal?(topic: string): Error | undefined
  /**
   * Called by `WritePath.admit`, through which the writes that share an entry pass instead of `write`. Returns a
   * retriable error.
   */
  admissionRefusal?(topic: string): Error | undefined
  /**
   * After deduplication, so that the retry of a stored send succeeds. `topic` is undefined for a message that the group
   * already had.
   */
  refusalOfNew?(topic: string | undefined): Error | undefined
  /**
   * Like `refusalOfNew`, for a topic that can close. Validation is not enough for that, because a write may wait after
   * it, and the record of a delayed, transactional or returned message is stored in another topic.
   */
  refusalOfWrite?(send: PreparedSend): Error | undefined
  /** After deduplication: charges a budget, or returns its error. The charge lapses by itself if the write fails. */
  charge?(sends: readonly PreparedSend[]): Error | undefined
}

/** Holds room for a write, between `refusalOfNew` and `charge`. */
export interface RoomGuard {
  readonly scope: Scope
  /**
   * Returns `BROKER_TOPIC_FULL` if there is no room. With `mayWait`, it may instead return a claim: the write must then
   * be repeated as soon as the claim wakes it.
   */
  admit(usage: readonly TopicUsage[], mayWait: boolean): Release | Claim | Error | undefined
  /** Resolves once `admit` would not have to wait for these topics. Undefined if that is now. */
  whenMeasured(topics: Iterable<string>): Promise<unknown> | undefined
}

const topicOf = ({ topic, draft }: PreparedSend): string => topic?.topicName ?? draft.topic

export class WriteGuards {
  room: RoomGuard | undefined
  /** Like `WriteGuard.charge`, and before it, for a write of any topic that lists a message in a logical queue. */
  chargeListings: WriteGuard['charge']
  readonly #guards: WriteGuard[] = []
  /** The guards that have the methods which every send calls. Guards differ in shape, so asking each one is slow. */
  readonly #refusing: WriteGuard[] = []
  readonly #refusingNew: WriteGuard[] = []
  readonly #charging: WriteGuard[] = []

  add(guard: WriteGuard): void {
    this.#guards.push(guard)
    if (guard.refusal !== undefined) this.#refusing.push(guard)
    if (guard.refusalOfNew !== undefined || guard.refusalOfWrite !== undefined) this.#refusingNew.push(guard)
    if (guard.charge !== undefined) this.#charging.push(guard)
  }

  /** The first error that a guard returns for a topic. */
  refusal(question: 'creationRefusal' | 'refusal' | 'admissionRefusal', topic: string): Error | undefined {
    for (const guard of question === 'refusal' ? this.#refusing : this.#guards) {
      const refusal = guard[question] !== undefined && guard.scope(topic) ? guard[question](topic) : undefined
      if (refusal !== undefined) return refusal
    }
    return undefined
  }

  refusalOfNew(sends: readonly PreparedSend[]): Error | undefined {
    for (const guard of this.#refusingNew) {
      for (const send of sends) {
        if (!guard.scope(topicOf(send))) continue
        const isHandedOver = send.draft.topic.startsWith(OUTBOX_TOPIC_PREFIX)
        const refusal =
          guard.refusalOfNew?.(isHandedOver ? undefined : send.topic?.topicName) ?? guard.refusalOfWrite?.(send)
        if (refusal !== undefined) return refusal
      }
    }
    return undefined
  }

  /** The room guard, if it concerns one of the sends. */
  roomFor(sends: readonly PreparedSend[]): RoomGuard | undefined {
    return this.room !== undefined && concerns(this.room.scope, sends) ? this.room : undefined
  }

  charge(sends: readonly PreparedSend[]): Error | undefined {
    let excess = sends.some(isListed) ? this.chargeListings?.(sends) : undefined
    for (const guard of this.#charging) if (concerns(guard.scope, sends)) excess ??= guard.charge?.(sends)
    return excess
  }

  /**
   * Whether a guard may refuse the send after deduplication. Such a send needs a write of its own, because the refusal
   * would also fail other sends of the write that are already stored.
   */
  mayRefuseNew(send: PreparedSend): boolean {
    const topic = topicOf(send)
    for (const guard of this.#guards) if (guard.refusalOfNew !== undefined && guard.scope(topic)) return true
    return this.room?.scope(topic) === true
  }

  /**
   * Delays an operation until the sizes of its topics are known. This is for operations that propose a command in the
   * turn in which their messages are admitted, and therefore cannot wait inside the write path.
   */
  afterMeasuring<Request, Result>(
    operation: Operation<Request, Result>,
    topicsOf: (request: Request) => readonly string[],
  ): Interceptor {
    return intercept(operation, (next) => (request, context, done) => {
      const topics = topicsOf(request).filter((topic) => this.room?.scope(topic))
      const measured = topics.length > 0 ? this.room?.whenMeasured(topics) : undefined
      if (measured === undefined) return next(request, context, done)
      return measured.then(() => promised<Result>((settle) => invoke(next, request, context, settle)))
    })
  }
}

const isListed = ({ names }: PreparedSend): boolean => names !== undefined

function concerns(scope: Scope, sends: readonly PreparedSend[]): boolean {
  for (const send of sends) if (scope(topicOf(send))) return true
  return false
}
