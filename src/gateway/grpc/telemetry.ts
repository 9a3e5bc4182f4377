/** `Telemetry`, `Heartbeat` and `NotifyClientTermination` (RocketMQ ClientActivity, GrpcClientSettingsManager). */
import type { SubscriptionGroup } from '../../broker/foundation/metadata/subscription-groups.ts'
import { sleep } from '../../lib/clock.ts'
import { isObject } from '../../lib/guards.ts'
import { LITE_CLIENT_QUOTA, LiteAttribute } from '../../domain/topic-flags.ts'
import { LITE_KEY_LENGTH_MAX } from '../../message/logical-queues.ts'
import { PREFETCH_MESSAGES_MAX, STOCK_POP_MESSAGES_MAX } from '../../message/pop-limits.ts'
import type { Client, Clients } from './clients.ts'
import {
  type CallContext,
  filterOf,
  groupOf,
  type HandlerDeps,
  limited,
  type MethodHandlers,
  topicOf,
} from './context.ts'
import { checkLiteMode, LITE_MODEL, syncSubscription } from './lite.ts'
import type { Recipients } from './recipients.ts'
import { brokersOf, type Metadata } from './metadata.ts'
import { parseFilter } from './polls.ts'
import { ClientType, fromMs, type Settings, toMs } from './protocol.ts'
import { OK, StatusError } from './status.ts'
import { DELAY_LEVEL_SECONDS } from '../../domain/rocketmq-constants.ts'

const PRODUCER_BACKOFF = {
  maxAttempts: 3,
  exponentialBackoff: { initial: fromMs(10), max: fromMs(1_000), multiplier: 2 },
}
/** RocketMQ CustomizedRetryPolicy. */
const RETRY_DELAYS_MS = DELAY_LEVEL_SECONDS.map((seconds) => seconds * 1_000)
/** A group without a leader must not delay the start of a client for longer. */
const ANNOUNCE_WAIT_MS = 500

export function telemetryHandlers(
  deps: HandlerDeps & { readonly metadata: Metadata; readonly clients: Clients; readonly recipients: Recipients },
) {
  const { metadata, clients, recipients, clock, options } = deps

  return {
    async Telemetry({ status, settings, threadStackTrace: trace, verifyMessageResult: result }, context) {
      const { call } = context
      call.interrupt = () => call.end('UNAVAILABLE', 'the server is shutting down')
      if (trace) clients.find(context)?.onReply(trace.nonce, status, trace.threadStackTrace ?? '')
      if (result) clients.find(context)?.onReply(result.nonce, status)
      if (!settings) return []
      const { clientType, accessPoint, requestTimeout, userAgent, publishing } = settings
      const own = publishing ? await registerProducer(publishing, context) : await registerConsumer(settings, context)
      return {
        status: OK,
        settings: { clientType, accessPoint, requestTimeout, userAgent, metric: { on: false }, ...own },
      }
    },

    async Heartbeat(request, context) {
      const client = registered(context)
      const consumer = client.registration?.consumer
      if (consumer !== undefined) await metadata.group({ group: groupOf(request.group) }, context, 'cached')
      await announce(context, clients.touch(context))
      return { status: OK }
    },

    async NotifyClientTermination(request, context) {
      const client = registered(context)
      const consumer = client.registration?.consumer
      if (consumer !== undefined) groupOf(request.group)
      client.close()
      // Lite subscriptions are cleared only on termination, and not when the telemetry stream ends, because a client
      // that loses its gateway continues through another one.
      const topic = consumer?.messageModel === LITE_MODEL ? consumer.subscriptionDataSet[0]?.topic : undefined
      if (consumer !== undefined && topic !== undefined) {
        await syncSubscription(deps, context, { topic, group: consumer.groupName, action: 'clear', liteTopics: [] })
      }
      return { status: OK }
    },
  } satisfies Partial<MethodHandlers>

  function registered(context: CallContext): Client {
    const client = clients.find(context)
    if (client?.registration !== undefined) return client
    throw new StatusError('UNRECOGNIZED_CLIENT_TYPE', 'cannot find client settings for this client')
  }

  async function announce(context: CallContext, client: Client): Promise<void> {
    await Promise.race([clients.announce(context, client), sleep(clock, ANNOUNCE_WAIT_MS)])
  }

  /**
   * Starts reporting a FIFO consumer to its broker groups when it registers, rather than at its first receive. A
   * consumer that comes from a failed gateway must keep its messages, even if its cache is too full for it to receive
   * more.
   */
  async function report(context: CallContext, client: Client, topics: readonly { topic: string }[]): Promise<void> {
    for (const { topic } of topics) {
      const route = await deps.cluster.route(topic).catch(() => undefined)
      if (route !== undefined) recipients.add(context, client, brokersOf(route))
    }
  }

  async function registerProducer({ topics }: NonNullable<Settings['publishing']>, context: CallContext) {
    await announce(context, clients.register(context, { producerTopics: limited(topics, 'topics').map(topicOf) }))
    return {
      backoffPolicy: PRODUCER_BACKOFF,
      publishing: { topics, maxBodySize: options.maxMessageSize, validateMessageType: options.grpcMessageTypeCheck },
    }
  }

  async function registerConsumer({ subscription, clientType: type, requestTimeout }: Settings, context: CallContext) {
    if (!subscription) throw new StatusError('BAD_REQUEST', 'there is no publishing or subscription data in settings')
    const { PUSH_CONSUMER, SIMPLE_CONSUMER, PULL_CONSUMER, LITE_PUSH_CONSUMER, LITE_SIMPLE_CONSUMER } = ClientType
    const isLite = type === LITE_PUSH_CONSUMER || type === LITE_SIMPLE_CONSUMER
    if (!isLite && type !== PUSH_CONSUMER && type !== SIMPLE_CONSUMER && type !== PULL_CONSUMER) {
      throw new StatusError(
        'UNRECOGNIZED_CLIENT_TYPE',
        `client type ${type} is not a push, simple, pull or lite consumer`,
      )
    }
    const group = groupOf(subscription.group)
    const subscriptionDataSet = limited(subscription.subscriptions, 'subscriptions').map(({ topic, expression }) => {
      const source = { topic: topicOf(topic), version: clock.nowMs(), ...filterOf(expression) }
      return parseFilter(source, 'expression format is not correct')
    })
    const config = await metadata.group({ group, topic: subscriptionDataSet[0]?.topic }, context, 'fresh')
    checkLiteMode(config, isLite, subscriptionDataSet[0]?.topic)
    const consumer = {
      groupName: group,
      consumeType: type === PUSH_CONSUMER || type === LITE_PUSH_CONSUMER ? 'CONSUME_PASSIVELY' : 'CONSUME_ACTIVELY',
      messageModel: isLite ? LITE_MODEL : 'CLUSTERING',
      consumeFromWhere: 'CONSUME_FROM_LAST_OFFSET',
      subscriptionDataSet,
      unitMode: false,
    }
    const requestTimeoutMs = toMs(requestTimeout)
    const client = clients.register(context, { producerTopics: [], consumer, requestTimeoutMs })
    if (consumer.consumeType === 'CONSUME_PASSIVELY' && (isLite || config.consumeMessageOrderly)) {
      void report(context, client, subscriptionDataSet)
    }
    await announce(context, client)
    return {
      backoffPolicy: backoffPolicyOf(config),
      subscription: {
        group: subscription.group,
        subscriptions: subscription.subscriptions,
        fifo: config.consumeMessageOrderly,
        liteSubscriptionQuota: liteQuotaOf(config),
        maxLiteTopicSize: LITE_KEY_LENGTH_MAX,
        receiveBatchSize:
          type === PUSH_CONSUMER && !config.consumeMessageOrderly ? PREFETCH_MESSAGES_MAX : STOCK_POP_MESSAGES_MAX,
        longPollingTimeout: fromMs(options.grpcClientConsumerMaxLongPollingTimeoutMillis),
      },
    }
  }
}

/** SDKs compare their number of subscriptions with this quota, so "no limit" is sent as the largest number. */
function liteQuotaOf({ attributes }: SubscriptionGroup): number {
  const quota = Number(attributes[LiteAttribute.clientQuota] ?? LITE_CLIENT_QUOTA)
  return quota < 0 ? 2 ** 31 - 1 : Math.min(quota, 2 ** 31 - 1)
}

const field = (holder: unknown, name: string): unknown =>
  holder instanceof Map ? holder.get(name) : isObject(holder) ? holder[name] : undefined

const isAmount = (value: unknown): value is number => typeof value === 'number' && value >= 0

/** The broker stores a group's policy without validating it, so anything invalid gets RocketMQ's default. */
function backoffPolicyOf({ retryMaxTimes, groupRetryPolicy: policy }: SubscriptionGroup): object {
  const maxAttempts = Math.min(Math.max(retryMaxTimes, 0) + 1, 2 ** 31 - 1)
  if (policy.type === 'EXPONENTIAL') {
    const [initial, max, multiplier] = ['initial', 'max', 'multiplier'].map((name) =>
      [field(policy.exponentialRetryPolicy, name)].find(isAmount),
    )
    const exponentialBackoff = {
      initial: fromMs(initial ?? 5_000),
      max: fromMs(max ?? 7_200_000),
      multiplier: multiplier ?? 2,
    }
    return { maxAttempts, exponentialBackoff }
  }
  const next = field(policy.customizedRetryPolicy, 'next')
  const delaysMs = Array.isArray(next) && next.length > 0 && next.every(isAmount) ? next : RETRY_DELAYS_MS
  return { maxAttempts, customizedBackoff: { next: delaysMs.map(fromMs) } }
}
