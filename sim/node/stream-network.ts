/**
 * TCP-like streams between simulated hosts. Bytes are never lost or reordered; faults appear as delays, partitions and
 * resets.
 *
 * - Partition (`partitions`): data in one direction is held until the link heals.
 * - `reset`: connections between two hosts fail at both ends.
 * - Power loss: peers get no signal until the host is back and resets the connection.
 * - Process exit: the process's sockets close and peers see end-of-stream.
 */
import { crc32 } from 'node:zlib'
import type { Random } from '../../src/lib/prng.ts'
import type { ListenDeps, Listener, HostPort, Sockets, StreamSocket } from '../../src/net/sockets.ts'
import type { Counts } from '../runtime/counts.ts'
import { Partitions } from '../runtime/partitions.ts'
import type { Scheduler } from '../runtime/scheduler.ts'
import type { Trace } from '../runtime/trace.ts'
import { type Link, SimulatedSocket, type Endpoint, type SocketNetwork } from './simulated-socket.ts'

export interface StreamFaults {
  readonly maxDelayMs: number
  /** Fraction of chunks delayed by up to an additional `slowMs`. */
  readonly slowRate: number
  readonly slowMs: number
  /** Fraction of writes that are split into two chunks. */
  readonly sliceRate: number
}

export const noStreamFaults: StreamFaults = { maxDelayMs: 0.5, slowRate: 0, slowMs: 0, sliceRate: 0 }

interface ListenerEntry {
  readonly endpoint: Endpoint
  readonly deps: ListenDeps
}

/** A scheduled delivery. It always delivers the oldest chunk of its flow, which preserves order. */
interface Delivery {
  readonly from: string
  readonly to: string
  readonly flow: string
}

export interface StreamNetworkDeps {
  readonly scheduler: Scheduler
  readonly random: Random
  readonly counts: Counts
  readonly trace: Trace
  /** Reports the bytes written to a connection but not yet read by its peer. */
  readonly onUnread: (link: Link, bytes: number) => void
}

const REFUSED_MS = 0.2

export class StreamNetwork implements SocketNetwork {
  readonly #deps: StreamNetworkDeps
  readonly #listeners = new Map<string, ListenerEntry>()
  readonly #sockets = new Set<SimulatedSocket>()
  readonly partitions = new Partitions(() => this.#resume())
  readonly #lastMs = new Map<string, number>()
  /** In-flight chunks of each flow, oldest first. */
  readonly #inFlight = new Map<string, (() => void)[]>()
  /** Deliveries blocked by a partition. */
  #blocked: Delivery[] = []
  #nextPort = 40_000
  faults = noStreamFaults
  /** May change the bytes of each write. */
  damage: ((link: Link, bytes: Buffer) => void) | undefined
  /** By host: the speed of each connection on which it sends. Unlimited by default. */
  readonly bytesPerMs = new Map<string, number>()
  /** By host: how long the turn takes that accepts its connection. The socket is read only in the next one. */
  readonly acceptingTurnMs = new Map<string, number>()

  constructor(deps: StreamNetworkDeps) {
    this.#deps = deps
  }

  /** Returns the socket API for one process. */
  socketsOf(endpoint: Endpoint): Sockets {
    return {
      connect: (address, connected) => this.#connect(endpoint, address).once('connect', connected),
      listen: (deps) => this.#listen(endpoint, deps),
    }
  }

  #resume(): void {
    const blocked = this.#blocked
    this.#blocked = []
    for (const delivery of blocked) this.#schedule(delivery)
  }

  /** Resets all connections between two hosts, at both ends. */
  reset(one: string, other: string): void {
    for (const socket of this.#sockets) {
      const { from, to } = socket.link
      if ((from === one && to === other) || (from === other && to === one)) socket.fail('ECONNRESET')
    }
  }

  /** Closes the sockets of an exited process. */
  closeProcess(endpoint: Endpoint): void {
    this.#detach(endpoint, (socket) => socket.sendEnd())
  }

  /** Drops the sockets of a powered-off process without notifying its peers. */
  powerOff(endpoint: Endpoint): void {
    this.#detach(endpoint, () => {})
  }

  /** Mixes written bytes into the trace hash, which the determinism check compares. */
  wrote(bytes: Buffer): void {
    this.#deps.trace.mix(crc32(bytes))
  }

  unread(link: Link, bytes: number): void {
    // Slow links are for entries that are larger than the window.
    if (!this.bytesPerMs.has(link.from)) this.#deps.onUnread(link, bytes)
  }

  /** Sends a chunk or end-of-stream from `socket` to its peer. */
  transmit(socket: SimulatedSocket, arrive: () => void, bytes = 0): void {
    const { flow, link } = socket
    const bytesPerMs = this.bytesPerMs.get(link.from)
    if (bytesPerMs !== undefined) {
      this.#lastMs.set(flow, Math.max(this.#deps.scheduler.nowMs, this.#lastMs.get(flow) ?? 0) + bytes / bytesPerMs)
    }
    const inFlight = this.#inFlight.get(flow) ?? []
    inFlight.push(arrive)
    this.#inFlight.set(flow, inFlight)
    this.#schedule({ from: link.from, to: link.to, flow })
  }

  /** A host counts as up if a process is listening on it. */
  isUp(host: string): boolean {
    return [...this.#listeners.values()].some(({ endpoint }) => endpoint.host === host)
  }

  get sliceRate(): number {
    return this.faults.sliceRate
  }

  get random(): Random {
    return this.#deps.random
  }

  remove(socket: SimulatedSocket): void {
    this.#sockets.delete(socket)
    this.#lastMs.delete(socket.flow)
  }

  #detach(endpoint: Endpoint, onDetach: (socket: SimulatedSocket) => void): void {
    for (const [address, listener] of this.#listeners) {
      if (listener.endpoint === endpoint) this.#listeners.delete(address)
    }
    for (const socket of this.#sockets) {
      if (socket.endpoint !== endpoint) continue
      this.#sockets.delete(socket)
      onDetach(socket)
      socket.detach()
    }
  }

  #listen(endpoint: Endpoint, deps: ListenDeps): Promise<Listener> {
    const port = deps.port === 0 ? this.#nextPort++ : deps.port
    const address = `${endpoint.host}:${port}`
    if (this.#listeners.has(address)) return Promise.reject(fault('EADDRINUSE', address))
    const listener: ListenerEntry = { endpoint, deps }
    this.#listeners.set(address, listener)
    return Promise.resolve({
      port,
      close: async () => {
        if (this.#listeners.get(address) === listener) this.#listeners.delete(address)
      },
    })
  }

  #connect(endpoint: Endpoint, { host, port }: HostPort): StreamSocket {
    const localPort = this.#nextPort++
    const client = this.#socket(endpoint, { from: endpoint.host, to: host, localPort, remotePort: port })
    this.transmit(client, () => {
      const listener = this.#listeners.get(`${host}:${port}`)
      if (client.destroyed) return
      if (listener === undefined) {
        this.#deps.scheduler.after(REFUSED_MS, () => client.fail('ECONNREFUSED'))
        return
      }
      const server = this.#socket(listener.endpoint, {
        from: host,
        to: endpoint.host,
        localPort: port,
        remotePort: localPort,
      })
      server.peer = client
      const { clock } = listener.endpoint
      clock.input(() => {
        listener.deps.accept(server)
        const turnMs = this.acceptingTurnMs.get(endpoint.host)
        if (turnMs !== undefined) clock.stall(turnMs)
      })
      this.transmit(server, () => client.connected(server))
    })
    return client
  }

  #socket(endpoint: Endpoint, link: SimulatedSocket['link']): SimulatedSocket {
    const socket = new SimulatedSocket({ network: this, endpoint, link })
    this.#sockets.add(socket)
    return socket
  }

  #schedule(delivery: Delivery): void {
    const { from, to, flow } = delivery
    if (this.partitions.has(from, to)) {
      this.#blocked.push(delivery)
      return
    }
    const { scheduler, random, counts } = this.#deps
    const { maxDelayMs, slowRate, slowMs } = this.faults
    const isSlow = slowRate > 0 && random.next() < slowRate
    if (isSlow) counts.add('delayed chunk')
    const delayMs = 0.02 + random.next() * maxDelayMs + (isSlow ? random.next() * slowMs : 0)
    const atMs = Math.max(scheduler.nowMs + delayMs, this.#lastMs.get(flow) ?? 0)
    this.#lastMs.set(flow, atMs)
    scheduler.at(atMs, () => {
      // Data in flight when a partition starts is retransmitted after it heals.
      if (this.partitions.has(from, to)) this.#blocked.push(delivery)
      else this.#arrive(flow)
    })
  }

  #arrive(flow: string): void {
    const inFlight = this.#inFlight.get(flow)
    const arrive = inFlight?.shift()
    if (inFlight?.length === 0) this.#inFlight.delete(flow)
    arrive?.()
  }
}

function fault(code: string, address: string): Error {
  return Object.assign(new Error(`${code}: ${address}`), { code })
}
