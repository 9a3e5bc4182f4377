/**
 * Readiness probe for rolling restarts. A node is ready when it has caught up with its group, so that stopping the next
 * node leaves a majority. A follower asks the leader, which is the only node that knows its lag.
 */
import { defaultRaftConfig } from '../../../raft/protocol/config.ts'
import type { ReplicaStatus } from '../../../raft/core/status.ts'
import type { Leadership } from '../replication/leadership.ts'
import type { PeerServices } from '../peers/peers.ts'

type Status = Pick<
  ReplicaStatus,
  'id' | 'leader' | 'isSynced' | 'trusted' | 'commitIndex' | 'appliedIndex' | 'progress'
>

export interface ReadinessDeps {
  readonly replica: { status(): Status }
  readonly leadership: Pick<Leadership, 'isServing'>
  readonly peers: PeerServices
}

/** The peer RPC that asks the leader whether the caller has caught up. */
const METHOD = 'caughtUp'
/** Below the default Kubernetes probe timeout of one second. */
const TIMEOUT_MS = 800
/** The same lag limit as for promoting a learner. */
const LAG_MAX = defaultRaftConfig.promotionLagEntries

export class Readiness {
  readonly #deps: ReadinessDeps

  constructor(deps: ReadinessDeps) {
    this.#deps = deps
    deps.peers.handle(METHOD, (from) => Promise.resolve({ meta: isCaughtUp(deps.replica.status(), from) }))
  }

  /** A short reason why the node is not ready, or undefined if it is. Never rejects. */
  async notReadyReason(): Promise<string | undefined> {
    const { id, leader, isSynced, trusted, commitIndex, appliedIndex } = this.#deps.replica.status()
    if (leader === null) return 'no leader'
    if (leader === id)
      return this.#deps.leadership.isServing ? undefined : 'this node was elected but is not serving yet'
    if (!isSynced || !trusted) return 'initial sync in progress'
    if (commitIndex - appliedIndex >= LAG_MAX) return 'this node is still applying committed entries'
    return this.#queryLeader(leader)
  }

  async #queryLeader(leader: string): Promise<string | undefined> {
    try {
      const { meta } = await this.#deps.peers.sendRequest(leader, { method: METHOD, timeoutMs: TIMEOUT_MS })
      return meta === true ? undefined : 'this node is catching up with the leader'
    } catch {
      return 'the leader is not responding'
    }
  }
}

/** Always false on a node that is no longer the leader. */
function isCaughtUp({ progress }: Status, id: string): boolean {
  const member = progress[id]
  return member?.isSynced === true && member.lagEntries < LAG_MAX
}
