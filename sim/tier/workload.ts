/**
 * Writes to tiered topics while the log expires at once, and reads them at random offsets of random nodes. A read may
 * fail, but must not skip, alter or rewind. One topic is purged and one is deleted and recreated, so that shared
 * objects are rewritten.
 */
import { Messages } from '../../src/client/admin/messages/messages.ts'
import { AdminConnection } from '../../src/client/admin/base/connection.ts'
import { pull, type PullResponse, searchOffset, succeeded } from '../../src/client/core/broker-client.ts'
import { type ReceivedMessage, receivedMessages } from '../../src/client/core/received-message.ts'
import { subscriptionOf } from '../../src/client/core/subscription.ts'
import { Producer } from '../../src/client/producer/producer.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import { updateTopic, YEAR } from '../../testkit/tier.ts'
import type { ClientHost } from '../node/client-host.ts'
import type { Cluster } from '../node/cluster.ts'
import { pick } from '../node/faults.ts'
import { addressOf, BROKER, type Machine } from '../node/machine.ts'
import { RequestCode } from '../../src/remoting/codes.ts'

const QUEUES = 2
const RECREATED = 'recreated'
const PURGED = 'purged'
const attributes: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  kept: YEAR,
  [RECREATED]: YEAR,
  [PURGED]: { 'reserve.time': '720' },
}
const TOPICS = Object.keys(attributes)
const AUDITED_LOOKUPS = 8

interface Queue {
  readonly topic: string
  readonly queueId: number
  readonly brokerName: string
  /** The keys of the acknowledged messages by queueOffset. */
  readonly keys: Map<number, string>
  /** A purge up to here was requested. */
  floor: number
  end: number
}

const bodyOf = (key: string): string => key.padEnd(600, '.')

export class TierWorkload {
  acknowledged = 0
  readonly #cluster: Cluster
  readonly #host: ClientHost
  readonly #producer: Producer
  readonly #connection: AdminConnection
  readonly #queues: readonly Queue[]
  readonly #loops: Promise<void>[] = []
  /** The keys that were sent to `RECREATED` before its last deletion. */
  readonly #deleted = new Set<string>()
  #recreations = 0
  #isRecreating = false
  #sends = 0
  #isStopped = false

  constructor(cluster: Cluster, host: ClientHost) {
    this.#cluster = cluster
    this.#host = host
    this.#producer = new Producer({ ...host.producerOptions('archivists'), batch: { compression: 'lz4' } })
    this.#connection = new AdminConnection(host.options())
    this.#queues = TOPICS.flatMap((topic) =>
      Array.from({ length: QUEUES }, (_, queueId) => ({
        topic,
        queueId,
        brokerName: BROKER,
        keys: new Map(),
        floor: 0,
        end: 0,
      })),
    )
  }

  async prepare(): Promise<void> {
    await this.#producer.start()
    for (const topic of TOPICS) await this.#create(topic)
  }

  start(): void {
    const every = async (pauseMs: number, step: () => Promise<unknown>): Promise<void> => {
      while (!this.#isStopped) {
        await step().catch((error: unknown) => error instanceof Violation && this.#cluster.fail(error))
        await this.#host.sleep(this.#host.random.next() * pauseMs)
      }
    }
    this.#loops.push(
      ...TOPICS.map((topic) => every(100, () => this.#send(topic))),
      every(100, () => this.#replay()),
      every(8_000, () => this.#purge()),
      every(20_000, () => (this.#sends > 100 ? this.#recreate() : Promise.resolve())),
    )
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    await Promise.all(this.#loops)
  }

  async close(): Promise<void> {
    this.#isStopped = true
    this.#connection.close()
    await this.#producer.close()
  }

  /** Reads every queue from `machine`, and looks some messages up by key, id and time. */
  async audit(machine: Machine): Promise<void> {
    const host = this.#host
    const messages = new Messages(this.#connection)
    const all: ReceivedMessage[] = []
    for (const queue of this.#queues) {
      for (let from = 0; from < queue.end;) {
        const response = await host.retryForever(() => this.#pull(machine, queue, from))
        all.push(...this.#check(machine, queue, from, response))
        if (response.nextOffset <= from) throw new Violation('tier', `${labelOf(queue, machine)} ends at ${from}`)
        from = response.nextOffset
      }
    }
    for (let lookups = 0; lookups < AUDITED_LOOKUPS && all.length > 0; lookups++) {
      const { topic, keys, messageId, queueId, queueOffset, storeTimestampMs: timestampMs } = pick(all, host.random)
      const queue = { topic, queueId, brokerName: BROKER }
      const key = keys[0] ?? ''
      const byKey = await host.retryForever(() => messages.byKey({ topic, key }))
      const byId = await host.retryForever(() => messages.byId(messageId, topic))
      if (!byKey.some((found) => found.queueOffset === queueOffset) || byId?.keys[0] !== key) {
        throw new Violation('tier', `${key} is not found by its key and id`)
      }
      // The store times of a leader whose clock has jumped are interpreted, which has tests of its own.
      if (this.#cluster.wallClocks.firstShiftMs < Infinity) continue
      const found = await host.retryForever(() => searchOffset(host.invoke, addressOf(machine), { queue, timestampMs }))
      const first = all.find(
        (other) => other.topic === topic && other.queueId === queueId && other.storeTimestampMs >= timestampMs,
      )
      if (found !== first?.queueOffset) {
        throw new Violation('tier', `the time of ${key} leads to ${found}, not to ${first?.queueOffset}`)
      }
    }
    for (const key of [...this.#deleted].slice(-2)) {
      const found = await host.retryForever(() => messages.byKey({ topic: RECREATED, key }))
      if (found.length > 0) throw new Violation('tier', `${key} is found although its topic was deleted`)
    }
  }

  #create(topic: string): Promise<void> {
    const host = this.#host
    return host.retryForever(() =>
      updateTopic(host.invoke, this.#leaderAddress, { topic, queues: QUEUES }, attributes[topic] ?? {}),
    )
  }

  get #leaderAddress(): string {
    return addressOf(this.#cluster.leader ?? pick(this.#cluster.machines, this.#host.random))
  }

  /** Batches are stored as batch records, most of them compressed. */
  async #send(topic: string): Promise<void> {
    if (topic === RECREATED && this.#isRecreating) return
    const { random } = this.#host
    const recreations = this.#recreations
    const keys = Array.from({ length: random.next() < 0.5 ? 1 : random.integer(2, 6) }, () => `k${++this.#sends}`)
    const results = await this.#producer.sendBatch(keys.map((key) => ({ topic, keys: [key], body: bodyOf(key) })))
    if (topic === RECREATED && (this.#isRecreating || recreations !== this.#recreations)) return
    for (const [
      at,
      {
        queue: { queueId },
        queueOffset,
      },
    ] of results.entries()) {
      const queue = this.#queues.find((one) => one.topic === topic && one.queueId === queueId)
      if (queue === undefined) continue
      queue.keys.set(queueOffset, keys[at] ?? '')
      queue.end = Math.max(queue.end, queueOffset + 1)
      this.acknowledged++
    }
  }

  async #replay(): Promise<void> {
    const { random } = this.#host
    const queue = pick(this.#queues, random)
    const machine = pick(this.#cluster.machines, random)
    // A follower may be anywhere in the history of a topic that is recreated.
    if (queue.end === 0 || queue.topic === RECREATED) return
    const from = random.integer(0, queue.end - 1)
    this.#check(machine, queue, from, await this.#pull(machine, queue, from))
  }

  #pull(machine: Machine, queue: Queue, queueOffset: number): Promise<PullResponse> {
    const subscription = subscriptionOf(queue.topic, '*', 0)
    const request = { group: 'replayers', queue, queueOffset, maxMessages: 32, suspendTimeoutMs: 0, subscription }
    return pull(this.#host.invoke, addressOf(machine), request, { timeoutMs: 4_000 })
  }

  #check(machine: Machine, queue: Queue, from: number, response: PullResponse): readonly ReceivedMessage[] {
    const fail = (problem: string): Violation =>
      new Violation('tier', `a pull of ${labelOf(queue, machine)} at ${from} ${problem}`)
    const found = response.status === 'found' ? receivedMessages(response.body, queue, true) : []
    if (found.length > 0) this.#cluster.counts.add('replayed pull')
    if (response.nextOffset < from) throw fail(`was sent back to ${response.nextOffset}`)
    for (const { queueOffset, keys, body } of found) {
      const key = keys[0] ?? ''
      const expected = queue.keys.get(queueOffset) ?? key
      if (key !== expected || body.toString() !== bodyOf(key) || this.#deleted.has(key)) {
        throw fail(`returned ${body.toString().slice(0, 10)} at ${queueOffset}`)
      }
    }
    // A recreated topic continues at the end of the deleted one. The minimum of a queue that entered the tier before
    // its first message stays 0, in the gap before that message.
    const first = response.minOffset > 0 ? response.minOffset : (found[0]?.queueOffset ?? 0)
    const isRecreated = queue.topic === RECREATED && this.#recreations > 0
    const start = isRecreated ? Math.min(first, ...queue.keys.keys()) : queue.floor
    for (let queueOffset = Math.max(from, start); queueOffset < response.nextOffset; queueOffset++) {
      if (!found.some((message) => message.queueOffset === queueOffset)) throw fail(`skipped ${queueOffset}`)
    }
    return found
  }

  async #purge(): Promise<void> {
    const { random, admin } = this.#host
    const queue = pick(
      this.#queues.filter(({ topic }) => topic === PURGED),
      random,
    )
    queue.floor = random.integer(queue.floor, Math.max(queue.floor, Math.floor(queue.end / 2)))
    await admin.call(BROKER, 'purgeTopic', { topic: PURGED, queueId: queue.queueId, queueOffset: queue.floor })
  }

  async #recreate(): Promise<void> {
    const host = this.#host
    const queues = this.#queues.filter(({ topic }) => topic === RECREATED)
    this.#isRecreating = true
    // A request that has timed out may still arrive, and would delete the next topic of this name.
    await host.sleep(5_000)
    await host.retryForever(() =>
      host
        .invoke(this.#leaderAddress, { code: RequestCode.DELETE_TOPIC_IN_BROKER, header: { topic: RECREATED } })
        .then(succeeded),
    )
    await host.sleep(5_000)
    for (const queue of queues) {
      for (const key of queue.keys.values()) this.#deleted.add(key)
      queue.keys.clear()
      queue.end = 0
    }
    await this.#create(RECREATED)
    this.#cluster.counts.add('tiered topic recreated')
    this.#recreations++
    this.#isRecreating = false
  }
}

const labelOf = ({ topic, queueId }: Queue, { id }: Machine): string => `${topic}/${queueId} on ${id}`
