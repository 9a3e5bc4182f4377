/** The target's side of a move. Each step may arrive late or twice, and from a leader that has been deposed. */

import { DEDUPLICATION_WINDOW } from '../../../domain/topic-flags.ts'
import { decodeRecords } from '../../../message/record.ts'
import { queueMoved } from '../../foundation/common/errors.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import type { Recoveries } from '../../messaging/consume/recoveries.ts'
import type { Command } from '../../foundation/common/ports.ts'
import type { Deduplicator } from '../../messaging/deduplication/deduplicator.ts'
import { busy } from '../../foundation/replication/proposal-outcomes.ts'
import type { TimerSchedule } from '../../messaging/schedule/timer-schedule.ts'
import type { DrainTable } from '../drain/table.ts'
import type { Move, StaticTopicHandlers } from './operations.ts'
import { type Holding, type QueueHomes, queueHomeCommands } from './queue-homes.ts'
import { keyOfQueue, type StaticTopics } from './static-topics.ts'

export interface ReceiverDeps extends Foundation {
  readonly recoveries: Recoveries
  readonly staticTopics: StaticTopics
  readonly queueHomes: QueueHomes
  readonly drainTable: DrainTable
  readonly timers: TimerSchedule
  readonly deduplicator: Deduplicator
}

type Steps = 'recallStaticMessage' | 'openQueueCopy' | 'copyQueueRecords' | 'copyQueueState' | 'activateQueue'

export function receiverHandlers(deps: ReceiverDeps): Pick<StaticTopicHandlers, Steps> {
  const { staticTopics, queueHomes, queueCopier, counters } = deps
  // Unlike `Proposals.command`, this never forwards the command to another leader, whose state the checks here have not
  // seen.
  const propose = (command: Command): Promise<unknown> => deps.proposals.commandWithRecords(command, [])

  return {
    async recallStaticMessage({ owner, ...target }) {
      const windowMs = Number(staticTopics.live(target.topic)?.config.attributes[DEDUPLICATION_WINDOW] ?? 0)
      // The recall is recorded even if the message is not here, because its deduplication key may be here or about to
      // arrive with its queue.
      await deps.timers.recall(target, () => deps.deduplicator.recallReceipt(target, windowMs), owner)
    },

    openQueueCopy: (move) =>
      queueCopier.exclusively(move, async () => {
        const { id, generation, start } = move
        // An `activateQueue` that timed out may still be waiting in the log. Let it apply first, or the restart would
        // empty a live queue.
        await (start === undefined ? deps.leadership.readBarrier() : propose(queueHomeCommands.barrier()))
        if (wasActivated(move)) return { isActive: true }
        const { state = 'gone' } = queueHomes.holding(keyOfQueue(move)) ?? {}
        if (queueHomes.homeOf(move.topic, move.queueId) === undefined || (state !== 'gone' && state !== 'incoming')) {
          throw busy(`this group is not ready for queue ${move.queueId} of topic ${move.topic}`)
        }
        const config = staticTopics.live(move.topic)?.config
        if (move.outlivesLog === true && config !== undefined) deps.retentionPolicy.check(config, undefined)
        if (start !== undefined) {
          queueCopier.requireRoom()
          await propose(queueHomeCommands.restart(move, start, { id, state: 'incoming', generation }))
        }
        return { isActive: false, position: incoming(move) && (await queueCopier.position(move)) }
      }),

    copyQueueRecords: (move) =>
      queueCopier.exclusively(move, async () => {
        if (incoming(move) === undefined) throw queueMoved(move)
        await queueCopier.append(move, decodeRecords(move.body), move)
        return counters.peek(move.topic, move.queueId)
      }),

    copyQueueState: (request) =>
      queueCopier.exclusively(request, async () => {
        const { attempt, page, rows } = request
        await propose(queueHomeCommands.stage(request, attempt, page, rows))
        requireDelivered(request, page + 1)
        await deps.recoveries.raise(request.topic, request.base)
      }),

    activateQueue: (request) =>
      queueCopier.exclusively(request, async () => {
        if (wasActivated(request)) return
        // A restart or a page that timed out may still be waiting in the log. Let it apply first, so that the checks
        // see the final row.
        await propose(queueHomeCommands.barrier())
        if (wasActivated(request)) return
        requireDelivered(request, request.pages)
        await propose(queueHomeCommands.set(request, { id: request.id, state: 'held', generation: request.generation }))
        requireOpen()
      }),
  }

  /**
   * Refuses a queue while this group is closed for its removal, because the group has already reported that it is
   * empty. If the move were confirmed, the source would drop its messages, and the removal would lose the only copy.
   * Unconfirmed, the source serves the queue again after the removal.
   */
  function requireOpen(): void {
    if (deps.drainTable.isClosed) throw busy('this group is being removed, and takes no queue')
  }

  /**
   * Whether the queue has already been activated for this move or a later one. Throws unless this group has the topic
   * with the same id.
   */
  function wasActivated(move: Move): boolean {
    const { topic, id, generation } = move
    requireOpen()
    if (queueHomes.adoption(topic)?.id !== id) throw busy(`this group does not have the static topic ${topic} yet`)
    const holding = queueHomes.holding(keyOfQueue(move))
    if (holding?.state === 'incoming' && holding.generation === generation) return false
    return Math.max(holding?.generation ?? 0, staticTopics.queue(keyOfQueue(move), id)?.generation ?? 0) >= generation
  }

  function incoming(move: Move): Holding | undefined {
    const holding = queueHomes.holding(keyOfQueue(move))
    const isOfMove = holding?.id === move.id && holding.generation === move.generation
    return isOfMove && holding.state === 'incoming' ? holding : undefined
  }

  function requireDelivered(move: Move & { readonly attempt: string; readonly end: number }, pages: number): void {
    const { topic, queueId, attempt, end } = move
    const holding = incoming(move)
    if (holding?.attempt !== attempt || (holding.pages ?? 0) < pages || counters.peek(topic, queueId) !== end) {
      throw busy(`the copy of queue ${queueId} of topic ${topic} is incomplete`)
    }
  }
}
