/** The parameters of a comparison and its ordered list of steps. */
import { type Conditions, DEFAULT_PROFILE, PROFILES } from './profiles.ts'
import { faultsOf, setupName, setupsOf, type Fault, type Setup, type Subject } from './setups.ts'

export interface Parameters extends Conditions, Subject {
  readonly rounds: number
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
export function planSteps(parameters: Parameters): readonly Step[] {
  return Array.from({ length: parameters.rounds }, (_, index) => index + 1).flatMap((round) =>
    setupsOf(parameters).flatMap((setup) =>
      (['speed', ...faultsOf(setup, parameters)] as const).map((kind): Step => ({ round, setup, kind })),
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
export function parametersText(parameters: Parameters): string {
  const { nodes, rounds, kills, seconds, ratePerSecond, rttMs, fsyncMs, running } = parameters
  const load = `--rounds ${rounds} --kills ${kills} --seconds ${seconds} --rate ${ratePerSecond}`
  if (running !== undefined) return `--broker ${running.broker} ${load}`
  return `--nodes ${nodes} ${load} --rtt-ms ${rttMs} --fsync-ms ${fsyncMs}`
}
