/** The parameters of a comparison and its ordered list of steps. */
import { type Conditions, DEFAULT_PROFILE, PROFILES } from './profiles.ts'
import { faultsOf, setupName, setupsOf, type Fault, type Setup } from './setups.ts'

export interface Parameters extends Conditions {
  /** Size of the replicated group. A single node is always measured too. */
  readonly nodes: number
  readonly rounds: number
  /** Faults of each kind per setup and round. */
  readonly kills: number
  /** Duration of each measurement. */
  readonly seconds: number
  /** Send rate for the latency and fault tests. */
  readonly ratePerSecond: number
}

/** The load for the throughput test. The latency test uses the same body size. */
export const LOAD = { bodyBytes: 128, producers: 4, inFlight: 1_024 } as const

export const FULL: Parameters = {
  nodes: 3,
  rounds: 3,
  kills: 3,
  seconds: 5,
  ratePerSecond: 2_000,
  ...PROFILES[DEFAULT_PROFILE],
}
export const QUICK: Parameters = { ...FULL, rounds: 1, kills: 1, seconds: 2 }

export type StepKind = 'speed' | Fault

export interface Step {
  /** Starts at 1. */
  readonly round: number
  readonly setup: Setup
  readonly kind: StepKind
}

/** Rounds are the outer loop, so that background noise affects all setups equally. */
export function planSteps({ nodes, rounds }: Parameters): readonly Step[] {
  return Array.from({ length: rounds }, (_, index) => index + 1).flatMap((round) =>
    setupsOf(nodes).flatMap((setup) =>
      (['speed', ...faultsOf(setup)] as const).map((kind): Step => ({ round, setup, kind })),
    ),
  )
}

export const stepKey = ({ round, setup, kind }: Step): string => `${round}/${setupName(setup)}/${kind}`

/** The steps that have no result yet, in plan order. */
export function remaining(parameters: Parameters, done: readonly Step[]): readonly Step[] {
  const keys = new Set(done.map(stepKey))
  return planSteps(parameters).filter((step) => !keys.has(stepKey(step)))
}

export function sameParameters(a: Parameters, b: Parameters): boolean {
  return parametersText(a) === parametersText(b)
}

/** Formats the parameters as command-line options. */
export function parametersText({ nodes, rounds, kills, seconds, ratePerSecond, rttMs, fsyncMs }: Parameters): string {
  return `--nodes ${nodes} --rounds ${rounds} --kills ${kills} --seconds ${seconds} --rate ${ratePerSecond} --rtt-ms ${rttMs} --fsync-ms ${fsyncMs}`
}
