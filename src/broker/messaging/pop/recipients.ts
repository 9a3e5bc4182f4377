/**
 * Releases the ordered pops of push consumers whose gateway has failed, which would otherwise block their queues until
 * the invisible time ends. Such a pop names its `PopRecipient`, and gateways report the recipients that they serve.
 * Reports are not replicated, so a new leader starts the timeouts again. See
 * docs/internals/decisions/0049-ordered-pop-recipients.md.
 */
import type { Clock } from '../../../lib/clock.ts'
import { Liveness } from '../../../lib/liveness.ts'
import type { Log } from '../../../lib/log.ts'
import type { Lifecycle } from '../../foundation/api/feature.ts'
import type { LongPolls } from '../delivery/long-polls.ts'
import type { PopProposer } from './checkpoint-proposer.ts'
import { type HeldPop, keyOf, orderChanges, type OrderedPops } from './ordered-pops.ts'
import { ReleaseBackoff } from './release-backoff.ts'
import type { Tasks } from '../../foundation/tasks/tasks.ts'
import type { Task } from '../../foundation/tasks/task.ts'
import type { RowOwners } from '../../foundation/limits/row-owners.ts'

/** What recipients block: the queues of ordered pops, or lite topics. */
export interface Holds<Held> {
  readonly index: {
    onHeld: () => void
    readonly hasHeld: boolean
    held(): Iterable<Held>
    heldBy(id: string): Held[]
  }
  readonly ownerOf: (held: Held) => string
  readonly confirm: (held: Held) => Promise<unknown>
  /** Resolves with whether anything was released. */
  readonly release: (held: Held, nowMs: number) => Promise<boolean>
}

export type Keeper = Pick<PopRecipients<HeldPop>, 'keep'>

export interface PopRecipientsDeps {
  readonly clock: Clock
  readonly log: Log
  readonly options: { readonly orderedPopHolderTimeoutMs: number }
  readonly tasks: Pick<Tasks, 'define'>
}

const CHECK_PERIOD_MS = 100
/**
 * The fraction of the timeout that applies until the response has arrived. It is shorter because a consumer can
 * reconnect to another gateway, whereas a response cannot.
 */
const RESPONSE_TIMEOUT_SHARE = 0.4

export class PopRecipients<Held extends Pick<HeldPop, 'holder'>> implements Lifecycle {
  readonly #deps: PopRecipientsDeps
  readonly #holds: Holds<Held>
  readonly #liveness: Liveness<Held>
  readonly #backoff: ReleaseBackoff
  readonly #releasing = new Set<Held>()
  readonly #task: Task

  constructor(deps: PopRecipientsDeps, holds: Holds<Held>) {
    const { clock } = deps
    this.#deps = deps
    this.#holds = holds
    this.#backoff = new ReleaseBackoff(clock)
    this.#task = deps.tasks.define({ name: 'ordered-pop-release', isLeaderOnly: true })
    this.#liveness = new Liveness({
      clock,
      periodMs: CHECK_PERIOD_MS,
      peers: () => holds.index.held(),
      timeoutMs: (held) => this.#usualTimeoutMs(held) * this.#backoff.factorOf(held.holder),
      checked: (expired) => {
        if (expired.length === 0) this.#task.succeeded()
        for (const held of expired) void this.#release(held)
      },
    })
    holds.index.onHeld = () => this.roleChanged()
    this.roleChanged()
  }

  /** Only the leader of a group that has such consumers needs a timer. */
  roleChanged(): void {
    if (!this.#task.isActive) this.#liveness.stop()
    else if (this.#holds.index.hasHeld) this.#liveness.start()
  }

  close(): void {
    this.#task.close()
    this.#liveness.stop()
  }

  /** See `keepOrderedPops`. Rejects like `Proposals.command`. */
  async keep(alive: readonly string[], received: readonly string[]): Promise<void> {
    const { index, confirm, ownerOf } = this.#holds
    for (const id of [...alive, ...received]) {
      this.#backoff.reported(id)
      for (const held of index.heldBy(id)) {
        if (this.#liveness.silentMs(held) > this.#usualTimeoutMs(held)) {
          this.#backoff.prolong(held.holder, ownerOf(held))
        }
        this.#liveness.heardFrom(held)
      }
    }
    await Promise.all(received.flatMap((id) => index.heldBy(id)).map(confirm))
  }

  #usualTimeoutMs({ holder }: Held): number {
    return this.#deps.options.orderedPopHolderTimeoutMs * (holder.response === '' ? 1 : RESPONSE_TIMEOUT_SHARE)
  }

  async #release(held: Held): Promise<void> {
    const { clock, log } = this.#deps
    if (this.#releasing.has(held)) return
    this.#releasing.add(held)
    this.#backoff.released(held.holder, this.#holds.ownerOf(held))
    try {
      if (await this.#holds.release(held, clock.nowMs())) {
        log.debug({ consumer: held.holder.consumer }, 'released an ordered pop that no gateway has reported')
      }
      this.#task.succeeded()
    } catch (error) {
      this.#task.skipped(held.holder.consumer, error)
    } finally {
      this.#releasing.delete(held)
    }
  }
}

export function orderedHolds(
  ordered: OrderedPops,
  proposer: Pick<PopProposer, 'propose'>,
  polls: Pick<LongPolls, 'wake'>,
  owners: Pick<RowOwners, 'ownerOf'>,
): Holds<HeldPop> {
  return {
    index: ordered,
    ownerOf: (pop) => owners.ownerOf('orderedPops', keyOf(pop)),
    confirm: (pop) => proposer.propose(orderChanges.confirm(pop)),
    async release(pop, nowMs) {
      const isReleased = (await proposer.propose(orderChanges.release(pop, nowMs))) === true
      if (isReleased) polls.wake(pop.topic, pop.group, pop.queueId)
      return isReleased
    },
  }
}
