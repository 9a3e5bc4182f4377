/**
 * Applications that send keyed messages to a topic and consume them in order, with our client, the stock Java client or
 * the gRPC SDK for Java. Each reports the lines of `testkit/java/keyed-load.ts`, which are checked here.
 */
import { appendFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'vitest'
import { Admin, Producer, PushConsumer } from '../../src/client/index.ts'
import { sleep, systemClock as clock } from '../../src/lib/clock.ts'
import { errorMessage } from '../../src/lib/errors.ts'
import { silentLog } from '../../src/lib/log.ts'
import { checkHistory } from '../../src/tools/history/checker.ts'
import type { EventOf, HistoryEvent, MessageId } from '../../src/tools/history/events.ts'
import { GapMeter } from '../../src/tools/load/gap.ts'
import { type ClusterAccess, TopicFollower } from '../../src/tools/load/topic-follower.ts'
import { KeyOrderChecker } from '../../testkit/checkers/key-order.ts'
import { stop } from '../../testkit/java/jvm.ts'
import { startKeyedLoad } from '../../testkit/java/keyed-load.ts'
import { eventually, run } from './tools.ts'

export const CLIENTS = ['own', 'java', 'grpc'] as const
export type Client = (typeof CLIENTS)[number]

export interface ApplicationOptions {
  readonly client: Client
  /** Also the name of the consumer group. */
  readonly topic: string
  readonly access: ClusterAccess & { readonly accessKey: string; readonly secretKey: string }
  readonly grpcEndpoint: string
  /** Replaces the 30 s between the route refreshes of the stock Java client. */
  readonly pollNamesrvMs?: number
  /** Between two sends of a key. */
  readonly pauseMs?: number
  /** Receives the logs. */
  readonly directory: string
}

interface Running {
  stopSends(): void
  close(): Promise<unknown>
}

const KEYS = 8
const PAUSE_MS = 300
/**
 * Longer than a queue lock and the invisible time of a gRPC push consumer, either of which a fault can leave behind.
 */
const RESUME_MS = 180_000

export class Application {
  readonly #options: ApplicationOptions
  /**
   * Acknowledgements lack their queue until the end, because the gRPC SDK does not learn which one the gateway chose.
   */
  readonly #events: HistoryEvent[] = []
  /** The history checker compares only messages of one queue, so it would miss a key that changes its queue. */
  readonly #order = new KeyOrderChecker()
  readonly #acknowledged = new Set<string>()
  readonly #delivered = new Set<string>()
  readonly #violations: string[] = []
  readonly #keys = Array.from({ length: KEYS }, () => ({ gap: new GapMeter(), sent: -1, delivered: -1 }))
  #running: Running | undefined
  /** The number of events that `takeSummary` has described. */
  #summarized = 0
  #isStopped = false

  constructor(options: ApplicationOptions) {
    this.#options = options
  }

  async start(): Promise<void> {
    const start = this.#options.client === 'own' ? startOwn : startStock
    this.#running = await start(this.#options, (line) => this.#onLine(line))
  }

  /** Waits until the consumer has received, for every key, a message that is sent after this call. */
  async progress(): Promise<void> {
    const sent = this.#keys.map((key) => key.sent)
    const waiting = (): number[] => this.#keys.flatMap((key, at) => (key.delivered > (sent[at] ?? 0) ? [] : at))
    await eventually(() => expect(waiting(), `${this.#options.client}: keys without progress`).toEqual([]), RESUME_MS)
    expect(this.#violations).toEqual([])
  }

  /**
   * Prints the summary, and requires that none of its sends has failed. The Java client retries no send to a chosen
   * queue, so this notices every request that a restart drops or refuses.
   */
  async expectNoFailedSends(title: string): Promise<void> {
    const { client, directory } = this.#options
    await this.progress()
    const failed = this.#events.slice(this.#summarized).filter(({ type }) => type === 'indeterminate').length
    console.log(`${title}: ${this.takeSummary()}`)
    const errors = failed === 0 ? '' : await run('tail', ['-n', '20', join(directory, `${client}.log`)])
    expect(failed, `${title}: failed sends of the client ${client}\n${errors}`).toBe(0)
  }

  /** Describes the sends since the last call. The pause is the longest one of any key. */
  takeSummary(): string {
    const nowMs = clock.monotonicMs()
    const events = this.#events.slice(this.#summarized)
    const count = (outcome: HistoryEvent['type']): number => events.filter(({ type }) => type === outcome).length
    const pauseMs = Math.round(Math.max(...this.#keys.map(({ gap }) => gap.longest(nowMs).lengthMs)))
    for (const { gap } of this.#keys) gap.reset(nowMs)
    this.#summarized = this.#events.length
    return `${this.#options.client}: ${count('acknowledged')} acknowledged, ${count('indeterminate')} failed, longest pause ${pauseMs} ms`
  }

  /** Stops the sends, reads the topic from its beginning as `reader`, and checks the history. Returns a summary. */
  async verify(reader: ClusterAccess): Promise<string> {
    const { client, topic } = this.#options
    this.#running?.stopSends()
    await eventually(() => expect(this.#isStopped, `${client} has stopped sending`).toBe(true))
    const undelivered = (): string[] => [...this.#acknowledged].filter((name) => !this.#delivered.has(name))
    await eventually(() => expect(undelivered(), `${client}: not delivered`).toEqual([]), RESUME_MS)
    const stored = await readAll(reader, topic)
    const queues = new Map(stored.map(({ producer, queue }) => [producer, queue]))
    const history: HistoryEvent[] = [
      { type: 'subscribed', atMs: 0, group: topic, from: 'first', order: 'key' },
      ...this.#events.map((event) =>
        event.type === 'acknowledged' ? { ...event, queue: queues.get(event.producer) ?? event.queue } : event,
      ),
      ...stored,
    ]
    // The gRPC SDK repeats a send whose outcome is unknown, and the broker cannot recognize the repetition.
    const report = await checkHistory(history, { maxFindings: 3, isComplete: true, isIdempotent: client !== 'grpc' })
    expect([...this.#violations, ...report.findings.map(({ text }) => `${client}: ${text}`)]).toEqual([])
    const { acknowledged, indeterminate, redelivered, allowedDuplicates } = report
    return `${client}: ${acknowledged} acknowledged, 0 lost, 0 reordered, ${indeterminate} failed, ${allowedDuplicates} stored twice, ${redelivered} redelivered`
  }

  async close(): Promise<void> {
    await this.#running?.close()
  }

  #onLine(line: string): void {
    const [type, ...fields] = line.split(' ')
    if (type === 'stopped') this.#isStopped = true
    const id = idOf(fields)
    const key = this.#keys[id.producer]
    if (key === undefined) return
    const event = { atMs: clock.monotonicMs(), ...id }
    const name = `message ${id.producer}/${id.sequence}`
    if (type === 'sent') {
      key.sent = id.sequence
      this.#order.sent(String(id.producer), name)
      this.#events.push({ type, ...event })
    } else if (type === 'acknowledged') {
      key.gap.mark(event.atMs)
      this.#acknowledged.add(name)
      const position = { queue: 'an unknown queue', queueOffset: Number(fields[2]) }
      this.#events.push({ type, mayBeDuplicate: true, isDurable: true, ...position, ...event })
    } else if (type === 'indeterminate') this.#events.push({ type, code: type, ...event })
    else if (type === 'delivered') {
      key.delivered = Math.max(key.delivered, id.sequence)
      this.#events.push({ type, group: this.#options.topic, ...event })
      try {
        this.#order.checkDelivery(name, (earlier) => this.#acknowledged.has(earlier))
      } catch (error) {
        if (this.#violations.length < 3) this.#violations.push(`${this.#options.client}: ${errorMessage(error)}`)
      }
      this.#order.consumed(name)
      this.#delivered.add(name)
    }
  }
}

async function readAll(access: ClusterAccess, topic: string): Promise<readonly EventOf<'received'>[]> {
  const stored: EventOf<'received'>[] = []
  const admin = new Admin({ ...access, log: silentLog })
  const route = await eventually(() => admin.route(topic)).finally(() => admin.close())
  const follower = new TopicFollower({
    clock,
    access,
    queues: route?.readQueues ?? [],
    group: 'reader',
    run: topic,
    onMessage({ body, queueId, queueOffset }) {
      const position = { queue: `${topic}/${queueId}`, queueOffset }
      stored.push({ type: 'received', atMs: 0, reader: 'the reader', ...position, ...idOf(String(body).split(' ')) })
    },
  })
  try {
    await follower.readToEnd(RESUME_MS)
  } finally {
    await follower.close()
  }
  return stored
}

const idOf = ([key, sequence]: readonly string[]): MessageId => ({ producer: Number(key), sequence: Number(sequence) })

async function startOwn(
  { topic, access, directory, pauseMs = PAUSE_MS }: ApplicationOptions,
  report: (line: string) => void,
): Promise<Running> {
  const log = (text: string): void =>
    appendFileSync(join(directory, 'own.log'), `${new Date().toISOString()} ${text}\n`)
  const options = {
    ...access,
    log: { ...silentLog, warn: (fields: object, text: string) => log(`${text} ${JSON.stringify(fields)}`) },
  }
  const consumer = new PushConsumer({ ...options, group: topic, from: 'first', ordered: true })
  const producer = new Producer(options)
  await consumer.subscribe(topic).run(({ body }) => report(`delivered ${String(body)}`))
  await producer.start()
  const stopped = new AbortController()
  const sendAll = async (key: number): Promise<void> => {
    for (let sequence = 0; !stopped.signal.aborted; sequence++) {
      const body = `${key} ${sequence}`
      report(`sent ${body}`)
      try {
        const { queueOffset } = await producer.send({ topic, body, shardingKey: `key${key}` })
        report(`acknowledged ${body} ${queueOffset}`)
      } catch (error) {
        report(`indeterminate ${body}`)
        log(`${body}: ${errorMessage(error)}`)
      }
      await sleep(clock, pauseMs)
    }
  }
  const sending = Promise.all(Array.from({ length: KEYS }, (_, key) => sendAll(key))).then(() => report('stopped'))
  return {
    stopSends: () => stopped.abort(),
    async close() {
      stopped.abort()
      await sending
      await Promise.allSettled([producer.close(), consumer.close()])
    },
  }
}

async function startStock(options: ApplicationOptions, onLine: (line: string) => void): Promise<Running> {
  const { client, topic, access, grpcEndpoint, pollNamesrvMs, directory, pauseMs = PAUSE_MS } = options
  const load = { topic, username: access.accessKey, password: access.secretKey, keys: KEYS, pauseMs }
  const output = { dir: directory, name: client, onLine }
  const child = await (client === 'grpc'
    ? startKeyedLoad('GrpcLoad', { address: grpcEndpoint, ...load }, output)
    : startKeyedLoad('RemotingLoad', { address: access.namesrv, hashesKeys: true, pollNamesrvMs, ...load }, output))
  return { stopSends: () => child.stdin?.write('\n'), close: () => stop(child) }
}
