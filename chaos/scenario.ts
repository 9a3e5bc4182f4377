/** A scenario is a hypothesis, a fault and its healing. The scenarios are defined in `scenarios/`. */
import type { Random } from '../src/lib/prng.ts'
import type { NodePlan } from '../src/local-cluster/cluster-plan.ts'
import type { ProcessCluster } from '../src/local-cluster/process-cluster.ts'
import type { Clients } from './consumers/clients.ts'
import { everyFeature, type FeatureName } from './features/index.ts'
import type { Proxies } from './proxies.ts'
import type { TierStore } from './tier-store.ts'
import type { WorkloadName } from './traffic.ts'

export type Family =
  | 'kill'
  | 'features'
  | 'consumers'
  | 'pause'
  | 'restart'
  | 'power'
  | 'disk'
  | 'damage'
  | 'members'
  | 'groups'
  | 'network'
  | 'resources'

export interface Mode {
  readonly flush: 'sync' | 'async'
  readonly replication: 'sync' | 'async'
}

/** The resources available to a fault. */
export interface FaultContext {
  readonly cluster: ProcessCluster
  /** Undefined unless the scenario sets `usesProxies`. */
  readonly proxies: Proxies | undefined
  /** Undefined unless the scenario sets `usesTierStore`. */
  readonly tierStore: TierStore | undefined
  /** The directory of the run, which is kept after a failure. */
  readonly dir: string
  /** Each node's port for the gateway that the scenario or its features need, if any. */
  readonly gatewayPorts: readonly number[]
  /** Undefined unless the scenario sets `usesStockConsumers`. */
  readonly clients: Clients | undefined
  /** Counts from 0. */
  readonly round: number
  readonly random: Random
  readonly mode: Mode
  /** Appends a note to the history. */
  readonly note: (text: string) => void
  readonly sleep: (ms: number) => Promise<void>
  /** Resolves once `count` more messages have been acknowledged. */
  readonly acknowledged: (count: number) => Promise<void>
}

export type OwnRoundContext = Pick<FaultContext, 'dir' | 'round' | 'random' | 'mode' | 'note' | 'sleep'>
export type OwnRoundResult = Readonly<Record<'acknowledged' | 'gapMs' | 'deliveryGapMs' | 'recoveryMs', number>>

/** Undoes a fault. An exception fails the scenario. */
export type Heal = () => Promise<void>

export interface Scenario {
  readonly name: string
  readonly family: Family
  /** The number of the failure mode in the README. */
  readonly number: string
  readonly hypothesis: string
  /** Injects the fault. An exception fails the scenario. */
  readonly fault: (context: FaultContext) => Promise<Heal>
  /** Runs with a cluster, workloads and faults of its own, instead of the plain traffic and `fault`. */
  readonly run?: (dir: string, request: RunRequest) => Promise<Outcome>
  /** Likewise, but runs one round, on a new group (`own-group.ts`). An exception fails the scenario. */
  readonly ownRound?: (context: OwnRoundContext) => Promise<OwnRoundResult>
  /** Feature workloads to run alongside the plain traffic. Default: none. */
  readonly features?: readonly FeatureName[]
  /**
   * `--features` does not apply: the scenario has workloads of its own, or it skews clocks or deletes old messages,
   * which would break their invariants.
   */
  readonly skipsFeatures?: boolean
  /** Overrides the mode given on the command line. */
  readonly mode?: Mode
  /** Takes ten minutes or more, or builds the previous release, so it runs only by name or with `--long`. */
  readonly isLong?: boolean
  /** How long to hold the fault. 0 if `fault` controls its own duration. */
  readonly holdMs: number
  /** Time allowed from the end of healing until sends are acknowledged and every node is ready. */
  readonly recoverWithinMs: number
  /**
   * The longest allowed time without an acknowledgement, or without a delivery. A stock consumer also gets the time
   * that its own pauses and timeouts take. If the fault itself causes an outage, see `outageMs`.
   */
  readonly maxGapMs: number
  /** For how long a node keeps its clients' connections open without responding. Default: 0. */
  readonly silentMs?: number
  /** Every send of our client must be acknowledged. */
  readonly acknowledgesAll?: boolean
  /** Default: 3. */
  readonly nodes?: number
  /** The build that creates the group. Default: this one. */
  readonly firstDistDir?: () => Promise<string>
  /** Nodes hold unsynced writes in memory, so `kill -9` simulates a power failure. */
  readonly discardUnsynced?: boolean
  readonly usesProxies?: boolean
  /** The nodes get an S3 server behind Toxiproxy as their `tierUrl`. */
  readonly usesTierStore?: boolean
  /** Runs stock consumers, so it needs a JDK and Maven, and the nodes serve gRPC. */
  readonly usesStockConsumers?: boolean
  readonly properties?: (id: string, plans: readonly NodePlan[]) => readonly (readonly [key: string, value: string])[]
  /** Additional environment variables for a node's process. */
  readonly environment?: (plan: NodePlan) => Readonly<Record<string, string>>
  /** Do not compare the logs on disk, because segments were deleted or a node is gone. */
  readonly skipsLogs?: boolean
  /** Retention deletes old messages during the run, so they are not expected in the final read. */
  readonly deletesOldMessages?: boolean
  /** Run in private network and mount namespaces, so that changes to links and mounts do not outlive the run. */
  readonly ownNamespaces?: boolean
  /** Returns the reason why the scenario cannot run on this machine, or undefined. */
  readonly skipReason?: () => string | undefined
}

export interface RunRequest {
  readonly scenario: Scenario
  readonly workload: WorkloadName
  readonly mode: Mode
  /** Rounds repeat for this long. At least one round runs. */
  readonly ms: number
  readonly maxRounds: number
  readonly seed: number
  readonly ratePerSecond: number
  /** Acknowledgements to wait for before and after each fault. */
  readonly acks: number
  readonly keep: boolean
  /** See `--disk-hook`. */
  readonly diskHook?: string | undefined
  /** Called periodically with a one-line progress report. */
  readonly onProgress: (line: string) => void
}

export interface Round {
  readonly gapMs: number
  readonly deliveryGapMs: number
  /** Time from the end of healing until sends are acknowledged again. */
  readonly recoveryMs: number
  /** Acknowledged messages lost in this round. */
  readonly lost: number
  /** See `RoundLoss`. */
  readonly lostMs: number
}

export interface Result {
  readonly scenario: string
  readonly workload: WorkloadName
  readonly family: string
  readonly outcome: 'passed' | 'failed' | 'skipped'
  /** The violations, or the reason for skipping. */
  readonly reasons: readonly string[]
  readonly mode: Mode
  readonly seed: number
  readonly rounds: readonly Round[]
  /** The mode's loss bound in milliseconds of acknowledgements. 0 if it allows no loss. */
  readonly mayLoseMs: number
  readonly acknowledged: number
  readonly failed: number
  readonly indeterminate: number
  readonly lost: number
  readonly seconds: number
  /** Background CPU utilization before the run, from 0 to 1. */
  readonly busyBefore: number
  /** Acknowledgements per 100 ms. */
  readonly timeline: readonly number[]
  readonly notes: readonly { readonly atMs: number; readonly text: string }[]
  /** The counts and the resource usage of an endurance run. */
  readonly summary?: readonly string[]
}

/** What a scenario with its own `run` reports. */
export type Outcome = Pick<
  Result,
  'reasons' | 'rounds' | 'acknowledged' | 'failed' | 'indeterminate' | 'timeline' | 'notes' | 'summary'
>

/** An election (1 s), an attempt at the old leader (3 s) and a route refresh (2 s). */
export const FAILOVER_MS = 6_000
/** For killed nodes to start at once and replay their logs. No timeout bounds this. */
export const RESTART_MS = 10_000

/** The limit on the gaps of a fault that takes the quorum away for `heldMs`, and then restarts the nodes. */
export const outageMs = (heldMs: number): number => heldMs + RESTART_MS + FAILOVER_MS

/** Only a hang exceeds this. */
const EVENTUALLY_MS = 300_000

/** The same faults and checks of safety, without the limits on the outage and on the time to recover. */
export function untimed(scenario: Scenario): Scenario {
  return { ...scenario, maxGapMs: Infinity, recoverWithinMs: Math.max(scenario.recoverWithinMs, EVENTUALLY_MS) }
}

/** Enables all features if the scenario allows it. */
export function withFeatures(scenario: Scenario): Scenario {
  return scenario.skipsFeatures === true ? scenario : { ...scenario, features: everyFeature }
}
