/**
 * Runs a scenario with a leader failure injected at every step, and with every possible number of that leader's
 * in-flight entries surviving on a majority.
 */
import { errorMessage } from '../../../../src/lib/errors.ts'
import { Group, type GroupSetup } from './group.ts'
import type { Failure, Step } from './leader.ts'

export interface Scenario<Result> extends GroupSetup {
  /** Performs the client actions and advances time. */
  run(group: Group): Promise<Result>
  /** Throws if the outcome is wrong. */
  check(group: Group, result: Result): void
}

/**
 * The failure modes: one crash, three consecutive crashes at the same step, or a deposed leader that is re-elected
 * immediately or after another node has led for a while.
 */
export const failureModes = [
  'one leader crashes',
  'three leaders crash',
  'a leader is deposed briefly',
  'a leader is deposed for a while',
] as const
export type FailureMode = (typeof failureModes)[number]

const failurePlans: Readonly<Record<FailureMode, (point: Pick<Failure, 'step' | 'kept'>) => readonly Failure[]>> = {
  'one leader crashes': (point) => [{ ...point, kind: 'crashes' }],
  'three leaders crash': (point) => Array.from({ length: 3 }, () => ({ ...point, kind: 'crashes' })),
  'a leader is deposed briefly': (point) => [{ ...point, kind: 'deposed', returnMs: 0 }],
  'a leader is deposed for a while': (point) => [{ ...point, kind: 'deposed', returnMs: 700 }],
}

export interface Explored {
  readonly runs: number
  readonly steps: readonly Step[]
}

/** Throws an error that lists the first failing runs. */
export async function explore<Result>(scenario: Scenario<Result>, mode: FailureMode): Promise<Explored> {
  const steps = await runOnce(scenario, [])
  const failures: string[] = []
  let runs = 0
  for (const [at, { action, inFlight }] of steps.entries()) {
    for (let kept = 0; kept <= inFlight; kept++) {
      runs++
      try {
        await runOnce(scenario, failurePlans[mode]({ step: at + 1, kept }))
      } catch (error) {
        failures.push(`at step ${at + 1} (${action}), ${kept} of ${inFlight} entries kept: ${errorMessage(error)}`)
      }
    }
  }
  if (failures.length > 0) {
    throw new Error(`${failures.length} of ${runs} runs failed, starting with:\n${failures.slice(0, 5).join('\n')}`)
  }
  return { runs, steps }
}

async function runOnce<Result>(scenario: Scenario<Result>, all: readonly Failure[]): Promise<readonly Step[]> {
  const group = new Group(scenario, all)
  try {
    const result = await scenario.run(group)
    scenario.check(group, result)
    const differences = group.differences()
    if (differences.length > 0) {
      throw new Error(`the last leader's tables differ from a replay of the log: ${differences.join()}`)
    }
    return group.steps
  } finally {
    group.close()
  }
}
