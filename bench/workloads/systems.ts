/** Starts the systems of the workload matrix, in one of its layouts. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Admin, AdminConnection } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import { ProcessCluster } from '../../src/local-cluster/process-cluster.ts'
import { haproxyCommand } from '../../testkit/haproxy.ts'
import { distDir } from '../../testkit/paths.ts'
import { freePorts } from '../../testkit/ports.ts'
import { threadsOf } from '../../src/process/threads.ts'
import { ioThreadsOf } from './cpu-times.ts'
import { startFloor } from './floor-system.ts'
import type { RunContext } from '../peers/contender.ts'
import { startRocketmq, type Topology } from '../peers/rocketmq.ts'
import { ACCESS_CONTROL, ADMIN, connectToRaftmq, REQUEST_TIMEOUT_MS, securedProperties } from '../security.ts'
import { untilAccepted } from './resources.ts'
import { type ClientName, IO_THREADS, type SystemName } from './rows.ts'
import type { RunningSystem } from './system.ts'

const BROKER = 'broker-a'
/** The longest election timeout. If the suspension causes an election, it has begun by then. */
const RESUME_MS = 1_000

export interface SystemOptions extends RunContext {
  /** With access control and TLS. */
  readonly isSecured: boolean
  /** For RaftMQ: with the stable address. */
  readonly isDeployed: boolean
  /** Whether RaftMQ's nodes load `profiler.ts`, which writes into `dir`. */
  readonly isProfiled: boolean
  /** The `dist` directory of the system `other`. */
  readonly otherBuild: string | undefined
}

export function startSystem(name: SystemName, options: SystemOptions): Promise<RunningSystem> {
  if (name === 'floor' || name === 'floor-io-2') return startFloor(options, name === 'floor' ? 0 : 2)
  if (name === 'pair' || name === 'controller' || name === 'dledger') return startStock(name, options)
  return startRaftmq(options, IO_THREADS.get(name))
}

/** Without this check, a node that ignored `ioThreads` would be published under the wrong name. */
export async function checkIoThreads(cluster: ProcessCluster, expected: number): Promise<void> {
  const counts = cluster.nodes.map(({ pid = 0 }) => ioThreadsOf(threadsOf(pid)).length)
  if (counts.every((count) => count >= expected)) return
  await cluster.kill()
  throw new Error(`the nodes have ${counts.join(', ')} I/O threads instead of ${expected}`)
}

/** @param ioThreads undefined for the other build. */
async function startRaftmq(
  { dir, children, environment, isSecured, isDeployed, isProfiled, otherBuild }: SystemOptions,
  ioThreads: number | undefined,
): Promise<RunningSystem> {
  const ids = ['n0', 'n1', 'n2']
  // Each node has a gRPC and a health port, and each of the two balancers a client and a status port.
  const first = await freePorts(2 * ids.length + 4)
  const grpcPort = (id: string): number => first + ids.indexOf(id)
  const healthPort = (id: string): number => first + ids.length + ids.indexOf(id)
  const stablePorts = { remoting: first + 2 * ids.length, grpc: first + 2 * ids.length + 2 }
  const secured = securedProperties(dir)
  const deployed = (id: string): Record<string, string> => ({
    healthCheckPort: String(healthPort(id)),
    proxyProtocolTrustedSources: '127.0.0.1',
    stableAddress: `127.0.0.1:${stablePorts.remoting}`,
    grpcStableAddress: `127.0.0.1:${stablePorts.grpc}`,
  })
  const profiler = { NODE_OPTIONS: `--import ${new URL('profiler.ts', import.meta.url).href}`, PROFILE_DIR: dir }
  const cluster = await ProcessCluster.start({
    nodes: ids.length,
    dir,
    distDir: ioThreads === undefined ? present(otherBuild, 'the other build') : distDir,
    flush: 'sync',
    replication: 'sync',
    disk: 'plain',
    namesrvProperties: Object.entries(isSecured ? secured : {}),
    properties: (id) =>
      Object.entries({
        enableProxy: 'true',
        grpcServerPort: String(grpcPort(id)),
        // The other build may be a release with worker processes, whose CPU time would not be counted.
        ...(ioThreads === undefined ? { proxyWorkers: '0' } : { ioThreads: String(ioThreads) }),
        ...(isSecured && { ...secured, ...ACCESS_CONTROL }),
        ...(isDeployed && deployed(id)),
      }),
    environment: () => ({ ...environment, ...(isProfiled && profiler) }),
  })
  await checkIoThreads(cluster, ioThreads ?? 0)
  // The nodes share a host, so one HAProxy cannot reach them on the port to which a client has connected.
  const balance = (client: ClientName): ReturnType<typeof children.start> => {
    const { command, env } = haproxyCommand({
      bind: `127.0.0.1:${stablePorts[client]}`,
      nodes: cluster.nodes.map(({ id, ports }) => `127.0.0.1:${client === 'grpc' ? grpcPort(id) : ports.client}`),
      healthPort: 0,
      statusPort: stablePorts[client] + 1,
    })
    const healthPorts = ids.map((id) => [`RAFTMQ_${id.toUpperCase()}_HEALTH_PORT`, String(healthPort(id))] as const)
    return children.start('haproxy', command.slice(1), {
      env: { ...process.env, ...env, ...Object.fromEntries(healthPorts) },
      stdio: 'ignore',
    })
  }
  const balancers = isDeployed ? { remoting: balance('remoting'), grpc: balance('grpc') } : undefined
  const admin = connectToRaftmq(cluster.namesrv, isSecured)
  const leader = await cluster.waitForLeader()
  const allPids = (): number[] =>
    [...cluster.processes, ...Object.values(balancers ?? {})].flatMap(({ pid }) => pid ?? [])
  const signalAll = (signal: NodeJS.Signals): void => allPids().forEach((pid) => process.kill(pid, signal))
  return {
    admin,
    brokers: [BROKER],
    pids: cluster.nodes.flatMap(({ pid }) => pid ?? []),
    allPids,
    leaderPids: () => Promise.resolve([cluster.leader?.pid ?? []].flat()),
    suspend: () => signalAll('SIGSTOP'),
    async resume() {
      signalAll('SIGCONT')
      await sleep(RESUME_MS)
      await untilAccepted(async () => {
        if (cluster.leader !== leader) await new Admin(admin).transferLeader({ broker: BROKER, to: leader.id })
      })
      await cluster.waitUntilServing()
    },
    async endpoint(client) {
      const port = isDeployed ? stablePorts.grpc : grpcPort((await cluster.waitForLeader()).id)
      const address = client === 'grpc' ? `127.0.0.1:${port}` : cluster.namesrv
      return { address, proxyPids: [balancers?.[client].pid ?? []].flat() }
    },
    output: () =>
      cluster.nodes.map(({ plan }) => readFileSync(join(plan.dir, 'node.log'), 'utf8').slice(-2_000)).join('\n'),
    async close() {
      admin.close()
      await Promise.all([cluster.kill(), ...Object.values(balancers ?? {}).map((balancer) => children.stop(balancer))])
    },
  }
}

/** With 512 senders, the default of 200 ms can refuse sends, which would add to the cost of the others. */
const PATIENT = { waitTimeMillsInSendQueue: 10_000 }

const provider = (kind: string, name: string): string => `org.apache.rocketmq.${kind}.${name}MetadataProvider`

/** RocketMQ accepts TLS by default, with a certificate that it generates. */
async function startStock(topology: Topology, options: SystemOptions): Promise<RunningSystem> {
  const credentials = { innerClientAuthenticationCredentials: JSON.stringify(ADMIN) }
  const secured = {
    broker: {
      ...PATIENT,
      ...ACCESS_CONTROL,
      ...credentials,
      authenticationMetadataProvider: provider('auth.authentication.provider', 'LocalAuthentication'),
      authorizationMetadataProvider: provider('auth.authorization.provider', 'LocalAuthorization'),
    },
    proxy: {
      ...credentials,
      enableAclRpcHookForClusterMode: true,
      authenticationEnabled: true,
      authorizationEnabled: true,
      authenticationMetadataProvider: provider('proxy.auth', 'ProxyAuthentication'),
      authorizationMetadataProvider: provider('proxy.auth', 'ProxyAuthorization'),
    },
  }
  const running = await startRocketmq(options, topology, options.isSecured ? secured : { broker: PATIENT })
  const admin = new AdminConnection({
    namesrv: running.address,
    requestTimeoutMs: REQUEST_TIMEOUT_MS,
    ...(options.isSecured && ADMIN),
  })
  return {
    admin,
    brokers: [BROKER],
    pids: running.pids,
    isJvm: true,
    allPids: () => running.allPids(),
    leaderPids: async () => [(await running.leaderPid()) ?? []].flat(),
    suspend: () => running.suspend(),
    resume: () => running.resume(),
    endpoint: (client) =>
      client === 'grpc' ? running.proxy() : Promise.resolve({ address: running.address, proxyPids: [] }),
    output: () => running.output(),
    async close() {
      admin.close()
      await running.close()
    },
  }
}
