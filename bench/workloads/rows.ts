/** The rows, systems and layouts of the workload matrix. */
import type { Delays } from '../options.ts'

export type ClientName = 'remoting' | 'grpc'

export interface Row {
  /** The value for `--rows`, by which the load generator also selects its behavior. */
  readonly name: string
  readonly title: string
  readonly client: ClientName
  /** The threads that send and wait, for each broker group. */
  readonly senders: number
  readonly topics: number
  /** Of each topic. */
  readonly queues: number
  /** Groups share a single topic, and divide several topics among them. */
  readonly groups: number
  readonly bodyBytes: number
  readonly deliveriesPerSend: number
  /** How long after its send a message is due. */
  readonly delayMs: number
  /** Whether the brokers run much code that no earlier row has warmed up. */
  readonly hasOwnCode?: boolean
  /** The connections of the row `connections`, which one producer opens. */
  readonly connections?: number
  /** How many old messages another group reads during the measurement. */
  readonly backlog?: number
}

const row = (name: string, title: string, differences: Partial<Row> = {}): Row => ({
  name,
  title,
  client: 'remoting',
  senders: 64,
  topics: 1,
  queues: 8,
  groups: 1,
  bodyBytes: 1_024,
  deliveriesPerSend: 1,
  delayMs: 0,
  ...differences,
})

/** In the order of a run. The last two leave periodic work behind: transaction checks and large registrations. */
export const ROWS: readonly Row[] = [
  row('plain', 'Plain'),
  row('one-sender', 'One sender', { senders: 1 }),
  row('large', 'Bodies of 128 KiB', { senders: 16, bodyBytes: 131_072 }),
  row('ordered', 'Ordered'),
  row('groups', 'Ten groups', { groups: 10, deliveriesPerSend: 10 }),
  row('sql', 'SQL filter, half match', { deliveriesPerSend: 0.5 }),
  row('delay-levels', 'Delay level of 1 s', { delayMs: 1_000 }),
  row('retries', '10% retries'),
  row('timers', 'Timers of 2 s', { delayMs: 2_000, hasOwnCode: true }),
  row('pop', 'Push consumer in POP mode', { hasOwnCode: true }),
  row('grpc-push', 'gRPC push', { client: 'grpc' }),
  row('grpc-simple', 'gRPC simple consumer', { client: 'grpc' }),
  row('grpc-fifo', 'gRPC FIFO', { client: 'grpc' }),
  row('backlog', 'Beside a cold backlog', { backlog: 200_000 }),
  row('connections', '2,000 connections', { connections: 2_000 }),
  row('transactions', 'Transactions', { hasOwnCode: true }),
  row('topics', '1,000 topics', { topics: 1_000, queues: 1, groups: 10 }),
]

/** The values for `--systems`, with their titles. */
export const SYSTEMS = {
  raftmq: 'RaftMQ',
  'io-2': 'RaftMQ, 2 I/O threads',
  'io-4': 'RaftMQ, 4 I/O threads',
  other: 'Other build',
  pair: 'Master/slave',
  controller: 'Controller mode',
  dledger: 'DLedger',
  floor: 'Floor',
  'floor-io-2': 'Floor, 2 I/O threads',
} as const
export type SystemName = keyof typeof SYSTEMS
/** RocketMQ comes first, so that the load generator warms up during the long warm-up that its JVMs need anyway. */
export const SYSTEM_NAMES: readonly SystemName[] = [
  'pair',
  'controller',
  'dledger',
  'other',
  'raftmq',
  'io-2',
  'io-4',
  'floor',
  'floor-io-2',
]

/** The systems that run this build, with their value of `ioThreads`. */
export const IO_THREADS = new Map<SystemName, number>([
  ['raftmq', 0],
  ['io-2', 2],
  ['io-4', 4],
])

/** The values for `--layouts`, with their titles. */
export const LAYOUTS = { loopback: 'on loopback', secured: 'with TLS and ACLs', deployed: 'as deployed' } as const
export type LayoutName = keyof typeof LAYOUTS

/** The rows of `slow-disks`. All but the first wait for more than the commit of a send. */
export const WAITING_ROWS = ['plain', 'ordered', 'pop', 'grpc-push', 'grpc-simple', 'grpc-fifo', 'transactions']

/** Names the cells of a row that ran with a chosen number of senders. */
export const withSenders = ({ title }: Pick<Row, 'title'>, senders: number): string => `${title} × ${senders}`

/** The row and the senders that the name of a cell stands for. */
export function rowOf(cellName: string): { readonly row: Row | undefined; readonly senders: number } {
  const [text, senders] = cellName.split(' × ')
  const found = ROWS.find(({ name, title }) => text === name || text === title)
  return { row: found, senders: Number(senders ?? found?.senders) }
}

/** Names a layout of `slow-disks`. */
export const delaysTitle = ({ syncMs, roundTripMs }: Delays): string =>
  `syncs +${syncMs} ms${roundTripMs === 0 ? '' : `, round trips +${roundTripMs} ms`}`

/** A cluster of the scenario `scaling`. */
export interface Point {
  readonly groups: number
  readonly ioThreads: number
}

/** @param text `GROUPS:IO_THREADS`, as `--systems` takes it. */
export function pointOf(text: string): Point {
  const [, groups, ioThreads] = /^([1-9]):(\d)$/.exec(text) ?? []
  if (groups === undefined) throw new Error(`a system of scaling is GROUPS:IO_THREADS, such as 3:2, but got ${text}`)
  return { groups: Number(groups), ioThreads: Number(ioThreads) }
}

/**
 * The threads of three groups then leave enough of two cores to the load generator. With the usual period of 100 ms, a
 * blocking sender would mostly wait for the next one, and Linux allows no quota below 1 ms.
 */
export const SCALING_LIMIT = { cores: 0.1, periodMs: 10, isPerThread: true }

/** The entries of `all` that `chosen` names, or all of them. @throws if a name is unknown. */
export function select<Name extends string>(
  kind: string,
  all: readonly Name[],
  chosen: readonly string[] = all,
): Name[] {
  const unknown = chosen.find((name) => !all.some((one) => one === name))
  if (unknown !== undefined) throw new Error(`unknown ${kind} ${unknown}; choose from ${all.join(', ')}`)
  return all.filter((name) => chosen.includes(name))
}

/**
 * The order of a run. A row has all its rounds before the next starts, because some rows leave work behind. The
 * contenders take turns in alternating order, so that a drift in the machine's speed favors none of them.
 */
export function turnsOf<R, C>(
  rows: readonly R[],
  rounds: number,
  contenders: readonly C[],
): { row: R; round: number; contender: C }[] {
  return rows
    .flatMap((one) => Array.from({ length: rounds }, (_, at) => ({ row: one, round: at + 1 })))
    .flatMap((turn, at) =>
      (at % 2 === 0 ? contenders : contenders.toReversed()).map((contender) => ({ contender, ...turn })),
    )
}
