/** Renders metrics in the Prometheus text format with prom-client, which is loaded on the first scrape. */
import type { Registry } from 'prom-client'

type Labels = Readonly<Record<string, string>>

export interface Sample {
  readonly labels?: Labels
  readonly value: number
}

export interface Metric {
  readonly name: string
  readonly type: 'counter' | 'gauge'
  readonly help: string
  readonly samples: readonly Sample[]
}

export const CONTENT_TYPE = 'text/plain; version=0.0.4; charset=utf-8'

/** prom-client renders a metric synchronously, so thousands of topics would block the event loop. */
const SAMPLES_PER_CHUNK = 500

/** Shared by all nodes in the process: the collectors cannot be stopped. */
let processMetrics: Registry | undefined

/**
 * Yields the text in chunks, followed by the standard `process_*` and `nodejs_*` metrics. `common` labels are added to
 * every sample unless it has a label of the same name. Metrics without samples are omitted.
 */
export async function* exposition(metrics: Iterable<Metric>, common: Labels): AsyncGenerator<string, void, void> {
  const client = await import('prom-client')
  for (const { name, type, help, samples } of metrics) {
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
  if (processMetrics === undefined) {
    processMetrics = new client.Registry()
    client.collectDefaultMetrics({ register: processMetrics })
  }
  const labelled = client.Registry.merge([processMetrics])
  labelled.setDefaultLabels(common)
  yield await labelled.metrics()
}
