/**
 * The schedule of a speed step: the choice of the rate, a warm-up, the latency rounds and the throughput rounds. A
 * round switches one group through all modes within a second or two, so that they meet the same processes, the same
 * leader and nearly the same background load.
 */
import type { Clock } from '../../lib/clock.ts'
import { rateFrom } from '../load/sustained-rate.ts'
import { comparedGroupErrors } from './group.ts'
import { MIN_ROUNDS, orderInRound } from './noise.ts'
import { type Parameters, ROUNDS_PER_STEP } from './plan.ts'
import type { Measurement, SpeedResult } from './results.ts'
import { modeName, type Setup, setupsOf } from './setups.ts'

/** On the monotonic clock. */
export interface Deadlines {
  readonly plannedMs: number
  /** The rounds without which the step would be useless may run until then. */
  readonly latestMs: number
}

/** Sends to one group, in the mode that it was last switched to. */
export interface Meter {
  switchTo(setup: Setup): Promise<void>
  /** As `sustainedRate`. */
  sustainedRate(offeredPerSecond: number): Promise<number>
  /** At the maximum rate if `ratePerSecond` is undefined. */
  measure(seconds: number, ratePerSecond: number | undefined): Promise<Omit<Measurement, 'round' | 'setup'>>
}

export interface SpeedRoundsDeps {
  readonly clock: Pick<Clock, 'monotonicMs'>
  readonly parameters: Pick<Parameters, 'nodes' | 'rounds' | 'seconds' | 'ratePerSecond' | 'isRateGiven'>
  /** The first round of the step. */
  readonly round: number
  readonly deadlines: Deadlines
  /** Reports the current activity. */
  readonly print: (text: string) => void
}

/** A throughput measurement is this many times as long as one of latency, because it first has to fill the pipeline. */
export const SATURATED_LENGTH = 2

/** The throughput rounds that accompany `rounds` of latency. They are fewer, because they take longer. */
export const saturatedRounds = (rounds: number): number =>
  Math.floor(rounds / ROUNDS_PER_STEP) * MIN_ROUNDS + Math.min(MIN_ROUNDS, rounds % ROUNDS_PER_STEP)

/**
 * New processes need seconds to compile their hot code, and no fixed time would suit every machine. The warm-up ends
 * with the first round whose throughput does not exceed that of the previous one by `gain`.
 */
const WARM_UP = { maxRounds: 5, gain: 1.1 }
/** The part of the remaining time that each phase may take. The throughput rounds get the rest. */
const SHARE = { warmUp: 0.2, paced: 0.6 }

/** @throws `COMPARE_RATE` */
export async function speedRounds(
  meter: Meter,
  deps: SpeedRoundsDeps,
): Promise<Pick<SpeedResult, 'paced' | 'saturated' | 'ratePerSecond'>> {
  const { clock, parameters, deadlines, print } = deps
  const setups = setupsOf(parameters)
  /** The mean of the current phase, or of the previous one until its first round has ended. */
  let roundMs = 0

  /** Runs up to `most` rounds. After the first `least`, it starts only those that fit in its share of the time. */
  async function phase(
    name: string,
    { least, most, share }: { readonly least: number; readonly most: number; readonly share: number },
    ratePerSecond: number | undefined,
    isDone: (rounds: readonly (readonly Measurement[])[]) => boolean = () => false,
  ): Promise<readonly Measurement[]> {
    const startMs = clock.monotonicMs()
    const plannedMs = startMs + share * (deadlines.plannedMs - startMs)
    const seconds = parameters.seconds * (ratePerSecond === undefined ? SATURATED_LENGTH : 1)
    const rounds: Measurement[][] = []
    while (rounds.length < most && !isDone(rounds)) {
      const isLate = clock.monotonicMs() + roundMs > (rounds.length < least ? deadlines.latestMs : plannedMs)
      // Without any latency there would be no chart, so only the time limit itself can stop its first round.
      if (isLate && (ratePerSecond === undefined || rounds.length > 0)) break
      print(`${name}, round ${rounds.length + 1}`)
      const round = deps.round + rounds.length
      const measurements: Measurement[] = []
      for (const setup of orderInRound(setups, round)) {
        await meter.switchTo(setup)
        measurements.push({ round, setup, ...(await meter.measure(seconds, ratePerSecond)) })
      }
      rounds.push(measurements)
      roundMs = (clock.monotonicMs() - startMs) / rounds.length
    }
    return rounds.flat()
  }

  print('finding the rate')
  const ratePerSecond = await commonRate(meter, parameters)
  await phase('warm-up', { least: 0, most: WARM_UP.maxRounds, share: SHARE.warmUp }, undefined, isWarm)
  // Latency precedes throughput, so that it does not meet what a saturating load has left behind in every round.
  const most = Math.min(ROUNDS_PER_STEP, parameters.rounds - deps.round + 1)
  const paced = await phase('latency', { least: MIN_ROUNDS, most, share: SHARE.paced }, ratePerSecond)
  const saturated = await phase('throughput', { least: 1, most: saturatedRounds(most), share: 1 }, undefined)
  return { ratePerSecond, paced, saturated }
}

function isWarm(rounds: readonly (readonly Measurement[])[]): boolean {
  const [previous, last] = rounds
    .slice(-2)
    .map((round) => round.reduce((sum, { acknowledged, seconds }) => sum + acknowledged / seconds, 0))
  return previous !== undefined && last !== undefined && last <= WARM_UP.gain * previous
}

/** Each mode is offered only what the earlier ones have sustained, so most of them pass at once. */
async function commonRate(meter: Meter, parameters: SpeedRoundsDeps['parameters']): Promise<number> {
  const givenPerSecond = parameters.isRateGiven ? parameters.ratePerSecond : undefined
  let slowest = ''
  const sustainedByAll = async (offeredPerSecond: number): Promise<number> => {
    let lowest = offeredPerSecond
    for (const setup of setupsOf(parameters)) {
      if (lowest < (givenPerSecond ?? 1)) break
      await meter.switchTo(setup)
      const sustained = await meter.sustainedRate(lowest)
      if (sustained < lowest) slowest = modeName(setup)
      lowest = sustained
    }
    return lowest
  }
  const request = { givenPerSecond, defaultPerSecond: parameters.ratePerSecond }
  const { ratePerSecond, problem } = await rateFrom(sustainedByAll, request)
  if (problem !== null) throw comparedGroupErrors.create('COMPARE_RATE', `inconclusive: in ${slowest}, ${problem}`)
  return ratePerSecond
}
