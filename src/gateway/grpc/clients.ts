/**
 * The clients that this gateway represents at the brokers (RocketMQ GrpcClientChannel, GrpcChannelManager). A broker
 * reaches a client through its telemetry stream.
 */
import { randomUUID } from 'node:crypto'
import { adminOperations } from '../../broker/management/admin/operations.ts'
import type { ClientEvent, ClientQuery, ClientReply } from '../../broker/foundation/api/context.ts'
import type { ConsumerInfo, Heartbeat } from '../../broker/foundation/api/shapes.ts'
import { brokerError } from '../../broker/foundation/common/errors.ts'
import { sessionOperations } from '../../broker/foundation/sessions/operations.ts'
import { languageCode, Version } from '../../domain/client-versions.ts'
import type { Clock } from '../../lib/clock.ts'
import { Liveness } from '../../lib/liveness.ts'
import { PREFETCH_MESSAGES_MAX } from '../../message/pop-limits.ts'
import { decodeProperties, PropertyName } from '../../message/properties.ts'
import { decodeRecord } from '../../message/record.ts'
import { ownerOf } from '../../broker/foundation/limits/owner.ts'
import { type CallContext, callBroker, type HandlerDeps, header } from './context.ts'
import { encodeTransactionId } from './handles.ts'
import { isCompressed, toMessage, transcoded } from './messages.ts'
import { brokersOf } from './metadata.ts'
import { Code, type Message, type Status } from './protocol.ts'
import { Session } from './session.ts'
import { StatusError } from './status.ts'
import type { Call } from './transport.ts'

/** What a client's settings declare. */
export interface Registration {
  readonly producerTopics: readonly string[]
  readonly consumer?: ConsumerInfo
  readonly requestTimeoutMs?: number
}

/** SDKs reopen a failed telemetry stream after a second. */
const RECONNECT_GRACE_MS = 10_000
/** For a client without a telemetry stream. */
const IDLE_MS = 120_000
const SCAN_MS = 1_000
const CLIENT_BYTES = 1_024
const LANGUAGES: Readonly<Record<string, string>> = { GOLANG: 'GO', DOT_NET: 'DOTNET' }

const reply = (body: object): ClientReply => ({ status: 0, fields: {}, body: Buffer.from(JSON.stringify(body)) })

export class Client extends Session {
  registration: Registration | undefined
  /** Topics of transactional sends. SDKs declare only the topics that they were configured with. */
  readonly transactionTopics = new Set<string>()
  telemetry: Call | undefined
  /** The announcement in flight, and the one that follows it. */
  announcing: Promise<void> = Promise.resolve()
  isAnnouncementQueued = false
  /** How long the client is kept without a telemetry stream, since its last request or the end of the stream. */
  timeoutMs = IDLE_MS
  /**
   * The most messages that a pop asks for. It is lowered when the decompressed messages of a pop do not fit into a
   * response, and raised again while they do.
   */
  responseMessagesMax = PREFETCH_MESSAGES_MAX
  bytes = 0
  readonly owner: string
  readonly #clock: Clock
  readonly #options: HandlerDeps['options']
  /** By nonce. */
  readonly #queries = new Map<string, (status: Status | null, text: string) => void>()

  constructor(context: CallContext, { clock, options }: HandlerDeps) {
    super(context.session)
    this.owner = ownerOf(context)
    this.#clock = clock
    this.#options = options
  }

  override notify(event: ClientEvent): void {
    if (event.kind !== 'transactionCheck') return
    const transactionId = encodeTransactionId(event)
    void this.#messageOf(event.record).then((message) =>
      this.telemetry?.write({ recoverOrphanedTransactionCommand: { message, transactionId } }),
    )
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
    const message = await this.#messageOf(query.body)
    const [status] = await this.#ask((nonce) => ({ verifyMessageCommand: { nonce, message } }), timeoutMs)
    const failure = status?.code === Code.MESSAGE_CORRUPTED ? 'CR_RETURN_NULL' : 'CR_LATER'
    return reply({ consumeResult: status?.code === Code.OK ? 'CR_SUCCESS' : failure, remark: 'from gRPC client' })
  }

  onReply(nonce: string, status: Status | null, text = ''): void {
    this.#queries.get(nonce)?.(status, text)
  }

  async #messageOf(record: Buffer): Promise<Message> {
    const stored = decodeRecord(record, 0)
    const properties = decodeProperties(stored.properties)
    const converter = { clock: this.#clock, owner: this.owner, isWanted: () => !this.closed }
    const body = isCompressed(stored) ? await transcoded(stored, this.#options.maxMessageSize, converter) : undefined
    return toMessage(stored, properties, { topic: properties.get(PropertyName.RETRY_TOPIC) ?? stored.topic }, body)
  }

  #ask(command: (nonce: string) => object, timeoutMs: number): Promise<[Status | null, string]> {
    const nonce = randomUUID()
    return new Promise<[Status | null, string]>((resolve, reject) => {
      const timer = this.#clock.after(timeoutMs, () =>
        reject(brokerError('BROKER_CLIENT_TIMEOUT', `the client did not reply within ${timeoutMs} ms`)),
      )
      this.#queries.set(nonce, (...answer) => {
        timer.cancel()
        resolve(answer)
      })
      this.telemetry?.write(command(nonce))
    }).finally(() => this.#queries.delete(nonce))
  }
}

export class Clients {
  readonly #deps: HandlerDeps
  /** A client id is not a secret, so the key includes the user and the address. */
  readonly #clients = new Map<string, Client>()
  readonly #liveness: Liveness<Client>

  constructor(deps: HandlerDeps) {
    this.#deps = deps
    this.#liveness = new Liveness({
      clock: deps.clock,
      periodMs: SCAN_MS,
      peers: () => this.#clients.values(),
      timeoutMs: ({ telemetry, timeoutMs }) => (telemetry === undefined ? timeoutMs : Infinity),
      checked: (expired) => expired.forEach((client) => client.close()),
    })
    this.#liveness.start()
  }

  get size(): number {
    return this.#clients.size
  }

  find(context: CallContext): Client | undefined {
    return this.#clients.get(keyOf(context))
  }

  /** Finds or adds the client, and postpones its expiry. Throws `TOO_MANY_REQUESTS`. */
  touch(context: CallContext): Client {
    const key = keyOf(context)
    const client = this.#clients.get(key) ?? this.#add(key, new Client(context, this.#deps))
    this.#keep(client, IDLE_MS)
    return client
  }

  /** Records the settings that arrived on a telemetry stream. */
  register(context: CallContext, registration: Registration): Client {
    const { call } = context
    const client = this.touch(context)
    this.#resize(
      client,
      CLIENT_BYTES + 4 * (keyOf(context).length + JSON.stringify([registration, ...client.transactionTopics]).length),
    )
    client.registration = registration
    if (client.telemetry === call) return client
    client.telemetry = call
    call.onClose(() => {
      if (client.telemetry !== call) return
      client.telemetry = undefined
      this.#keep(client, RECONNECT_GRACE_MS)
    })
    return client
  }

  addProducerTopic(context: CallContext, topic: string): void {
    const client = this.find(context)
    if (client === undefined || client.transactionTopics.has(topic)) return
    this.#resize(client, client.bytes + 4 * (topic.length + 3))
    client.transactionTopics.add(topic)
    if (client.registration?.producerTopics.includes(topic) !== true) void this.announce(context, client)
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
   * Registers the client with every group that has one of its topics. The name of a topic is also that of its producer
   * group, whose members are sent the topic's half messages in transaction checks. Each broker group is therefore asked
   * first whether the user may send to the topic.
   */
  async #announce(context: CallContext, client: Client): Promise<void> {
    const deps = this.#deps
    const { consumer, producerTopics = [] } = client.registration ?? {}
    const topics = consumer?.subscriptionDataSet.map(({ topic }) => topic) ?? producerTopics
    const topicsByBroker = new Map<string, string[]>()
    for (const topic of new Set([...topics, ...client.transactionTopics])) {
      const route = await deps.cluster.route(topic).catch(() => undefined)
      for (const name of route === undefined ? [] : brokersOf(route)) {
        topicsByBroker.set(name, [...(topicsByBroker.get(name) ?? []), topic])
      }
    }
    const own = { principal: context.principal, session: client }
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
          withoutSubscriptions: false,
        }
        if (!client.closed) await callBroker(deps, [name, sessionOperations.heartbeat], own, heartbeat)
      }),
    )
  }

  close(): void {
    this.#liveness.stop()
    for (const client of this.#clients.values()) client.close()
  }

  #keep(client: Client, timeoutMs: number): void {
    client.timeoutMs = timeoutMs
    this.#liveness.heardFrom(client)
  }

  #add(key: string, client: Client): Client {
    this.#resize(client, CLIENT_BYTES + 4 * key.length)
    this.#clients.set(key, client)
    client.onClose(() => {
      this.#clients.delete(key)
      this.#deps.budgets.grpcClients.release(client.owner, client.bytes)
    })
    return client
  }

  /** Makes room by dropping the owner's oldest clients that have no telemetry stream. */
  #resize(client: Client, bytes: number): void {
    const budget = this.#deps.budgets.grpcClients
    const growth = bytes - client.bytes
    for (const other of this.#clients.values()) {
      if (growth <= 0 || budget.fits(client.owner, growth)) break
      if (other !== client && other.owner === client.owner && other.telemetry === undefined) other.close()
    }
    const refusal = budget.refusal(client.owner, growth)
    if (refusal !== undefined) throw new StatusError('TOO_MANY_REQUESTS', refusal.message)
    budget.charge(client.owner, growth, client.bytes === 0 ? 1 : 0)
    client.bytes = bytes
  }
}

const keyOf = ({ clientId, principal, session }: CallContext): string =>
  JSON.stringify([clientId, principal.username, session.remoteHost])
