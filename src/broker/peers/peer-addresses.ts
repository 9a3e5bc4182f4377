/** Where the members of a group reach each other: as this node's file says, until the log does. `Peers` dials by it. */
import { isRemoved, membersOf } from '../../raft/membership/memberships.ts'
import type { MembershipEntry } from '../../raft/protocol/types.ts'
import type { BrokerOptions } from '../config/options.ts'
import { formatAddress, parseAddress } from '../config/options-values.ts'
import type { PeerAddress } from './peer-link.ts'
import type { PeerMembers } from './peers.ts'

type PlaceOptions = Pick<BrokerOptions, 'nodeId' | 'peers' | 'dialPeers'>

export class PeerAddresses {
  readonly #options: PlaceOptions
  /** Where peers are dialled, whatever file and log say. */
  readonly #elsewhere = new Map<string, PeerAddress>()
  /** The membership known to be committed, and the one in force; none before the log says so. */
  #members: readonly MembershipEntry[] = []
  #own: string | undefined

  constructor(options: PlaceOptions) {
    this.#options = options
    this.#own = placesOfFile(options).get(options.nodeId)
  }

  /** Where this node's peers are told to reach it, `host:port`. */
  get own(): string | undefined {
    return this.#own
  }

  /** Where those are dialled whom the file names. */
  get ofFile(): ReadonlyMap<string, PeerAddress> {
    const { peers } = this.#options
    const dialled = this.#dialled
    return new Map(peers.map((place) => [place.id, dialled.get(place.id) ?? place]))
  }

  /**
   * The log says who takes part: returns whom to link, and where. Whoever takes part by the membership in force or by the one known to
   * be committed is linked; who the committed one says is out is not.
   */
  membersChanged(current: MembershipEntry, committed: MembershipEntry): PeerMembers | undefined {
    this.#members = [committed, current]
    return this.#linked()
  }

  /** From now on `peer` is dialled there: a slave is told where its master is. Undefined: that changes no link. */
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
        // A file may know another way to a peer. Where the log says that the peer moved, that is old, or it has moved again since.
        if (byFile === undefined) addresses.set(id, address)
        else addresses.set(id, place === ofFile.get(id) ? byFile : { ...address, otherwise: byFile })
        if (id === this.#options.nodeId) this.#own = place
      }
    }
    return { addresses, removed: { has: (id) => isRemoved(committed.membership, id) } }
  }

  /** Where this node dials the others whom its file names. */
  get #dialled(): ReadonlyMap<string, PeerAddress> {
    return new Map(this.#options.dialPeers.map((place) => [place.id, place]))
  }
}

/** The members' addresses for each other by this node's file, `host:port`. */
export function placesOfFile({ peers }: Pick<BrokerOptions, 'peers'>): ReadonlyMap<string, string> {
  return new Map(peers.map((place) => [place.id, formatAddress(place)]))
}
