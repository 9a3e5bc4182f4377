/** Starts and stops consumers of our client, the stock Java client and the stock gRPC SDK for Node.js. */
import { type ChildProcess, spawn } from 'node:child_process'
import { appendFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { queueKey } from '../../src/client/core/message-queue.ts'
import { PushConsumer } from '../../src/client/index.ts'
import { silentLog } from '../../src/lib/log.ts'
import type { DeliveryOrder, Position } from '../../src/tools/history/events.ts'
import { linesOf, startJava, stop } from '../../testkit/java/jvm.ts'
import { programClassPath } from '../../testkit/java/maven.ts'
import { checkout } from '../../testkit/paths.ts'

export const CLIENTS = ['own', 'java-push', 'java-assign', 'grpc'] as const
export type ClientName = (typeof CLIENTS)[number]

/** Ours starts its handlers in queue order, and a single thread polls the lite pull consumer. */
export const ORDERS: Readonly<Record<ClientName, DeliveryOrder>> = {
  own: 'queue',
  'java-push': 'none',
  'java-assign': 'queue',
  grpc: 'none',
}

export interface GroupSpec {
  readonly name: string
  readonly client: ClientName
  /** A new gRPC group always starts at the end. */
  readonly from: 'first' | 'last'
  readonly topic: string
  /** A name server, or one gRPC endpoint: the SDK for Node.js supports no more. */
  readonly address: string
  /** The gRPC SDK does not reveal positions. */
  readonly onMessage: (body: Buffer, position: Position | undefined) => void
}

export const ROUTE_REFRESH_MS = 1_000

export class Clients {
  /** The groups whose consumer has started and not yet stopped. */
  readonly running = new Set<string>()
  readonly #known = new Map<string, GroupSpec>()
  /** The groups that were started and not asked to stop. */
  readonly #active = new Set<string>()
  readonly #java: ChildProcess
  readonly #grpc: ChildProcess
  readonly #own = new Map<string, PushConsumer>()

  /** `dir` receives the logs of the stock clients. */
  static async create(dir: string): Promise<Clients> {
    return new Clients(dir, await programClassPath('client-5.5', join(checkout, 'chaos/java/LiveConsumers.java')))
  }

  private constructor(dir: string, classPath: string) {
    this.#java = startJava({ classPath, main: 'LiveConsumers', home: dir })
    this.#grpc = spawn(process.execPath, [fileURLToPath(new URL('grpc-main.ts', import.meta.url))])
    this.#listen(this.#java, join(dir, 'java.log'))
    this.#listen(this.#grpc, join(dir, 'grpc.log'))
  }

  /** Returns at once, because a consumer may not finish starting before the fault ends. */
  start(spec: GroupSpec): void {
    const { name: group, client, from, topic, address, onMessage } = spec
    this.#known.set(group, spec)
    this.#active.add(group)
    if (client !== 'own') {
      return this.#command(client, `start ${group} ${topic} ${address} ${client.replace('java-', '')} ${from}`)
    }
    const periods = { routeRefreshMs: ROUTE_REFRESH_MS, commitIntervalMs: 1_000 }
    const consumer = new PushConsumer({ namesrv: address, group, from, log: silentLog, ...periods }).subscribe(topic)
    this.#own.set(group, consumer)
    consumer
      .run((message) => onMessage(message.body, { queue: queueKey(message), queueOffset: message.queueOffset }))
      .then(
        () => this.running.add(group),
        // A consumer that fails to start receives nothing, which the history shows.
        () => undefined,
      )
  }

  /** The group leaves `running` when its consumer has shut down. */
  stop({ name: group, client }: GroupSpec): void {
    if (!this.#active.delete(group)) return
    if (client !== 'own') return this.#command(client, `stop ${group}`)
    void Promise.allSettled([this.#own.get(group)?.close()]).then(() => this.running.delete(group))
    this.#own.delete(group)
  }

  async close(): Promise<void> {
    const own = [...this.#own.values()].map((consumer) => consumer.close())
    await Promise.allSettled([stop(this.#java), stop(this.#grpc), ...own])
  }

  #command(client: ClientName, line: string): void {
    const child = client === 'grpc' ? this.#grpc : this.#java
    child.stdin?.write(`${line}\n`)
  }

  #listen(child: ChildProcess, logPath: string): void {
    child.stderr?.on('data', (chunk: Buffer) => appendFileSync(logPath, chunk))
    child.stdin?.on('error', () => undefined)
    linesOf(child, (line) => {
      const [type, group = '', brokerName = '', queueId, queueOffset, body = ''] = line.split(' ')
      if (type === 'started') this.running.add(group)
      if (type === 'stopped') this.running.delete(group)
      const spec = this.#known.get(group)
      if (type !== 'delivered' || spec === undefined) return
      const queue = queueKey({ topic: spec.topic, brokerName, queueId: Number(queueId) })
      spec.onMessage(
        Buffer.from(body),
        spec.client === 'grpc' ? undefined : { queue, queueOffset: Number(queueOffset) },
      )
    })
  }
}
