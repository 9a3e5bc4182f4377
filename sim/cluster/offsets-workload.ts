/** Commits consumer offsets through random nodes of all groups. */
import { queryOffset, updateOffset } from '../../src/client/core/broker-client.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import { QUEUES, TOPIC } from '../node/base-workload.ts'
import type { ClientHost } from '../node/client-host.ts'
import type { Cluster } from '../node/cluster.ts'
import { CommittedOffsets } from '../node/committed-offsets.ts'
import { addressOf, type Machine, nameOf } from '../node/machine.ts'
import type { Operator } from './operator.ts'

/** Each offset is committed only for a while, because a later commit would hide that a move has lost it. */
const COMMITS_PER_OFFSET = 5
const GROUPS = Array.from({ length: 6 }, (_, at) => `committers${at}`)

export class OffsetsWorkload {
  readonly #cluster: Cluster
  readonly #host: ClientHost
  readonly #operator: Operator
  readonly #offsets = GROUPS.flatMap((group) =>
    Array.from({ length: QUEUES }, (_, queueId) => ({ group, queueId, committed: new CommittedOffsets() })),
  )
  #isStopped = false

  constructor(cluster: Cluster, host: ClientHost, operator: Operator) {
    this.#cluster = cluster
    this.#host = host
    this.#operator = operator
  }

  async prepare(): Promise<void> {
    const host = this.#host
    await Promise.all(GROUPS.map((group) => host.retryForever(() => host.admin.createGroup(group))))
  }

  start(): void {
    void this.#commitOffsets()
  }

  stop(): void {
    this.#isStopped = true
  }

  /** Checks that `machine` reports every acknowledged offset. */
  async check(machine: Machine): Promise<void> {
    const host = this.#host
    for (const { group, queueId, committed } of this.#offsets) {
      const request = { group, queue: { topic: TOPIC, brokerName: machine.brokerName, queueId } }
      const offset = (await host.retryForever(() => queryOffset(host.invoke, addressOf(machine), request))) ?? -1
      const lost = committed.lostOffset(offset)
      if (lost === undefined) continue
      const where = `${TOPIC}/${queueId} on ${nameOf(machine)}`
      throw new Violation('rollback', `the offset of ${group} in ${where} rolled back from ${lost} to ${offset}`)
    }
  }

  async #commitOffsets(): Promise<void> {
    const host = this.#host
    for (const { group, queueId, committed } of this.#offsets) {
      for (let queueOffset = 1; queueOffset <= COMMITS_PER_OFFSET && !this.#isStopped; queueOffset++) {
        await host.sleep(host.random.next() * 200)
        const machine = this.#operator.randomMachine()
        const queue = { topic: TOPIC, brokerName: machine.brokerName, queueId }
        const acknowledged = committed.begin(queueOffset)
        try {
          await updateOffset(host.invoke, addressOf(machine), { group, queue, queueOffset })
          acknowledged()
          this.#cluster.log(`${nameOf(machine)} acknowledges offset ${queueOffset} of ${group} in queue ${queueId}`)
        } catch {
          // The outcome is unknown.
        }
      }
    }
  }
}
