/** The systems of the end-to-end benchmark. */
import { fileURLToPath } from 'node:url'
import type { Contender } from '../peers/contender.ts'
import { kafka } from '../peers/kafka.ts'
import { natsJetStream } from '../peers/nats.ts'
import { startRaftmq } from '../peers/raftmq.ts'
import { rocketmq } from '../peers/rocketmq.ts'

/** One configuration of a system's topic or consumer. */
export interface Variant {
  readonly title: string
  /** The argument of the generator's `open` command. */
  readonly mode: string
  readonly warmSeconds: number
}

export interface System {
  /** The value for `--systems`. */
  readonly name: string
  /** Runs only if `--systems` names it. */
  readonly isOptional?: boolean
  readonly contender: Contender
  readonly inFlight: number
  /** Measured in order on the same processes, so that later ones are already warm. */
  readonly variants: readonly Variant[]
}

const generator = fileURLToPath(new URL('../load/own-end-to-end.js', import.meta.url))
/** Messages in flight would survive the default 16 MB young generation. The JVM clients have 512 MB heaps. */
export const ownGenerator = { command: process.execPath, args: ['--max-semi-space-size=64', generator] }
const raftmq: Contender = { start: startRaftmq, load: () => Promise.resolve(ownGenerator) }

/** The variant whose peak rate is halved to give a rate that every system is offered. */
export const REFERENCE = 'RaftMQ (fsync)'

const stock = (name: Parameters<typeof rocketmq>[0], title: string): System => ({
  name,
  isOptional: name !== 'dledger',
  contender: rocketmq(name),
  // RocketMQ rejects sends that have waited in its queue for 200 ms.
  inFlight: 1_000,
  variants: [{ title, mode: 'default', warmSeconds: 90 }],
})

export const systems: readonly System[] = [
  {
    name: 'raftmq',
    contender: raftmq,
    inFlight: 4_096,
    variants: [{ title: REFERENCE, mode: 'pull', warmSeconds: 10 }],
  },
  {
    name: 'raftmq-pop',
    contender: raftmq,
    inFlight: 4_096,
    variants: [{ title: 'RaftMQ POP + ack (fsync)', mode: 'pop', warmSeconds: 10 }],
  },
  {
    name: 'kafka',
    contender: kafka,
    inFlight: 4_096,
    variants: [
      { title: 'Kafka (no fsync)', mode: 'default', warmSeconds: 180 },
      { title: 'Kafka (flush.messages=1)', mode: 'flush', warmSeconds: 10 },
    ],
  },
  {
    name: 'nats',
    contender: natsJetStream(undefined),
    inFlight: 4_096,
    variants: [{ title: 'NATS JetStream (no fsync)', mode: 'default', warmSeconds: 2 }],
  },
  {
    name: 'nats-always',
    isOptional: true,
    contender: natsJetStream('always'),
    inFlight: 4_096,
    variants: [{ title: 'NATS JetStream (fsync)', mode: 'default', warmSeconds: 2 }],
  },
  stock('dledger', 'RocketMQ DLedger (no fsync)'),
  stock('controller', 'RocketMQ controller mode (fsync)'),
  stock('pair', 'RocketMQ master and slave (fsync)'),
  stock('single', 'RocketMQ single broker (fsync)'),
]
