/**
 * Replies to request messages (RocketMQ ReplyMessageProcessor). A reply is pushed to the waiting producer, through
 * whichever node holds its connection, and then stored.
 */
import { offsetMessageIds } from '../../../message/message-id.ts'
import { encodeProperties, parseProperties, type Properties, PropertyName } from '../../../message/properties.ts'
import { SysFlag } from '../../../message/sys-flag.ts'
import { isRetryTopic } from '../../../message/topic-name.ts'
import type { ClientSession, RequestContext } from '../../foundation/api/context.ts'
import { toSend } from '../../foundation/api/permissions.ts'
import type { SendRequest } from '../../foundation/api/shapes.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { removeUntrusted } from '../../../message/trust.ts'
import { type ProduceHandlers, produceOperations } from './operations.ts'
import { parseReplyAddress } from './reply-address.ts'
import { bornHost } from './born-host.ts'
import type { SendDeps } from './send.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'

/** A reply is delivered at once, so its stored copy is neither delayed nor transactional. */
const IGNORED_PROPERTIES: ReadonlySet<string> = new Set([
  PropertyName.TRAN_MSG,
  PropertyName.DELAY,
  PropertyName.TIMER_DELAY_SEC,
  PropertyName.TIMER_DELAY_MS,
  PropertyName.TIMER_DELIVER_MS,
])

/** RocketMQ Broker2Client.callClient. */
const PUSH_TIMEOUT_MS = 10_000

export function replyHandlers(deps: SendDeps): Pick<ProduceHandlers, 'sendReply'> {
  const { writePath, identity, clock, options } = deps
  const { validator } = writePath
  const messageId = offsetMessageIds(identity.storeHost)

  return {
    async sendReply(request, requester) {
      // Retry topics are refused, because any consumer may reply, and a send to a retry topic would create its consumer
      // group.
      if (isRetryTopic(request.topic)) {
        throw brokerError('BROKER_NO_PERMISSION', `the topic[${request.topic}] sending message is forbidden`)
      }
      const properties = parseProperties(request.properties ?? '')
      removeUntrusted(properties, 'producer')
      const plain: SendRequest = {
        ...request,
        isBatch: false,
        sysFlag: (request.sysFlag ?? 0) & ~SysFlag.innerBatch,
        properties: encodeProperties([...properties].filter(([name]) => !IGNORED_PROPERTIES.has(name))).toString(),
      }
      const { queueId } = await validator.preview(plain)
      // Pushed before admission, so that an unresponsive client does not block sends.
      const deliveryError = await push(request, requester.session, properties)
      // As in RocketMQ, only the delivery decides the outcome.
      const isStored =
        options.storeReplyMessageEnable &&
        deliveryError === undefined &&
        deps.authorizer.allows(produceOperations.send, requester, toSend(request.topic))
      const stored = isStored ? await store({ ...plain, queueId }, requester).catch(() => undefined) : undefined
      return {
        messageId: stored === undefined ? '0' : messageId(stored.offsets[0] ?? 0),
        queueId,
        queueOffset: stored?.queueOffset ?? 0,
        deliveryError,
      }
    },
  }

  async function store(request: SendRequest, requester: RequestContext) {
    const send = validator.prepare(
      request,
      bornHost(requester.session),
      await validator.resolveTopic(request, ownerOf(requester)),
    )
    return (await writePath.writeAsync({ requester, sends: [{ ...send, skipsSlaves: true }] })).outcomes[0]
  }

  /** Resolves with RocketMQ's error text if the producer did not receive the reply. */
  async function push(
    request: SendRequest,
    session: ClientSession,
    properties: Properties,
  ): Promise<string | undefined> {
    const address = properties.get(PropertyName.REPLY_TO_CLIENT)
    if (address === undefined) return `reply message properties[${PropertyName.REPLY_TO_CLIENT}] is null`
    const { clientId, username } = parseReplyAddress(address)
    const member = deps.clients.producer(clientId, username)
    if (member === undefined) return `push reply message fail, channel of <${clientId}> not found.`
    const storeMs = clock.nowMs()
    const pushed = new Map(properties)
      .set(PropertyName.PUSH_REPLY_TIME, String(storeMs))
      .set(PropertyName.REPLY_TO_CLIENT, clientId)
    const message = { ...request, properties: encodeProperties(pushed).toString() }
    const query = {
      kind: 'deliverReply',
      message,
      bornAddress: session.remoteAddress,
      storeAddress: identity.address,
      storeMs,
    } as const
    const reply = await deps.relay.query(member, query, PUSH_TIMEOUT_MS).catch(() => undefined)
    return reply?.status === 0 ? undefined : `push reply message to ${clientId}fail.`
  }
}
