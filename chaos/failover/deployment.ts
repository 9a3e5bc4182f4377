/** A name server, three nodes, two proxies and HAProxy with the shipped configuration, each on its own host. */
import { type ChildProcess, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { closeSync, openSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { formatProperties } from '../../src/lib/properties.ts'
import { haproxyCommand } from '../../testkit/haproxy.ts'
import { raftmqProgram } from '../../testkit/raftmq-up.ts'
import { CLIENT_HOST, createBridge, Host, peersOnPort } from './hosts.ts'
import type { ClientName, FaultName } from './plan.ts'

/** The namespaces are private, so the ports are free. */
export const PORT = {
  broker: 10_911,
  health: 10_914,
  peer: 40_911,
  proxy: 8_080,
  grpc: 8_081,
  namesrv: 9_876,
  mqtt: 1_883,
  amqp: 5_672,
  metrics: 5_557,
} as const
export const NAMESRV = `${CLIENT_HOST}:${PORT.namesrv}`

/** A process on a host, which can be restarted. */
export class Server {
  readonly host: Host
  readonly #start: () => ChildProcess
  #child: ChildProcess

  constructor(host: Host, start: () => ChildProcess) {
    this.host = host
    this.#start = start
    this.#child = start()
  }

  /** Resolves when the fault is in effect. */
  async inject(fault: FaultName): Promise<void> {
    if (fault === 'drop') return this.host.unplug()
    if (fault === 'pause') return void this.#child.kill('SIGSTOP')
    const exit = once(this.#child, 'exit')
    if (!this.#child.kill(fault === 'kill' ? 'SIGKILL' : 'SIGTERM')) throw new Error(`${this.host.address} has crashed`)
    await exit
  }

  async restore(fault: FaultName): Promise<void> {
    if (fault === 'drop') await this.host.plug()
    else if (fault === 'pause') this.#child.kill('SIGCONT')
    else this.#child = this.#start()
  }
}

export function passes({ address }: Host, path: string): Promise<boolean> {
  return fetch(`http://${address}:${PORT.health}${path}`, { signal: AbortSignal.timeout(1_000) })
    .then((response) => response.text().then(() => response.ok))
    .catch(() => false)
}

export interface Deployment {
  readonly nodes: readonly Server[]
  readonly proxies: readonly Server[]
  /** What the client is configured with: name servers, or gRPC endpoints. */
  addressFor(client: ClientName): string
  /** The node or proxy at the far end of the client's connection. */
  connectedTo(client: ClientName): Promise<Server | undefined>
}

const hosts = (...numbers: number[]): Promise<Host[]> => Promise.all(numbers.map((number) => Host.create(number)))

const at = (port: number) => (host: Host) => `${host.address}:${port}`

/** Starts what `clients` need. The processes end with the PID namespace of this one. */
export async function deploy(dir: string, clients: readonly ClientName[]): Promise<Deployment> {
  await createBridge()
  const [nodeHosts, proxyHosts, balancer] = await Promise.all([hosts(10, 11, 12), hosts(20, 21), Host.create(30)])
  const secret = randomBytes(32).toString('hex')
  const run = (name: string, [command = '', ...args]: readonly string[], env = {}): ChildProcess => {
    const log = openSync(join(dir, `${name}.log`), 'a')
    const environment = { ...process.env, HOME: dir, RAFTMQ_CLUSTER_SECRET: secret, ...env }
    const child = spawn(command, args, { stdio: ['ignore', log, log], env: environment })
    closeSync(log)
    return child
  }
  const raftmq = [process.execPath, raftmqProgram()]
  const balance = (ports: readonly number[], servers: readonly Host[]): void => {
    const nodes = [...servers, ...servers].slice(0, 3).map(({ address }) => address)
    const bind = ports.map((port) => at(port)(balancer)).join()
    const { command, env } = haproxyCommand({
      bind,
      nodes,
      healthPort: PORT.health,
      statusPort: Math.max(...ports) + 2,
    })
    run(`haproxy-${ports[0]}`, [...balancer.prefix, ...command], env)
  }
  const hasGrpc = clients.some((client) => client.startsWith('grpc'))

  run('namesrv', [...raftmq, 'namesrv'])
  const nodes = nodeHosts.map((host, number) => {
    const id = `n${number}`
    const settings = {
      brokerName: 'broker-a',
      brokerIP1: host.address,
      namesrvAddr: NAMESRV,
      storePathRootDir: join(dir, id),
      enableDLegerCommitLog: 'true',
      dLegerSelfId: id,
      dLegerPeers: nodeHosts.map((peer, index) => `n${index}-${at(PORT.peer)(peer)}`).join(';'),
      healthCheckPort: String(PORT.health),
      proxyProtocolTrustedSources: balancer.address,
      stableAddress: clients.includes('java-stable') ? at(PORT.broker)(balancer) : '',
    }
    const file = join(dir, `${id}.properties`)
    writeFileSync(file, formatProperties(Object.entries(settings), 'Failover matrix'))
    const command = [...host.prefix, ...raftmq, 'broker', '-c', file, ...(hasGrpc ? ['--enable-proxy'] : [])]
    return new Server(host, () => run(id, command))
  })
  const proxies = (clients.includes('java-proxy') ? proxyHosts : []).map((host, number) => {
    const flags = ['-n', NAMESRV, '--advertise', at(PORT.proxy)(balancer), '--metrics-port', String(PORT.health)]
    const trust = ['--set', `proxyProtocolTrustedSources=${balancer.address}`]
    return new Server(host, () => run(`proxy${number}`, [...host.prefix, ...raftmq, 'proxy', ...flags, ...trust]))
  })
  if (clients.includes('java-stable') || clients.includes('grpc-balanced')) balance([PORT.broker, PORT.grpc], nodeHosts)
  if (clients.includes('java-proxy')) balance([PORT.proxy], proxyHosts)

  return {
    nodes,
    proxies,
    addressFor(client) {
      if (client === 'grpc-direct') return nodeHosts.map(at(PORT.grpc)).join(';')
      if (client === 'grpc-balanced') return at(PORT.grpc)(balancer)
      return client === 'java-proxy' ? at(PORT.proxy)(balancer) : NAMESRV
    },
    async connectedTo(client) {
      const port = client === 'java-proxy' ? PORT.proxy : client === 'java-stable' ? PORT.broker : PORT.grpc
      const peers = await peersOnPort(port, client === 'grpc-direct' ? [] : balancer.prefix)
      // The producer and the consumer have separate connections.
      const count = ({ host }: Server): number => peers.filter((peer) => peer === host.address).length
      return [...nodes, ...proxies].filter((server) => count(server) > 0).sort((a, b) => count(b) - count(a))[0]
    },
  }
}
