/**
 * Runs one `Combination` on a topic of its own. Every acknowledged message that is committed and passes the filter must
 * reach the consumer, in the order of its key where that is promised, and not before it is due. No other message may
 * reach it. The history checker then compares the sends and deliveries with each read of the topic.
 */
import { subscriptionGroup } from '../../src/broker/foundation/metadata/subscription-groups.ts'
import {
  Admin,
  AdminConnection,
  type Credentials,
  type Filter,
  LiteConsumer,
  mayBeStored,
  type MessageContext,
  type MessageQueue,
  Messages,
  type OutgoingMessage,
  PopConsumer,
  Producer,
  PushConsumer,
  type ReceivedMessage,
  ScriptFilters,
  type SendResult,
  sql,
  type TopicLimits,
  TransactionProducer,
  type TransactionState,
} from '../../src/client/index.ts'
import { Verdict } from '../../src/filter/script/sandbox.ts'
import { present } from '../../src/lib/assert.ts'
import { errorCode } from '../../src/lib/errors.ts'
import { LiteAttribute } from '../../src/domain/topic-flags.ts'
import { MQTT_TOPIC } from '../../src/message/topic-name.ts'
import { HistoryChecker } from '../../src/tools/history/checker.ts'
import { FOREIGN, type MessageId, type Position } from '../../src/tools/history/events.ts'
import { DueTimeChecker } from '../checkers/due-times.ts'
import { KeyOrderChecker } from '../checkers/key-order.ts'
import { TransactionChecker } from '../checkers/transactions.ts'
import { Violation } from '../checkers/violation.ts'
import { bodyOf, idOf } from './bodies.ts'
import { type Combination, featuresOf } from './combinations.ts'
import { FIRST_LEVEL } from './delayed.ts'
import type { StartedWorkload, Workload, WorkloadContext } from './workload.ts'

/** Resolves when the message is acknowledged. */
export type Send = (message: OutgoingMessage, sender: number) => Promise<SendResult | void>

/** The clients of the protocols other than remoting. */
export interface Gateways {
  producer(workload: CombinedWorkload, run: WorkloadContext): Promise<Send>
  /** Resolves when the consumer will receive every later message. */
  consumer(workload: CombinedWorkload, run: WorkloadContext, onDelivery: (body: Buffer) => void): Promise<void>
}

export interface CombinedDeps {
  readonly combination: Combination
  /** Names the topic and the groups. */
  readonly name: string
  readonly idPrefix: string
  /** The broker groups that have the topic, unless it is static. */
  readonly brokers: readonly string[]
  /** The user of the producer and the consumer. Default: that of the driver. */
  readonly user?: Credentials
  readonly gateways?: Gateways
  /** The Node.js client of the producer and the consumer, such as that of an earlier release. Default: this one. */
  readonly library?: ClientLibrary
  /** Their name server, such as a proxy. Default: that of the driver. */
  readonly namesrv?: string
  /** See `Workload`. */
  readonly pauseFactor?: number
  /** Multiplies the periods and timeouts of the Node.js consumer. Default: 1. */
  readonly periodFactor?: number
}

const ownLibrary = { LiteConsumer, mayBeStored, PopConsumer, Producer, PushConsumer, sql, TransactionProducer }
export type ClientLibrary = typeof ownLibrary

/** A message's tag is its verdict. The simulator's sandbox returns it without running the script. */
export const ACCEPTED = String(Verdict.accepted)
export const ACCEPTING_SQL = `verdict = '${ACCEPTED}'`
/** Of a static topic, or in each broker group. */
export const COMBINED_QUEUES = 2
const INVISIBLE_MS = 3_000
const DELIVERY_POLL_MS = 100
const DELIVERY_TIMEOUT_MS = 60_000

export class CombinedWorkload implements Workload {
  /** Empty, because `audit` replaces the common check of the stored messages. */
  readonly topics = []
  readonly senders = 3
  /** An ordered consumer may have to wait for the lease of a queue lock. */
  readonly stallMs = 80_000
  readonly idPrefix: string
  readonly pauseFactor: number
  readonly combination: Combination
  readonly name: string
  readonly topic: string
  readonly group: string
  readonly counts = { acknowledged: 0, rejected: 0, indeterminate: 0, delivered: 0, redelivered: 0, repeated: 0 }
  readonly #deps: CombinedDeps
  readonly #library: ClientLibrary
  readonly #history = new HistoryChecker()
  readonly #transactions = new TransactionChecker()
  readonly #dueTimes = new DueTimeChecker()
  readonly #order = new KeyOrderChecker()
  readonly #filtered = new Set<string>()
  /** The messages of a compacted topic whose key is used again. */
  readonly #superseded = new Set<string>()
  readonly #delivered = new Set<string>()
  #started: WorkloadContext | undefined

  constructor(deps: CombinedDeps) {
    const { combination, name } = deps
    this.#deps = deps
    this.#library = deps.library ?? ownLibrary
    this.idPrefix = deps.idPrefix
    this.pauseFactor = deps.pauseFactor ?? 1
    this.combination = combination
    this.name = name
    this.topic = combination.kind === 'mqtt' ? MQTT_TOPIC : name
    this.group = combination.consumer === 'amqp' ? `JMS_Q_${name}` : name
  }

  get description(): string {
    return `${this.name} (${featuresOf(this.combination).join(' ')})`
  }

  /** Whether the messages must stay readable after the log has expired. */
  get outlivesLog(): boolean {
    const { kind, retention } = this.combination
    return retention === 'tier' || kind === 'compacted'
  }

  get #access() {
    const { user, namesrv } = this.#deps
    return { ...user, ...(namesrv !== undefined && { namesrv }) }
  }

  get #run(): WorkloadContext {
    return present(this.#started, 'a started workload')
  }

  /**
   * Whether the messages of a sender stay in one queue. A route loses the queues of a group whose nodes are all down.
   */
  get #hasKeys(): boolean {
    const { kind, placement, producer } = this.combination
    return placement !== 'all' && kind !== 'priority' && (producer === 'remoting' || producer === 'grpc')
  }

  async createTopic(admin: Admin): Promise<void> {
    const { kind, placement, retention, deduplication } = this.combination
    const topic = this.topic
    const backlogGroups = [this.group]
    const limits: Record<typeof retention, TopicLimits | undefined> = {
      log: undefined,
      tier: { maxAgeMs: 86_400_000 },
      age: { maxAgeMs: 5_000, agePolicy: 'reject', backlogGroups },
      backlog: { backlogMessages: 50, backlogGroups },
    }
    const settings = {
      messageType: kind === 'lite' || kind === 'priority' ? kind.toUpperCase() : undefined,
      queueType: kind === 'batch' ? 'BatchCQ' : undefined,
      cleanupPolicy: kind === 'compacted' ? 'COMPACTION' : undefined,
      deduplicationWindowMs: deduplication ? 3_600_000 : undefined,
      limits: limits[retention],
    } as const
    const broker = placement === 'one' ? this.#deps.brokers[0] : undefined
    if (placement === 'static') await admin.createStaticTopic(topic, { queueCount: COMBINED_QUEUES, ...settings })
    else await admin.createTopic({ topic, broker, queues: this.#queuesPerGroup, ...settings })
  }

  async start(run: WorkloadContext): Promise<StartedWorkload> {
    const { driver } = run
    const { gateways } = this.#deps
    const { producer, consumer } = this.combination
    this.#started = run
    const connection = run.own(new AdminConnection(driver.clientOptions()))
    driver.note(`${this.name} combines ${featuresOf(this.combination).join(' ')}`)
    await this.#configure(connection)
    this.#history.append({ type: 'subscribed', atMs: driver.nowMs(), group: this.group, from: 'first', order: 'none' })
    if (consumer === 'grpc' || consumer === 'amqp' || consumer === 'mqtt') {
      await present(gateways, 'gateways').consumer(this, run, (body) => this.#handle(body))
    } else await this.#consume()
    const send = await (producer === 'remoting' ? this.#produce() : present(gateways, 'gateways').producer(this, run))
    return {
      send: (id, sender) => this.#send(send, id, sender),
      check: async () => {
        const stored = await this.#read('the cluster', connection)
        // Also a message whose send was not acknowledged must be delivered, once it is stored.
        const missing = (): string | undefined => stored.find((id) => !this.#delivered.has(id) && !this.#mayMiss(id))
        for (let waitedMs = 0; missing() !== undefined; waitedMs += DELIVERY_POLL_MS) {
          if (waitedMs > DELIVERY_TIMEOUT_MS) {
            throw new Violation('progress', `${missing()} is stored but not delivered`)
          }
          await driver.sleep(DELIVERY_POLL_MS)
        }
        this.#judge('the cluster', stored, true)
      },
    }
  }

  /**
   * Checks another read of the topic after the run, such as that of a mirror or a restored group. Throws a `Violation`.
   */
  async audit(reader: string, connection: AdminConnection): Promise<void> {
    this.#judge(reader, await this.#read(reader, connection), false)
  }

  get #queuesPerGroup(): number {
    return this.combination.kind === 'mqtt' ? 1 : COMBINED_QUEUES
  }

  /** Rejects unless the route has every queue and each has a leader. */
  async #requireQueues(admin: Admin): Promise<void> {
    const groups = this.combination.placement === 'all' ? this.#deps.brokers.length : 1
    const { length } = await admin.topicStats(this.topic)
    if (length !== groups * this.#queuesPerGroup) throw new Error(`the route of ${this.topic} has ${length} queues`)
  }

  async #configure(connection: AdminConnection): Promise<void> {
    const { driver } = this.#run
    const { admin } = driver
    const { consumer, filter, quota } = this.combination
    const { topic, group } = this
    await driver.retry(() => this.createTopic(admin))
    const binding = { [`+${LiteAttribute.bindTopic}`]: topic, [`+${LiteAttribute.wildcard}`]: 'true' }
    // A delivery that a fault swallows counts as an attempt, and no message may become a dead letter.
    const config = subscriptionGroup(group, { retryMaxTimes: 1_000, attributes: consumer === 'lite' ? binding : {} })
    await driver.retry(() => admin.call(driver.brokerName, 'defineGroup', { group: config }))
    if (filter === 'script') {
      await driver.retry(() => new ScriptFilters(connection).set(group, `({ tag }) => tag === '${ACCEPTED}'`))
    }
    if (quota !== 'none') {
      const name = quota === 'topic' ? topic : group
      await driver.retry(() => admin.setQuota({ type: quota, name, messagesPerSecond: quota === 'topic' ? 15 : 40 }))
    }
    await driver.retry(() => this.#requireQueues(admin))
  }

  async #consume(): Promise<void> {
    const run = this.#run
    const { driver } = run
    const { consumer, filter } = this.combination
    const { topic, group } = this
    const expression: Filter = filter === 'sql' ? this.#library.sql(ACCEPTING_SQL) : filter === 'tag' ? ACCEPTED : '*'
    const common = { ...this.#access, group, maxReconsumeTimes: 1_000 }
    const { periodFactor: factor = 1 } = this.#deps
    const periodMs = 1_000 * factor
    const popping = { ...driver.clientOptions(), ...common, invisibleMs: INVISIBLE_MS * factor, pollMs: periodMs }
    const timing = { commitIntervalMs: 300 * factor, rebalanceIntervalMs: periodMs, suspendTimeoutMs: periodMs }
    const pulling = { ...driver.consumerOptions(), ...common, ...timing, ordered: consumer === 'ordered' }
    const client =
      consumer === 'lite'
        ? new this.#library.LiteConsumer({ ...popping, topic })
        : consumer === 'pop'
          ? new this.#library.PopConsumer({ ...popping, from: 'first' }).subscribe(topic, expression)
          : new this.#library.PushConsumer({ ...pulling, from: 'first' }).subscribe(topic, expression)
    await run.own(client).run((message, context) => this.#handle(message.body, { message, context }))
  }

  async #produce(): Promise<Send> {
    const run = this.#run
    const { driver } = run
    const options = { ...driver.producerOptions(), ...this.#access }
    const group = `${this.name}-producers`
    if (!this.combination.transaction) {
      const batching = this.combination.kind === 'batch' ? { batch: { lingerMs: driver.pauseMs / 2 } } : {}
      const producer = run.own(new this.#library.Producer({ ...options, ...batching, group }))
      await producer.start()
      return (message) => producer.send(message)
    }
    const resolve = (body: Uint8Array | string): TransactionState => {
      let state: TransactionState = 'unknown'
      driver.guard(() => {
        const id = idOf(Buffer.from(body))
        state = this.#transactions.resolve(id)
        if (state === 'rollback') run.finish(id)
      })
      return state
    }
    const producer = run.own(
      new this.#library.TransactionProducer({ ...options, group, check: ({ body }) => resolve(body) }),
    )
    await producer.start()
    return (message) => producer.send(message, () => (driver.random.next() < 0.3 ? 'unknown' : resolve(message.body)))
  }

  #messageOf(id: string, sender: number): OutgoingMessage {
    const { driver } = this.#run
    const { random } = driver
    const { kind, filter, delay, deduplication, transaction } = this.combination
    const key = `key-${sender}`
    if (filter !== 'none' && random.next() < 0.3) this.#filtered.add(id)
    if (kind === 'compacted' && random.next() < 0.3) this.#superseded.add(id)
    if (transaction) this.#transactions.begin(id, random)
    this.#order.sent(key, id)
    const dueMs = Math.floor(driver.nowMs()) + (delay ? random.integer(200, 2_000) : 0)
    this.#dueTimes.schedule(id, dueMs)
    const tag = this.#filtered.has(id) ? String(Verdict.rejected) : ACCEPTED
    return {
      topic: this.topic,
      body: bodyOf(id),
      tag,
      keys: this.#superseded.has(id) ? key : id,
      properties: { verdict: tag, ...(kind === 'mqtt' && { MQTT_TOPIC: `${this.name}/${key}` }) },
      deliverAt: delay ? new Date(dueMs) : undefined,
      idempotencyKey: deduplication ? id : undefined,
      priority: kind === 'priority' ? random.integer(0, COMBINED_QUEUES - 1) : undefined,
      liteTopic: kind === 'lite' ? key : undefined,
      shardingKey: kind !== 'lite' && this.#hasKeys ? key : undefined,
    }
  }

  async #send(send: Send, id: string, sender: number): Promise<void> {
    const run = this.#run
    const { driver } = run
    const { placement, deduplication, delay, transaction } = this.combination
    const message = this.#messageOf(id, sender)
    const event = () => ({ atMs: driver.nowMs(), ...this.#numberOf(id) })
    this.#history.append({ type: 'sent', ...event() })
    if (this.#mayMiss(id)) {
      // To the checkers, a message that the consumer need not receive counts as consumed.
      this.#history.append({ type: 'delivered', group: this.group, ...event() })
      this.#order.consumed(id)
      run.finish(id)
    }
    // A window recognizes a repetition only in the same broker group, and never that of a transaction.
    const isRepeated = deduplication && !transaction && (placement === 'one' || this.#hasKeys)
    const outcomes: PromiseSettledResult<SendResult | void>[] = []
    while (outcomes.length < (isRepeated ? 2 : 1)) outcomes.push(...(await Promise.allSettled([send(message, sender)])))
    const results = outcomes.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []))
    if (results.length === 0) {
      const errors = outcomes.flatMap((one): unknown[] => (one.status === 'rejected' ? [one.reason] : []))
      const isRejected =
        this.combination.producer === 'remoting' && !errors.some((error) => this.#library.mayBeStored(error))
      const [error] = errors
      this.counts[isRejected ? 'rejected' : 'indeterminate'] += 1
      this.#history.append({ type: isRejected ? 'failed' : 'indeterminate', code: errorCode(error) ?? '', ...event() })
      throw error
    }
    this.counts.acknowledged += 1
    this.counts.repeated += results.length - 1
    // Other results do not say where the consumer will find the message.
    const [result] = results
    if (result === undefined || delay || transaction) return
    const position = this.#positionOf(result.queue, result.queueOffset)
    // With async replication, a failover can lose the first copy, and the repetition then stores the message elsewhere.
    const mayBeDuplicate = isRepeated && driver.exemptions.wasReplicationAsync(this.#run.sinceSend(id))
    this.#history.append({ type: 'acknowledged', mayBeDuplicate, ...position, ...event() })
  }

  #handle(body: Buffer, delivery?: { readonly message: ReceivedMessage; readonly context: MessageContext }): void {
    const run = this.#run
    const { driver } = run
    const { consumer, delay, transaction, retries } = this.combination
    const id = run.idOf(body)
    if (id === undefined || !this.#isOwn(id)) return
    driver.note(`${id} is delivered`)
    const isFirst = !this.#delivered.has(id)
    this.#delivered.add(id)
    this.counts[isFirst ? 'delivered' : 'redelivered'] += 1
    const { message, context } = delivery ?? {}
    const isInQueue = message?.storedTopic === this.topic && (consumer === 'push' || consumer === 'ordered')
    const position = isInQueue ? this.#positionOf(message, message.queueOffset) : {}
    const { group } = this
    this.#history.append({ type: 'delivered', atMs: driver.nowMs(), group, ...position, ...this.#numberOf(id) })
    driver.guard(() => {
      if (this.#filtered.has(id)) throw new Violation('phantom', `${id} was delivered although the filter rejects it`)
      if (transaction) this.#transactions.checkDelivery(id)
      this.#dueTimes.checkDelivery(id, run.judgedNowMs(id))
      if ((consumer === 'ordered' || consumer === 'lite') && this.#hasKeys && !delay && !transaction) {
        run.checkOrder(this.#order, id)
      }
    })
    // Few, because each failure holds up an ordered key for a second.
    if (retries && isFirst && context !== undefined && driver.random.next() < 0.02) {
      context.delayLevel = FIRST_LEVEL.delayLevel
      throw new Error('injected handler failure')
    }
    this.#order.consumed(id)
    run.finish(id)
  }

  /** Returns the ids of this workload's messages in the topic. */
  async #read(reader: string, connection: AdminConnection): Promise<string[]> {
    const { driver } = this.#run
    this.#history.append({ type: 'audit', atMs: driver.nowMs() })
    const messages = await driver.retry(async () => {
      await this.#requireQueues(new Admin(connection))
      const all: ReceivedMessage[] = []
      for await (const message of new Messages(connection).range({ topic: this.topic })) all.push(message)
      return all
    })
    return messages.flatMap((message) => {
      const id = idOf(message.body)
      const position = this.#positionOf(message, message.queueOffset)
      const number = this.#isOwn(id) ? this.#numberOf(id) : FOREIGN
      this.#history.append({ type: 'received', atMs: driver.nowMs(), reader, ...position, ...number })
      return this.#isOwn(id) ? id : []
    })
  }

  #judge(reader: string, stored: readonly string[], isDrained: boolean): void {
    const { kind, retention, delay, transaction } = this.combination
    this.#run.sends.checkStored({
      where: `${this.topic} as read from ${reader}`,
      stored,
      isExpected: (id) => !transaction || this.#transactions.willCommit(id),
      // Nothing waits for a message that the filter rejects, so it may still be on its way to the topic.
      isOptional: (id) =>
        retention === 'age' || this.#superseded.has(id) || ((delay || transaction) && this.#filtered.has(id)),
    })
    const isComplete = kind !== 'compacted' && retention !== 'age'
    const allowedLosses = this.#run.driver.exemptions.losses
    const [finding] = this.#history.report({ isComplete, isDrained, isIdempotent: true, allowedLosses }).findings
    if (finding !== undefined) throw new Violation(finding.kind, finding.text)
  }

  #mayMiss(id: string): boolean {
    return this.#filtered.has(id) || this.#superseded.has(id)
  }

  #isOwn(id: string): boolean {
    return /^[a-z]+/.exec(id)?.[0] === this.idPrefix
  }

  #numberOf(id: string): MessageId {
    return { producer: 0, sequence: Number.parseInt(id.slice(this.idPrefix.length), 10) }
  }

  /** Producers name a static queue after its present home, and consumers after none. */
  #positionOf({ brokerName, queueId }: Omit<MessageQueue, 'topic'>, queueOffset: number): Position {
    return { queue: `${this.combination.placement === 'static' ? 'static' : brokerName}@${queueId}`, queueOffset }
  }
}
