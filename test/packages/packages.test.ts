/** Uses the artifacts of `npm run package` in empty projects. `npm run check` runs publint and attw on them. */
import { execFile } from 'node:child_process'
import { createHash } from 'node:crypto'
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { parse as parseYaml } from 'yaml'
import type { Cluster } from '../../src/index.ts'
import { parseJson } from '../../testkit/json.ts'
import { checkout, temporaryDirectory } from '../../testkit/paths.ts'
import { certificatePath, tlsProperties } from '../support/certificates.ts'
import { differingExports, nestApplication, roundTrip, serverAndClient, typed } from './programs.ts'
import { Project, type Format } from './project.ts'
import { startCluster } from '../support/cluster.ts'

/** The oldest supported TypeScript version, and the bundlers. */
const TOOLS = ['typescript@5.6.3', 'esbuild@0.28.2', 'webpack@5.114.6']
const nest = (common: string, core: string, microservices: string): string[] => [
  `@nestjs/common@${common}`,
  `@nestjs/core@${core}`,
  `@nestjs/microservices@${microservices}`,
]
/** Makes Node.js load the CommonJS builds, as Jest does. */
const WITHOUT_REQUIRE_ESM = '--no-experimental-require-module'
const INSTALL_TIMEOUT_MS = 600_000

let directory: string
let tarballs: { readonly server: string; readonly client: string; readonly nestjs: string }
let cluster: Cluster
let tools: Project
let topics = 0

const install = (name: string, format: Format, ...packages: string[]): Promise<Project> =>
  Project.create(join(directory, name), format, packages)

beforeAll(async () => {
  directory = temporaryDirectory('packages')
  const args = [join(checkout, 'scripts/package.mjs'), '--out', join(directory, 'release')]
  const [server = '', client = '', nestjs = ''] = (await promisify(execFile)(process.execPath, args)).stdout.split('\n')
  tarballs = { server, client, nestjs }
  tools = await install('tools', 'commonjs', ...TOOLS)
  const dir = join(directory, 'cluster')
  mkdirSync(join(dir, 'namesrv'), { recursive: true })
  const namesrvProperties = Object.entries(tlsProperties).map(([key, value]) => `${key}=${value}\n`)
  writeFileSync(join(dir, 'namesrv/namesrv.properties'), namesrvProperties.join(''))
  cluster = await startCluster({ dir, nodes: 1, properties: tlsProperties })
}, INSTALL_TIMEOUT_MS)

afterAll(async () => {
  await cluster.close()
  rmSync(directory, { recursive: true, force: true })
})

async function expectRoundTrip(project: Project, ...command: string[]): Promise<void> {
  const args = [cluster.namesrv, `Packed${topics++}`, certificatePath('authority.pem')]
  expect(await project.node(...command, ...args)).toEqual(['lz4,zlib,zstd'])
}

/** Bundles `entry` with webpack and resolves with the path of the result. Rejects on errors and warnings. */
async function webpack(project: Project, entry: string): Promise<string> {
  const config = { mode: 'none', target: 'node', entry, output: { filename: 'webpack.cjs' } }
  const program = `require(${JSON.stringify(join(tools.directory, 'node_modules/webpack'))})(${JSON.stringify(config)},
    (error, stats) => console.log(error ?? stats.toString('errors-warnings')))`
  expect(await project.node('--input-type=commonjs', '--eval', program)).toEqual(['webpack compiled successfully'])
  return 'dist/webpack.cjs'
}

const { version } = parseJson<{ version: string }>(readFileSync(join(checkout, 'package.json'), 'utf8'))
const artifact = (name: string): string => join(directory, 'release', name)
const tar = async (...args: string[]): Promise<string> => (await promisify(execFile)('tar', args)).stdout

interface Component {
  readonly name: string
  readonly version: string
  readonly properties?: readonly object[]
}
const componentsOf = (tarball: string): readonly Component[] =>
  parseJson<{ components: Component[] }>(readFileSync(tarball.replace(/tgz$/, 'cdx.json'), 'utf8')).components

describe('the artifacts', () => {
  test('are named after the version, and each has its checksum in SHA256SUMS', () => {
    const names = readdirSync(artifact('.')).filter((name) => name !== 'SHA256SUMS')
    const packages = ['raftmq', 'raftmq-client', 'raftmq-nestjs'].flatMap((name) => [
      `${name}-${version}.tgz`,
      `${name}-${version}.cdx.json`,
    ])
    expect(names.toSorted()).toEqual([...packages, `raftmq-chart-${version}.tgz`].sort())
    const lines = names.map(
      (name) =>
        `${createHash('sha256')
          .update(readFileSync(artifact(name)))
          .digest('hex')}  ${name}`,
    )
    expect(readFileSync(artifact('SHA256SUMS'), 'utf8').trimEnd().split('\n').sort()).toEqual(lines.sort())
  })

  test('include the whole chart, which deploys this version', async () => {
    const chart = artifact(`raftmq-chart-${version}.tgz`)
    expect(parseYaml(await tar('-xzOf', chart, 'raftmq/Chart.yaml'))).toMatchObject({ version, appVersion: version })
    const files = readdirSync(join(checkout, 'deploy/helm'), { recursive: true, encoding: 'utf8' })
    expect((await tar('-tzf', chart)).trimEnd().split(/\/?\n/).sort()).toEqual(files.sort())
  })

  test('have a notice for each package that the SBOM lists as bundled', async () => {
    const notices = await tar('-xzOf', tarballs.server, 'package/dist/THIRD-PARTY-NOTICES.txt')
    const bundled = componentsOf(tarballs.server).filter(({ properties }) => properties !== undefined)
    expect(bundled.map(({ name }) => name)).toEqual(
      expect.arrayContaining(['zod', 'react', '@fontsource-variable/inter', 'rocketmq-client-nodejs']),
    )
    expect(bundled.filter((one) => !notices.includes(`## ${one.name} - ${one.version}`))).toEqual([])
    expect(await tar('-xzOf', tarballs.client, 'package/zod.LICENSE')).toContain('MIT License')
    expect(await tar('-xzOf', tarballs.client, 'package/lru-cache.LICENSE')).toContain('Blue Oak')
  })
})

describe.each<Format>(['module', 'commonjs'])('@raftmq/client in a project of type %s', (format) => {
  let project: Project
  const expectTypes = (home: string, module: string, resolution: string, ...flags: string[]): Promise<void> =>
    project.compile(home, '--noEmit', '--module', module, '--moduleResolution', resolution, ...flags, 'typed.ts')

  beforeAll(async () => {
    project = await install(`client-${format}`, format, tarballs.client)
    project.write('main.ts', roundTrip)
    project.write('typed.ts', typed)
    await project.compile(checkout, '--module', 'node16', 'main.ts', 'typed.ts')
  }, INSTALL_TIMEOUT_MS)

  test('installs at most 8 packages and 5 MB, without install scripts or the server', () => {
    expect(project.installed().length).toBeLessThanOrEqual(8)
    expect(project.installed()).not.toContain('raftmq')
    expect(project.installedBytes()).toBeLessThanOrEqual(5_000_000)
    expect(project.withInstallScripts()).toEqual([])
  })

  test('installs only packages that its SBOM lists', () => {
    const listed = ['@raftmq/client', ...componentsOf(tarballs.client).map(({ name }) => name)]
    expect(project.installed().filter((name) => !listed.includes(name))).toEqual([])
  })

  test('sends and receives over TLS with every compression type', async () => {
    await expectRoundTrip(project, 'main.js')
    if (format === 'commonjs') await expectRoundTrip(project, WITHOUT_REQUIRE_ESM, 'main.js')
  })

  test('has types for every module resolution', async () => {
    // `beforeAll` checked node16. The declaration files are slow to check, and are the same in each resolution.
    await expectTypes(checkout, 'nodenext', 'nodenext', '--skipLibCheck')
    await expectTypes(checkout, 'preserve', 'bundler', '--skipLibCheck')
    await expectTypes(tools.directory, 'node16', 'node16', ...(format === 'commonjs' ? [] : ['--skipLibCheck']))
  })

  test('works in a webpack bundle', async () => {
    await expectRoundTrip(project, await webpack(project, './main.js'))
  })

  test('works in an esbuild bundle', async () => {
    const output = { format: format === 'module' ? 'esm' : 'cjs', outfile: 'esbuild.js' }
    const options = JSON.stringify({ entryPoints: ['main.ts'], bundle: true, platform: 'node', ...output })
    const esbuild = JSON.stringify(join(tools.directory, 'node_modules/esbuild'))
    await project.node('--input-type=commonjs', '--eval', `require(${esbuild}).buildSync(${options})`)
    await expectRoundTrip(project, 'esbuild.js')
  })
})

describe.each([
  { version: 12, format: 'module', packages: nest('12.9.0', '12.9.0', '12.9.0') },
  { version: 11, format: 'commonjs', packages: nest('11.2.14', '11.2.14', '11.2.12') },
] as const)('@raftmq/nestjs with NestJS $version in a project of type $format', ({ format, packages }) => {
  let project: Project
  beforeAll(async () => {
    project = await install(`nestjs-${format}`, format, tarballs.client, tarballs.nestjs, ...packages)
  }, INSTALL_TIMEOUT_MS)

  test('installs one client, without install scripts or the server', () => {
    const ours = project.installed().filter((name) => name.includes('raftmq'))
    expect(ours).toEqual(['@raftmq/client', '@raftmq/nestjs'])
    expect(project.withInstallScripts()).toEqual([])
  })

  test('compiles, answers a request and shares the classes of @raftmq/client', async () => {
    project.write('main.ts', nestApplication)
    await project.compile(
      checkout,
      '--module',
      'node16',
      '--experimentalDecorators',
      '--emitDecoratorMetadata',
      'main.ts',
    )
    for (const flags of format === 'commonjs' ? [[], [WITHOUT_REQUIRE_ESM]] : [[]]) {
      const output = await project.node(...flags, 'main.js', cluster.namesrv, `packed${topics++}`)
      expect(output).toEqual(['reply: 42', 'same Producer: true', 'same error class: true'])
    }
  })

  test.each(['@raftmq/client', '@raftmq/nestjs'])('import and require return the same exports of %s', async (name) => {
    expect(await project.node('--input-type=commonjs', '--eval', differingExports, name)).toEqual(['[]'])
  })
})

const example = (file: string): string => readFileSync(join(checkout, 'examples/opentelemetry', file), 'utf8')

describe('the OpenTelemetry example, with the server package installed', () => {
  const topic = 'ExampleTracedOrders'
  /** Ordered by end time. */
  const spans = [
    `send ${topic} (producer) in order`,
    'order (internal)',
    `bake (internal) in process ${topic}`,
    `process ${topic} (consumer) in send ${topic}`,
    `audit (internal) in process ${topic}`,
    `process ${topic} (consumer) in send ${topic}`,
    'traces: 1',
    'messaging.client.sent.messages: 1',
    'messaging.client.consumed.messages: 2',
    'messaging.client.operation.duration: 1',
    'messaging.process.duration: 2',
  ]
  let project: Project
  beforeAll(async () => {
    const { dependencies } = parseJson<{ dependencies: Record<string, string> }>(example('package.json'))
    const others = Object.entries(dependencies).filter(([name]) => name !== '@raftmq/client')
    const packages = others.map(([name, version]) => `${name}@${version}`)
    project = await install('server', 'module', tarballs.server, tarballs.client, ...packages)
    project.write('main.mjs', example('main.mjs'))
  }, INSTALL_TIMEOUT_MS)

  test('traces a message end to end, also in a webpack bundle', async () => {
    expect(await project.node('main.mjs', cluster.namesrv)).toEqual(spans)
    expect(await project.node(await webpack(project, './main.mjs'), cluster.namesrv)).toEqual(spans)
  })

  test('the server reports its version, and its own node serves the client', async () => {
    expect(await project.node('node_modules/raftmq/dist/cli/main.js', '--version')).toEqual([version])
    project.write('alone.mjs', serverAndClient)
    expect(await project.node('alone.mjs')).toEqual(['hello'])
  })

  test('the server provides startCluster, the Raft core, their types and the CLI', async () => {
    const program = `
      import { startCluster, type Cluster } from 'raftmq'
      import * as raft from 'raftmq/raft'
      const cluster: Cluster = await startCluster({ nodes: 1 })
      console.log(cluster.leader()?.id, Object.keys(raft).length > 0)
      await cluster.close()`
    project.write('cluster.ts', program)
    await project.compile(checkout, '--module', 'node16', 'cluster.ts')
    await project.compile(tools.directory, '--noEmit', '--module', 'node16', 'cluster.ts')
    expect(await project.node('cluster.js')).toEqual(['n0 true'])
    const status = await project.node('node_modules/raftmq/dist/cli/main.js', 'status', '-n', cluster.namesrv)
    expect(status.join('\n')).toContain('broker-a')
  })
})
