/** Administrator-requested leadership transfer. Pending consumer offsets are committed first. */
import { type Clock, sleep } from '../../../lib/clock.ts'
import { errorCode } from '../../../lib/errors.ts'
import type { ReplicaStatus } from '../../../raft/core/status.ts'
import type { TransferListener } from '../api/feature.ts'

export interface LeadershipTransferDeps {
  readonly ownId: string
  readonly replica: {
    transferLeadership(to: string): Promise<void>
    status(): { readonly members: { readonly voters: readonly string[] } }
  }
  readonly clock: Clock
}

export interface TransferableReplica {
  transferLeadership(to: string): Promise<void>
  status(): ReplicaStatus
}

/** How long pending consumer offsets may delay a leadership transfer. */
export const OFFSET_FLUSH_TIMEOUT_MS = 200

/** Wraps `replica` so that a leadership transfer first commits the consumer offsets buffered on this node. */
export function withOffsetFlush(replica: TransferableReplica, listener: TransferListener): TransferableReplica {
  return {
    status: () => replica.status(),
    async transferLeadership(to) {
      await listener.prepareTransfer(OFFSET_FLUSH_TIMEOUT_MS)
      try {
        await replica.transferLeadership(to)
      } finally {
        listener.transferEnded()
      }
    },
  }
}

/** A new leader rejects a transfer until the target has responded to it, so the transfer is retried for this long. */
const RETRY_TIMEOUT_MS = 2_000
const RETRY_MS = 50

/** Resolves when `to` is the leader. Rejects with the error codes of `Replica.transferLeadership`. */
export async function transferWithRetry({ ownId, replica, clock }: LeadershipTransferDeps, to: string): Promise<void> {
  if (to === ownId) return
  const deadlineMs = clock.monotonicMs() + RETRY_TIMEOUT_MS
  for (;;) {
    try {
      return await replica.transferLeadership(to)
    } catch (error) {
      const isRetriable = errorCode(error) === 'RAFT_BAD_TARGET' && replica.status().members.voters.includes(to)
      if (!isRetriable || clock.monotonicMs() >= deadlineMs) throw error
      await sleep(clock, RETRY_MS)
    }
  }
}
