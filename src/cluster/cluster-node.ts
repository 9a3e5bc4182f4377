/** A node of a cluster in the caller's process: as it is told, and as the cluster holds it. */
import { inspect } from 'node:util'
import type { BrokerStatus, RunningBroker } from '../server/running-broker.ts'
import { HOST, type NodePlan } from './cluster-plan.ts'

export interface ClusterNode {
  /** Name of its group: broker-a, broker-b, …. */
  readonly broker: string
  /** n0, n1, …. */
  readonly id: string
  /** Where clients connect: host:port. */
  readonly address: string
  readonly dir: string
  /** Undefined while it is stopped or killed. */
  readonly status: BrokerStatus | undefined
}

export class Member implements ClusterNode {
  readonly plan: NodePlan
  running: RunningBroker | undefined
  status: BrokerStatus | undefined
  /** The one that was started last, whatever became of it; it may be starting still. */
  last: Promise<RunningBroker> | undefined

  constructor(plan: NodePlan) {
    this.plan = plan
  }

  get broker(): string {
    return this.plan.broker
  }

  get id(): string {
    return this.plan.id
  }

  get address(): string {
    return `${HOST}:${this.plan.ports.client}`
  }

  get dir(): string {
    return this.plan.dir
  }

  /** What a test prints of it. */
  [inspect.custom](): ClusterNode {
    const { broker, id, address, dir, status } = this
    return { broker, id, address, dir, status }
  }
}
