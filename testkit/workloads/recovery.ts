/**
 * The load of a group that is destroyed and recovered from a backup or a slave: plain messages, timers, transactions
 * and consumer offsets. A recovery may lose what is recent, so this records when each was acknowledged, and `verify` is
 * told which must have survived.
 */
import { queryOffset, updateOffset } from '../../src/client/core/broker-client.ts'
import {
  type MessageQueue,
  Producer,
  PushConsumer,
  type ReceivedMessage,
  type SendResult,
  TransactionProducer,
  type TransactionState,
} from '../../src/client/index.ts'
import { mayBeUndone } from '../../src/tools/history/allowed-losses.ts'
import { Violation } from '../checkers/violation.ts'
import { bodyOf, idFor, idOf } from './bodies.ts'
import type { Driver } from './driver.ts'

export interface RecoveryLoadOptions {
  readonly longestDelayMs: number
  /** How long consumers may take to receive a message that is due. */
  readonly patienceMs: number
  readonly onAcknowledged?: (id: string, result: SendResult) => void
  /** Whether a fault may have lost a message, however long ago it was acknowledged. */
  readonly mayBeLost?: (id: string, result: SendResult) => boolean
  /** Whether only a recovery has committed this record, whose position a later leader may have given to another. */
  readonly isRevived?: (id: string, received: ReceivedMessage) => boolean
}

/** What a group must have. Times are those of `Driver.nowMs`. */
export interface Expectation {
  /** Everything that was acknowledged before this. */
  readonly acknowledgedBeforeMs: number
  /** Also every message whose send returned `SEND_OK`. */
  readonly includesConfirmed?: boolean
  /** Nothing that was first sent after this. */
  readonly sentUntilMs?: number
}

/**
 * What a verification required. Timers count if they were pending, and transactions if they were open, at
 * `acknowledgedBeforeMs`.
 */
export type Verified = Readonly<Record<'messages' | 'timers' | 'transactions' | 'offsets', number>>

interface Transaction {
  readonly outcome: 'commit' | 'rollback'
  /** It stays open until the next verification. */
  isHeld: boolean
}

interface Message {
  readonly id: string
  readonly sentMs: number
  readonly dueMs?: number
  readonly transaction?: Transaction
  /** Cleared if a recovery has lost the message legitimately. */
  acknowledged?: { readonly atMs: number; readonly result: SendResult } | undefined
}

/** A group commits increasing offsets in one queue, until a commit has an unknown outcome. */
interface Offsets {
  readonly group: string
  readonly queue: MessageQueue
  commits: { readonly queueOffset: number; readonly sentMs: number; acknowledgedMs: number }[]
}

export const RECOVERY_TOPIC = 'recovered'
export const RECOVERY_QUEUES = 2
/** The brokers' settings, with which a held transaction is checked soon and is never discarded. */
export const RECOVERY_SETTINGS = {
  transactionTimeOut: '1000',
  transactionCheckInterval: '1000',
  transactionCheckMax: '1000',
} as const

const topic = RECOVERY_TOPIC
const LIVE_GROUP = 'recovered_live'
const POLL_INTERVAL_MS = 100
/** The time in which messages that must not exist would arrive. It includes a transaction check. */
const SETTLE_MS = 1_500
const IDS_SHOWN = 3

export class RecoveryLoad {
  /** The longest times without an acknowledgement and without a delivery, while the load ran. */
  readonly gaps = { sendsMs: 0, deliveriesMs: 0 }
  acknowledged = 0
  /** When the latest send that returned `SEND_OK` began. */
  lastConfirmedMs = 0
  readonly #driver: Driver
  readonly #options: RecoveryLoadOptions
  readonly #messages = new Map<string, Message>()
  readonly #offsets: Offsets[] = []
  /** What the live group has received. */
  readonly #consumed = new Set<string>()
  readonly #lastMs = { sendsMs: 0, deliveriesMs: 0 }
  #clients: { close(): Promise<unknown> }[] = []
  #senders: readonly Promise<void>[] = []
  /** What the last verification found. */
  #found: readonly string[] = []
  /** position → the message that a consumer has received from it. */
  readonly #holders = new Map<string, string>()
  #readers = 0
  #isSending = false

  constructor(driver: Driver, options: RecoveryLoadOptions) {
    this.#driver = driver
    this.#options = options
  }

  /** Whether an acknowledged transaction is held, and will commit. */
  get hasOpenTransaction(): boolean {
    return [...this.#messages.values()].some(
      ({ acknowledged, transaction }) =>
        acknowledged !== undefined && transaction?.isHeld === true && transaction.outcome === 'commit',
    )
  }

  async prepare(): Promise<void> {
    await this.#driver.retry(() => this.#driver.admin.createTopic({ topic, queues: RECOVERY_QUEUES }))
  }

  /** May be called again after `stop`. */
  async start(): Promise<void> {
    const driver = this.#driver
    const { random } = driver
    const producer = this.#own(new Producer({ ...driver.producerOptions(), group: 'recovered_senders' }))
    await producer.start()
    const transactions = await this.#startClients()
    this.#isSending = true
    this.#lastMs.sendsMs = driver.nowMs()
    this.#lastMs.deliveriesMs = this.#lastMs.sendsMs
    let offsets: Offsets | undefined
    this.#senders = [
      () => this.#send({}, (body) => producer.send({ topic, body })),
      async () => {
        const result = await this.#send({}, (body) => producer.send({ topic, body, shardingKey: 'committed' }))
        if (result !== undefined) offsets = await this.#commit(offsets, result)
      },
      () => {
        const dueMs = Math.ceil(driver.nowMs()) + random.integer(200, this.#options.longestDelayMs)
        return this.#send({ dueMs }, (body) => producer.send({ topic, body, deliverAt: new Date(dueMs) }))
      },
      () => {
        const outcome = random.next() < 0.6 ? 'commit' : 'rollback'
        const transaction: Transaction = { outcome, isHeld: random.next() < 0.25 }
        return this.#send({ transaction }, (body) => transactions.send({ topic, body }, () => this.#answer(body)))
      },
    ].map(async (send) => {
      for (; this.#isSending; await driver.sleep(random.next() * driver.pauseMs)) await send()
    })
  }

  /** Closes the clients, whether or not the group is running. */
  async stop(): Promise<void> {
    this.#isSending = false
    await Promise.all(this.#senders)
    await Promise.allSettled(this.#clients.splice(0).map((client) => client.close()))
  }

  /**
   * Reads the topic with a new consumer group, and lets the live group resume. The load must be stopped. What is
   * missing although it was acknowledged, but not expected, is not expected by later verifications either. Rejects with
   * a `Violation`.
   */
  async verify(expectation: Expectation): Promise<Verified> {
    const { acknowledgedBeforeMs, includesConfirmed = false, sentUntilMs = Infinity } = expectation
    const driver = this.#driver
    const all = [...this.#messages.values()]
    const expected = all.filter(({ id, acknowledged, transaction }) => {
      if (acknowledged === undefined || transaction?.outcome === 'rollback') return false
      if (this.#options.mayBeLost?.(id, acknowledged.result) === true) return false
      return acknowledged.atMs < acknowledgedBeforeMs || (includesConfirmed && acknowledged.result.status === 'SEND_OK')
    })
    const timers = expected.filter(({ dueMs = 0 }) => dueMs > acknowledgedBeforeMs).length
    const transactions = expected.filter(({ transaction }) => transaction?.isHeld === true).length
    for (const { transaction } of all) if (transaction !== undefined) transaction.isHeld = false
    try {
      const offsets = await this.#verifyOffsets(expectation)
      const producer = await this.#startClients()
      // A producer registers with a broker, and so receives its checks, only when it sends.
      const transaction = { outcome: 'rollback', isHeld: false } as const
      await this.#send({ transaction }, (body) => producer.send({ topic, body }, () => 'rollback'))
      const found = await this.#read()
      const lastDueMs = expected.reduce((last, { dueMs = 0 }) => Math.max(last, dueMs), driver.nowMs())
      await driver.sleep(Math.max(SETTLE_MS, lastDueMs - driver.nowMs()))
      const ids = expected.map(({ id }) => id)
      await this.#expectAll('loss', 'acknowledged messages were not delivered', ids, found)
      this.#found = [...found.keys()]
      await this.#expectAll('skipped', `messages never reached ${LIVE_GROUP}`, this.#found, this.#consumed)
      const late = all.find(({ id, sentMs }) => sentMs > sentUntilMs && found.has(id))
      if (late !== undefined) {
        throw new Violation('too-recent', `${late.id} was sent ${late.sentMs - sentUntilMs} ms too late to exist`)
      }
      for (const message of all) if (!found.has(message.id)) message.acknowledged = undefined
      return { messages: expected.length, timers, transactions, offsets }
    } finally {
      await this.stop()
    }
  }

  /** Checks that a new consumer group receives what the last verification found. It needs no leader. */
  async expectServed(): Promise<void> {
    try {
      await this.#expectAll('unserved', 'messages were not served', this.#found, await this.#read())
    } finally {
      await this.stop()
    }
  }

  #own<Client extends { close(): Promise<unknown> }>(client: Client): Client {
    this.#clients.push(client)
    return client
  }

  /** Starts the live consumer, and the producer that answers transaction checks. */
  async #startClients(): Promise<TransactionProducer> {
    const options = { ...this.#driver.producerOptions(), group: 'recovered_transactions' }
    const producer = this.#own(new TransactionProducer({ ...options, check: ({ body }) => this.#answer(body) }))
    await producer.start()
    await this.#consume(LIVE_GROUP, ({ id }) => {
      this.#consumed.add(id)
      this.#progress('deliveriesMs')
    })
    return producer
  }

  #answer(body: Buffer): TransactionState {
    const { transaction } = this.#messages.get(idOf(body)) ?? {}
    return transaction === undefined || transaction.isHeld ? 'unknown' : transaction.outcome
  }

  #progress(kind: keyof RecoveryLoad['gaps']): void {
    if (!this.#isSending) return
    const nowMs = this.#driver.nowMs()
    this.gaps[kind] = Math.max(this.gaps[kind], Math.round(nowMs - this.#lastMs[kind]))
    this.#lastMs[kind] = nowMs
  }

  async #send(
    fields: Pick<Message, 'dueMs' | 'transaction'>,
    send: (body: Buffer) => Promise<SendResult>,
  ): Promise<SendResult | undefined> {
    const driver = this.#driver
    const id = idFor('v', this.#messages.size + 1, driver.random.integer(100, 1_200))
    const message: Message = { id, sentMs: driver.nowMs(), ...fields }
    this.#messages.set(id, message)
    const result = await send(bodyOf(id)).catch(() => undefined)
    driver.note(`${id}: ${result?.status ?? 'not acknowledged'}`)
    if (result === undefined) return undefined
    message.acknowledged = { atMs: driver.nowMs(), result }
    this.acknowledged++
    this.#progress('sendsMs')
    if (result.status === 'SEND_OK') this.lastConfirmedMs = Math.max(this.lastConfirmedMs, message.sentMs)
    driver.guard(() => this.#options.onAcknowledged?.(id, result))
    return result
  }

  /** Commits the position after a message. Returns the offsets that the next commit may continue. */
  async #commit(earlier: Offsets | undefined, { queue, queueOffset }: SendResult): Promise<Offsets | undefined> {
    const driver = this.#driver
    const offsets = earlier ?? { group: `recovered_offsets_${this.#offsets.length}`, queue, commits: [] }
    if (earlier === undefined) {
      this.#offsets.push(offsets)
      await driver.admin.createGroup(offsets.group).catch(() => undefined)
    }
    const commit = { queueOffset: queueOffset + 1, sentMs: driver.nowMs(), acknowledgedMs: Infinity }
    offsets.commits.push(commit)
    const request = { ...offsets, queueOffset: commit.queueOffset }
    if (!(await updateOffset(driver.invoke, driver.nodeAddress(), request).catch(() => false))) return undefined
    commit.acknowledgedMs = driver.nowMs()
    return offsets
  }

  /** Returns the number of groups that had to have an offset. */
  async #verifyOffsets({ acknowledgedBeforeMs, sentUntilMs = Infinity }: Expectation): Promise<number> {
    const driver = this.#driver
    let required = 0
    for (const offsets of this.#offsets) {
      const { group, commits } = offsets
      const found = await driver.retry(() => queryOffset(driver.invoke, driver.nodeAddress(), offsets))
      const oldest = commits.findLastIndex(
        ({ sentMs: fromMs, acknowledgedMs: untilMs }) =>
          untilMs < acknowledgedBeforeMs && !mayBeUndone(driver.exemptions.losses ?? [], { fromMs, untilMs }),
      )
      const allowed = commits.slice(Math.max(0, oldest)).filter(({ sentMs }) => sentMs <= sentUntilMs)
      if (found === undefined ? oldest >= 0 : !allowed.some(({ queueOffset }) => queueOffset === found)) {
        const range = `${allowed[0]?.queueOffset} to ${allowed.at(-1)?.queueOffset}`
        throw new Violation('offset', `the offset of ${group} is ${found}, but must be from ${range}`)
      }
      if (oldest >= 0) required++
      // A commit with an unknown outcome may still be on its way.
      const unknown = allowed.filter(({ acknowledgedMs }) => acknowledgedMs === Infinity)
      offsets.commits = [
        ...(found === undefined ? [] : [{ queueOffset: found, sentMs: 0, acknowledgedMs: 0 }]),
        ...unknown,
      ]
    }
    return required
  }

  /** Starts a new consumer group. The result fills with the position of each message. */
  async #read(): Promise<ReadonlyMap<string, string>> {
    const positions = new Map<string, string>()
    await this.#consume(
      `recovered_readers_${this.#readers++}`,
      ({ id, acknowledged, dueMs, transaction }, received) => {
        const position = `${received.queueId}/${received.queueOffset}`
        // A timer or a transaction gets its position later.
        const isPlaced = dueMs === undefined && transaction === undefined
        const result = isPlaced && !this.#isRevived(id, received) ? acknowledged?.result : undefined
        const known = positions.get(id) ?? (result && `${result.queue.queueId}/${result.queueOffset}`) ?? position
        if (known !== position) throw new Violation('position', `${id} is at ${position}, but also was at ${known}`)
        positions.set(id, position)
      },
    )
    return positions
  }

  async #consume(group: string, onMessage: (message: Message, received: ReceivedMessage) => void): Promise<void> {
    const driver = this.#driver
    const consumer = this.#own(new PushConsumer({ ...driver.consumerOptions(), group, from: 'first' }))
    await consumer.subscribe(topic).run((received) =>
      driver.guard(() => {
        const id = idOf(received.body)
        const message = this.#messages.get(id)
        if (message === undefined) throw new Violation('phantom', `${id} was never sent`)
        if (driver.nowMs() < (message.dueMs ?? 0)) throw new Violation('early', `${id} was delivered before it was due`)
        const { transaction } = message
        if (transaction !== undefined && (transaction.isHeld || transaction.outcome === 'rollback')) {
          throw new Violation('transaction', `${id} was delivered, but never committed`)
        }
        const position = `${received.queueId}/${received.queueOffset}`
        const holder = this.#holders.get(position) ?? id
        if (holder !== id && !this.#isRevived(id, received)) {
          throw new Violation('position', `${position} has held both ${holder} and ${id}`)
        }
        this.#holders.set(position, id)
        onMessage(message, received)
      }),
    )
  }

  #isRevived(id: string, received: ReceivedMessage): boolean {
    return this.#options.isRevived?.(id, received) === true
  }

  async #expectAll(
    rule: string,
    problem: string,
    ids: readonly string[],
    received: Pick<ReadonlySet<string>, 'has'>,
  ): Promise<void> {
    const driver = this.#driver
    for (const endMs = driver.nowMs() + this.#options.patienceMs; ; await driver.sleep(POLL_INTERVAL_MS)) {
      const missing = ids.filter((id) => !received.has(id) && !driver.exemptions.isExpired(id))
      if (missing.length === 0) return
      if (driver.nowMs() < endMs) continue
      const shown = missing.slice(0, IDS_SHOWN).map((id) => `${id} (${kindOf(this.#messages.get(id))})`)
      throw new Violation(rule, `${missing.length} of ${ids.length} ${problem}, such as ${shown.join(', ')}`)
    }
  }
}

const kindOf = (message: Message | undefined): string =>
  message?.transaction === undefined ? (message?.dueMs === undefined ? 'plain' : 'timer') : 'transaction'
