/**
 * A tenant of the two-tenant property test: an application that uses each way of producing and consuming on its own
 * topic and group.
 */
import type { ClientEvent, ClientSession } from '../../../../src/broker/foundation/api/context.ts'
import { errorCode } from '../../../../src/lib/errors.ts'
import type { Random } from '../../../../src/lib/prng.ts'
import { encodeBatch } from '../../../../src/message/batch.ts'
import { decodeOffsetMessageId } from '../../../../src/message/message-id.ts'
import { findProperty } from '../../../../src/message/properties.ts'
import { decodeRecords, type StoredMessage } from '../../../../src/message/record.ts'
import { callAsync, type OperationName, type RequestOf, type ResultOf } from '../../../../testkit/operations.ts'
import { type Harness, identity } from '../../../gateway/remoting/bindings/harness.ts'
import { replyTopic } from '../../../../src/message/topic-name.ts'

export const WORKFLOWS = [
  'pull',
  'pop',
  'orderedPop',
  'transaction',
  'timer',
  'lock',
  'reply',
  'jms',
  'temporary',
  'mqtt',
  'lite',
  'lmq',
] as const
export type Workflow = (typeof WORKFLOWS)[number]

export interface TenantOptions {
  readonly username: string
  readonly topic: string
  readonly group: string
  /** Starts each body. */
  readonly marker: string
  /** May replace each request before it is sent. */
  readonly alter?: (name: OperationName, request: unknown) => unknown
  /** Receives every request, result, error and event. */
  readonly observe: (label: string, value: unknown) => void
}

/** The parent of the tenant's lite topics, and the group that is bound to it. */
export const liteOf = ({ topic, group }: Pick<TenantOptions, 'topic' | 'group'>) => ({
  topic: `${topic}-lite`,
  group: `${group}-lite`,
})

export const pick = <T>(random: Random, items: readonly T[]): T | undefined =>
  items[random.integer(0, items.length - 1)]

/** Prefers the last items. */
export const recent = <T>(random: Random, items: readonly T[]): T | undefined =>
  random.next() < 0.6 ? items.at(-1) : pick(random, items)

/** Both tenants use the same ids wherever the client chooses them. */
const CLIENT_ID = 'client'
const PRODUCER_GROUP = 'producers'
const ALL = { expression: '*' }

const origin = ({ topic, properties }: StoredMessage) => findProperty(properties, 'RETRY_TOPIC') ?? topic

export class Tenant {
  /** What the application has seen, without the offsets and times that depend on the other tenant's traffic. */
  readonly history: string[] = []
  readonly #harness: Harness
  readonly #options: TenantOptions
  readonly #session: ClientSession
  readonly #halves: { offset: number; queueOffset: number; isFromCheck: boolean }[] = []
  readonly #recallHandles: string[] = []
  readonly #pulled: StoredMessage[] = []
  readonly #popped: RequestOf<'ack'>[] = []
  readonly #poppedLite: RequestOf<'deadLetterLite'>[] = []
  readonly #taken: RequestOf<'settleDeliveries'>['settlements'][number][] = []
  /** Repeats the last request. */
  retry = (): Promise<unknown> => Promise.resolve()
  #sequence = 0
  #attempt = 0
  #mqttSequence = 0
  #mqttToken = 0

  constructor(harness: Harness, options: TenantOptions) {
    this.#harness = harness
    this.#options = options
    this.#session = {
      remoteAddress: '10.0.0.7:1',
      remoteHost: '10.0.0.7',
      remotePort: 1,
      closed: false,
      isForwarded: false,
      onClose() {},
      notify: (event) => this.#notified(event),
      query: (query) => {
        options.observe('query', query)
        // The other queries are diagnostics, which `Get` on the group allows. A client drops a reply that it is not
        // waiting for.
        if (query.kind === 'deliverReply' && query.message.properties?.includes(this.#secret('request')) === true) {
          this.history.push(`reply ${query.message.body.toString()}`)
        } else if (query.kind === 'consumeMessage') this.#received([query.body])
        return Promise.resolve({ status: 0, fields: {}, body: Buffer.alloc(0) })
      },
    }
  }

  /** Resolves with undefined if the call fails, or still waits after a few turns. */
  async call<Name extends OperationName>(name: Name, planned: RequestOf<Name>): Promise<ResultOf<Name> | undefined> {
    const { username, alter, observe } = this.#options
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- an altered request has passed the operation's guard
    const request = (alter?.(name, planned) ?? planned) as RequestOf<Name>
    observe(`request ${name}`, request)
    this.retry = () => this.call(name, request)
    const outcome: { isKnown?: true; result?: ResultOf<Name> } = {}
    // Offset commits of both tenants share a timer, so the history must not depend on when the call completes.
    const at = this.history.push(`${name} waits`) - 1
    const end = (text: string): void => {
      this.history[at] = `${name} ${text}`
      outcome.isKnown = true
    }
    callAsync(this.#harness.broker, name, { principal: { username }, session: this.#session }, request).then(
      (result) => {
        observe('result', result)
        outcome.result = result
        end('ok')
      },
      (error: unknown) => {
        observe('error', String(error))
        // Whoever may read a dead-letter topic may also create it, empty.
        const isEmpty = name === 'pull' && errorCode(error) === 'BROKER_TOPIC_NOT_EXIST'
        end(isEmpty ? 'ok' : (errorCode(error) ?? String(error)))
      },
    )
    for (let turns = 0; turns < 12 && outcome.isKnown !== true; turns++) await this.#harness.turn()
    return outcome.result
  }

  async start(workflows: readonly Workflow[]): Promise<void> {
    const { topic, group } = this.#options
    const subscription = { topic, expressionType: 'TAG', subString: '*', subVersion: 1, classFilterMode: false }
    const subscriptionDataSet = [{ ...subscription, tagsSet: [], codeSet: [] }]
    const consumer = { groupName: group, consumeType: 'CONSUME_PASSIVELY', messageModel: 'CLUSTERING', unitMode: false }
    const client = { clientId: CLIENT_ID, language: 0, version: 479, address: '', withoutSubscriptions: false }
    const consumers = [{ ...consumer, subscriptionDataSet }]
    await this.call('heartbeat', { ...client, producerGroups: [PRODUCER_GROUP], consumers })
    if (workflows.includes('mqtt')) await this.#mqttConnect()
    if (workflows.includes('lite')) await this.#subscribeLite('add', ['key0', 'key1'])
    if (!workflows.includes('jms') && !workflows.includes('temporary')) return
    const lease = this.#secret('lease')
    await this.call('openLease', { lease, clientId: CLIENT_ID, replaces: false, durationMs: 600_000, waitedMs: 0 })
    if (workflows.includes('temporary')) await this.call('createTemporary', { lease, topic: `JMS_TEMP_${topic}` })
    const rest = { name: 'subscription', isShared: false, selector: '', excludedOrigin: '' }
    const definition = { topic, address: topic, kind: 'durable', ...rest } as const
    await this.call('openConsumer', { lease, consumer: this.#secret('consumer'), definition, waitedMs: 0 })
  }

  /** Takes one step of a workflow. */
  async step(workflow: Workflow, random: Random): Promise<unknown> {
    const { topic, group } = this.#options
    const choice = random.integer(0, 5)
    const queues = [{ brokerName: 'broker-a', topic, queueId: 0 }]
    switch (workflow) {
      case 'transaction':
        return choice < 3 ? this.#prepare(random) : this.#end(random)
      case 'timer':
        return choice < 4 ? this.#schedule(random) : this.#recall(random)
      case 'pull':
        if (choice < 2) return this.#send(random, '', choice === 1)
        return choice < 4 ? this.#pull(choice === 2 ? topic : `%RETRY%${group}`) : this.#fail(random)
      case 'pop':
      case 'orderedPop':
        if (choice < 2) return this.#send(random)
        return choice < 4 ? this.#pop(workflow === 'orderedPop') : this.#settlePop(random)
      case 'lock': {
        const request = { group, clientId: `${CLIENT_ID}${choice % 2}`, queues }
        if (choice > 3) return this.call('unlockQueues', request)
        return this.history.push(`locked ${(await this.call('lockQueues', request))?.length}`)
      }
      case 'reply':
        return choice < 2 ? this.#request(random) : choice < 4 ? this.#pull(topic) : this.#reply(random)
      case 'jms':
        return choice < 2 ? this.#send(random) : choice < 4 ? this.#take() : this.#settleJms(random)
      case 'temporary':
        return choice < 3 ? this.#send(random, '', false, `JMS_TEMP_${topic}`) : this.browse(`JMS_TEMP_${topic}`)
      case 'lite':
        if (choice < 2) {
          return this.#send(random, `__LITE_TOPIC\u0001key${choice}\u0002`, false, liteOf(this.#options).topic)
        }
        if (choice < 4) return this.#popLite()
        if (random.next() < 0.7) return this.#settleLite(random)
        return this.#subscribeLite(choice === 4 ? 'add' : 'remove', ['key1'])
      case 'lmq':
        if (choice < 3) return this.#send(random, `INNER_MULTI_DISPATCH\u0001%LMQ%${topic}\u0002`, choice === 2)
        return choice < 5 ? this.#pull(`%LMQ%${topic}`) : this.#fail(random)
      case 'mqtt':
    }
    return choice === 0 ? this.#mqttConnect() : this.#mqttUpdate(choice)
  }

  /** Reads everything that the tenant owns. */
  async finish(): Promise<void> {
    const { topic, group } = this.#options
    const copies = [`%RETRY%${group}`, `%DLQ%${group}`, `%DLQ%${liteOf(this.#options).group}`]
    for (const name of [topic, `%LMQ%${topic}`, ...copies]) await this.#pull(name, 0)
    await this.#pop(false)
    await this.#popLite()
    const settings = [
      await this.call('getConsumerOffset', { topic, group, queueId: 0, committedOnly: true }),
      await this.call('listConsumerIds', { group }),
      await this.call('getGroup', { group }),
      (await this.call('getTopic', { topic }))?.config,
    ]
    this.history.push(JSON.stringify(settings))
  }

  async browse(topic: string): Promise<void> {
    const result = await this.call('browseQueue', { topic, selector: '', positions: [], maxCount: 32 })
    this.#received(result?.messages.map(({ record }) => record))
  }

  #secret(kind: string): string {
    return `${this.#options.marker}-${kind}`.padEnd(20, '0')
  }

  #notified(event: ClientEvent): void {
    this.#options.observe('event', event)
    this.history.push(`event ${event.kind}`)
    if (event.kind !== 'transactionCheck') return
    this.#received([event.record])
    this.#halves.push({ offset: event.offset, queueOffset: event.queueOffset, isFromCheck: true })
  }

  #received(slices: readonly Buffer[] = []): StoredMessage[] {
    const messages = slices.flatMap((slice) => decodeRecords(slice))
    const texts = messages.map((one) => `${one.body.toString()} of ${origin(one)} after ${one.reconsumeTimes}`)
    this.history.push(`received ${texts.toSorted().join(', ')}`)
    return messages
  }

  async #send(
    random: Random,
    more = '',
    isBatch = false,
    topic = this.#options.topic,
  ): Promise<ResultOf<'send'> | undefined> {
    const { marker } = this.#options
    const sequence = this.#sequence++
    const key = random.next() < 0.8 ? 'key0' : 'key1'
    const properties = `UNIQ_KEY\u0001${key}\u0002KEYS\u0001${key}\u0002${more}`
    const body = Buffer.from(`${marker}${sequence}`)
    const content = isBatch ? { isBatch, body: encodeBatch([{ flag: 0, body, properties }]) } : { properties, body }
    const bornMs = this.#harness.clock.nowMs()
    const result = await this.call('send', { topic, queueId: 0, bornMs, sendId: `p:${sequence}:0`, ...content })
    this.history.push(`duplicate ${result?.isDuplicate}`)
    return result
  }

  async #prepare(random: Random): Promise<void> {
    const result = await this.#send(random, `TRAN_MSG\u0001true\u0002PGROUP\u0001${PRODUCER_GROUP}\u0002`)
    if (result === undefined) return
    const { offset } = decodeOffsetMessageId(result.messageId.split(',', 1).join())
    this.#halves.push({ offset, queueOffset: result.queueOffset, isFromCheck: false })
  }

  /** A transaction may be ended again, as after a lost response. */
  async #end(random: Random): Promise<void> {
    const half = recent(random, this.#halves)
    const outcome = random.next() < 0.5 ? 'commit' : 'rollback'
    if (half === undefined) return
    const { topic } = this.#options
    const result = await this.call('endTransaction', { producerGroup: PRODUCER_GROUP, topic, outcome, ...half })
    this.history.push(`already ended ${result?.wasAlreadyEnded}`)
  }

  async #schedule(random: Random): Promise<void> {
    const result = await this.#send(random, `${pick(random, ['TIMER_DELAY_SEC', 'DELAY'])}\u00013\u0002`)
    if (result?.recallHandle !== undefined) this.#recallHandles.push(result.recallHandle)
  }

  async #recall(random: Random): Promise<void> {
    const recallHandle = pick(random, this.#recallHandles)
    if (recallHandle !== undefined) await this.call('recall', { topic: this.#options.topic, recallHandle })
  }

  #request(random: Random): Promise<unknown> {
    return this.#send(
      random,
      `REPLY_TO_CLIENT\u0001${CLIENT_ID}\u0002CORRELATION_ID\u0001${this.#secret('request')}\u0002`,
    )
  }

  async #reply(random: Random): Promise<void> {
    const request = pick(random, this.#pulled)
    if (request === undefined) return
    const content = { body: request.body, properties: request.properties.toString() }
    await this.call('sendReply', { topic: replyTopic(identity.clusterName), queueId: 0, bornMs: 0, ...content })
  }

  async #pull(topic: string, from?: number): Promise<void> {
    const queue = { topic, group: this.#options.group, queueId: 0 }
    const queueOffset = from ?? (await this.call('getConsumerOffset', queue)) ?? 0
    const result = await this.call('pull', { ...queue, queueOffset, maxCount: 32, filter: ALL })
    this.#pulled.push(...this.#received(result?.slices))
    if (result !== undefined && from === undefined) {
      await this.call('commitOffset', { ...queue, queueOffset: result.nextQueueOffset })
    }
  }

  /** Returns a message by its offset or, like an ordered consumer, as a copy. */
  async #fail(random: Random): Promise<void> {
    const { topic, group } = this.#options
    const message = pick(random, this.#pulled)
    const choice = random.integer(0, 3)
    if (message === undefined) return
    if (choice < 2) return this.call('sendBack', { group, offset: message.offset, delayLevel: choice === 0 ? -1 : 1 })
    const properties = `${message.properties.toString()}RETRY_TOPIC\u0001${topic}\u0002`
    const copy = { body: message.body, properties, bornMs: 0, reconsumeTimes: choice === 2 ? 1 : 99 }
    await this.call('send', { topic: `%RETRY%${group}`, queueId: 0, ...copy })
  }

  async #pop(ordered: boolean): Promise<void> {
    const { topic, group } = this.#options
    const result = await this.call('pop', { topic, group, queueId: -1, maxCount: 32, invisibleMs: 5_000, ordered })
    this.#received(result?.slices)
    const queues = (result?.queues ?? []).toSorted((a, b) => a.topic.localeCompare(b.topic))
    for (const { topic: name, queueId, start, offsets } of queues) {
      const receipt = { start, popTimeMs: result?.popTimeMs ?? 0, ordered }
      // The position of a retry depends on the other tenant if they share the retry topic, so only first deliveries are
      // settled.
      if (name === topic) {
        this.#popped.push(...offsets.map((queueOffset) => ({ topic: name, group, queueId, queueOffset, receipt })))
      }
    }
  }

  async #settlePop(random: Random): Promise<void> {
    const request = pick(random, this.#popped)
    const isAck = random.next() < 0.5
    if (request === undefined) return
    await (isAck ? this.call('ack', request) : this.call('changeInvisibility', { ...request, invisibleMs: 20_000 }))
  }

  #subscribeLite(action: 'add' | 'remove', liteTopics: string[]): Promise<unknown> {
    return this.call('syncLiteSubscription', { ...liteOf(this.#options), clientId: CLIENT_ID, action, liteTopics })
  }

  async #popLite(): Promise<void> {
    const lite = liteOf(this.#options)
    const result = await this.call('popLite', { ...lite, clientId: CLIENT_ID, maxCount: 32, invisibleMs: 5_000 })
    this.#received(result?.slices)
    const { deliveries = [], popTimeMs = 0 } = result ?? {}
    for (const { liteTopic, queueOffset } of deliveries) {
      this.#poppedLite.push({ ...lite, liteTopic, queueOffset, popTimeMs })
    }
  }

  async #settleLite(random: Random): Promise<unknown> {
    const request = recent(random, this.#poppedLite)
    const choice = random.integer(0, 3)
    if (request === undefined) return undefined
    if (choice === 0) return this.call('deadLetterLite', request)
    if (choice === 1) return this.call('changeLiteInvisibility', { ...request, invisibleMs: 20_000 })
    const { topic, group, ...receipt } = request
    return this.call('ackLite', { topic, group, acks: [receipt] })
  }

  async #take(): Promise<void> {
    const consumer = this.#secret('consumer')
    const attempt = ++this.#attempt
    const { topic } = this.#options
    const result = await this.call('takeDeliveries', { consumer, topic, attempt, received: attempt - 1, maxCount: 8 })
    for (const { queueId, queueOffset } of this.#received(result?.messages.map(({ record }) => record))) {
      this.#taken.push({ topic, queueId, queueOffset, consumer, attempt, outcome: 'accept' })
    }
  }

  async #settleJms(random: Random): Promise<void> {
    const taken = pick(random, this.#taken)
    const outcome = pick(random, ['accept', 'fail', 'reject'] as const) ?? 'accept'
    if (taken !== undefined) await this.call('settleDeliveries', { settlements: [{ ...taken, outcome }] })
  }

  /** Only a gateway chooses these, and it gives each connection its own. */
  #mqttConnection() {
    return { gateway: this.#secret('gateway'), token: this.#mqttToken }
  }

  async #mqttConnect(): Promise<void> {
    this.#mqttToken++
    this.#mqttSequence = 0
    const request = { ...this.#mqttConnection(), clientId: CLIENT_ID, isClean: false, expirySeconds: 3_600 }
    const state = await this.call('mqttConnect', request)
    this.history.push(`subscriptions ${state?.subscriptions.map(({ filter }) => filter).join()}`)
  }

  async #mqttUpdate(choice: number): Promise<void> {
    const { topic, marker } = this.#options
    const message = { topic: `${topic}/${choice}`, payload: Buffer.from(marker), qos: 1, retain: choice === 1 } as const
    const subscription = {
      filter: `${topic}/${choice}`,
      qos: 1,
      noLocal: false,
      retainAsPublished: false,
      id: 0,
    } as const
    const action =
      choice < 4 ? ({ kind: 'publish', packetId: 1, message } as const) : ({ kind: 'subscribe', subscription } as const)
    const request = { ...this.#mqttConnection(), sequence: ++this.#mqttSequence, actions: [action] }
    this.history.push(`rejected ${(await this.call('mqttUpdate', request))?.rejections.length}`)
  }
}
