/**
 * Forwards remoting requests to the leader's remoting gateway without decoding them. A node that is still recovering
 * its user table can therefore leave the signature check to the leader.
 */
import {
  afterDelivery,
  type Callback,
  operationOf,
  type OperationPolicy,
  type RequestOf,
} from '../../broker/foundation/api/operation.ts'
import { noPermissions } from '../../broker/foundation/api/permissions.ts'
import { bytes } from '../../broker/foundation/api/shapes.ts'
import type { Forwarder } from '../../broker/foundation/forwarding/forwarder.ts'
import type { Retrier } from '../../broker/foundation/forwarding/retrier.ts'
import { notLeader } from '../../broker/foundation/replication/proposal-outcomes.ts'
import { present } from '../../lib/assert.ts'
import { arrayOf, either, isBoolean, isInteger, isNumber, isString, maybe, recordOf, shape } from '../../lib/guards.ts'
import { RequestCode, ResponseCode } from '../../remoting/codes.ts'
import { Fields } from '../../remoting/fields.ts'
import type { Call, Origin, Reply } from '../../remoting/route.ts'
import { SUCCESS, usernameOf } from './bindings/binding.ts'
import { errorReply } from './bindings/response-codes.ts'
import { ForwardedOrigin, sessionOf } from './bindings/session.ts'
import { policyOf } from './routes.ts'
import { sendBornMs, sentMessageOf } from './stale-request-filter.ts'
import { RESPONSE_DEADLINE_MS } from '../../domain/wait-limits.ts'

export const remotingRequest = operationOf('remotingRequest', {
  request: shape({
    code: isInteger,
    language: isInteger,
    version: isInteger,
    oneway: isBoolean,
    fields: recordOf(isString),
    body: bytes,
    /** The forwarding node has authenticated the request. The leader does so again, because that node may be behind. */
    isChecked: isBoolean,
    /** See `RequestFrame.sendId`. */
    sendId: maybe(isString),
  }),
  result: shape({
    code: isInteger,
    remark: maybe(isString),
    header: maybe(recordOf(maybe(either(isString, either(isNumber, isBoolean))))),
    body: maybe(either(bytes, arrayOf(bytes))),
  }),
  runsOn: 'leader',
  isInternal: true,
  permissions: noPermissions,
  bornMs: ({ code, oneway, fields, body }) => sendBornMs({ code, oneway, fields: Fields.ofRecord(fields), body }),
  messageOf: ({ fields }) => sentMessageOf(Fields.ofRecord(fields)),
})

/** Has the leader check the credentials and permissions of a request that a stale node must execute itself. */
export const checkRemotingRequest = operationOf('checkRemotingRequest', {
  request: remotingRequest.request,
  result: remotingRequest.result,
  runsOn: 'leader',
  isInternal: true,
  permissions: noPermissions,
})

export interface CallForwarderDeps {
  readonly forwarder: Pick<Forwarder, 'forward' | 'serve'>
  readonly retrier: Pick<Retrier, 'run'>
  /** Whether this node can answer a request of this kind itself by now. */
  readonly servesHere: (policy: OperationPolicy, call: Call) => boolean
  readonly dispatch: (call: Call) => void
  /** On the leader: responds with success if the call is allowed. */
  readonly check: (call: Call) => void
}

const storedCodes: ReadonlySet<number> = new Set([
  ResponseCode.SUCCESS,
  ResponseCode.SLAVE_NOT_AVAILABLE,
  ResponseCode.FLUSH_SLAVE_TIMEOUT,
])

/**
 * A response that rejects a send. It is wrapped as an error so that the retrier can still report an unknown outcome if
 * an earlier attempt may have stored the message.
 */
class Rejection extends Error {
  readonly reply: Reply

  constructor(reply: Reply) {
    super(reply.remark)
    this.reply = reply
  }
}

/**
 * One attempt at a request that another node forwarded, or that this node's `Retrier` runs locally. It must not be
 * forwarded again.
 */
export class AttemptedCall implements Call {
  readonly code: number
  readonly version: number
  readonly language: number
  readonly fields: Fields
  readonly body: Buffer
  readonly oneway: boolean
  readonly connection: Origin
  readonly sendId: string | undefined
  readonly #done: Callback<Reply>

  /**
   * The call has no `release`, so its buffer is never reused: the connection to an abandoned leader may still refer to
   * the body.
   */
  constructor(call: Omit<Call, 'hold' | 'respond'>, sendId: string | undefined, done: Callback<Reply>) {
    this.code = call.code
    this.version = call.version
    this.language = call.language
    this.fields = call.fields
    this.body = call.body
    this.oneway = call.oneway
    this.connection = call.connection
    this.sendId = sendId
    this.#done = done
  }

  hold(): void {}

  respond(reply: Reply): void {
    if (reply.code !== ResponseCode.SERVICE_NOT_AVAILABLE) this.#done(undefined, reply)
    else this.#done(notLeader('no leader accepted the request before the deadline'))
  }
}

export class CallForwarder {
  readonly #deps: CallForwarderDeps
  readonly #deadlines = new WeakMap<Call, number>()
  /** By request code: `remotingRequest` with the retry policy of that code's operation. */
  readonly #operations = new Map<number, typeof remotingRequest>()

  constructor(deps: CallForwarderDeps) {
    this.#deps = deps
    deps.forwarder.serve(remotingRequest, ({ session }, request, done) => {
      deps.dispatch(receivedCall(session, request, done))
      // A one-way request gets no response, so report success. Only the first outcome counts, so a rejection by
      // `dispatch` because this node is not the leader takes precedence.
      if (request.oneway) done(undefined, SUCCESS)
    })
    deps.forwarder.serve(checkRemotingRequest, ({ session }, request, done) =>
      deps.check(receivedCall(session, request, done)),
    )
  }

  /**
   * Gives an offset commit a deadline, after which it is no longer forwarded. Its client may have given up by then, and
   * a late commit would overwrite those that the client has made at the new leader since.
   */
  commitArrived(call: Call, nowMs: number): void {
    if (!this.#deadlines.has(call)) this.#deadlines.set(call, nowMs + RESPONSE_DEADLINE_MS)
  }

  /** Asks the leader whether the call is allowed. `done` gets an error if no leader has answered by `deadlineMs`. */
  checkAtLeader(call: Call, isChecked: boolean, deadlineMs: number, done: Callback<Reply>): void {
    const context = {
      principal: { username: isChecked ? usernameOf(call) : '' },
      session: sessionOf(call.connection),
      deadlineMs,
    }
    this.#deps.forwarder.forward(checkRemotingRequest, context, requestOf(call, isChecked), done)
  }

  /**
   * `isChecked`: this node has authenticated the call, so it can be charged to its user. The leader authenticates it
   * again. `failure` is set if the call has just failed on this node because leadership moved. `runsOn` overrides the
   * policy of its operation.
   */
  forward(call: Call, isChecked: boolean, failure?: Error, runsOn?: 'leader'): void {
    const { forwarder, retrier, servesHere, dispatch } = this.#deps
    const { code, fields, connection } = call
    const policy = present(policyOf(code), 'only requests with a binding are forwarded')
    const forwarded = this.#operationOf(code, policy)
    const principal = { username: isChecked ? usernameOf(call) : '' }
    const context = {
      principal,
      session: sessionOf(connection),
      isOneway: call.oneway,
      deadlineMs: this.#deadlines.get(call),
      // A client that disconnects while it waits for a commit repeats it elsewhere, and then commits later offsets.
      isObsolete: code === RequestCode.UPDATE_CONSUMER_OFFSET && !call.oneway ? () => connection.closed : undefined,
    }
    // Clients send END_TRANSACTION one-way, but between nodes it needs a response so that it is retried at the next
    // leader.
    const oneway = call.oneway && code !== RequestCode.END_TRANSACTION
    const sendId = forwarded.takesSendId && fields.get('sendId')
    const request = requestOf(call, isChecked, oneway, sendId)
    const respond: Callback<Reply> = (...[error, reply]) =>
      call.respond(reply ?? (error instanceof Rejection ? error.reply : errorReply(error)))
    let firstFailure = failure
    call.hold()
    retrier.run(
      call.oneway ? { ...forwarded, ...ONEWAY } : forwarded,
      context,
      request,
      respond,
      (attempt, current, done) => {
        const isHere = servesHere(runsOn === undefined ? policy : { ...policy, runsOn }, call)
        const settle: Callback<Reply> = (...outcome) => {
          if (outcome[0] !== undefined) return done(isHere ? afterDelivery(policy, outcome[0]) : outcome[0])
          // `forwarded` signals to the RaftMQ producer that its route is stale. Stock clients ignore it.
          const isMarked = !isHere && policy.isUnsafeToRetry === true
          const reply = isMarked ? { ...outcome[1], header: { forwarded: true, ...outcome[1].header } } : outcome[1]
          if (policy.storesMessages === true && !storedCodes.has(reply.code)) done(new Rejection(reply))
          else done(undefined, reply)
        }
        const failed = firstFailure
        firstFailure = undefined
        if (failed !== undefined) done(afterDelivery(policy, failed))
        else if (isHere) dispatch(new AttemptedCall(call, current.sendId, settle))
        else forwarder.forward(forwarded, attempt, current, settle)
      },
      failure !== undefined,
    )
  }

  #operationOf(code: number, { isUnsafeToRetry, settlesMessage, storesMessages, takesSendId }: OperationPolicy) {
    const known = this.#operations.get(code)
    if (known !== undefined) return known
    const created = { ...remotingRequest, isUnsafeToRetry, settlesMessage, storesMessages, takesSendId }
    this.#operations.set(code, created)
    return created
  }
}

/** Nobody waits for a one-way send, so it gets no send id and is not repeated after an unknown outcome. */
const ONEWAY = { takesSendId: undefined }

type ForwardedRequest = RequestOf<typeof remotingRequest>

function requestOf(
  { code, language, version, fields, body }: Call,
  isChecked: boolean,
  oneway = false,
  sendId?: string,
): ForwardedRequest {
  return { code, language, version, oneway, fields: fields.toRecord(), body, isChecked, sendId }
}

function receivedCall(
  session: Pick<Origin, 'remoteHost' | 'remotePort'>,
  request: ForwardedRequest,
  done: Callback<Reply>,
): Call {
  const connection = new ForwardedOrigin(session.remoteHost, session.remotePort, request.isChecked)
  return new AttemptedCall({ ...request, fields: Fields.ofRecord(request.fields), connection }, request.sendId, done)
}
