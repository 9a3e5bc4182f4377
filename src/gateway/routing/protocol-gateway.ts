/**
 * What a broker node or a proxy needs from the gateway of an optional protocol, and what it provides
 * (`server/protocol-gateways.ts`).
 */
import type { amqpOptions } from '../../broker/foundation/config/options-amqp.ts'
import type { mqttGatewayOptions } from '../../broker/foundation/config/options-mqtt.ts'
import type { BrokerOptions } from '../../broker/foundation/config/options.ts'
import type { GatewayConnection } from '../../domain/contracts/nodes.ts'
import type { Clock } from '../../lib/clock.ts'
import type { Log } from '../../lib/log.ts'
import type { Listeners } from '../../net/listeners.ts'
import type { Metric } from '../../net/metrics/exposition.ts'
import type { Sockets } from '../../net/sockets.ts'
import type { RegistryBudgets } from '../../broker/foundation/limits/registries.ts'
import type { ClientTap } from './client-tap.ts'
import type { ClusterApi } from './cluster-api.ts'

export interface ProtocolGatewayDeps {
  readonly cluster: ClusterApi
  readonly budgets: RegistryBudgets
  /** The address to bind. The port is one of the protocol's own options. */
  readonly host: string
  /** The gateway opens its port here. */
  readonly listeners: Listeners
  /** Applies the TLS and PROXY protocol settings of the client port. */
  readonly sockets: Sockets
  /** This listener's share of the file descriptors; Infinity if their number is unknown. */
  readonly connectionsMax: number
  readonly options: Pick<BrokerOptions, keyof typeof mqttGatewayOptions | keyof typeof amqpOptions | 'maxMessageSize'>
  readonly clientTap?: ClientTap | undefined
  readonly clock: Clock
  readonly log: Log
}

export interface ProtocolGateway {
  /** Rejects with `REMOTING_LISTEN_FAILED`; `close` is called in that case too. The node may still be recovering. */
  listen(): Promise<void>
  /** Waits up to `graceMs` for requests in flight. With 0 it closes at once. */
  close(graceMs: number): Promise<void>
  metrics(): readonly Metric[]
  /** The open connections, for the console. */
  connections(): Iterable<GatewayConnection>
}
