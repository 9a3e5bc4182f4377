/**
 * The main thread as an I/O thread sees it: the source of its sockets, certificate and time, and the sink of its log.
 */
import { Buffer } from 'node:buffer'
import { exit } from 'node:process'
import { createSecureContext } from 'node:tls'
import { type MessagePort, parentPort, receiveMessageOnPort, threadId, workerData } from 'node:worker_threads'
import { present } from '../../lib/assert.ts'
import { type Clock, machineMs, systemClock } from '../../lib/clock.ts'
import { isObject } from '../../lib/guards.ts'
import type { Log } from '../../lib/log.ts'
import { Arrivals, type Waited } from '../arrivals.ts'
import { type ListenDeps, nodeSockets, type Sockets, type StreamSocket } from '../sockets.ts'
import type { LoadedCertificate } from '../tls/server-sockets.ts'
import { budgetLedger } from './budget-ledger.ts'
import { Channel } from './channel.ts'
import { BEAT_MS, FromThread, type ThreadData, ToThread, type Transfer } from './notices.ts'

/** What a thread serves. */
export interface Served {
  /** See `Port`. */
  readonly isMemoryTight: boolean
  readonly isBusy: boolean
  close(graceMs: number): Promise<void>
}

/** Undefined unless this is an I/O thread. `Setup` is what its `IoThreads` were given. */
export function mainThread<Setup>(): MainThread<Setup> | undefined {
  const data: ThreadData<Setup> | null = workerData
  return parentPort !== null && isObject(data) && 'ioThread' in data ? new MainThread(data, parentPort) : undefined
}

export class MainThread<Setup = unknown> {
  /** Unique in the process. */
  readonly id = threadId
  readonly setup: Setup
  readonly channel: Channel
  /** Has the server's time. Monotonic times mean the same on all threads. */
  readonly clock: Clock
  readonly log: Log
  /** For `serverSockets`. */
  readonly certificates: { readonly current: LoadedCertificate }
  readonly #data: ThreadData<Setup>
  readonly #parent: MessagePort
  readonly #ports = new Map<string, ListenDeps>()
  /** Closes a connection, by its id. */
  readonly #closers = new Map<number, () => void>()
  readonly #ids = new WeakMap<object, number>()
  /** Taken from the port in place of a missing one. */
  #nextTransfer: Transfer | undefined
  #arrivals: Arrivals | undefined
  #layers = 0
  #served: Served | undefined
  #load = { isMemoryTight: false, isBusy: false }
  #certificate: LoadedCertificate | undefined

  constructor(data: ThreadData<Setup>, parent: MessagePort) {
    Buffer.poolSize = data.bufferPoolBytes
    this.#data = data
    this.#parent = parent
    this.setup = data.setup
    let offsetMs = data.clockOffsetMs
    this.clock = { ...systemClock, nowMs: () => Math.floor(machineMs() + offsetMs) }
    const channel = new Channel({ end: data.end, wakeOther: () => parent.postMessage(0, []), clock: this.clock })
    this.channel = channel
    const logAt = (level: keyof Log) => (fields: object, message: string) =>
      channel.send(FromThread.log, [level, fields, message])
    this.log = { debug: logAt('debug'), info: logAt('info'), warn: logAt('warn'), error: logAt('error') }
    const current = (): LoadedCertificate => present(this.#certificate, 'the certificate precedes the connections')
    this.certificates = {
      get current() {
        return current()
      },
    }
    channel.on(ToThread.beat, ([clockOffsetMs]) => {
      offsetMs = clockOffsetMs
    })
    channel.on(ToThread.certificate, ([files]) => {
      this.#certificate = { ...files, context: createSecureContext(files) }
    })
    channel.on(ToThread.term, ([term]) => this.#arrivals?.deposed(term))
    channel.on(ToThread.socket, ([port, id, waited]) => this.#adopt(port, id, waited))
    channel.on(ToThread.close, ([id]) => this.#closers.get(id)?.())
    channel.on(ToThread.stop, ([graceMs]) => void this.#stop(graceMs))
  }

  /** The number of I/O threads, this one included. */
  get threads(): number {
    return this.#data.threads
  }

  /** For `Listeners.shareBudgets`, once for each listener layer of this thread. */
  otherThreads(): ReturnType<typeof budgetLedger> {
    return budgetLedger(this.#data.ledger, this.#data.ioThread, this.clock, this.#layers++)
  }

  /** Resolves with what the `AgentModule` replaces on this thread, if there is one. */
  async attachAgent<Parts>(): Promise<Partial<Parts>> {
    const { agent } = this.#data
    return agent === undefined
      ? {}
      : (await import(/* webpackIgnore: true */ agent.url)).attachThreadAgent(this, agent.data)
  }

  /** The stamps of this thread's requests. They follow the term of the main thread. */
  arrivals(holdMs: number): Arrivals {
    return (this.#arrivals ??= new Arrivals(this.clock, holdMs))
  }

  /** For the port that the main thread knows as `name`. Listening binds nothing. */
  sockets(name: string): Sockets {
    return {
      connect: (endpoint, connected) => nodeSockets.connect(endpoint, connected),
      listen: (deps) => {
        this.#ports.set(name, deps)
        return Promise.resolve({ port: deps.port, close: () => Promise.resolve(void this.#ports.delete(name)) })
      },
    }
  }

  /**
   * Reports that the handshakes of a connection have ended, and returns its id. The main thread then admits it, or
   * calls `close`.
   */
  opened(socket: StreamSocket, close: () => void, servedBy?: string): number {
    const id = present(this.#ids.get(socket.tcpSocket ?? socket), 'the id of a socket')
    const { remoteAddress, remotePort, hasNodeCertificate = false } = socket
    if (this.#closers.has(id)) this.#closers.set(id, close)
    this.channel.send(FromThread.opened, [id, { remoteAddress, remotePort, hasNodeCertificate, servedBy }])
    return id
  }

  /** Reports the end of a connection without waiting for its socket to close. */
  closed(id: number): void {
    if (this.#closers.delete(id)) this.channel.send(FromThread.closed, [id])
  }

  /** Starts to read notices. Call it once the ports listen, and every notice has its receiver. */
  serve(served: Served): void {
    this.#served = served
    this.#parent.on('message', () => this.channel.wake())
    this.clock.every(BEAT_MS, () => {
      this.channel.send(FromThread.beat, [])
      this.reportLoad()
    })
    this.channel.send(FromThread.ready, [])
    this.channel.wake()
  }

  /** Tells the main thread if the load has changed. */
  reportLoad(): void {
    const { isMemoryTight, isBusy } = this.#served ?? this.#load
    if (isMemoryTight === this.#load.isMemoryTight && isBusy === this.#load.isBusy) return
    this.#load = { isMemoryTight, isBusy }
    this.channel.send(FromThread.load, [isMemoryTight, isBusy])
  }

  #adopt(name: string, id: number, waited: Waited): void {
    this.#nextTransfer ??= receiveMessageOnPort(this.#data.sockets)?.message
    if (this.#nextTransfer?.[0] !== id) return this.channel.send(FromThread.closed, [id])
    const [, socket] = this.#nextTransfer
    this.#nextTransfer = undefined
    this.#ids.set(socket, id)
    this.#closers.set(id, () => socket.destroy())
    socket.on('error', () => {}).once('close', () => this.closed(id))
    this.#arrivals?.of(socket, waited)
    const port = this.#ports.get(name)
    if (port === undefined) socket.destroy()
    else port.accept(socket)
  }

  async #stop(graceMs: number): Promise<void> {
    await this.#served?.close(graceMs)
    this.channel.publish()
    // On a thread, this ends only the thread.
    exit(0)
  }
}
