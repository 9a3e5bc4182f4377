/** Figures for Prometheus (RocketMQ BrokerConfig, MetricsExporterType): `src/broker/metrics`. */
import { oneOf, option, optional } from '../../lib/options.ts'
import { host, port } from './options-values.ts'

/** What Prometheus takes for the name of a label. */
const LABEL = /^[a-zA-Z_][a-zA-Z0-9_]*$/

export const metricsOptions = {
  metricsExporterType: oneOf(['DISABLE', 'PROM'], {
    default: 'DISABLE',
    doc: 'PROM: figures for Prometheus at `http://metricsPromExporterHost:metricsPromExporterPort/metrics`, with TLS `https`.',
  }),
  metricsPromExporterPort: port({ default: 5_557, doc: 'Where Prometheus asks. Nodes of one host need a port each.' }),
  metricsPromExporterHost: optional(
    host({ default: '', doc: 'The address to listen on for that.' }),
    'brokerIP1; bindAddress where that is no address of this machine',
  ),
  metricsPromExporterTls: optional(
    oneOf(['disabled', 'permissive', 'enforcing'], {
      default: 'disabled',
      doc: 'Whether Prometheus is answered by TLS at that port: not, beside others who ask in the clear, or nobody else.',
    }),
    'tls.server.mode',
  ),
  metricsLabel: option<ReadonlyMap<string, string>>({
    default: new Map(),
    allowed: 'labels as `name:value,name:value`',
    doc: 'Labels that all figures have.',
    parse: readLabels,
    format: (labels) => Array.from(labels, ([name, value]) => `${name}:${value}`).join(','),
  }),
} as const

function readLabels(text: string): ReadonlyMap<string, string> | undefined {
  const labels = new Map<string, string>()
  for (const part of text.split(',').filter((one) => one.trim() !== '')) {
    const [name = '', value = '', ...more] = part.trim().split(':')
    if (!LABEL.test(name) || value === '' || more.length > 0) return undefined
    labels.set(name, value)
  }
  return labels
}
