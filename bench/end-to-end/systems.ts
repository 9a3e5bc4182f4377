/** The systems of the end-to-end benchmark, and the clients that drive them. */
import { execFileSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import type { LoadCommand } from '../load/loads.ts'
import type { RunContext, Running } from '../peers/contender.ts'
import { javaProgram } from '../peers/java-load.ts'
import { startKafka } from '../peers/kafka.ts'
import { natsLoad, startNats } from '../peers/nats.ts'
import { startRaftmq } from '../peers/raftmq.ts'
import { startRocketmq, type Topology } from '../peers/rocketmq.ts'

export interface Client {
  /** Downloads and compiles the load generator. Rejects if it is unavailable. */
  load(): Promise<LoadCommand>
  /** A JVM is started once and serves every system and round. */
  readonly isJvm?: boolean
  /** RocketMQ's client does not create its topic. */
  readonly needsTopic?: boolean
}

/** One client and configuration of a system. */
export interface Row {
  /** The value for `--rows`. */
  readonly name: string
  readonly title: string
  readonly client: Client
  /** The argument of the generator's `open` command. */
  readonly mode: string
  readonly inFlight: number
  /** The least time at saturation before each round. */
  readonly warmSeconds: number
  /** Measured only at saturation, and with the largest body size. */
  readonly isSecondary?: boolean
}

export interface System {
  /** The value for `--systems`. RaftMQ has one system for each Node.js executable. */
  readonly name: string
  /** Runs only if `--systems` names it. */
  readonly isOptional?: boolean
  /** Resolves when the system is ready. On failure, stops everything and rejects with the servers' output. */
  start(run: RunContext): Promise<Running>
  readonly rows: readonly Row[]
  /** For JVMs, before the first round: the `primers` run once, and then the rows in turn until all are warm. */
  readonly warmUp?: { readonly secondsMax: number; readonly primers: readonly Row[] }
}

const generator = fileURLToPath(new URL('own-generator.ts', import.meta.url))
/**
 * Messages in flight would survive the default 16 MB young generation. The JVM clients have heaps of 256 MB or more.
 */
export const ownGenerator = { command: process.execPath, args: ['--max-semi-space-size=64', generator] }

const java = (release: Parameters<typeof javaProgram>[0], main: string): Client => ({
  isJvm: true,
  load: () => javaProgram(release, main, 'EndToEnd', 'Failures', 'Meter'),
})
const kafkaClient = java('kafka-4.4', 'KafkaEndToEnd')
const remotingClient: Client = { needsTopic: true, ...java('client-5.5', 'StockEndToEnd') }

const IN_FLIGHT = 4_096
/** How long new RaftMQ processes need to reach their rate on two shared cores. */
export const OWN_WARM_SECONDS = 24
const CODECS = ['lz4', 'zstd']

/** Further executables run only the primary rows. */
function raftmq(runtime: string, at: number): System {
  const version = /^v(\d+)/.exec(execFileSync(runtime, ['--version'], { encoding: 'utf8' }))?.[1]
  if (version === undefined) throw new Error(`--node must name Node.js executables, got ${runtime}`)
  const title = (variant = ''): string => `RaftMQ${variant}, Node.js ${version}`
  const own = { client: { load: () => Promise.resolve({ ...ownGenerator, command: runtime }) }, inFlight: IN_FLIGHT }
  const secondary = { warmSeconds: 3, isSecondary: true, ...own }
  const rows: Row[] = [
    { name: 'own', title: title(), mode: 'pull', warmSeconds: OWN_WARM_SECONDS, ...own },
    ...CODECS.map((codec) => ({ name: codec, title: title(` ${codec}`), mode: codec, ...secondary })),
    { name: 'pop', title: title(' POP + ack'), mode: 'pop', ...secondary },
  ]
  return {
    name: 'raftmq',
    start: (run) => startRaftmq(run, runtime),
    rows: rows.filter(({ isSecondary }) => at === 0 || isSecondary !== true),
  }
}

const kafkaRow = (name: string, variant: string, mode: string): Row => ({
  name,
  title: `Kafka (${variant})`,
  client: kafkaClient,
  mode,
  inFlight: IN_FLIGHT,
  warmSeconds: 2,
})

const kafka: System = {
  name: 'kafka',
  start: startKafka,
  rows: [
    kafkaRow('own', 'no fsync', 'compression.type=none'),
    kafkaRow('flush', 'flush.messages=1', 'flush.messages=1'),
    ...CODECS.map((codec) => ({
      isSecondary: true,
      ...kafkaRow(codec, `no fsync, ${codec}`, `compression.type=${codec}`),
    })),
  ],
  warmUp: {
    secondsMax: 330,
    // A method is compiled after thousands of calls, and a broker gets only about 100 full batches per second. Small
    // requests reach that count much sooner.
    primers: ['flush.messages=1,linger.ms=0', 'linger.ms=0'].map((mode) => ({
      ...kafkaRow('primer', mode, mode),
      inFlight: 32,
      warmSeconds: 50,
    })),
  },
}

const nats = (name: string, variant: string, syncInterval?: string): System => ({
  name,
  isOptional: syncInterval !== undefined,
  start: (run) => startNats(run, syncInterval),
  rows: [
    {
      name: 'own',
      title: `NATS JetStream (${variant})`,
      client: { load: natsLoad },
      mode: 'default',
      inFlight: IN_FLIGHT,
      warmSeconds: 1,
    },
  ],
})

/** In the order of a round. The first is the reference, whose peak rates are halved. */
export const systemsOn = (runtimes: readonly string[]): readonly System[] => [
  ...[process.execPath, ...runtimes].map(raftmq),
  kafka,
  nats('nats', 'no fsync'),
  nats('nats-always', 'fsync', 'always'),
]

const goodputRow = { inFlight: 1_000, warmSeconds: 6 }
const stockRow = (title: string): Row => ({
  name: 'remoting',
  title: `${title}, Java client`,
  client: remotingClient,
  mode: 'default',
  ...goodputRow,
})

const rocketmq = (name: Topology, title: string): System => ({
  name,
  isOptional: name !== 'dledger',
  start: (run) => startRocketmq(run, name),
  rows: [stockRow(title)],
  warmUp: { secondsMax: 90, primers: [] },
})

/** The systems of the goodput benchmark. Their clients send one message per request. */
export const GOODPUT_SYSTEMS: readonly System[] = [
  {
    name: 'raftmq',
    start: (run) => startRaftmq(run, process.execPath, ['ioThreads=0']),
    rows: [
      {
        ...goodputRow,
        name: 'own',
        title: 'RaftMQ, its own client',
        client: { load: () => Promise.resolve(ownGenerator) },
        mode: 'unbatched',
        warmSeconds: 18,
      },
      { ...stockRow('RaftMQ'), warmSeconds: OWN_WARM_SECONDS },
    ],
  },
  {
    name: 'io-2',
    start: (run) => startRaftmq(run, process.execPath, ['ioThreads=2']),
    rows: [{ ...stockRow('RaftMQ with 2 I/O threads'), warmSeconds: OWN_WARM_SECONDS }],
  },
  rocketmq('dledger', 'DLedger (no fsync)'),
  rocketmq('pair', 'RocketMQ master and slave (fsync)'),
]
