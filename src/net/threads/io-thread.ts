/** One I/O thread as the main thread sees it, and the connections that it has been handed. */
import { Buffer } from 'node:buffer'
import { Socket } from 'node:net'
import { Duplex } from 'node:stream'
import { MessageChannel, type MessagePort, Worker } from 'node:worker_threads'
import { assert } from '../../lib/assert.ts'
import { type Clock, machineMs } from '../../lib/clock.ts'
import { formatErrorForLog } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type { Waited } from '../arrivals.ts'
import type { StreamSocket } from '../sockets.ts'
import type { LoadedCertificate } from '../tls/server-sockets.ts'
import { Channel, channelEnds } from './channel.ts'
import { type AgentModule, FromThread, type Opened, type ThreadData, ToThread, type Transfer } from './notices.ts'

export interface IoThreadDeps {
  readonly number: number
  /** The module that the thread runs. It calls `mainThread`. */
  readonly entry: URL
  /** Cloned for the thread. */
  readonly setup: unknown
  readonly threads: number
  readonly ledger: SharedArrayBuffer
  readonly agent: AgentModule | undefined
  readonly clock: Clock
  readonly log: Log
}

export class IoThread {
  readonly number: number
  /** See `MainThread.id`. */
  readonly id: number
  readonly channel: Channel
  readonly startedMs: number
  /** Resolves once the thread serves connections. */
  readonly ready: Promise<void>
  /** Resolves with the reason once the thread has ended, and its connections with it. */
  readonly ended: Promise<string>
  isReady = false
  /** As last reported. */
  isMemoryTight = false
  isBusy = false
  readonly #clock: Clock
  readonly #worker: Worker
  readonly #socketPort: MessagePort
  readonly #lost = Promise.withResolvers<void>()
  readonly #sockets = new Map<number, HandedSocket>()
  /** The ids of the sockets for which the thread has reported neither `opened` nor `closed`. */
  readonly #unconfirmed = new Set<number>()
  /** Those of them whose stand-ins are closed. */
  readonly #abandoned = new Set<number>()
  #certificate: LoadedCertificate | undefined
  #lastId = 0
  #failure: string | undefined

  /** Throws if the system cannot create a thread. */
  constructor({ number, entry, setup, threads, ledger, agent, clock, log }: IoThreadDeps) {
    this.number = number
    this.#clock = clock
    this.startedMs = clock.monotonicMs()
    const [end, otherEnd] = channelEnds()
    const { port1, port2: sockets } = new MessageChannel()
    const workerData: ThreadData<unknown> = {
      ioThread: number,
      end: otherEnd,
      sockets,
      threads,
      ledger,
      bufferPoolBytes: Buffer.poolSize,
      clockOffsetMs: this.#clockOffsetMs(),
      setup,
      agent,
    }
    const worker = new Worker(entry, { name: `io-${number}`, workerData, transferList: [sockets], execArgv: [] })
    const channel = new Channel({ end, wakeOther: () => worker.postMessage(0, []), clock })
    this.id = worker.threadId
    this.#worker = worker
    this.#socketPort = port1
    this.channel = channel
    worker.on('message', () => channel.wake())
    worker.on('error', (error) => {
      this.#failure ??= formatErrorForLog(error)
    })
    this.ended = new Promise((resolve) => worker.once('exit', (code) => resolve(this.#exited(code))))
    this.ready = new Promise((resolve) =>
      channel.on(FromThread.ready, () => {
        this.isReady = true
        resolve()
      }),
    )
    channel.on(FromThread.beat, () => {})
    channel.on(FromThread.log, ([level, fields, message]) => log[level]({ ioThread: number, ...fields }, message))
    channel.on(FromThread.opened, ([id, opened]) => this.#confirm(id)?.open(opened))
    channel.on(FromThread.closed, ([id]) => this.#confirm(id)?.destroy())
    channel.on(FromThread.load, ([isMemoryTight, isBusy]) => Object.assign(this, { isMemoryTight, isBusy }))
  }

  /** It has failed or was terminated, and has not exited yet. */
  get isEnding(): boolean {
    return this.#failure !== undefined
  }

  /** Resolves once its channel and connections are closed. In native code, the thread itself can end much later. */
  get lost(): Promise<void> {
    return this.#lost.promise
  }

  /** Including those in a handshake. */
  get connections(): number {
    return this.#sockets.size
  }

  /** The time in which its event loop was not waiting for events. */
  get busyMs(): number {
    return this.#worker.performance.eventLoopUtilization().active
  }

  /** The descriptors that no port counts any more, and that wait for the thread to close them. */
  get abandonedSockets(): number {
    return this.#abandoned.size
  }

  /** The stand-in for `socket`, which the port must admit before `handOver`. */
  standIn(socket: StreamSocket): HandedSocket {
    const id = ++this.#lastId
    const handed = new HandedSocket(this, id, socket, () => {
      this.#sockets.delete(id)
      if (this.#unconfirmed.delete(id)) this.#abandoned.add(id)
      this.channel.send(ToThread.close, [id])
    })
    this.#sockets.set(id, handed)
    return handed
  }

  /** Moves `socket`, which must not have been read, to the thread. */
  handOver(socket: StreamSocket, { id }: HandedSocket, port: string, waited: Waited): void {
    assert(socket instanceof Socket, 'only a TCP socket can move to a thread')
    const handle: { close(): void } = Reflect.get(socket, '_handle')
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the types of Node.js do not list it yet
    this.#socketPort.postMessage([id, socket] satisfies Transfer, [socket as never])
    // A transfer duplicates the descriptor. If none is left, Node.js silently posts nothing and leaks the handle.
    handle.close()
    this.#unconfirmed.add(id)
    this.channel.send(ToThread.socket, [port, id, waited])
  }

  /** The thread does not read the files itself, so that it has exactly what the main thread has accepted. */
  useCertificate(certificate: LoadedCertificate): void {
    if (certificate === this.#certificate) return
    this.#certificate = certificate
    const { cert, key, passphrase, ca } = certificate
    this.channel.send(ToThread.certificate, [{ cert, key, passphrase, ca }])
  }

  beat(): void {
    this.channel.send(ToThread.beat, [this.#clockOffsetMs()])
  }

  /** Ends the thread wherever it is. In native code that takes effect late, so its connections do not wait for it. */
  terminate(reason: string): void {
    this.#failure ??= reason
    void this.#worker.terminate()
    this.#disconnect()
  }

  #confirm(id: number): HandedSocket | undefined {
    this.#unconfirmed.delete(id)
    this.#abandoned.delete(id)
    return this.#sockets.get(id)
  }

  #clockOffsetMs(): number {
    return this.#clock.nowMs() - machineMs()
  }

  #exited(code: number): string {
    this.channel.drain()
    this.#socketPort.close()
    this.#disconnect()
    return this.#failure ?? `exit code ${code}`
  }

  #disconnect(): void {
    this.isReady = false
    this.isMemoryTight = false
    this.isBusy = false
    this.channel.close()
    for (const socket of this.#sockets.values()) socket.destroy()
    this.#lost.resolve()
  }
}

/**
 * Stands in, on the main thread, for a socket that an I/O thread owns. It carries no bytes. The listener layer counts,
 * evicts and closes it like any other, so its limits hold for all threads together.
 */
export class HandedSocket extends Duplex implements StreamSocket {
  readonly thread: IoThread
  readonly id: number
  readonly localAddress: string
  readonly localPort: number
  remoteAddress: string | undefined
  remotePort: number | undefined
  hasNodeCertificate = false
  servedBy: string | undefined
  readonly #onDestroy: () => void

  constructor(thread: IoThread, id: number, socket: StreamSocket, onDestroy: () => void) {
    super()
    this.thread = thread
    this.id = id
    this.localAddress = socket.localAddress ?? ''
    this.localPort = socket.localPort ?? 0
    this.remoteAddress = socket.remoteAddress
    this.remotePort = socket.remotePort
    this.#onDestroy = onDestroy
  }

  /** Emits `opened`. */
  open(opened: Opened): void {
    Object.assign(this, opened).emit('opened')
  }

  setNoDelay(): void {}

  override _read(): void {}

  /** Emits `lost` at once, whereas `close` follows the other notices of the batch. */
  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#onDestroy()
    this.emit('lost')
    done(error)
  }
}
