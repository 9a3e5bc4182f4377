/** Stores one message or one batch (RocketMQ SendMessageProcessor). */
import { assert } from '../../../lib/assert.ts'
import { errorCode, errorMessage } from '../../../lib/errors.ts'
import { offsetMessageIds } from '../../../message/message-id.ts'
import { parseSendId, type SendId } from '../../../message/send-id.ts'
import { sendBackGroupOf, isRetryTopic, MQTT_TOPIC } from '../../../message/topic-name.ts'
import { fail } from '../../foundation/api/broker-api.ts'
import type { RequestContext, Requester } from '../../foundation/api/context.ts'
import { type Callback, DEFERRED } from '../../foundation/api/operation.ts'
import type { SendRequest, SendResult } from '../../foundation/api/shapes.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { toSend } from '../../foundation/api/permissions.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { isBatchQueue, type TopicConfig } from '../../foundation/metadata/topics.ts'
import { encodeRecallHandle } from '../schedule/recall-handle.ts'
import type { Succession } from '../../foundation/metadata/queue-locations.ts'
import { type ProduceHandlers, produceOperations } from './operations.ts'
import { isFromConsumer, isReturn, withAuthorizedOrigin } from './returned-messages.ts'
import { withReplyAddress } from './reply-address.ts'
import { bornHost } from './born-host.ts'
import type { WritePath } from './write-path.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'
import type { WriteGuards } from './write-guards.ts'
import { withUser } from '../transaction/half-messages.ts'
import type { PreparedSend } from './prepared-send.ts'

export interface SendDeps extends Foundation {
  readonly writePath: WritePath
  readonly writeGuards: WriteGuards
}

export function sendHandlers(deps: SendDeps): Pick<ProduceHandlers, 'send'> {
  const { writePath } = deps
  const { validator, unknownOutcomes } = writePath
  const messageId = offsetMessageIds(deps.identity.storeHost)

  return {
    send(received, context, done) {
      const request = withAuthorizedOrigin(withReplyAddress(received, context), context, deps.authorizer)
      const holder = request.topic === MQTT_TOPIC ? deps.queueLocations.homeOfTopic(request.topic) : undefined
      if (holder !== undefined && context.principal.isPassedOn !== true) {
        // Another group holds the topic. The send is passed on instead of refused, because a stock producer keeps its
        // route for 30 s, even after an error.
        const copy = { ...request, queueId: 0, body: Buffer.from(request.body) }
        deps.otherGroups.onBehalf(holder).call(produceOperations.send, context, copy, done)
        return DEFERRED
      }
      const sendId = sendIdOf(request, context)
      const topic = validator.existingTopic(request)
      if (topic !== undefined) store(request, sendId, context, topic, done)
      else {
        resolveTopic(deps, request, context).then(
          (resolved) => {
            try {
              store(request, sendId, context, resolved, done)
            } catch (error) {
              fail(done, error)
            }
          },
          (error: unknown) => fail(done, error),
        )
      }
      return DEFERRED
    },
  }

  function store(
    request: SendRequest,
    sendId: SendId | undefined,
    requester: RequestContext,
    topic: TopicConfig,
    done: Callback<SendResult>,
  ): void {
    const { topic: name, properties = '' } = request
    // Only `onDraining` may keep the request, and with it the body, in memory. It exists only for a one-way send during
    // a drain.
    const succession = requester.isOneway === true ? deps.queueLocations.activeSuccession : undefined
    const onDraining = succession && passOn(deps, succession, request, requester, done)
    const onError = (error: Error): void => {
      if (onDraining !== undefined && errorCode(error) === 'BROKER_DRAINING') void onDraining(error)
      else done(unknownOutcomes.errorFor(name, properties, error, ownerOf(requester)))
    }
    const rejection = writePath.rejection(requester, request.body.length)
    if (rejection !== undefined) return onError(rejection)
    const prepared = withSender(deps, validator.prepare(request, bornHost(requester.session), topic), requester)
    const { uniqueKey: ownKey } = prepared
    const isBatch = 'batch' in prepared.draft
    const { summedBody } = requester
    if (summedBody !== undefined && !('batch' in prepared.draft)) prepared.draft.summed = summedBody
    // As in RocketMQ, a batch that has an id and is stored as one record is acknowledged like one message.
    const batchKey = isBatch && isBatchQueue(topic) ? ownKey : undefined
    const write = { requester, sends: [prepared], id: sendId, isReturn: isReturn(request) }
    const failedIn = write.isReturn && isRetryTopic(name) && isFromConsumer(request) ? sendBackGroupOf(name) : undefined
    writePath.write(write, onError, ([outcome], status, isIdempotent) => {
      assert(outcome !== undefined, 'a send has an outcome')
      if (failedIn !== undefined) deps.stats.failed(failedIn, requester)
      const { offsets, queueId, queueOffset, timerMs } = outcome
      const uniqueKey = (isBatch ? undefined : outcome.uniqueKey) ?? ownKey
      done(undefined, {
        status,
        messageId:
          offsets.length === 1 || batchKey !== undefined
            ? messageId(offsets[0] ?? 0)
            : offsets.map(messageId).join(','),
        queueId,
        queueOffset,
        uniqueKey,
        batchKey,
        recallHandle: recallHandleOf(deps, name, timerMs, uniqueKey),
        isIdempotent: isIdempotent || undefined,
        isDuplicate: outcome.isDuplicate || undefined,
        messages: isBatch ? outcome.messages : undefined,
      })
    })
  }
}

/** A topic that the send creates is claimed before it has the message. */
function resolveTopic(deps: SendDeps, request: SendRequest, context: RequestContext): Promise<TopicConfig> {
  const { namespace } = context.principal
  const resolving = deps.writePath.validator.resolveTopic(request, ownerOf(context))
  if (namespace === undefined) return resolving
  return resolving.then(async (topic) => {
    await deps.namespaces.admit(namespace, toSend(request.topic))
    return topic
  })
}

/** The producer of a one-way send learns of no refusal, so the message goes to another group that has its topic. */
function passOn(
  deps: SendDeps,
  succession: Succession,
  request: SendRequest,
  requester: RequestContext,
  done: Callback<SendResult>,
) {
  const copy = { ...request, queueId: -1, body: Buffer.from(request.body) }
  return async (refusal: Error): Promise<void> => {
    await succession.lookUp([copy.topic])
    const target = succession.successorOf(copy.topic, request.queueId)
    if (target === undefined) done(refusal)
    else deps.otherGroups.onBehalf(target).call(produceOperations.send, requester, copy, done)
  }
}

/** RocketMQ attachRecallHandle. */
function recallHandleOf(
  deps: SendDeps,
  topic: string,
  timerMs: number,
  uniqueKey: string | undefined,
): string | undefined {
  if (timerMs === 0 || uniqueKey === undefined || isRetryTopic(topic)) return undefined
  return encodeRecallHandle({ topic, brokerName: deps.identity.brokerName, timestampMs: timerMs + 1, uniqueKey })
}

/**
 * Each user has its own producer ids, so nobody can make the send of another look like a retry. Throws
 * `BROKER_MESSAGE_ILLEGAL`.
 */
export function sendIdOf({ sendId }: Pick<SendRequest, 'sendId'>, requester: Requester): SendId | undefined {
  if (sendId === undefined) return undefined
  try {
    const id = parseSendId(sendId)
    const { username } = requester.principal
    return username === ''
      ? id
      : { producerId: `${username}:${id.producerId}`, sequence: id.sequence, firstPending: id.firstPending }
  } catch (error) {
    throw brokerError('BROKER_MESSAGE_ILLEGAL', errorMessage(error))
  }
}

/** Records the user of a half message, to whom its transaction then belongs. */
function withSender({ authorizer }: SendDeps, send: PreparedSend, requester: RequestContext): PreparedSend {
  const { draft } = send
  if (send.ackWhen !== 'applied' || 'batch' in draft) return send
  const username = authorizer.scopeOf(requester)
  return username === '' ? send : { ...send, draft: withUser(draft, username) }
}
