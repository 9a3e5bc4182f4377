/**
 * Checks at each send acknowledgement that enough machines have stored the message (docs/concepts/durability.md).
 *
 * - Sync flush requires a durable copy. Async flush requires a copy written while the node was within its flush bounds.
 * - Sync replication requires a majority. Async replication requires one copy.
 *
 * A copy counts even if it was lost later, so a delayed response faces no stricter check. During a mode change the
 * weakest mode applies. Copies on non-voters also count.
 */
import { IN_OTHER_LOG } from '../../src/broker/messaging/deduplication/topic-windows.ts'
import { decodeOffsetMessageId } from '../../src/message/message-id.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import type { Scheduler } from '../runtime/scheduler.ts'
import type { Machine } from './machine.ts'
import type { KnownModes, ModeTracker } from './mode-tracker.ts'

/** A send in flight. */
export interface PendingSend {
  readonly id: string
  readonly modes: KnownModes | undefined
}

export interface ReplicaCountCheckerDeps {
  readonly scheduler: Scheduler
  readonly modes: ModeTracker
  readonly machines: () => readonly Pick<Machine, 'writes'>[]
  /** Initial number of voters. */
  readonly voters: number
  readonly hasSeveralGroups?: () => boolean
}

export class ReplicaCountChecker {
  readonly #deps: ReplicaCountCheckerDeps
  #voters: number

  constructor(deps: ReplicaCountCheckerDeps) {
    this.#deps = deps
    this.#voters = deps.voters
  }

  /** Lower bound on the number of voters at any time in the run. */
  get minVoters(): number {
    return this.#voters
  }

  /** Records that the group may shrink to `voters`. */
  lowerMinVoters(voters: number): void {
    this.#voters = Math.min(this.#voters, voters)
  }

  begin(id: string): PendingSend {
    return { id, modes: this.#deps.modes.known }
  }

  /** Throws if too few copies exist. `offsetMessageId` comes from the broker's response. */
  acknowledged({ id, modes }: PendingSend, { offsetMessageId }: { readonly offsetMessageId: string }): void {
    const { machines, scheduler, modes: tracker } = this.#deps
    const isKnown = modes !== undefined && modes.epoch === tracker.known?.epoch
    const isDurable = isKnown && modes.flush === 'sync'
    const needed = isKnown && modes.replication === 'sync' ? Math.floor(this.#voters / 2) + 1 : 1
    const { offset } = decodeOffsetMessageId(offsetMessageId)
    // The response does not locate a message that another group has stored.
    if (offset === IN_OTHER_LOG && this.#deps.hasSeveralGroups?.() === true) return
    const copies = machines().map(({ writes }) => writes.copyOf(id, offset))
    const stored = copies.filter(
      ({ durableMs, withinBoundsMs }) => (isDurable ? durableMs : withinBoundsMs) <= scheduler.nowMs,
    )
    if (stored.length >= needed) return
    const how = isDurable ? 'durably' : 'within the async flush bounds'
    throw new Violation(
      'durability',
      `${id} was acknowledged with too few copies stored ${how}: need ${needed}, found ${stored.length}`,
    )
  }
}
