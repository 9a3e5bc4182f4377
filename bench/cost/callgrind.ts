/** Runs callgrind and reads its output (valgrind.org/docs/manual/cl-format.html). */
import { globSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'

/** V8 then lists the addresses of the functions that it compiles. */
export const PROFILE_FLAGS = ['--perf-basic-prof', '--no-logfile-per-isolate']
const PROFILE_ROWS = 150

export const callgrindOptions = (dir: string): readonly string[] => [
  '--quiet',
  '--tool=callgrind',
  `--callgrind-out-file=${join(dir, 'callgrind')}`,
  '--instr-atstart=no',
  '--separate-threads=yes',
  // A process that has run for long compiles nothing more.
  '--toggle-collect=v8::internal::Compiler::CompileOptimized*',
  '--collect-atstart=yes',
  '--dump-instr=yes',
  '--dump-line=no',
  '--compress-pos=no',
  '--compress-strings=no',
]

/** The first call starts the counting on all threads. A later one writes the count of its own thread. */
export function signalCallgrind(addon: string | undefined): void {
  if (addon !== undefined) process.dlopen({ exports: {} }, addon)
}

/** What the main thread has written, and then each I/O thread. */
const dumpsIn = (dir: string): string[] =>
  globSync('callgrind.*-*', { cwd: dir })
    .toSorted()
    .map((name) => readFileSync(join(dir, name), 'utf8'))

/** Of the main thread, and then of each I/O thread. */
export const countedInstructions = (dir: string): number[] =>
  dumpsIn(dir).map((dump) => Number(/^totals: (\d+)/m.exec(dump)?.[1]))

/** V8 aligns code to 32 bytes. */
const slotOf = (address: number): number => Math.floor(address / 32)

/** Returns a function that names the compiled JavaScript function at an address. */
function compiledFunctions(pid: number): (address: number) => string | undefined {
  const path = `/tmp/perf-${pid}.map`
  const names = new Map<number, string>()
  // A later function replaces one that was collected.
  for (const [, start = '', size = '', name = ''] of readFileSync(path, 'utf8').matchAll(/^(\w+) (\w+) (.*)$/gm)) {
    if (!/^(JS|LazyCompile|Function|RegExp)/.test(name)) continue
    const first = Number.parseInt(start, 16)
    const short = name.replace(/file:\S*\/cost\//, '')
    for (let slot = slotOf(first); slot <= slotOf(first + Number.parseInt(size, 16) - 1); slot++) names.set(slot, short)
  }
  rmSync(path)
  return (address) => names.get(slotOf(address))
}

/** Instructions per message by function: its own, and for JavaScript also those with everything that it calls. */
export function profileText(dir: string, pid: number, messages: number): string {
  const compiledAt = compiledFunctions(pid)
  return dumpsIn(dir)
    .map((dump, at) => `${at === 0 ? 'Main thread' : `I/O thread ${at}`}\n${threadProfile(dump, compiledAt, messages)}`)
    .join('\n')
}

function threadProfile(dump: string, compiledAt: (address: number) => string | undefined, messages: number): string {
  const own = new Map<string, number>()
  const inclusive = new Map<string, number>()
  let symbol = ''
  let isCall = false
  for (const line of dump.split('\n')) {
    if (line.startsWith('fn=')) symbol = line.slice(3).replace(/'\d+$/, '').slice(0, 110)
    if (line.startsWith('0x')) {
      const [address = 0, count = 0] = line.split(' ').map(Number)
      const compiled = compiledAt(address)
      if (!isCall) own.set(compiled ?? symbol, (own.get(compiled ?? symbol) ?? 0) + count)
      if (compiled !== undefined) inclusive.set(compiled, (inclusive.get(compiled) ?? 0) + count)
    }
    isCall = line.startsWith('calls=')
  }
  const table = (counts: ReadonlyMap<string, number>): string[] =>
    [...counts]
      .sort((a, b) => b[1] - a[1])
      .slice(0, PROFILE_ROWS)
      .map(([name, count]) => `${String(Math.round(count / messages)).padStart(8)}  ${name}`)
  return ['With callees:', ...table(inclusive), 'Own:', ...table(own)].join('\n')
}
