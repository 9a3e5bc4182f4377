/**
 * Collects the samples of memory, file descriptors, disk space and tables after each round, and judges whether they
 * level off.
 */
import { readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { median } from '../../src/tools/report/statistics.ts'

/**
 * The growth that counts as noise: a share of the earlier value, plus an amount. A unit without one is only reported.
 */
const TOLERANCES = {
  // Compiled code still grows a little, because rare faults reach new paths.
  'MB of heap after a collection': { percent: 5, amount: 2 },
  'MB of heap without compiled code': { percent: 2, amount: 1 },
  'MB of buffers after a collection': { percent: 5, amount: 4 },
  // The threads of script filters come and go, and the allocator keeps some of what is freed.
  'MB of memory': { percent: 10, amount: 16 },
  // Memory falls with each restart, so a third with many restarts is no fair baseline.
  'MB of memory between restarts': { percent: 10, amount: 16, isFromHigherThird: true },
  descriptors: { percent: 10, amount: 8 },
  // The checkpoint holds the open block of the key index up to twice, and that block takes many rounds to fill.
  'MB of disk': { percent: 10, amount: 2 },
  'MB of objects': { percent: 10, amount: 8 },
  MB: undefined,
} as const
/** With fewer samples, caches are still filling and a median means little. */
export const MIN_SAMPLES = 18

type Unit = keyof typeof TOLERANCES

const kibibytes = (pid: number | undefined): number =>
  Number(/VmRSS:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1])

export class Usage {
  readonly #series = new Map<string, { readonly unit: Unit; readonly values: number[] }>()
  readonly #rows = new Map<string, ReadonlyMap<string, number>[]>()
  readonly #fills = new Map<string, number>()

  add(subject: string, unit: Unit, value: number): void {
    this.#series.getOrInsertComputed(`${subject}, ${unit}`, () => ({ unit, values: [] })).values.push(value)
  }

  /** Records the largest of the processes. Does nothing without `/proc`. */
  addProcesses(subject: string, pids: readonly (number | undefined)[], memoryUnit: Unit = 'MB of memory'): void {
    if (process.platform !== 'linux') return
    this.add(subject, memoryUnit, (Math.max(...pids.map(kibibytes)) * 1_024) / 1e6)
    this.add(subject, 'descriptors', Math.max(...pids.map((pid) => readdirSync(`/proc/${pid}/fd`).length)))
  }

  /** Records the largest of the directories. */
  addDirectories(subject: string, unit: Unit, dirs: readonly string[]): void {
    this.add(subject, unit, Math.max(...dirs.map(bytesIn)) / 1e6)
  }

  /** Records the rows of each table. They are not judged, because some tables only approach a fixed limit. */
  addRows(subject: string, rows: ReadonlyMap<string, number>): void {
    this.#rows.getOrInsertComputed(subject, () => []).push(rows)
  }

  /** Records which fraction of a budget is used. */
  addFill(budget: string, fraction: number): void {
    this.#fills.set(budget, Math.max(fraction, this.#fills.get(budget) ?? 0))
  }

  /**
   * The median of each third of the run. The first is the warm-up, and the last must not exceed the second by more than
   * noise.
   */
  report(): { readonly lines: readonly string[]; readonly violations: readonly string[] } {
    const lines: string[] = []
    const violations: string[] = []
    for (const [name, { unit, values }] of this.#series) {
      const medians = thirdsOf(values)
      const text = `${name}: ${medians.map((value) => value.toFixed(1)).join(', ')}`
      const [first = 0, middle, last] = medians
      if (middle === undefined || last === undefined) {
        lines.push(text)
        continue
      }
      const tolerance = TOLERANCES[unit]
      const line = `${text} in the thirds of the run, at most ${Math.max(...values).toFixed(1)}`
      if (tolerance === undefined) {
        lines.push(line)
        continue
      }
      const baseline = 'isFromHigherThird' in tolerance ? Math.max(first, middle) : middle
      const isLevel = last <= baseline * (1 + tolerance.percent / 100) + tolerance.amount
      lines.push(`${line}; ${isLevel ? 'level' : 'not level'} within ${tolerance.percent}% + ${tolerance.amount}`)
      if (!isLevel) violations.push(`no leveling off: ${line}`)
    }
    if ([...this.#series.values()].some(({ values }) => values.length < MIN_SAMPLES)) {
      lines.push(`these are the last values; growth is judged from ${MIN_SAMPLES} rounds on`)
    }
    return { lines: [...lines, ...this.#tableLines()], violations }
  }

  *#tableLines(): Iterable<string> {
    for (const [subject, samples] of this.#rows) {
      const names = [...new Set(samples.flatMap((rows) => [...rows.keys()]))].sort()
      const items = names.flatMap((name) => {
        const medians = thirdsOf(samples.map((rows) => rows.get(name) ?? 0)).map(Math.round)
        return medians.some((rows) => rows > 0) ? `${name} ${medians.join('/')}` : []
      })
      yield `${subject}${samples.length < MIN_SAMPLES ? '' : ', by third'}: ${items.join(', ')}`
    }
    const fills = [...this.#fills].filter(([, fraction]) => fraction > 0).sort((a, b) => b[1] - a[1])
    if (fills.length > 0) {
      yield `highest use of each budget: ${fills.map(([name, fraction]) => `${name} ${(100 * fraction).toFixed(1)}%`).join(', ')}`
    }
  }
}

/** The median of each third, or only the last value if there are too few. */
function thirdsOf(values: readonly number[]): number[] {
  if (values.length < MIN_SAMPLES) return values.slice(-1)
  const third = values.length / 3
  return [0, 1, 2].map((at) => median(values.slice(Math.round(at * third), Math.round((at + 1) * third))))
}

/** Files may disappear meanwhile. */
function bytesIn(path: string): number {
  try {
    const stats = statSync(path)
    return stats.isDirectory()
      ? readdirSync(path).reduce((sum, name) => sum + bytesIn(join(path, name)), 0)
      : stats.size
  } catch {
    return 0
  }
}
