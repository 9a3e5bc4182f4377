/** Resolves peer addresses for `Peers`: from the configuration file at first, then from the membership in the log. */
import { isRemoved, membersOf } from '../../raft/membership/memberships.ts'
import type { MembershipEntry } from '../../raft/protocol/types.ts'
import type { BrokerOptions } from '../config/options.ts'
import { formatAddress, parseAddress } from '../config/options-values.ts'
import type { PeerAddress } from './peer-link.ts'
import type { PeerMembers } from './peers.ts'

type PlaceOptions = Pick<BrokerOptions, 'nodeId' | 'peers' | 'dialPeers'>

export class PeerAddresses {
  readonly #options: PlaceOptions
  /** Addresses that override both the configuration file and the log. */
  readonly #elsewhere = new Map<string, PeerAddress>()
  /** The committed and the latest membership. Empty until the log provides them. */
  #members: readonly MembershipEntry[] = []
  #own: string | undefined

  constructor(options: PlaceOptions) {
    this.#options = options
    this.#own = placesOfFile(options).get(options.nodeId)
  }

  /** This node's advertised peer address, as `host:port`. */
  get own(): string | undefined {
    return this.#own
  }

  /** The addresses to connect to, according to the configuration file. */
  get ofFile(): ReadonlyMap<string, PeerAddress> {
    const { peers } = this.#options
    const dialled = this.#dialled
    return new Map(peers.map((place) => [place.id, dialled.get(place.id) ?? place]))
  }

  /**
   * Returns the peers to connect to: the members of both the latest and the committed membership, except those that the
   * committed one has removed.
   */
  membersChanged(current: MembershipEntry, committed: MembershipEntry): PeerMembers | undefined {
    this.#members = [committed, current]
    return this.#linked()
  }

  /** Overrides the address of `peer`, as when a slave learns its master's. Returns undefined if no link changes. */
  dial(peer: string, address: PeerAddress): PeerMembers | undefined {
    const before = this.#elsewhere.get(peer)
    if (before?.host === address.host && before.port === address.port) return undefined
    this.#elsewhere.set(peer, address)
    return this.#linked()
  }

  #linked(): PeerMembers | undefined {
    const [committed] = this.#members
    if (committed === undefined) return undefined
    const ofFile = placesOfFile(this.#options)
    const dialled = this.#dialled
    const addresses = new Map<string, PeerAddress>()
    for (const { membership } of this.#members) {
      for (const id of membersOf(membership)) {
        const place = membership.places?.[id] ?? ofFile.get(id)
        const address = this.#elsewhere.get(id) ?? (place === undefined ? undefined : parseAddress(place))
        if (address === undefined) continue
        const byFile = dialled.get(id)
        // The file may override the route to a peer. If the log has a different address, either may be stale, so try
        // both.
        if (byFile === undefined) addresses.set(id, address)
        else addresses.set(id, place === ofFile.get(id) ? byFile : { ...address, otherwise: byFile })
        if (id === this.#options.nodeId) this.#own = place
      }
    }
    return { addresses, removed: { has: (id) => isRemoved(committed.membership, id) } }
  }

  /** The configured addresses of the other members, with raftPeerAddresses applied. */
  get #dialled(): ReadonlyMap<string, PeerAddress> {
    return new Map(this.#options.dialPeers.map((place) => [place.id, place]))
  }
}

/** The members' advertised peer addresses (`host:port`) from this node's configuration file. */
export function placesOfFile({ peers }: Pick<BrokerOptions, 'peers'>): ReadonlyMap<string, string> {
  return new Map(peers.map((place) => [place.id, formatAddress(place)]))
}
