/**
 * The relay protocol, by which a proxy runs operations on a broker group for its clients. It uses remoting frames with
 * msgpack bodies on the client port, and one connection carries the sessions of all clients.
 *
 *     proxy → node   HELLO   proves the node identity; repeated as a keep-alive
 *                    CALL    an operation
 *                    CLOSE   a client has disconnected
 *     node → proxy   STATUS  whether the node is the leader: before each response to HELLO, and on every change
 *                    EVENT   `ClientSession.notify`
 *                    QUERY   `ClientSession.query`
 */
import { pack } from 'msgpackr'
import { ClientEvent, ClientQuery, Principal, ProtocolRequest } from '../../broker/api/context.ts'
import { isOperationName } from '../../broker/api/operations.ts'
import { brokerError } from '../../broker/common/errors.ts'
import { errorOf, packResult, unpacked } from '../../broker/forwarding/forwarding-broker.ts'
import { errorCode } from '../../lib/errors.ts'
import { between, type Guard, type Guarded, isCount, isNumber, isString, maybe, shape } from '../../lib/guards.ts'
import { ResponseCode, SerializeType } from '../../remoting/codes.ts'
import type { RemotingCommand } from '../../remoting/command.ts'
import type { Request } from '../../remoting/connection.ts'
import type { Call, Reply } from '../../remoting/route.ts'

const unchecked = (_value: unknown): _value is unknown => true

export const RelayedCall = shape({
  operation: isOperationName,
  /** Checked by the guard of the operation. */
  request: unchecked,
  /** A claim: the node verifies its credentials. */
  principal: Principal,
  protocolRequest: maybe(ProtocolRequest),
  sessionId: isCount,
  remoteHost: isString,
  remotePort: between(0, 65_535),
  /** Time left until the caller's deadline. */
  timeoutMs: isNumber,
})
export type RelayedCall = Guarded<typeof RelayedCall>

/** `term` is present on the leader. */
export const NodeStatus = shape({ term: maybe(isCount) })
export type NodeStatus = Guarded<typeof NodeStatus>

/** In HELLO: what the proxy's configuration demands of the node. */
export type AccessControl = Readonly<Record<'authentication' | 'authorization', boolean>>

export const SessionClose = shape({ sessionId: isCount })
export const SessionEvent = shape({ sessionId: isCount, event: ClientEvent })
export const SessionQuery = shape({ sessionId: isCount, query: ClientQuery, timeoutMs: isNumber })

export function relayRequest(code: number, message: object): Request & { readonly body: Buffer } {
  return { code, form: SerializeType.ROCKETMQ, body: pack(message) }
}

/** @throws `BROKER_INVALID_PARAMETER` */
export function messageOf<T>(guard: Guard<T>, { body }: Call): T {
  const message = unpacked(guard, body)
  if (message === undefined) throw brokerError('BROKER_INVALID_PARAMETER', 'the relayed request is malformed')
  return message.value
}

export function relayReply(error: Error | undefined, result?: unknown): Reply {
  return error === undefined
    ? { code: ResponseCode.SUCCESS, body: packResult(result) }
    : { code: ResponseCode.SYSTEM_ERROR, remark: error.message, header: { errorCode: errorCode(error) } }
}

/** Decodes a `relayReply`, or the rejection of a request that never reached the relay. */
export function outcomeOf<T>(guard: Guard<T>, response: RemotingCommand): [Error] | [undefined, T] {
  const { code, remark: message = '', fields, body } = response
  if (code === ResponseCode.SYSTEM_BUSY) return [brokerError('BROKER_BUSY', message)]
  if (code === ResponseCode.SERVICE_NOT_AVAILABLE) return [brokerError('BROKER_NOT_LEADER', message)]
  if (code !== ResponseCode.SUCCESS) return [errorOf({ code: fields.get('errorCode'), message })]
  const result = unpacked(guard, body)
  return result === undefined
    ? [brokerError('BROKER_OUTCOME_UNKNOWN', 'the relayed response is malformed')]
    : [undefined, result.value]
}
