/**
 * The network, I/O threads, clients, disk and boot ID that one run of a node sees, with the faults that its owner sets.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import type { Clock } from '../../lib/clock.ts'
import { readBootId } from '../../lib/platform.ts'
import type { BrokerParts } from '../../server/running-broker.ts'
import { FaultyNetwork } from './faulty-network.ts'
import { FaultyThreads } from './faulty-threads.ts'
import type { machineDisk } from './machine-disk.ts'
import type { NodeFaults } from './node-faults.ts'
import { NodeTap } from './node-tap.ts'

export interface FaultyMachineDeps {
  readonly clock: Clock
  /** Undefined for the real disk, which ignores disk faults. */
  readonly disk: ReturnType<typeof machineDisk> | undefined
  /** Records a simulated power loss. It must last as long as the node's data. */
  readonly bootFile: string
  /** See `AgentSettings`. The caller records the main thread. */
  readonly recording?: string | undefined
}

export class FaultyMachine {
  readonly threads: FaultyThreads
  readonly #deps: FaultyMachineDeps
  readonly #network: FaultyNetwork
  readonly #clients: NodeTap
  #isHolding = false

  constructor(deps: FaultyMachineDeps) {
    this.#deps = deps
    this.#network = new FaultyNetwork(deps.clock)
    this.#clients = new NodeTap(deps.clock)
    this.threads = new FaultyThreads({ tap: this.#clients.shared, recording: deps.recording })
  }

  get parts(): Pick<BrokerParts, 'wrapSockets' | 'threadAgent' | 'bootId' | 'fileSystem'> & {
    readonly clientTap: NodeTap
  } {
    const { disk } = this.#deps
    return {
      wrapSockets: this.#network.wrap,
      threadAgent: this.threads,
      clientTap: this.#clients,
      bootId: () => this.#bootId(),
      ...(disk && { fileSystem: disk }),
    }
  }

  /** Replaces the faults. */
  set(faults: NodeFaults): void {
    const { clock, disk, bootFile } = this.#deps
    this.#network.set(faults.network ?? {})
    this.threads.set(faults)
    this.#clients.set(faults.clients)
    disk?.set(faults.disk ?? [])
    if (faults.holdsUnsynced !== true || this.#isHolding) return
    this.#isHolding = true
    // However this run ends from now on, the next one must know that writes may be missing.
    writeFileSync(bootFile, `${process.pid}-${clock.nowMs()}`)
    disk?.holdUnsynced()
  }

  /** Changes with every restart of the machine, and with every simulated one. */
  #bootId(): string | null {
    const { bootFile } = this.#deps
    const real = readBootId()
    return real === null || !existsSync(bootFile) ? real : `${real}/${readFileSync(bootFile, 'utf8')}`
  }
}
