/** Renders the option tables of the servers as docs/reference/options.md. */
import { brokerOptionTable } from '../../src/broker/foundation/config/options-table.ts'
import { assert } from '../../src/lib/assert.ts'
import { type Option, type OptionTable, plainValue, unitOf } from '../../src/lib/options.ts'
import { boolean, port, string } from '../../src/lib/value-types.ts'
import { namesrvOptionTable } from '../../src/namesrv/options.ts'
import { proxyOptionTable } from '../../src/server/proxy-options.ts'
import { table } from './reference-page.ts'

/** Each title, by the key of the broker's table at which its section starts. */
const BROKER_SECTIONS: ReadonlyMap<string, string> = new Map([
  ['brokerClusterName', 'Names and addresses'],
  ['enableDLegerCommitLog', 'Raft'],
  ['haListenPort', 'Masters and slaves'],
  ['tls.server.mode', 'Connection security'],
  ['flushDiskType', 'Durability'],
  ['storePathRootDir', 'Storage and retention'],
  ['maxMessageSize', 'Sending'],
  ['autoCreateTopicEnable', 'Topics and groups'],
  ['enablePropertyFilter', 'Consuming'],
  ['messageDelayLevel', 'Message types'],
  ['tierUrl', 'Tiered storage, budgets and compaction'],
  ['metricsExporterType', 'Metrics'],
  ['ioThreads', 'I/O threads, gRPC and the built-in proxy'],
  ['enableMqtt', 'MQTT and AMQP'],
  ['authenticationEnabled', 'Access control'],
])

const HEADER = ['Key', 'Default (range)', 'Description']

export function optionsPage(): string[] {
  return [
    '# Options',
    '',
    'Set options in the properties file of `raftmq broker -c FILE` or `raftmq namesrv -c FILE`. Add `-p` to check the file and print',
    'the effective values. RocketMQ keys keep their meaning and units. An [invalid or ambiguous value](../compatibility.md#configuration-files) stops startup.',
    '',
    'An option can differ between nodes, and changes with a restart, unless it is marked:',
    '',
    '- *live*: change it at runtime with `raftmq config set KEY=VALUE`. Add `--broker NAME` for one broker group, or `--name-servers`.',
    '- *group*: it must be the same on all nodes of a broker group. The leader warns about differences.',
    '- *replicated*: the group has [one value](../concepts/deletion.md#settings). Change it with `raftmq config set` or, unless it then keeps fewer messages, in the files of all members.',
    '',
    '## Broker options',
    '',
    ...brokerSections(),
    '## Name server options',
    '',
    ...besidesBroker(namesrvOptionTable),
    '## Proxy options',
    '',
    'Set these in the JSON file of [`raftmq proxy -pc`](../operations/proxy.md), or with `--set`.',
    '',
    ...besidesBroker(proxyOptionTable),
    '## Other RocketMQ keys',
    '',
    "With `-p`, each server lists RocketMQ's other keys, and why it does not use them:",
    '',
    '- An *unsupported* key configures a feature that RaftMQ lacks. For a value other than the default, the server logs a warning. It does not start if',
    '  [ignoring the value would be unsafe](../compatibility.md#configuration-files).',
    '- A key that is *not applicable* tunes a component such as a thread pool, RocksDB or the controller, and is ignored silently. Use `maxUnflushedMs`',
    '  instead of flush intervals, `maxInFlightBytes` instead of queue capacities, and `proposalTimeoutMs` instead of `forwardTimeout`.',
  ]
}

function brokerSections(): string[] {
  const options = Object.entries<Option<unknown>>(brokerOptionTable)
  const starts = options.flatMap(([key], at) => (BROKER_SECTIONS.has(key) ? at : []))
  assert(starts[0] === 0 && starts.length === BROKER_SECTIONS.size, 'BROKER_SECTIONS does not fit the option table')
  return starts.flatMap((start, at) => {
    const section = options.slice(start, starts[at + 1])
    return [`### ${BROKER_SECTIONS.get(section[0]?.[0] ?? '')}`, '', ...table(HEADER, section.map(rowOf)), '']
  })
}

/** The rows that differ from the broker's in more than their default, and only the keys of the others. */
function besidesBroker(options: OptionTable): string[] {
  const brokerRows = new Map(Object.entries<Option<unknown>>(brokerOptionTable).map((one) => [one[0], rowOf(one)]))
  const own: string[][] = []
  const shared: string[] = []
  for (const entry of Object.entries(options)) {
    const row = rowOf(entry)
    const [name, value, description] = row
    const [brokerName, brokerValue, brokerDescription] = brokerRows.get(entry[0]) ?? []
    if (name !== brokerName || description !== brokerDescription) own.push(row)
    else shared.push(value === brokerValue ? `${name}` : `${name} (default ${value})`)
  }
  return [...table(HEADER, own), '', `These options work as on a [broker](#broker-options): ${shared.join(', ')}.`, '']
}

function rowOf([key, option]: readonly [string, Option<unknown>]): string[] {
  const marks = [...(option.scope === 'process' ? [] : [option.scope]), ...(option.isLive ? ['live'] : [])]
  const name = marks.length === 0 ? `\`${key}\`` : `\`${key}\` (*${marks.join(', ')}*)`
  const doc = option.doc.replaceAll(/\(docs\/(\S+\.md(?:#[\w-]+)?)\)/g, '([details](../$1))')
  return [name, defaultOf(key, option), needsFormat(option) ? `${doc} Value: ${option.allowed}.` : doc]
}

function defaultOf(key: string, option: Option<unknown>): string {
  const show = (value: unknown): string => {
    if (typeof value !== 'number' || unitOf(key, option) !== 'bytes') return option.toText(value)
    const size = sizeOf(value)
    assert(plainValue(key, option, size) === String(value), '% does not accept its documented size', key)
    return size
  }
  const text = option.defaultDoc ?? (show(option.default) === '' ? 'empty' : `\`${show(option.default)}\``)
  if (option.range === undefined || option.allowed === port.allowed) return text
  const { min, max } = option.range
  return `${text} (${max === Number.MAX_SAFE_INTEGER ? `≥${show(min)}` : `${show(min)}–${show(max)}`})`
}

/** In the largest unit that divides it, as a configuration file may have it. */
function sizeOf(bytes: number): string {
  const power = [3, 2, 1].find((one) => bytes > 0 && bytes % 1024 ** one === 0)
  return power === undefined ? String(bytes) : `${bytes / 1024 ** power}${'KMG'[power - 1]}iB`
}

/** False if the default or the description already shows what a value looks like. */
function needsFormat({ allowed, range, doc }: Option<unknown>): boolean {
  if (range !== undefined || [boolean, string, port].some((type) => type.allowed === allowed)) return false
  return !allowed.split(/, | or /).every((choice) => new RegExp(`\\b${choice.replaceAll(/\W/g, '.')}\\b`).test(doc))
}
