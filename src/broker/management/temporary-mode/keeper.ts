/**
 * Keeps a temporary durability mode while its client renews it, and then returns the group to its own mode
 * (docs/concepts/durability.md#temporary-modes).
 *
 * The log records the mode to return to, but the permission to stay is only in the memory of the leader that granted
 * it, on its monotonic clock. Any later leader therefore ends the mode at once, and no election, restart, restored
 * backup or wrong clock can prolong it.
 */
import type { Lifecycle } from '../../foundation/api/feature.ts'
import type { RequestOf, ResultOf } from '../../foundation/api/operation.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { Command } from '../../foundation/common/ports.ts'
import { isModeCommand, modeCommands } from '../../foundation/metadata/group-mode.ts'
import { busy } from '../../foundation/replication/proposal-outcomes.ts'
import type { PeriodicTask } from '../../foundation/tasks/tasks.ts'
import type { Messaging } from '../../messaging/messaging.ts'
import type { Term } from '../../foundation/tasks/term.ts'
import type { temporaryModeOperations } from './operations.ts'

type Operations = typeof temporaryModeOperations
type Outcome = ResultOf<Operations['renewTemporaryMode']>

interface Grant {
  readonly id: string
  readonly topic: string | null
  readonly term: Term
  readonly timeoutMs: number
  renewedMs: number
  /** The command that begins the mode has been proposed, and is not applied yet. */
  isBeginning: boolean
  endedBecause: string | undefined
}

const CHECK_PERIOD_MS = 100
const TOPICS_SHOWN = 3
const ELECTION = 'the group has elected a leader'
const CLIENT = 'its client has ended it'
const RETURNING = 'the group is returning from a temporary durability mode'

/**
 * If the client itself ended the mode, no reason is reported, so that a repeated or delayed request gets the same
 * result as the first.
 */
const outcomeOf = (endedBecause: string | undefined): Outcome => ({
  endedBecause: endedBecause === CLIENT ? undefined : endedBecause,
  isByElection: endedBecause === ELECTION,
})

export class ModeKeeper implements Lifecycle {
  readonly #deps: Messaging
  readonly #task: PeriodicTask
  #grant: Grant | undefined

  constructor(deps: Messaging) {
    this.#deps = deps
    const spec = { name: 'temporary-mode', periodMs: CHECK_PERIOD_MS, isLeaderOnly: true, startsStopped: true }
    this.#task = deps.tasks.every(spec, () => this.#returnIfEnded())
    // Another producer has not agreed to the mode, so it is asked to retry until the group has returned.
    const refusal = (topic: string | undefined): Error => {
      this.#end(`another producer has sent to ${topic === undefined ? 'the group' : `the topic ${topic}`}`)
      return busy(RETURNING)
    }
    deps.writeGuards.add({
      scope: (topic) => {
        const own = (this.#grant?.isBeginning === true ? this.#grant : deps.mode.temporary)?.topic ?? topic
        return own !== topic
      },
      admissionRefusal: refusal,
      refusalOfNew: refusal,
    })
  }

  /**
   * @throws `BROKER_REJECTED` if the group is in use, and `BROKER_BUSY` while it returns from an earlier temporary
   * mode.
   */
  check({ topic: own, isForced }: RequestOf<Operations['checkTemporaryMode']>): void {
    const { mode, stats } = this.#deps
    const { temporary } = mode
    if (this.#grant?.isBeginning === true || (temporary !== undefined && this.#endOf(temporary.id) === undefined)) {
      throw brokerError('BROKER_REJECTED', 'another comparison holds the group in a temporary mode; wait until it ends')
    }
    if (temporary !== undefined) throw busy(RETURNING)
    if (isForced) return
    const others = stats
      .sums('TOPIC_PUT_NUMS')
      .flatMap(([topic]) => (topic !== own && stats.tps('TOPIC_PUT_NUMS', topic) > 0 ? topic : []))
    if (others.length === 0) return
    const more = others.length > TOPICS_SHOWN ? ` and ${others.length - TOPICS_SHOWN} more` : ''
    throw brokerError(
      'BROKER_REJECTED',
      `the group has other producers: in the last minute, it stored messages in ${others.slice(0, TOPICS_SHOWN).join(', ')}${more}; ` +
        'stop them and wait a minute, or put their messages at risk with --force',
    )
  }

  async begin(request: RequestOf<Operations['beginTemporaryMode']>): Promise<void> {
    const { proposals, terms, clock } = this.#deps
    const { id, flush, replication, timeoutMs } = request
    this.check(request)
    const grant: Grant = {
      id,
      topic: request.isForced ? null : request.topic,
      term: terms.require(),
      timeoutMs,
      renewedMs: clock.monotonicMs(),
      isBeginning: true,
      endedBecause: undefined,
    }
    this.#grant = grant
    try {
      await proposals.command(modeCommands.beginTemporary({ flush, replication, id, topic: grant.topic }))
    } catch (error) {
      grant.endedBecause ??= 'its beginning was not confirmed'
      throw error
    } finally {
      grant.isBeginning = false
    }
  }

  renew(id: string): Outcome {
    const endedBecause = this.#endOf(id)
    if (endedBecause === undefined && this.#grant !== undefined) this.#grant.renewedMs = this.#deps.clock.monotonicMs()
    return outcomeOf(endedBecause)
  }

  async end(id: string): Promise<Outcome> {
    const { leadership, mode } = this.#deps
    await leadership.readBarrier()
    const endedBecause = this.#endOf(id)
    if (this.#grant?.id === id) {
      this.#grant.endedBecause ??= CLIENT
      if (this.#grant.isBeginning) throw busy('the temporary durability mode is still beginning')
    }
    if (mode.temporary?.id === id) await this.#returnIfEnded()
    return outcomeOf(endedBecause)
  }

  applied(command: Command): void {
    if (!isModeCommand(command)) return
    if (modeCommands.set.is(command)) this.#end('an operator has changed the mode')
    else this.#checkSoon()
  }

  roleChanged(): void {
    this.#checkSoon()
  }

  /** Why the mode `id` has ended or must end, if so. */
  #endOf(id: string): string | undefined {
    const { clock } = this.#deps
    const grant = this.#grant
    if (grant?.id !== id) return ELECTION
    if (!grant.term.isCurrent) grant.endedBecause ??= ELECTION
    if (clock.monotonicMs() - grant.renewedMs > grant.timeoutMs) {
      grant.endedBecause ??= `it was not renewed for ${grant.timeoutMs} ms`
    }
    return grant.endedBecause
  }

  #end(reason: string): void {
    if (this.#grant === undefined || this.#grant.endedBecause !== undefined) return
    this.#grant.endedBecause = reason
    this.#checkSoon()
  }

  /** Deferred, because the proposal pipeline is not reentrant. */
  #checkSoon(): void {
    const { mode, leadership, clock } = this.#deps
    if (mode.temporary === undefined || !leadership.isReady) return this.#task.stop()
    this.#task.start()
    clock.endOfTurn(() => void this.#task.run())
  }

  /** A leader admits one mode command at a time, so no other can change `returnsTo` before this one is applied. */
  async #returnIfEnded(): Promise<void> {
    const { mode, proposals, log } = this.#deps
    const { temporary } = mode
    const reason = temporary && this.#endOf(temporary.id)
    if (temporary === undefined || reason === undefined) return
    const { flush, replication } = temporary.returnsTo
    await proposals.command(modeCommands.endTemporary({ flush, replication }))
    log.info({ flush, replication, reason }, 'returned from a temporary durability mode')
  }
}
