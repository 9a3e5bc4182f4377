/** Lite topics: `SyncLiteSubscription`, and the pops of lite consumers (RocketMQ ClientActivity, ClientProcessor). */
import type { RequestContext } from '../../broker/foundation/api/context.ts'
import type { RequestOf } from '../../broker/foundation/api/operation.ts'
import type { PopRequest } from '../../broker/foundation/api/shapes.ts'
import { liteOperations } from '../../broker/extensions/lite/operations.ts'
import type { LiteStart } from '../../domain/contracts/lite.ts'
import type { SubscriptionGroup } from '../../broker/foundation/metadata/subscription-groups.ts'
import { present } from '../../lib/assert.ts'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import { LiteAttribute } from '../../domain/topic-flags.ts'
import { decodeRecords } from '../../message/record.ts'
import type { Clients } from './clients.ts'
import type { CallContext, HandlerDeps, MethodHandlers } from './context.ts'
import { callBroker } from './broker-calls.ts'
import { isNodeSdk } from './sdk.ts'
import { groupOf, liteTopicOf, topicOf } from './validation.ts'
import type { Popped } from './handles.ts'
import type { Metadata } from './metadata.ts'
import { type OffsetOption, toNumber } from './protocol.ts'
import { OK, StatusError } from './status.ts'

type Change = Omit<RequestOf<typeof liteOperations.syncLiteSubscription>, 'clientId'>
type LiteDeps = HandlerDeps & { readonly metadata: Metadata; readonly clients: Clients }

/** By their numbers in the protocol. */
const ACTIONS = ['add', 'remove', 'replace', 'clear'] as const
const POLICIES = ['last', 'min', 'max'] as const

export const bindTopicOf = ({ attributes }: SubscriptionGroup): string | undefined =>
  attributes[LiteAttribute.bindTopic]

/** Checks that a consumer is a lite consumer if and only if its group is bound, and that it names the group's topic. */
export function checkLiteMode(config: SubscriptionGroup, isLite: boolean, topic: string | undefined): void {
  const { groupName } = config
  const bound = bindTopicOf(config)
  if (isLite !== (bound !== undefined)) {
    const problem = isLite ? 'regular group cannot use LITE mode' : 'lite group must use LITE mode'
    throw new StatusError('ILLEGAL_CONSUMER_GROUP', `${problem}: ${groupName}`)
  }
  if (isLite && topic !== undefined && topic !== bound) {
    throw new StatusError(
      'ILLEGAL_TOPIC',
      `lite group ${groupName} is expected to bind topic ${bound}, but actual is ${topic}`,
    )
  }
}

export function liteHandlers(deps: LiteDeps) {
  return {
    async SyncLiteSubscription(request, context) {
      const topic = topicOf(request.topic)
      const group = groupOf(request.group)
      const action = ACTIONS[request.action]
      if (action === undefined) throw new StatusError('BAD_REQUEST', `unknown subscription action ${request.action}`)
      const liteTopics = action === 'add' ? request.liteTopicSet.map(liteTopicOf) : request.liteTopicSet
      const start = action === 'add' ? startOf(request.offsetOption) : undefined
      checkLiteMode(await deps.metadata.group({ group, topic }, context, 'cached'), true, topic)
      await syncSubscription(deps, context, { topic, group, action, liteTopics, start })
      return { status: OK }
    },
  } satisfies Partial<MethodHandlers>
}

/** A lite topic can have messages in any group of its parent, so every group gets the change. */
export async function syncSubscription(deps: LiteDeps, context: CallContext, change: Change): Promise<void> {
  const request = { clientId: context.clientId, ...change }
  const { queueDatas } = await deps.metadata.route(change.topic)
  await Promise.all(
    queueDatas.map(({ brokerName }) =>
      callBroker(deps, [brokerName, liteOperations.syncLiteSubscription], context, request),
    ),
  ).catch((error: unknown) => {
    if (errorCode(error) !== 'BROKER_LIMIT_EXCEEDED') throw error
    throw new StatusError('LITE_SUBSCRIPTION_QUOTA_EXCEEDED', errorMessage(error))
  })
}

function startOf(option: OffsetOption | null): LiteStart | undefined {
  if (option?.offsetType === undefined) return undefined
  const { offsetType } = option
  if (offsetType !== 'policy') {
    return { from: offsetType === 'tailN' ? 'tail' : offsetType, value: toNumber(option[offsetType]) }
  }
  const from = POLICIES[option.policy]
  if (from === undefined) throw new StatusError('BAD_REQUEST', `unknown offset policy ${option.policy}`)
  return { from }
}

/** Pops once for the client of `call`, and tells it which exclusive subscriptions it has lost. */
export async function popLite(
  deps: LiteDeps,
  { call, polling }: { readonly call: CallContext; readonly polling: RequestContext },
  brokerName: string,
  { topic, group, maxCount, invisibleMs, waitMs, attemptId, holder, roomBytes, decompresses }: PopRequest,
) {
  // The Node.js SDK starts before its settings arrive, and so handles a response in parallel even in an ordered group.
  const maxPerKey = isNodeSdk(call.call) ? 1 : undefined
  const { clientId } = call
  const limits = { maxCount, maxPerKey, roomBytes, decompresses }
  const request = { topic, group, clientId, invisibleMs, waitMs, attemptId, holder, ...limits }
  const result = await callBroker(deps, [brokerName, liteOperations.popLite], polling, request)
  for (const liteTopic of result.unsubscribed) {
    deps.clients.find(call)?.telemetry?.write({ notifyUnsubscribeLiteCommand: { liteTopic } })
  }
  const receipt = { start: 0, popTimeMs: result.popTimeMs, ordered: true }
  const popped = result.slices.flatMap(decodeRecords).map((stored, at): Popped => {
    const { liteTopic, queueOffset, reconsumeTimes } = present(result.deliveries[at], 'each record has a delivery')
    const handle = {
      brokerName,
      receipt,
      invisibleMs,
      retry: '0',
      queueId: 0,
      queueOffset,
      offset: stored.offset,
      liteTopic,
    }
    // As in RocketMQ, the consumer sees the message's position in its lite topic, because that is the offset from which
    // it can subscribe.
    return { topic, group, handle, stored: { ...stored, queueOffset }, deliveries: reconsumeTimes }
  })
  return { outcome: result.outcome, neededBytes: result.neededBytes, popped }
}
