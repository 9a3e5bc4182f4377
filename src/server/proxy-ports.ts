/** The client ports of RocketMQ's proxy, in a proxy process (cluster mode) or a broker node (local mode). */
import { formatAddress } from '../broker/foundation/config/options-values.ts'
import type { BrokerOptions } from '../broker/foundation/config/options.ts'
import { GrpcGateway, type GrpcGatewayDeps } from '../gateway/grpc/gateway.ts'
import { ProxyGateway } from '../gateway/remoting/proxy-gateway.ts'
import type { Sockets } from '../net/sockets.ts'
import { RemotingServer } from '../remoting/server.ts'

export interface ProxyPortsDeps extends Pick<GrpcGatewayDeps, 'cluster' | 'host' | 'listeners' | 'clock' | 'log'> {
  readonly budgets: GrpcGatewayDeps['budgets']
  readonly clientTap?: GrpcGatewayDeps['clientTap']
  readonly siblings?: GrpcGatewayDeps['siblings']
  readonly sockets: Sockets
  /** Without `remotingAccessAddr`: the `host:port` in the routes of the client at that host, if it is known. */
  readonly advertisedTo?: ((client: string) => string | undefined) | undefined
  /** The connection limit of each port. */
  readonly connectionsMax: number
  readonly options: GrpcGatewayDeps['options'] &
    Pick<
      BrokerOptions,
      | 'grpcServerPort'
      | 'remotingListenPort'
      | 'remotingAccessAddr'
      | 'enableRemotingLocalProxyGrpc'
      | 'serverChannelMaxIdleTimeSeconds'
      | 'maxConnectionBufferBytes'
    >
}

export class ProxyPorts {
  readonly grpc: GrpcGateway
  /** Undefined without `remotingListenPort`. */
  readonly remoting: RemotingServer | undefined
  readonly #gateway: ProxyGateway | undefined

  constructor(deps: ProxyPortsDeps) {
    const { cluster, host, connectionsMax, options, sockets, clock, log } = deps
    const { remotingListenPort: port, remotingAccessAddr: access } = options
    this.grpc = new GrpcGateway({ ...deps, port: options.grpcServerPort })
    if (port === undefined) return
    const advertised = (client: string): string | undefined =>
      access === undefined
        ? deps.advertisedTo?.(client)
        : formatAddress({ host: access.host, port: access.port ?? this.remoting?.port ?? port })
    this.#gateway = new ProxyGateway({ cluster, advertised, clientTap: deps.clientTap, clock, log })
    const withGrpc: Sockets = {
      connect: (endpoint, connected) => sockets.connect(endpoint, connected),
      listen: (listener) =>
        sockets.listen({ ...listener, alpnProtocols: ['h2'], acceptHttp2: (socket) => this.grpc.accept(socket) }),
    }
    this.remoting = new RemotingServer({
      isSheddable: true,
      host,
      port,
      router: this.#gateway.router,
      limits: { idleMs: options.serverChannelMaxIdleTimeSeconds * 1_000 },
      connectionsMax,
      bufferBytesMax: options.maxConnectionBufferBytes,
      listeners: deps.listeners,
      // Clients that only query routes never authenticate.
      servesAnonymous: true,
      sockets: options.enableRemotingLocalProxyGrpc ? withGrpc : sockets,
      clock,
      log,
    })
  }

  /** Rejects with `REMOTING_LISTEN_FAILED`; call `close` in that case too. */
  async listen(): Promise<void> {
    await this.grpc.listen()
    await this.remoting?.listen('remotingListenPort')
  }

  /** Stops accepting connections and gives the requests in flight `graceMs` to complete. */
  async close(graceMs: number): Promise<void> {
    this.#gateway?.drain()
    await Promise.all([this.remoting?.close(graceMs), this.grpc.close(graceMs)])
  }
}
