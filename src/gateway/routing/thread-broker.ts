/**
 * The `BrokerApi` of a node's own group, for the gateways on its I/O threads. The main thread verifies and attempts
 * each call once, and the thread repeats it. Messages cross as the body of a notice, which is copied but not encoded.
 */
import type { BrokerApi } from '../../broker/foundation/api/broker-api.ts'
import {
  type ClientEvent,
  type ClientQuery,
  type ClientReply,
  type ClientSession,
  ForwardedSession,
  type Principal,
  type ProtocolRequest,
  type RequestContext,
} from '../../broker/foundation/api/context.ts'
import type { Callback, CallOutcome, Operation } from '../../broker/foundation/api/operation.ts'
import { brokerError, isLate } from '../../broker/foundation/common/errors.ts'
import { errorOf } from '../../broker/foundation/forwarding/call-codec.ts'
import { isPoll } from '../../broker/foundation/forwarding/late-requests.ts'
import { present } from '../../lib/assert.ts'
import { BufferLoan } from '../../lib/buffer-pool.ts'
import type { Clock } from '../../lib/clock.ts'
import { errorCode, toError } from '../../lib/errors.ts'
import { isObject } from '../../lib/guards.ts'
import { TransitMap } from '../../lib/transit-map.ts'
import type { Arrival } from '../../net/arrivals.ts'
import type { Listeners } from '../../net/listeners.ts'
import { type Channel, notice } from '../../net/threads/channel.ts'
import { Session } from './session.ts'

/** The id of an open session. One that is closed or forwarded has no events, so each call describes it. */
type SessionRef = number | [remoteHost: string, remotePort: number, isForwarded: boolean]
/** Where the body of a notice belongs: in the field `body`, or in `slices` of these lengths. */
type Layout = 'body' | number[] | undefined
type Failure = Parameters<typeof errorOf>[0]

const ToMain = {
  open: notice<[session: number, remoteHost: string, remotePort: number]>('broker.open'),
  close: notice<[session: number]>('broker.close'),
  call: notice<
    [
      call: number,
      operation: string,
      session: SessionRef,
      principal: Principal,
      protocolRequest: ProtocolRequest | undefined,
      deadlineMs: number | undefined,
      arrival: Arrival | undefined,
      isOneway: boolean | undefined,
      request: unknown,
      layout: Layout,
    ]
  >('broker.call'),
  reply: notice<[query: number, failure: Failure | undefined, reply?: ClientReply]>('broker.reply'),
} as const

const FromMain = {
  outcome: notice<[call: number, failure: Failure | undefined, result?: unknown, layout?: Layout]>('broker.outcome'),
  event: notice<[session: number, event: ClientEvent]>('broker.event'),
  query: notice<[session: number, query: number, ClientQuery, timeoutMs: number]>('broker.query'),
} as const

/**
 * The broker never completes the waiting polls of a closed session. One that had already found messages completes
 * within this time, and the gateway then returns them.
 */
const ORPHANED_POLL_MS = 3_000

const disconnected = (): Error => brokerError('BROKER_CLIENT_TIMEOUT', 'the client has disconnected')
const failureOf = (error: Error): Failure => ({ code: errorCode(error), message: error.message, isLate: isLate(error) })

function split(value: unknown): [value: unknown, layout: Layout, body?: readonly Buffer[], loan?: BufferLoan] {
  if (!isObject(value)) return [value, undefined]
  const { body, slices, loan } = value
  if (Buffer.isBuffer(body)) return [{ ...value, body: undefined }, 'body', [body]]
  if (!Array.isArray(slices)) return [value, undefined]
  const rest = { ...value, slices: undefined, loan: undefined }
  const lengths = slices.map(({ length }: Buffer) => length)
  return loan instanceof BufferLoan ? [rest, lengths, slices, loan] : [rest, lengths, slices]
}

function joined(value: unknown, layout: Layout, body: Buffer): unknown {
  if (layout === undefined || !isObject(value)) return value
  if (layout === 'body') return Object.assign(value, { body })
  let end = 0
  const slices = layout.map((length) => {
    end += length
    return body.subarray(end - length, end)
  })
  return Object.assign(value, { slices })
}

export interface ThreadCallsDeps {
  /** Verifies the principal's credentials, and executes or forwards. */
  readonly broker: BrokerApi
  /** The operations of this build, by name. */
  readonly operations: ReadonlyMap<string, Operation>
  readonly listeners: Listeners
  /** Called before a successful outcome is sent. */
  readonly onAccepted: (username: string) => void
}

/** The main thread's side. Returns the function to call when the thread has ended. */
export function serveThreadCalls(channel: Channel, deps: ThreadCallsDeps): () => void {
  const { broker, operations, listeners, onAccepted } = deps
  const tasks = listeners.ownerTasks()
  const sessions = new Map<number, Session>()
  const queries = new Map<number, PromiseWithResolvers<ClientReply>>()
  let lastQuery = 0

  class ThreadSession extends Session {
    readonly #id: number

    constructor(id: number, remoteHost: string, remotePort: number) {
      super({ remoteHost, remotePort })
      this.#id = id
    }

    override notify(event: ClientEvent): void {
      channel.send(FromMain.event, [this.#id, event])
    }

    /** The thread enforces the timeout. */
    override query(query: ClientQuery, timeoutMs: number): Promise<ClientReply> {
      if (this.closed) return Promise.reject(disconnected())
      channel.send(FromMain.query, [this.#id, ++lastQuery, query, timeoutMs])
      return queries.getOrInsert(lastQuery, Promise.withResolvers()).promise
    }
  }

  function sessionOf(ref: SessionRef): ClientSession {
    if (typeof ref === 'number') return present(sessions.get(ref), 'the session of a call')
    const [remoteHost, remotePort, isForwarded] = ref
    if (isForwarded) return new ForwardedSession(remoteHost, remotePort)
    const closed = new Session({ remoteHost, remotePort })
    closed.close()
    return closed
  }

  channel.on(ToMain.open, (args) => sessions.set(args[0], new ThreadSession(...args)))
  channel.on(ToMain.close, ([id]) => {
    sessions.get(id)?.close()
    sessions.delete(id)
  })
  channel.on(ToMain.reply, ([id, failure, reply]) => {
    if (reply === undefined) queries.get(id)?.reject(failure && errorOf(failure))
    else queries.get(id)?.resolve(reply)
    queries.delete(id)
  })
  channel.on(ToMain.call, (args, body) => {
    const [id, name, ref, principal, protocolRequest, deadlineMs, arrival, isOneway, request, layout] = args
    const done: Callback<unknown> = (...[error, result]) => {
      if (error !== undefined) return channel.send(FromMain.outcome, [id, failureOf(error)])
      if (principal.username !== '') onAccepted(principal.username)
      const [value, resultLayout, parts, loan] = split(result)
      channel.send(FromMain.outcome, [id, undefined, value, resultLayout], parts, loan)
    }
    const operation = operations.get(name)
    if (operation === undefined) return done(brokerError('BROKER_UNSUPPORTED', `this node has no operation "${name}"`))
    const context = { principal, session: sessionOf(ref), protocolRequest, isOneway, deadlineMs, arrival }
    // The user is only claimed. With the address, a client on another host cannot spend that user's time.
    const { remoteHost } = context.session
    const owner = listeners.authenticates ? `${remoteHost} ${principal.username}` : remoteHost
    tasks.run(owner, () => broker.call(operation, context, joined(request, layout, body), done))
  })
  return () => {
    for (const session of sessions.values()) session.close()
    for (const { reject } of queries.values()) reject(disconnected())
  }
}

interface Pending {
  readonly done: (...outcome: CallOutcome<never>) => void
  /** Set for a long poll: those of its session. */
  readonly polls: Set<number> | undefined
}

interface SessionState {
  readonly ref: SessionRef
  readonly polls: Set<number>
}

/** An I/O thread's side. */
export class ThreadBroker implements BrokerApi {
  readonly #channel: Channel
  readonly #clock: Clock
  readonly #calls = new TransitMap<number, Pending>()
  readonly #states = new WeakMap<ClientSession, SessionState>()
  readonly #sessions = new Map<number, ClientSession>()
  #lastId = 0

  constructor(channel: Channel, clock: Clock) {
    this.#channel = channel
    this.#clock = clock
    channel.on(FromMain.outcome, ([id, failure, result, layout], body) => {
      const pending = this.#calls.take(id)
      pending?.polls?.delete(id)
      if (failure !== undefined) return pending?.done(errorOf(failure))
      // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the same operation has produced it
      pending?.done(undefined, joined(result, layout, body) as never)
    })
    channel.on(FromMain.event, ([id, event]) => this.#sessions.get(id)?.notify(event))
    channel.on(FromMain.query, ([id, number, query, timeoutMs]) => {
      void (this.#sessions.get(id)?.query(query, timeoutMs) ?? Promise.reject(disconnected())).then(
        (reply) => channel.send(ToMain.reply, [number, undefined, reply]),
        (error: unknown) => channel.send(ToMain.reply, [number, failureOf(toError(error))]),
      )
    })
  }

  call<Request, Result>(
    { name }: Operation<Request, Result>,
    { session, principal, protocolRequest, deadlineMs, arrival, isOneway }: RequestContext,
    request: NoInfer<Request>,
    done: Callback<Result>,
  ): void {
    const { ref, polls } = this.#stateOf(session)
    const id = ++this.#lastId
    this.#calls.set(id, { done, polls: isPoll(request) ? polls.add(id) : undefined })
    if (session.closed) this.#orphan(polls)
    const [value, layout, body] = split(request)
    this.#channel.send(
      ToMain.call,
      [id, name, ref, principal, protocolRequest, deadlineMs, arrival, isOneway, value, layout],
      body,
    )
  }

  #stateOf(session: ClientSession): SessionState {
    const { remoteHost, remotePort, isForwarded } = session
    if (isForwarded || session.closed) return { ref: [remoteHost, remotePort, isForwarded], polls: new Set() }
    const known = this.#states.get(session)
    if (known !== undefined) return known
    const state = { ref: ++this.#lastId, polls: new Set<number>() }
    this.#states.set(session, state)
    this.#sessions.set(state.ref, session)
    this.#channel.send(ToMain.open, [state.ref, remoteHost, remotePort])
    session.onClose(() => {
      this.#sessions.delete(state.ref)
      this.#channel.send(ToMain.close, [state.ref])
      this.#orphan(state.polls)
    })
    return state
  }

  #orphan(polls: ReadonlySet<number>): void {
    if (polls.size === 0) return
    this.#clock.after(ORPHANED_POLL_MS, () => {
      for (const id of polls) this.#calls.take(id)?.done(disconnected())
    })
  }
}
