/**
 * The clients that this gateway represents at the brokers (RocketMQ GrpcClientChannel, GrpcChannelManager). A broker
 * reaches a client through its telemetry stream.
 *
 * A client is known from its calls, and its settings are only the most complete of them. After a reconnect, some SDKs
 * repeat their settings at once, others after five or ten minutes, and one never (docs/client/grpc.md#sdks).
 */
import { randomUUID } from 'node:crypto'
import { adminOperations } from '../../broker/management/admin/operations.ts'
import type { ClientEvent, ClientQuery, ClientReply, ClientSession } from '../../broker/foundation/api/context.ts'
import type { ConsumerInfo, Heartbeat, SubscriptionInfo } from '../../broker/foundation/api/shapes.ts'
import { brokerError } from '../../broker/foundation/common/errors.ts'
import { sessionOperations } from '../../broker/foundation/sessions/operations.ts'
import { languageCode, Version } from '../../domain/client-versions.ts'
import type { Clock } from '../../lib/clock.ts'
import { isOperationalError } from '../../lib/errors.ts'
import { Liveness } from '../../lib/liveness.ts'
import { present } from '../../lib/assert.ts'
import type { Siblings } from '../../net/threads/siblings.ts'
import { decodeProperties, PropertyName } from '../../message/properties.ts'
import { decodeRecord } from '../../message/record.ts'
import { retryTopic } from '../../message/topic-name.ts'
import { ownerOf } from '../../broker/foundation/limits/owner.ts'
import type { CallContext, HandlerDeps } from './context.ts'
import { callBroker } from './broker-calls.ts'
import { header } from './sdk.ts'
import { encodeTransactionId } from './handles.ts'
import { needsGzip, responseBodies } from './bodies.ts'
import { toMessage } from './messages.ts'
import { brokersOf } from './metadata.ts'
import { parseFilter } from './polls.ts'
import { Code, type Message, type Status } from './protocol.ts'
import type { Recipients } from './recipients.ts'
import { Session } from '../routing/session.ts'
import { StatusError } from './status.ts'
import type { Call } from './call.ts'

/** What the calls of a client have shown. Without `consumer`, it is a producer. */
export interface Registration {
  readonly producerTopics: readonly string[]
  readonly consumer?: ConsumerInfo
  /** Whether the consumer's unacknowledged messages block a FIFO queue or a lite topic. */
  readonly isOrdered?: boolean
  readonly hasSettings?: true
  readonly requestTimeoutMs?: number
}

/** What one call shows about a consumer. */
export interface ConsumerFacts {
  readonly group: string
  /** Undefined if the call does not tell. */
  readonly isPush: boolean | undefined
  readonly isLite: boolean
  readonly isOrdered: boolean
  readonly subscription?: { readonly topic: string; readonly type: string; readonly expression: string }
}

type ClientsDeps = HandlerDeps & {
  readonly recipients: Pick<Recipients, 'add'>
  readonly siblings?: Siblings | undefined
}

/** The `messageModel` of a lite consumer. */
export const LITE_MODEL = 'LITE_SELECTIVE'
/** SDKs reconnect after about a second. */
const RECONNECT_GRACE_MS = 10_000
/** For a client that has a connection but no telemetry stream. SDKs send a heartbeat every 10 to 30 s. */
const IDLE_MS = 120_000
/** An SDK has one connection for each address by which it knows this gateway. */
const CONNECTIONS_MAX = 4
/** Other calls make a registration no larger than a request with settings can be. */
const LEARNED_CHARS_MAX = 262_144
const SCAN_MS = 1_000
const CLIENT_BYTES = 1_024
const LANGUAGES: Readonly<Record<string, string>> = { GOLANG: 'GO', DOT_NET: 'DOTNET' }

const reply = (body: object): ClientReply => ({ status: 0, fields: {}, body: Buffer.from(JSON.stringify(body)) })

export const isPushConsumer = ({ consumeType }: ConsumerInfo): boolean => consumeType === 'CONSUME_PASSIVELY'

export function consumerOf(facts: ConsumerFacts, subscriptionDataSet: readonly SubscriptionInfo[]): ConsumerInfo {
  return {
    groupName: facts.group,
    consumeType: facts.isPush === true ? 'CONSUME_PASSIVELY' : 'CONSUME_ACTIVELY',
    messageModel: facts.isLite ? LITE_MODEL : 'CLUSTERING',
    consumeFromWhere: 'CONSUME_FROM_LAST_OFFSET',
    subscriptionDataSet,
    unitMode: false,
  }
}

/**
 * The session of a producer at the brokers. They count a transaction check for every member of a producer group that
 * they ask, so a producer must be a member only for as long as it has a stream on which to be asked.
 */
class TelemetryStream extends Session {
  readonly call: Call
  readonly #messageOf: (record: Buffer) => Promise<Message>

  constructor(call: Call, messageOf: (record: Buffer) => Promise<Message>) {
    super(call)
    this.call = call
    this.#messageOf = messageOf
  }

  write(command: object): void {
    this.call.write(command)
  }

  override notify(event: ClientEvent): void {
    if (event.kind !== 'transactionCheck') return
    const transactionId = encodeTransactionId(event)
    void this.#messageOf(event.record).then((message) =>
      this.write({ recoverOrphanedTransactionCommand: { message, transactionId } }),
    )
  }
}

export class Client extends Session {
  registration: Registration | undefined
  /** They outlast new settings, in which SDKs declare only the topics that they were configured with. */
  readonly transactionTopics = new Set<string>()
  telemetry: TelemetryStream | undefined
  /** The connections of its latest calls. */
  connections: readonly ClientSession[] = []
  /** The announcement in flight, and the one that follows it. */
  announcing: Promise<void> = Promise.resolve()
  isAnnouncementQueued = false
  /** How long the client is kept without a telemetry stream, since its last call, stream or connection. */
  timeoutMs = IDLE_MS
  /** Whether it has said that it has stopped, and its SDK says so only after its handlers have returned. */
  hasStopped = false
  bytes = 0
  readonly owner: string
  readonly #clock: Clock
  readonly #needsGzip: boolean
  /** By nonce. */
  readonly #queries = new Map<string, (status: Status | null, text: string) => void>()

  constructor(context: CallContext, { clock }: HandlerDeps) {
    super(context.session)
    this.owner = ownerOf(context)
    this.#clock = clock
    this.#needsGzip = needsGzip(context.call)
  }

  get isConnected(): boolean {
    return this.connections.some(({ closed }) => !closed)
  }

  /** The replies have the bodies that `mqadmin` expects (RocketMQ ClientActivity). */
  override async query(query: ClientQuery, timeoutMs: number): Promise<ClientReply> {
    if (query.kind === 'runningInfo') {
      const subscriptionSet = this.registration?.consumer?.subscriptionDataSet ?? []
      if (query.fields['jstackEnable'] !== 'true') return reply({ subscriptionSet })
      const [, jstack] = await this.#ask((nonce) => ({ printThreadStackTraceCommand: { nonce } }), timeoutMs)
      return reply({ subscriptionSet, jstack })
    }
    if (query.kind !== 'consumeMessage') return super.query(query, timeoutMs)
    const message = await this.messageOf(query.body)
    const [status] = await this.#ask((nonce) => ({ verifyMessageCommand: { nonce, message } }), timeoutMs)
    const failure = status?.code === Code.MESSAGE_CORRUPTED ? 'CR_RETURN_NULL' : 'CR_LATER'
    return reply({ consumeResult: status?.code === Code.OK ? 'CR_SUCCESS' : failure, remark: 'from gRPC client' })
  }

  onReply(nonce: string, status: Status | null, text = ''): void {
    this.#queries.get(nonce)?.(status, text)
  }

  async messageOf(record: Buffer): Promise<Message> {
    const stored = decodeRecord(record, 0)
    const properties = decodeProperties(stored.properties)
    const converter = { clock: this.#clock, owner: this.owner, isWanted: () => !this.closed }
    const body = present((await responseBodies([stored], converter, this.#needsGzip))[0], 'the first body always fits')
    return toMessage(stored, properties, { topic: properties.get(PropertyName.RETRY_TOPIC) ?? stored.topic }, body)
  }

  #ask(command: (nonce: string) => object, timeoutMs: number): Promise<[Status | null, string]> {
    const nonce = randomUUID()
    return new Promise<[Status | null, string]>((resolve, reject) => {
      const { telemetry } = this
      if (telemetry === undefined) throw brokerError('BROKER_CLIENT_TIMEOUT', 'the client has no telemetry stream')
      const timer = this.#clock.after(timeoutMs, () =>
        reject(brokerError('BROKER_CLIENT_TIMEOUT', `the client did not reply within ${timeoutMs} ms`)),
      )
      this.#queries.set(nonce, (...answer) => {
        timer.cancel()
        resolve(answer)
      })
      telemetry.write(command(nonce))
    }).finally(() => this.#queries.delete(nonce))
  }
}

export class Clients {
  readonly #deps: ClientsDeps
  /** A client id is not a secret, so the key includes the user and the address. */
  readonly #clients = new Map<string, Client>()
  /** The last known client that has called on each connection. */
  readonly #lastCallers = new WeakMap<ClientSession, Client>()
  readonly #liveness: Liveness<Client>

  constructor(deps: ClientsDeps) {
    this.#deps = deps
    this.#liveness = new Liveness({
      clock: deps.clock,
      periodMs: SCAN_MS,
      peers: () => this.#clients.values(),
      timeoutMs: ({ telemetry, timeoutMs }) => (telemetry === undefined ? timeoutMs : Infinity),
      checked: (expired) => {
        for (const client of expired) client.close()
        for (const client of this.#clients.values()) this.#dropClosedConnections(client)
      },
    })
    this.#liveness.start()
  }

  get size(): number {
    return this.#clients.size
  }

  find(context: CallContext): Client | undefined {
    return this.#clients.get(keyOf(context))
  }

  /** Postpones the expiry of the client, if it is known. */
  heardFrom(context: CallContext): void {
    const client = this.find(context)
    if (client !== undefined) this.#heardFrom(client, context.session)
  }

  /** Finds or adds the client, and postpones its expiry. Throws `TOO_MANY_REQUESTS`. */
  touch(context: CallContext): Client {
    const key = keyOf(context)
    const client = this.#clients.get(key) ?? this.#add(key, context)
    this.#heardFrom(client, context.session)
    return client
  }

  /** Makes the call the client's telemetry stream, whether or not it has settings. Throws `TOO_MANY_REQUESTS`. */
  attach(context: CallContext): Client {
    const { call } = context
    const client = this.touch(context)
    const previous = client.telemetry
    if (previous?.call === call) return client
    const stream = new TelemetryStream(call, (record) => client.messageOf(record))
    client.telemetry = stream
    previous?.close()
    call.onClose(() => {
      if (client.telemetry !== stream) return
      client.telemetry = undefined
      stream.close()
      this.#keep(client, RECONNECT_GRACE_MS)
    })
    void this.announce(context, client)
    return client
  }

  /** Replaces what is known of the client with its settings. Throws `TOO_MANY_REQUESTS`. */
  register(context: CallContext, registration: Registration): Client {
    const client = this.touch(context)
    this.#resize(client, bytesOf(context, JSON.stringify([registration, ...client.transactionTopics])))
    client.registration = { hasSettings: true, ...registration }
    return client
  }

  /** Records that the caller is a producer, which may have transactions in `topic`. */
  learnProducer(context: CallContext, topic?: string): void {
    const client = this.find(context)
    const known = client?.registration
    if (known !== undefined && (topic === undefined || client?.transactionTopics.has(topic) === true)) return
    this.#learn(context, topic, () => known ?? { producerTopics: [] })
  }

  /** Records what a call has shown about a consumer. The caller must have checked the permissions of that call. */
  learnConsumer(context: CallContext, facts: ConsumerFacts): void {
    const known = this.find(context)?.registration
    const consumer = known?.consumer
    // A client of an SDK is either a producer or a consumer of one group.
    if (known !== undefined && consumer?.groupName !== facts.group) return
    const added = facts.subscription
    // A call without a topic may have been answered by a broker group that lacks the settings of the group.
    const isOrdered = facts.isOrdered || known?.isOrdered === true
    const isLite = facts.isLite || consumer?.messageModel === LITE_MODEL
    const wasPush = consumer && isPushConsumer(consumer)
    const isPush = facts.isPush ?? wasPush
    const subscriptions = consumer?.subscriptionDataSet ?? []
    const isSubscribed =
      added === undefined ||
      subscriptions.some(
        ({ topic, expressionType, subString }) =>
          topic === added.topic && expressionType === added.type && subString === added.expression,
      )
    if (isSubscribed && isPush === wasPush && isOrdered === known?.isOrdered) return
    this.#learn(context, undefined, () => {
      const updated = isSubscribed
        ? subscriptions
        : [
            ...subscriptions.filter(({ topic }) => topic !== added.topic),
            parseFilter({ version: this.#deps.clock.nowMs(), ...added }, 'the filter is invalid'),
          ]
      return { ...known, producerTopics: [], consumer: consumerOf({ ...facts, isPush, isLite }, updated), isOrdered }
    })
  }

  /** However often it is called, a client has one announcement in flight and one waiting. Never rejects. */
  announce(context: CallContext, client: Client): Promise<void> {
    if (client.isAnnouncementQueued) return client.announcing
    client.isAnnouncementQueued = true
    client.announcing = client.announcing.then(() => {
      client.isAnnouncementQueued = false
      return this.#announce(context, client)
    })
    return client.announcing
  }

  /**
   * Registers the client with its broker groups. The name of a topic is also that of its producer group, whose members
   * are sent the topic's half messages in transaction checks. Each broker group is therefore asked first whether the
   * user may send to the topic.
   */
  async #announce(context: CallContext, client: Client): Promise<void> {
    const deps = this.#deps
    const { consumer, isOrdered } = client.registration ?? {}
    const session = consumer === undefined ? client.telemetry : client
    if (session === undefined) return
    const topicsByBroker = await this.#topicsByBroker(client)
    // A consumer that comes from a failed gateway must keep its messages, even if it has no room for more.
    if (consumer !== undefined && isPushConsumer(consumer) && isOrdered === true) {
      deps.recipients.add(context, client, [...topicsByBroker.keys()])
    }
    const own = { principal: context.principal, session }
    const language = header(context.call, 'x-mq-language')
    // A failure is repaired by the client's next heartbeat.
    await Promise.allSettled(
      Array.from(topicsByBroker, async ([name, local]) => {
        const checks = (consumer === undefined ? local : []).map((topic) =>
          callBroker(deps, [name, adminOperations.getTopicType], own, { topic, toSend: true }).then(() => topic),
        )
        const allowed = (await Promise.allSettled(checks)).flatMap((one) =>
          one.status === 'fulfilled' ? one.value : [],
        )
        const heartbeat: Heartbeat = {
          clientId: context.clientId,
          language: languageCode(LANGUAGES[language] ?? language),
          version: Version.V5_0_0,
          address: client.remoteAddress,
          producerGroups: allowed,
          consumers: consumer === undefined ? [] : [consumer],
          withoutSubscriptions: consumer?.subscriptionDataSet.length === 0,
        }
        if (!session.closed) await callBroker(deps, [name, sessionOperations.heartbeat], own, heartbeat)
      }),
    )
  }

  close(): void {
    this.#liveness.stop()
    for (const client of this.#clients.values()) client.close()
  }

  /** The broker groups that have one of the client's topics, with those topics. */
  async #topicsByBroker({ registration, transactionTopics }: Client): Promise<Map<string, string[]>> {
    const { cluster } = this.#deps
    const { consumer, producerTopics = [] } = registration ?? {}
    const topics = consumer?.subscriptionDataSet.map(({ topic }) => topic) ?? [...producerTopics, ...transactionTopics]
    // A heartbeat names no topic. The group has a retry topic wherever one of its members was registered before.
    if (consumer !== undefined && topics.length === 0) topics.push(retryTopic(consumer.groupName))
    const topicsByBroker = new Map<string, string[]>()
    for (const topic of new Set(topics)) {
      const route = await cluster.route(topic).catch(() => undefined)
      for (const name of route === undefined ? [] : brokersOf(route)) {
        topicsByBroker.getOrInsert(name, []).push(topic)
      }
    }
    return topicsByBroker
  }

  /** A call does not fail because of what it shows. Whatever is invalid or does not fit is left out. */
  #learn(context: CallContext, transactionTopic: string | undefined, registrationOf: () => Registration): void {
    try {
      const registration = registrationOf()
      const client = this.touch(context)
      const text = JSON.stringify([registration, ...client.transactionTopics, transactionTopic])
      if (text.length > LEARNED_CHARS_MAX) return
      this.#resize(client, bytesOf(context, text))
      client.registration = registration
      if (transactionTopic !== undefined) client.transactionTopics.add(transactionTopic)
      void this.announce(context, client)
    } catch (error) {
      if (!(error instanceof StatusError) && !isOperationalError(error)) throw error
    }
  }

  #heardFrom(client: Client, connection: ClientSession): void {
    if (!client.connections.includes(connection)) {
      client.connections = [...client.connections, connection].slice(-CONNECTIONS_MAX)
    }
    this.#lastCallers.set(connection, client)
    this.#keep(client, IDLE_MS)
  }

  /** This is polled, because a listener would stay on a lasting connection after its client has gone. */
  #dropClosedConnections(client: Client): void {
    if (!client.connections.some(({ closed }) => closed)) return
    client.connections = client.connections.filter(({ closed }) => !closed)
    if (client.connections.length === 0 && client.timeoutMs === IDLE_MS) this.#keep(client, RECONNECT_GRACE_MS)
  }

  #keep(client: Client, timeoutMs: number): void {
    client.timeoutMs = timeoutMs
    this.#liveness.heardFrom(client)
  }

  #add(key: string, context: CallContext): Client {
    const client = new Client(context, this.#deps)
    this.#resize(client, CLIENT_BYTES + 4 * key.length)
    this.#clients.set(key, client)
    // This thread stays the client's home (`homes.ts`).
    const release = this.#deps.siblings?.claim(context.clientId)
    if (typeof release === 'function') client.onClose(release)
    client.onClose(() => {
      this.#clients.delete(key)
      client.telemetry?.close()
      this.#deps.budgets.grpcClients.release(client.owner, client.bytes)
    })
    return client
  }

  /**
   * Makes room by dropping the owner's oldest clients that have neither a telemetry stream nor a connection of their
   * own. A flood of client ids on one connection thus displaces only itself.
   */
  #resize(client: Client, bytes: number): void {
    const budget = this.#deps.budgets.grpcClients
    const growth = bytes - client.bytes
    for (const other of this.#clients.values()) {
      if (growth <= 0 || budget.fits(client.owner, growth)) break
      if (other === client || other.owner !== client.owner || other.telemetry !== undefined) continue
      if (!other.connections.some((one) => !one.closed && this.#lastCallers.get(one) === other)) other.close()
    }
    const refusal = budget.refusal(client.owner, growth)
    if (refusal !== undefined) throw new StatusError('TOO_MANY_REQUESTS', refusal.message)
    budget.charge(client.owner, growth, client.bytes === 0 ? 1 : 0)
    client.bytes = bytes
  }
}

const bytesOf = (context: CallContext, text: string): number => CLIENT_BYTES + 4 * (keyOf(context).length + text.length)

/** The length separates the two names, which may contain any character. */
const keyOf = ({ clientId, principal, session }: CallContext): string =>
  `${session.remoteHost} ${clientId.length} ${clientId} ${principal.username}`
