/**
 * Lets every group serve every static queue. A request for a queue that lives elsewhere is passed on to its home, and
 * one for a queue that is moving waits. RocketMQ rejects it instead, which stops a stock client until its next route
 * refresh, 30 s later.
 */

import { oncePerTurn } from '../../../lib/clock.ts'
import { errorCode, toError } from '../../../lib/errors.ts'
import { WorkShares } from '../../../lib/fair-shares.ts'
import { isObject } from '../../../lib/guards.ts'
import { RESPONSE_DEADLINE_MS } from '../../../domain/wait-limits.ts'
import { SenderTerms } from '../../foundation/cluster/sender-terms.ts'
import type { Lifecycle } from '../../foundation/api/feature.ts'
import { Retrier } from '../../foundation/forwarding/retrier.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'
import { busy, notLeader } from '../../foundation/replication/proposal-outcomes.ts'
import { HERE, MOVING, QUEUE_HOMES_TABLE, type StaticTopicBase } from './queue-homes.ts'
import { keyOfQueue, STATIC_TOPICS_TABLE } from './static-topics.ts'
import type { Queue } from '../../foundation/replication/queue-copier.ts'
import { queueMoved } from '../../foundation/common/errors.ts'
import type { Command } from '../../foundation/common/ports.ts'
import {
  type Callback,
  type CallOutcome,
  DEFERRED,
  dispositionOf,
  type Handler,
  invoke,
  needsLeader,
  type Operation,
} from '../../foundation/api/operation.ts'

export interface RouteOptions<Request, Result> {
  /**
   * Whether a result is valid even if the queue was closed while the request ran. Otherwise the request is repeated at
   * the next home.
   */
  readonly isFinal?: (result: Result) => boolean
  /** Adapts the request before it is passed on to another group. */
  readonly forOthers?: (request: Request) => Request
}

const HELD_MAX = { count: 65_536, bytes: 128 * 1024 * 1024 }
/**
 * Bounds the requests that are being passed on, because all clients and this group's own calls share one connection to
 * each group.
 */
const PASSED_ON_MAX = { count: 16_384, bytes: 64 * 1024 * 1024 }
/** `Retrier` holds a call that fails with this code. */
const WAIT = notLeader('the queue is moving')

export class QueueRouter implements Lifecycle {
  readonly #deps: StaticTopicBase
  readonly #retrier: Retrier
  readonly #retry: () => void
  readonly #passedOn = new WorkShares(PASSED_ON_MAX)
  readonly #senders: SenderTerms

  constructor(deps: StaticTopicBase) {
    this.#deps = deps
    this.#senders = new SenderTerms(deps.clock)
    this.#retrier = new Retrier({ ...deps, holdMs: RESPONSE_DEADLINE_MS, limits: HELD_MAX })
    this.#retry = oncePerTurn(deps.clock, () => this.#retrier.retry())
    deps.cluster.watch(STATIC_TOPICS_TABLE, this.#retry)
  }

  /** Whether a request that arrives now might overtake one that waits. */
  get isHolding(): boolean {
    return this.#retrier.heldCount > 0
  }

  applied({ table }: Command): void {
    if (table === QUEUE_HOMES_TABLE && this.isHolding) this.#retry()
  }

  close(): void {
    this.#retrier.close()
  }

  /** Runs a request that concerns one static queue: with `next` if the queue is here, and otherwise at its home. */
  route<Request, Result>(
    [operation, next]: readonly [Operation<Request, Result>, Handler<Request, Result>],
    queue: Queue,
    [request, context, callback]: Parameters<Handler<Request, Result>>,
    { isFinal, forOthers }: RouteOptions<Request, Result> = {},
  ): typeof DEFERRED {
    const { queueHomes, otherGroups, leadership, identity } = this.#deps
    const { topic, queueId } = queue
    const { runsOn, isOrdered, storesMessages } = operation
    const generation = (): number => queueHomes.holding(keyOfQueue(queue))?.generation ?? 0
    // A waiting request can outlast this node's leadership. It must not run then, because its command would be
    // forwarded to the next leader, which may already have moved the queue.
    const isDeposed = (): boolean => dispositionOf(operation, leadership) === 'forward'
    // The retrier must wait only for moves. Errors of the operation are therefore wrapped as results, which it does not
    // retry.
    const done: Callback<CallOutcome<Result>> = (...[error, outcome]) => {
      if (outcome !== undefined) callback(...outcome)
      else callback(error === WAIT || errorCode(error) === 'BROKER_NOT_LEADER' ? queueMoved(queue) : toError(error))
    }
    this.#retrier.run({ runsOn, isOrdered, storesMessages }, context, request, done, (attempt, current, settle) => {
      const place = queueHomes.placeOf(topic, queueId)
      const before = generation()
      if (isDeposed()) return settle(undefined, [notLeader('leadership changed while the queue was moving')])
      if (this.#senders.isSuperseded(context.principal)) {
        return settle(undefined, [busy('the node that passed the request on is no longer the leader of its group')])
      }
      if (place === MOVING) return settle(WAIT)
      if (place === HERE) {
        return invoke(next, current, attempt, (...outcome) => {
          // If the queue was sealed while the request ran, its effect may be missing from the state that was copied to
          // the next home.
          const hasLeft =
            queueHomes.closesQueue(topic, queueId) ||
            generation() !== before ||
            (outcome[0] === undefined && isDeposed())
          const stands = outcome[0] === undefined ? isFinal?.(outcome[1]) === true : storesMessages === true
          if (errorCode(outcome[0]) === 'BROKER_QUEUE_MOVED' || (hasLeft && !stands)) settle(WAIT)
          else settle(undefined, outcome)
        })
      }
      if (context.principal.isPassedOn === true) return settle(undefined, [queueMoved(queue)])
      const bytes = isObject(current) && Buffer.isBuffer(current['body']) ? current['body'].length : 0
      const release = this.#passedOn.take(ownerOf(context), bytes)
      if (release === undefined) {
        return settle(undefined, [busy(`too many requests are being passed on to ${place}`, 'forwarding')])
      }
      const sender = needsLeader(runsOn) ? { brokerName: identity.brokerName, term: leadership.term } : undefined
      const onOutcome: Callback<Result> = (...outcome) => {
        release()
        const code = errorCode(outcome[0])
        if (code === 'BROKER_QUEUE_MOVED') return settle(WAIT)
        // `BROKER_NOT_LEADER` is replaced, because the caller would conclude that this node, rather than the home, has
        // lost its leadership.
        if (code !== 'BROKER_NOT_LEADER') return settle(undefined, outcome)
        settle(undefined, [
          busy(`${place}, the home of queue ${queueId} of topic ${topic}, has no reachable leader`, 'remote'),
        ])
      }
      const passOn = (isObsolete?: () => boolean): void => {
        const passedOn = { ...attempt, principal: { ...attempt.principal, sender }, isObsolete }
        otherGroups.onBehalf(place).call(operation, passedOn, forOthers?.(current) ?? current, onOutcome)
      }
      // A send needs no check of this node's leadership, because the home recognizes a late copy by its send id.
      if (sender === undefined || storesMessages === true) return passOn()
      // The home forgets the terms of its senders (`SenderTerms`) when it changes its own leader, and could then accept
      // a request from a deposed one. So this node first confirms that it still leads.
      leadership.readBarrier().then(
        () => passOn(() => leadership.term !== sender.term),
        (error: unknown) => {
          release()
          settle(undefined, [toError(error)])
        },
      )
    })
    return DEFERRED
  }
}
