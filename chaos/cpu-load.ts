/** Measures background CPU load. Gap measurements are unreliable on a busy machine. */
import { cpus } from 'node:os'
import { sleep, systemClock } from '../src/lib/clock.ts'

const SAMPLE_MS = 1_000
/** Above this utilization, gaps reflect the machine rather than the cluster. */
const BUSY_THRESHOLD = 0.5

/** CPU utilization over all cores, from 0 to 1. */
export async function cpuUtilization(): Promise<number> {
  const before = times()
  await sleep(systemClock, SAMPLE_MS)
  const after = times()
  return 1 - (after.idle - before.idle) / Math.max(1, after.all - before.all)
}

export const isBusy = (share: number): boolean => share > BUSY_THRESHOLD

function times(): { readonly idle: number; readonly all: number } {
  const each = cpus().map((cpu) => cpu.times)
  const idle = each.reduce((sum, time) => sum + time.idle, 0)
  const busy = each.reduce((sum, { user, nice, sys, irq }) => sum + user + nice + sys + irq, 0)
  return { idle, all: idle + busy }
}
