/**
 * What the host of a virtual machine keeps back: time in which a processor had work and was not run. No load average shows it,
 * and it comes and goes within minutes.
 */
import { readFileSync } from 'node:fs'

/** Gives the percentage of all processors' time that was stolen since this call; undefined where the system does not say. */
export function stolenFromNow(readStat: () => string | undefined = readProcStat): () => number | undefined {
  const before = ticksOf(readStat())
  return () => {
    const after = ticksOf(readStat())
    if (before === undefined || after === undefined || after.all === before.all) return undefined
    return Math.round((1_000 * (after.stolen - before.stolen)) / (after.all - before.all)) / 10
  }
}

/** proc_stat(5), first line: `cpu user nice system idle iowait irq softirq steal`; guests, behind these, are part of the first two. */
function ticksOf(stat: string | undefined): { readonly all: number; readonly stolen: number } | undefined {
  const ticks = /^cpu +((?:\d+ ){7}\d+)/
    .exec(stat ?? '')?.[1]
    ?.split(' ')
    .map(Number)
  const stolen = ticks?.at(-1)
  if (ticks === undefined || stolen === undefined) return undefined
  return { all: ticks.reduce((sum, part) => sum + part), stolen }
}

function readProcStat(): string | undefined {
  try {
    return readFileSync('/proc/stat', 'latin1')
  } catch {
    return undefined
  }
}
