/** A proxy's connection to one member of a broker group. It reconnects until it is closed. */
import type { Clock, Timer } from '../../lib/clock.ts'
import type { ClusterSecret } from '../../domain/cluster-secret.ts'
import { errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type { DamagedFrames } from '../../net/frame-checksum.ts'
import type { Sockets } from '../../net/sockets.ts'
import { RemotingClient } from '../../remoting/client.ts'
import { RelayCode, ResponseCode } from '../../remoting/codes.ts'
import type { Connection } from '../../remoting/connection.ts'
import { EmptyHeader } from '../../remoting/header.ts'
import { ProvingClient } from '../../remoting/node-proof.ts'
import { type Route, Router, route } from '../../remoting/route.ts'
import {
  type AccessControl,
  messageOf,
  NODE_CLOCK,
  NodeStatus,
  REFUSED_BY_NODE,
  FORWARDS_TO_TERM,
} from './relay-protocol.ts'

export interface LinkDeps {
  readonly clusterSecret: ClusterSecret | undefined
  /** A node that does not enforce these refuses the proxy. */
  readonly requires?: AccessControl
  readonly sockets: Sockets
  readonly damagedFrames: DamagedFrames
  readonly clock: Clock
  readonly log: Log
}

export interface MemberLinkDeps extends LinkDeps {
  readonly brokerName: string
  readonly address: string
  /** Where else to try a member that does not accept this proxy at its advertised address. */
  readonly directAddressesOf?: (address: string) => readonly string[] | undefined
  /** For the requests that the node sends to clients. */
  readonly routes: readonly Route<unknown>[]
  /** `status` or `connection` has changed. */
  readonly changed: () => void
}

const KEEP_ALIVE_MS = 2_000
const REDIAL_MS = 200
/** An address that has a stock broker is still tried now and then, because a RaftMQ node may replace that broker. */
const FOREIGN_REDIAL_MS = 30_000
const DIRECT_ADDRESSES_MAX = 2
const CONNECT_TIMEOUT_MS = 1_000
/**
 * A connection is closed after this long without input. Failover does not depend on this timeout, because a new leader
 * announces itself.
 */
const SILENCE_MS = 5_000
/** A response holds what the broker would send to the client, and an envelope. */
const RESPONSE_BYTES_MAX = 67_108_864

export class MemberLink {
  readonly address: string
  /** Undefined until the node has accepted the current connection. */
  status: NodeStatus | undefined
  /** The term of the leader to which the node can forward calls, or 0. */
  forwardsToTerm = 0
  /** By how much the node's clock is ahead of ours at most. Undefined until it has been read on this connection. */
  offsetMs: number | undefined
  /** Why the node has refused this proxy, if it has. */
  refusal: string | undefined
  /** The refusal did not come from a RaftMQ node. */
  isForeign = false
  readonly #deps: MemberLinkDeps
  readonly #client: RemotingClient
  readonly #prover: ProvingClient
  /** Undefined while a HELLO is in flight. */
  #timer: Timer | undefined
  /** The address of the current connection. */
  #dialled: string
  #isClosed = false

  constructor(deps: MemberLinkDeps) {
    const { clock, log, sockets, damagedFrames, changed } = deps
    this.#deps = deps
    this.address = deps.address
    this.#dialled = deps.address
    const statusRoute = route({
      code: RelayCode.STATUS,
      request: EmptyHeader,
      handle: (_, call) => {
        this.status = messageOf(NodeStatus, call)
        this.forwardsToTerm = Number(call.fields.get(FORWARDS_TO_TERM)) || 0
        changed()
        return { code: ResponseCode.SUCCESS }
      },
    })
    this.#client = new RemotingClient({
      clock,
      log,
      sockets,
      checksums: { serverAt: () => 'relay', damagedFrames },
      connectTimeoutMs: CONNECT_TIMEOUT_MS,
      limits: { frameBytesMax: RESPONSE_BYTES_MAX },
      router: new Router({ routes: [statusRoute, ...deps.routes], log }),
      onConnection: (connection, address) =>
        connection.onClose(() => {
          if (address !== this.#dialled) return
          this.status = undefined
          this.forwardsToTerm = 0
          this.offsetMs = undefined
          if (this.#timer !== undefined) this.#helloAfter(REDIAL_MS)
          changed()
        }),
    })
    this.#prover = new ProvingClient(this.#client, deps.clusterSecret)
    void this.#hello()
  }

  get connection(): Connection | undefined {
    return this.#client.existing(this.#dialled)
  }

  close(): void {
    this.#isClosed = true
    this.#timer?.cancel()
    this.#client.close()
  }

  async #hello(): Promise<void> {
    const { brokerName, address, directAddressesOf, clock, log } = this.#deps
    this.#timer = undefined
    const candidates =
      this.status === undefined
        ? [address, ...(directAddressesOf?.(address) ?? []).slice(0, DIRECT_ADDRESSES_MAX)]
        : [this.#dialled]
    let verdict: Pick<MemberLink, 'refusal' | 'isForeign'> | undefined
    for (const candidate of candidates) {
      if (this.#isClosed) return
      const previous = this.#dialled
      this.#dialled = candidate
      if (previous !== candidate) this.#client.disconnect(previous, 'trying another address')
      // A direct address may belong to an unrelated node in this network, even to one whose group has the same name.
      // HELLO therefore names the member by its advertised address, so that any other node refuses.
      const target = candidate === address ? { brokerName } : { member: `${brokerName} ${address}` }
      try {
        const request = { code: RelayCode.HELLO, header: { ...target, ...this.#deps.requires } }
        const sentMs = clock.monotonicMs()
        const { code, remark = '', fields } = await this.#prover.invoke(candidate, request, SILENCE_MS)
        this.offsetMs = Number(fields.get(NODE_CLOCK) ?? Infinity) - sentMs
        const isTransient = code === ResponseCode.SYSTEM_BUSY || code === ResponseCode.SERVICE_NOT_AVAILABLE
        if (code === ResponseCode.SUCCESS || isTransient) verdict = { refusal: undefined, isForeign: false }
        else if (candidate === address) {
          verdict = { refusal: remark.trim(), isForeign: fields.get(REFUSED_BY_NODE) === undefined }
        }
        if (code === ResponseCode.SUCCESS) break
      } catch (error) {
        log.debug({ brokerName, address: candidate, reason: errorMessage(error) }, 'a broker node is unreachable')
        this.#client.closeIfUnresponsive(candidate, SILENCE_MS)
      }
      if (this.status !== undefined) break
    }
    const { refusal, isForeign } = verdict ?? this
    if (refusal !== undefined && refusal !== this.refusal) {
      log[isForeign ? 'info' : 'error']({ brokerName, address, reason: refusal }, 'a broker node refuses this proxy')
    }
    this.refusal = refusal
    this.isForeign = isForeign
    if (this.isForeign) return this.#helloAfter(FOREIGN_REDIAL_MS)
    this.#helloAfter(this.status === undefined && this.refusal === undefined ? REDIAL_MS : KEEP_ALIVE_MS)
  }

  #helloAfter(delayMs: number): void {
    this.#timer?.cancel()
    if (!this.#isClosed) this.#timer = this.#deps.clock.after(delayMs, () => void this.#hello())
  }
}
