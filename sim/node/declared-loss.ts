/** Data loss that the group reports for its elections in the status of its nodes. */
import { LOSS_ROWS_MAX } from '../../src/broker/foundation/metadata/losses.ts'
import { CLOCK_TOLERANCE_MS } from '../../src/broker/foundation/peers/group-clock.ts'
import type { LossStatus } from '../../src/net/status/loss-status.ts'
import { parseNodeStatus } from '../../src/net/status/node-status.ts'
import { type AllowedLoss, allowedLossOf } from '../../src/tools/history/allowed-losses.ts'
import { WALL_START_MS } from '../runtime/process-clock.ts'
import { BROKER, isDamaged, type Machine } from './machine.ts'
import { ELECTION_TIMEOUT_MAX_MS } from './node-options.ts'
import type { WallClocks } from './wall-clocks.ts'

export interface DeclaredLoss {
  /** An election relied on untrusted logs, so the flush window may be lost. */
  readonly isUntrusted: boolean
  /** A disk was damaged or a single node was recovered, so such an election may have lost committed entries too. */
  readonly mayLackCommitted: boolean
  /** Their intervals are in true wall-clock time. */
  readonly losses: readonly LossStatus[]
  /** Node and term of each loss report, such as `n0 7`. */
  readonly reportedBy: ReadonlySet<string>
}

export const noLoss: DeclaredLoss = { isUntrusted: false, mayLackCommitted: false, losses: [], reportedBy: new Set() }

/** Brokers report whole milliseconds. */
const ROUNDING_MS = 1
/** A former leader may acknowledge for `raftElectionTimeoutMaxMs` after the election of its successor. */
const AFTER_ELECTION_MS = ELECTION_TIMEOUT_MAX_MS + CLOCK_TOLERANCE_MS

/** What the simulator knows about a cluster. */
interface Observer {
  readonly wallClocks: WallClocks
  readonly losesCommits?: boolean
  electedMs(brokerName: string, term: number): number
  machinesOf(brokerName: string): readonly Machine[]
}

/** Confines each declared interval to what the simulator has observed. */
export function declaredLossOf(runtime: ReadonlyMap<string, string>, cluster: Observer, group = BROKER): DeclaredLoss {
  const rows = parseNodeStatus(runtime).losses
  const losses = rows.map((row, at) => {
    const endMs = cluster.electedMs(group, row.term) + AFTER_ELECTION_MS
    const { firstShiftMs } = cluster.wallClocks
    const isShifted = firstShiftMs <= endMs
    // Only these faults keep a leader from knowing the time of the last entry that survived.
    const mayBeUnknown = isShifted || cluster.machinesOf(group).some(({ disk }) => disk.isCorrupted)
    // The group forgets its oldest rows, so the first one of a full table stands for them too.
    const isOpen = (at === 0 && rows.length === LOSS_ROWS_MAX) || (row.acknowledgedFromMs === null && mayBeUnknown)
    const fromMs = isOpen ? WALL_START_MS : row.acknowledgedFromMs
    if (fromMs === null) return row
    return {
      ...row,
      // An entry with a wrong time was written after the first jump.
      acknowledgedFromMs: Math.min(fromMs, firstShiftMs - CLOCK_TOLERANCE_MS),
      acknowledgedUntilMs: isShifted ? endMs : Math.min(endMs, row.acknowledgedUntilMs ?? endMs),
    }
  })
  return {
    isUntrusted: rows.some(({ isUnclean }) => isUnclean),
    mayLackCommitted:
      cluster.losesCommits === true ||
      cluster.machinesOf(group).some(isDamaged) ||
      rows.some(({ maxBytes }) => maxBytes === Infinity),
    losses,
    reportedBy: new Set(rows.flatMap(({ found }) => found?.reports.map(({ node, term }) => `${node} ${term}`) ?? [])),
  }
}

/** `declaredLossOf` has confined the intervals already. */
const within = { fromMs: -Infinity, untilMs: Infinity }

/** @param originMs the true wall-clock time at which the caller's clock read 0. The default is the scheduler's. */
export function allowedLossesOf(
  { losses, mayLackCommitted }: DeclaredLoss,
  bodyBytes: number,
  originMs = WALL_START_MS,
): (AllowedLoss & { readonly isUnclean: boolean })[] {
  const translation = { bodyBytes, originMs, within, mayLackCommitted, skewMs: ROUNDING_MS }
  return losses.flatMap((loss) =>
    allowedLossOf(loss, translation).map((one) => ({ ...one, isUnclean: loss.isUnclean })),
  )
}
