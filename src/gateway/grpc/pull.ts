/**
 * `PullMessage` and the offset requests. RocketMQ's proxy does not implement them, so they follow the protocol's
 * comments.
 */
import type { RequestContext } from '../../broker/foundation/api/context.ts'
import { consumeOperations } from '../../broker/messaging/consume/operations.ts'
import { decodeProperties } from '../../message/properties.ts'
import { decodeRecords } from '../../message/record.ts'
import { converterOf, needsGzip, responseBodies } from './bodies.ts'
import type { HandlerDeps, MethodHandlers } from './context.ts'
import { callBroker } from './broker-calls.ts'
import { filterOf, groupOf, topicOf } from './validation.ts'
import { toMessage } from './messages.ts'
import type { Metadata } from './metadata.ts'
import { longPoll, tagMatcher } from './polls.ts'
import { Code, type Int64, type MessageQueue, QueryOffsetPolicy, toMs, toNumber } from './protocol.ts'
import { OK, StatusError } from './status.ts'

/** A shorter wait is not worth another request. */
const WAIT_MIN_MS = 100

export function pullHandlers(deps: HandlerDeps & { readonly metadata: Metadata }) {
  const { metadata, clock, options } = deps

  return {
    async PullMessage(request, context) {
      const group = groupOf(request.group)
      const [brokerName, queue] = await queueOf(request.messageQueue)
      const { batchSize: maxCount } = request
      if (maxCount < 1) throw new StatusError('BAD_REQUEST', `batch_size must be positive, got ${maxCount}`)
      const filter = filterOf(request.filterExpression)
      const matches = tagMatcher(filter)
      const pollMs = Math.min(toMs(request.longPollingTimeout), options.grpcClientConsumerMaxLongPollingTimeoutMillis)
      const untilMs = Math.min(clock.monotonicMs() + pollMs, context.deadlineMs - WAIT_MIN_MS)
      let queueOffset = offsetOf(request.offset)
      const result = await longPoll(context, async (polling: RequestContext) => {
        const tapped = { exchange: context.exchange, ...polling }
        for (;;) {
          const startMs = clock.monotonicMs()
          const waitMs = untilMs > startMs ? Math.ceil(untilMs - startMs) : undefined
          const pull = { group, queueOffset, maxCount, waitMs, filter, ...queue }
          const pulled = await callBroker(deps, [brokerName, consumeOperations.pull], tapped, pull)
          const hasAdvanced = pulled.nextQueueOffset > queueOffset || clock.monotonicMs() - startMs >= WAIT_MIN_MS
          const mayWait = !polling.session.closed && untilMs - clock.monotonicMs() >= WAIT_MIN_MS
          if (['found', 'offsetMoved'].includes(pulled.outcome) || !hasAdvanced || !mayWait) return pulled
          queueOffset = pulled.nextQueueOffset
        }
      })
      const next = { nextOffset: result?.nextQueueOffset ?? queueOffset }
      if (result?.outcome === 'offsetMoved') {
        const message = `offset ${queueOffset} is outside the queue or was reset; continue at ${next.nextOffset}`
        return [{ status: { code: Code.ILLEGAL_OFFSET, message } }, next]
      }
      const matching = (result?.slices.flatMap(decodeRecords) ?? [])
        .map((stored) => ({ stored, properties: decodeProperties(stored.properties) }))
        .filter(({ properties }) => matches(properties))
      const bodies = await responseBodies(
        matching.map(({ stored }) => stored),
        converterOf(deps, context),
        needsGzip(context.call),
      )
      const messages = matching.flatMap(({ stored, properties }, at) => {
        const body = bodies[at]
        return body === undefined ? [] : { message: toMessage(stored, properties, { topic: queue.topic }, body) }
      })
      return [
        { status: OK },
        ...messages,
        { nextOffset: matching[bodies.length]?.stored.queueOffset ?? next.nextOffset },
      ]
    },

    async UpdateOffset(request, context) {
      const group = groupOf(request.group)
      const [brokerName, queue] = await queueOf(request.messageQueue)
      const commit = { group, queueOffset: offsetOf(request.offset), ...queue }
      const { wasReset } = await callBroker(deps, [brokerName, consumeOperations.commitOffset], context, commit)
      if (wasReset) throw new StatusError('ILLEGAL_OFFSET', 'the offset was reset; continue at the new one')
      return { status: OK }
    },

    async GetOffset(request, context) {
      const group = groupOf(request.group)
      const [brokerName, queue] = await queueOf(request.messageQueue)
      const query = { group, committedOnly: true, ...queue }
      return {
        status: OK,
        offset: await callBroker(deps, [brokerName, consumeOperations.getConsumerOffset], context, query),
      }
    },

    async QueryOffset({ messageQueue, queryOffsetPolicy: policy, timestamp }, context) {
      const [brokerName, queue] = await queueOf(messageQueue)
      if (policy === QueryOffsetPolicy.BEGINNING || policy === QueryOffsetPolicy.END) {
        const { min, max } = await callBroker(deps, [brokerName, consumeOperations.getQueueBounds], context, queue)
        return { status: OK, offset: policy === QueryOffsetPolicy.END ? max : min }
      }
      const timestampMs = toMs(timestamp)
      if (policy !== QueryOffsetPolicy.TIMESTAMP || !timestamp || !Number.isSafeInteger(timestampMs)) {
        throw new StatusError('BAD_REQUEST', 'the policy must be BEGINNING, END, or TIMESTAMP with a valid timestamp')
      }
      const search = { timestampMs, boundary: 'lower', ...queue } as const
      const found = await callBroker(deps, [brokerName, consumeOperations.searchOffset], context, search)
      return { status: OK, offset: typeof found === 'number' ? found : found.queueOffset }
    },
  } satisfies Partial<MethodHandlers>

  async function queueOf(queue: MessageQueue | null) {
    const topic = topicOf(queue?.topic)
    const { brokerName, readQueueNums } = await metadata.checkBroker(topic, queue?.broker?.name ?? '')
    const queueId = queue?.id ?? 0
    if (queueId >= 0 && queueId < readQueueNums) return [brokerName, { topic, queueId }] as const
    throw new StatusError('BAD_REQUEST', `the queue id must be 0 to ${readQueueNums - 1}, got ${queueId}`)
  }
}

function offsetOf(value: Int64): number {
  const offset = toNumber(value)
  if (offset >= 0 && Number.isSafeInteger(offset)) return offset
  throw new StatusError('ILLEGAL_OFFSET', `the offset must be a non-negative integer, got ${offset}`)
}
