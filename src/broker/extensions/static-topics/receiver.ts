/** The target's side of a move. Each step may arrive late or twice, and from a leader that has been deposed. */

import { DEDUPLICATION_WINDOW } from '../../../domain/topic-flags.ts'
import { decodeRecords } from '../../../message/record.ts'
import { queueMoved } from '../../foundation/common/errors.ts'
import type { Proposals } from '../../foundation/common/ports.ts'
import { busy } from '../../foundation/replication/proposal-outcomes.ts'
import type { DrainTable } from '../drain/table.ts'
import type { Move, StaticTopicHandlers } from './operations.ts'
import { type Holding, queueHomeCommands, type StaticTopicBase } from './queue-homes.ts'
import { keyOfQueue } from './static-topics.ts'

export interface ReceiverDeps extends StaticTopicBase {
  readonly drainTable: DrainTable
}

type Steps = 'recallStaticMessage' | 'openQueueCopy' | 'copyQueueRecords' | 'copyQueueState' | 'activateQueue'

export function receiverHandlers(deps: ReceiverDeps): Pick<StaticTopicHandlers, Steps> {
  const { staticTopics, queueHomes, queueCopier, counters } = deps
  /** The checks of a step hold only in the term in which they were made, so its commands are bound to that term. */
  const step = <Result>(move: Move, run: (proposals: Proposals) => Promise<Result>): Promise<Result> =>
    queueCopier.exclusively(move, () => run(deps.terms.require().proposals))

  return {
    async recallStaticMessage({ owner, ...target }) {
      const windowMs = Number(staticTopics.live(target.topic)?.config.attributes[DEDUPLICATION_WINDOW] ?? 0)
      // The recall is recorded even if the message is not here, because its deduplication key may be here or about to
      // arrive with its queue.
      await deps.timers.recall(target, () => deps.deduplicator.recallReceipt(target, windowMs), owner)
    },

    openQueueCopy: (move) =>
      step(move, async (proposals) => {
        const { id, generation, start } = move
        // An `activateQueue` that timed out may still be waiting in the log. Let it apply first, or the restart would
        // empty a live queue.
        await (start === undefined ? deps.leadership.readBarrier() : proposals.command(queueHomeCommands.barrier()))
        if (wasActivated(deps, move)) return { isActive: true }
        const { state = 'gone' } = queueHomes.holding(keyOfQueue(move)) ?? {}
        if (queueHomes.homeOf(move.topic, move.queueId) === undefined || (state !== 'gone' && state !== 'incoming')) {
          throw busy(`this group is not ready for queue ${move.queueId} of topic ${move.topic}`)
        }
        const config = staticTopics.live(move.topic)?.config
        if (move.outlivesLog === true && config !== undefined) deps.retentionPolicy.check(config, undefined)
        if (start !== undefined) {
          queueCopier.requireRoom()
          await proposals.command(queueHomeCommands.restart(move, start, { id, state: 'incoming', generation }))
        }
        return { isActive: false, position: incoming(deps, move) && (await queueCopier.position(move)) }
      }),

    copyQueueRecords: (move) =>
      queueCopier.exclusively(move, async () => {
        if (incoming(deps, move) === undefined) throw queueMoved(move)
        await queueCopier.append(move, decodeRecords(move.body), move)
        return counters.peek(move.topic, move.queueId)
      }),

    copyQueueState: (request) =>
      step(request, async (proposals) => {
        const { attempt, page, rows } = request
        await proposals.command(queueHomeCommands.stage({ ...request, attempt, page, rows }))
        requireDelivered(deps, request, page + 1)
        await deps.recoveries.raise(request.topic, request.base)
      }),

    activateQueue: (request) =>
      step(request, async (proposals) => {
        if (wasActivated(deps, request)) return
        // A restart or a page that timed out may still be waiting in the log. Let it apply first, so that the checks
        // see the final row.
        await proposals.command(queueHomeCommands.barrier())
        if (wasActivated(deps, request)) return
        requireDelivered(deps, request, request.pages)
        await proposals.command(
          queueHomeCommands.set(request, { id: request.id, state: 'held', generation: request.generation }),
        )
        requireOpen(deps)
      }),
  }
}

/**
 * Refuses a queue while this group is closed for its removal, because the group has already reported that it is
 * empty. If the move were confirmed, the source would drop its messages, and the removal would lose the only copy.
 * Unconfirmed, the source serves the queue again after the removal.
 */
function requireOpen(deps: ReceiverDeps): void {
  if (deps.drainTable.isClosed) throw busy('this group is being removed, and takes no queue')
}

/**
 * Whether the queue has already been activated for this move or a later one. Throws unless this group has the topic
 * with the same id.
 */
function wasActivated(deps: ReceiverDeps, move: Move): boolean {
  const { queueHomes, staticTopics } = deps
  const { topic, id, generation } = move
  requireOpen(deps)
  if (queueHomes.adoption(topic)?.id !== id) throw busy(`this group does not have the static topic ${topic} yet`)
  const holding = queueHomes.holding(keyOfQueue(move))
  if (holding?.state === 'incoming' && holding.generation === generation) return false
  return Math.max(holding?.generation ?? 0, staticTopics.queue(keyOfQueue(move), id)?.generation ?? 0) >= generation
}

function incoming({ queueHomes }: ReceiverDeps, move: Move): Holding | undefined {
  const holding = queueHomes.holding(keyOfQueue(move))
  const isOfMove = holding?.id === move.id && holding.generation === move.generation
  return isOfMove && holding.state === 'incoming' ? holding : undefined
}

function requireDelivered(
  deps: ReceiverDeps,
  move: Move & { readonly attempt: string; readonly end: number },
  pages: number,
): void {
  const { topic, queueId, attempt, end } = move
  const holding = incoming(deps, move)
  if (holding?.attempt !== attempt || (holding.pages ?? 0) < pages || deps.counters.peek(topic, queueId) !== end) {
    throw busy(`the copy of queue ${queueId} of topic ${topic} is incomplete`)
  }
}
