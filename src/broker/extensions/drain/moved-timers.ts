/**
 * Keeps recall handles working after a drain has moved their messages. A handle names the group that accepted the
 * message.
 */
import { sleep } from '../../../lib/clock.ts'
import { errorMessage } from '../../../lib/errors.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { RecallTarget } from '../../messaging/schedule/timer-schedule.ts'
import type { TimerLocator } from '../../foundation/metadata/queue-locations.ts'
import { drainOperations } from './operations.ts'
import type { DrainBase } from './table.ts'

/** A recall usually asks the groups in two rounds, and both must fit within the 3 s timeout of a stock client. */
const ASK_TIMEOUT_MS = 1_000
const POLL_MS = 20

export class MovedTimers implements TimerLocator {
  readonly #deps: DrainBase

  constructor(deps: DrainBase) {
    this.#deps = deps
  }

  /**
   * Whether this group accepts the recall handles that `brokerName` issued. Once that group has been removed, clients
   * send its handles to any other group.
   */
  standsIn(brokerName: string): boolean {
    return this.#deps.brokerGroups.get(brokerName)?.state === 'removed'
  }

  /** Whether a message that `brokerName` accepted may be in another group than this one. */
  mayBeElsewhere(brokerName: string, { dueMs }: RecallTarget): boolean {
    return brokerName !== this.#deps.identity.brokerName || dueMs <= this.#deps.drainTable.movedUntilMs
  }

  /**
   * Recalls the message from whichever group has it. A message that is moving between groups is in neither, so all
   * groups are asked in several rounds. In each round the message is either found or completes one move. Only draining
   * groups move it, so one round more than there are draining groups is enough. Rejects with `BROKER_OUTCOME_UNKNOWN`
   * if some group did not respond and no copy was found, either now or by the caller (`wasFound`).
   */
  async recall(target: RecallTarget, wasFound: boolean): Promise<boolean> {
    const { brokerGroups, otherGroups } = this.#deps
    const groups = brokerGroups.namesIn('active', 'draining')
    let failure: string | undefined
    for (let rounds = Math.max(1, brokerGroups.namesIn('draining').length) + 1; rounds > 0; rounds--) {
      const recallIn = (name: string): Promise<boolean> =>
        otherGroups.call(name, drainOperations.recallMoved, target, ASK_TIMEOUT_MS).catch((error: unknown) => {
          failure = `${name}: ${errorMessage(error)}`
          return false
        })
      if ((await Promise.all(groups.map(recallIn))).includes(true)) return true
    }
    if (failure === undefined || wasFound) return wasFound
    throw brokerError('BROKER_OUTCOME_UNKNOWN', `a drain may have moved the message to another group; ${failure}`)
  }

  async recallHere(target: RecallTarget): Promise<boolean> {
    const { timers, outbox, drainTable, clock } = this.#deps
    const isRecalled = await timers.recall(target)
    if (isRecalled || target.dueMs > drainTable.movedUntilMs) return isRecalled
    const isShipped = outbox.watchShipping()
    for (let waitedMs = 0; !isShipped(); waitedMs += POLL_MS) {
      if (waitedMs >= ASK_TIMEOUT_MS) {
        throw brokerError('BROKER_BUSY', 'moved messages have not arrived yet; repeat the recall')
      }
      await sleep(clock, POLL_MS)
    }
    return false
  }
}
