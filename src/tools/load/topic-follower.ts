/** Reads fixed queues in order, during or after a load, on a cluster whose nodes may be failing. */
import type { ClientOptions } from '../../client/core/options.ts'
import { clientErrors } from '../../client/core/errors.ts'
import { queueKey } from '../../client/core/message-queue.ts'
import { NOT_WRITABLE } from '../../client/core/topic-route.ts'
import { type Admin, type MessageQueue, Producer, PullConsumer, type ReceivedMessage } from '../../client/index.ts'
import { type Clock, sleep } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import { silentLog } from '../../lib/log.ts'
import { retryUntilSuccess } from './retry-until.ts'

/** How to reach a cluster. */
export type ClusterAccess = Pick<ClientOptions, 'tls' | 'accessKey' | 'secretKey' | 'securityToken'> & {
  readonly namesrv: string
}

/** What a tool needs to talk to a cluster. */
export interface ClusterDeps {
  readonly clock: Clock
  readonly access: ClusterAccess
}

export interface TopicFollowerDeps extends ClusterDeps {
  readonly queues: readonly MessageQueue[]
  /** Must have no committed offsets in these queues; this class commits none. */
  readonly group: string
  /** Distinguishes this run's end markers from those of other runs. */
  readonly run: string
  /** Called for every message before the end marker of its queue. */
  onMessage(message: ReceivedMessage): void
}

const POLL_INTERVAL_MS = 20
const MARKER_INTERVAL_MS = 2_000

export class TopicFollower {
  readonly #deps: TopicFollowerDeps
  readonly #consumer: PullConsumer
  readonly #producer: Producer
  readonly #marker: Buffer
  /** The queues whose end marker has not been read. */
  readonly #unfinished: Map<string, MessageQueue>
  #lastMessageMs = 0
  #lastError: unknown
  #isClosed = false

  constructor(deps: TopicFollowerDeps) {
    const { clock, access, group, queues, run } = deps
    // The consumer retries failed pulls itself, and reports them only in its log.
    const warn = (fields: object, message: string): void => this.#noteError(`${message} ${JSON.stringify(fields)}`)
    const options = { ...access, group, clock, log: { ...silentLog, warn, error: warn } }
    this.#deps = deps
    this.#consumer = new PullConsumer({ ...options, from: 'first', autoCommit: false, pollBatch: 1_024 }).assign(queues)
    this.#producer = new Producer(options)
    this.#marker = Buffer.from(`end of ${run}`)
    this.#unfinished = new Map(queues.map((queue) => [queueKey(queue), queue]))
    void this.#follow()
  }

  /**
   * Appends an end marker to each queue and resolves when all have been read. Any message that was acknowledged earlier
   * and has not been read by then is lost. Max offsets cannot prove that: they exclude uncommitted messages, and a
   * broker that is down drops out of the route.
   * @throws if no message arrives for `idleTimeoutMs`.
   */
  async readToEnd(idleTimeoutMs: number): Promise<void> {
    const { clock } = this.#deps
    await this.#producer.start()
    this.#lastMessageMs = clock.monotonicMs()
    let markersDueMs = 0
    while (this.#unfinished.size > 0) {
      const nowMs = clock.monotonicMs()
      if (this.#isClosed || nowMs - this.#lastMessageMs > idleTimeoutMs) {
        const cause = this.#lastError === undefined ? '' : ` (${errorMessage(this.#lastError)})`
        const queues = [...this.#unfinished.keys()].join(', ')
        throw new Error(`cannot read ${queues} to the end: no progress for ${idleTimeoutMs / 1_000} s${cause}`)
      }
      // A failover can lose a marker too, so they are sent until they are read.
      if (nowMs >= markersDueMs) {
        markersDueMs = nowMs + MARKER_INTERVAL_MS
        for (const queue of this.#unfinished.values()) {
          this.#producer.send({ topic: queue.topic, queue, body: this.#marker }).catch(this.#noteError)
        }
      }
      await sleep(clock, POLL_INTERVAL_MS)
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await Promise.allSettled([this.#consumer.close(), this.#producer.close()])
  }

  readonly #noteError = (error: unknown): void => {
    this.#lastError = error
  }

  async #follow(): Promise<void> {
    const { clock } = this.#deps
    while (!this.#isClosed) {
      try {
        for (const message of await this.#consumer.poll()) this.#receive(message)
      } catch (error) {
        this.#noteError(error)
        await sleep(clock, POLL_INTERVAL_MS)
      }
    }
  }

  #receive(message: ReceivedMessage): void {
    const key = queueKey(message)
    if (!this.#unfinished.has(key)) return
    this.#lastMessageMs = this.#deps.clock.monotonicMs()
    if (message.body.equals(this.#marker)) this.#unfinished.delete(key)
    else this.#deps.onMessage(message)
  }
}

/** Creates a topic and resolves with its queues once the route lists every broker group that has it. */
export async function createQueues(admin: Admin, clock: Clock, topic: string): Promise<readonly MessageQueue[]> {
  const brokers = await admin.createTopic({ topic, queues: 4 })
  return retryUntilSuccess(clock, async () => {
    const route = await admin.route(topic)
    const queues = route?.writeQueues ?? []
    const missing = brokers.filter((name) => !queues.some(({ brokerName }) => brokerName === name))
    const readOnly = missing.filter((name) => route?.readQueues.some(({ brokerName }) => brokerName === name))
    if (readOnly.length > 0) {
      const message = `topic ${topic} has no writable queue on ${readOnly.join(', ')}; check its brokerPermission, and whether it has a leader`
      throw clientErrors.create('CLIENT_NO_ROUTE', message, NOT_WRITABLE)
    }
    if (missing.length > 0) {
      throw clientErrors.create('CLIENT_NO_LEADER', `the route of ${topic} does not include ${missing.join(', ')}`)
    }
    return queues
  })
}
