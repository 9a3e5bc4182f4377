/** The results of the workload matrix and of `scaling`, as the files in `bench/results` hold them. */
import { isDeepStrictEqual } from 'node:util'
import * as z from 'zod/mini'
import { Failures } from '../end-to-end/failures.ts'
import { CpuTimes } from './cpu-times.ts'
import { rowOf } from './rows.ts'

/** Rates are per second. */
export const Measurement = z.object({
  sent: z.number(),
  /** The first successful delivery of a message to each group. */
  delivered: z.number(),
  failures: Failures,
  sendP50Ms: z.optional(z.number()),
  sendP99Ms: z.number(),
  /** From the time at which a message is due to its handler. */
  delayP50Ms: z.number(),
  delayP99Ms: z.number(),
  ...CpuTimes.shape,
  /** For `scaling`: the CPU times of one group just before it was limited. */
  unlimited: z.optional(CpuTimes),
  /** The rate at which the backlog was read. */
  backlogRate: z.optional(z.number()),
  /** Of the whole row, with its warm-up: the deliveries that were still due at its end, and the repeated ones. */
  undelivered: z.number(),
  duplicates: z.number(),
  compilingPercent: z.optional(z.number()),
  /** What was busy before the row started, although the benchmark had waited for it. */
  notIdle: z.optional(z.string()),
})
export type Measurement = z.infer<typeof Measurement>

export const Cell = z.object({
  layout: z.string(),
  row: z.string(),
  /** For `scaling`, the text of a `Point`. */
  system: z.string(),
  round: z.number(),
  /** A measurement, or why there is none. */
  outcome: z.union([Measurement, z.string()]),
  build: z.object({ commit: z.string(), node: z.string(), machine: z.string() }),
  /** The command's options, the date and the speed of the disk. */
  conditions: z.string(),
})
export type Cell = z.infer<typeof Cell>

/**
 * The cells of a run, and those of `earlier` runs that may stand beside them: other rows of the same commit, Node.js
 * and machine. A row is replaced for all systems, because its ratios compare measurements of one round.
 */
export function withEarlier(earlier: readonly Cell[], cells: readonly Cell[]): Cell[] {
  const isKept = ({ build, layout, row }: Cell): boolean =>
    // A commit that has local changes or is unknown does not identify the code.
    /^[\da-f]+$/.test(build.commit) &&
    cells.every((cell) => isDeepStrictEqual(cell.build, build) && (cell.layout !== layout || cell.row !== row))
  return [...earlier.filter(isKept), ...cells]
}

/** A send waits for a sync, so a shorter one proves that the system's writes have bypassed the delay. */
export function checkDelay(measurement: Measurement, syncMs: number): Measurement | string {
  const { sendP50Ms = syncMs } = measurement
  if (sendP50Ms >= syncMs) return measurement
  return `a send took ${sendP50Ms.toFixed(1)} ms, so syncs were not delayed by ${syncMs} ms; see testkit/hanging-disk.c`
}

/** The measurements of the cells that match every field of `place`. */
export function measurementsAt(cells: readonly Cell[], place: Place): Measurement[] {
  return cellsAt(cells, place).flatMap(({ outcome }) => (typeof outcome === 'string' ? [] : outcome))
}

export type Place = Partial<Pick<Cell, 'layout' | 'row' | 'system' | 'round'>>

export function cellsAt(cells: readonly Cell[], place: Place): Cell[] {
  const keys = ['layout', 'row', 'system', 'round'] as const
  return cells.filter((cell) => keys.every((key) => (place[key] ?? cell[key]) === cell[key]))
}

/** The delivered rate, without the deliveries beyond what was sent, which only work off the backlog of the warm-up. */
export function sustainedOf(row: string, { sent, delivered }: Measurement): number {
  return Math.min(delivered, sent * (rowOf(row).row?.deliveriesPerSend ?? 1))
}

/** For each round in which both were measured, what `place` sustained as a multiple of what the system `base` did. */
export function ratiosOf(cells: readonly Cell[], place: Place, base: string): number[] {
  return cellsAt(cells, place).flatMap(({ layout, row, round, outcome }) => {
    const [other] = measurementsAt(cells, { layout, row, round, system: base })
    return typeof outcome === 'string' || !other?.delivered ? [] : sustainedOf(row, outcome) / sustainedOf(row, other)
  })
}
