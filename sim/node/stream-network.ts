/**
 * TCP-like streams between simulated hosts. Bytes are never lost or reordered; faults appear as delays, partitions and
 * resets.
 *
 * - Partition (`cuts`): data in one direction is held until the link heals.
 * - `reset`: connections between two hosts fail at both ends.
 * - Power loss: peers get no signal until the host is back and resets the connection.
 * - Process exit: the process's sockets close and peers see end-of-stream.
 */
import { crc32 } from 'node:zlib'
import type { Random } from '../../src/lib/prng.ts'
import type { ListenDeps, Listener, HostPort, Sockets, StreamSocket } from '../../src/net/sockets.ts'
import type { Counts } from '../world/counts.ts'
import { Cuts } from '../world/cuts.ts'
import type { ProcessClock } from '../world/process-clock.ts'
import type { Scheduler } from '../world/scheduler.ts'
import type { Trace } from '../world/trace.ts'
import { type Link, SimulatedSocket } from './simulated-socket.ts'

export interface StreamFaults {
  readonly maxDelayMs: number
  /** Fraction of chunks delayed by up to an additional `slowMs`. */
  readonly slowRate: number
  readonly slowMs: number
  /** Fraction of writes that are split into two chunks. */
  readonly sliceRate: number
}

export const calmStreams: StreamFaults = { maxDelayMs: 0.5, slowRate: 0, slowMs: 0, sliceRate: 0 }

/** A process on a host. Its network events run on its clock. */
export interface Endpoint {
  readonly host: string
  readonly clock: ProcessClock
}

interface Open {
  readonly endpoint: Endpoint
  readonly deps: ListenDeps
}

/** A scheduled delivery. It always delivers the oldest chunk of its flow, which preserves order. */
interface Journey {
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

export class StreamNetwork {
  readonly #deps: StreamNetworkDeps
  readonly #listeners = new Map<string, Open>()
  readonly #sockets = new Set<SimulatedSocket>()
  readonly cuts = new Cuts(() => this.#goOn())
  readonly #lastMs = new Map<string, number>()
  /** In-flight chunks of each flow, oldest first. */
  readonly #underWay = new Map<string, (() => void)[]>()
  /** Deliveries blocked by a partition. */
  #held: Journey[] = []
  #nextPort = 40_000
  faults = calmStreams

  constructor(deps: StreamNetworkDeps) {
    this.#deps = deps
  }

  /** Returns the socket API for one process. */
  socketsOf(endpoint: Endpoint): Sockets {
    return {
      connect: (place, connected) => this.#connect(endpoint, place).once('connect', connected),
      listen: (deps) => this.#listen(endpoint, deps),
    }
  }

  #goOn(): void {
    const held = this.#held
    this.#held = []
    for (const journey of held) this.#travel(journey)
  }

  /** Resets all connections between two hosts, at both ends. */
  reset(one: string, other: string): void {
    for (const socket of this.#sockets) {
      const { from, to } = socket.link
      if ((from === one && to === other) || (from === other && to === one)) socket.broken('ECONNRESET')
    }
  }

  /** Closes the sockets of an exited process. */
  die(endpoint: Endpoint): void {
    this.#forget(endpoint, (socket) => socket.peerEnds())
  }

  /** Drops the sockets of a powered-off process without notifying its peers. */
  vanish(endpoint: Endpoint): void {
    this.#forget(endpoint, () => {})
  }

  /** Mixes written bytes into the trace hash, which the determinism check compares. */
  wrote(bytes: Buffer): void {
    this.#deps.trace.stir(crc32(bytes))
  }

  unread(link: Link, bytes: number): void {
    this.#deps.onUnread(link, bytes)
  }

  /** Sends a chunk or end-of-stream from `socket` to its peer. */
  carry(socket: SimulatedSocket, arrive: () => void): void {
    const { flow, link } = socket
    const underWay = this.#underWay.get(flow) ?? []
    underWay.push(arrive)
    this.#underWay.set(flow, underWay)
    this.#travel({ from: link.from, to: link.to, flow })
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

  gone(socket: SimulatedSocket): void {
    this.#sockets.delete(socket)
    this.#lastMs.delete(socket.flow)
  }

  #forget(endpoint: Endpoint, note: (socket: SimulatedSocket) => void): void {
    for (const [place, open] of this.#listeners) if (open.endpoint === endpoint) this.#listeners.delete(place)
    for (const socket of this.#sockets) {
      if (socket.endpoint !== endpoint) continue
      this.#sockets.delete(socket)
      note(socket)
      socket.leave()
    }
  }

  #listen(endpoint: Endpoint, deps: ListenDeps): Promise<Listener> {
    const port = deps.port === 0 ? this.#nextPort++ : deps.port
    const place = `${endpoint.host}:${port}`
    if (this.#listeners.has(place)) return Promise.reject(fault('EADDRINUSE', place))
    const open: Open = { endpoint, deps }
    this.#listeners.set(place, open)
    return Promise.resolve({
      port,
      close: async () => {
        if (this.#listeners.get(place) === open) this.#listeners.delete(place)
      },
    })
  }

  #connect(endpoint: Endpoint, { host, port }: HostPort): StreamSocket {
    const localPort = this.#nextPort++
    const near = this.#socket(endpoint, { from: endpoint.host, to: host, localPort, remotePort: port })
    this.carry(near, () => {
      const open = this.#listeners.get(`${host}:${port}`)
      if (near.destroyed) return
      if (open === undefined) {
        this.#deps.scheduler.after(REFUSED_MS, () => near.broken('ECONNREFUSED'))
        return
      }
      const far = this.#socket(open.endpoint, { from: host, to: endpoint.host, localPort: port, remotePort: localPort })
      far.peer = near
      open.endpoint.clock.input(() => open.deps.accept(far))
      this.carry(far, () => near.connected(far))
    })
    return near
  }

  #socket(endpoint: Endpoint, link: SimulatedSocket['link']): SimulatedSocket {
    const socket = new SimulatedSocket({ network: this, endpoint, link })
    this.#sockets.add(socket)
    return socket
  }

  #travel(journey: Journey): void {
    const { from, to, flow } = journey
    if (this.cuts.has(from, to)) {
      this.#held.push(journey)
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
      if (this.cuts.has(from, to)) this.#held.push(journey)
      else this.#arrive(flow)
    })
  }

  #arrive(flow: string): void {
    const underWay = this.#underWay.get(flow)
    const arrive = underWay?.shift()
    if (underWay?.length === 0) this.#underWay.delete(flow)
    arrive?.()
  }
}

function fault(code: string, place: string): Error {
  return Object.assign(new Error(`${code}: ${place}`), { code })
}
