/**
 * Workarounds for stock clients that misinterpret an error response as a valid result. They make the client retry. None
 * of them carries a value, because clients cache and commit what they receive, and none hides NO_PERMISSION.
 *
 * - QUERY_CONSUMER_OFFSET (Java before 5.0, C++, Go before 2.1.1): read as "no committed offset", so the group skips to
 *   the end of the queue. Java receives a response without an offset, which it treats like a timeout. The other clients
 *   would read that as 0 or crash, so they receive the error, and their next request for a position in that queue fails
 *   too.
 * - CONSUMER_SEND_MSG_BACK (Go): read as success, so the message is never redelivered. The client is left to time out.
 * - GET_CONSUMER_LIST_BY_GROUP (Go): read as an empty group, so the consumer releases all its queues. The client is
 *   left to time out.
 * - QUERY_ASSIGNMENT (Java 5.0 to 5.3.1): read as "no server-side assignment", so the consumer uses pull mode until it
 *   restarts, even if its group uses POP. It receives a response without a list, and keeps its current assignment.
 *
 * This is also where a response to POP_LITE_MESSAGE meets the client's connection, to notify it of lost subscriptions.
 */
import { LanguageCode, Version } from '../../domain/client-versions.ts'
import type { Clock } from '../../lib/clock.ts'
import { type LruCache, lruCache } from '../../lib/lru-cache.ts'
import { RequestCode, ResponseCode } from '../../remoting/codes.ts'
import { type Call, type Origin, type Reply, retainedBytes } from '../../remoting/route.ts'
import type { LiteNotifier } from './lite-notifier.ts'

const transientCodes: ReadonlySet<number> = new Set([
  ResponseCode.SYSTEM_ERROR,
  ResponseCode.SYSTEM_BUSY,
  ResponseCode.SERVICE_NOT_AVAILABLE,
])

const NO_ASSIGNMENT = Buffer.from('{}')
/** Go clients time out after 3 s and then keep their current state. */
const GO_TIMEOUT_DELAY_MS = 3_200
/** Legitimate requests of these types are small. Delaying large ones would let any client exhaust memory. */
const DELAYED_BYTES_MAX = 16_384
/** The most failed queries that are remembered for one connection. Each thread of a client has one query at a time. */
const FAILED_QUERIES_MAX = 64
const KEY_PART_LENGTH_MAX = 300

/**
 * By connection and `queryKeyOf`, the response code of an offset query that the client may have taken for "no offset".
 */
const failedQueries = new WeakMap<Origin, LruCache<string, number>>()

/** Wraps a call so that error responses its client would misinterpret are replaced or delayed. */
export function withClientFallbacks(call: Call, clock: Pick<Clock, 'after'>, lite: LiteNotifier): Call {
  const respond = responderOf(call, clock, lite)
  if (respond === undefined) return call
  const { code, version, language, fields, body, oneway, connection, arrival, signedWith } = call
  const hold = (): void => call.hold()
  return { code, version, language, fields, body, oneway, connection, arrival, signedWith, hold, respond }
}

function responderOf(call: Call, clock: Pick<Clock, 'after'>, lite: LiteNotifier): Call['respond'] | undefined {
  switch (call.code) {
    case RequestCode.QUERY_CONSUMER_OFFSET:
      return call.version < Version.V5_0_0 ? (reply) => respondToOffsetQuery(call, reply) : undefined
    case RequestCode.GET_MAX_OFFSET:
    case RequestCode.SEARCH_OFFSET_BY_TIMESTAMP: {
      const code = takeFailedQuery(call)
      const remark = 'the preceding query for the committed offset of this queue failed; repeat that query'
      return code === undefined ? undefined : () => call.respond({ code, remark })
    }
    case RequestCode.QUERY_ASSIGNMENT:
      return (reply) =>
        call.respond(
          isTransient(call, reply) ? { code: ResponseCode.SUCCESS, body: NO_ASSIGNMENT, remark: reply.remark } : reply,
        )
    case RequestCode.CONSUMER_SEND_MSG_BACK:
    case RequestCode.GET_CONSUMER_LIST_BY_GROUP:
      if (call.language !== LanguageCode.GO || retainedBytes(call) > DELAYED_BYTES_MAX) return undefined
      return (reply) => {
        if (isTransient(call, reply)) clock.after(GO_TIMEOUT_DELAY_MS, () => call.respond(reply))
        else call.respond(reply)
      }
    case RequestCode.LITE_SUBSCRIPTION_CTL:
      return (reply) => {
        lite.subscribed(call, reply)
        call.respond(reply)
      }
    case RequestCode.POP_LITE_MESSAGE:
      return (reply) => {
        lite.popped(call, reply)
        call.respond(reply)
      }
    default:
      return undefined
  }
}

function respondToOffsetQuery(call: Call, reply: Reply): void {
  failedQueries.get(call.connection)?.delete(queryKeyOf(call))
  if (reply.code === ResponseCode.SUCCESS || reply.code === ResponseCode.QUERY_NOT_FOUND) return call.respond(reply)
  // Also recorded for Java, because clients in other languages identify themselves as Java.
  const failed = failedQueries.get(call.connection) ?? lruCache<string, number>(FAILED_QUERIES_MAX)
  failedQueries.set(call.connection, failed.set(queryKeyOf(call), reply.code))
  // RocketMQ RemoteBrokerOffsetStore.readOffset catches the exception of the missing field and caches nothing.
  const isOmitted = call.language === LanguageCode.JAVA && isTransient(call, reply)
  call.respond(isOmitted ? { code: ResponseCode.SUCCESS, remark: reply.remark } : reply)
}

/**
 * Removes one failed offset query for the queue of `call`, and returns its response code. A request for a position
 * names no consumer group, so each failed query makes one such request fail, whichever group it is for.
 */
function takeFailedQuery(call: Call): number | undefined {
  const failed = failedQueries.get(call.connection)
  const queueKey = queueKeyOf(call)
  for (const [key, code] of [...(failed ?? [])].toReversed()) {
    if (!key.startsWith(queueKey)) continue
    failed?.delete(key)
    return code
  }
  return undefined
}

function queueKeyOf({ fields }: Call): string {
  return `${`${fields.get('queueId')}@${fields.get('topic')}`.slice(0, KEY_PART_LENGTH_MAX)}@`
}

function queryKeyOf(call: Call): string {
  return queueKeyOf(call) + (call.fields.get('consumerGroup') ?? '').slice(0, KEY_PART_LENGTH_MAX)
}

/**
 * For these requests SYSTEM_ERROR is permanent. Masking it would, for example, cause endless retries for an expired
 * message.
 */
const permanentErrorRequests: ReadonlySet<number> = new Set([
  RequestCode.CONSUMER_SEND_MSG_BACK,
  RequestCode.QUERY_ASSIGNMENT,
])

function isTransient(call: Call, { code, remark }: Reply): boolean {
  if (code === ResponseCode.SYSTEM_ERROR && permanentErrorRequests.has(call.code)) {
    return remark?.startsWith('UNKNOWN') === true
  }
  return transientCodes.has(code)
}
