/**
 * Tells whoever restarts the nodes of a group one after the other whether the next one may be stopped: this node has all
 * that its group has, so a majority is left without the next one. How much of the log this node still lacks is asked of its
 * leader, as nobody else knows.
 */
import { errorCode } from '../../lib/errors.ts'
import { defaultRaftConfig } from '../../raft/protocol/config.ts'
import type { ReplicaStatus } from '../../raft/core/status.ts'
import type { Leadership } from '../replication/leadership.ts'
import type { PeerServices } from '../peers/peers.ts'

type Status = Pick<ReplicaStatus, 'id' | 'leader' | 'filled' | 'trusted' | 'commitIndex' | 'appliedIndex' | 'progress'>

export interface ReadinessDeps {
  readonly replica: { status(): Status }
  readonly leadership: Pick<Leadership, 'isServing'>
  readonly peers: PeerServices
}

/** What a leader is asked: whether it is so little that the asking node lacks. */
const METHOD = 'caughtUp'
/** Below the second that Kubernetes gives a probe where it is told nothing else. */
const TIMEOUT_MS = 800
/** As many entries as a learner may lack that shall vote. */
const LAG_MAX = defaultRaftConfig.promotionLagEntries

export class Readiness {
  readonly #deps: ReadinessDeps

  constructor(deps: ReadinessDeps) {
    this.#deps = deps
    deps.peers.handle(METHOD, (from) => Promise.resolve({ meta: isCaughtUp(deps.replica.status(), from) }))
  }

  /** What is missing, in a few words; undefined: nothing. Never rejects. */
  async lack(): Promise<string | undefined> {
    const { id, leader, filled, trusted, commitIndex, appliedIndex } = this.#deps.replica.status()
    if (leader === null) return 'nobody leads'
    if (leader === id) return this.#deps.leadership.isServing ? undefined : 'this node does not lead yet'
    if (!filled || !trusted) return 'this node is being filled'
    if (commitIndex - appliedIndex >= LAG_MAX) return 'this node has not applied what is committed'
    return this.#lackBy(leader)
  }

  async #lackBy(leader: string): Promise<string | undefined> {
    try {
      const { meta } = await this.#deps.peers.ask(leader, { method: METHOD, timeoutMs: TIMEOUT_MS })
      return meta === true ? undefined : 'this node lacks entries that its group has'
    } catch (error) {
      // One of the version before does not know the question, and an upgrade is not to wait for it.
      return errorCode(error) === 'PEER_FAILED' ? undefined : 'the leader does not answer'
    }
  }
}

/** By the word of a leader; whoever leads no more knows nothing. */
function isCaughtUp({ progress }: Status, id: string): boolean {
  const member = progress[id]
  return member?.filled === true && member.lagEntries < LAG_MAX
}
