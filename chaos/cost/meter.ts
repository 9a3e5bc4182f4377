/**
 * Measures the CPU time and the memory of event loop turns, and finds the function that a long turn spent its time in.
 */
import { existsSync, openSync, readSync } from 'node:fs'
import { Session } from 'node:inspector/promises'
import { getHeapStatistics } from 'node:v8'

export interface Cost {
  /** The CPU time of the longest turn. */
  readonly turnMs: number
  /** When that turn began and ended, by `process.hrtime`. */
  readonly turnSpanMs: readonly [number, number]
  /** The CPU time of all turns that did more than wait. */
  readonly cpuMs: number
  /** The greatest growth of the heap and of buffers. */
  readonly memoryBytes: number
}

/** A turn that takes less has only run timers. */
const IDLE_TURN_MS = 0.4

export function cpuMs(): number {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1_000
}

const wallMs = (): number => Number(process.hrtime.bigint()) / 1e6

const SCHEDSTAT = '/proc/thread-self/schedstat'
/** Linux adds to the CPU time of a running thread only at each tick. */
const TICK_MS = 4
const schedstat = existsSync(SCHEDSTAT) ? openSync(SCHEDSTAT, 'r') : undefined
const line = Buffer.alloc(64)

/** None of these is the CPU time of this thread with a fine resolution, but each is an upper bound of it. */
interface Times {
  readonly processMs: number
  readonly wallMs: number
  readonly threadMs: number
}

function times(): Times {
  const processMs = cpuMs()
  const text = schedstat === undefined ? '' : line.toString('latin1', 0, readSync(schedstat, line, 0, line.length, 0))
  return { processMs, wallMs: wallMs(), threadMs: Number.parseInt(text) / 1e6 || processMs }
}

const elapsedMs = (start: Times, end: Times): number =>
  Math.min(end.processMs - start.processMs, end.wallMs - start.wallMs, end.threadMs - start.threadMs + TICK_MS)

function memoryBytes(): number {
  const heap = getHeapStatistics()
  return heap.used_heap_size + heap.external_memory
}

/** A timer runs at most once in a turn, so the time between two calls is what Raft's timers would wait. */
export class Meter {
  readonly #timer = setInterval(() => this.#endTurn(), 1)
  #start = times()
  #excludedMs = 0
  #baseBytes = memoryBytes()
  #cost: Cost = { turnMs: 0, turnSpanMs: [0, 0], cpuMs: 0, memoryBytes: 0 }
  #idleTurns = 0
  #onTurn: (() => void) | undefined

  /** Returns the cost since the previous call. */
  take(): Cost {
    this.#endTurn(true)
    const cost = this.#cost
    this.#cost = { turnMs: 0, turnSpanMs: [0, 0], cpuMs: 0, memoryBytes: 0 }
    this.#baseBytes = memoryBytes()
    this.#idleTurns = 0
    return cost
  }

  /** Runs the fuzzer's own work, which shares the thread with the servers. */
  exclude<T>(work: () => T): T {
    const before = times()
    const beforeBytes = memoryBytes()
    try {
      return work()
    } finally {
      this.#excludedMs += elapsedMs(before, times())
      this.#baseBytes += Math.max(0, memoryBytes() - beforeBytes)
    }
  }

  /**
   * Resolves after as many consecutive idle turns as `turns` returns, or after `cpuMsMax` of work. One caller may wait
   * at a time.
   */
  idle(turns: () => number, cpuMsMax: number): Promise<void> {
    return new Promise((resolve) => {
      this.#onTurn = () => (this.#idleTurns >= turns() || this.#cost.cpuMs > cpuMsMax) && resolve()
    })
  }

  close(): void {
    clearInterval(this.#timer)
  }

  #endTurn(isLast = false): void {
    const start = this.#start
    const end = times()
    const turnMs = elapsedMs(start, end) - this.#excludedMs
    this.#excludedMs = 0
    const isIdle = turnMs < IDLE_TURN_MS
    const cost = this.#cost
    this.#idleTurns = isIdle ? this.#idleTurns + 1 : 0
    if (!isIdle || isLast) {
      this.#cost = {
        turnMs: Math.max(turnMs, cost.turnMs),
        turnSpanMs: turnMs > cost.turnMs ? [start.wallMs, end.wallMs] : cost.turnSpanMs,
        cpuMs: cost.cpuMs + turnMs,
        memoryBytes: Math.max(cost.memoryBytes, memoryBytes() - this.#baseBytes),
      }
    }
    this.#start = end
    this.#onTurn?.()
  }
}

const FUNCTIONS_SHOWN = 8

/**
 * Profiles `run`, which returns a span of time. Resolves with the project's functions that were running then, most
 * often first.
 */
export async function profile(run: () => Promise<Cost['turnSpanMs']>): Promise<string[]> {
  const session = new Session()
  session.connect()
  try {
    await session.post('Profiler.enable')
    await session.post('Profiler.start')
    const startMs = wallMs()
    const [fromMs, toMs] = await run()
    const stopMs = wallMs()
    const { nodes, samples = [], timeDeltas = [], startTime } = (await session.post('Profiler.stop')).profile
    const byId = new Map(nodes.map((node) => [node.id, node]))
    const parents = new Map(nodes.flatMap((node) => (node.children ?? []).map((child) => [child, node] as const)))
    const counts = new Map<string, number>()
    // V8 uses the same monotonic clock on Linux. Elsewhere the profile is aligned with the start of the run.
    let atMs = Math.abs(startTime / 1_000 - startMs) < stopMs - startMs + 60_000 ? startTime / 1_000 : startMs
    let total = 0
    for (const [at, id] of samples.entries()) {
      atMs += (timeDeltas[at] ?? 0) / 1_000
      if (atMs < fromMs || atMs > toMs) continue
      const stack: string[] = []
      for (let node = byId.get(id); node !== undefined && stack.length < 3; node = parents.get(node.id)) {
        const { url, functionName } = node.callFrame
        const file = /\/(?:src|chaos)\/(.*)\.ts$/.exec(url.includes('node_modules') ? '' : url)?.[1]
        if (file !== undefined) stack.push(`${file}:${functionName || 'anonymous'}`)
      }
      const name = stack.join(' < ') || (byId.get(id)?.callFrame.functionName ?? '')
      counts.set(name, (counts.get(name) ?? 0) + 1)
      total++
    }
    const top = [...counts].sort((a, b) => b[1] - a[1]).slice(0, FUNCTIONS_SHOWN)
    return top.map(([name, count]) => `${Math.round((100 * count) / total)}% ${name}`)
  } finally {
    session.disconnect()
  }
}
