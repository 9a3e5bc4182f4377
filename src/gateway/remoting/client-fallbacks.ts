/**
 * Workarounds for stock clients that misinterpret an error response as a valid result. While the error is transient,
 * they receive a fallback that makes them retry.
 *
 * - QUERY_CONSUMER_OFFSET (Java before 5.0, C++, Go): read as "no committed offset", so the group skips to the end of
 *   the queue. Fallback: offset -2.
 * - CONSUMER_SEND_MSG_BACK (Go): read as success, so the message is never redelivered. Fallback: let the client time
 *   out.
 * - GET_CONSUMER_LIST_BY_GROUP (Go): read as an empty group, so the consumer releases all its queues. Fallback: let the
 *   client time out.
 * - QUERY_ASSIGNMENT (Java 5.0 to 5.3.1): read as "no server-side assignment", so the consumer uses pull mode until it
 *   restarts, even if its group uses POP. Fallback: a response without a list.
 */
import { LanguageCode } from '../../lib/client-versions.ts'
import type { Clock } from '../../lib/clock.ts'
import { RequestCode, ResponseCode, UNREADABLE_OFFSET } from '../../remoting/codes.ts'
import { type Call, type Reply, retainedBytes } from '../../remoting/route.ts'

const fallbackReplies: ReadonlyMap<number, Reply> = new Map<number, Reply>([
  [RequestCode.QUERY_CONSUMER_OFFSET, { code: ResponseCode.SUCCESS, header: { offset: UNREADABLE_OFFSET } }],
  [RequestCode.QUERY_ASSIGNMENT, { code: ResponseCode.SUCCESS, body: Buffer.from('{}') }],
])

const maskedErrorCodes: ReadonlySet<number> = new Set([
  ResponseCode.SYSTEM_ERROR,
  ResponseCode.SYSTEM_BUSY,
  ResponseCode.SERVICE_NOT_AVAILABLE,
  // The permission may be granted while the client is running.
  ResponseCode.NO_PERMISSION,
])

const delayedForGo: ReadonlySet<number> = new Set([
  RequestCode.CONSUMER_SEND_MSG_BACK,
  RequestCode.GET_CONSUMER_LIST_BY_GROUP,
])

/** Go clients time out after 3 s and then keep their current state. */
const GO_TIMEOUT_DELAY_MS = 3_200
/** Legitimate requests of these types are small. Delaying large ones would let any client exhaust memory. */
const DELAYED_BYTES_MAX = 16_384

/** Wraps a call so that error responses its client would misinterpret are replaced or delayed. */
export function withClientFallbacks(call: Call, clock: Pick<Clock, 'after'>): Call {
  const fallback = fallbackReplies.get(call.code)
  const shouldDelay =
    call.language === LanguageCode.GO && delayedForGo.has(call.code) && retainedBytes(call) <= DELAYED_BYTES_MAX
  if (fallback === undefined && !shouldDelay) return call
  const { code, version, language, fields, body, oneway, connection } = call
  return {
    code,
    version,
    language,
    fields,
    body,
    oneway,
    connection,
    hold: () => call.hold(),
    respond(reply) {
      if (!maskedErrorCodes.has(reply.code) || isPermanentError(code, reply)) call.respond(reply)
      else if (fallback !== undefined) call.respond({ ...fallback, remark: reply.remark })
      else clock.after(GO_TIMEOUT_DELAY_MS, () => call.respond(reply))
    },
  }
}

/**
 * For these requests SYSTEM_ERROR is permanent. Masking it would, for example, cause endless retries for an expired
 * message.
 */
const permanentErrorRequests: ReadonlySet<number> = new Set([
  RequestCode.CONSUMER_SEND_MSG_BACK,
  RequestCode.QUERY_ASSIGNMENT,
])

function isPermanentError(code: number, { code: responseCode, remark }: Reply): boolean {
  return (
    permanentErrorRequests.has(code) &&
    responseCode === ResponseCode.SYSTEM_ERROR &&
    remark?.startsWith('UNKNOWN') !== true
  )
}
