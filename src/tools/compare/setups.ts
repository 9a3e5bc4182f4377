/** The setups to compare: a group in each mode. */
import { exposes, type Fault as InjectedFault } from '../faults/plan.ts'
import { DEFAULT_LIMITS } from '../verify/round-losses.ts'
import { faultBound } from '../verify/round-results.ts'

export type SyncMode = 'sync' | 'async'

export interface Setup {
  readonly nodes: number
  readonly flush: SyncMode
  /** Always `sync` for a single node. */
  readonly replication: SyncMode
}

export const FAULTS = ['kill', 'lag', 'stall', 'power'] as const
export type Fault = (typeof FAULTS)[number]

/** The same faults as `raftmq verify` names them. */
export const INJECTED: Readonly<Record<Fault, InjectedFault>> = {
  kill: 'kill-leader',
  lag: 'kill-lagging',
  stall: 'stall-disk',
  power: 'power-loss',
}

export const FAULT_NAMES: Readonly<Record<Fault, string>> = {
  kill: 'leader killed',
  lag: 'killed with lag',
  stall: 'disk stalled',
  power: 'power loss',
}

/** The options that bound what an async mode may lose. */
export interface Bounds {
  readonly maxUnflushedMs: number
  readonly maxUnreplicatedMs: number
}

/** A broker group that the comparison has not started itself. */
export interface RunningGroupFacts {
  readonly broker: string
  readonly bounds: Bounds
  /** Those that its target can inject, and those of them that it only simulates. */
  readonly faults: readonly Fault[]
  readonly simulated: readonly Fault[]
}

/** What determines the setups and their faults. */
export interface Subject {
  /** Size of the group. */
  readonly nodes: number
  /** Faults of each kind per setup. */
  readonly kills: number
  /** Undefined for local processes. */
  readonly running?: RunningGroupFacts
}

/** Local processes leave out the stall, which takes longest and loses nothing in any mode. */
export function faultsOf({ nodes }: Pick<Setup, 'nodes'>, { kills, running }: Subject): readonly Fault[] {
  if (kills === 0) return []
  return running?.faults ?? (nodes > 1 ? ['kill', 'lag', 'power'] : ['kill', 'power'])
}

export const isSimulated = (fault: Fault, { running }: Pick<Subject, 'running'>): boolean =>
  running?.simulated.includes(fault) ?? fault !== 'kill'

/** The faults that would show what this mode can lose, and that are not among those `tested`. */
export const untestedFaults = (setup: Setup, tested: readonly Fault[]): readonly Fault[] =>
  FAULTS.filter((fault) => exposes(INJECTED[fault], setup) && !tested.includes(fault))

/** The loss bounds of local processes. They equal the broker defaults (docs/reference/options.md). */
export const BOUNDS = { maxUnflushedMs: 500, maxUnreplicatedMs: 1_000 } as const satisfies Bounds

const SYNC_MODES: readonly SyncMode[] = ['sync', 'async']

/** All modes of a group of `nodes`, the default first. */
export function setupsOf({ nodes }: Pick<Subject, 'nodes'>): readonly Setup[] {
  const replications = nodes === 1 ? (['sync'] as const) : SYNC_MODES
  return replications.flatMap((replication) => SYNC_MODES.map((flush): Setup => ({ nodes, flush, replication })))
}

export function setupName({ nodes, flush, replication }: Setup): string {
  return nodes === 1 ? `1 node, ${flush}` : `${nodes} nodes, ${flush} × ${replication}`
}

/** The mode in words. */
export function modeName({ nodes, flush, replication }: Setup): string {
  return nodes === 1 ? `${flush} flush` : `${flush} flush with ${replication} replication`
}

/** The number of messages that a steady load sends in a loss window. */
export const messagesIn = (windowMs: number, ratePerSecond: number): number =>
  Math.ceil((windowMs * ratePerSecond) / 1_000)

/** A compact name for chart axes. */
export function shortName({ nodes, flush, replication }: Setup): string {
  return nodes === 1 ? flush : `${flush}×${replication}`
}

/**
 * The loss window: messages acknowledged within this time before the fault may be lost (docs/concepts/durability.md). 0
 * means that no loss is allowed.
 */
export function lossWindowMs({ nodes, flush, replication }: Setup, fault: Fault, bounds: Bounds = BOUNDS): number {
  const mode = { flush, replication: nodes > 1 ? replication : 'sync' }
  return faultBound({ fault: INJECTED[fault], mode }, { ...DEFAULT_LIMITS, ...bounds }).ms
}

/** Describes the condition for acknowledging a send. */
export function acknowledgementCondition({ nodes, flush, replication }: Setup): string {
  if (nodes === 1) return flush === 'sync' ? 'on disk' : 'in the page cache'
  const where = flush === 'sync' ? 'on disk' : 'in the page cache'
  if (replication === 'sync') return `${where} on a majority of nodes`
  return flush === 'sync' ? 'on disk on the leader' : 'in the page cache on the leader'
}
