/**
 * Restarts a `BrokerNode` with empty state when its log diverges from the group's (`BROKER_LOG_DIVERGED`). The host
 * process sees a single node that soon becomes a follower again.
 */
import { errorCode, toError } from '../lib/errors.ts'
import { LiveConfiguration } from '../broker/foundation/config/live-configuration.ts'
import type { BrokerConfiguration } from '../broker/foundation/config/options.ts'
import type { BrokerStatus, RunningBroker } from './running-broker.ts'
import { BrokerNode } from './broker-node.ts'
import type { NodeParts } from './node-network.ts'
import type { BrokerApi } from '../broker/foundation/api/broker-api.ts'

export class ResyncingNode implements RunningBroker {
  /** Shared across restarts, so that run-time changes are preserved. */
  readonly #configuration: LiveConfiguration
  readonly #parts: NodeParts
  readonly #ended = Promise.withResolvers<Error | undefined>()
  #node: BrokerNode
  readonly api: BrokerApi = { call: (...args) => this.#node.api.call(...args) }
  /** Defined during a restart. Resolves with whether the new node started. */
  #restarting: Promise<boolean> | undefined
  #isClosed = false

  constructor(configuration: BrokerConfiguration, parts: NodeParts) {
    this.#configuration = new LiveConfiguration(configuration, parts)
    this.#parts = parts
    this.#node = new BrokerNode(this.#configuration, parts)
  }

  get listenAddress(): RunningBroker['listenAddress'] {
    return this.#node.listenAddress
  }

  get status(): BrokerStatus {
    return this.#node.status
  }

  get isHealthy(): boolean {
    return this.#node.isHealthy
  }

  get ended(): Promise<Error | undefined> {
    return this.#ended.promise
  }

  /** Rejects like `BrokerNode.start`. */
  async start(): Promise<void> {
    await this.#node.start().catch((error: unknown) => {
      if (errorCode(error) !== 'BROKER_LOG_DIVERGED') throw error
      this.#node = new BrokerNode(this.#configuration, this.#parts)
      return this.#node.start()
    })
    void this.#node.ended.then((reason) => this.#nodeEnded(reason))
  }

  async close(): Promise<void> {
    this.#isClosed = true
    if ((await this.#restarting) !== false) await this.#node.close()
  }

  kill(): void {
    this.#isClosed = true
    if (this.#restarting === undefined) this.#node.kill()
    else void this.#restarting.then((hasStarted) => hasStarted && this.#node.kill())
  }

  #nodeEnded(reason: Error | undefined): void {
    if (errorCode(reason) !== 'BROKER_LOG_DIVERGED' || this.#isClosed) return this.#ended.resolve(reason)
    this.#node = new BrokerNode(this.#configuration, this.#parts)
    this.#restarting = this.start().then(
      () => {
        this.#restarting = undefined
        return true
      },
      (error: unknown) => {
        this.#ended.resolve(toError(error))
        return false
      },
    )
  }
}
