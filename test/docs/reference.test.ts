/** Generates docs/reference from the source. Update the pages with `npm test -- test/docs -u`. */
import { readdirSync, readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import type { AnyFeature } from '../../src/broker/foundation/api/feature.ts'
import { features } from '../../src/broker/features.ts'
import { families } from '../../src/broker/management/metrics/broker-metrics.ts'
import type { ErrorSpec } from '../../src/lib/errors.ts'
import { amqpFamilies } from '../../src/gateway/amqp/metrics.ts'
import { grpcFamilies } from '../../src/gateway/grpc/metrics.ts'
import { mqttFamilies } from '../../src/gateway/mqtt/metrics.ts'
import { namesrvFamilies } from '../../src/namesrv/metrics.ts'
import { cpuMetrics } from '../../src/net/metrics/exposition.ts'
import { certificateExpiryFamily } from '../../src/net/tls/status.ts'
import { damagedFramesFamily } from '../../src/net/frame-checksum.ts'
import { ioThreadFamilies } from '../../src/net/threads/families.ts'
import { proxyFamilies } from '../../src/server/proxy-metrics.ts'
import { readPage, root } from './pages.ts'
import { optionsPage } from './reference-options.ts'
import { expectReferencePage, table } from './reference-page.ts'

test('the options page matches the option tables', async () => {
  await expectReferencePage('options', optionsPage())
})

type MetricRow = { readonly name: string; readonly type: string; readonly help: string }

/** A row states its type only if the name does not imply it. */
function metricsTable(metrics: readonly MetricRow[]): string[] {
  const rows = metrics.map(({ name, type, help }) => [
    type === (name.endsWith('_total') ? 'counter' : 'gauge') ? `\`${name}\`` : `\`${name}\` (${type})`,
    help.replace(/\.$/, ''),
  ])
  return table(['Name', 'Description'], rows)
}

const brokerFamilies = [...families, ...features.flatMap((feature: AnyFeature) => feature.metrics ?? [])]
const ON_LEADER = /^On the leader[:,] (.)/

test('the metrics page matches the metric definitions', async () => {
  await expectReferencePage('metrics', [
    '# Metrics',
    '',
    'With `metricsExporterType=PROM`, a node serves Prometheus metrics at `http://brokerIP1:5557/metrics`, a proxy on the same port, and a name',
    'server on port 5558. [Options](options.md#metrics) set the address, a token and [TLS](../operations/tls.md#prometheus). If the port is in use,',
    'the node logs a warning and runs without metrics. Under `raftmq up`, a node serves them on its client port + 3 (10914, 10924, …), and the',
    'name server on `--port` + 7 (10918).',
    '',
    '```yaml',
    'scrape_configs:',
    '  - job_name: raftmq',
    '    authorization: { credentials_file: metrics-token } # with metricsPromExporterToken',
    '    static_configs:',
    "      - targets: ['10.0.0.1:5557', '10.0.0.2:5557', '10.0.0.3:5557']",
    '```',
    '',
    'Metrics that end in `_total` are counters, and the others are gauges unless they are marked. Histograms have buckets from 0.1 ms to 5 minutes.',
    'RaftMQ ships [alerting rules and a Grafana dashboard](../operations/deployment.md#monitoring).',
    '',
    '## Broker metrics',
    '',
    'The `rocketmq_*` metrics have the names and labels of RocketMQ 5.5, except for `message_type` and `version`. For retries and',
    'dead letters, `topic` is their own topic. Each event is',
    'counted on one node, so you can sum over a group. Every series has the labels `cluster`, `node_type`, `node_id` (the',
    'broker name), `node` (such as `n0`) and those in `metricsLabel`.',
    '',
    ...metricsTable(brokerFamilies.filter(({ help }) => !ON_LEADER.test(help))),
    '',
    'Only the leader reports these:',
    '',
    ...metricsTable(
      brokerFamilies
        .filter(({ help }) => ON_LEADER.test(help))
        .map((one) => ({ ...one, help: one.help.replace(ON_LEADER, (_, first: string) => first.toUpperCase()) })),
    ),
    '',
    '## Name server metrics',
    '',
    'These have the label `node_type="nameserver"`.',
    '',
    ...metricsTable(namesrvFamilies),
    '',
    '## Proxy metrics',
    '',
    'These have the label `node_type="proxy"`.',
    '',
    ...metricsTable(proxyFamilies),
    '',
    '## gRPC metrics',
    '',
    'The nodes and proxies that serve a protocol export its metrics.',
    '',
    ...metricsTable(grpcFamilies),
    '',
    '## MQTT metrics',
    '',
    ...metricsTable(mqttFamilies),
    '',
    '## AMQP metrics',
    '',
    ...metricsTable(amqpFamilies),
    '',
    '## Metrics of every server',
    '',
    ...metricsTable([certificateExpiryFamily, damagedFramesFamily, ...ioThreadFamilies, ...cpuMetrics()]),
    '',
    'Servers also export the default metrics of prom-client, `process_*` and `nodejs_*`.',
    '',
    '## Readiness',
    '',
    '`GET /ready` on the metrics port returns 200 when the node has caught up with its group, and otherwise 503 with a reason.',
    'Wait for it between the steps of a rolling restart. An open client port does not indicate readiness.',
    '',
    '`GET /health` returns 200 as long as the process responds. Use it as the liveness probe, because a node that recovers a large log is',
    'not ready for a long time. If the port requires client certificates, give it [its own TLS mode](../operations/tls.md#prometheus) for probes.',
  ])
})

test.each(['deploy/prometheus/alerts.yml', 'deploy/grafana/raftmq.json'])('%s uses only existing metrics', (path) => {
  const used = [
    ...new Set(
      readPage(path)
        .replaceAll(/(?<=_seconds)_(?:bucket|sum|count)/g, '')
        .match(/\b(?:raftmq|rocketmq)_\w+/g),
    ),
  ]
  expect(used.length).toBeGreaterThan(10)
  const all = [
    ...brokerFamilies,
    ...namesrvFamilies,
    ...proxyFamilies,
    ...ioThreadFamilies,
    certificateExpiryFamily,
    damagedFramesFamily,
    ...cpuMetrics(),
  ]
  expect(used.filter((name) => !all.some((family) => family.name === name))).toEqual([])
})

interface ErrorSection {
  readonly title: string
  /** Top-level directories of `src`. */
  readonly modules: readonly string[]
  readonly intro?: string
}

const ERROR_SECTIONS: readonly ErrorSection[] = [
  { title: 'Client', modules: ['client', 'message', 'filter'] },
  { title: 'Broker', modules: ['broker'] },
  { title: 'Raft', modules: ['raft'] },
  {
    title: 'Storage',
    modules: ['store', 'object-store'],
    intro:
      'If a node *needs a resync*, start it while its group has a leader, and it resyncs by itself. For a slave, move the data directory away first. **On a single broker, keep the directory:** there is no other copy.',
  },
  { title: 'Name server and network', modules: ['namesrv', 'net'] },
  { title: 'Console and HTTP API', modules: ['http-api'] },
  { title: 'Commands and configuration', modules: ['cli', 'lib', 'local-cluster', 'process', 'tools'] },
]

test('the errors page matches the error tables', async () => {
  const errors = (await allErrors()).filter(isOwnCode).toSorted((a, b) => (a.code < b.code ? -1 : 1))
  const listed = ERROR_SECTIONS.flatMap(({ modules }) => modules)
  expect(errors.filter(({ module }) => !listed.includes(module))).toEqual([])
  await expectReferencePage('errors', [
    '# Errors',
    '',
    'Every RaftMQ error has a stable `code`. Match on the code, not on the message or class. The message gives the details, such as',
    'the field, file or limit. *Retriable* means that the same request may succeed later or on another node.',
    ...ERROR_SECTIONS.flatMap(({ title, modules, intro }) => {
      const rows = errors
        .filter(({ module }) => modules.includes(module))
        .map(({ code, retriable, doc }) => [retriable ? `\`${code}\` (*retriable*)` : `\`${code}\``, doc])
      return [
        '',
        `## ${title}`,
        '',
        ...(intro === undefined ? [] : [intro, '']),
        ...table(['Code', 'Description'], rows),
      ]
    }),
  ])
})

/** The store repeats the codes that Raft's log interface requires it to throw. */
const isOwnCode = ({ module, code }: DeclaredError): boolean => module !== 'store' || !code.startsWith('RAFT_')

test('error codes are unique', async () => {
  const codes = (await allErrors()).filter(isOwnCode).map(({ code }) => code)
  expect(codes.filter((code, i) => codes.indexOf(code) !== i)).toEqual([])
})

test('every error code is used', async () => {
  const unused = (await allErrors()).filter(({ code }) => !sources.some(({ text }) => text.includes(`'${code}'`)))
  expect(unused).toEqual([])
})

const sourceDirectory = new URL('src/', root)
const sources = readdirSync(sourceDirectory, { recursive: true, encoding: 'utf8' })
  .filter((path) => path.endsWith('.ts'))
  .map((path) => path.replaceAll('\\', '/'))
  .sort()
  .map((path) => ({ path, text: readFileSync(new URL(path, sourceDirectory), 'utf8') }))

interface DeclaredError extends ErrorSpec {
  /** The top-level directory of `src`. */
  readonly module: string
  readonly code: string
}

/** The errors of every `defineErrors` table under `src`. Fails if a table is not exported. */
async function allErrors(): Promise<DeclaredError[]> {
  const errors: DeclaredError[] = []
  for (const { path, text } of sources) {
    for (const [, name = ''] of text.matchAll(/(\w+) = defineErrors\(/g)) {
      const exports: Record<string, { specs: Record<string, ErrorSpec> }> = await import(
        new URL(path, sourceDirectory).href
      )
      expect(exports[name], `src/${path} must export ${name}`).toBeDefined()
      const [module = ''] = path.split('/')
      errors.push(...Object.entries(exports[name]?.specs ?? {}).map(([code, spec]) => ({ ...spec, module, code })))
    }
  }
  return errors
}
