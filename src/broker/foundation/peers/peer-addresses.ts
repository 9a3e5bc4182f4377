/** Resolves peer addresses for `Peers`: from the configuration file at first, then from the membership in the log. */
import { isRemoved, membersOf } from '../../../raft/membership/memberships.ts'
import type { MembershipEntry } from '../../../raft/protocol/types.ts'
import type { BrokerOptions } from '../config/options.ts'
import { formatAddress, parseAddress } from '../config/options-values.ts'
import type { PeerAddress } from './peer-link.ts'
import type { PeerMembers } from './peers.ts'

export class PeerAddresses {
  readonly #options: BrokerOptions
  /** Addresses that override both the configuration file and the log. */
  readonly #overrides = new Map<string, PeerAddress>()
  /** The committed and the latest membership. Empty until the log provides them. */
  #members: readonly MembershipEntry[] = []
  /** The addresses in the log when this process first read it. */
  #inherited: Readonly<Record<string, string>> | undefined
  #own: string | undefined

  constructor(options: BrokerOptions) {
    this.#options = options
    this.#own = configuredPeerAddresses(options).get(options.nodeId)
  }

  /**
   * This node's advertised peer address, as `host:port`. A displaced node advertises none: it may be a copy, and the
   * node that it was copied from may still run at that address.
   */
  get own(): string | undefined {
    return this.isDisplaced ? undefined : this.#own
  }

  /**
   * Whether the file and the log disagree on where this member is: it has moved, or it runs on a copy of another
   * machine.
   */
  get isDisplaced(): boolean {
    return this.#options.role === undefined && this.#differs(this.#options.nodeId)
  }

  /** Whether the file and the log disagree on the address of every member, in a group with several members. */
  get isGroupDisplaced(): boolean {
    const members = this.#options.peers.filter(({ id }) => this.recorded(id) !== undefined)
    return this.isDisplaced && members.length > 1 && members.every(({ id }) => this.#differs(id))
  }

  /** The address of a member in the latest membership. */
  recorded(id: string): string | undefined {
    return this.#members.at(-1)?.membership.addresses?.[id]
  }

  #differs(id: string): boolean {
    const recorded = this.recorded(id)
    return recorded !== undefined && recorded !== configuredPeerAddresses(this.#options).get(id)
  }

  /** The addresses to connect to, according to the configuration file. */
  get configured(): ReadonlyMap<string, PeerAddress> {
    const { peers } = this.#options
    const dialled = this.#dialled
    return new Map(peers.map((advertised) => [advertised.id, dialled.get(advertised.id) ?? advertised]))
  }

  /**
   * Returns the peers to connect to: the members of both the latest and the committed membership, except those that the
   * committed one has removed.
   */
  membersChanged(current: MembershipEntry, committed: MembershipEntry): PeerMembers | undefined {
    this.#members = [committed, current]
    if (current.index > 0) this.#inherited ??= current.membership.addresses
    return this.#linked()
  }

  /** Overrides the address of `peer`, as when a slave learns its master's. Returns undefined if no link changes. */
  dial(peer: string, address: PeerAddress): PeerMembers | undefined {
    const previous = this.#overrides.get(peer)
    if (previous?.host === address.host && previous.port === address.port) return undefined
    this.#overrides.set(peer, address)
    return this.#linked()
  }

  /**
   * Whether the file or an override says how to reach `peer` at the address `advertised`, which must then not be
   * dialled directly.
   */
  hasRoute(peer: string, advertised: string): boolean {
    return this.#overrides.has(peer) || configuredPeerAddresses(this.#options).get(peer) === advertised
  }

  #linked(): PeerMembers | undefined {
    const [committed] = this.#members
    if (committed === undefined) return undefined
    const configured = configuredPeerAddresses(this.#options)
    const dialled = this.#dialled
    const addresses = new Map<string, PeerAddress>()
    for (const { membership } of this.#members) {
      for (const id of membersOf(membership)) {
        const advertised = membership.addresses?.[id] ?? configured.get(id)
        const address = this.#overrides.get(id) ?? (advertised === undefined ? undefined : parseAddress(advertised))
        if (address === undefined) continue
        const fromConfig = dialled.get(id)
        // The file may override the route to a peer. If the log has a different address, either may be stale, so try
        // both. A displaced node ignores the addresses that it inherited with the log: if it runs on a copy of a
        // machine, it would reach the original group there.
        const isFileOnly =
          advertised === configured.get(id) || (this.isDisplaced && advertised === this.#inherited?.[id])
        if (fromConfig === undefined) addresses.set(id, address)
        else addresses.set(id, isFileOnly ? fromConfig : { ...address, fallback: fromConfig })
        if (id === this.#options.nodeId) this.#own = advertised
      }
    }
    return { addresses, removed: { has: (id) => isRemoved(committed.membership, id) } }
  }

  /** The configured addresses of the other members, with raftPeerAddresses applied. */
  get #dialled(): ReadonlyMap<string, PeerAddress> {
    return new Map(this.#options.dialPeers.map((advertised) => [advertised.id, advertised]))
  }
}

/** The members' advertised peer addresses (`host:port`) from this node's configuration file. */
export function configuredPeerAddresses({ peers }: BrokerOptions): ReadonlyMap<string, string> {
  return new Map(peers.map((advertised) => [advertised.id, formatAddress(advertised)]))
}
