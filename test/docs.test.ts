import { readdirSync, readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { families } from '../src/broker/metrics/broker-metrics.ts'
import { brokerOptionTable } from '../src/broker/config/options-table.ts'
import { brokerKeys } from '../src/broker/config/options.ts'
import type { ErrorSpec } from '../src/lib/errors.ts'
import { documentOptions } from '../src/lib/options.ts'
import type { KeyKnowledge, ServerKeys } from '../src/lib/server-keys.ts'
import { namesrvKeys, namesrvOptionTable } from '../src/namesrv/options.ts'

// The pages are made by these tests: npm test -- test/docs.test.ts -u writes them anew.

test('docs/reference/options.md says what the option tables say', async () => {
  const page = [
    '# Options',
    '',
    'Made from the option tables by `npm test -- test/docs.test.ts -u`; a test compares.',
    '',
    'Properties of a file given with `raftmq broker -c` or `raftmq namesrv -c`. Keys that RocketMQ has mean what they mean',
    'there, in its units. *group*: must be the same on all nodes of a group, whose leader warns where it is not. *process*: each node has',
    'its own.',
    '*live*: `raftmq config set --broker NAME KEY=VALUE` changes it on all nodes of a group while they run; without `--broker`, of',
    'the name servers.',
    'Unknown and unsupported keys get a warning. An invalid value of an ordinary RocketMQ key is clamped or replaced by the default,',
    'with a warning that names the value used. Invalid, empty or misspelled safety settings stop start-up, as do unsupported keys',
    'that are unsafe to ignore: `enableControllerMode`, `duplicationEnable`, `messageStorePlugIn`, `tls.config.file` and, where',
    'they would matter, `useTLS`, `tls.client.trustCertPath`, `minInSyncReplicas`, `storePathDLedgerCommitLog` and custom access providers.',
    '`-p` prints all keys with their effective values.',
    '',
    '## Broker: honoured',
    '',
    documentOptions(brokerOptionTable),
    '',
    ...others('Broker', brokerKeys),
    '## Name server: honoured',
    '',
    documentOptions(namesrvOptionTable),
    '',
    ...others('Name server', namesrvKeys),
  ].join('\n')
  await expect(`${page.trimEnd()}\n`).toMatchFileSnapshot('../docs/reference/options.md')
})

test('docs/reference/metrics.md names every figure', async () => {
  const page = [
    '# Metrics',
    '',
    'Made from the table of figures by `npm test -- test/docs.test.ts -u`; a test compares.',
    '',
    'A node with `metricsExporterType=PROM` in its file answers Prometheus at `http://brokerIP1:5557/metrics`',
    '(`metricsPromExporterHost`, `metricsPromExporterPort`; nodes on one host need a port each). Where that port is taken the',
    'node says so in its log and works without. To try it with `raftmq up`, add both keys to a node’s `broker.properties`',
    'in its folder, and start again. Where the node speaks TLS, this port does, too: [`https` for Prometheus](../operations/tls.md#prometheus).',
    '',
    '```yaml',
    'scrape_configs:',
    '  - job_name: raftmq',
    '    static_configs:',
    "      - targets: ['10.0.0.1:5557', '10.0.0.2:5557', '10.0.0.3:5557']",
    '```',
    '',
    'Names and labels are RocketMQ’s where it has the figure. Each is counted where it happens, so that sums over the nodes of a',
    'group hold: sends, deliveries and lags by the leader, connections by the node that has them. Counters begin anew with the',
    'process. All have the labels `cluster`, `node_type`, `node_id` (the name of the group, as with RocketMQ), `node` (`n0`) and',
    'those of `metricsLabel`. `message_type` and `version`, which RocketMQ has on some, are not there.',
    '',
    '| name | kind | says |',
    '| --- | --- | --- |',
    ...families.map(({ name, type, help }) => `| \`${name}\` | ${type} | ${help} |`),
    '',
    'What is worth an alarm is in [alerts.yml](../operations/alerts.yml), as rules for Prometheus that say what to do.',
    '',
    '## Readiness',
    '',
    '`GET /ready` at the same port answers 200 where the node has what its group has, and 503 with the reason otherwise. Wait for it before',
    'the next node is restarted, as [Kubernetes](../operations/deployment.md#in-containers) does by a `readinessProbe`. The port for clients tells nothing of',
    'that: it is open from the start, and passes requests on. No `livenessProbe` is needed: a node that cannot go on ends by itself, and one',
    'that reads a long log must not be ended for that. A probe shows no certificate: where this port asks for one, it needs a',
    '[mode of its own](../operations/tls.md#prometheus).',
  ].join('\n')
  await expect(`${page}\n`).toMatchFileSnapshot('../docs/reference/metrics.md')
})

test('alarms are about figures that there are', () => {
  const text = readFileSync(new URL('../docs/operations/alerts.yml', import.meta.url), 'utf8')
  const asked = new Set(text.match(/\b(?:raftmq|rocketmq)_\w+/g))
  const known = new Set(families.map(({ name }) => name))
  expect(asked.size).toBeGreaterThan(10)
  expect([...asked].filter((name) => !known.has(name))).toEqual([])
})

function others(who: string, { others: known }: ServerKeys): readonly string[] {
  const rows = (kind: KeyKnowledge['class']): readonly string[] => {
    const byWhy = new Map<string, string[]>()
    for (const [key, knowledge] of known) {
      if (knowledge.class !== kind) continue
      const list = byWhy.get(knowledge.why) ?? []
      byWhy.set(knowledge.why, [...list, `\`${key}\``])
    }
    return [...byWhy].map(([why, list]) => `| ${why} | ${list.join(' ')} |`)
  }
  return [
    `## ${who}: not supported`,
    '',
    'They would change what it does, and do not: any value but RocketMQ’s default is named in a warning.',
    '',
    '| why | keys |',
    '| --- | --- |',
    ...rows('unsupported'),
    '',
    `## ${who}: without meaning here`,
    '',
    'They tune machinery that does not exist here, and are taken without a word.',
    '',
    '| why | keys |',
    '| --- | --- |',
    ...rows('withoutMeaning'),
    '',
  ]
}

test('docs/reference/errors.md has every error with its code', async () => {
  const tables = await errorTables()
  const page = [
    '# Errors',
    '',
    'Made from the error tables by `npm test -- test/docs.test.ts -u`; a test compares.',
    '',
    'Every error that leaves a part of RaftMQ has a stable `code`. Match codes, never texts or classes. *retriable*: the',
    'same request may succeed later or elsewhere.',
    ...[...tables].flatMap(([room, specs]) => [
      '',
      `## ${room}`,
      '',
      '| code | retriable | what happened |',
      '| --- | --- | --- |',
      ...Object.entries(specs)
        .sort(([a], [b]) => (a < b ? -1 : 1))
        .map(([code, { retriable, doc }]) => `| \`${code}\` | ${retriable ? 'yes' : 'no'} | ${doc} |`),
    ]),
  ].join('\n')
  await expect(`${page}\n`).toMatchFileSnapshot('../docs/reference/errors.md')
})

test('no two errors have the same code', async () => {
  const codes = [...(await errorTables()).values()].flatMap((specs) => Object.keys(specs))
  // What Raft's port for the log prescribes, the store throws.
  const prescribed = ['RAFT_BAD_ENTRIES', 'RAFT_LOG_FULL', 'RAFT_SNAPSHOT_ABORTED']
  const twice = codes.filter((code, at) => codes.indexOf(code) !== at)
  expect(twice.filter((code) => !prescribed.includes(code))).toEqual([])
})

test('every error of a table can happen', async () => {
  const codes = [...(await errorTables()).values()].flatMap((specs) => Object.keys(specs))
  const unheard = codes.filter((code) => !sources().some(({ text }) => text.includes(`'${code}'`)))
  expect(unheard).toEqual([])
})

test('docs/architecture.md names every room of the sources, of the broker and of the client', () => {
  const page = readFileSync(new URL('../docs/architecture.md', import.meta.url), 'utf8')
  const rooms = [...roomsIn('.').map((room) => `src/${room}`), ...roomsIn('broker'), ...roomsIn('client')]
  expect(rooms.filter((room) => !page.includes(`\`${room}\``))).toEqual([])
})

test('every source that a page names is there', () => {
  const root = new URL('../', import.meta.url)
  const filesIn = (folder: string): readonly string[] =>
    readdirSync(new URL(`${folder}/`, root), { recursive: true, encoding: 'utf8' }).map(
      (path) => `${folder}/${path.replaceAll('\\', '/')}`,
    )
  const paths = ['src', 'test', 'sim', 'chaos', 'bench', 'scripts'].flatMap(filesIn)
  const pages = [...paths, ...filesIn('docs'), 'README.md', 'CONTRIBUTING.md'].filter((path) => path.endsWith('.md'))
  const missing = pages.flatMap((page) =>
    [...readFileSync(new URL(page, root), 'utf8').matchAll(/`([\w./-]+\.ts)`/g)]
      .filter(([, name = '']) => !paths.some((path) => `/${path}`.endsWith(`/${name}`)))
      .map(([, name]) => `${page}: ${name}`),
  )
  expect(missing).toEqual([])
})

const sourceFolder = new URL('../src/', import.meta.url)
let read: readonly { readonly path: string; readonly text: string }[] | undefined

function sources(): NonNullable<typeof read> {
  read ??= readdirSync(sourceFolder, { recursive: true, encoding: 'utf8' })
    .filter((path) => path.endsWith('.ts'))
    .map((path) => ({ path: path.replaceAll('\\', '/'), text: readFileSync(new URL(path, sourceFolder), 'utf8') }))
    .sort((a, b) => (a.path < b.path ? -1 : 1))
  return read
}

/** Room → its errors, of every table that any source declares. */
async function errorTables(): Promise<ReadonlyMap<string, Readonly<Record<string, ErrorSpec>>>> {
  const files = sources().filter(({ text }) => text.includes(' = defineErrors('))
  const rooms = new Map<string, Record<string, ErrorSpec>>()
  for (const { path } of files) {
    const room = path.split('/')[0] ?? ''
    const exported: object = await import(new URL(path, sourceFolder).href)
    for (const value of Object.values(exported)) {
      if (!isErrorTable(value)) continue
      rooms.set(room, { ...rooms.get(room), ...value.specs })
    }
  }
  return rooms
}

/** The folders in a folder of the sources. */
function roomsIn(folder: string): readonly string[] {
  const entries = readdirSync(new URL(folder, sourceFolder), { withFileTypes: true })
  return entries.filter((entry) => entry.isDirectory()).map(({ name }) => name)
}

function isErrorTable(value: unknown): value is { readonly specs: Readonly<Record<string, ErrorSpec>> } {
  return typeof value === 'object' && value !== null && 'specs' in value && 'create' in value
}
