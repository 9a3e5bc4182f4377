/** One broker process of a `ProcessCluster`. After it exits, it stays down until `start` is called again. */
import { type ChildProcess, fork } from 'node:child_process'
import { closeSync, openSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { writeNodeProperties } from '../../local-cluster/cluster-directory.ts'
import type { NodePlan } from '../../local-cluster/cluster-plan.ts'
import type { DiskFault } from '../../local-cluster/faults/faulty-disk.ts'
import {
  type FaultsMessage,
  isFaultsMessage,
  type NodeDisk,
  type NodeFaults,
  withFaultAgent,
} from '../../local-cluster/faults/node-faults.ts'
import { nodeProcessOptions } from '../../process/node-environment.ts'
import { readFromChild, type ToChild } from '../../process/child-channel.ts'
import { assert, present } from '../../lib/assert.ts'
import type { BrokerStatus } from '../../server/running-broker.ts'

export interface NodeProcessOptions {
  readonly namesrv: string
  readonly disk: NodeDisk
  /** Conditions that apply whenever the process runs, such as network latency. */
  readonly baseFaults?: NodeFaults | undefined
  /** The compiled package whose programs are run. */
  readonly distDir: string
  /** Additional environment variables. */
  readonly environment?: Readonly<Record<string, string>> | undefined
}

export class NodeProcess {
  readonly plan: NodePlan
  /** Set by the caller once the node has left its group, so that the cluster no longer waits for it. */
  isRemoved = false
  readonly #options: NodeProcessOptions
  #child: ChildProcess | undefined
  #exit: Promise<void> = Promise.resolve()
  #status: BrokerStatus | undefined

  constructor(plan: NodePlan, options: NodeProcessOptions) {
    this.plan = plan
    this.#options = options
  }

  get id(): string {
    return this.plan.id
  }

  /** Undefined while the node is down. */
  get pid(): number | undefined {
    return this.#child?.pid
  }

  /** The last status that the running process reported. */
  get status(): BrokerStatus | undefined {
    return this.#status
  }

  /** Resolves when the current process has exited. */
  get ended(): Promise<void> {
    return this.#exit
  }

  /** Starts the process, with output in `node.log`. `faults` apply from its first disk access. */
  start(faults: readonly DiskFault[] = []): void {
    const { namesrv, disk, distDir, environment } = this.#options
    const config = writeNodeProperties(this.plan, namesrv)
    const options = nodeProcessOptions({ env: { ...process.env, ...environment }, execArgv: [] })
    const agent = { disk, faults: this.#withBase({ disk: faults }) }
    const log = openSync(join(this.plan.dir, 'node.log'), 'a')
    const child = fork(join(distDir, 'cli/main.js'), ['broker', '-c', config], {
      stdio: ['ignore', log, log, 'ipc'],
      ...(this.#hasAgent ? withFaultAgent(options, pathToFileURL(`${distDir}/`), agent) : options),
    })
    closeSync(log)
    this.#child = child
    child.on('message', (raw) => {
      const message = readFromChild(raw)
      if (message?.type === 'status') this.#status = message.status
    })
    this.#exit = new Promise((resolve) => {
      child.once('exit', () => {
        this.#child = undefined
        this.#status = undefined
        resolve()
      })
    })
  }

  /** Replaces the faults other than `baseFaults`. Resolves when they are in effect or the process has exited. */
  async setFaults(faults: NodeFaults): Promise<void> {
    assert(this.#hasAgent, 'injecting faults requires a faulty disk or baseFaults')
    const child = present(this.#child, 'faults can only be injected into a running node')
    const applied = new Promise<void>((resolve) => {
      const onMessage = (raw: unknown): void => {
        if (!isFaultsMessage(raw)) return
        child.off('message', onMessage)
        resolve()
      }
      child.on('message', onMessage)
    })
    const message: FaultsMessage = { type: 'faults', faults: this.#withBase(faults) }
    child.send(message)
    await Promise.race([applied, this.#exit])
  }

  /** Shuts the node down cleanly. */
  async stop(): Promise<void> {
    const stop: ToChild = { type: 'stop' }
    this.#child?.send(stop, () => {})
    await this.#exit
  }

  async kill(): Promise<void> {
    this.#child?.kill('SIGKILL')
    await this.#exit
  }

  get #hasAgent(): boolean {
    return this.#options.disk !== 'plain' || this.#options.baseFaults !== undefined
  }

  #withBase({ network, disk = [] }: NodeFaults): NodeFaults {
    const base = this.#options.baseFaults
    return { network: { ...base?.network, ...network }, disk: [...(base?.disk ?? []), ...disk] }
  }
}
