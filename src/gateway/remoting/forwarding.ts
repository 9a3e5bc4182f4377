/**
 * Forwards remoting requests to the leader's remoting gateway without decoding them. Unlike `ForwardingBroker`, this
 * does not copy bodies, and a node that is still recovering its user table can leave the signature check to the leader.
 */
import type { Forwardable } from '../../broker/forwarding/forwarder.ts'
import { fromPeer } from '../../broker/peers/peer-wire.ts'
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
})

const ResponseHead = shape({
  code: isInteger,
  remark: maybe(isString),
  header: maybe(recordOf(maybe(either(isString, either(isNumber, isBoolean))))),
})

/** Adapts `call` to the `Forwarder`. */
export function forwardableCall(call: Call, isChecked: boolean, executeHere: (call: Call) => void): Forwardable<Reply> {
  const policy = present(policyOf(call.code), 'only requests with a binding are forwarded')
  return {
    policy,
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
export function decodeForwardedCall(meta: unknown, body: Buffer): Omit<Call, 'hold' | 'respond'> {
  const { code, language, version, oneway, fields, remoteHost, remotePort, isChecked } = fromPeer(
    ForwardedHead,
    meta,
    'forwarded request',
  )
  const connection = new ForwardedOrigin(remoteHost, remotePort, isChecked === true)
  return { code, version, language, fields: Fields.ofRecord(fields), body, oneway, connection }
}

export function encodeForwardedReply({ code, remark, header, body }: Reply): {
  readonly meta: Guarded<typeof ResponseHead>
  readonly payload: readonly Buffer[]
} {
  return { meta: { code, remark, header }, payload: partsOf(body) }
}
