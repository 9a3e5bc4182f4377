/** Import rules that oxlint and knip cannot express. Type-only and dynamic imports count as dependencies. */
import { readdirSync, readFileSync } from 'node:fs'
import { posix } from 'node:path'
import { parseSync } from 'oxc-parser'
import { describe, expect, onTestFinished, test } from 'vitest'
import { features } from '../src/broker/features.ts'
import { type Directory, type Located, mayUse } from '../src/broker/foundation/api/layers.ts'
import { isObject } from '../src/lib/guards.ts'
import { parseNodeStatus } from '../src/net/status/node-status.ts'
import { operationsByName } from '../testkit/operations.ts'
import { createHarness } from './gateway/remoting/bindings/harness.ts'

interface Import {
  readonly from: string
  /** A path relative to the repository root, or a package name. */
  readonly to: string
}

/** Lines of TypeScript in `src`, with comments. Only a new feature may raise this; lower it when code is deleted. */
const SOURCE_LINES_MAX = 241_900

const base = ['lib', 'domain', 'net', 'message']
const engine = [...base, 'raft', 'store', 'filter', 'object-store']
const application = [...engine, 'remoting', 'broker', 'gateway', 'server', 'namesrv', 'client']

/** The modules that each top-level module of `src` may import. */
const layers: Readonly<Record<string, readonly string[]>> = {
  lib: [],
  domain: ['lib', 'message'],
  net: ['lib', 'domain'],
  message: ['lib'],
  raft: ['lib'],
  filter: ['lib', 'message'],
  store: ['lib', 'domain', 'message'],
  'object-store': ['lib'],
  remoting: base,
  'old-formats': ['lib', 'message', 'object-store'],
  broker: [...engine, 'old-formats'],
  gateway: [...engine, 'old-formats', 'remoting', 'broker'],
  server: [...engine, 'remoting', 'broker', 'gateway'],
  namesrv: [...base, 'remoting'],
  client: [...base, 'filter', 'remoting'],
  nestjs: ['lib', 'domain', 'message', 'client'],
  'http-api': [...base, 'filter', 'remoting', 'client', 'broker'],
  process: application,
  'local-cluster': [...application, 'process'],
  tools: [...application, 'process', 'local-cluster', 'http-api'],
  cli: [...application, 'process', 'local-cluster', 'tools', 'http-api'],
  'index.ts': [...application, 'process', 'local-cluster'],
}

/** Modules that run as, or start, real processes. Everything else receives its I/O through injected interfaces. */
const processModules = [
  'src/cli/',
  'src/local-cluster/',
  'src/process/',
  'src/tools/backup/',
  'src/tools/certificates/',
  'src/tools/faults/',
  'src/tools/init/',
  'src/tools/migrate/',
]

/** Path prefixes outside `processModules` that may import an I/O module. */
const ioAdapters: readonly (readonly [RegExp, readonly string[]])[] = [
  [
    /^node:fs/,
    [
      'src/client/',
      'src/http-api/http/',
      'src/gateway/grpc/definitions.ts',
      'src/lib/directories.ts',
      'src/lib/platform.ts',
      'src/lib/private-files.ts',
      'src/namesrv/text-files.ts',
      'src/net/metrics/cpu-limits.ts',
      'src/net/tls/',
      'src/object-store/directory-store.ts',
      'src/store/fs/',
      'src/store/metadata/level-database.ts',
      'src/tools/compare/machine-facts.ts',
      'src/tools/load/history.ts',
      'src/tools/tested-group/',
    ],
  ],
  [
    /^node:(net|tls|dns|dgram|http)/,
    [
      'src/net/',
      'src/http-api/http/',
      'src/broker/foundation/auth/',
      'src/gateway/grpc/transport.ts',
      'src/gateway/mqtt/websocket.ts',
    ],
  ],
  [/^@(aws-sdk|smithy)\//, ['src/object-store/s3-client.ts', 'src/object-store/s3-store.ts']],
  [/^level$/, ['src/store/']],
  [
    /^node:(child_process|cluster|worker_threads)/,
    ['src/filter/script/thread-sandbox.ts', 'src/lib/platform.ts', 'src/net/threads/'],
  ],
]

/** A call of `listen` or gRPC's `bindAsync` on a server of Node.js, or of `Sockets.listen`. */
const opensPort =
  /(?:[sS]erver|[sS]ockets|createServer\([^\n]*\))\s*\.listen\((?!\))|\.bindAsync\(|\bserve\b.* from '@hono\/node-server'/
const mayListen = [
  'src/net/listeners.ts',
  // Implementations of `Sockets`, which the layer calls.
  'src/net/sockets.ts',
  'src/net/threads/io-threads.ts',
  'src/net/tls/listener.ts',
  'src/net/tls/server-sockets.ts',
  'src/server/proxy-ports.ts',
  'src/local-cluster/faults/faulty-network.ts',
  // Local clusters: a probe for free ports, the loopback balancer, the exposed port and RocketMQ's relay, which only
  // copy bytes, and the port for injecting faults.
  'src/local-cluster/free-ports.ts',
  'src/local-cluster/balancer.ts',
  'src/local-cluster/exposed-port.ts',
  'src/local-cluster/rocketmq/relay-thread.ts',
  'src/tools/faults/control-port.ts',
]

/** A key of the runtime information that `NodeStatus` has, or one that is put together from its prefix. */
const namesStatusRow = new RegExp(
  String.raw`['"\x60]raftmq\.(?:\$\{|['"]|(?:${Object.keys(parseNodeStatus(new Map())).join('|')})\b)`,
)

const root = new URL('../', import.meta.url)
const read = (path: string): string => readFileSync(new URL(path, root), 'utf8')
const filesIn = (directory: string): string[] =>
  readdirSync(new URL(directory, root), { recursive: true, encoding: 'utf8' })
    .filter((path) => path.endsWith('.ts'))
    .map((path) => `${directory}/${path.replaceAll('\\', '/')}`)

function importsOf(from: string, text = read(from)): Import[] {
  const { staticImports, staticExports, dynamicImports } = parseSync(from, text).module
  return [
    ...staticImports.map(({ moduleRequest }) => moduleRequest.value),
    ...staticExports.flatMap(({ entries }) => entries.flatMap(({ moduleRequest }) => moduleRequest?.value ?? [])),
    ...dynamicImports.map(({ moduleRequest: { start, end } }) => text.slice(start + 1, end - 1)),
  ].map((to) => ({ from, to: to.startsWith('.') ? posix.join(posix.dirname(from), to) : to }))
}

const moduleOf = (path: string): string => path.split('/')[1] ?? ''
const isOurs = (path: string): boolean => /^(src|test|testkit|sim|chaos|bench|scripts)\//.test(path)
const isFacade = (path: string): boolean => /^(src\/(raft|store|client|cli)|sim|chaos|bench)\/[^/]+$/.test(path)
const isStoreInternal = (path: string): boolean => path.startsWith('src/store/') && path !== 'src/store/index.ts'
const format = ({ from, to }: Import): string => `${from} imports ${to}`

function breaksLayers({ from, to }: Import): boolean {
  if (!isOurs(to)) return false
  return !to.startsWith('src/') || ![moduleOf(from), ...(layers[moduleOf(from)] ?? [])].includes(moduleOf(to))
}

const isBrokerDirectory = (path: string): path is Directory =>
  /^(foundation|messaging|management|extensions)\/[^/]+$/.test(path)

/**
 * What a file of the broker may use. Undefined for `features.ts`, which joins all layers, and for files of other
 * modules.
 */
function placeInBroker(path: string): Located | undefined {
  if (moduleOf(path) !== 'broker' || path === 'src/broker/features.ts') return undefined
  const directory = path.split('/').slice(2, 4).join('/')
  if (!isBrokerDirectory(directory)) throw new Error(`${path} is not in a directory of a layer`)
  return features.find((feature) => feature.directory === directory) ?? { directory }
}

function breaksBrokerLayers({ from, to }: Import): boolean {
  const user = placeInBroker(from)
  const used = placeInBroker(to)
  if (user === undefined || moduleOf(to) !== 'broker') return false
  return used === undefined || !mayUse(user, used.directory)
}

/** The words by which code refers to an extension without importing it. RocketMQ's "lite pull" is unrelated. */
const extensionWords = {
  mqtt: /mqtt/i,
  jms: /jms|amqp/i,
  lite: /(?:\blite|Lite)(?![a-z]|Pull)|(?<![A-Z])LITE/,
  mirror: /mirror/i,
}

/** The extensions that the code names. Comments, and strings with a space, are prose and do not count. */
function extensionsNamedIn(text: string): string[] {
  const code = text.replaceAll(/'(?:[^'\\\n]|\\.)*'|\/\*.*?\*\/|\/\/[^\n]*/gs, (found) =>
    found.includes(' ') ? '' : found,
  )
  return Object.entries(extensionWords).flatMap(([extension, word]) => (word.test(code) ? extension : []))
}

/** Services that are no classes, or that have another name than their class. */
const serviceTypes = new Set(['Clock', 'Proposals', 'OtherGroups', 'Topics', 'SubscriptionGroups'])

/** The services of which a file of the broker picks methods. Picking fields of data, or of dependencies, is fine. */
function pickedServices(path: string, text = read(path)): string[] {
  const picked = Array.from(text.matchAll(/\bPick<\s*(\w+)/g), ([, name = '']) => name)
  if (picked.length === 0) return []
  const { staticImports } = parseSync(path, text).module
  return picked.filter((name) => {
    const from = staticImports.find(({ entries }) => entries.some(({ localName }) => localName.value === name))
    const home = from && posix.join(posix.dirname(path), from.moduleRequest.value)
    const homes = home === 'src/store/index.ts' ? filesIn('src/store') : [home]
    const declaration = new RegExp(`\\bclass ${name}\\b`)
    if (serviceTypes.has(name)) return true
    // The containers of `lib` are picked to make them read-only.
    return homes.some((file) => !file?.startsWith('src/lib/') && declaration.test(file ? read(file) : text))
  })
}

/** Cycles between the nodes to which `nodeOf` assigns the files. */
function cyclesOf(imports: readonly Import[], nodeOf: (path: string) => string): string[] {
  const edges = new Map<string, Map<string, Import>>()
  for (const edge of imports) {
    const from = nodeOf(edge.from)
    const to = nodeOf(edge.to)
    if (isOurs(edge.to) && from !== to) edges.set(from, (edges.get(from) ?? new Map<string, Import>()).set(to, edge))
  }
  const cycles: string[] = []
  const visited = new Set<string>()
  const visit = (node: string, trail: readonly Import[]): void => {
    const start = trail.findIndex(({ from }) => nodeOf(from) === node)
    if (start >= 0) cycles.push(trail.slice(start).map(format).join(', '))
    if (visited.has(node)) return
    visited.add(node)
    for (const [next, edge] of edges.get(node) ?? []) visit(next, [...trail, edge])
  }
  for (const node of edges.keys()) visit(node, [])
  return cycles
}

/** A file at the top of a module with submodules, such as `index.ts`, counts as a directory of its own. */
const directoryCycles = (imports: readonly Import[]): string[] =>
  cyclesOf(imports, (path) => (isFacade(path) ? path : posix.dirname(path)))

const sources = filesIn('src')
const imports = sources.flatMap((path) => importsOf(path))
const violations = (isViolation: (edge: Import) => boolean): string[] => imports.filter(isViolation).map(format)

const quoted = (cell: string): string[] => cell.match(/(?<=`)[\w./-]+(?=`)/g) ?? []

describe('src', () => {
  test('imports only lower layers, and no test code', () => {
    expect(violations(breaksLayers)).toEqual([])
  })

  test('imports only lower layers of the broker, and the extensions that an extension requires', () => {
    expect(violations(breaksBrokerLayers)).toEqual([])
  })

  test('names an extension in the core exactly where docs/architecture.md says so', () => {
    const [, table = ''] = /^### Exceptions$(.*?)^#/ms.exec(read('docs/architecture.md')) ?? []
    const listed = table.split('\n').flatMap((row) => {
      const [, extensions = '', files = ''] = row.split('|')
      return quoted(extensions).flatMap((name) => quoted(files).map((file) => `src/broker/${file} names ${name}`))
    })
    const found = sources
      .filter((path) => /^src\/broker\/(?:foundation\/(?!config\/)|messaging|management)/.test(path))
      .flatMap((path) => extensionsNamedIn(read(path)).map((name) => `${path} names ${name}`))
    expect(found.sort()).toEqual(listed.sort())
  })

  test('has no cycle of extensions that require each other', () => {
    const edges = features.flatMap(({ directory, requires = [] }) =>
      requires.map((other) => ({ from: `src/broker/${directory}/feature.ts`, to: `src/broker/${other}/feature.ts` })),
    )
    expect(edges.filter(({ to }) => !sources.includes(to)).map(format)).toEqual([])
    expect(directoryCycles(edges)).toEqual([])
  })

  test('defines each feature in the directory that it names', () => {
    const defined = sources.filter((path) => /= defineFeature\(/.test(read(path)))
    expect(defined.toSorted()).toEqual(features.map(({ directory }) => `src/broker/${directory}/feature.ts`).sort())
    for (const path of defined) expect(path).toBe(`src/broker/${/directory: '(.+)'/.exec(read(path))?.[1]}/feature.ts`)
  })

  test('declares every public operation, and no other, with a contract of src/domain/contracts', async () => {
    const modules: object[] = await Promise.all(
      filesIn('src/domain/contracts').map((path) => import(new URL(path, root).href)),
    )
    const contracts = modules
      .flatMap((module) => Object.values(module).filter(isObject))
      .flatMap((table) => Object.values(table).filter(isObject))
      .filter(({ isPublic }) => isPublic === true)
    const operations = [...operationsByName.values()].filter(({ isPublic }) => isPublic)
    const isDeclaredBy = (operation: (typeof operations)[number], { name, request, result }: Record<string, unknown>) =>
      operation.name === name && operation.request === request && operation.result === result
    const undeclared = operations.filter((operation) => !contracts.some((one) => isDeclaredBy(operation, one)))
    const unserved = contracts.filter((one) => !operations.some((operation) => isDeclaredBy(operation, one)))
    expect(undeclared.map(({ name }) => name)).toEqual([])
    expect(unserved.map(({ name }) => name)).toEqual([])
  })

  test('types a table or service by its provider or its interface, so that "go to definition" reaches it', () => {
    const { services } = createHarness()
    onTestFinished(() => services.close())
    // These are narrowed field by field, or a dependency of that name is not the one in the context.
    const structural = new Set(['options', 'replica', 'store', 'state', 'log', 'group', 'arrivals'])
    const inline = sources
      .filter((path) => moduleOf(path) === 'broker')
      .flatMap((path) =>
        Array.from(read(path).matchAll(/(?:interface|type) \w*Deps\b.*?\n\n/gs), ([deps]) => deps)
          .flatMap((deps) => Array.from(deps.matchAll(/^ {2,4}readonly (\w+)\??: \{/gm), ([, name = '']) => name))
          .filter((name) => name in services.provided && !structural.has(name))
          .map((name) => `${path} declares ${name} inline`),
      )
    expect(inline).toEqual([])
  })

  test('takes a service of the broker whole, so that calling another method changes no type', () => {
    const found = sources
      .filter((path) => moduleOf(path) === 'broker')
      .flatMap((path) => pickedServices(path).map((name) => `${path} picks from ${name}`))
    expect(found).toEqual([])
  })

  test('stays within its line limit', () => {
    const lines = sources.reduce((sum, path) => sum + read(path).split('\n').length - 1, 0)
    expect(lines).toBeLessThanOrEqual(SOURCE_LINES_MAX)
  })

  test('has no import cycles between directories', () => {
    expect(directoryCycles(imports)).toEqual([])
  })

  test('has no import cycles between files', () => {
    expect(cyclesOf(imports, (path) => path)).toEqual([])
  })

  test('uses the store only through its entry point', () => {
    expect(violations(({ from, to }) => isStoreInternal(to) && moduleOf(from) !== 'store')).toEqual([])
  })

  test('keeps the Raft core free of Node.js modules', () => {
    expect(violations(({ from, to }) => moduleOf(from) === 'raft' && to.startsWith('node:'))).toEqual([])
  })

  test.each(ioAdapters)('imports %s only in I/O adapters', (pattern, adapters) => {
    const mayImport = (path: string): boolean => [...processModules, ...adapters].some((dir) => path.startsWith(dir))
    expect(violations(({ from, to }) => pattern.test(to) && !mayImport(from))).toEqual([])
  })

  test('opens ports only through the listener layer', () => {
    expect(sources.filter((path) => !mayListen.includes(path) && opensPort.test(read(path)))).toEqual([])
  })

  test('keeps the client compatible with webpack, which cannot resolve createRequire or a computed import', () => {
    const bundled = sources.filter(
      (path) => [...base, 'remoting', 'client'].includes(moduleOf(path)) || /^src\/filter\/[^/]+$/.test(path),
    )
    const unsupported = /import \{[^}]*\bcreateRequire\b|\bimport\((?!'|\/\* webpackIgnore: true \*\/)/
    expect(bundled.filter((path) => unsupported.test(read(path)))).toEqual([])
  })

  test('starts the periodic timers of the broker only in the task runner', () => {
    const startsTimer = /[cC]lock\.every\(|\beveryUnlessPaused\(|\bsetInterval\(/
    const found = sources.filter((path) => moduleOf(path) === 'broker' && startsTimer.test(read(path)))
    expect(found.map((path) => path.replace('src/broker/foundation/', '')).sort()).toEqual([
      // These time out connections and proposals. They retry nothing, and must run before and after the features.
      'peers/peer-links.ts',
      'replication/proposals.ts',
      'replication/slave-acks.ts',
      'tasks/tasks.ts',
    ])
  })

  test('reads and writes the status of a node only through its type', () => {
    const others = [...sources, ...['testkit', 'sim', 'chaos', 'bench'].flatMap(filesIn)]
    expect(others.filter((path) => namesStatusRow.test(read(path)))).toEqual([])
  })

  test('imports only types from node:http, because Node.js would also load its HTTP client', () => {
    expect(sources.filter((path) => /^import (?!type\b).* from 'node:http'$/m.test(read(path)))).toEqual([])
  })
})

test.each(['testkit', 'sim', 'chaos', 'bench'])('%s shares code only through src and testkit', (harness) => {
  const isAllowed = (path: string): boolean => [harness, 'src', 'testkit'].some((dir) => path.startsWith(`${dir}/`))
  const edges = filesIn(harness).flatMap((path) => importsOf(path))
  expect(edges.filter(({ to }) => isOurs(to) && !isAllowed(to)).map(format)).toEqual([])
})

describe.each(['sim', 'chaos', 'bench'])('%s', (harness) => {
  const edges = filesIn(harness).flatMap((path) => importsOf(path))

  test('has no import cycles between directories', () => {
    expect(directoryCycles(edges)).toEqual([])
  })

  test('has no import cycles between files', () => {
    expect(cyclesOf(edges, (path) => path)).toEqual([])
  })
})

// Test files share a module cache, so such a hook would apply only to the first file that imports it.
test('test helpers register no hooks at import time', () => {
  const helpers = filesIn('test').filter((path) => !/\.(test|deploy|setup)\.ts$/.test(path))
  expect(helpers.filter((path) => /^(before|after)(Each|All)\(/m.test(read(path)))).toEqual([])
})

describe('the import checks', () => {
  test.each([
    "import type { A } from '../remoting/a.ts'",
    "export * from '../gateway/a.ts'",
    "await import('../../test/a.ts')",
  ])('detect the layer violation %s', (text) => {
    expect(importsOf('src/broker/b.ts', text).filter(breaksLayers)).toHaveLength(1)
  })

  test.each([
    'server.listen(80)',
    'createServer(serve).listen({ port })',
    'await sockets.listen({',
    'grpc.bindAsync(a)',
  ])('detect the port opened by %s', (text) => expect(text).toMatch(opensPort))

  test.each([
    ['foundation/group', 'messaging/consume'],
    ['messaging/produce', 'management/admin'],
    ['management/admin', 'extensions/mqtt'],
    ['extensions/mqtt', 'extensions/jms'],
    ['extensions/protocol-state', 'extensions/mqtt'],
  ])('detect that %s imports %s', (from, to) => {
    expect(breaksBrokerLayers({ from: `src/broker/${from}/a.ts`, to: `src/broker/${to}/b.ts` })).toBe(true)
  })

  test.each([
    ["topic === 'MQTT'", ['mqtt']],
    ['{ jmsSubscriptions: 1 }', ['jms']],
    ['isLiteTopic(topic) && mirrors.has(topic)', ['lite', 'mirror']],
    ["literal('no MQTT client') // Unlike a mirror.", []],
  ])('detect that %s names the extensions %j', (text, names) => expect(extensionsNamedIn(text)).toEqual(names))

  test.each(["runtime.get('raftmq.role')", "get('raftmq.mode.flush')", 'get(`raftmq.${key}`)', "'raftmq.' + key"])(
    'detect the row of a status in %s',
    (text) => expect(text).toMatch(namesStatusRow),
  )

  test.each([
    ["import type { MessageStore } from '../store/index.ts'; type A = Pick<MessageStore, 'pull'>", ['MessageStore']],
    ["import type { Tasks } from './foundation/tasks/tasks.ts'; type A = Pick<Tasks, 'every'>", ['Tasks']],
    ["class Own {}; type A = Pick<Own, 'a'> & Pick<Proposals, 'command'>", ['Own', 'Proposals']],
    ["import type { Stored } from './foundation/common/ports.ts'; type A = Pick<Stored, 'offset'>", []],
  ])('detect that %s picks from the services %j', (text, names) => {
    expect(pickedServices('src/broker/b.ts', text)).toEqual(names)
  })

  test('detect a directory cycle that is not a file cycle', () => {
    const edges = [
      { from: 'src/x/a/1.ts', to: 'src/x/b/1.ts' },
      { from: 'src/x/b/2.ts', to: 'src/x/a/2.ts' },
    ]
    expect(directoryCycles(edges)).toEqual([edges.map(format).join(', ')])
  })
})
