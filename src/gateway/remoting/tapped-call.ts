/** Passes the requests of remoting clients through a `ClientTap`. */
import type { Callback, Operation } from '../../broker/foundation/api/operation.ts'
import type { RequestContext } from '../../broker/foundation/api/context.ts'
import { countBatch } from '../../message/batch.ts'
import { decodeSendParts } from '../../message/send-parts.ts'
import { RaftmqCode, RequestCode } from '../../remoting/codes.ts'
import type { Call } from '../../remoting/route.ts'
import type { ClientTap, Exchange } from '../routing/client-tap.ts'
import { sessionOf } from './bindings/session.ts'

const SEND_CODES: ReadonlySet<number> = new Set([
  RequestCode.SEND_MESSAGE,
  RequestCode.SEND_MESSAGE_V2,
  RequestCode.SEND_BATCH_MESSAGE,
  RaftmqCode.SEND_TO_MANY_QUEUES,
])

interface TappedCall extends Call {
  readonly exchange?: Exchange
}

export function tappedCall(call: Call, tap: ClientTap): TappedCall {
  const { code, version, language, fields, body, oneway, connection, arrival, signedWith } = call
  const exchange = tap.open(sessionOf(connection), SEND_CODES.has(code) ? (oneway ? 'oneWaySend' : 'send') : 'other')
  if (exchange === undefined) return call
  return {
    code,
    version,
    language,
    fields,
    body,
    oneway,
    connection,
    arrival,
    signedWith,
    exchange,
    hold: () => call.hold(),
    release: () => call.release?.(),
    respond(reply) {
      if (exchange.responds(!connection.closed, () => contentOf(call))) call.respond(reply)
    },
  }
}

interface Broker<Context> {
  call<Request, Result>(
    operation: Operation<Request, Result>,
    context: Context,
    request: Request,
    done: Callback<Result>,
  ): void
}

/** Calls `broker` through the exchange of `call`, if it has one. */
export function callThrough<Context extends RequestContext, Request, Result>(
  { exchange }: TappedCall,
  broker: Broker<Context>,
  [operation, context, request, done]: readonly [Operation<Request, Result>, Context, Request, Callback<Result>],
): void {
  if (exchange === undefined) return broker.call(operation, context, request, done)
  exchange.call({ operation, request, done }, (one) => broker.call(one.operation, context, one.request, one.done))
}

/** A request that cannot be decoded counts as one message. `b` is the topic in the short header. */
function contentOf({ code, fields, body }: Call): { readonly topic: string; readonly count: number } {
  const topic = fields.get('b') ?? fields.get('topic') ?? ''
  try {
    if (code === RaftmqCode.SEND_TO_MANY_QUEUES) {
      const parts = decodeSendParts(body)
      return { topic: parts[0]?.topic ?? '', count: parts.reduce((sum, part) => sum + countBatch(body, part), 0) }
    }
    const isBatch = (fields.get('m') ?? fields.get('batch')) === 'true'
    return { topic, count: isBatch ? countBatch(body, { start: 0, end: body.length }) : 1 }
  } catch {
    return { topic, count: 1 }
  }
}
