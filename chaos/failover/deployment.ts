/** Three nodes, the proxies, HAProxy with the shipped configuration and an operator, each on its own host. */
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, openSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { readStatus } from '../../src/client/admin/base/node-statuses.ts'
import { Admin } from '../../src/client/index.ts'
import { systemClock } from '../../src/lib/clock.ts'
import { haproxyCommand } from '../../testkit/haproxy.ts'
import { raftmqProgram } from '../../testkit/raftmq-up.ts'
import { type ClientName, ownOptions, ROCKETMQ_CLIENT } from './clients.ts'
import type { Machine, Observer, Setup } from './configuration.ts'
import { Disk } from './disk.ts'
import { startDns } from './dns.ts'
import { CLIENT_HOST, CLIENT_LINK, createBridge, Host, peersOnPort, PORT } from './hosts.ts'
import { type LayoutName, LAYOUTS, STABLE_NAME } from './layouts.ts'
import { Links } from './links.ts'

const BALANCED_PORTS = [PORT.broker, PORT.grpc, PORT.mqtt, PORT.amqp] as const
/** `RestartSec` of the shipped systemd units. */
const RESTART_MS = 2_000

class Service {
  readonly #logFile: string
  readonly #spawn: () => ChildProcess
  #child: ChildProcess

  constructor(logFile: string, [command = '', ...args]: readonly string[], env: object, isSupervised: boolean) {
    this.#logFile = logFile
    this.#spawn = () => {
      const log = openSync(logFile, 'a')
      const child = spawn(command, args, { stdio: ['ignore', log, log], env: { ...process.env, ...env } })
      closeSync(log)
      return child.once('exit', (code) => {
        if (child.killed) return
        console.error(`exit with code ${code}: see ${logFile}`)
        if (!isSupervised) return
        systemClock.after(RESTART_MS, () => {
          if (this.#child === child) this.start()
        })
      })
    }
    this.#child = this.#spawn()
  }

  get pid(): number | undefined {
    return this.#child.pid
  }

  start(): void {
    this.#child = this.#spawn()
  }

  signal(name: NodeJS.Signals): void {
    if (!this.#child.kill(name)) throw new Error(`a server has crashed: see ${this.#logFile}`)
  }

  async stop(signal: NodeJS.Signals): Promise<void> {
    this.signal(signal)
    await once(this.#child, 'exit')
  }

  async restart(): Promise<void> {
    if (this.#child.kill('SIGKILL')) await once(this.#child, 'exit')
    this.start()
  }
}

/** A node or a proxy. */
export interface Server {
  readonly host: Host
  readonly service: Service
}

export function passes({ address }: Host, path: string): Promise<boolean> {
  return fetch(`http://${address}:${PORT.health}${path}`, { signal: AbortSignal.timeout(1_000) })
    .then((response) => response.text().then(() => response.ok))
    .catch(() => false)
}

const raftmqOn = (host?: Host): string[] => [...(host?.prefix ?? []), process.execPath, raftmqProgram()]

export type Deployment = Awaited<ReturnType<typeof deploy>>

/** Starts what `clients` need. The processes and mounts end with the namespaces of this process. */
export async function deploy(dir: string, layoutName: LayoutName, clients: readonly ClientName[]) {
  const layout = LAYOUTS[layoutName]
  await createBridge()
  const createMachine = async (number: number): Promise<Machine> => {
    const host = await Host.create(10 + number)
    const name = layout.usesDns ? `mq${number}.test` : host.address
    return { id: `n${number}`, name, host, disk: new Disk(join(dir, `disk${number}`)) }
  }
  const machines = await Promise.all([createMachine(0), createMachine(1), createMachine(2)])
  const [proxy, secondProxy] = await Promise.all([Host.create(20), Host.create(21)])
  const [balancer, operator] = await Promise.all([Host.create(30), Host.create(40)])
  const records = new Map(machines.map(({ name, host }) => [name, host.address])).set(STABLE_NAME, balancer.address)
  const dns = await startDns(dir, records)
  const { namesrv, access, nameServers, broker, proxyEnv, adminEnv, observer } = await layout.configure(dir, machines)

  const run = (name: string, command: readonly string[], env: object): Service =>
    new Service(join(dir, `${name}.log`), command, { HOME: dir, ...env }, layout.isSupervised)
  const serve = (command: string, machine: Machine | undefined, { properties, env, program }: Setup): Service => {
    const name = `${machine?.id ?? 'clients'}-${command}`
    const file = join(dir, `${name}.properties`)
    writeFileSync(file, properties)
    const start = program ?? [...raftmqOn(), command]
    return run(name, [...(machine?.host.prefix ?? []), ...start, '-c', file], env)
  }
  const balance = (ports: readonly [number, ...number[]], hosts: readonly Host[]): Service => {
    const { command, env } = haproxyCommand({
      bind: ports.map((port) => `:${port}`).join(),
      nodes: [...hosts, ...hosts].slice(0, 3).map(({ address }) => address),
      healthPort: PORT.health,
      statusPort: ports[0] + 2,
    })
    return run(`haproxy-${ports[0]}`, [...balancer.prefix, ...command], env)
  }

  const balanced = (port: number): string => `${layout.usesDns ? STABLE_NAME : balancer.address}:${port}`
  const hasStableAddress = layout.alwaysHasStableAddress || clients.includes('java-stable')
  const trust = `proxyProtocolTrustedSources=${balancer.address}`
  const settings = [
    `stableAddress=${hasStableAddress ? balanced(PORT.broker) : ''}`,
    `healthCheckPort=${PORT.health}`,
    trust,
    `enableProxy=${clients.some((client) => client.startsWith('grpc'))}`,
    'enableMixedMessageType=true',
    `enableMqtt=${clients.includes('mqtt')}`,
    `enableAmqp=${clients.includes('jms')}`,
  ]
  for (const setup of nameServers) serve('namesrv', setup.machine, setup)
  const startNode = (machine: Machine): Machine & Server => {
    const setup = broker(machine)
    const properties = [setup.properties, ...settings].join('\n')
    return { service: serve('broker', machine, { ...setup, properties }), ...machine }
  }
  const nodes = [startNode(machines[0]), startNode(machines[1]), startNode(machines[2])] as const
  const nodeHosts = nodes.map(({ host }) => host)
  const balancesGrpc = clients.some((client) => client.startsWith('grpc') && client !== 'grpc-direct')
  const haproxy = hasStableAddress || balancesGrpc ? balance(BALANCED_PORTS, nodeHosts) : undefined

  const proxyAddress = layout.balancesProxies ? balanced(PORT.proxy) : `${proxy.address}:${PORT.proxy}`
  const startProxy = (host: Host, ...flags: string[]): Server => ({
    host,
    service: run(`proxy-${host.link}`, [...raftmqOn(host), 'proxy', '--advertise', proxyAddress, ...flags], proxyEnv),
  })
  const balancedProxies: Server[] = []
  if (clients.includes('java-proxy') && layout.balancesProxies) {
    const hosts = [proxy, secondProxy]
    balancedProxies.push(...hosts.map((host) => startProxy(host, '--metrics-port', `${PORT.health}`, '--set', trust)))
    balance([PORT.proxy], hosts)
  } else if (clients.includes('java-proxy')) startProxy(proxy)

  const admin = new Admin(ownOptions(namesrv, access))
  const ownObserver: Observer = {
    leads: (host) => passes(host, '/leader'),
    // No partial failure applies to n2.
    term: async () => (await readStatus(admin, `${nodes[2].name}:${PORT.broker}`)).term,
    async isHealthy() {
      const checks = [
        ...nodeHosts.map((host) => passes(host, '/health')),
        ...balancedProxies.map(({ host }) => passes(host, '/ready')),
      ]
      return (await Promise.all(checks)).every(Boolean)
    },
  }

  return {
    nodes,
    /** The hosts that run no node. */
    outside: [{ address: CLIENT_HOST, link: CLIENT_LINK }, proxy, secondProxy, balancer, operator],
    haproxy,
    dns,
    links: new Links(),
    access,
    admin,
    ...(observer ?? ownObserver),
    /** What each client is configured with. */
    addresses: {
      own: namesrv,
      'java-direct': namesrv,
      'java-stable': namesrv,
      [ROCKETMQ_CLIENT]: namesrv,
      'java-proxy': proxyAddress,
      'grpc-balanced': balanced(PORT.grpc),
      'grpc-java': balanced(PORT.grpc),
      'grpc-node': balanced(PORT.grpc),
      'grpc-go': balanced(PORT.grpc),
      'grpc-python': balanced(PORT.grpc),
      'grpc-direct': nodeHosts.map(({ address }) => `${address}:${PORT.grpc}`).join(';'),
      mqtt: balanced(PORT.mqtt),
      jms: balanced(PORT.amqp),
    } satisfies Record<ClientName, string>,
    /** The addresses of the nodes at which the balancer's connections end. */
    balancedTo: async () =>
      (await Promise.all(BALANCED_PORTS.map((port) => peersOnPort(port, balancer.prefix)))).flat(),
    /** The node or proxy at the far end of the client's connections. */
    async connectedTo(client: ClientName): Promise<Server | undefined> {
      const port = client === 'java-proxy' ? PORT.proxy : client === 'java-stable' ? PORT.broker : PORT.grpc
      const peers = await peersOnPort(port, client === 'grpc-direct' ? [] : balancer.prefix)
      // The producer and the consumer have separate connections.
      const count = ({ host }: Server): number => peers.filter((peer) => peer === host.address).length
      return [...nodes, ...balancedProxies].filter((one) => count(one) > 0).sort((a, b) => count(b) - count(a))[0]
    },
    /**
     * Runs a command on the operator's host. Its priority is lower, because a real one shares no CPU with the servers.
     */
    raftmq(args: readonly string[]): Promise<{ readonly hasFailed: boolean; readonly output: string }> {
      const options = { env: { ...process.env, ...adminEnv }, timeout: 90_000 }
      return new Promise((resolve) => {
        execFile('nice', ['-n', '5', ...raftmqOn(operator), ...args], options, (error, stdout, stderr) =>
          resolve({ hasFailed: error !== null, output: stdout + stderr }),
        )
      })
    },
  }
}
