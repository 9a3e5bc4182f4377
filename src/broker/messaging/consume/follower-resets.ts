/**
 * Delivers offset resets to consumers that pull from a follower, as they may indefinitely behind a stable address. Only
 * the leader tracks pending resets (`pull-resets.ts`), so a follower asks it about each pull of a queue whose offset has
 * moved, until the group commits again.
 */
import { isCount, isNumber, isString, shape } from '../../../lib/guards.ts'
import type { LongPolls } from '../delivery/long-polls.ts'
import type { LeaderLocator } from '../../foundation/group/leader-locator.ts'
import type { Command } from '../../foundation/common/ports.ts'
import { type ConsumerOffsets, offsetCommands } from '../../foundation/metadata/consumer-offsets.ts'
import { fromPeer } from '../../foundation/peers/peer-wire.ts'
import type { PeerServices } from '../../foundation/peers/peers.ts'
import type { Leadership } from '../../foundation/replication/leadership.ts'
import type { GroupOffset } from './offset-commits.ts'
import type { PullResets } from './pull-resets.ts'

export interface FollowerResetsDeps {
  readonly offsets: Pick<ConsumerOffsets, 'name' | 'isMoved'>
  readonly resets: Pick<PullResets, 'resetTarget'>
  readonly polls: Pick<LongPolls, 'wakeAll'>
  readonly peers: PeerServices
  readonly locator: Pick<LeaderLocator, 'current'>
  readonly leadership: Pick<Leadership, 'isReady'>
}

const METHOD = 'pulls.resetTarget'
const TIMEOUT_MS = 1_000
const Position = shape({ topic: isString, group: isString, queueId: isCount, queueOffset: isNumber })

export class FollowerResets {
  readonly #deps: FollowerResetsDeps

  constructor(deps: FollowerResetsDeps) {
    this.#deps = deps
    deps.peers.handle(METHOD, (_from, meta) =>
      Promise.resolve({ meta: deps.resets.resetTarget(fromPeer(Position, meta, 'pull position')) ?? null }),
    )
  }

  /**
   * The leader's `PullResets.resetTarget`, or undefined without a promise if there is no reason to ask. If the leader
   * does not respond, the pull is served and the next one asks again.
   */
  resetTarget({ topic, group, queueId, queueOffset }: GroupOffset): Promise<number | undefined> | undefined {
    const { leadership, offsets, locator, peers } = this.#deps
    const leader = leadership.isReady || !offsets.isMoved(topic, group, queueId) ? undefined : locator.current()
    if (leader === undefined) return undefined
    return peers
      .sendRequest(leader.id, { method: METHOD, meta: { topic, group, queueId, queueOffset }, timeoutMs: TIMEOUT_MS })
      .then(
        ({ meta }) => (isCount(meta) ? meta : undefined),
        () => undefined,
      )
  }

  /** Held pulls must learn of a reset without waiting for the next message. */
  applied(command: Command): void {
    const { leadership, polls } = this.#deps
    if (offsetCommands.reset.is(command) && !leadership.isReady) polls.wakeAll()
  }
}
