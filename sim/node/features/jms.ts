/**
 * The client of the JMS workload: acts as a gateway with one transacted connection, which moves between nodes. It fills
 * one queue and moves the messages to another, repeating commits and losing responses. The audit compares the
 * `destinations` table between replicas.
 */
import type { Settlement, TransactionRequest } from '../../../src/broker/extensions/jms/shapes.ts'
import type { OperationName, RequestOf, ResultOf } from '../../../testkit/operations.ts'
import { toError } from '../../../src/lib/errors.ts'
import { decodeRecord } from '../../../src/message/record.ts'
import { type GatewayConnection, JMS_QUEUE, jmsWorkload } from '../../../testkit/workloads/gateways.ts'
import type { Workload, WorkloadContext } from '../../../testkit/workloads/workload.ts'
import type { FeatureDeps } from '../feature.ts'
import { anyGateway, callAsGateway } from './gateway-call.ts'

const TARGET = 'jms-target'
const LEASE_MS = 4_000
const ATTEMPTS_MAX = 5

interface Connection {
  /** Names both the lease and its consumer. */
  readonly id: string
  sequence: number
  attempt: number
  received: number
}

export const jms = (deps: FeatureDeps): Workload =>
  jmsWorkload(
    { senders: 1, pauseFactor: 0, subscriptions: 0, connect: (run) => Promise.resolve(new Mover(deps, run)) },
    { queues: 1, target: TARGET },
  )

class Mover implements GatewayConnection<Buffer> {
  readonly #deps: FeatureDeps
  readonly #run: WorkloadContext
  /** The send that waits for its turn on the connection. */
  #next: { readonly body: Buffer; readonly committed: PromiseWithResolvers<void> } | undefined
  #connections = 0
  #isDrained = false

  constructor(deps: FeatureDeps, run: WorkloadContext) {
    this.#deps = deps
    this.#run = run
    void this.#work()
  }

  readonly isBusy = (): boolean => !this.#isDrained

  send(body: Buffer): Promise<void> {
    this.#next = { body, committed: Promise.withResolvers() }
    return this.#next.committed.promise
  }

  async #work(): Promise<void> {
    const { host } = this.#deps
    while (!this.#isDrained) {
      // Only a connection that opens after the faults is sure to see all that is left.
      const isLast = this.#run.isStopped
      try {
        const connection = await this.#connect()
        while (!this.#run.isStopped && host.random.next() < 0.9) {
          await this.#produce(connection)
          await this.#move(connection)
          await this.#call('renewLease', { lease: connection.id })
          await host.sleep(host.random.next() * 100)
        }
        if (!isLast) continue
        await this.#produce(connection)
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
      topic: JMS_QUEUE,
      address: JMS_QUEUE,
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
    const next = this.#next
    if (next === undefined) return
    this.#next = undefined
    const committed = this.#commit(connection, [sendOf(JMS_QUEUE, next.body)], [])
    committed.then(
      () => next.committed.resolve(),
      (error: unknown) => next.committed.reject(toError(error)),
    )
    await committed
  }

  /** Returns false if the source is empty. */
  async #move(connection: Connection): Promise<boolean> {
    const { id: consumer, received } = connection
    const attempt = ++connection.attempt
    const request = { consumer, topic: JMS_QUEUE, attempt, received, maxCount: 3 }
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
      const outcome = fate < 0.2 ? 'release' : fate < 0.27 || this.#run.isStopped ? 'interrupt' : 'refuse'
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
    return callAsGateway(this.#deps.host, anyGateway(this.#deps, this.#run.isStopped), operation, request)
  }
}

const sendOf = (topic: string, body: Buffer) => ({ topic, queueId: 0, body, bornMs: 1 })
