/** Metadata workload: creates topics and commits consumer offsets through random nodes. */
import { queryOffset, updateOffset } from '../../src/client/core/broker-client.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import type { ClientHost } from './client-host.ts'
import type { Cluster } from './cluster.ts'
import { CommittedOffsets } from './committed-offsets.ts'
import { addressOf } from './machine.ts'
import { TOPIC } from './base-workload.ts'

const GROUP = 'committers'
const queue = { topic: TOPIC, brokerName: 'broker-a', queueId: 0 }

export class MetadataWorkload {
  readonly #cluster: Cluster
  readonly #host: ClientHost
  readonly #committed = new CommittedOffsets()
  readonly #topics: string[] = []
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
    try {
      await this.#host.admin.createTopic({ topic, queues: 1 })
      this.#topics.push(topic)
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
    try {
      await updateOffset(this.#host.invoke, addressOf(machine), { group: GROUP, queue, queueOffset })
      acknowledged()
      this.#cluster.log(`offset commit ${queueOffset} is acknowledged`)
      return true
    } catch {
      return false
    }
  }

  /** Checks that every acknowledged topic and offset survived (I6). */
  async check(address: string): Promise<void> {
    const host = this.#host
    const offset = (await host.retryForever(() => queryOffset(host.invoke, address, { group: GROUP, queue }))) ?? -1
    const lost = this.#committed.lostOffset(offset)
    if (lost !== undefined) {
      throw new Violation('rollback', `consumer offset rolled back from ${lost} to ${offset}`)
    }
    for (const topic of this.#topics) {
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
