import type { ChildProcess } from 'node:child_process'
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { sendRaw } from '../../../testkit/raw-request.ts'
import { runJava, startJava, stop } from '../../../testkit/java/jvm.ts'
import { classPath } from '../../../testkit/java/maven.ts'
import { temporaryDirectory } from '../../../testkit/paths.ts'
import { freePorts } from '../../../testkit/ports.ts'
import type { Target } from './target.ts'

export interface StockOptions {
  /** The listen address. The advertised address stays 127.0.0.1, so that a recorder can sit in between. */
  readonly bindAddress?: string
  readonly namesrvPort?: number
  /** `host:port` of a running name server. By default a stock one is started. */
  readonly namesrv?: string
  readonly brokerPort?: number
  /** The header format of responses, regardless of the request's format. */
  readonly serializer?: 'JSON' | 'ROCKETMQ'
  /** Additional lines for the broker's configuration file. */
  readonly properties?: readonly string[]
  /** Likewise for the name server. */
  readonly namesrvProperties?: readonly string[]
}

async function reachable(host: string, port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ host, port })
    socket.once('connect', () => resolve(true)).once('error', () => resolve(false))
    socket.once('connect', () => socket.destroy())
  })
}

/** The broker registers a few seconds after it logs its start. TBW102 has a route from then on. */
async function registered(namesrv: string): Promise<boolean> {
  const response = await sendRaw(namesrv, 105, { topic: 'TBW102' }).catch(() => undefined)
  return response?.code === 0
}

export interface StockTarget extends Target {
  /** Reads one of the broker's metadata files. */
  configuration(file: string): Buffer
}

interface Server {
  readonly child: ChildProcess
  readonly directory: string
  output(): string
  close(): Promise<void>
}

/** Starts a stock server's main class with these properties in a temporary directory. */
async function startServer(main: string, properties: readonly string[], serializer: string): Promise<Server> {
  const directory = temporaryDirectory('stock')
  mkdirSync(join(directory, 'conf'), { recursive: true })
  const file = join(directory, 'server.properties')
  writeFileSync(file, `${properties.join('\n')}\n`)
  return launch(main, directory, file, serializer)
}

async function launch(main: string, directory: string, file: string, serializer: string): Promise<Server> {
  const child = startJava({
    classPath: await classPath('server-5.5'),
    main,
    arguments: ['-c', file],
    heapMegabytes: 512,
    home: directory,
    properties: { 'rocketmq.serialize.type': serializer },
  })
  let output = ''
  for (const stream of [child.stdout, child.stderr]) {
    stream?.on('data', (chunk: Buffer) => {
      // Drop Logback's status lines, which contain `|-`.
      output = (output + chunk.toString()).slice(-65_536).replaceAll(/^.*\|-.*\n/gm, '')
    })
  }
  return {
    child,
    directory,
    output: () => output,
    async close() {
      await stop(child)
      rmSync(directory, { recursive: true, force: true })
    },
  }
}

/** Waits until the server is ready. The error includes its output. */
async function started(server: Server, isReady: () => Promise<boolean>): Promise<void> {
  for (let i = 0; !(await isReady()); i++) {
    if (i > 600 || server.child.exitCode !== null) throw new Error(`a stock server did not start:\n${server.output()}`)
    await new Promise((resolve) => setTimeout(resolve, 100))
  }
}

export interface StockNamesrv {
  readonly address: string
  output(): string
  close(): Promise<void>
}

export async function startStockNamesrv(options: StockOptions = {}): Promise<StockNamesrv> {
  const { bindAddress = '127.0.0.1', namesrvPort = await freePorts(1), serializer = 'JSON' } = options
  const properties = [`listenPort=${namesrvPort}`, `bindAddress=${bindAddress}`, ...(options.namesrvProperties ?? [])]
  const server = await startServer('org.apache.rocketmq.namesrv.NamesrvStartup', properties, serializer)
  try {
    await started(server, () => reachable(bindAddress, namesrvPort))
  } catch (error) {
    await server.close()
    throw error
  }
  return { address: `127.0.0.1:${namesrvPort}`, output: () => server.output(), close: () => server.close() }
}

const brokerMain = 'org.apache.rocketmq.broker.BrokerStartup'

/** A stock broker registered with the name server. */
async function startStockBroker(namesrv: string, options: StockOptions): Promise<StockTarget> {
  const { bindAddress = '127.0.0.1', brokerPort = (await freePorts(4)) + 2, serializer = 'JSON' } = options
  const properties = [
    'brokerClusterName=DefaultCluster',
    'brokerName=broker-a',
    'brokerId=0',
    `listenPort=${brokerPort}`,
    `bindAddress=${bindAddress}`,
    'brokerIP1=127.0.0.1',
    'brokerIP2=127.0.0.1',
    `namesrvAddr=${namesrv}`,
    // Relative paths, because they appear in the runtime info and so in the golden frames.
    'storePathRootDir=store',
    'storePathCommitLog=store/commitlog',
    'mappedFileSizeCommitLog=67108864',
    'maxIndexNum=200000',
    'maxHashSlotNum=50000',
    'autoCreateTopicEnable=true',
    'diskMaxUsedSpaceRatio=99',
    'flushDiskType=ASYNC_FLUSH',
    // TransactionMetricsFlushService spins until its first interval is over, 10 s.
    'transactionMetricFlushInterval=500',
    // Each flush scans the whole timer wheel. At the default of once a second, that costs up to a quarter of a core.
    'timerFlushIntervalMs=10000',
    // Otherwise a send that waits 200 ms, for example for the first mapped file, is rejected as busy.
    'brokerFastFailureEnable=false',
    ...(options.properties ?? []),
  ]
  let server = await startServer(brokerMain, properties, serializer)
  try {
    await started(server, () => registered(namesrv))
  } catch (error) {
    await server.close()
    throw error
  }
  return {
    name: 'stock',
    namesrv,
    cluster: 'DefaultCluster',
    brokers: ['broker-a'],
    nodes: 1,
    output: () => server.output(),
    configuration: (file) => readFileSync(join(server.directory, 'store/config', file)),
    async killLeader() {
      const { child, directory } = server
      const dead = new Promise((resolve) => child.once('exit', resolve))
      child.kill('SIGKILL')
      await dead
      // A single stock broker has no failover, so clients wait for its restart.
      server = await launch(brokerMain, directory, join(directory, 'server.properties'), serializer)
    },
    close: () => server.close(),
  }
}

/** Starts a stock name server and broker from Maven Central with a small heap. */
export async function startStock(options: StockOptions = {}): Promise<StockTarget> {
  if (options.namesrv !== undefined) return startStockBroker(options.namesrv, options)
  const namesrv = await startStockNamesrv(options)
  try {
    const broker = await startStockBroker(namesrv.address, options)
    return {
      ...broker,
      output: () => `${namesrv.output()}\n${broker.output()}`,
      async close() {
        await broker.close()
        await namesrv.close()
      },
    }
  } catch (error) {
    await namesrv.close()
    throw error
  }
}

/** Runs one stock mqadmin command and returns its output. */
export function mqadmin(namesrv: string, command: string, ...rest: string[]): Promise<string> {
  return mqadminWith({}, [command, '-n', namesrv, ...rest])
}

/** Like `mqadmin`, with JVM system properties. */
export async function mqadminWith(
  properties: Readonly<Record<string, string>>,
  args: readonly string[],
): Promise<string> {
  const finished = await runJava(
    {
      classPath: await classPath('tools-5.5'),
      main: 'org.apache.rocketmq.tools.command.MQAdminStartup',
      arguments: args,
      properties,
    },
    60_000,
  )
  const text = finished.stdout + finished.stderr
  if (finished.code !== 0) throw new Error(`mqadmin ${args[0]} exited with code ${finished.code}:\n${text}`)
  return text
}
