/**
 * Keeps a client on one I/O thread, its *home*, because a gateway holds its telemetry stream, its settings and the
 * messages that it renews. The home is the first thread that the client calls, for as long as that knows the client.
 *
 * Usually that thread has the client's only connection. A call that arrives at another thread is read, authenticated
 * and charged there, and handled at the home. That happens after a reconnect, with two addresses for one server, and
 * behind a balancer of calls such as nginx's `grpc_pass`.
 */
import type { Principal } from '../../broker/foundation/api/context.ts'
import { present } from '../../lib/assert.ts'
import type { Clock } from '../../lib/clock.ts'
import { notice } from '../../net/threads/channel.ts'
import type { Siblings } from '../../net/threads/siblings.ts'
import { Call, type CallConnection, type CallHead, type GrpcStatus } from './call.ts'
import { methodDefinitions } from './definitions.ts'
import { Session } from '../routing/session.ts'

interface Passed extends Pick<CallHead, 'startedAtMs' | 'deadlineMs' | 'arrival'> {
  readonly connection: readonly [id: number, remoteHost: string, remotePort: number]
  readonly method: string
  /** JSON, because the client chooses the names. */
  readonly headers: string
  readonly principal: Principal
  readonly isOverdue: boolean
}

const ToHome = {
  /** The body is one request of the call. */
  request: notice<[call: number, passed: Passed]>('grpc.request'),
  interrupt: notice<[call: number]>('grpc.interrupt'),
  closed: notice<[call: number]>('grpc.closed'),
  sent: notice<[call: number, isComplete: boolean]>('grpc.sent'),
  disconnected: notice<[connection: number]>('grpc.disconnected'),
  pong: notice<[connection: number, ping: number, isAnswered: boolean]>('grpc.pong'),
} as const

const FromHome = {
  write: notice<[call: number]>('grpc.write'),
  end: notice<[call: number, code: GrpcStatus, details: string]>('grpc.end'),
  handled: notice<[call: number]>('grpc.handled'),
  ping: notice<[connection: number, ping: number]>('grpc.ping'),
} as const

export interface HomesDeps {
  readonly siblings: Siblings
  readonly clock: Clock
  /** Limits what the requests of other threads grow to, by decompression. */
  readonly bufferBytesMax: number
  /** Handles a request that another thread has authenticated. Must not reject. */
  readonly handle: (call: Call, request: Buffer, principal: Principal) => Promise<void>
}

/** What this thread shares with another, by id. */
class Sibling {
  /** Ours, which it handles. */
  readonly connections = new Map<number, CallConnection>()
  readonly calls = new Map<number, Call>()
  readonly handling = new Map<number, () => void>()
  /** Its own, which we handle. */
  readonly guestConnections = new Map<number, GuestConnection>()
  readonly guestCalls = new Map<number, GuestCall>()
}

export class Homes {
  readonly #deps: HomesDeps
  readonly #siblings = new Map<number, Sibling>()
  readonly #ids = new WeakMap<object, number>()
  readonly #methods = new Map(methodDefinitions().map((method) => [method.name, method]))
  readonly #budget: { leftBytes: number }
  #lastId = 0

  constructor(deps: HomesDeps) {
    const { siblings } = deps
    this.#deps = deps
    this.#budget = { leftBytes: deps.bufferBytesMax }
    siblings.on(ToHome.request, (from, [id, passed], body) => void this.#handle(from, id, passed, body))
    siblings.on(ToHome.interrupt, (from, [id]) => this.#of(from).guestCalls.get(id)?.interrupt?.())
    siblings.on(ToHome.closed, (from, [id]) => this.#of(from).guestCalls.get(id)?.close())
    siblings.on(ToHome.sent, (from, [id, isComplete]) => this.#of(from).guestCalls.get(id)?.sent(isComplete))
    siblings.on(ToHome.disconnected, (from, [id]) => this.#of(from).guestConnections.get(id)?.close())
    siblings.on(ToHome.pong, (from, [id, ...pong]) =>
      this.#of(from)
        .guestConnections.get(id)
        ?.pong(...pong),
    )
    siblings.on(FromHome.write, (from, [id], body) => this.#of(from).calls.get(id)?.writeFrames(body))
    siblings.on(FromHome.end, (from, [id, code, details]) => this.#of(from).calls.get(id)?.end(code, details))
    siblings.on(FromHome.handled, (from, [id]) => this.#of(from).handling.get(id)?.())
    siblings.on(FromHome.ping, (from, [id, ping]) => {
      const pinging = this.#of(from).connections.get(id)?.ping()
      void pinging?.then((isAnswered) => siblings.send(from, ToHome.pong, [id, ping, isAnswered]))
    })
    siblings.onGone((thread) => this.#lose(thread))
  }

  /** Resolves when `home` has handled the request, or has ended. */
  async pass(home: number, call: Call, request: Buffer, known: Pick<Passed, 'principal' | 'isOverdue'>): Promise<void> {
    const { siblings } = this.#deps
    const { connections, calls, handling } = this.#of(home)
    const { connection, method, headers, startedAtMs, deadlineMs, arrival } = call
    const id = this.#idOf(call)
    const connectionId = this.#idOf(connection)
    const passed: Passed = {
      connection: [connectionId, connection.remoteHost, connection.remotePort],
      method: method.name,
      headers: JSON.stringify(headers),
      startedAtMs,
      deadlineMs,
      arrival,
      ...known,
    }
    const handled = new Promise<void>((resolve) => handling.set(id, resolve))
    siblings.send(home, ToHome.request, [id, passed], request)
    if (!connections.has(connectionId)) {
      connections.set(connectionId, connection)
      connection.onClose(() => {
        if (connections.delete(connectionId)) siblings.send(home, ToHome.disconnected, [connectionId])
      })
    }
    if (!calls.has(id)) {
      calls.set(id, call)
      call.interrupt = () => siblings.send(home, ToHome.interrupt, [id])
      call.onClose(() => {
        if (method.requestStream || handling.has(id)) siblings.send(home, ToHome.closed, [id])
      })
      call.onSent((isComplete) => {
        if (calls.delete(id)) siblings.send(home, ToHome.sent, [id, isComplete])
      })
    }
    await handled
    handling.delete(id)
  }

  async #handle(from: number, id: number, passed: Passed, request: Buffer): Promise<void> {
    const { siblings, clock, handle } = this.#deps
    const { guestConnections, guestCalls } = this.#of(from)
    const [connectionId, remoteHost, remotePort] = passed.connection
    const connection = guestConnections.getOrInsertComputed(connectionId, () => {
      const guest = new GuestConnection({ remoteHost, remotePort }, (ping) =>
        siblings.send(from, FromHome.ping, [connectionId, ping]),
      )
      guest.onClose(() => guestConnections.delete(connectionId))
      return guest
    })
    const call = guestCalls.getOrInsertComputed(id, () => {
      const method = present(this.#methods.get(passed.method), 'the method of a call')
      const head = { ...passed, method, connection, headers: JSON.parse(passed.headers) }
      const guest = new GuestCall(head, clock, { siblings, from, id, budget: this.#budget })
      guest.onSent(() => guestCalls.delete(id))
      return guest
    })
    await handle(call, request, passed.principal)
    call.handled()
  }

  /** The outcome of the calls that the thread was handling is unknown, as if their connection had failed. */
  #lose(thread: number): void {
    const { connections, calls, handling, guestConnections, guestCalls } = this.#of(thread)
    this.#siblings.delete(thread)
    connections.clear()
    for (const call of calls.values()) call.end('UNAVAILABLE', 'the thread of this client has ended')
    for (const resolve of handling.values()) resolve()
    for (const call of guestCalls.values()) call.sent(false)
    for (const connection of guestConnections.values()) connection.close()
  }

  #of(thread: number): Sibling {
    return this.#siblings.getOrInsertComputed(thread, () => new Sibling())
  }

  #idOf(known: object): number {
    return this.#ids.getOrInsertComputed(known, () => ++this.#lastId)
  }
}

class GuestConnection extends Session implements CallConnection {
  readonly #ask: (ping: number) => void
  readonly #pings = new Map<number, (isAnswered: boolean) => void>()
  #lastPing = 0

  constructor(address: Pick<Session, 'remoteHost' | 'remotePort'>, ask: (ping: number) => void) {
    super(address)
    this.#ask = ask
    this.onClose(() => this.#pings.forEach((resolve) => resolve(false)))
  }

  ping(): Promise<boolean> {
    if (this.closed) return Promise.resolve(false)
    this.#ask(++this.#lastPing)
    return new Promise((resolve) => this.#pings.set(this.#lastPing, resolve))
  }

  pong(ping: number, isAnswered: boolean): void {
    this.#pings.get(ping)?.(isAnswered)
    this.#pings.delete(ping)
  }
}

interface Origin {
  readonly siblings: Siblings
  readonly from: number
  readonly id: number
  readonly budget: { leftBytes: number }
}

/** The thread of the connection has validated and scheduled each request, and charges for the responses. */
class GuestCall extends Call {
  readonly #origin: Origin
  readonly #isOverdue: boolean
  readonly #sentListeners: ((isComplete: boolean) => void)[] = []
  #isComplete: boolean | undefined
  #decodedBytes = 0

  constructor(head: CallHead & Pick<Passed, 'isOverdue'>, clock: Clock, origin: Origin) {
    super(head, clock)
    this.#origin = origin
    this.#isOverdue = head.isOverdue
  }

  async decode<Result>(bytes: Buffer, use: (request: object) => Promise<Result>): Promise<Result | undefined> {
    return this.closed ? undefined : use(this.method.request.decode(bytes))
  }

  inTimeSlice<Result>(work: () => Promise<Result>): Promise<Result> {
    return work()
  }

  chargeDecoded(bytes: number): boolean {
    this.#decodedBytes += bytes
    this.#origin.budget.leftBytes -= bytes
    return this.#origin.budget.leftBytes >= 0
  }

  isOverdue(): boolean {
    return this.#isOverdue
  }

  writeFrames(bytes: Buffer): void {
    const { siblings, from, id } = this.#origin
    siblings.send(from, FromHome.write, [id], bytes)
  }

  end(code: GrpcStatus = 'OK', details = ''): void {
    const { siblings, from, id } = this.#origin
    if (!this.closed) siblings.send(from, FromHome.end, [id, code, details])
    this.close()
  }

  onSent(listener: (isComplete: boolean) => void): void {
    if (this.#isComplete === undefined) this.#sentListeners.push(listener)
    else listener(this.#isComplete)
  }

  handled(): void {
    const { siblings, from, id, budget } = this.#origin
    budget.leftBytes += this.#decodedBytes
    this.#decodedBytes = 0
    siblings.send(from, FromHome.handled, [id])
    if (!this.method.requestStream) this.close()
  }

  sent(isComplete: boolean): void {
    this.close()
    this.#isComplete = isComplete
    for (const listener of this.#sentListeners.splice(0)) listener(isComplete)
  }
}
