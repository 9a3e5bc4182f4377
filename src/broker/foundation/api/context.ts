/**
 * The request context that a gateway passes to the broker, and the session through which the broker reaches the client.
 */
import { HandlerReport } from '../../../domain/handler-report.ts'
import {
  shape,
  isString,
  maybe,
  isBoolean,
  type Guarded,
  isInteger,
  literal,
  either,
  isNumber,
  recordOf,
} from '../../../lib/guards.ts'
import { FORWARDED_POLL_MAX_MS } from '../../../domain/wait-limits.ts'
import type { SummedBody } from '../../../message/record.ts'
import type { Arrival } from '../../../net/arrivals.ts'
import { brokerError } from '../common/errors.ts'
import { bytes, OffsetTable, SendRequest } from './shapes.ts'

/** Shows that a client knows a user's password. For a protocol that sends the password, the gateway signs with it. */
export const SignedCredentials = shape({
  username: isString,
  /** What was signed. */
  content: bytes,
  /** HMAC-SHA1 of `content` under the password, in base64. */
  signature: isString,
})
export type SignedCredentials = Guarded<typeof SignedCredentials>

/**
 * A user whose credentials the gateway has verified, if authentication is enabled. The broker does the authorization.
 */
export const Principal = shape({
  /** Empty for an anonymous client. */
  username: isString,
  /** The namespace that the client is configured with, if any (`metadata/namespaces.ts`). Nothing verifies it. */
  namespace: maybe(isString),
  /** The request is on `authorizationWhitelist`: ACL 2.0 policies do not apply to it. */
  isWhitelisted: maybe(isBoolean),
  /**
   * The user name was not verified, because authentication does not apply to the request. Set by `Authorizer.identify`.
   */
  isUnverified: maybe(isBoolean),
  /** Set by `ClusterApi.authenticate`, for other groups to verify. */
  credentials: maybe(SignedCredentials),
  /** From a follower that has verified the user: the leader checks that it did so with the current password. */
  proof: maybe(SignedCredentials),
  /** A node of another group has verified the user. Only a connection with a node identity can carry a principal. */
  isVouched: maybe(isBoolean),
  /** Another group received the request first and passed it on. It is not passed on again, which prevents a loop. */
  isPassedOn: maybe(isBoolean),
  /**
   * The group and term of the leader that passed the request on. Present if the request must be refused once that group
   * has a newer leader (`SenderTerms`).
   */
  sender: maybe(shape({ brokerName: isString, term: isInteger })),
  /** What one of our tools has sent as its ticket (`domain/tickets.ts`). */
  ticket: maybe(isString),
})
export type Principal = Guarded<typeof Principal>

/** The moment as of which an administrative change takes effect (`tickets/tickets.ts`). */
export interface Ticket {
  readonly number: number
  /** The end of the CommitLog at that moment. A change that discards messages must spare those after it. */
  readonly logEnd: number
  /**
   * Throws `BROKER_NEEDS_TICKET` if a later change has recorded one of `conflicts`, by default those of this change.
   * A handler calls it if it has waited before it proposes.
   */
  check(this: void, conflicts?: readonly string[]): void
}

/** How the client's protocol identifies a request. Used only in logs and error messages. */
export const ProtocolRequest = shape({ name: isString, code: isInteger })
export type ProtocolRequest = Guarded<typeof ProtocolRequest>

export interface RequestContext {
  readonly principal: Principal
  readonly session: ClientSession
  /** Monotonic time at which long polls and forwarding stop waiting. It does not cancel a write that is in flight. */
  readonly deadlineMs?: number | undefined
  /** Decides whether a change is late (`forwarding/late-requests.ts`). Absent if no client has made the call. */
  readonly arrival?: Arrival | undefined
  readonly protocolRequest?: ProtocolRequest | undefined
  /**
   * For a protocol whose clients do not retry: the call is held for up to `ms` through a long election or an overload,
   * as long as `isWanted` returns true (`forwarding/retrier.ts`).
   */
  readonly patience?: { readonly ms: number; isWanted(): boolean } | undefined
  /** Once this is true, a call that is held is not attempted again (`forwarding/retrier.ts`). */
  readonly isObsolete?: (() => boolean) | undefined
  /** The client expects no order between this send and its others, so it is repeated even after a later one. */
  readonly isUnordered?: boolean | undefined
  /** The client expects no response, so it has no timeout and cannot learn of a rejection. */
  readonly isOneway?: boolean | undefined
  /** For a send. It is not forwarded. */
  readonly summedBody?: SummedBody | undefined
  /** Set by the broker, for the handler of a change that has a valid ticket. */
  readonly ticket?: Ticket | undefined
}

/** The part of a context that authorization reads. */
export type Requester = Pick<RequestContext, 'principal' | 'protocolRequest'> & {
  readonly session: Pick<ClientSession, 'remoteHost'>
}

/**
 * One client connection. The broker keeps state by object identity, so use one object for the life of the connection.
 */
export interface ClientSession {
  /** `host:port` of the client. */
  readonly remoteAddress: string
  readonly remoteHost: string
  readonly remotePort: number
  readonly closed: boolean
  /** The client is connected to another node, which forwarded the request. */
  readonly isForwarded: boolean
  /** Calls `listener` once when the connection closes, or immediately if it is already closed. */
  onClose(listener: () => void): void
  /** Delivers an event on a best-effort basis. A protocol may ignore events that it cannot express. */
  notify(event: ClientEvent): void
  /** Rejects if the client does not reply within `timeoutMs`, or the protocol cannot express the query. */
  query(query: ClientQuery, timeoutMs: number): Promise<ClientReply>
}

/** The members of a consumer group changed. */
const Rebalance = shape({ kind: literal('rebalance'), group: isString })

/** Asks a producer to call `endTransaction` for a pending half message. */
const TransactionCheck = shape({
  kind: literal('transactionCheck'),
  brokerName: isString,
  queueOffset: isInteger,
  offset: isInteger,
  messageId: isString,
  uniqueKey: maybe(isString),
  record: bytes,
})

/** Instructs a consumer to seek to new offsets. */
const OffsetReset = shape({
  kind: literal('offsetReset'),
  topic: isString,
  group: isString,
  timestampMs: isInteger,
  force: maybe(isBoolean),
  offsets: OffsetTable,
  /** The LanguageCode from the consumer's heartbeat. */
  language: isInteger,
})

export const ClientEvent = either(Rebalance, either(TransactionCheck, OffsetReset))
export type ClientEvent = Guarded<typeof ClientEvent>

/** Delivers the reply to a request message to the producer that waits for it. */
const ReplyDelivery = shape({
  kind: literal('deliverReply'),
  message: SendRequest,
  bornAddress: isString,
  storeAddress: isString,
  storeMs: isNumber,
})

const OffsetsQuery = shape({ kind: literal('offsets'), topic: isString, group: isString })

/** An administrator's request to a consumer. The broker relays `fields` and `body` without interpreting them. */
const AdminQuery = shape({
  kind: literal('runningInfo', 'consumeMessage'),
  fields: recordOf(isString),
  body: bytes,
  /** Asks the gateway for `handlers` instead of the body of a `runningInfo`. */
  wantsHandlers: maybe(isBoolean),
})

export const ClientQuery = either(ReplyDelivery, either(OffsetsQuery, AdminQuery))
export type ClientQuery = Guarded<typeof ClientQuery>

export const ClientReply = shape({
  /** 0 for success; other values are defined by the client's protocol. */
  status: isInteger,
  message: maybe(isString),
  fields: recordOf(isString),
  body: bytes,
  /** The reply to an `offsets` query. */
  offsets: maybe(OffsetTable),
  /** Absent if the client's protocol does not show them. */
  handlers: maybe(HandlerReport),
})
export type ClientReply = Guarded<typeof ClientReply>

/** Longer than any stock client's poll, and shorter than the idle timeout of a connection. */
const POLL_MAX_MS = 60_000
/** The monotonic deadline of a long poll that requested `waitMs`. */
export function pollDeadline(
  { session, deadlineMs = Infinity }: RequestContext,
  waitMs: number,
  nowMs: number,
): number {
  const maxMs = session.isForwarded ? FORWARDED_POLL_MAX_MS : POLL_MAX_MS
  return Math.min(deadlineMs, nowMs + Math.max(0, Math.min(waitMs, maxMs)))
}

/**
 * Whether nobody waits for the result any more. This node is not told when the client of a forwarded request
 * disconnects, so a request also counts as abandoned after its deadline.
 */
export const isAbandoned = ({ session, deadlineMs = Infinity }: RequestContext, nowMs: number): boolean =>
  session.closed || nowMs > deadlineMs

/** The session of a client that is connected to another node. Only its address is known here. */
export class ForwardedSession implements ClientSession {
  readonly remoteAddress: string
  readonly remoteHost: string
  readonly remotePort: number
  readonly isForwarded = true
  readonly #link: { readonly isClosed: boolean } | undefined

  /** `link` is the connection from the node that forwarded the request. */
  constructor(remoteHost: string, remotePort: number, link?: { readonly isClosed: boolean }) {
    this.#link = link
    this.remoteHost = remoteHost
    this.remotePort = remotePort
    this.remoteAddress = `${remoteHost}:${remotePort}`
  }

  /** A long poll must not take messages once its response can no longer be delivered. */
  get closed(): boolean {
    return this.#link?.isClosed ?? false
  }

  onClose(_listener: () => void): void {}

  notify(): void {}

  query(): Promise<never> {
    return Promise.reject(brokerError('BROKER_CONSUMER_OFFLINE', 'the client is connected to another node'))
  }
}
