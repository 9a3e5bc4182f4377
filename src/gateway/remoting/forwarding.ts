/**
 * Forwards remoting requests to the leader's remoting gateway without decoding them. Unlike `ForwardingBroker`, this
 * does not copy bodies, and a node that is still recovering its user table can leave the signature check to the leader.
 */
import type { Forwardable, Forwarder, RetriableSend } from '../../broker/forwarding/forwarder.ts'
import { ownerOf } from '../../broker/limits/owner.ts'
import { fromPeer } from '../../broker/peers/peer-wire.ts'
import { outcomeUnknown } from '../../broker/replication/proposal-outcomes.ts'
import { present } from '../../lib/assert.ts'
import {
  shape,
  isInteger,
  isBoolean,
  recordOf,
  isString,
  between,
  maybe,
  either,
  isNumber,
  type Guarded,
} from '../../lib/guards.ts'
import { RequestCode, ResponseCode } from '../../remoting/codes.ts'
import { Fields } from '../../remoting/fields.ts'
import { partsOf } from '../../remoting/frame-writer.ts'
import type { Call, Reply } from '../../remoting/route.ts'
import { type RequestFrame, usernameOf } from './bindings/binding.ts'
import { errorReply } from './bindings/response-codes.ts'
import { ForwardedOrigin } from './bindings/session.ts'
import { policyOf } from './routes.ts'

export const FORWARD_METHOD = 'forward'

/** The body of the request is the payload. */
const ForwardedHead = shape({
  code: isInteger,
  language: isInteger,
  version: isInteger,
  oneway: isBoolean,
  fields: recordOf(isString),
  remoteHost: isString,
  remotePort: between(0, 65_535),
  /** The forwarding node has authenticated the request. */
  isChecked: maybe(isBoolean),
  /** See `RequestFrame.sendId`. */
  sendId: maybe(isString),
})

const ResponseHead = shape({
  code: isInteger,
  remark: maybe(isString),
  header: maybe(recordOf(maybe(either(isString, either(isNumber, isBoolean))))),
})

type SendCall = Call & Pick<RequestFrame, 'sendId'>

const sendCodes: ReadonlySet<number> = new Set([
  RequestCode.SEND_MESSAGE,
  RequestCode.SEND_MESSAGE_V2,
  RequestCode.SEND_BATCH_MESSAGE,
])

const storedCodes: ReadonlySet<number> = new Set([
  ResponseCode.SUCCESS,
  ResponseCode.SLAVE_NOT_AVAILABLE,
  ResponseCode.FLUSH_SLAVE_TIMEOUT,
])

/** Adapts `call` to the `Forwarder`. A send gets an id, so that it can be retried if the leader fails. */
export function forwardableCall(
  call: SendCall,
  isChecked: boolean,
  executeHere: (call: Call) => void,
  forwarder?: Pick<Forwarder, 'retriableSend'>,
): Forwardable<Reply> {
  const isSend = sendCodes.has(call.code) && !call.oneway
  const send = isSend ? forwarder?.retriableSend(call.fields.get('sendId') ?? call.sendId) : undefined
  return adapt(send === undefined ? call : withSendId(call, send), send, isChecked, executeHere)
}

/** The result has no `release`, because the connection to an abandoned leader may still refer to the body. */
function withSendId(call: Call, send: RetriableSend): SendCall {
  const { code, version, language, fields, body, oneway, connection } = call
  const respond = (reply: Reply): void => {
    send.end()
    if (!send.hadUnknownOutcome || storedCodes.has(reply.code)) return call.respond(reply)
    call.respond(errorReply(outcomeUnknown(`the leader did not respond, and a retry failed with code ${reply.code}`)))
  }
  return {
    code,
    version,
    language,
    fields,
    body,
    oneway,
    connection,
    sendId: send.sendId,
    hold: () => call.hold(),
    respond,
  }
}

function adapt(
  call: SendCall,
  send: RetriableSend | undefined,
  isChecked: boolean,
  executeHere: (call: Call) => void,
): Forwardable<Reply> {
  const policy = present(policyOf(call.code), 'only requests with a binding are forwarded')
  return {
    policy,
    send,
    owner: ownerOf({ principal: { username: isChecked ? usernameOf(call) : '' }, session: call.connection }),
    bytes: call.body.length,
    isAbandoned: () => !call.oneway && call.connection.closed,
    encode() {
      const {
        code,
        language,
        version,
        connection: { remoteHost, remotePort },
      } = call
      // Clients send END_TRANSACTION one-way, but between nodes it needs a response so that it is retried at the next leader.
      const oneway = call.oneway && code !== RequestCode.END_TRANSACTION
      const fields = call.fields.toRecord()
      const meta: Guarded<typeof ForwardedHead> = {
        code,
        language,
        version,
        oneway,
        fields,
        remoteHost,
        remotePort,
        ...(isChecked && { isChecked }),
        ...(send && { sendId: send.sendId }),
      }
      return { method: FORWARD_METHOD, meta, payload: call.body.length === 0 ? [] : [call.body] }
    },
    decode({ meta, payload }) {
      if (!ResponseHead(meta)) return undefined
      const { code, remark, header } = meta
      return code === ResponseCode.SERVICE_NOT_AVAILABLE ? 'notLeader' : { code, remark, header, body: payload }
    },
    executeHere: () => executeHere(call),
    // `forwarded` signals to the RaftMQ producer that its route is stale. Stock clients ignore it.
    succeed: (reply) =>
      call.respond(
        policy.isUnsafeToRetry === true ? { ...reply, header: { forwarded: true, ...reply.header } } : reply,
      ),
    fail: (error) => call.respond(errorReply(error)),
  }
}

/** Throws `PEER_BAD_FRAME` if `meta` is malformed. */
export function decodeForwardedCall(meta: unknown, body: Buffer): Omit<SendCall, 'hold' | 'respond'> {
  const { code, language, version, oneway, fields, remoteHost, remotePort, isChecked, sendId } = fromPeer(
    ForwardedHead,
    meta,
    'forwarded request',
  )
  const connection = new ForwardedOrigin(remoteHost, remotePort, isChecked === true)
  return { code, version, language, fields: Fields.ofRecord(fields), body, oneway, connection, sendId }
}

export function encodeForwardedReply({ code, remark, header, body }: Reply): {
  readonly meta: Guarded<typeof ResponseHead>
  readonly payload: readonly Buffer[]
} {
  return { meta: { code, remark, header }, payload: partsOf(body) }
}
