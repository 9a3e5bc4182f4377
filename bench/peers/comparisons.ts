/** The systems and workloads of `npm run bench:peers`. */
import type { Workload } from '../load/workload.ts'
import type { Contender } from './contender.ts'
import { natsJetStream } from './nats.ts'
import { raftmqUnderJava, raftmqUnderOwnClient } from './raftmq.ts'
import { rocketmq } from './rocketmq.ts'

export interface Entrant {
  /** Prefix of its metric names. */
  readonly key: string
  readonly contender: Contender
  readonly workloads: readonly Workload[]
}

export interface Comparison {
  readonly name: string
  readonly title: string
  /** RaftMQ, then the other system. Their workloads differ only in warm-up time. */
  readonly entrants: readonly [Entrant, Entrant]
}

const base = { bodyBytes: 128, clients: 1, inFlight: 1, warmSeconds: 4, seconds: 8 } as const
const sync64: Workload = { ...base, name: 'sync64', title: '64 synchronous threads', clients: 64 }
const cold: Workload = { ...sync64, name: 'cold', title: '64 synchronous threads, cold servers' }
/** The Java client recompiles its send path for about 8 s after switching to asynchronous sends. */
const async1000: Workload = { ...base, name: 'async1000', title: '1,000 in flight', inFlight: 1_000, warmSeconds: 12 }
/** The JIT compiles by call count, so a low rate needs a long warm-up. */
const one: Workload = { ...base, name: 'one', title: 'one in flight', warmSeconds: 30, seconds: 5 }
const paced: Workload = { ...async1000, name: 'paced', title: 'fixed 3,000/s', ratePerSecond: 3_000, warmSeconds: 2 }
/** The first pass stores the messages. Each pass reads all of them with a new group. */
const consumePasses = [1, 2, 3, 4, 5].map(
  (pass): Workload => ({
    ...base,
    name: `consume${pass}`,
    title: `push consumer, pass ${pass}`,
    consume: 1_000_000,
    warmSeconds: 0,
    seconds: 0,
  }),
)
const pipeline: Workload = { ...base, name: 'pipeline', title: '4,096 in flight', inFlight: 4_096 }
const ownClientWorkloads: readonly Workload[] = [
  pipeline,
  { ...sync64, name: 'callers64', title: '64 callers on one connection', connections: 1 },
  { ...sync64, name: 'each64', title: '64 callers on 64 connections' },
  { ...pipeline, name: 'pipeline1k', title: '4,096 in flight, 1 KiB', bodyBytes: 1_024 },
  one,
]

/** Whether the warm-up of a workload is extended until the JVMs' JIT compilers are idle. */
export const wantsWarmJvms = (name: string): boolean => name !== cold.name

function withJavaClient(name: string, key: string, contender: Contender, workloads: readonly Workload[]): Comparison {
  // On two cores, DLedger needs 60 to 90 s of load to reach its full rate.
  const warmedFor = (warmSeconds: number): readonly Workload[] =>
    workloads.map((workload) => (workload === sync64 ? { ...workload, warmSeconds } : workload))
  return {
    name,
    title: `stock Java client against RaftMQ and ${contender.title}`,
    entrants: [
      { key: 'RaftMQ', contender: raftmqUnderJava('sync'), workloads: warmedFor(50) },
      { key, contender, workloads: warmedFor(80) },
    ],
  }
}

function withOwnClients(name: string, flush: 'sync' | 'async', nats: Contender): Comparison {
  return {
    name,
    title: `native clients against RaftMQ (${flush} flush) and ${nats.title}`,
    entrants: [
      { key: 'RaftMQ', contender: raftmqUnderOwnClient(flush), workloads: ownClientWorkloads },
      { key: 'NATS', contender: nats, workloads: ownClientWorkloads },
    ],
  }
}

const throughput = [cold, sync64, async1000]

export const comparisons: readonly Comparison[] = [
  withJavaClient('dledger', 'DLedger', rocketmq('dledger'), [...throughput, one, paced]),
  withJavaClient('pair', 'SYNC_MASTER pair', rocketmq('pair'), throughput),
  withJavaClient('controller', 'controller mode', rocketmq('controller'), throughput),
  withJavaClient('single', 'single broker', rocketmq('single'), [...throughput, one, paced]),
  withJavaClient('consume', 'single broker', rocketmq('single'), consumePasses),
  withOwnClients('nats', 'async', natsJetStream(undefined)),
  withOwnClients('nats-always', 'sync', natsJetStream('always')),
]
