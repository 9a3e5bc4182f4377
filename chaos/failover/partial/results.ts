/** The input and output of a run of partial failures. */
import { markdownTable } from 'markdown-table'

export const PARTIAL_CLIENTS = {
  own: 'Node.js',
  'java-stable': 'Java',
  'java-proxy': 'Java, proxy',
  'grpc-balanced': 'gRPC',
  mqtt: 'MQTT',
  jms: 'JMS',
} as const
export type PartialClient = keyof typeof PARTIAL_CLIENTS

export interface PartialPlan {
  readonly clients: readonly PartialClient[]
  /** Names in `CELLS`, in the order in which they run. */
  readonly cells: readonly string[]
  /** Judges only recovery and safety, which do not depend on the speed of the machine. */
  readonly isSmoke: boolean
}

export interface CellResult {
  readonly title: string
  /** For each client of the plan. */
  readonly gaps: readonly { readonly sendGapMs: number; readonly deliveryGapMs: number }[]
  readonly failedSends: number
  /** By how much the term has grown. */
  readonly elections: number
  /** The causes that `raftmq status` gave. */
  readonly diagnosis: string
  /** The cell has passed if there are none. */
  readonly problems: string[]
}

const seconds = (ms: number): string => (ms / 1_000).toFixed(1)

export const rowOf = ({ title, gaps, failedSends, elections, diagnosis, problems }: CellResult): string[] => [
  title,
  ...gaps.map(({ sendGapMs, deliveryGapMs }) => `${seconds(sendGapMs)} / ${seconds(deliveryGapMs)}`),
  String(failedSends),
  String(elections),
  diagnosis,
  problems.length === 0 ? 'passed' : `**failed:** ${problems.join('; ')}`,
]

export function partialTable({ clients }: PartialPlan, results: readonly CellResult[]): string {
  const titles = clients.map((client) => PARTIAL_CLIENTS[client])
  const header = ['Fault', ...titles, 'Failed sends', 'Elections', 'Diagnosis', 'Result']
  return markdownTable([header, ...results.map(rowOf)], { alignDelimiters: false })
}
