/**
 * Reaches clients wherever they are connected, and keeps the leader's list of clients whole: what this node hears of its
 * own clients it tells the leader; what the leader has to say to a client goes through the node that holds its
 * connection (39, 40, 220, 221, 307, 309, 326).
 */
import { isCount, isInteger, isNumber, isString, maybe, recordOf, struct } from '../../lib/guards.ts'
import type { Request } from '../../remoting/connection.ts'
import type { HeaderRecord } from '../../remoting/fields.ts'
import { partsOf } from '../../remoting/frame-writer.ts'
import type { Origin } from '../../remoting/route.ts'
import type { ClientReport, Clients, Member, Place } from './clients.ts'
import type { GroupOffset } from '../consume/offset-commits.ts'
import { isClientReport } from './client-reports.ts'
import { isHeaderRecord } from '../../gateway/remoting/forward-codec.ts'
import { refusal } from '../common/errors.ts'
import type { LeaderLocator } from '../cluster/leader-locator.ts'
import type { Peers, PeerServices } from '../peers/peers.ts'
import { fromPeer } from '../peers/peer-wire.ts'

export interface ClientRelayDeps {
  readonly ownId: string
  readonly clients: Clients
  readonly locator: Pick<LeaderLocator, 'current'>
  readonly leadership: { readonly isServing: boolean }
  readonly peers: PeerServices & Pick<Peers, 'tell'>
}

/** What a client answered. */
export interface ClientAnswer {
  readonly code: number
  readonly remark: string | undefined
  readonly fields: Readonly<Record<string, string>>
  readonly body: Buffer
}

interface RelayedRequest {
  readonly connectionId: number
  readonly code: number
  readonly header: HeaderRecord | undefined
  readonly timeoutMs: number
}

const isRelayed = struct<RelayedRequest>({
  connectionId: isCount,
  code: isInteger,
  header: maybe(isHeaderRecord),
  timeoutMs: isNumber,
})
const isAnswerHead = struct<Omit<ClientAnswer, 'body'>>({
  code: isInteger,
  remark: maybe(isString),
  fields: recordOf(isString),
})

const METHOD = {
  pullOffsets: 'clients.pullOffsets',
  report: 'clients.report',
  oneway: 'clients.oneway',
  invoke: 'clients.invoke',
} as const

export class ClientRelay {
  readonly #deps: ClientRelayDeps
  readonly #byId = new Map<number, Origin>()
  readonly #ids = new WeakMap<Origin, number>()
  #nextId = 1

  constructor(deps: ClientRelayDeps) {
    this.#deps = deps
    const { peers, clients, leadership } = deps
    peers.handle(METHOD.report, (from, meta) => {
      if (leadership.isServing) clients.report(from, fromPeer(isClientReport, meta, 'client report'))
      return Promise.resolve({ meta: null })
    })
    peers.handle(METHOD.oneway, (_from, meta, payload) => {
      const { connectionId, code, header } = fromPeer(isRelayed, meta, 'relayed request')
      this.#byId.get(connectionId)?.invokeOneway({ code, header, body: payload })
      return Promise.resolve({ meta: null })
    })
    peers.handle(METHOD.invoke, async (_from, meta, payload) => {
      const { connectionId, code, header, timeoutMs } = fromPeer(isRelayed, meta, 'relayed request')
      const { body, ...rest } = await this.#invokeHere(connectionId, { code, header, body: payload }, timeoutMs)
      return { meta: rest, payload: [body] }
    })
  }

  /** The place of the client that speaks over `origin`, for the registry. */
  placeOf(origin: Origin): Place {
    let id = this.#ids.get(origin)
    if (id === undefined) {
      id = this.#nextId++
      const connectionId = id
      this.#ids.set(origin, connectionId)
      this.#byId.set(connectionId, origin)
      origin.onClose(() => {
        this.#byId.delete(connectionId)
        this.#deps.clients.connectionClosed({ node: undefined, connectionId })
        this.share({ kind: 'closed', connectionId })
      })
    }
    return { node: undefined, connectionId: id }
  }

  /** Tells the leader what this node's own registry just learned. */
  share(report: ClientReport): void {
    const leader = this.#leaderElsewhere()
    if (leader !== undefined) this.#deps.peers.tell(leader, METHOD.report, report)
  }

  /** Reports to the leader how far groups have pulled from this node. */
  sharePullOffsets(positions: readonly GroupOffset[]): void {
    const leader = this.#leaderElsewhere()
    if (leader !== undefined) this.#deps.peers.tell(leader, METHOD.pullOffsets, positions)
  }

  /** Registers the receiver of other nodes' `sharePullOffsets`, which must validate the report. */
  onPullOffsets(receive: (report: unknown) => void): void {
    this.#deps.peers.handle(METHOD.pullOffsets, (_from, meta) => {
      receive(meta)
      return Promise.resolve({ meta: null })
    })
  }

  /** What others reported is for the one that leads now. */
  leaderChanged(): void {
    if (!this.#deps.leadership.isServing) this.#deps.clients.forgetRemote()
  }

  /**
   * `peer` says that it is ready to lead, or the connection to it is new: if it leads it learns of all clients of this node.
   * What it was told before it was ready it has not taken.
   */
  tellAll(peer: string): void {
    if (peer !== this.#leaderElsewhere()) return
    for (const report of this.#deps.clients.localReports()) this.#deps.peers.tell(peer, METHOD.report, report)
  }

  /** Sends a request without an answer to a client; lost if it is gone. */
  notify(member: Member, request: Request): void {
    const { node, connectionId } = member.place
    if (node === undefined) {
      this.#byId.get(connectionId)?.invokeOneway(request)
      return
    }
    const meta: RelayedRequest = { connectionId, code: request.code, header: request.header, timeoutMs: 0 }
    this.#deps.peers.tell(node, METHOD.oneway, meta, partsOf(request.body))
  }

  /** Asks a client; rejects with `BROKER_CLIENT_TIMEOUT` when it is gone or does not answer. */
  async ask(member: Member, request: Request, timeoutMs: number): Promise<ClientAnswer> {
    const { node, connectionId } = member.place
    if (node === undefined) return this.#invokeHere(connectionId, request, timeoutMs)
    const meta: RelayedRequest = { connectionId, code: request.code, header: request.header, timeoutMs }
    try {
      const payload = partsOf(request.body)
      const asked = { method: METHOD.invoke, meta, payload, timeoutMs: timeoutMs + 500 }
      const answer = await this.#deps.peers.ask(node, asked)
      return { ...fromPeer(isAnswerHead, answer.meta, 'relayed answer'), body: answer.payload }
    } catch (error) {
      throw refusal('BROKER_CLIENT_TIMEOUT', `client ${member.clientId} cannot be reached: ${String(error)}`)
    }
  }

  async #invokeHere(connectionId: number, request: Request, timeoutMs: number): Promise<ClientAnswer> {
    const origin = this.#byId.get(connectionId)
    if (origin === undefined) throw refusal('BROKER_CLIENT_TIMEOUT', 'the client is gone')
    const response = await origin.invoke(request, timeoutMs).catch((error: unknown) => {
      throw refusal('BROKER_CLIENT_TIMEOUT', `the client did not answer: ${String(error)}`)
    })
    return { code: response.code, remark: response.remark, fields: response.fields.toRecord(), body: response.body }
  }

  #leaderElsewhere(): string | undefined {
    const leader = this.#deps.locator.current()?.id
    return leader === this.#deps.ownId ? undefined : leader
  }
}
