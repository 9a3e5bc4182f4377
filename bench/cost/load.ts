/** The clients of a workload, in whichever process runs them. */
import { present } from '../../src/lib/assert.ts'
import { HOST } from '../../src/local-cluster/cluster-plan.ts'
import type { Send } from './clients.ts'
import { namesrvOf, plansOf, type Site } from './group.ts'
import type { Workload } from './workloads.ts'

export class Load {
  /** The messages that have completed the workload. */
  done = 0
  readonly #workload: Workload
  #send: Send | undefined
  #sequence = 0

  constructor(workload: Workload) {
    this.#workload = workload
  }

  async start(site: Site): Promise<void> {
    const { ports } = present(plansOf(site)[this.#workload.gateway], 'the node exists')
    const addresses = { namesrv: namesrvOf(site), remoting: `${HOST}:${ports.client}`, grpc: `${HOST}:${ports.grpc}` }
    this.#send = await this.#workload.clients({ ...this.#workload, ...addresses }, () => void this.done++)
  }

  sendBatch(): void {
    const send = present(this.#send, 'the clients have started')
    for (let sent = 0; sent < this.#workload.batch; sent++) send(this.#sequence++)
  }
}
