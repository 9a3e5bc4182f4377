/** Prometheus exporter options (RocketMQ BrokerConfig, MetricsExporterType), shared by all servers. */
import { isHost } from '../../lib/hosts.ts'
import { integer, oneOf, option, optional } from '../../lib/options.ts'

/** A valid Prometheus label name. */
const LABEL = /^[a-zA-Z_][a-zA-Z0-9_]*$/

export const metricsOptions = {
  metricsExporterType: oneOf(['DISABLE', 'PROM'], {
    default: 'DISABLE',
    doc: 'PROM serves Prometheus metrics at `http://metricsPromExporterHost:metricsPromExporterPort/metrics` (`https` with TLS).',
  }),
  metricsPromExporterPort: integer({
    default: 5_557,
    min: 1,
    max: 65_535,
    doc: 'Port of the metrics endpoint. Nodes on the same host need different ports.',
  }),
  metricsPromExporterHost: optional(
    option<string>({
      default: '',
      allowed: 'a host name or IP address, without a port',
      doc: 'Address that the metrics endpoint listens on.',
      parse: (text) => [text.replace(/^\[(.*)\]$/, '$1')].find(isHost),
      format: String,
    }),
    'brokerIP1, or bindAddress if brokerIP1 is not a local address',
  ),
  metricsPromExporterTls: optional(
    oneOf(['disabled', 'permissive', 'enforcing'], {
      default: 'disabled',
      doc: 'TLS mode of the metrics endpoint: plain text only (disabled), both (permissive) or TLS only (enforcing).',
    }),
    'tls.server.mode if tls.server.certPath is set, otherwise disabled',
  ),
  metricsLabel: option<ReadonlyMap<string, string>>({
    default: new Map(),
    allowed: 'labels as `name:value,name:value`',
    doc: 'Labels added to every metric.',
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
