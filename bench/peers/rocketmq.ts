/** RocketMQ 5.5 in four topologies: single broker, master and slave, DLedger and controller mode. */
import { join } from 'node:path'
import { sendRaw } from '../../testkit/raw-request.ts'
import { freePorts } from '../../testkit/ports.ts'
import type { Contender, RunContext } from './contender.ts'
import { javaProgram } from './java-load.ts'
import { type JavaServer, startJavaServer, acceptsConnections, waitUntilReady } from './java-server.ts'

const HEAP_MEGABYTES = 1_024
const NAMESRV_HEAP_MEGABYTES = 256
const GET_ROUTEINFO_BY_TOPIC = 105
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
  readonly namesrv?: (ports: Ports, dir: string) => Properties
  readonly broker: (n: number, ports: Ports) => Properties
}

const kinds = {
  single: {
    brokers: 1,
    broker: () => ({ brokerId: 0, brokerRole: 'ASYNC_MASTER', flushDiskType: 'SYNC_FLUSH' }),
  },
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
  dledger: {
    brokers: 3,
    broker: (n, ports) => ({
      enableDLegerCommitLog: 'true',
      dLegerGroup: 'broker-a',
      dLegerPeers: [0, 1, 2].map((at) => `n${at}-127.0.0.1:${ports.peer(at)}`).join(';'),
      dLegerSelfId: `n${n}`,
    }),
  },
  controller: {
    brokers: 3,
    namesrv: (ports, dir) => ({
      enableControllerInNamesrv: 'true',
      controllerDLegerGroup: 'controller',
      controllerDLegerPeers: `n0-127.0.0.1:${ports.controller}`,
      controllerDLegerSelfId: 'n0',
      controllerStorePath: join(dir, 'controller'),
    }),
    broker: (n, ports) => ({
      enableControllerMode: 'true',
      controllerAddr: `127.0.0.1:${ports.controller}`,
      brokerRole: 'SYNC_MASTER',
      flushDiskType: 'SYNC_FLUSH',
      haListenPort: ports.peer(n),
      totalReplicas: 3,
      inSyncReplicas: 2,
      minInSyncReplicas: 2,
    }),
  },
} as const satisfies Readonly<Record<string, Kind>>

export function rocketmq(name: keyof typeof kinds): Contender {
  const kind: Kind = kinds[name]
  return {
    load: () => javaProgram('client-5.5', 'StockEndToEnd', 'EndToEnd', 'Meter'),
    start: (turn) => start(turn, kind),
  }
}

async function start(turn: RunContext, kind: Kind): Promise<Awaited<ReturnType<Contender['start']>>> {
  const first = await freePorts(2 + PORTS_OF_A_BROKER * kind.brokers)
  const ports: Ports = {
    namesrv: first,
    controller: first + 1,
    broker: (n) => first + 4 + PORTS_OF_A_BROKER * n,
    peer: (n) => first + 5 + PORTS_OF_A_BROKER * n,
  }
  const servers: JavaServer[] = []
  const close = async (): Promise<void> => {
    // Stop the brokers first: they block on shutdown if the name server is gone.
    const [namesrv, ...brokers] = servers
    await Promise.all(brokers.map(({ child }) => turn.children.stop(child)))
    if (namesrv !== undefined) await turn.children.stop(namesrv.child)
  }
  try {
    const namesrv = await startJavaServer(turn, {
      name: 'namesrv',
      main: 'org.apache.rocketmq.namesrv.NamesrvStartup',
      heapMegabytes: NAMESRV_HEAP_MEGABYTES,
      properties: { listenPort: ports.namesrv, ...kind.namesrv?.(ports, turn.dir) },
    })
    servers.push(namesrv)
    await waitUntilReady([namesrv], () => acceptsConnections(ports.namesrv))
    for (let n = 0; n < kind.brokers; n++) {
      servers.push(
        await startJavaServer(turn, {
          name: `broker-${n}`,
          main: 'org.apache.rocketmq.broker.BrokerStartup',
          heapMegabytes: HEAP_MEGABYTES,
          properties: { ...common(n, ports, turn.dir), ...kind.broker(n, ports) },
        }),
      )
    }
    await waitUntilReady(servers, async () => (await registered(ports.namesrv)).size === kind.brokers)
    return {
      address: `127.0.0.1:${ports.namesrv}`,
      async nodes() {
        const leader = (await registered(ports.namesrv)).get('0')
        return servers.slice(1).map(({ child }, n) => ({
          role: leader === `127.0.0.1:${ports.broker(n)}` ? 'leader' : 'follower',
          pid: child.pid ?? 0,
        }))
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
    storePathEpochFile: join(store, 'epoch'),
    autoCreateTopicEnable: 'true',
    diskMaxUsedSpaceRatio: 95,
    // No workload uses timers, and on a slow machine copying the 37 MB timer wheel took two thirds of a broker's CPU
    // time.
    timerWheelEnable: 'false',
  }
}

/** The addresses of `broker-a` by broker id, from the name server. Empty until a broker has registered. */
async function registered(namesrvPort: number): Promise<ReadonlyMap<string, string>> {
  const request = { topic: 'TBW102', acceptStandardJsonOnly: 'true' }
  const response = await sendRaw(`127.0.0.1:${namesrvPort}`, GET_ROUTEINFO_BY_TOPIC, request).catch(() => undefined)
  if (response?.code !== 0) return new Map()
  const route: unknown = JSON.parse(response.body.toString())
  return brokerAddresses(route)
}

/** `brokerDatas[0].brokerAddrs` of a TopicRouteData. */
function brokerAddresses(route: unknown): ReadonlyMap<string, string> {
  if (typeof route !== 'object' || route === null || !('brokerDatas' in route)) return new Map()
  const [first]: unknown[] = Array.isArray(route.brokerDatas) ? route.brokerDatas : []
  if (typeof first !== 'object' || first === null || !('brokerAddrs' in first)) return new Map()
  const { brokerAddrs } = first
  if (typeof brokerAddrs !== 'object' || brokerAddrs === null) return new Map()
  return new Map(Object.entries(brokerAddrs).map(([id, address]) => [id, String(address)]))
}
