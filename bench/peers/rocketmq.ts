/** RocketMQ 5.5 as a master and slave, in controller mode, or with DLedger. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { controllerProperties, REPLICAS, replicaProperties, syncStateOf } from '../../testkit/java/controller-mode.ts'
import { freePorts } from '../../testkit/ports.ts'
import type { Endpoint, RunContext, Running } from './contender.ts'
import {
  acceptsConnections,
  type JavaServer,
  killAll,
  signalAll,
  startJavaServer,
  waitUntilReady,
} from './java-server.ts'
import { brokersOf, createTopic, MASTER_ID } from './topics.ts'

const HEAP_MEGABYTES = 1_024
const NAMESRV_HEAP_MEGABYTES = 256
/**
 * The timeouts of DLedger cannot be configured. They expire on resuming, and the resulting election begins within this
 * time.
 */
const DLEDGER_RESUME_MS = 3_000
/** The proxy creates a topic when it starts, and exits if the name server does not list that topic at once. */
const PROXY_ATTEMPTS = 3
const DAY_SECONDS = 86_400
/** Clocks advance during a suspension. With the default timeouts, each server would take the others for dead. */
const OUTLAST_SUSPENSION = {
  scanNotActiveBrokerInterval: DAY_SECONDS * 1_000,
  controllerHeartBeatTimeoutMills: DAY_SECONDS * 1_000,
  haHousekeepingInterval: DAY_SECONDS * 1_000,
  haMaxTimeSlaveNotCatchup: DAY_SECONDS * 1_000,
  serverChannelMaxIdleTimeSeconds: DAY_SECONDS,
  clientChannelMaxIdleTimeSeconds: DAY_SECONDS,
  clientCloseSocketIfTimeout: 'false',
}
/** A broker uses its listen port, the VIP port two below it, and two more. */
const PORTS_OF_A_BROKER = 5

type Properties = Readonly<Record<string, string | number>>

/** The ports of one run. */
interface Ports {
  readonly namesrv: number
  readonly controller: number
  /** The client port of broker `n`. */
  broker(n: number): number
  /** The replication port of broker `n`. */
  peer(n: number): number
}

/** The configuration of one topology. */
interface Kind {
  readonly brokers: number
  readonly broker: (n: number, ports: Ports) => Properties
  readonly namesrv?: (ports: Ports) => Properties
  /** What must hold besides the registration of all brokers, of which `master` is one. */
  readonly isReady?: (master: string, ports: Ports) => boolean | Promise<boolean>
}

const controllerAt = ({ controller }: Ports): string => `127.0.0.1:${controller}`

const kinds = {
  // Without `totalReplicas` the master rejects sends, and without `inSyncReplicas` it does not wait for the slave.
  pair: {
    brokers: 2,
    broker: (n, ports) => ({
      brokerId: n,
      brokerRole: n === 0 ? 'SYNC_MASTER' : 'SLAVE',
      flushDiskType: 'SYNC_FLUSH',
      haListenPort: ports.peer(n),
      totalReplicas: 2,
      inSyncReplicas: 2,
    }),
  },
  controller: {
    brokers: REPLICAS,
    broker: (n, ports) => ({ haListenPort: ports.peer(n), ...replicaProperties(controllerAt(ports)) }),
    namesrv: (ports) => controllerProperties(controllerAt(ports)),
    isReady: async (_, ports) => (await syncStateOf(controllerAt(ports)))?.inSyncReplicas.length === REPLICAS,
  },
  dledger: {
    brokers: 3,
    broker: (n, ports) => ({
      enableDLegerCommitLog: 'true',
      dLegerGroup: 'broker-a',
      dLegerPeers: [0, 1, 2].map((at) => `n${at}-127.0.0.1:${ports.peer(at)}`).join(';'),
      dLegerSelfId: `n${n}`,
      preferredLeaderId: 'n0',
    }),
    // Another leader would run code that it has not compiled yet.
    isReady: (master, ports) => master === `127.0.0.1:${ports.broker(0)}`,
  },
} as const satisfies Readonly<Record<string, Kind>>

export type Topology = keyof typeof kinds

export interface RunningRocketmq extends Running {
  /** The brokers, the name server and the proxy. */
  allPids(): readonly number[]
  suspend(): void
  resume(): Promise<void>
  leaderPid(): Promise<number | undefined>
  /** Starts the proxy on the first call. */
  proxy(): Promise<Endpoint>
}

/** @param further settings of the brokers and the proxy. */
export async function startRocketmq(
  turn: RunContext,
  topology: Topology,
  further: { readonly broker?: Properties; readonly proxy?: object } = {},
): Promise<RunningRocketmq> {
  const kind: Kind = kinds[topology]
  const first = await freePorts(2 + PORTS_OF_A_BROKER * kind.brokers)
  const ports: Ports = {
    namesrv: first,
    controller: first + 1,
    broker: (n) => first + 4 + PORTS_OF_A_BROKER * n,
    peer: (n) => first + 5 + PORTS_OF_A_BROKER * n,
  }
  const servers: JavaServer[] = []
  const close = (): Promise<void> => killAll(turn, servers)
  try {
    const namesrv = await startJavaServer(turn, {
      name: 'namesrv',
      main: 'org.apache.rocketmq.namesrv.NamesrvStartup',
      heapMegabytes: NAMESRV_HEAP_MEGABYTES,
      properties: { listenPort: ports.namesrv, ...OUTLAST_SUSPENSION, ...kind.namesrv?.(ports) },
    })
    servers.push(namesrv)
    await waitUntilReady([namesrv], () => acceptsConnections(ports.namesrv))
    for (let n = 0; n < kind.brokers; n++) {
      servers.push(
        await startJavaServer(turn, {
          name: `broker-${n}`,
          main: 'org.apache.rocketmq.broker.BrokerStartup',
          heapMegabytes: HEAP_MEGABYTES,
          properties: { ...common(n, ports, turn.dir), ...kind.broker(n, ports), ...further.broker },
        }),
      )
    }
    const address = `127.0.0.1:${ports.namesrv}`
    const waitForBrokers = (): Promise<void> =>
      waitUntilReady(servers, async () => {
        const brokers = await brokersOf(address)
        const master = brokers.get(MASTER_ID)
        return brokers.size === kind.brokers && master !== undefined && (kind.isReady?.(master, ports) ?? true)
      })
    await waitForBrokers()
    let proxy: Promise<Endpoint> | undefined
    const pids = servers.slice(1).map(({ child: { pid = 0 } }) => pid)
    return {
      address,
      pids,
      allPids: () => servers.flatMap(({ child }) => child.pid ?? []),
      async leaderPid() {
        const master = (await brokersOf(address)).get(MASTER_ID)
        return pids.find((_, n) => master === `127.0.0.1:${ports.broker(n)}`)
      },
      proxy: () => (proxy ??= startProxy(turn, { namesrvAddr: address, ...further.proxy }, servers)),
      createTopic: (topic) => createTopic(address, topic),
      suspend: () => signalAll(servers, 'SIGSTOP'),
      async resume() {
        signalAll(servers, 'SIGCONT')
        if (topology === 'dledger') await sleep(DLEDGER_RESUME_MS)
        await waitForBrokers()
      },
      output: () => servers.map((server) => server.output()).join('\n'),
      close,
    }
  } catch (error) {
    await close()
    throw error
  }
}

function common(n: number, ports: Ports, dir: string): Properties {
  const store = join(dir, `broker-${n}`, 'store')
  return {
    brokerClusterName: 'DefaultCluster',
    brokerName: 'broker-a',
    listenPort: ports.broker(n),
    bindAddress: '127.0.0.1',
    brokerIP1: '127.0.0.1',
    brokerIP2: '127.0.0.1',
    namesrvAddr: `127.0.0.1:${ports.namesrv}`,
    storePathRootDir: store,
    storePathCommitLog: join(store, 'commitlog'),
    autoCreateTopicEnable: 'true',
    enablePropertyFilter: 'true',
    diskMaxUsedSpaceRatio: 95,
    // POP needs the timer wheel. On a slow machine, copying its 37 MB every second took two thirds of a broker's CPU
    // time.
    timerFlushIntervalMs: 3_600_000,
    // Otherwise every POP and acknowledgement is stored as a timer, which fires during a later measurement.
    enablePopBufferMerge: 'true',
    // As in RaftMQ, the consumer's pullBatchSize decides.
    maxTransferCountOnMessageInMemory: 1_024,
    maxTransferBytesOnMessageInMemory: 4 * 1_024 * 1_024,
    registerNameServerPeriod: 10_000,
    ...OUTLAST_SUSPENSION,
  }
}

/** Starts RocketMQ's proxy in cluster mode, and adds it to `servers`. */
async function startProxy(turn: RunContext, settings: object, servers: JavaServer[]): Promise<Endpoint> {
  const port = await freePorts(2)
  const config = join(turn.dir, 'rmq-proxy.json')
  const ports = { grpcServerPort: port, remotingListenPort: port + 1 }
  writeFileSync(config, JSON.stringify({ ...settings, rocketMQClusterName: 'DefaultCluster', ...ports }))
  for (let attempt = 1; ; attempt++) {
    const proxy = await startJavaServer(turn, {
      name: 'proxy',
      release: 'proxy-5.5',
      main: 'org.apache.rocketmq.proxy.ProxyStartup',
      args: () => ['-pc', config],
      heapMegabytes: HEAP_MEGABYTES,
      properties: {},
    })
    try {
      await waitUntilReady([proxy], () => acceptsConnections(port))
      servers.push(proxy)
      return { address: `127.0.0.1:${port}`, proxyPids: [proxy.child.pid ?? 0] }
    } catch (error) {
      await killAll(turn, [proxy])
      if (attempt === PROXY_ATTEMPTS) throw error
    }
  }
}
