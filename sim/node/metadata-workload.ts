/** Metadata workload: creates topics and commits consumer offsets through random nodes. */
import { queryOffset, updateOffset } from '../../src/client/core/broker-client.ts'
import { present } from '../../src/lib/assert.ts'
import { type AllowedLoss, mayBeUndone, type Period } from '../../src/tools/history/allowed-losses.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import type { ClientHost } from './client-host.ts'
import type { Cluster } from './cluster.ts'
import { CommittedOffsets } from './committed-offsets.ts'
import { addressOf } from './machine.ts'
import { TOPIC } from './base-workload.ts'
import { mayHaveLostCommitted } from './untrusted-logs.ts'

const GROUP = 'committers'
const queue = { topic: TOPIC, brokerName: 'broker-a', queueId: 0 }

export class MetadataWorkload {
  readonly #cluster: Cluster
  readonly #host: ClientHost
  readonly #committed = new CommittedOffsets()
  /** When each acknowledged topic and offset was written. */
  readonly #topics = new Map<string, Period>()
  readonly #offsets = new Map<number, Period>()
  #topicsRequested = 0
  #commits = 0
  #isStopped = false

  constructor(cluster: Cluster, host: ClientHost) {
    this.#cluster = cluster
    this.#host = host
  }

  /** Creates the consumer group. */
  async prepare(): Promise<void> {
    await this.#host.retryForever(() => this.#host.admin.createGroup(GROUP))
  }

  start(): void {
    void this.#commitOffsets()
  }

  stop(): void {
    this.#isStopped = true
  }

  /** Creates a topic. Once acknowledged, it must never be lost. */
  async createTopic(): Promise<void> {
    const topic = `topic-${++this.#topicsRequested}`
    const fromMs = this.#cluster.scheduler.nowMs
    try {
      await this.#host.admin.createTopic({ topic, queues: 1 })
      this.#topics.set(topic, { fromMs, untilMs: this.#cluster.scheduler.nowMs })
      this.#cluster.log(`${topic} is created`)
    } catch {
      // The outcome is unknown, so the topic is not checked.
    }
  }

  /** Commits the next higher offset through a random member. Returns whether it was acknowledged. */
  async commit(): Promise<boolean> {
    const machines = this.#cluster.machines.filter(({ isRemoved }) => !isRemoved)
    const machine = machines[this.#host.random.integer(0, machines.length - 1)]
    if (machine === undefined) return false
    const queueOffset = ++this.#commits
    const acknowledged = this.#committed.begin(queueOffset)
    const fromMs = this.#cluster.scheduler.nowMs
    try {
      const isStored = await updateOffset(this.#host.invoke, addressOf(machine), { group: GROUP, queue, queueOffset })
      // This client has not read the queue, so after a recovery the broker takes its position for a stale one.
      if (!isStored && mayHaveLostCommitted(this.#cluster)) return true
      acknowledged()
      this.#offsets.set(queueOffset, { fromMs, untilMs: this.#cluster.scheduler.nowMs })
      this.#cluster.log(`offset commit ${queueOffset} is acknowledged`)
      return true
    } catch {
      return false
    }
  }

  /** Checks that every acknowledged topic and offset survived (I6), unless one of `losses` covers it. */
  async check(address: string, losses: readonly AllowedLoss[]): Promise<void> {
    const host = this.#host
    const offset = (await host.retryForever(() => queryOffset(host.invoke, address, { group: GROUP, queue }))) ?? -1
    const lost = this.#committed.lostOffset(offset, (one) =>
      mayBeUndone(losses, present(this.#offsets.get(one), 'a period')),
    )
    if (lost !== undefined) {
      throw new Violation('rollback', `consumer offset rolled back from ${lost} to ${offset}`)
    }
    for (const [topic, period] of this.#topics) {
      if (mayBeUndone(losses, period)) continue
      const route = await host.retryForever(() => host.admin.route(topic))
      if (route === undefined) throw new Violation('rollback', `acknowledged topic ${topic} is missing`)
    }
  }

  async #commitOffsets(): Promise<void> {
    while (!this.#isStopped) {
      await this.#host.sleep(50 + this.#host.random.next() * 200)
      await this.commit()
    }
  }
}
