/** Data loss that the group reports for its elections (`raftmq.losses` in GET_BROKER_RUNTIME_INFO). */
import { Violation } from '../../testkit/checkers/violation.ts'

export interface DeclaredLoss {
  /** An election relied on untrusted logs, so committed entries may be lost too. */
  readonly isInDoubt: boolean
  /** Sum of all reported upper bounds; 0 if no loss was declared. */
  readonly maxBytes: number
  /** Node and term of each loss report, such as `n0 7`. */
  readonly toldBy: ReadonlySet<string>
}

export const nothingLost: DeclaredLoss = { isInDoubt: false, maxBytes: 0, toldBy: new Set() }

export function declaredLossOf(runtime: ReadonlyMap<string, string>): DeclaredLoss {
  const rows: unknown = JSON.parse(runtime.get('raftmq.losses') ?? '')
  if (!Array.isArray(rows)) throw new Violation('loss-report', 'raftmq.losses is not an array')
  const toldBy = new Set<string>()
  let isInDoubt = false
  let bytes = 0
  for (const row of rows) {
    const { maxBytes, inDoubt } = fieldsOf(row)
    isInDoubt ||= inDoubt
    bytes += maxBytes
    for (const teller of tellersOf(row)) toldBy.add(teller)
  }
  return { isInDoubt, maxBytes: bytes, toldBy }
}

function tellersOf(row: unknown): readonly string[] {
  const reports = property(property(row, 'found'), 'reports')
  if (!Array.isArray(reports)) return []
  return reports.map((report: unknown) => `${String(property(report, 'node'))} ${String(property(report, 'term'))}`)
}

function property(of: unknown, name: string): unknown {
  return typeof of === 'object' && of !== null ? Reflect.get(of, name) : undefined
}

function fieldsOf(row: unknown): { readonly maxBytes: number; readonly inDoubt: boolean } {
  if (typeof row === 'object' && row !== null && 'maxBytes' in row && 'inDoubt' in row) {
    const { maxBytes, inDoubt } = row
    if (typeof maxBytes === 'number' && typeof inDoubt === 'boolean') return { maxBytes, inDoubt }
  }
  throw new Violation('loss-report', `malformed raftmq.losses row: ${JSON.stringify(row)}`)
}
