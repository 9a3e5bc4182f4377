/** The arguments and output lines shared by the Java, Go and RaftMQ load generators. */

export interface Workload {
  /** A short id without ":", which the generator echoes. */
  readonly name: string
  /** The name shown in reports. */
  readonly title: string
  /** Concurrent senders. In the Java client they are threads that share one connection. */
  readonly clients: number
  /** Total connections. By default each sender has its own, if the client supports that. */
  readonly connections?: number
  /** Messages in flight per sender. 1 means synchronous sends. */
  readonly inFlight: number
  readonly bodyBytes: number
  /** Total offered rate; latency counts from each send's due time. By default the load is closed-loop. */
  readonly ratePerSecond?: number
  /** Stores this many messages, then measures consuming them from the start. */
  readonly consume?: number
  readonly warmSeconds: number
  readonly seconds: number
}

/**
 * Encodes a workload as `NAME:CLIENTS:IN_FLIGHT:SIZE:RATE:WARM_MS:RUN_MS:CONSUME:CONNECTIONS`, with 0 for unset values.
 */
export function workloadArgument(workload: Workload): string {
  const { name, clients, inFlight, bodyBytes, ratePerSecond = 0, warmSeconds, seconds } = workload
  const { consume = 0, connections = 0 } = workload
  const times = [warmSeconds * 1_000, seconds * 1_000]
  const numbers = [clients, inFlight, bodyBytes, ratePerSecond, ...times, consume, connections]
  return [name, ...numbers].join(':')
}

/** Parses the output of `workloadArgument`, using the name as the title. Throws on invalid input. */
export function readWorkloadArgument(text: string): Workload {
  const [name = '', ...rest] = text.split(':')
  const numbers = rest.map(Number)
  const [clients = 0, inFlight = 0, bodyBytes = 0, rate = 0, warmMs = 0, runMs = 0, consume = 0, connections = 0] =
    numbers
  if (name === '' || numbers.length !== 8 || !numbers.every((number) => Number.isInteger(number) && number >= 0)) {
    throw new Error(`invalid workload: ${text}`)
  }
  return {
    name,
    title: name,
    clients,
    inFlight,
    bodyBytes,
    ...(rate > 0 ? { ratePerSecond: rate } : {}),
    ...(consume > 0 ? { consume } : {}),
    ...(connections > 0 ? { connections } : {}),
    warmSeconds: warmMs / 1_000,
    seconds: runMs / 1_000,
  }
}

/** Shortens a workload for `--quick`. */
export function quickWorkload(workload: Workload): Workload {
  const { consume } = workload
  return {
    ...workload,
    warmSeconds: Math.min(1, workload.warmSeconds),
    seconds: Math.min(2, workload.seconds),
    ...(consume === undefined ? {} : { consume: Math.min(20_000, consume) }),
  }
}

/** The result that a load generator reports for one workload. */
export interface LoadResult {
  readonly messages: number
  readonly failed: number
  readonly seconds: number
  /** Latencies in milliseconds. */
  readonly p50: number
  readonly p99: number
  readonly p999: number
  readonly max: number
}

export type LoadLine =
  /** The generator keeps warming up until it reads a line on stdin. */
  | { readonly event: 'warmed'; readonly name: string }
  | { readonly event: 'begin'; readonly name: string }
  | { readonly event: 'end'; readonly name: string; readonly stats: LoadResult }

const RESULT_FIELDS = ['messages', 'failed', 'seconds', 'p50', 'p99', 'p999', 'max'] as const

/** Parses a generator's output line. Returns undefined for unrelated output, such as library logs. */
export function readLoadLine(line: string): LoadLine | undefined {
  if (!line.startsWith('{"')) return undefined
  const value: unknown = JSON.parse(line)
  if (typeof value !== 'object' || value === null) return undefined
  const fields = new Map<string, unknown>(Object.entries(value))
  const [warmed, begin, end] = [fields.get('warmed'), fields.get('begin'), fields.get('end')]
  if (typeof warmed === 'string') return { event: 'warmed', name: warmed }
  if (typeof begin === 'string') return { event: 'begin', name: begin }
  if (typeof end !== 'string') return undefined
  const number = (name: string): number => {
    const found = fields.get(name)
    if (typeof found !== 'number') throw new Error(`the load generator's result lacks "${name}": ${line}`)
    return found
  }
  const [messages, failed, seconds, p50, p99, p999, max] = RESULT_FIELDS.map(number)
  const stats = { messages, failed, seconds, p50, p99, p999, max }
  return { event: 'end', name: end, stats: allNumbers(stats) }
}

function allNumbers(stats: Readonly<Record<keyof LoadResult, number | undefined>>): LoadResult {
  const { messages = 0, failed = 0, seconds = 0, p50 = 0, p99 = 0, p999 = 0, max = 0 } = stats
  return { messages, failed, seconds, p50, p99, p999, max }
}
