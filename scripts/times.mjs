// The wall and CPU time of steps and test files, as tab-separated rows of a name and two numbers of seconds.
import { appendFileSync, existsSync, readFileSync, writeFileSync } from 'node:fs'

const HEADER = 'name\twallSeconds\tcpuSeconds\n'
/** Linux reports CPU time in these units on every architecture (USER_HZ). */
const TICKS_PER_SECOND = 100

/** The CPU time of this process and of its descendants that have exited. Only Linux tells the latter. */
function cpuSeconds() {
  if (process.platform !== 'linux') return Number.NaN
  const stat = readFileSync('/proc/self/stat', 'utf8')
  // utime, stime, cutime and cstime of proc_pid_stat(5). The command's name before them may have spaces.
  const ticks = stat
    .slice(stat.lastIndexOf(')') + 2)
    .split(' ')
    .slice(11, 15)
  return ticks.reduce((sum, value) => sum + Number(value), 0) / TICKS_PER_SECOND
}

/** Returns a function that reads the time since this call. */
export function startStopwatch() {
  const startMs = performance.now()
  const startCpuSeconds = cpuSeconds()
  return () => ({ wallSeconds: (performance.now() - startMs) / 1000, cpuSeconds: cpuSeconds() - startCpuSeconds })
}

const rowOf = (name, { wallSeconds, cpuSeconds = Number.NaN }) =>
  `${name}\t${wallSeconds.toFixed(1)}\t${Number.isNaN(cpuSeconds) ? '' : cpuSeconds.toFixed(1)}\n`

/** Adds a row to the file that `.ci/run` names in TIMES_FILE, if any. */
export function recordTime(name, time) {
  if (process.env.TIMES_FILE) appendFileSync(process.env.TIMES_FILE, rowOf(name, time))
}

/** The times in a file by name, of which the last counts. A missing file has none. */
export function readTimes(path) {
  const rows = existsSync(path) ? readFileSync(path, 'utf8').replace(HEADER, '').split('\n').slice(0, -1) : []
  return new Map(
    rows
      .map((row) => row.split('\t'))
      .map(([name, wall, cpu]) => [name, { wallSeconds: Number(wall), ...(cpu && { cpuSeconds: Number(cpu) }) }]),
  )
}

export function writeTimes(path, times) {
  const rows = [...times].sort(([a], [b]) => a.localeCompare(b, 'en')).map(([name, time]) => rowOf(name, time))
  writeFileSync(path, HEADER + rows.join(''))
}
