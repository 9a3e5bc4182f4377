/** Data loss that the group reports for its elections (`raftmq.losses` in GET_BROKER_RUNTIME_INFO). */
import { LOSS_ROWS_MAX } from '../../src/broker/foundation/metadata/losses.ts'
import { type LossStatus, parseLosses } from '../../src/client/admin/brokers/loss-status.ts'
import { type AllowedLoss, allowedLossOf } from '../../src/tools/history/allowed-losses.ts'
import { WALL_START_MS } from '../runtime/process-clock.ts'
import type { WallClocks } from './wall-clocks.ts'

export interface DeclaredLoss {
  /** An election relied on untrusted logs, so committed entries may be lost too. */
  readonly isUntrusted: boolean
  /** Their intervals are in true wall-clock time. */
  readonly losses: readonly LossStatus[]
  /** Node and term of each loss report, such as `n0 7`. */
  readonly reportedBy: ReadonlySet<string>
}

export const noLoss: DeclaredLoss = { isUntrusted: false, losses: [], reportedBy: new Set() }

/** Brokers report whole milliseconds. */
const ROUNDING_MS = 1

export function declaredLossOf(runtime: ReadonlyMap<string, string>, clocks: WallClocks): DeclaredLoss {
  const rows = parseLosses(runtime.get('raftmq.losses') ?? '')
  const losses = rows.map((row, at) => {
    // The group forgets its oldest rows, so the first one of a full table stands for them too.
    const acknowledgedFromMs = at === 0 && rows.length === LOSS_ROWS_MAX ? null : row.acknowledgedFromMs
    return { ...row, ...clocks.trueInterval({ ...row, acknowledgedFromMs }) }
  })
  return {
    isUntrusted: rows.some(({ isUnclean }) => isUnclean),
    losses,
    reportedBy: new Set(rows.flatMap(({ found }) => found?.reports.map(({ node, term }) => `${node} ${term}`) ?? [])),
  }
}

/** @param originMs the true wall-clock time at which the caller's clock read 0. The default is the scheduler's. */
export const allowedLossesOf = ({ losses }: DeclaredLoss, bodyBytes: number, originMs = WALL_START_MS): AllowedLoss[] =>
  losses.map((loss) => allowedLossOf(loss, { bodyBytes, originMs, skewMs: ROUNDING_MS }))
