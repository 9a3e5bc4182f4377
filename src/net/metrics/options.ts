/** Prometheus exporter options (RocketMQ BrokerConfig, MetricsExporterType), shared by all servers. */
import { host } from '../../lib/hosts.ts'
import { option, optional } from '../../lib/options.ts'
import { oneOf, port, string, type TextType } from '../../lib/value-types.ts'

/** A valid Prometheus label name. */
const LABEL = /^[a-zA-Z_][a-zA-Z0-9_]*$/

const labels: TextType<ReadonlyMap<string, string>> = {
  allowed: 'labels as `name:value,name:value`',
  fromText: readLabels,
  toText: (labels) => Array.from(labels, ([name, value]) => `${name}:${value}`).join(','),
}

export const metricsOptions = {
  metricsExporterType: option(oneOf(['DISABLE', 'PROM']), {
    default: 'DISABLE',
    doc: 'PROM serves Prometheus metrics, and DISABLE none.',
  }),
  metricsPromExporterPort: option(port, {
    default: 5_557,
    doc: 'Port of the metrics endpoint.',
  }),
  metricsPromExporterHost: optional(host, {
    defaultDoc: 'brokerIP1, or bindAddress if brokerIP1 is not a local address',
    doc: 'Address that the metrics endpoint listens on.',
  }),
  metricsPromExporterTls: optional(oneOf(['disabled', 'permissive', 'enforcing']), {
    defaultDoc: 'tls.server.mode if tls.server.certPath is set, otherwise disabled',
    doc: 'TLS on the metrics port: disabled, permissive or enforcing.',
  }),
  metricsPromExporterToken: option(string, {
    default: '',
    defaultDoc: 'none',
    isSecret: true,
    doc: 'If set, /metrics needs the header `Authorization: Bearer` with this token. /health and /ready never do.',
  }),
  metricsLabel: option(labels, { default: new Map(), doc: 'Labels added to every metric.' }),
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
