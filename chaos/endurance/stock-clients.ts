/**
 * The stock Java client and the gRPC SDK for Java in one round, with default settings, TLS and credentials. They run
 * the workload of the failover matrix, but without a load balancer, so they get longer to recover (`gaps.ts`).
 */
import { GroupOffsets } from '../../src/client/admin/consumer-groups/group-offsets.ts'
import { GroupSettings } from '../../src/client/admin/consumer-groups/group-settings.ts'
import { systemClock as clock } from '../../src/lib/clock.ts'
import { HOST } from '../../src/local-cluster/cluster-plan.ts'
import { missingTool } from '../../testkit/java/maven.ts'
import { repeat, until } from '../consumer-round.ts'
import { compileClients, startClient } from '../failover/clients.ts'
import { Periods } from '../failover/periods.ts'
import { StockGaps } from './availability.ts'
import { application, PREFIX, type Sites } from './sites.ts'

const NAMES = ['java-direct', 'grpc-direct'] as const
const PAUSE_MS = 200

export interface StockResult {
  readonly name: string
  readonly acknowledged: number
  readonly failedSends: number
  readonly duplicates: number
  readonly sendGapMs: number
  readonly deliveryGapMs: number
}

/** Compiles the clients. Returns the reason why they cannot run on this machine, or undefined. */
export async function prepareStockClients(): Promise<string | undefined> {
  const missing = await missingTool()
  if (missing !== undefined) return `${missing} is not installed`
  await compileClients(NAMES)
  return undefined
}

export class StockClients {
  readonly gaps = new StockGaps()
  readonly #sites: Sites
  readonly #clients = NAMES.map((name) => ({ name, periods: new Periods() }))
  readonly #stops: (() => void)[] = []
  readonly #closed = new AbortController()

  constructor(sites: Sites) {
    this.#sites = sites
  }

  /** Gives each client a topic in `broker`, and resolves when both send and receive. Their logs go to `dir`. */
  async start(round: number, broker: string, dir: string): Promise<void> {
    const { primary, ports, caPath } = this.#sites
    const access = { username: application.accessKey, password: application.secretKey, caFile: caPath }
    for (const { name, periods } of this.#clients) {
      const topic = `${PREFIX}${name}-${round}`
      const isGrpc = name === 'grpc-direct'
      await repeat(`${topic} exists`, () => this.#createTopic(topic, broker, isGrpc))
      const stop = await startClient({
        name,
        topic,
        address: isGrpc ? ports.grpc.map((port) => `${HOST}:${port}`).join(';') : primary.namesrv,
        access,
        pauseMs: PAUSE_MS,
        dir,
        onEvent: (event) => {
          periods.record(event, clock.monotonicMs())
          this.gaps.record({ name, broker: isGrpc ? undefined : broker }, event, clock.monotonicMs())
        },
        signal: this.#closed.signal,
      })
      this.#stops.push(stop)
    }
    await this.#progress()
    for (const { periods } of this.#clients) periods.begin(clock.monotonicMs())
    this.gaps.begin(clock.monotonicMs())
  }

  /**
   * Call it after the faults. Rejects unless each client recovers by itself, and receives all its acknowledged messages
   * in order.
   */
  async finish(): Promise<StockResult[]> {
    await this.#progress()
    const endMs = clock.monotonicMs()
    this.gaps.end()
    const gaps = this.#clients.map((client) => ({ ...client, ...client.periods.gaps(endMs) }))
    for (const stop of this.#stops) stop()
    const results: StockResult[] = []
    for (const { name, periods, sendGapMs, deliveryGapMs } of gaps) {
      await until(`the stock client ${name} has received every acknowledged message`, () => periods.isDrained)
      const sumOf = (key: keyof Periods['counts'][number]): number =>
        periods.counts.reduce((sum, counts) => sum + counts[key], 0)
      if (sumOf('reordered') > 0) {
        throw new Error(`the stock client ${name} received ${sumOf('reordered')} messages out of order`)
      }
      const counts = {
        acknowledged: sumOf('acknowledged'),
        failedSends: sumOf('failedSends'),
        duplicates: sumOf('duplicates'),
      }
      results.push({ name, sendGapMs, deliveryGapMs, ...counts })
    }
    return results
  }

  /** Idempotent. */
  close(): void {
    this.#closed.abort()
  }

  /** With one queue, a plain send keeps the order of its key. */
  async #createTopic(topic: string, broker: string, isGrpc: boolean): Promise<void> {
    const { admin, connection } = this.#sites.primary
    await admin.createTopic({ topic, broker, queues: 1, messageType: isGrpc ? 'FIFO' : undefined })
    await admin.createGroup(topic)
    if (!isGrpc) return
    await new GroupSettings(connection).change(topic, { consumeMessageOrderly: 'true' })
    // Otherwise the group would start at the end of the queue as of its first receive.
    await new GroupOffsets(connection).reset({ group: topic, topic, to: 'first' })
  }

  async #progress(): Promise<void> {
    await Promise.all(
      this.#clients.map(({ name, periods }) =>
        until(`the stock client ${name} sends and receives`, periods.awaitProgress()),
      ),
    )
  }
}
