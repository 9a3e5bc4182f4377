/**
 * The I/O threads of a server (docs/internals/runtime.md). The main thread accepts each connection and hands it to one
 * of them. A thread that fails or hangs is replaced, which closes its connections.
 */
import { type Clock, type Timer, withKeepAlive } from '../../lib/clock.ts'
import { defineErrors, errorMessage } from '../../lib/errors.ts'
import { Liveness } from '../../lib/liveness.ts'
import type { Log } from '../../lib/log.ts'
import { countCrash, restartDelayMs } from '../../lib/restart-backoff.ts'
import type { Arrivals } from '../arrivals.ts'
import { ConnectionLimiter } from '../connection-limiter.ts'
import type { Metric } from '../metrics/exposition.ts'
import { type ListenDeps, plainHost, type Sockets, type StreamSocket } from '../sockets.ts'
import type { LoadedCertificate } from '../tls/server-sockets.ts'
import { budgetLedger, clearLedger, ledgerMemory } from './budget-ledger.ts'
import type { Notice } from './channel.ts'
import { ioThreadFamilies } from './families.ts'
import { type HandedSocket, IoThread } from './io-thread.ts'
import { type AgentModule, BEAT_MS, ToThread } from './notices.ts'

export const ioThreadErrors = defineErrors({
  IO_THREAD_FAILED: {
    doc: 'I/O threads failed to start, so the server has stopped. Give it more memory, or lower ioThreads.',
    retriable: false,
  },
})

/** The way in for the faults of a local cluster. */
export interface ThreadAgent {
  readonly module: AgentModule
  /** See `IoThreads.onThread`. */
  onThread(thread: IoThread): void
}

export interface IoThreadsDeps {
  readonly count: number
  /** The module that each thread runs. */
  readonly entry: URL
  /** Called for each thread. */
  readonly setup: () => unknown
  readonly agent?: ThreadAgent | undefined
  /** Plain TCP. The threads read the PROXY header and do TLS. */
  readonly sockets: Sockets
  readonly certificates: { readonly current: LoadedCertificate } | undefined
  readonly arrivals: Arrivals
  readonly clock: Clock
  readonly log: Log
}

/** A thread and its replacements. */
interface Slot {
  readonly number: number
  thread: IoThread | undefined
  /** `Channel.received` at the last check. */
  received: number
  restart?: Timer
  restarts: number
  consecutiveCrashes: number
  /** Since a thread of this slot was last ready. */
  starts: number
}

/** After this silence, a thread gets no new connections while another responds. */
const UNRESPONSIVE_MS = 3 * BEAT_MS
const SILENCE_MAX_MS = 10_000
const START_MAX_MS = 60_000
/** With the delays between them, they take six seconds. */
const STARTS_MAX = 6
/** Per thread. The descriptors come from the reserve of the log. */
const ABANDONED_SOCKETS_MAX = 128
/** In addition to the time that the requests in flight get. */
const STOP_MARGIN_MS = 2_000
/** Responses wait for the threads to take them. Above this, further ones should be small. */
const BACKLOG_BYTES_TIGHT = 16 * 1024 * 1024

export class IoThreads {
  /** For the main thread's `Listeners.shareBudgets`. */
  readonly otherThreads: ReturnType<typeof budgetLedger>
  readonly #deps: IoThreadsDeps
  readonly #ledger: SharedArrayBuffer
  readonly #slots: readonly Slot[]
  readonly #liveness: Liveness<IoThread>
  readonly #listeners: ((thread: IoThread) => void)[] = []
  /** The connections that have not ended their handshakes. */
  readonly #pending = new ConnectionLimiter<StreamSocket>()
  readonly #ports = new Map<string, ListenDeps>()
  readonly #failed = Promise.withResolvers<Error>()
  #state: 'starting' | 'running' | 'stopping' = 'starting'

  constructor(deps: IoThreadsDeps) {
    this.#deps = deps
    this.#ledger = ledgerMemory(deps.count)
    this.otherThreads = budgetLedger(this.#ledger, 0, deps.clock)
    this.#slots = Array.from({ length: deps.count }, (_, at) => ({
      number: at + 1,
      thread: undefined,
      received: 0,
      restarts: 0,
      consecutiveCrashes: 0,
      starts: 0,
    }))
    this.#liveness = new Liveness({
      clock: deps.clock,
      periodMs: BEAT_MS,
      peers: () => this.#beat(),
      timeoutMs: ({ isReady }) => (isReady ? SILENCE_MAX_MS : START_MAX_MS),
      checked: (silent) => silent.forEach((thread) => thread.terminate('it has stopped responding')),
    })
    deps.arrivals.onDeposed((term) => this.broadcast(ToThread.term, [term]))
  }

  get threads(): IoThread[] {
    return this.#slots.flatMap(({ thread }) => thread ?? [])
  }

  /**
   * Resolves with `IO_THREAD_FAILED` if no thread is left and none can be started. A node must then stop, because it
   * would otherwise lead a group whose clients it cannot serve.
   */
  get failed(): Promise<Error> {
    return this.#failed.promise
  }

  /** See `Port.isMemoryTight`. */
  get isMemoryTight(): boolean {
    const backlogBytes = this.#slots.reduce((sum, { thread }) => sum + (thread?.channel.backlogBytes ?? 0), 0)
    return backlogBytes > BACKLOG_BYTES_TIGHT || this.#slots.some(({ thread }) => thread?.isMemoryTight === true)
  }

  /** See `Port.isBusy`. */
  get isBusy(): boolean {
    return this.#slots.some(({ thread }) => thread?.isBusy === true)
  }

  /** Calls `listener` for each thread before any of its notices is read. Call it before `start`. */
  onThread(listener: (thread: IoThread) => void): void {
    this.#listeners.push(listener)
  }

  broadcast<Args extends readonly unknown[]>(notice: Notice<Args>, args: NoInfer<Args>): void {
    for (const { channel } of this.threads) channel.send(notice, args)
  }

  /** For the port that the threads know as `name`. The sockets that it accepts are `HandedSocket`s. */
  sockets(name: string): Sockets {
    const { sockets } = this.#deps
    return {
      connect: (endpoint, connected) => sockets.connect(endpoint, connected),
      listen: async (deps) => {
        const handshakes = new Set<HandedSocket>()
        this.#ports.set(name, deps)
        const accept = (socket: StreamSocket): void => this.#accept(socket, name, deps, handshakes)
        const { host, port, failed } = deps
        const listener = await sockets.listen({ host, port, failed, accept, leavesUnread: true })
        return {
          port: listener.port,
          close() {
            for (const socket of handshakes) socket.destroy()
            return listener.close()
          },
        }
      },
    }
  }

  /** Resolves when every thread is ready. Rejects with `IO_THREAD_FAILED`; call `stop` in that case too. */
  async start(): Promise<void> {
    this.#liveness.start()
    for (const slot of this.#slots) this.#spawn(slot)
    const failure = await Promise.race([this.failed, Promise.all(this.threads.map(({ ready }) => ready))])
    if (failure instanceof Error) throw failure
    if (this.#state === 'starting') this.#state = 'running'
  }

  /** Gives the requests in flight `graceMs`, and terminates the threads that take too long. */
  async stop(graceMs = 0): Promise<void> {
    const { clock } = this.#deps
    const { threads } = this
    if (this.#state === 'starting') this.#fail('it was stopped')
    this.#state = 'stopping'
    this.#liveness.stop()
    for (const { restart } of this.#slots) restart?.cancel()
    this.broadcast(ToThread.stop, [graceMs])
    for (const thread of threads) if (!thread.isReady) thread.terminate('it was stopped')
    const deadline = clock.after(graceMs + STOP_MARGIN_MS, () => {
      for (const thread of threads) thread.terminate('it did not stop in time')
    })
    // A thread that is stuck in native code must not keep the server from flushing its log.
    const stopped = Promise.withResolvers<unknown>()
    const lastDeadline = clock.after(graceMs + 2 * STOP_MARGIN_MS, () => stopped.resolve(undefined))
    void Promise.all(threads.map(({ ended }) => ended)).then(stopped.resolve)
    await withKeepAlive(clock, () => stopped.promise)
    deadline.cancel()
    lastDeadline.cancel()
  }

  metrics(): Metric[] {
    const values = {
      raftmq_io_thread_ready: ({ thread }: Slot) => Number(thread !== undefined && this.#responds(thread)),
      raftmq_io_thread_connections: ({ thread }: Slot) => thread?.connections ?? 0,
      raftmq_io_thread_busy_seconds_total: ({ thread }: Slot) => (thread?.busyMs ?? 0) / 1_000,
      raftmq_io_thread_restarts_total: ({ restarts }: Slot) => restarts,
    }
    return ioThreadFamilies.map((family) => ({
      ...family,
      samples: this.#slots.map((slot) => ({ labels: { thread: `${slot.number}` }, value: values[family.name](slot) })),
    }))
  }

  #accept(socket: StreamSocket, name: string, port: ListenDeps, handshakes: Set<HandedSocket>): void {
    const { arrivals, certificates } = this.#deps
    const thread = this.#leastUsed()
    socket.on('error', () => {})
    if (thread === undefined) return void socket.destroy()
    const handed = thread.standIn(socket)
    if (port.admits?.(handed, this.#pending) === false) return void socket.destroy()
    const settle = (): void => {
      handshakes.delete(handed)
      this.#pending.delete(handed)
    }
    handshakes.add(handed)
    this.#pending.add(handed, plainHost(handed.remoteAddress))
    handed.once('lost', settle).once('opened', () => {
      settle()
      const serving = this.#ports.get(handed.servedBy ?? name) ?? port
      serving.accept(handed)
    })
    if (certificates !== undefined) thread.useCertificate(certificates.current)
    thread.handOver(socket, handed, name, arrivals.of(handed).waited)
  }

  #leastUsed(): IoThread | undefined {
    const threads = this.threads.filter(
      ({ isEnding, abandonedSockets }) => !isEnding && abandonedSockets < ABANDONED_SOCKETS_MAX,
    )
    const responsive = threads.filter((thread) => this.#responds(thread))
    return (responsive.length > 0 ? responsive : threads).toSorted((a, b) => a.connections - b.connections)[0]
  }

  #responds(thread: IoThread): boolean {
    return thread.isReady && this.#liveness.silentMs(thread) < UNRESPONSIVE_MS
  }

  /** Returns the threads, after it has noted which of them have sent anything since the last call. */
  #beat(): IoThread[] {
    const { certificates } = this.#deps
    for (const slot of this.#slots) {
      const { thread } = slot
      if (thread === undefined) continue
      if (thread.channel.received !== slot.received) this.#liveness.heardFrom(thread)
      slot.received = thread.channel.received
      thread.beat()
      // Also for the connections that the thread opens.
      if (certificates !== undefined) thread.useCertificate(certificates.current)
    }
    return this.threads
  }

  #spawn(slot: Slot): void {
    const { entry, setup, agent, arrivals, certificates, clock, log } = this.#deps
    let thread: IoThread
    slot.starts++
    try {
      thread = new IoThread({
        number: slot.number,
        entry,
        setup: setup(),
        threads: this.#slots.length,
        ledger: this.#ledger,
        agent: agent?.module,
        clock,
        log,
      })
    } catch (error) {
      return this.#replace(slot, 0, errorMessage(error))
    }
    slot.thread = thread
    slot.received = 0
    thread.channel.send(ToThread.term, [arrivals.term])
    if (certificates !== undefined) thread.useCertificate(certificates.current)
    for (const listener of this.#listeners) listener(thread)
    agent?.onThread(thread)
    void thread.ready.then(() => {
      slot.starts = 0
      this.#liveness.heardFrom(thread)
    })
    void thread.ended.then((reason) => this.#replace(slot, clock.monotonicMs() - thread.startedMs, reason))
  }

  #replace(slot: Slot, uptimeMs: number, reason: string): void {
    const { clock, log } = this.#deps
    slot.thread = undefined
    clearLedger(this.#ledger, slot.number)
    if (this.#state === 'stopping') return
    if (this.#state === 'starting') return this.#fail(reason)
    if (this.#slots.every(({ starts }) => starts >= STARTS_MAX)) this.#fail(reason)
    slot.restarts++
    slot.consecutiveCrashes = countCrash(slot.consecutiveCrashes, uptimeMs)
    const delayMs = restartDelayMs(slot.consecutiveCrashes)
    log.error({ ioThread: slot.number, reason, delayMs }, 'an I/O thread has ended with its connections, replacing it')
    slot.restart = clock.after(delayMs, () => this.#spawn(slot))
  }

  #fail(reason: string): void {
    this.#failed.resolve(ioThreadErrors.create('IO_THREAD_FAILED', `an I/O thread failed to start: ${reason}`))
  }
}
