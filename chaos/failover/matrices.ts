/** The two matrices of docs/reference/failover.md: their clients, their rows and how they are measured. */
import { type Cell, PARTIAL_CELLS, TOTAL_CELLS } from './cells.ts'
import { type ClientName, ROCKETMQ_CLIENT, SDK_CLIENTS } from './clients.ts'
import type { LayoutName } from './layouts.ts'

/** Longer than a queue lock and the invisible time of a gRPC push consumer. */
export const TIMEOUT_MS = 150_000

export interface Method {
  readonly layout: LayoutName
  /** After every attempt to send. */
  readonly pauseMs: number
  /** Some faults take effect slowly, so progress counts as a recovery only after this time. */
  readonly holdMs: number
  /** A fault then lasts until the clients have recovered, but at most this long. */
  readonly recoveryMs: number
  /** Also judges the health of the nodes and the diagnosis while the fault lasts. */
  readonly diagnoses: boolean
}

/** One cluster in its own namespaces. All of its clients run at the same time. */
export interface Lane extends Method {
  readonly clients: readonly ClientName[]
  /** The names of the cells of one round. */
  readonly cells: readonly string[]
  readonly rounds: number
}

/** The defaults of the command-line options with the same names. */
export interface Selection {
  readonly rounds: number
  readonly client?: readonly string[]
  readonly fault?: readonly string[]
  readonly target?: readonly string[]
  readonly cell?: readonly string[]
}

interface PlannedLane {
  readonly clients: readonly ClientName[]
  readonly cells: readonly Cell[]
  /** Replaces that of the matrix. */
  readonly layout?: LayoutName
}

export interface Matrix {
  /** The clients, with their titles in the table. */
  readonly titles: Readonly<Partial<Record<ClientName, string>>>
  /** Stages run one after the other, and the lanes of a stage in parallel. */
  readonly stages: readonly (readonly PlannedLane[])[]
  readonly defaults: Method & Selection
  /** What `--smoke` changes. */
  readonly smoke: Partial<Method & Selection>
}

const AT_LEADER = TOTAL_CELLS.filter(({ client }) => client === undefined)

export const TOTAL: Matrix = {
  titles: {
    own: '`@raftmq/client`',
    'java-direct': 'Stock Java, direct',
    'java-stable': 'Stock Java, stable address',
    'java-proxy': 'Stock Java, proxy',
    'grpc-balanced': 'gRPC Java SDK, balancer',
    'grpc-direct': 'gRPC Java SDK, node list',
    'grpc-java': 'gRPC Java SDK, with transactions',
    'grpc-node': 'gRPC Node.js SDK, with transactions',
    'grpc-go': 'gRPC Go SDK, with transactions',
    'grpc-python': 'gRPC Python SDK, with transactions',
    [ROCKETMQ_CLIENT]: 'Stock Java, direct, on **RocketMQ 5.5.1 in controller mode**',
  },
  // The clients that recover quickly get the machine to themselves. The others mostly wait, so each cell gets a lane.
  stages: [
    [{ clients: ['own', 'java-stable', 'java-proxy', 'grpc-balanced'], cells: TOTAL_CELLS }],
    [{ clients: SDK_CLIENTS, cells: TOTAL_CELLS }],
    [
      ...AT_LEADER.map((cell) => ({ clients: ['java-direct', 'grpc-direct'] as const, cells: [cell] })),
      { clients: ['grpc-direct'], cells: TOTAL_CELLS.filter(({ client }) => client === 'grpc-direct') },
    ],
    [{ clients: [ROCKETMQ_CLIENT], cells: AT_LEADER, layout: 'rocketmq' }],
  ],
  defaults: {
    layout: 'plain',
    pauseMs: 50,
    holdMs: 0,
    recoveryMs: 40_000,
    diagnoses: false,
    rounds: 10,
  },
  smoke: { rounds: 1, client: ['own', 'java-stable'], fault: ['kill', 'drop'], target: ['leader'] },
}

export const PARTIAL: Matrix = {
  titles: {
    own: 'Node.js',
    'java-stable': 'Java',
    'java-proxy': 'Java, proxy',
    'grpc-balanced': 'gRPC',
    mqtt: 'MQTT',
    jms: 'JMS',
  },
  stages: [[{ clients: ['own', 'java-stable', 'java-proxy', 'grpc-balanced', 'mqtt', 'jms'], cells: PARTIAL_CELLS }]],
  defaults: {
    layout: 'documented',
    // Six clients and eight servers must leave two cores mostly idle.
    pauseMs: 200,
    holdMs: 7_000,
    recoveryMs: 35_000,
    diagnoses: true,
    rounds: 1,
  },
  smoke: {
    holdMs: 1_000,
    recoveryMs: TIMEOUT_MS,
    diagnoses: false,
    client: ['own', 'java-stable', 'mqtt'],
    cell: ['fsync-hang-leader', 'dns-slow'],
  },
}

/** The stages that measure the selected part of a matrix. A list that is not given selects everything. */
export function planStages(matrix: Matrix, given: Partial<Selection>, isSmoke: boolean): readonly (readonly Lane[])[] {
  const { client, fault, target, cell, ...method } = { ...matrix.defaults, ...(isSmoke && matrix.smoke), ...given }
  return matrix.stages.map((lanes) =>
    lanes.flatMap((lane) => {
      const clients = lane.clients.filter((name) => client?.includes(name) ?? true)
      const cells = lane.cells
        .filter((one) => one.client === undefined || clients.includes(one.client))
        .filter((one) => cell?.includes(one.name) ?? true)
        .filter((one) => one.fault === undefined || (fault?.includes(one.fault) ?? true))
        .filter((one) => one.fault === undefined || (target?.includes(one.client ? 'connected' : 'leader') ?? true))
        .map(({ name }) => name)
      return clients.length === 0 || cells.length === 0
        ? []
        : [{ ...method, layout: lane.layout ?? method.layout, clients, cells }]
    }),
  )
}
