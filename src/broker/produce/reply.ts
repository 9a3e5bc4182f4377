/**
 * Replies to request messages (RocketMQ ReplyMessageProcessor). A reply is pushed to the waiting producer, through whichever
 * node holds its connection, and then stored.
 */
import type { Clock } from '../../lib/clock.ts'
import { offsetMessageIds } from '../../message/message-id.ts'
import { encodeProperties, parseProperties, type Properties, PropertyName } from '../../message/properties.ts'
import { SysFlag } from '../../message/sys-flag.ts'
import { isRetryTopic } from '../../message/topic-name.ts'
import type { Handlers } from '../api/broker-api.ts'
import type { ClientSession } from '../api/context.ts'
import type { SendRequest } from '../api/shapes.ts'
import { brokerError } from '../common/errors.ts'
import type { BrokerIdentity } from '../common/identity.ts'
import type { ClientRelay } from '../sessions/client-relay.ts'
import type { Clients } from '../sessions/clients.ts'
import { bornHost } from './send-validator.ts'
import type { WritePath } from './write-path.ts'
import { ownerOf } from '../limits/owner.ts'

export interface ReplyDeps {
  readonly writePath: WritePath
  readonly clients: Pick<Clients, 'producer'>
  readonly relay: Pick<ClientRelay, 'query'>
  readonly identity: BrokerIdentity
  readonly clock: Clock
  readonly options: { readonly storeReplyMessageEnable: boolean }
}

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

export function replyHandlers(deps: ReplyDeps): Pick<Handlers, 'sendReply'> {
  const { writePath, identity, clock, options } = deps
  const { validator } = writePath
  const messageId = offsetMessageIds(identity.storeHost)

  return {
    async sendReply(request, requester) {
      // Anyone may reply, and a send to a retry topic would create its consumer group.
      if (isRetryTopic(request.topic))
        throw brokerError('BROKER_NO_PERMISSION', `the topic[${request.topic}] sending message is forbidden`)
      const properties = parseProperties(request.properties ?? '')
      const plain: SendRequest = {
        ...request,
        isBatch: false,
        sysFlag: (request.sysFlag ?? 0) & ~SysFlag.innerBatch,
        properties: encodeProperties([...properties].filter(([name]) => !IGNORED_PROPERTIES.has(name))).toString(),
      }
      const topic = await validator.resolveTopic(plain, ownerOf(requester))
      const send = validator.prepare(plain, bornHost(requester.session), topic)
      // Pushed before admission, so that an unresponsive client does not block sends.
      const deliveryError = await push(request, requester.session, properties)
      // As in RocketMQ, only the delivery decides the outcome.
      const written = options.storeReplyMessageEnable
        ? await writePath.writeAsync({ requester, sends: [send], skipsSlaves: true }).catch(() => undefined)
        : undefined
      const stored = written?.outcomes[0]
      return {
        messageId: stored === undefined ? '0' : messageId(stored.offsets[0] ?? 0),
        queueId: send.queueId,
        queueOffset: stored?.queueOffset ?? 0,
        deliveryError,
      }
    },
  }

  /** Resolves with RocketMQ's error text if the producer did not receive the reply. */
  async function push(
    request: SendRequest,
    session: ClientSession,
    properties: Properties,
  ): Promise<string | undefined> {
    const clientId = properties.get(PropertyName.REPLY_TO_CLIENT)
    if (clientId === undefined) return `reply message properties[${PropertyName.REPLY_TO_CLIENT}] is null`
    const member = deps.clients.producer(clientId)
    if (member === undefined) return `push reply message fail, channel of <${clientId}> not found.`
    const storeMs = clock.nowMs()
    const pushed = new Map(properties).set(PropertyName.PUSH_REPLY_TIME, String(storeMs))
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
