/** The client's error codes. Match on `error.code`; messages are not stable. */
import { defineErrors, errorCode, errorMessage, type RaftmqError } from '../../lib/errors.ts'
import { ResponseCode } from '../../remoting/codes.ts'

/** The table of client error codes, with a description and a `retriable` flag for each. */
export const clientErrors = defineErrors({
  CLIENT_OPTION: {
    retriable: false,
    doc: 'An option or argument is unknown or invalid.',
  },
  CLIENT_STATE: {
    retriable: false,
    doc: 'The call is invalid in the current state, for example before `start()`.',
  },
  CLIENT_CLOSED: { retriable: false, doc: 'The client is closed. Sends that were in flight have an unknown outcome.' },
  CLIENT_ABORTED: {
    retriable: false,
    doc: 'The caller’s AbortSignal was aborted. A send that was in flight has an unknown outcome.',
  },
  CLIENT_NO_NAMESRV: { retriable: true, doc: 'No name server responded. Check the `namesrv` addresses.' },
  CLIENT_NO_ROUTE: {
    retriable: true,
    doc: 'The topic does not exist and cannot be auto-created, or it has no writable queue.',
  },
  CLIENT_EXISTS: { retriable: false, doc: 'What was to be created already exists. Nothing was changed.' },
  CLIENT_GROUP_IN_USE: {
    retriable: false,
    doc: 'A consumer group was not deleted, because it has connected consumers. Stop them first.',
  },
  CLIENT_NO_LEADER: { retriable: true, doc: 'The broker group has no leader. The message was not stored.' },
  CLIENT_CONNECT: { retriable: true, doc: 'The connection could not be established. Nothing was sent.' },
  CLIENT_CONNECTION_LOST: { retriable: true, doc: 'The connection was lost after the request was written.' },
  CLIENT_TIMEOUT: {
    retriable: true,
    doc: 'The request timed out and may or may not have been processed. Sends fail with `CLIENT_OUTCOME_UNKNOWN` instead.',
  },
  CLIENT_NO_REPLY: {
    retriable: true,
    doc: '`request()` received no reply in time. The request may have been processed.',
  },
  CLIENT_BUSY: { retriable: true, doc: 'The broker is overloaded. The message was not stored.' },
  CLIENT_OVERLOADED: {
    retriable: true,
    doc: 'Too many sends are in flight in this client. Nothing was sent; use `waitForCapacity()` for backpressure.',
  },
  CLIENT_OUTCOME_UNKNOWN: {
    retriable: true,
    doc: 'The message may or may not be stored. Resending it may create a duplicate.',
  },
  CLIENT_NOT_CONFIRMED: {
    retriable: true,
    doc: 'The master stored the message, but did not confirm its replication or flush. Resending it may create a duplicate.',
  },
  CLIENT_MESSAGE_ILLEGAL: {
    retriable: false,
    doc: 'The message has an unknown field or an invalid topic name, body or property. Nothing was stored.',
  },
  CLIENT_REJECTED: {
    retriable: false,
    doc: 'The server rejected the request. `cause` holds its `responseCode` and `remark`.',
  },
  CLIENT_PROTOCOL: { retriable: false, doc: 'The server sent a malformed response.' },
  CLIENT_PAYLOAD: {
    retriable: false,
    doc: 'A payload is invalid, or a codec failed to encode or decode it. `cause` holds the schema’s issues or the codec’s error.',
  },
  CLIENT_OFFSET_RESET: {
    retriable: false,
    doc: 'A commit was not applied, because the group was reset or the queue was replaced. Keep consuming.',
  },
  CLIENT_QUEUE_LOST: {
    retriable: true,
    doc: 'An ordered queue was reassigned, or its lock expired, before a commit. The new owner receives the message again.',
  },
  CLIENT_OFFSET_FILE: {
    retriable: false,
    doc: 'The local offset file of a broadcast consumer cannot be read or written.',
  },
})

/** The possible values of a {@link ClientError}'s `code`. */
export type ClientErrorCode = keyof typeof clientErrors.specs
/** An `Error` with a stable `code` and a `retriable` flag. */
export type ClientError = RaftmqError<ClientErrorCode>

/**
 * Whether `thrown` is a client error. If so, `code` identifies the failure and `retriable` indicates whether a retry
 * may succeed.
 */
export function isClientError(thrown: unknown): thrown is ClientError {
  const code = errorCode(thrown)
  return code !== undefined && Object.hasOwn(clientErrors.specs, code)
}

/** The `cause` of a `CLIENT_REJECTED` error. */
export interface BrokerResponse {
  /** The RocketMQ response code. */
  readonly responseCode: number
  /** The server's error text, or an empty string. */
  readonly remark: string
  /** RaftMQ's error code, such as `BROKER_EXISTS`, where RocketMQ's response code would mislead. */
  readonly brokerCode?: string
}

/**
 * Returns the RocketMQ response code that caused a client error, or undefined if the error did not come from a
 * response.
 */
export function responseCodeOf(thrown: unknown): number | undefined {
  if (typeof thrown !== 'object' || thrown === null || !('cause' in thrown)) return undefined
  const cause = thrown.cause
  if (typeof cause !== 'object' || cause === null || !('responseCode' in cause)) return undefined
  return typeof cause.responseCode === 'number' ? cause.responseCode : undefined
}

/** Errors of requests that received no response. */
const noResponseCodes: ReadonlySet<string> = new Set(['CLIENT_CONNECT', 'CLIENT_CONNECTION_LOST', 'CLIENT_TIMEOUT'])
/** SYSTEM_BUSY, SERVICE_NOT_AVAILABLE, FLOW_CONTROL, NOT_LEADER_FOR_QUEUE and GO_AWAY. */
const rerouteResponses: ReadonlySet<number> = new Set([2, 14, 215, 501, 1500])

/** Whether the request should be retried after refreshing the route, possibly on another server. */
export function shouldReroute(thrown: unknown): boolean {
  const code = errorCode(thrown)
  if (code !== undefined && noResponseCodes.has(code)) return true
  const responseCode = responseCodeOf(thrown)
  return responseCode !== undefined && rerouteResponses.has(responseCode)
}

const possiblyStoredCodes: ReadonlySet<string> = new Set([
  'CLIENT_OUTCOME_UNKNOWN',
  'CLIENT_NOT_CONFIRMED',
  'CLIENT_CLOSED',
  'CLIENT_ABORTED',
])

/** Whether a send that failed with `thrown` may nevertheless have stored its message. */
export function mayBeStored(thrown: unknown): boolean {
  const code = errorCode(thrown)
  return code !== undefined && possiblyStoredCodes.has(code)
}

/** `CLIENT_NOT_CONFIRMED`, unless the status of a send is `SEND_OK`. */
export function unconfirmedError({ status }: { readonly status: string }): ClientError | undefined {
  if (status === 'SEND_OK') return undefined
  const missing = status === 'FLUSH_DISK_TIMEOUT' ? 'it was not flushed in time' : 'no slave confirmed it'
  return clientErrors.create('CLIENT_NOT_CONFIRMED', `the message is stored on the master, but ${missing} (${status})`)
}

/**
 * Returns the result of a send if its status is `SEND_OK`, which is the only one that promises durability.
 * @throws `CLIENT_NOT_CONFIRMED`
 */
export function confirmed<Result extends { readonly status: string }>(result: Result): Result {
  const error = unconfirmedError(result)
  if (error !== undefined) throw error
  return result
}

/** Descriptions of common connection errors. */
const connectErrors: Readonly<Record<string, string>> = {
  ECONNREFUSED: 'connection refused',
  ENOTFOUND: 'host not found',
  EAI_AGAIN: 'temporary DNS failure',
  EHOSTUNREACH: 'host unreachable',
  ENETUNREACH: 'network unreachable',
}

/** Creates a one-line `CLIENT_NO_NAMESRV` error from the last failed attempt. */
export function noNamesrv(addresses: readonly string[], failure: unknown): ClientError {
  const addressList = addresses.join(', ')
  if (responseCodeOf(failure) === ResponseCode.REQUEST_CODE_NOT_SUPPORTED) {
    return clientErrors.create('CLIENT_NO_NAMESRV', `${addressList} is not a name server`, failure)
  }
  const raw = errorMessage(failure)
  if (errorCode(failure) === 'CLIENT_CONNECTION_LOST' && raw.endsWith('no remoting command')) {
    const reason = 'not a name server (it uses a different protocol)'
    return clientErrors.create('CLIENT_NO_NAMESRV', `${addressList}: ${reason}`, failure)
  }
  if (errorCode(failure) === 'CLIENT_CONNECTION_LOST' && raw.endsWith('ended by the peer')) {
    const reason = 'the server closed the connection; it may require TLS'
    return clientErrors.create('CLIENT_NO_NAMESRV', `cannot reach a name server at ${addressList}: ${reason}`, failure)
  }
  const description = connectErrors[/\bE[A-Z]+(?:_[A-Z]+)?\b/.exec(raw)?.[0] ?? '']
  const detail = description ?? raw.replace(/^cannot connect to \S+: /, '')
  return clientErrors.create('CLIENT_NO_NAMESRV', `cannot reach a name server at ${addressList}: ${detail}`, failure)
}

export function noRoute(topic: string): ClientError {
  return clientErrors.create('CLIENT_NO_ROUTE', `topic ${topic} does not exist`)
}

/** Creates a `CLIENT_ABORTED` error with the signal's reason as its cause. */
export function abortedError(signal: AbortSignal): ClientError {
  return clientErrors.create('CLIENT_ABORTED', 'the operation was aborted', signal.reason)
}

const remotingCodes: Readonly<Record<string, ClientErrorCode>> = {
  REMOTING_CONNECT_FAILED: 'CLIENT_CONNECT',
  REMOTING_CONNECTION_CLOSED: 'CLIENT_CONNECTION_LOST',
  REMOTING_TIMEOUT: 'CLIENT_TIMEOUT',
  REMOTING_TOO_MANY_REQUESTS: 'CLIENT_OVERLOADED',
  REMOTING_CLIENT_CLOSED: 'CLIENT_CLOSED',
}

/** Translates remoting errors to client errors and returns other values unchanged. */
export function toClientError(error: unknown): unknown {
  const code = errorCode(error)
  const clientCode = code === undefined || !Object.hasOwn(remotingCodes, code) ? undefined : remotingCodes[code]
  return clientCode === undefined ? error : clientErrors.create(clientCode, errorMessage(error), error)
}
