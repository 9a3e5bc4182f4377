/**
 * Limits how long a node relies on users and ACLs that may have been revoked without its knowledge. They reach a
 * follower from its leader, and a leader from the metadata group. A node renews its lease through that source. Without
 * contact, it renews it if the name servers list no leader of that group, because then nothing can have changed.
 */
import { errorCode } from '../../../lib/errors.ts'
import { isNumber } from '../../../lib/guards.ts'
import type { Base } from '../base/base.ts'
import type { Cluster } from '../cluster/cluster.ts'

export interface AccessLeaseDeps extends Base {
  readonly cluster: Cluster
  /** Whether at least half of the name servers respond, and none of them lists a leader of one of these groups. */
  readonly areLeaderless: (brokerNames: readonly string[]) => Promise<boolean>
}

const PERIOD_MS = 1_000
/** The peer request for the time since the leader last renewed its own lease. */
const AGE_METHOD = 'accessLeaseAge'

export class AccessLease {
  /** It changes only in a check, so a process that has been paused first tries to renew. */
  isExpired = false
  readonly #deps: AccessLeaseDeps
  #renewedMs: number

  constructor(deps: AccessLeaseDeps) {
    this.#deps = deps
    const { options, peers, tasks, clock } = deps
    this.#renewedMs = clock.monotonicMs()
    if (!options.authenticationEnabled || options.accessLeaseSeconds === 0) return
    peers.handle(AGE_METHOD, () => Promise.resolve({ meta: clock.monotonicMs() - this.#renewedMs }))
    tasks.every({ name: 'access-lease', periodMs: PERIOD_MS }, () => this.#check())
  }

  async #check(): Promise<void> {
    const { cluster, leadership, options, areLeaderless, clock, log } = this.#deps
    const { brokerName } = options
    const leaseMs = options.accessLeaseSeconds * 1_000
    const startMs = clock.monotonicMs()
    const { role, leader } = leadership.view
    const source = cluster.metadataGroup ?? brokerName
    const renew = (ageMs: number): void => {
      this.#renewedMs = Math.max(this.#renewedMs, startMs - ageMs)
    }
    if (role !== 'leader' && leader !== null) renew(await this.#ageAt(leader))
    else if (role === 'leader' && (source === brokerName || cluster.standing.status.hasSource)) renew(0)
    else if (startMs - this.#renewedMs > leaseMs / 4) {
      if (await areLeaderless(role === 'leader' ? [source] : [source, brokerName])) renew(0)
    }
    const isExpired = startMs - this.#renewedMs > leaseMs
    if (isExpired === this.isExpired) return
    this.isExpired = isExpired
    if (isExpired) log.error({ metadataGroup: source }, `refusing clients: ${EXPIRED_LEASE}`)
    else log.info({}, 'the users and ACLs of this node are confirmed again')
  }

  #ageAt(leader: string): Promise<number> {
    return this.#deps.peers.sendRequest(leader, { method: AGE_METHOD, timeoutMs: PERIOD_MS }).then(
      ({ meta }) => (isNumber(meta) ? meta : Infinity),
      // A leader that keeps no lease responds with an error, which proves the contact.
      (error: unknown) => (errorCode(error) === 'PEER_FAILED' ? 0 : Infinity),
    )
  }
}

export const EXPIRED_LEASE =
  'this node has had no contact with its leader or with the metadata group for accessLeaseSeconds, so its users and ' +
  'ACLs may be outdated; use another node, and check the network with raftmq doctor'
