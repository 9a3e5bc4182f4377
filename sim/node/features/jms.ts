/**
 * JMS workload: acts as a gateway with one transacted connection, which moves between nodes. It fills one queue and moves
 * the messages to another, repeating commits and losing responses. Checks that each message arrives exactly once. The
 * audit compares the `destinations` table between replicas.
 */
import type { Settlement, TransactionRequest } from '../../../src/broker/api/destination-shapes.ts'
import type { OperationName, RequestOf, ResultOf } from '../../../src/broker/api/operations.ts'
import { decodeRecord } from '../../../src/message/record.ts'
import { checkStoredOnce, type SentMessage } from '../../../testkit/checkers/stored-once.ts'
import { bodyOf, idFor, idOf } from '../bodies.ts'
import type { Machine } from '../machine.ts'
import { readQueue } from '../read-queue.ts'
import type { AuditContext, Feature, FeatureDeps } from './feature.ts'
import { callAsGateway } from './gateway-call.ts'
import { WorkloadFixture } from './workload-fixture.ts'

const [SOURCE, TARGET] = ['jms-source', 'jms-target']
const BODY_BYTES = 100
const LEASE_MS = 4_000
const ATTEMPTS_MAX = 5

interface Connection {
  /** Names both the lease and its consumer. */
  readonly id: string
  sequence: number
  attempt: number
  received: number
}

export class JmsWorkload implements Feature {
  readonly fixture: WorkloadFixture
  readonly #deps: FeatureDeps
  readonly #sent = new Map<string, SentMessage>()
  #connections = 0
  #isStopped = false
  #isDrained = false

  constructor(deps: FeatureDeps) {
    this.#deps = deps
    const { host } = deps
    const producer = {
      start: async () => void (await host.retryForever(() => host.admin.createTopic({ topic: TARGET, queues: 1 }))),
      close: () => Promise.resolve(),
    }
    this.fixture = new WorkloadFixture({ host, topic: SOURCE, queues: 1, producer })
  }

  start(): void {
    void this.#run()
  }

  stop(): void {
    this.#isStopped = true
  }

  undelivered(): readonly string[] {
    return this.#isDrained ? [] : [SOURCE]
  }

  async check(machine: Machine, { isSettled }: AuditContext): Promise<void> {
    const { cluster, host } = this.#deps
    for (const topic of [SOURCE, TARGET]) {
      const { messages } = await readQueue(host, machine, { topic, queueId: 0 })
      checkStoredOnce({
        where: `${topic} on ${machine.id}`,
        stored: messages.map(({ body }) => idOf(body)),
        sent: this.#sent,
        isOptional: (id) => !isSettled || cluster.expired.has(id),
      })
    }
  }

  async #run(): Promise<void> {
    const { host } = this.#deps
    while (!this.#isDrained) {
      // Only a connection that opens after the faults is sure to see all that is left.
      const isLast = this.#isStopped
      try {
        const connection = await this.#connect()
        while (!this.#isStopped && host.random.next() < 0.9) {
          await this.#produce(connection)
          await this.#move(connection)
          await this.#call('renewLease', { lease: connection.id })
          await host.sleep(host.random.next() * 100)
        }
        if (!isLast) continue
        while (await this.#move(connection)) await this.#call('renewLease', { lease: connection.id })
        await this.#call('closeLease', { lease: connection.id })
        this.#isDrained = true
      } catch {
        await host.sleep(100)
      }
    }
  }

  /** Replaces the previous connection, whose messages are then redelivered. */
  async #connect(): Promise<Connection> {
    const id = `connection-${++this.#connections}`.padEnd(24, '_')
    await this.#call('openLease', { lease: id, clientId: 'mover', replaces: true, durationMs: LEASE_MS, waitedMs: 0 })
    const definition = {
      topic: SOURCE,
      address: SOURCE,
      kind: 'queue',
      name: '',
      isShared: true,
      selector: '',
      excludedOrigin: '',
    } as const
    await this.#call('openConsumer', { lease: id, consumer: id, definition, waitedMs: 0 })
    return { id, sequence: 0, attempt: 0, received: 0 }
  }

  async #produce(connection: Connection): Promise<void> {
    const { modes } = this.#deps.cluster
    const id = idFor('j', this.#sent.size + 1, BODY_BYTES)
    const epoch = modes.strictEpoch
    this.#sent.set(id, { isDurable: false })
    await this.#commit(connection, [sendOf(SOURCE, bodyOf(id))], [])
    this.#sent.set(id, { isDurable: epoch !== undefined && epoch === modes.strictEpoch })
  }

  /** Returns false if the source is empty. */
  async #move(connection: Connection): Promise<boolean> {
    const { id: consumer, received } = connection
    const attempt = ++connection.attempt
    const request = { consumer, topic: SOURCE, attempt, received, maxCount: 3 }
    const { messages, hasMore } = await this.#call('takeDeliveries', request)
    if (messages.length === 0) return hasMore
    const fate = this.#deps.host.random.next()
    // The response is lost.
    if (fate < 0.15) return true
    connection.received = attempt
    const stored = messages.map(({ record }) => decodeRecord(record, 0))
    const settlements = (outcome: Settlement['outcome']): Settlement[] =>
      stored.map(({ topic, queueId, queueOffset }) => ({ consumer, topic, queueId, queueOffset, attempt, outcome }))
    const sends = stored.map(({ body }) => sendOf(TARGET, body))
    if (fate < 0.3) {
      const outcome = fate < 0.2 ? 'release' : fate < 0.27 || this.#isStopped ? 'interrupt' : 'refuse'
      await this.#call('settleDeliveries', { settlements: settlements(outcome) })
    } else await this.#commit(connection, sends, settlements('accept'))
    return true
  }

  async #commit(connection: Connection, sends: TransactionRequest['sends'], settlements: Settlement[]): Promise<void> {
    const { host } = this.#deps
    const request = { lease: connection.id, slot: 0, sequence: ++connection.sequence, sends, settlements }
    for (let attempt = 1; ; attempt++) {
      try {
        await this.#call('commitTransaction', request)
        // Otherwise the response is lost.
        if (host.random.next() < 0.8) return
      } catch (error) {
        if (attempt >= ATTEMPTS_MAX) throw error
        await host.sleep(100)
      }
    }
  }

  #call<Name extends OperationName>(operation: Name, request: RequestOf<Name>): Promise<ResultOf<Name>> {
    const { cluster, host } = this.#deps
    const running = cluster.machines.filter((machine) => machine.process?.broker !== undefined)
    return callAsGateway(host, running[host.random.integer(0, running.length - 1)], operation, request)
  }
}

const sendOf = (topic: string, body: Buffer) => ({ topic, queueId: 0, body, bornMs: 1 })
