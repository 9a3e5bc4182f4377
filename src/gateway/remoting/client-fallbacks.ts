/**
 * Requests whose refusal stock clients take for an answer, and what they are told instead while nobody can give one, or
 * none to them: they ask again soon.
 *
 * | code | by whom | a refusal is taken for | instead |
 * | --- | --- | --- | --- |
 * | 14 | Java before 5.0, C++, Go | the group has not begun yet: it begins at the queue's end, and passes over what was not consumed | -2 |
 * | 36 | Go | the message was handed back: it never comes again | nothing in time |
 * | 38 | Go | nobody is in the group: its consumer gives up all its queues | nothing in time |
 * | 400 | Java 5.0 to 5.3.1 | brokers share out no queues: the consumer pulls as long as it runs, also where its group pops | no list |
 */
import { LanguageCode } from '../../lib/client-versions.ts'
import type { Clock } from '../../lib/clock.ts'
import { RequestCode, ResponseCode, UNREADABLE_OFFSET } from '../../remoting/codes.ts'
import { type Call, type Reply, retainedBytes } from '../../remoting/route.ts'

const unsaid: ReadonlyMap<number, Reply> = new Map<number, Reply>([
  [RequestCode.QUERY_CONSUMER_OFFSET, { code: ResponseCode.SUCCESS, header: { offset: UNREADABLE_OFFSET } }],
  [RequestCode.QUERY_ASSIGNMENT, { code: ResponseCode.SUCCESS, body: Buffer.from('{}') }],
])

const refusals: ReadonlySet<number> = new Set([
  ResponseCode.SYSTEM_ERROR,
  ResponseCode.SYSTEM_BUSY,
  ResponseCode.SERVICE_NOT_AVAILABLE,
  // It may be permitted again, or for the first time, while the client runs.
  ResponseCode.NO_PERMISSION,
])

const misreadInGo: ReadonlySet<number> = new Set([
  RequestCode.CONSUMER_SEND_MSG_BACK,
  RequestCode.GET_CONSUMER_LIST_BY_GROUP,
])

/** Go's clients wait for three seconds, and keep what they have when they heard nothing. */
const GIVEN_UP_MS = 3_200
/** Real requests of these kinds are small. Holding large ones would let anyone fill the memory. */
const DELAYED_BYTES_MAX = 16_384

/** A client's request, answered so that its client does not misread it. */
export function withoutMisreading(call: Call, clock: Pick<Clock, 'after'>): Call {
  const instead = unsaid.get(call.code)
  const isLate =
    call.language === LanguageCode.GO && misreadInGo.has(call.code) && retainedBytes(call) <= DELAYED_BYTES_MAX
  if (instead === undefined && !isLate) return call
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
      if (!refusals.has(reply.code) || isForGood(code, reply)) call.respond(reply)
      else if (instead !== undefined) call.respond({ ...instead, remark: reply.remark })
      else clock.after(GIVEN_UP_MS, () => call.respond(reply))
    },
  }
}

/** Code 1 says of these what is wrong with the request, and will be: a message that is not stored any more would be tried for ever. */
const refusedForGood: ReadonlySet<number> = new Set([RequestCode.CONSUMER_SEND_MSG_BACK, RequestCode.QUERY_ASSIGNMENT])

function isForGood(code: number, { code: answer, remark }: Reply): boolean {
  return refusedForGood.has(code) && answer === ResponseCode.SYSTEM_ERROR && remark?.startsWith('UNKNOWN') !== true
}
