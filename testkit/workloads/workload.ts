/**
 * A feature workload, and its execution on a `Driver`. Every workload gets these checks: bodies arrive unchanged, and
 * each acknowledged message is stored exactly once and is eventually finished.
 */
import type { PushConsumerOptions } from '../../src/client/consumer/consumer-options.ts'
import { type MessageContext, Producer, PushConsumer, type ReceivedMessage } from '../../src/client/index.ts'
import type { ProducerOptions } from '../../src/client/producer/producer-options.ts'
import { present } from '../../src/lib/assert.ts'
import { mayBeLost, mayBeUndone, type Period } from '../../src/tools/history/allowed-losses.ts'
import { type KeyOrderChecker, orderViolation } from '../checkers/key-order.ts'
import { idFor, idOf } from './bodies.ts'
import type { Driver, Stored } from './driver.ts'
import { SendHistory } from './send-history.ts'

export interface Workload {
  /** Created before `start`. Every message must be stored in each of them. */
  readonly topics: readonly string[]
  /** Default: 2. */
  readonly queues?: number
  readonly topicSettings?: { readonly messageType?: string; readonly queueType?: 'BatchCQ' }
  /** Lowercase letters that no other workload uses. */
  readonly idPrefix: string
  /** The number of concurrent senders. Each sends one message after the other. */
  readonly senders: number
  /** Multiplies `Driver.pauseMs`. Default: 1. */
  readonly pauseFactor?: number
  /** Whether a message may be stored more than once. */
  readonly allowsDuplicates?: boolean
  /** How long consumers may legitimately stall after the faults have ended. Default: 0. */
  readonly stallMs?: number
  /** Starts the clients. */
  start(run: WorkloadContext): Promise<StartedWorkload>
}

export interface StartedWorkload {
  /** Sends `bodyOf(id)`, and resolves when that is acknowledged. */
  send(id: string, sender: number): Promise<Stored | void>
  /** False for a message that must not be stored. Default: true. */
  readonly isExpected?: (id: string) => boolean
  /** Whether work other than the delivery of messages remains after sending has stopped. */
  readonly isBusy?: () => boolean
  /** Describes the deliveries that are still owed, if the workload accounts for them itself. */
  readonly unfinished?: () => readonly string[]
  /** Checks the final state, on the node at `address` if the harness audits each one. Throws a `Violation`. */
  check?(address: string | undefined): Promise<void> | void
}

export type WorkloadContext = Pick<
  WorkloadRun,
  | 'driver'
  | 'sends'
  | 'isStopped'
  | 'finish'
  | 'finishIfLost'
  | 'guardUnlessUndone'
  | 'guardUnlessLost'
  | 'checkOrder'
  | 'sinceSend'
  | 'judgedNowMs'
  | 'checkOrderUnlessLost'
  | 'setUp'
  | 'idOf'
  | 'own'
  | 'producer'
  | 'consume'
>

interface Closeable {
  close(): unknown
}

export const BODY_BYTES = 100

export class WorkloadRun {
  readonly workload: Workload
  readonly driver: Driver
  readonly sends: SendHistory
  /** When the topics and the clients were prepared. */
  readonly setUp = { fromMs: -Infinity, untilMs: Infinity }
  readonly #finished = new Set<string>()
  /** By id, the time from which a loss may take the message. */
  readonly #exposedMs = new Map<string, number>()
  /** Checks that only the declared losses can decide. */
  readonly #postponed: (() => void)[] = []
  readonly #clients: Closeable[] = []
  #started: StartedWorkload | undefined
  #senders: readonly Promise<void>[] = []
  #count = 0
  #isStopped = false

  constructor(workload: Workload, driver: Driver) {
    this.workload = workload
    this.driver = driver
    this.sends = new SendHistory(driver)
  }

  get queues(): number {
    return this.workload.queues ?? 2
  }

  /** True once sending has stopped. Consumers should then let the run drain. */
  get isStopped(): boolean {
    return this.#isStopped
  }

  get finishedCount(): number {
    return this.#finished.size
  }

  /** What must still finish before the audit. */
  get unfinished(): readonly string[] {
    const { losses = [] } = this.driver.exemptions
    const isExcused = (id: string): boolean => {
      const fromMs = this.#exposedMs.get(id)
      return fromMs !== undefined && mayBeLost(losses, { fromMs, untilMs: Infinity })
    }
    const ids = this.sends.expected.map(({ id }) => id).filter((id) => !this.#finished.has(id) && !isExcused(id))
    ids.push(...(this.#started?.unfinished?.() ?? []))
    return this.#started?.isBusy?.() === true ? [...ids, `the work on ${this.workload.topics.join(' and ')}`] : ids
  }

  /** Creates the topics and starts the clients. */
  async prepare(): Promise<void> {
    const { driver, queues } = this
    const createTopic = driver.createTopic ?? ((options) => driver.admin.createTopic(options))
    for (const topic of this.workload.topics) {
      await driver.retry(() => createTopic({ topic, queues, ...this.workload.topicSettings }))
    }
    this.#started = await this.workload.start(this)
    this.setUp.untilMs = driver.nowMs()
  }

  /** Starts sending. */
  start(): void {
    const started = present(this.#started, 'a prepared workload')
    this.#senders = Array.from({ length: this.workload.senders }, (_, sender) => this.#sendAll(started, sender))
  }

  /** Resolves when the last send has completed. */
  async stop(): Promise<void> {
    this.#isStopped = true
    await Promise.all(this.#senders)
  }

  /** Checks the bodies that one replica holds in one of the topics. Throws a `Violation`. */
  checkStored(where: string, bodies: readonly Buffer[]): void {
    const ids = bodies.map(idOf)
    this.sends.checkStored({
      where,
      stored: this.workload.allowsDuplicates === true ? [...new Set(ids)] : ids,
      isExpected: this.#started?.isExpected,
      isOptional: (id) => this.sends.isExpired(id),
    })
  }

  /** Runs the workload's own final checks. Throws a `Violation`. */
  async check(address?: string): Promise<void> {
    await this.#started?.check?.(address)
    for (const check of this.#postponed.splice(0)) check()
  }

  /** Closes all clients, even if one of them fails to close. */
  async close(): Promise<void> {
    const closing = this.#clients.map(async (client) => client.close())
    await Promise.allSettled(closing)
    await Promise.all(closing)
  }

  /** Records that a message needs no further delivery: it was consumed, filtered out, rolled back or dead-lettered. */
  finish(id: string): void {
    this.#finished.add(id)
  }

  /** Records that a request about the message begins now, whose loss would end its deliveries. */
  finishIfLost(id: string): void {
    this.#exposedMs.set(id, this.driver.nowMs())
  }

  /** From the start of a send until now. */
  sinceSend(id: string): Period {
    return { fromMs: this.sends.all.get(id)?.startedMs ?? -Infinity, untilMs: this.driver.nowMs() }
  }

  /** The time by which to judge a delivery. Undefined if the group's time was shifted since the message was sent. */
  judgedNowMs(id: string): number | undefined {
    const period = this.sinceSend(id)
    return this.driver.exemptions.isTimeShifted(period) ? undefined : period.untilMs
  }

  /** Like `Driver.guard`, for a check that relies on entries which were committed during `period`. */
  guardUnlessUndone(period: Period, check: () => void): void {
    const { exemptions } = this.driver
    this.#guard(check, exemptions.mayHaveLostCommitted, () => mayBeUndone(exemptions.losses ?? [], period))
  }

  /** Like `Driver.guard`, for a check that relies on a send which was acknowledged during `period`. */
  guardUnlessLost(period: Period, check: () => void): void {
    const { exemptions } = this.driver
    const isInDoubt = exemptions.mayBeUnclean || exemptions.wasReplicationAsync(period)
    this.#guard(check, isInDoubt, () => mayBeLost(exemptions.losses ?? [], period))
  }

  /** Checks that the earlier messages of the key were consumed first, unless they were lost or have expired. */
  checkOrder(order: KeyOrderChecker, id: string): void {
    const { sends } = this
    this.driver.guard(() => order.checkDelivery(id, (earlier) => sends.isDeliverable(earlier)))
    this.checkOrderUnlessLost(order, id)
  }

  /** The part of `checkOrder` for earlier messages that are not durable, which the declared losses decide. */
  checkOrderUnlessLost(order: KeyOrderChecker, id: string): void {
    const { sends } = this
    const doubtful = order.unconsumedBefore(id).filter((earlier) => sends.all.get(earlier)?.isDurable === false)
    if (doubtful.length === 0) return
    this.#postponed.push(() => {
      const skipped = doubtful.find((earlier) => sends.isOwed(earlier) && !sends.isExpired(earlier))
      if (skipped !== undefined) throw orderViolation(id, skipped)
    })
  }

  /** The id of a delivered message. Undefined, with a violation recorded, if the body was changed. */
  idOf(body: Buffer): string | undefined {
    let id: string | undefined
    this.driver.guard(() => {
      id = idOf(body)
    })
    return id
  }

  /** Closes `client` with the run. */
  own<Client extends Closeable>(client: Client): Client {
    this.#clients.push(client)
    return client
  }

  async producer(group: string, options: ProducerOptions = this.driver.producerOptions()): Promise<Producer> {
    const producer = this.own(new Producer({ ...options, group }))
    await producer.start()
    return producer
  }

  /** Starts a consumer that reads `topic` from its first message. */
  async consume(
    {
      topic,
      filter,
      ...options
    }: Omit<PushConsumerOptions, 'namesrv'> & { readonly topic: string; readonly filter?: string },
    handle: (id: string, message: ReceivedMessage, context: MessageContext) => Promise<void> | void,
  ): Promise<void> {
    const consumer = this.own(new PushConsumer({ ...this.driver.consumerOptions(), from: 'first', ...options }))
    await consumer.subscribe(topic, filter).run((message, context) => {
      const id = this.idOf(message.body)
      if (id === undefined) return undefined
      this.driver.note(`${id} is delivered to ${options.group} after ${message.reconsumeTimes} retries`)
      return handle(id, message, context)
    })
  }

  #guard(check: () => void, isInDoubt: boolean, isExcused: () => boolean): void {
    if (!isInDoubt) return this.driver.guard(check)
    try {
      check()
    } catch (error) {
      this.#postponed.push(() => {
        if (!isExcused()) throw error
      })
    }
  }

  async #sendAll(started: StartedWorkload, sender: number): Promise<void> {
    const { driver } = this
    const { idPrefix, pauseFactor = 1 } = this.workload
    while (!this.#isStopped) {
      const id = idFor(idPrefix, ++this.#count, BODY_BYTES)
      await this.sends.send(id, () => started.send(id, sender))
      await driver.sleep(driver.random.next() * driver.pauseMs * pauseFactor)
    }
  }
}
