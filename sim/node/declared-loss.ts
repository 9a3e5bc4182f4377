/** Data loss that the group reports for its elections (`raftmq.losses` in GET_BROKER_RUNTIME_INFO). */
import { Violation } from '../../testkit/checkers/violation.ts'

export interface DeclaredLoss {
  /** An election relied on untrusted logs, so committed entries may be lost too. */
  readonly isUntrusted: boolean
  /** Sum of all reported upper bounds; 0 if no loss was declared. */
  readonly maxBytes: number
  /** Node and term of each loss report, such as `n0 7`. */
  readonly reportedBy: ReadonlySet<string>
}

export const noLoss: DeclaredLoss = { isUntrusted: false, maxBytes: 0, reportedBy: new Set() }

export function declaredLossOf(runtime: ReadonlyMap<string, string>): DeclaredLoss {
  const rows: unknown = JSON.parse(runtime.get('raftmq.losses') ?? '')
  if (!Array.isArray(rows)) throw new Violation('loss-report', 'raftmq.losses is not an array')
  const reportedBy = new Set<string>()
  let isUntrusted = false
  let bytes = 0
  for (const row of rows) {
    const { maxBytes, isUnclean } = fieldsOf(row)
    isUntrusted ||= isUnclean
    bytes += maxBytes
    for (const reporter of reportersOf(row)) reportedBy.add(reporter)
  }
  return { isUntrusted, maxBytes: bytes, reportedBy }
}

function reportersOf(row: unknown): readonly string[] {
  const reports = property(property(row, 'found'), 'reports')
  if (!Array.isArray(reports)) return []
  return reports.map((report: unknown) => `${String(property(report, 'node'))} ${String(property(report, 'term'))}`)
}

function property(value: unknown, name: string): unknown {
  return typeof value === 'object' && value !== null ? Reflect.get(value, name) : undefined
}

function fieldsOf(row: unknown): { readonly maxBytes: number; readonly isUnclean: boolean } {
  if (typeof row === 'object' && row !== null && 'maxBytes' in row && 'isUnclean' in row) {
    const { maxBytes, isUnclean } = row
    if (typeof maxBytes === 'number' && typeof isUnclean === 'boolean') return { maxBytes, isUnclean }
  }
  throw new Violation('loss-report', `malformed raftmq.losses row: ${JSON.stringify(row)}`)
}
