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

/** Serves the proxy ports in other processes, with this connection limit for each port. */
type InWorkers = (connectionsMax: number) => Promise<ProtocolGateway>

interface Protocol {
  readonly isEnabled: (options: GatewayOptions) => boolean
  /** The descriptors reserved for this protocol, if any. Other protocols divide what the remoting port leaves. */
  readonly connectionsMax?: (options: GatewayOptions, openFilesMax: number) => number
  readonly load: (
    deps: ProtocolGatewayDeps & { readonly options: GatewayOptions },
    inWorkers: InWorkers | undefined,
  ) => Promise<ProtocolGateway>
}

const protocols: readonly Protocol[] = [
  {
    isEnabled: ({ enableMqtt }) => enableMqtt,
    connectionsMax: ({ mqttMaxConnections }, openFilesMax) =>
      Math.min(mqttMaxConnections, Math.floor((descriptorShare(openFilesMax) * 5) / 8)),
    load: async (deps) => new (await import('../gateway/mqtt/gateway.ts')).MqttGateway(deps),
  },
  {
    isEnabled: ({ enableProxy }) => enableProxy === true,
    async load(deps, inWorkers) {
      const portCount = deps.options.remotingListenPort === undefined ? 1 : 2
      const connectionsMax = Math.min(Math.floor(deps.connectionsMax / portCount), maxConnectionsFor())
      if (inWorkers !== undefined) return inWorkers(connectionsMax)
      const { ProxyPorts } = await import('./proxy-ports.ts')
      const ports = new ProxyPorts({ ...deps, connectionsMax })
      return {
        listen: () => ports.listen(),
        close: (graceMs) => ports.close(graceMs),
        metrics: () => grpcMetrics(ports.grpc.stats),
        // Empty, because the proxy's clients are already listed as producers and consumers.
        connections: () => [],
      }
    },
  },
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

export class ProtocolGateways {
  readonly #gateways: ProtocolGateway[] = []
  readonly #inWorkers: InWorkers | undefined

  constructor(inWorkers?: InWorkers) {
    this.#inWorkers = inWorkers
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
    // All ports draw on the same file descriptors.
    const files = unreservedFiles(options, openFilesMax)
    const sharing = enabled.filter(({ connectionsMax }) => connectionsMax === undefined).length
    const share = Math.floor(descriptorShare(files - remotingConnectionsMax(options, openFilesMax)) / sharing)
    const host = options.bindAddress
    for (const protocol of enabled) {
      const connectionsMax = protocol.connectionsMax?.(options, openFilesMax) ?? share
      const deps = { budgets, host, listeners, sockets, connectionsMax, clientTap, options, clock, log }
      this.#gateways.push(await protocol.load({ cluster: cluster(), ...deps }, this.#inWorkers))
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
