/** Starts and stops fault injection. */
import { Steps, stepRandom } from '../runtime/steps.ts'
import { healthyDisk } from './disk.ts'
import { healthyNetwork } from './network.ts'
import { allActions, drawCrashesAfterSend, drawDisks, drawNetwork, type Plan, type ActionName } from './plan.ts'
import type { Simulation } from './simulation.ts'

export interface FaultInjectionOptions {
  readonly sim: Simulation
  readonly seed: number
  readonly plan: Plan
  readonly without: ReadonlySet<number>
}

/** Steps that configure faults for the whole run. */
const setupSteps = { 1: drawNetwork, 2: drawDisks, 3: drawCrashesAfterSend } as const

/** Schedules proposals and faults for the duration of the plan. */
export function startFaults({ sim, seed, plan, without }: FaultInjectionOptions): Steps<ActionName> {
  for (const [step, draw] of Object.entries(setupSteps)) {
    if (!without.has(Number(step))) draw(sim, stepRandom(seed, Number(step)))
  }
  return new Steps<ActionName>({
    ...plan,
    scheduler: sim.scheduler,
    seed,
    without,
    act(name, step, random) {
      if (name !== 'propose' && name !== 'read') {
        sim.note(`-- ${step} ${name}`)
        sim.counts.add(name)
      }
      sim.guard(() => allActions[name](sim, random))
    },
  })
}

/** Heals all faults and restarts stopped nodes. */
export function stopFaults(sim: Simulation): void {
  sim.crashAfterSend = undefined
  sim.network.partitions.heal()
  sim.network.faults = healthyNetwork
  for (const id of sim.ids) {
    const machine = sim.machine(id)
    machine.faults = healthyDisk
    machine.disk.failNextSync = false
    machine.disk.nextSyncMs = undefined
    sim.boot(id)
    const { process: running } = machine
    running?.clock.input(() => running.replica.setHealth({ diskFull: false, unrepairableIndex: undefined }))
  }
}
