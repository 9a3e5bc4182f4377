/** The optional listeners of a broker node or a proxy. Each is loaded only if it is enabled. */
import type { GatewayConnection } from '../domain/contracts/nodes.ts'
import type { ClusterApi } from '../gateway/routing/cluster-api.ts'
import type { ProtocolGateway, ProtocolGatewayDeps } from '../gateway/routing/protocol-gateway.ts'
import { grpcMetrics } from '../gateway/grpc/metrics.ts'
import type { Listeners } from '../net/listeners.ts'
import type { Metric } from '../net/metrics/exposition.ts'
import { nodeSockets } from '../net/sockets.ts'
import { descriptorShare, maxConnectionsFor } from '../remoting/server.ts'
import type { RegistryBudgets } from '../broker/foundation/limits/registries.ts'
import type { ProxyPortsDeps } from './proxy-ports.ts'
import type { BrokerParts } from './running-broker.ts'

/** A proxy has no `enableProxy`: it opens those ports itself. */
type GatewayOptions = ProtocolGatewayDeps['options'] &
  ProxyPortsDeps['options'] & { readonly bindAddress: string; readonly enableProxy?: boolean }

interface Protocol {
  readonly isEnabled: (options: GatewayOptions) => boolean
  /** The descriptors reserved for this protocol, if any. Other protocols divide what the remoting port leaves. */
  readonly connectionsMax?: (options: GatewayOptions, openFilesMax: number) => number
  readonly load: (deps: ProtocolGatewayDeps & { readonly options: GatewayOptions }) => Promise<ProtocolGateway>
}

const proxyPorts: Protocol = {
  isEnabled: ({ enableProxy }) => enableProxy === true,
  async load(deps) {
    const { ProxyPorts } = await import('./proxy-ports.ts')
    const ports = new ProxyPorts({ ...deps, connectionsMax: perProxyPort(deps.options, deps.connectionsMax) })
    return {
      listen: () => ports.listen(),
      close: (graceMs) => ports.close(graceMs),
      metrics: () => grpcMetrics(ports.grpc.stats),
      // Empty, because the proxy's clients are already listed as producers and consumers.
      connections: () => [],
    }
  },
}

const protocols: readonly Protocol[] = [
  {
    isEnabled: ({ enableMqtt }) => enableMqtt,
    connectionsMax: ({ mqttMaxConnections }, openFilesMax) =>
      Math.min(mqttMaxConnections, Math.floor((descriptorShare(openFilesMax) * 5) / 8)),
    load: async (deps) => new (await import('../gateway/mqtt/gateway.ts')).MqttGateway(deps),
  },
  proxyPorts,
  {
    isEnabled: ({ enableAmqp }) => enableAmqp,
    load: async (deps) => new (await import('../gateway/amqp/gateway.ts')).AmqpGateway(deps),
  },
]

/** The open file limit less the descriptors of protocols that have their own share. */
function unreservedFiles(options: GatewayOptions, openFilesMax = Infinity): number {
  const enabled = protocols.filter(({ isEnabled }) => isEnabled(options))
  return enabled.reduce(
    (left, { connectionsMax }) => left - (connectionsMax?.(options, openFilesMax) ?? 0),
    openFilesMax,
  )
}

/**
 * The connection limit of the remoting port. If descriptors are reserved, it leaves half of the rest to other
 * protocols.
 */
export function remotingConnectionsMax(options: GatewayOptions, openFilesMax = Infinity): number {
  const files = unreservedFiles(options, openFilesMax)
  return Math.min(maxConnectionsFor(files), files < openFilesMax ? Math.floor(descriptorShare(files) / 2) : Infinity)
}

/** The descriptors of each protocol that has none reserved. */
function shareOf(options: GatewayOptions, openFilesMax = Infinity): number {
  const sharing = protocols.filter(({ isEnabled, connectionsMax }) => isEnabled(options) && !connectionsMax).length
  const files = unreservedFiles(options, openFilesMax) - remotingConnectionsMax(options, openFilesMax)
  return Math.floor(descriptorShare(files) / sharing)
}

const perProxyPort = ({ remotingListenPort }: GatewayOptions, share: number): number =>
  Math.min(Math.floor(share / (remotingListenPort === undefined ? 1 : 2)), maxConnectionsFor())

/** The connection limit of each proxy port of a node. */
export const proxyConnectionsMax = (options: GatewayOptions, openFilesMax: number | undefined): number =>
  perProxyPort(options, shareOf(options, openFilesMax))

export class ProtocolGateways {
  readonly #gateways: ProtocolGateway[] = []
  readonly #onThreads: (() => ProtocolGateway) | undefined

  /** `onThreads` serves the proxy ports, if the node has I/O threads. */
  constructor(onThreads?: () => ProtocolGateway) {
    this.#onThreads = onThreads
  }

  /** `cluster` is called only if a protocol is enabled. */
  async load(
    options: GatewayOptions,
    parts: Pick<BrokerParts, 'clock' | 'log' | 'sockets' | 'openFilesMax' | 'clientTap'>,
    cluster: () => ClusterApi,
    budgets: RegistryBudgets,
    listeners: Listeners,
  ): Promise<void> {
    const { clock, log, sockets = nodeSockets, openFilesMax = Infinity, clientTap } = parts
    const enabled = protocols.filter(({ isEnabled }) => isEnabled(options))
    const host = options.bindAddress
    for (const protocol of enabled) {
      const connectionsMax = protocol.connectionsMax?.(options, openFilesMax) ?? shareOf(options, openFilesMax)
      const deps = { budgets, host, listeners, sockets, connectionsMax, clientTap, options, clock, log }
      const onThreads = protocol === proxyPorts ? this.#onThreads?.() : undefined
      this.#gateways.push(onThreads ?? (await protocol.load({ cluster: cluster(), ...deps })))
    }
  }

  async listen(): Promise<void> {
    for (const gateway of this.#gateways) await gateway.listen()
  }

  async close(graceMs = 0): Promise<void> {
    await Promise.all(this.#gateways.map((gateway) => gateway.close(graceMs)))
  }

  metrics(): readonly Metric[] {
    return this.#gateways.flatMap((gateway) => gateway.metrics())
  }

  *connections(): Iterable<GatewayConnection> {
    for (const gateway of this.#gateways) yield* gateway.connections()
  }
}
