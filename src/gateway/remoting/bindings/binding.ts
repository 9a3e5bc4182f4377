/** A binding maps a request code to an operation of the broker: it decodes the request and encodes the result. */
import type { Propagation } from '../../../domain/contracts/cluster.ts'
import { TICKET_FIELD } from '../../../domain/tickets.ts'
import type {
  Requester,
  ProtocolRequest,
  RequestContext,
  ClientSession,
  Principal,
} from '../../../broker/foundation/api/context.ts'
import type { Callback, Operation } from '../../../broker/foundation/api/operation.ts'
import type { Authorizer } from '../../../broker/foundation/auth/authorizer.ts'
import type { BrokerIdentity } from '../../../broker/foundation/common/identity.ts'
import type { Arrival } from '../../../net/arrivals.ts'
import { afterPoll, type Clock } from '../../../lib/clock.ts'
import { CLIENT_TIMEOUT_MS } from '../../../domain/wait-limits.ts'
import { errorCode, formatErrorForLog, toError } from '../../../lib/errors.ts'
import type { Log } from '../../../lib/log.ts'
import type { SummedBody } from '../../../message/record.ts'
import { ERROR_FIELD, ResponseCode, requestCodeName } from '../../../remoting/codes.ts'
import type { HeaderRecord } from '../../../remoting/fields.ts'
import type { Body } from '../../../remoting/frame-writer.ts'
import { EmptyHeader, type HeaderSchema } from '../../../remoting/header.ts'
import { type Call, type Origin, type Reply, type Route, route } from '../../../remoting/route.ts'
import { AccessField } from '../../../remoting/signature.ts'
import { presentedCredentials } from './presented-credentials.ts'
import { errorReply } from './response-codes.ts'
import { sessionOf } from './session.ts'

/** The parts of a call that decoding and authentication read. */
export type RequestFrame = Pick<Call, 'code' | 'fields' | 'body' | 'version'> &
  Partial<Pick<Call, 'language' | 'oneway' | 'signedWith'>> & {
    readonly connection: Pick<Origin, 'remoteHost'> &
      Partial<Pick<Origin, 'remoteAddress' | 'authenticated' | 'expectSecret'>>
  }

export interface BindingSpec<Request, Result, Header> {
  readonly code: number
  /** Default: no fields. */
  readonly header?: HeaderSchema<Header>
  /** The response code for an invalid header. Default SYSTEM_ERROR. */
  readonly invalidHeaderCode?: number
  /** It may be omitted if the header is a valid request. */
  readonly decode?: (header: Header, frame: RequestFrame) => NoInfer<Request>
  /** Default: SUCCESS without content. */
  readonly encode?: (
    result: Result,
    header: Header,
    identity: RouteDeps['identity'],
    clock: RouteDeps['clock'],
    call: Call,
  ) => Reply | Promise<Reply>
  /** Overrides the response of `response-codes.ts` unless it returns undefined. */
  readonly encodeError?: (error: Error) => Reply | undefined
  /**
   * Set for sends, whose frames are many and large. Such a frame counts towards flow control even if it is one-way, and
   * its buffer is reused if this function returns true for the result.
   */
  readonly releasesFrame?: (result: Result) => boolean
  /** For a send: the time at which it was made, by the client's clock. It is read without decoding the request. */
  readonly bornMs?: ((frame: Pick<Call, 'fields' | 'body'>) => number) | undefined
}

/** A `BrokerApi` that sees the remoting request. */
export interface CallBroker {
  call<Request, Result>(
    operation: Operation<Request, Result>,
    context: CallContext,
    request: NoInfer<Request>,
    done: Callback<NoInfer<Result>>,
  ): void
}

export interface RouteDeps {
  readonly broker: CallBroker
  readonly identity: Pick<BrokerIdentity, 'address' | 'regionId' | 'traceOn'>
  readonly clock: Pick<Clock, 'after' | 'endOfTurn' | 'monotonicMs' | 'nowMs'>
  readonly log: Log
  readonly options: { readonly authorizationWhitelist: readonly string[] }
}

export interface Binding extends Pick<BindingSpec<unknown, unknown, unknown>, 'bornMs'> {
  readonly code: number
  readonly header: HeaderSchema<unknown>
  readonly operation: Operation
  /** Checks authorization without executing the request. Throws if the request must be decoded and is malformed. */
  denial(authorizer: Authorizer, requester: Requester, frame: RequestFrame, isFinal: boolean): string | undefined
  route(deps: RouteDeps): Route<unknown>
}

/**
 * A stock tool that gives up closes its connection. If the network has delayed its change, the end of the connection
 * follows just behind, so an administrative change without a ticket waits this long for it.
 */
const CLOSE_WAIT_MS = 20

export const SUCCESS: Reply = { code: ResponseCode.SUCCESS }
export const withHeader = (header: HeaderRecord): Reply => ({ code: ResponseCode.SUCCESS, header })
export const withBody = (body: Body): Reply => ({ code: ResponseCode.SUCCESS, body })
export const withJson = (result: unknown): Reply => withBody(Buffer.from(JSON.stringify(result ?? null)))

/**
 * Lists the broker groups that have applied a cluster-wide change and those that have not yet. Our client then need not
 * repeat the request on the other groups. Stock clients ignore these fields.
 */
export const withPropagation = ({ members, applied, pending }: Propagation, header: HeaderRecord = {}): Reply =>
  withHeader(members.length > 1 ? { raftmqApplied: applied.join(), raftmqPending: pending.join(), ...header } : header)

const DENIALS: ReadonlySet<string | undefined> = new Set(['BROKER_NO_PERMISSION', 'BROKER_UNAUTHENTICATED'])

export function bind<Request, Result, Header = object>(
  operation: Operation<Request, Result>,
  spec: BindingSpec<Request, Result, Header> & NoInfer<Header extends Request ? unknown : { readonly decode: unknown }>,
): Binding
export function bind(operation: Operation, spec: BindingSpec<unknown, unknown, unknown>): Binding {
  const {
    code,
    header: schema = EmptyHeader,
    decode = (header) => header,
    encode,
    encodeError,
    releasesFrame,
    bornMs,
  } = spec
  return {
    code,
    header: schema,
    operation,
    bornMs,
    denial: (authorizer, requester, frame, isFinal) =>
      authorizer.denial(operation, requester, () => decode(schema.decode(frame.fields), frame), isFinal),
    route({ broker, identity, clock, log, options }) {
      const protocolRequest = protocolRequestOf(code)
      const isWhitelisted = options.authorizationWhitelist.map(Number).includes(code)

      const isAdministrative = operation.expires === 'withTerm' && operation.audit !== undefined

      function respondWithError(context: CallContext, error: unknown): void {
        const failure = errorCode(error)
        if (failure === 'RMQ_ASSERTION') throw error
        if (failure === undefined) {
          log.error(
            { error: formatErrorForLog(error), request: protocolRequest.name },
            'a request failed with an unexpected error',
          )
        }
        const reply = encodeError?.(toError(error)) ?? errorReply(error)
        const isAmbiguous = reply.code === ResponseCode.NO_PERMISSION && !DENIALS.has(failure)
        context.respond(isAmbiguous ? { ...reply, header: { [ERROR_FIELD]: failure } } : reply)
        // Under overload most sends end here. They never reached the log, so their buffers are free.
        if (releasesFrame !== undefined && (failure === 'BROKER_BUSY' || failure === 'BROKER_DISK_FULL')) {
          context.release()
        }
      }

      return route({
        code,
        request: schema,
        illegal: spec.invalidHeaderCode ?? ResponseCode.SYSTEM_ERROR,
        handle(header, call) {
          const request = decode(header, call)
          if (releasesFrame !== undefined) call.hold()
          const context = new CallContext(call, protocolRequest, isWhitelisted)
          if (bornMs !== undefined && call.arrival?.hasWaited === true) context.wasBornAt(bornMs(call), clock)
          const done: Callback<unknown> = (...outcome) => {
            if (outcome[0] !== undefined) return respondWithError(context, outcome[0])
            let reply: Reply | Promise<Reply>
            try {
              reply = encode?.(outcome[1], header, identity, clock, call) ?? SUCCESS
            } catch (error) {
              return respondWithError(context, error)
            }
            if (reply instanceof Promise) {
              return void reply.then(
                (late) => context.respond(late),
                (error: unknown) => respondWithError(context, error),
              )
            }
            context.respond(reply)
            if (releasesFrame?.(outcome[1]) === true) context.release()
          }
          const start = (): void => broker.call(operation, context, request, done)
          const waits = isAdministrative && call.arrival !== undefined && !call.oneway
          if (waits && context.principal.ticket === undefined) clock.after(CLOSE_WAIT_MS, () => afterPoll(clock, start))
          else start()
          return undefined
        },
      })
    },
  }
}

/**
 * Uses the binding `other` if the request has `field`, and `usual` otherwise. Both must have the same header and
 * `runsOn`.
 */
export function unlessField(field: string, usual: Binding, other: Binding): Binding {
  const has = ({ fields }: Pick<Call, 'fields'>): boolean => (fields.get(field) ?? '').trim() !== ''
  return {
    ...usual,
    denial: (authorizer, requester, frame, isFinal) =>
      (has(frame) ? other : usual).denial(authorizer, requester, frame, isFinal),
    route(deps) {
      const usualRoute = usual.route(deps)
      const otherRoute = other.route(deps)
      return { ...usualRoute, handle: (header, call) => (has(call) ? otherRoute : usualRoute).handle(header, call) }
    },
  }
}

export const protocolRequestOf = (code: number): ProtocolRequest => ({ code, name: requestCodeName(code) })

/**
 * The claimed user name. `AccessCheck` has verified it by the time the broker sees it, if authentication is enabled.
 */
export const usernameOf = ({ fields }: Pick<Call, 'fields'>): string => fields.get(AccessField.accessKey) ?? ''

/** Java's `namespaceV2` (RocketMQ NamespaceRpcHook). */
export const NAMESPACE_FIELD = 'ns'

export const namespaceOf = ({ fields }: Pick<Call, 'fields'>): string | undefined =>
  fields.get(NAMESPACE_FIELD) || undefined

export class CallContext implements RequestContext {
  arrival: Arrival | undefined
  /** Added to the header of the response. */
  marks: HeaderRecord | undefined
  /** Set once the request may be sent to a leader, whose connection can refer to the frame after the response. */
  keepsFrame = false
  readonly call: Call
  readonly session: ClientSession
  readonly protocolRequest: ProtocolRequest
  readonly #isWhitelisted: boolean
  #principal: Principal | undefined

  constructor(call: Call, protocolRequest: ProtocolRequest, isWhitelisted: boolean) {
    this.session = sessionOf(call.connection)
    this.protocolRequest = protocolRequest
    this.call = call
    this.arrival = call.arrival
    this.#isWhitelisted = isWhitelisted
  }

  /** Counts the deadline from the client's timestamp, if that shows that the request is recent. */
  wasBornAt(bornMs: number, clock: RouteDeps['clock']): void {
    const ageMs = clock.nowMs() - bornMs - (this.call.connection.inputWait?.clockBehindMs() ?? 0)
    const deadlineMs = clock.monotonicMs() - ageMs + CLIENT_TIMEOUT_MS
    if (this.arrival && deadlineMs > this.arrival.deadlineMs) this.arrival = { ...this.arrival, deadlineMs }
  }

  respond(reply: Reply): void {
    this.call.respond(this.marks === undefined ? reply : { ...reply, header: { ...this.marks, ...reply.header } })
  }

  release(): void {
    if (!this.keepsFrame) this.call.release?.()
  }

  get summedBody(): SummedBody | undefined {
    const { body, bodyCrc: crc } = this.call
    return crc === undefined ? undefined : { body, crc }
  }

  get isOneway(): boolean {
    return this.call.oneway
  }

  /** Computed once, because the frame of a send is reused after its response. */
  get principal(): Principal {
    return (this.#principal ??= {
      username: usernameOf(this.call),
      namespace: namespaceOf(this.call),
      isWhitelisted: this.#isWhitelisted,
      credentials: presentedCredentials(this.call),
      ticket: this.call.fields.get(TICKET_FIELD),
    })
  }
}

/** Responds with SYSTEM_BUSY and returns true if the user of `call` has too many other connections. */
export function refuseExcessConnection(call: Call): boolean {
  const remark = call.connection.refusalOf?.(usernameOf(call))
  if (remark !== undefined) call.respond({ code: ResponseCode.SYSTEM_BUSY, remark })
  return remark !== undefined
}
