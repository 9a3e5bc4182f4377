/**
 * Preloaded into a process, and active if `STALLS_DIR` is set. Records what may delay its requests: how its main thread
 * spends each timer period, garbage collections, the store's activities and queueing in the thread pool. Needs /proc.
 */
import { access, appendFile, existsSync, openSync, readFileSync, readSync } from 'node:fs'
import { tracingChannel } from 'node:diagnostics_channel'
import { join } from 'node:path'
import { constants, PerformanceObserver } from 'node:perf_hooks'
import { isMainThread } from 'node:worker_threads'
import type { StoreActivity } from '../src/store/common/activities.ts'

/**
 * The variable that names the directory for the records: one file per pid, with a line of JSON for each `ProbeRecord`.
 */
export const STALLS_DIR = 'RAFTMQBENCH_STALLS_DIR'
/** A delivery that takes longer is late. */
export const LATE_MS = 25
/** Records reach the file within this time. */
export const FLUSH_MS = 250

/** In milliseconds of `machineMs`. */
export interface Interval {
  readonly startMs: number
  readonly endMs: number
}

/**
 * The main thread between two timers. Unlike a delay, `cpuMs` does not grow when other processes compete for the CPU.
 */
export type Period = Interval & { readonly kind: 'period'; readonly cpuMs: number; readonly runQueueMs: number }
/** The late deliveries of one period. The interval is that of the slowest. */
export type Late = Interval & { readonly kind: 'late'; readonly count: number }
export type Work = Interval & {
  readonly kind: StoreActivity['activity'] | 'compaction' | 'minorGc' | 'majorGc' | 'threadPool' | 'steal'
}
export type ProbeRecord = Period | Late | Work

export const PERIOD_MS = 10
/** Shorter writes and waits for the thread pool are normal, and are not recorded. */
const SLOW_MS = 5
const SCHEDSTAT = '/proc/thread-self/schedstat'

/** The monotonic clock that all processes of a machine share. */
export const machineMs = (): number => Number(process.hrtime.bigint()) / 1e6
const ORIGIN_MS = machineMs() - performance.now()

export function readProbeRecords(directory: string, pid: number): ProbeRecord[] {
  const file = join(directory, String(pid))
  // The last line is empty or still being written.
  const lines = existsSync(file) ? readFileSync(file, 'latin1').split('\n').slice(0, -1) : []
  return lines.map((line): ProbeRecord => JSON.parse(line))
}

/** The variables with which a node runs the probe. */
export const probeEnvironment = (directory: string): Record<string, string> => ({
  [STALLS_DIR]: directory,
  NODE_OPTIONS: `${process.env['NODE_OPTIONS'] ?? ''} --import=${import.meta.url}`,
})

/** The most CPU time between two timers of the process. Until its first timer, it loads its modules and has no port. */
export function longestStallMs(directory: string, pid: number, sinceMs: number): number {
  const [, ...periods] = readProbeRecords(directory, pid).filter((record) => record.kind === 'period')
  return periods.reduce((ms, { endMs, cpuMs }) => (endMs > sinceMs ? Math.max(ms, cpuMs) : ms), 0)
}

const ignore = (): void => undefined

let late: Late | undefined

/** For load generators. The times are those of `performance.now`. */
export function recordDelivery(dueMs: number, nowMs: number): void {
  if (nowMs - dueMs <= LATE_MS || directory === undefined) return
  const count = (late?.count ?? 0) + 1
  const { startMs, endMs } =
    late !== undefined && late.endMs - late.startMs >= nowMs - dueMs
      ? late
      : { startMs: ORIGIN_MS + dueMs, endMs: ORIGIN_MS + nowMs }
  late = { kind: 'late', startMs, endMs, count }
}

const directory = process.env[STALLS_DIR]
if (directory !== undefined && isMainThread && existsSync(SCHEDSTAT)) probe(join(directory, String(process.pid)))

function probe(path: string): void {
  let records: ProbeRecord[] = []
  const record = (one: ProbeRecord): void => void records.push(one)
  setInterval(() => {
    // A synchronous write would itself stall while the file system commits its journal.
    appendFile(path, records.map((one) => `${JSON.stringify(one)}\n`).join(''), () => undefined)
    records = []
  }, FLUSH_MS).unref()

  watchGarbageCollection(record)
  const checkThreadPool = watchStore(record)
  const file = openSync(SCHEDSTAT, 'r')
  const bytes = Buffer.alloc(64)
  const read = (): { nowMs: number; cpuMs: number; runQueueMs: number } => {
    const [cpu, runQueue] = bytes.toString('latin1', 0, readSync(file, bytes, 0, 64, 0)).split(' ')
    return { nowMs: machineMs(), cpuMs: Number(cpu) / 1e6, runQueueMs: Number(runQueue) / 1e6 }
  }
  let before = read()
  setInterval(() => {
    const now = read()
    const cpuMs = now.cpuMs - before.cpuMs
    const runQueueMs = now.runQueueMs - before.runQueueMs
    record({ kind: 'period', startMs: before.nowMs, endMs: now.nowMs, cpuMs, runQueueMs })
    before = now
    if (late !== undefined) record(late)
    late = undefined
    checkThreadPool(now.nowMs)
  }, PERIOD_MS).unref()
}

function watchGarbageCollection(record: (work: Work) => void): void {
  new PerformanceObserver((list) => {
    for (const entry of list.getEntries()) {
      const detail: unknown = 'detail' in entry ? entry.detail : undefined
      const isMinor =
        detail instanceof Object && 'kind' in detail && detail.kind === constants.NODE_PERFORMANCE_GC_MINOR
      const startMs = ORIGIN_MS + entry.startTime
      record({ kind: isMinor ? 'minorGc' : 'majorGc', startMs, endMs: startMs + entry.duration })
    }
  }).observe({ entryTypes: ['gc'] })
}

/**
 * Returns a function that, during a slow log write, times a trivial job to tell a busy thread pool from a slow disk.
 */
function watchStore(record: (work: Work) => void): (nowMs: number) => void {
  const running = new Map<StoreActivity, number>()
  const channel = tracingChannel<StoreActivity>('raftmq:store')
  channel.subscribe({
    start: (context) => void running.set(context, machineMs()),
    asyncStart(context) {
      const startMs = running.get(context) ?? 0
      const endMs = machineMs()
      running.delete(context)
      if (context.activity !== 'logWrite' || endMs - startMs >= SLOW_MS) {
        record({ kind: context.activity, startMs, endMs })
      }
    },
    end: ignore,
    asyncEnd: ignore,
    error: ignore,
  })
  let isChecking = false
  return (startMs) => {
    const isSlow = ([{ activity }, sinceMs]: [StoreActivity, number]): boolean =>
      activity === 'logWrite' && startMs - sinceMs >= SLOW_MS
    if (isChecking || ![...running].some(isSlow)) return
    isChecking = true
    access(SCHEDSTAT, () => {
      isChecking = false
      const endMs = machineMs()
      if (endMs - startMs >= SLOW_MS) record({ kind: 'threadPool', startMs, endMs })
    })
  }
}
