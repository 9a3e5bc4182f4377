/** The console's error codes, and the reason of every error that a request can end with. */
import { responseCodeOf } from '../../client/core/errors.ts'
import { NOT_WRITABLE } from '../../client/core/topic-route.ts'
import { IS_DRAINING } from '../../domain/draining.ts'
import { QUOTA_EXCEEDED } from '../../domain/quota.ts'
import { TOPIC_IS_FULL } from '../../domain/topic-flags.ts'
import { defineErrors, errorCode, isOperationalError, RaftmqError } from '../../lib/errors.ts'
import { isObject } from '../../lib/guards.ts'
import { ResponseCode } from '../../remoting/codes.ts'
import { isReason, type Reason, STATUS_BY_REASON } from '../api/reasons.ts'

export const consoleErrors = defineErrors({
  CONSOLE_INSECURE: {
    retriable: false,
    doc: 'The console does not start, or rejects logins, because it cannot enforce authentication or would expose passwords.',
  },
  CONSOLE_BAD_REQUEST: { retriable: false, doc: 'The HTTP request is invalid.' },
  CONSOLE_UNAUTHENTICATED: {
    retriable: false,
    doc: 'The HTTP request has no valid session or Basic credentials of a broker user.',
  },
  CONSOLE_FORBIDDEN: {
    retriable: false,
    doc: 'The request comes from another site, or names a host that is not in `--allowed-hosts`.',
  },
  CONSOLE_NOT_FOUND: { retriable: false, doc: 'The endpoint or resource does not exist.' },
  CONSOLE_EXISTS: { retriable: false, doc: 'The resource to create already exists.' },
  CONSOLE_CHANGED: {
    retriable: false,
    doc: 'Someone else has changed the value that the request replaces. Nothing was done.',
  },
  CONSOLE_UNCONFIRMED: {
    retriable: false,
    doc: 'The change maps keys to other queues, or deletes or hides messages. Nothing was done. Repeat the request with `confirm` to accept that.',
  },
  CONSOLE_TOO_LARGE: { retriable: false, doc: 'The request body exceeds the limit.' },
  CONSOLE_NOT_JSON: { retriable: false, doc: 'The content type is not `application/json`.' },
  CONSOLE_THROTTLED: { retriable: true, doc: 'Too many logins from this address have failed.' },
  CONSOLE_BUSY: { retriable: true, doc: 'The console has too many requests in flight. Nothing was done.' },
  CONSOLE_EXPIRED: {
    retriable: true,
    doc: 'The request waited too long in a paused console. Nothing was done.',
  },
  CONSOLE_INTERNAL: { retriable: false, doc: "An unexpected error. The console's log has the details." },
})

export const consoleError = (code: keyof typeof consoleErrors.specs, message: string): Error =>
  consoleErrors.create(code, message)

const codesByReason: { readonly [Name in Reason]?: readonly string[] } = {
  invalid: ['CONSOLE_BAD_REQUEST', 'FILTER_SYNTAX', 'CLIENT_OPTION', 'CLIENT_MESSAGE_ILLEGAL', 'BROKER_ACCESS_INVALID'],
  unauthenticated: ['CONSOLE_UNAUTHENTICATED'],
  blocked: ['CONSOLE_FORBIDDEN', 'CONSOLE_INSECURE'],
  notFound: ['CONSOLE_NOT_FOUND', 'CLIENT_NO_ROUTE', 'BROKER_USER_NOT_EXIST'],
  exists: ['CONSOLE_EXISTS', 'CLIENT_EXISTS', 'BROKER_EXISTS'],
  refused: ['CONSOLE_CHANGED'],
  inUse: ['CLIENT_GROUP_IN_USE'],
  notCaughtUp: ['RAFT_NOT_CAUGHT_UP'],
  unconfirmed: ['CONSOLE_UNCONFIRMED'],
  tooLarge: ['CONSOLE_TOO_LARGE'],
  notJson: ['CONSOLE_NOT_JSON'],
  throttled: ['CONSOLE_THROTTLED'],
  internal: ['CONSOLE_INTERNAL', 'CLIENT_STATE'],
  badResponse: ['CLIENT_PROTOCOL'],
  busy: ['CONSOLE_BUSY', 'CLIENT_BUSY', 'CLIENT_OVERLOADED'],
  unavailable: ['CONSOLE_EXPIRED', 'CLIENT_CONNECT', 'CLIENT_NO_LEADER', 'CLIENT_NO_NAMESRV', 'CLUSTER_NOT_READY'],
  unknownOutcome: [
    'CLIENT_ABORTED',
    'CLIENT_CLOSED',
    'CLIENT_CONNECTION_LOST',
    'CLIENT_NOT_CONFIRMED',
    'CLIENT_OUTCOME_UNKNOWN',
    'CLIENT_TIMEOUT',
  ],
}

const reasonByCode: ReadonlyMap<unknown, Reason> = new Map(
  Object.keys(codesByReason)
    .filter(isReason)
    .flatMap((reason) => codesByReason[reason]?.map((code) => [code, reason] as const) ?? []),
)

const reasonByResponse: ReadonlyMap<number | undefined, Reason> = new Map([
  [ResponseCode.MESSAGE_ILLEGAL, 'invalid'],
  [ResponseCode.INVALID_PARAMETER, 'invalid'],
  [ResponseCode.NO_PERMISSION, 'denied'],
  [ResponseCode.TOPIC_NOT_EXIST, 'notFound'],
  [ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST, 'notFound'],
  [ResponseCode.USER_NOT_EXIST, 'notFound'],
  [ResponseCode.QUERY_NOT_FOUND, 'notFound'],
  [ResponseCode.SYSTEM_BUSY, 'busy'],
  [ResponseCode.POLLING_FULL, 'busy'],
  [ResponseCode.SERVICE_NOT_AVAILABLE, 'unavailable'],
])

/** Refusals that share a response code, so that stock clients treat them alike. Only their remarks differ. */
const reasonByRemark: readonly (readonly [responseCode: number, part: string, Reason])[] = [
  [ResponseCode.SYSTEM_BUSY, TOPIC_IS_FULL, 'topicFull'],
  [ResponseCode.SYSTEM_BUSY, QUOTA_EXCEEDED, 'overQuota'],
  [ResponseCode.SYSTEM_BUSY, 'disk full,', 'diskFull'],
  [ResponseCode.SERVICE_NOT_AVAILABLE, IS_DRAINING, 'notWritable'],
  [ResponseCode.NO_PERMISSION, 'sending message is forbidden', 'notWritable'],
  [ResponseCode.NO_PERMISSION, 'Sending message to topic[', 'notWritable'],
]

/** An error that we have declared explains itself, even if no table here names it. Any other one is a bug. */
export function reasonOf(error: unknown): Reason {
  if (!(error instanceof RaftmqError) || !isOperationalError(error)) {
    return reasonByCode.get(errorCode(error)) ?? 'internal'
  }
  const { code, cause } = error
  if (cause === NOT_WRITABLE) return 'notWritable'
  if (code !== 'CLIENT_REJECTED' && code !== 'CLIENT_BUSY') return reasonByCode.get(code) ?? 'refused'
  const { responseCode, remark, brokerCode } = isObject(cause) ? cause : {}
  return (
    reasonByCode.get(brokerCode) ??
    reasonByRemark.find(([one, part]) => one === responseCode && String(remark).includes(part))?.[2] ??
    reasonByCode.get(code) ??
    reasonByResponse.get(responseCodeOf(error)) ??
    'refused'
  )
}

export const statusOf = (error: unknown) => STATUS_BY_REASON[reasonOf(error)]

export const isDenied = (error: unknown): boolean => responseCodeOf(error) === ResponseCode.NO_PERMISSION
