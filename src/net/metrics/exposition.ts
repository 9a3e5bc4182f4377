/** Renders metrics in the Prometheus text format with prom-client, which is loaded on the first scrape. */
import type { Registry } from 'prom-client'
import { BOUNDS_MS, type Histogram } from '../../lib/histogram.ts'
import { type CpuLimit, cpuLimits } from './cpu-limits.ts'
import { eventLoopBusyMs, eventLoopDelay } from './event-loop-delay.ts'

type Labels = Readonly<Record<string, string>>

export interface Sample {
  /** Appended to the name, for the parts of a histogram. */
  readonly suffix?: string
  readonly labels?: Labels
  readonly value: number
}

export interface Metric {
  readonly name: string
  readonly type: 'counter' | 'gauge' | 'histogram'
  readonly help: string
  readonly samples: readonly Sample[]
  /** Its values are 0 or 1, and it is 1 for several threads only if it is for each. */
  readonly isFlag?: boolean
}

export const CONTENT_TYPE = 'text/plain; version=0.0.4; charset=utf-8'

/** The metrics that show whether the process has enough CPU time. */
export function cpuMetrics(limits: readonly CpuLimit[] = cpuLimits()): Metric[] {
  const ofLimits = (key: keyof CpuLimit): Sample[] =>
    limits.map((limit) => ({ labels: { level: String(limit.level) }, value: limit[key] }))
  return [
    {
      name: 'raftmq_event_loop_delay_seconds',
      type: 'histogram',
      help: 'How late a timer fires, sampled every 100 ms',
      samples: histogramSamples(eventLoopDelay),
    },
    {
      name: 'raftmq_event_loop_busy_seconds_total',
      type: 'counter',
      help: 'Time in which the event loop was not waiting for events, including its waits for a CPU',
      samples: [{ value: eventLoopBusyMs() / 1_000 }],
    },
    {
      name: 'raftmq_cpu_limit_cores',
      type: 'gauge',
      help: 'The CPU limit of the cgroup of the process (`level` 0) or of an ancestor. Absent without a limit.',
      samples: ofLimits('cores'),
    },
    {
      name: 'raftmq_cpu_periods_total',
      type: 'counter',
      help: 'Scheduling periods in which a cgroup with a CPU limit ran',
      samples: ofLimits('periods'),
    },
    {
      name: 'raftmq_cpu_throttled_periods_total',
      type: 'counter',
      help: 'Scheduling periods in which that cgroup reached its limit and was stopped',
      samples: ofLimits('throttledPeriods'),
    },
  ]
}

/** The samples of a metric of the type `histogram`, in seconds. */
export function histogramSamples({ counts, sumMs }: Pick<Histogram, 'counts' | 'sumMs'>): Sample[] {
  let total = 0
  const buckets = Array.from(counts, (count, at) => {
    const boundMs = BOUNDS_MS[at]
    const le = boundMs === undefined ? '+Inf' : String(Math.round(boundMs * 1_000) / 1e6)
    total += count
    return { suffix: '_bucket', labels: { le }, value: total }
  })
  return [...buckets, { suffix: '_sum', value: sumMs / 1_000 }, { suffix: '_count', value: total }]
}

/** prom-client renders a metric synchronously, so thousands of topics would block the event loop. */
const SAMPLES_PER_CHUNK = 500

/** Shared by all nodes in the process: the collectors cannot be stopped. */
let processMetrics: Registry | undefined

/**
 * Yields the text in chunks, followed by `cpuMetrics` and the standard `process_*` and `nodejs_*` metrics. `common`
 * labels are added to every sample unless it has a label of the same name. Metrics without samples are omitted.
 */
export async function* exposition(metrics: Iterable<Metric>, common: Labels): AsyncGenerator<string, void, void> {
  const client = await import('prom-client')
  // prom-client's histogram cannot be filled from bucket counts, so the samples are supplied as a custom metric.
  const histogram = ({ name, type, help, samples }: Metric): Promise<string> => {
    const registry = new client.Registry()
    const values = samples.map(({ suffix = '', labels, value }) => ({
      metricName: name + suffix,
      labels: { ...common, ...labels },
      value,
    }))
    const custom = new client.Gauge({ name, help, registers: [registry] })
    Object.assign(custom, { get: () => Promise.resolve({ name, type, help, values }) })
    return registry.metrics()
  }
  async function* chunksOf(family: Metric): AsyncGenerator<string, void, void> {
    const { name, type, help, samples } = family
    if (type === 'histogram') {
      yield await histogram(family)
      return
    }
    for (let start = 0; start < samples.length; start += SAMPLES_PER_CHUNK) {
      const chunk = samples.slice(start, start + SAMPLES_PER_CHUNK)
      const registry = new client.Registry()
      const labelNames = Object.keys(Object.assign({}, common, ...chunk.map(({ labels }) => labels)))
      const config = { name, help, labelNames, registers: [registry] }
      const metric = type === 'counter' ? new client.Counter(config) : new client.Gauge(config)
      for (const { labels, value } of chunk) metric.inc({ ...common, ...labels }, value)
      const text = await registry.metrics()
      yield start === 0 ? text : text.replace(/^# HELP .*\n# TYPE .*\n/, '')
    }
  }
  for (const family of metrics) yield* chunksOf(family)
  if (processMetrics === undefined) {
    processMetrics = new client.Registry()
    client.collectDefaultMetrics({ register: processMetrics })
  }
  const labelled = client.Registry.merge([processMetrics])
  labelled.setDefaultLabels(common)
  let text = ''
  for (const family of cpuMetrics()) for await (const chunk of chunksOf(family)) text += chunk
  yield text + (await labelled.metrics())
}

/** Adds up the samples that have the same name and labels, such as those of several threads. */
export function sumOfMetrics(metrics: readonly Metric[]): Metric[] {
  const families = new Map<string, { readonly metric: Metric; readonly sums: Map<string, Sample> }>()
  for (const metric of metrics) {
    const { sums } = families.getOrInsert(metric.name, { metric, sums: new Map() })
    for (const sample of metric.samples) {
      const key = JSON.stringify([sample.suffix, sample.labels])
      const value = sums.get(key)?.value
      if (value === undefined) sums.set(key, sample)
      else sums.set(key, { ...sample, value: metric.isFlag === true ? value * sample.value : value + sample.value })
    }
  }
  return Array.from(families.values(), ({ metric, sums }) => ({ ...metric, samples: [...sums.values()] }))
}
