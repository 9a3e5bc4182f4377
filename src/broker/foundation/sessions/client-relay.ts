/**
 * Reaches clients on whichever node they are connected to, and keeps the leader's client registry complete. Each node
 * reports its clients to the leader, and the leader sends events and queries through the node that holds the session.
 */
import type { Clock } from '../../../lib/clock.ts'
import { FairShares } from '../../../lib/fair-shares.ts'
import { isCount, isNumber, shape } from '../../../lib/guards.ts'
import { pace } from '../../../lib/pacing.ts'
import { type ClientSession, ClientEvent, ClientQuery, ClientReply } from '../api/context.ts'
import type { Heartbeat } from '../api/shapes.ts'
import type { LeaderLocator } from '../group/leader-locator.ts'
import { brokerError, busy } from '../common/errors.ts'
import { ownerOf } from '../limits/owner.ts'
import { fromPeer } from '../peers/peer-wire.ts'
import type { Peers } from '../peers/peers.ts'
import type { Leadership } from '../replication/leadership.ts'
import { isClientReport } from './client-reports.ts'
import type { ClientReport, Clients } from './clients.ts'
import type { Member, ClientLocation } from './member.ts'

export interface ClientRelayDeps {
  readonly ownId: string
  readonly clock: Clock
  readonly clients: Clients
  readonly locator: LeaderLocator
  readonly leadership: Leadership
  readonly peers: Peers
}

const RelayedEvent = shape({ connectionId: isCount, event: ClientEvent })
const RelayedQuery = shape({ connectionId: isCount, query: ClientQuery, timeoutMs: isNumber })

const METHOD = {
  pullOffsets: 'clients.pullOffsets',
  report: 'clients.report',
  /** Its response shows that the leader has handled the earlier reports. */
  barrier: 'clients.barrier',
  notify: 'clients.notify',
  query: 'clients.query',
} as const

/** Heartbeats with fewer groups are not limited, because they cost the leader no more than they cost the follower. */
const LARGE_HEARTBEAT_GROUPS = 16
/**
 * Limits the total groups in those large heartbeats of one owner that the leader has not handled yet. Such heartbeats
 * delay the reports of other owners.
 */
const UNHANDLED_GROUPS_MAX = 2_048
const BARRIER_TIMEOUT_MS = 10_000
const DEPARTURE_UNITS = 50

const groupsIn = ({ consumers, producerGroups }: Heartbeat): number => consumers.length + producerGroups.length

export class ClientRelay {
  readonly #deps: ClientRelayDeps
  readonly #byId = new Map<number, ClientSession>()
  readonly #ids = new WeakMap<ClientSession, number>()
  readonly #unhandled = new FairShares()
  #nextId = 1

  constructor(deps: ClientRelayDeps) {
    this.#deps = deps
    const { peers, clients, leadership } = deps
    peers.handle(METHOD.report, (from, meta) => {
      if (leadership.isServing) clients.report(from, fromPeer(isClientReport, meta, 'client report'))
      return Promise.resolve({ meta: null })
    })
    peers.handle(METHOD.barrier, () => Promise.resolve({ meta: null }))
    peers.handle(METHOD.notify, (_from, meta) => {
      const { connectionId, event } = fromPeer(RelayedEvent, meta, 'relayed event')
      this.#byId.get(connectionId)?.notify(event)
      return Promise.resolve({ meta: null })
    })
    peers.handle(METHOD.query, async (_from, meta) => {
      const { connectionId, query, timeoutMs } = fromPeer(RelayedQuery, meta, 'relayed query')
      return { meta: await this.#queryLocal(connectionId, query, timeoutMs) }
    })
  }

  /** The registry location of `session`. Assigns a connection id on first use. */
  locationOf(session: ClientSession): ClientLocation {
    const connectionId = this.#ids.getOrInsertComputed(session, () => this.#nextId++)
    if (!this.#byId.has(connectionId)) {
      this.#byId.set(connectionId, session)
      session.onClose(() => void this.#closed(connectionId))
    }
    return { node: undefined, connectionId }
  }

  /** Node reports all simultaneous closes before it runs a timer, and thousands would delay Raft's heartbeats. */
  async #closed(connectionId: number): Promise<void> {
    this.#byId.delete(connectionId)
    const turn = pace(this.#deps.clock, DEPARTURE_UNITS)
    if (turn !== undefined) await turn
    this.#deps.clients.connectionClosed({ node: undefined, connectionId })
    this.reportToLeader({ kind: 'closed', connectionId })
  }

  /** Forwards a change in this node's registry to the leader. */
  reportToLeader(report: ClientReport): void {
    const { peers } = this.#deps
    if (report.kind !== 'heartbeat') {
      // A departure is never reported again, and this node may not know the leader right now, as after a pause. So it
      // goes to every peer, and all but the leader ignore it. Otherwise a departed consumer would keep its share of the
      // queues until it expired.
      for (const peer of peers.ids) peers.notify(peer, METHOD.report, report)
      return
    }
    const leader = this.#remoteLeader()
    if (leader === undefined) return
    peers.notify(leader, METHOD.report, report)
    if (groupsIn(report.heartbeat) < LARGE_HEARTBEAT_GROUPS) return
    const owner = ownerOf(report.registrant)
    const groups = groupsIn(report.heartbeat)
    const release = (): void => this.#unhandled.add(owner, -groups)
    this.#unhandled.add(owner, groups)
    peers
      .sendRequest(leader, { method: METHOD.barrier, meta: null, payload: [], timeoutMs: BARRIER_TIMEOUT_MS })
      .then(release, release)
  }

  /** @throws `BROKER_BUSY` if `heartbeat` is large and the leader has yet to handle many others of `owner`. */
  checkBacklog(heartbeat: Heartbeat, owner: string): void {
    if (groupsIn(heartbeat) >= LARGE_HEARTBEAT_GROUPS && this.#unhandled.of(owner) >= UNHANDLED_GROUPS_MAX) {
      throw busy(`the leader has not handled the earlier heartbeats of ${owner} yet; retry later`, 'forwarding')
    }
  }

  /** Reports to the leader how far groups have pulled from this node. */
  reportPullOffsets(positions: readonly object[]): void {
    const leader = this.#remoteLeader()
    if (leader !== undefined) this.#deps.peers.notify(leader, METHOD.pullOffsets, positions)
  }

  /** Registers the receiver of other nodes' `reportPullOffsets`, which must validate the report. */
  onPullOffsets(receive: (report: unknown) => void): void {
    this.#deps.peers.handle(METHOD.pullOffsets, (_from, meta) => {
      receive(meta)
      return Promise.resolve({ meta: null })
    })
  }

  /** Drops the clients that other nodes reported, unless this node is the leader. */
  leaderChanged(): void {
    if (!this.#deps.leadership.isServing) this.#deps.clients.forgetRemote()
  }

  /**
   * Reports all local clients to `peer` if it is the leader. Called when the leader becomes ready or reconnects,
   * because a leader ignores reports until it is ready.
   */
  reportAll(peer: string): void {
    if (peer !== this.#remoteLeader()) return
    for (const report of this.#deps.clients.localReports()) this.#deps.peers.notify(peer, METHOD.report, report)
  }

  /** Best effort: the event is lost if the client has disconnected. */
  notify({ location: { node, connectionId } }: Member, event: ClientEvent): void {
    if (node === undefined) this.#byId.get(connectionId)?.notify(event)
    else this.#deps.peers.notify(node, METHOD.notify, { connectionId, event })
  }

  /** Rejects with `BROKER_CLIENT_TIMEOUT` if the client has disconnected or does not reply. */
  async query(member: Member, query: ClientQuery, timeoutMs: number): Promise<ClientReply> {
    const { node, connectionId } = member.location
    if (node === undefined) return this.#queryLocal(connectionId, query, timeoutMs)
    try {
      const meta = { connectionId, query, timeoutMs }
      const response = await this.#deps.peers.sendRequest(node, {
        method: METHOD.query,
        meta,
        payload: [],
        timeoutMs: timeoutMs + 500,
      })
      return fromPeer(ClientReply, response.meta, 'relayed reply')
    } catch (error) {
      throw brokerError('BROKER_CLIENT_TIMEOUT', `client ${member.clientId} cannot be reached: ${String(error)}`)
    }
  }

  async #queryLocal(connectionId: number, query: ClientQuery, timeoutMs: number): Promise<ClientReply> {
    const session = this.#byId.get(connectionId)
    if (session === undefined) throw brokerError('BROKER_CLIENT_TIMEOUT', 'the client has disconnected')
    return session.query(query, timeoutMs).catch((error: unknown) => {
      throw brokerError('BROKER_CLIENT_TIMEOUT', `the client did not respond: ${String(error)}`)
    })
  }

  #remoteLeader(): string | undefined {
    const leader = this.#deps.locator.current()?.id
    return leader === this.#deps.ownId ? undefined : leader
  }
}
