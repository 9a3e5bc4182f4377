/** This node's outbound links, two per peer (raft and service), opened and closed as the membership changes. */
import type { Clock, Timer } from '../../../lib/clock.ts'
import type { KnownMembers, LinkKind } from './peer-handshake.ts'
import type { PeerAddress, PeerLink } from './peer-link.ts'

export interface PeerLinksDeps {
  readonly ownId: string
  readonly clock: Clock
  readonly link: (peer: string, address: PeerAddress, linkKind: LinkKind) => PeerLink
}

interface Pair {
  readonly address: PeerAddress
  readonly raft: PeerLink
  readonly service: PeerLink
  /** Not in this node's membership, which may be stale. The links are kept while the peer is connected. */
  isTemporary: boolean
}

/** Time for in-flight requests to a departing peer to complete. */
const LINGER_MS = 5_000
/** Interval between liveness checks. */
const LIVENESS_PERIOD_MS = 2_000

export class PeerLinks {
  readonly #deps: PeerLinksDeps
  readonly #pairs = new Map<string, Pair>()
  readonly #leaving = new Set<PeerLink>()
  #livenessTimer: Timer | undefined
  #isStarted = false
  #isClosed = false

  constructor(deps: PeerLinksDeps) {
    this.#deps = deps
  }

  get ids(): readonly string[] {
    return [...this.#pairs.keys()]
  }

  raft(peer: string): PeerLink | undefined {
    return this.#pairs.get(peer)?.raft
  }

  service(peer: string): PeerLink | undefined {
    return this.#pairs.get(peer)?.service
  }

  /** Starts connecting. */
  start(): void {
    this.#isStarted = true
    for (const pair of this.#pairs.values()) dial(pair)
    this.#livenessTimer = this.#deps.clock.every(LIVENESS_PERIOD_MS, () => {
      for (const { raft, service } of this.#pairs.values()) {
        raft.checkLiveness()
        service.checkLiveness()
      }
    })
  }

  /**
   * Reconciles the links with the given members. A connected non-member keeps its links unless it is in `removed`,
   * because a node in initial sync replays old memberships before reaching one that contains its leader.
   */
  reconcile(
    addresses: ReadonlyMap<string, PeerAddress>,
    removed: KnownMembers['removed'],
    isConnected: (peer: string) => boolean,
  ): void {
    for (const [peer, pair] of this.#pairs) {
      if (addresses.has(peer) && !removed.has(peer)) continue
      pair.isTemporary = true
      if (removed.has(peer) || !isConnected(peer)) this.#retire(peer, pair)
    }
    for (const [peer, address] of addresses) {
      if (peer === this.#deps.ownId || removed.has(peer)) continue
      const pair = this.#pairs.get(peer)
      if (pair !== undefined && isSame(pair.address, address)) pair.isTemporary = false
      else this.#open(peer, address, false)
    }
  }

  /** Adds temporary links to a connected peer of this cluster that is not in this node's membership yet. */
  addTemporary(peer: string, address: PeerAddress): void {
    if (!this.#pairs.has(peer) && peer !== this.#deps.ownId) this.#open(peer, address, true)
  }

  /** Called when `peer` has restarted. */
  restarted(peer: string, incarnation: string): void {
    const pair = this.#pairs.get(peer)
    pair?.raft.restarted(incarnation)
    pair?.service.restarted(incarnation)
  }

  /** Called when the last connection from `peer` closes. */
  left(peer: string): void {
    const pair = this.#pairs.get(peer)
    if (pair?.isTemporary === true) this.#retire(peer, pair)
  }

  close(): void {
    this.#isClosed = true
    this.#livenessTimer?.cancel()
    for (const { raft, service } of this.#pairs.values()) {
      raft.close()
      service.close()
    }
    for (const link of this.#leaving) link.close()
  }

  #open(peer: string, address: PeerAddress, isTemporary: boolean): void {
    const previous = this.#pairs.get(peer)
    if (previous !== undefined) this.#retire(peer, previous)
    const { link } = this.#deps
    const pair = { address, isTemporary, raft: link(peer, address, 'raft'), service: link(peer, address, 'service') }
    this.#pairs.set(peer, pair)
    if (this.#isStarted && !this.#isClosed) dial(pair)
  }

  #retire(peer: string, { raft, service }: Pair): void {
    this.#pairs.delete(peer)
    raft.close()
    service.leave()
    this.#leaving.add(service)
    this.#deps.clock.after(LINGER_MS, () => {
      this.#leaving.delete(service)
      service.close()
    })
  }
}

function dial({ raft, service }: Pair): void {
  raft.start()
  service.start()
}

const isSame = (one: PeerAddress | undefined, other: PeerAddress | undefined): boolean =>
  one === other || (one?.host === other?.host && one?.port === other?.port && isSame(one?.fallback, other?.fallback))
