/**
 * Runs the programs from which docs/client/java.md quotes, with its commands and settings, on a cluster with
 * credentials and TLS. Also runs them as the example project.
 */
import assert from 'node:assert/strict'
import type { ChildProcess } from 'node:child_process'
import { copyFileSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { userInfo } from 'node:os'
import { basename, join } from 'node:path'
import { copyTree } from '../../../testkit/copy-tree.ts'
import { linesOf, SHORT_LIVED, startJava, stop } from '../../../testkit/java/jvm.ts'
import { programClassPath, type Release } from '../../../testkit/java/maven.ts'
import { parseJson } from '../../../testkit/json.ts'
import { checkout, javaSources, temporaryDirectory } from '../../../testkit/paths.ts'
import { type NodeStatus, raftmqUp, type UpCluster } from '../../../testkit/raftmq-up.ts'
import { blocksOf, sectionsOf } from '../../docs/pages.ts'
import { TOLERATE_STALLS_LINES } from '../../support/tolerate-stalls.ts'
import { runCommands } from '../support/guide.ts'
import { type Context, PATIENCE_MS, type Scenario, until } from '../support/scenario.ts'
import { certificatePath, TLS_SERVER } from '../support/tls-servers.ts'

const PAGE = 'java.md'
const PROJECT = 'examples/java'
const ADMIN = { username: 'admin', password: 'admin-secret' }
/** Enough for a message in each queue of the topic. */
const ORDERS_AFTER_KILL = 10

interface Section {
  readonly heading: string
  readonly release: Release
  /** Of the example project. */
  readonly module: string
}

const SECTIONS: readonly Section[] = [
  { heading: 'Java client', release: 'client-5.5', module: 'classic' },
  { heading: 'Spring Boot', release: 'spring-2.3', module: 'spring' },
]

function startSecuredCluster(dir: string): Promise<UpCluster> {
  mkdirSync(join(dir, 'namesrv'), { recursive: true })
  writeFileSync(join(dir, 'namesrv/namesrv.properties'), TLS_SERVER)
  const access = [
    'authenticationEnabled=true',
    'authorizationEnabled=true',
    `initAuthenticationUser=${JSON.stringify(ADMIN)}`,
  ]
  return raftmqUp({ dir, stableAddress: true, settings: [TLS_SERVER, ...access, ...TOLERATE_STALLS_LINES] })
}

const compact = (xml: string): string => xml.replaceAll(/\s/g, '')

/** Writes the settings of a section to `directory`, and returns the class path of its program. */
function compile({ heading, release, module }: Section, directory: string): Promise<string> {
  const block = (language: string): string => sectionsOf(PAGE, language).get(heading)?.join('') ?? ''
  const pom = readFileSync(join(javaSources, `${release}.xml`), 'utf8')
  assert.ok(compact(pom).includes(compact(block('xml'))), `${release}.xml lacks the dependency of "${heading}"`)
  writeFileSync(join(directory, 'application.properties'), block('properties'))
  return programClassPath(release, join(checkout, PROJECT, module, 'src/main/java/shop/Shop.java'))
}

function administer(cluster: UpCluster, home: string, commands: string): Promise<string> {
  return runCommands(commands, home, {
    NAMESRV_ADDR: cluster.namesrv,
    RAFTMQ_ACCESS_KEY: ADMIN.username,
    RAFTMQ_SECRET_KEY: ADMIN.password,
    RAFTMQ_TLS_CA: certificatePath('authority.pem'),
  })
}

/** Creates the page's user, and returns the environment that the page sets. */
async function prepareUser(cluster: UpCluster, home: string): Promise<Record<string, string>> {
  mkdirSync(join(home, 'raftmq-config'))
  await administer(cluster, home, blocksOf(PAGE, 'Create a user').join(''))
  copyFileSync(join(home, 'raftmq-config/shop.password'), join(home, 'shop.password'))
  copyFileSync(certificatePath('authority.pem'), join(home, 'ca.pem'))
  const exports = blocksOf(PAGE, 'Set the environment').join('')
  const printEnvironment = `'${process.execPath}' -p 'JSON.stringify(process.env)'`
  return parseJson<Record<string, string>>(await runCommands(exports + printEnvironment, home, {}))
}

/** Runs the page's Maven command on a copy of the example project. */
async function runProject(isSecured: boolean): Promise<void> {
  const home = temporaryDirectory('java-examples')
  copyTree(join(checkout, PROJECT), join(home, PROJECT), (path) => basename(path) !== 'target')
  const dir = join(home, 'cluster')
  const cluster = await (isSecured
    ? startSecuredCluster(dir)
    : raftmqUp({ dir, stableAddress: true, settings: TOLERATE_STALLS_LINES }))
  try {
    const variables = isSecured ? await prepareUser(cluster, home) : {}
    // Maven ends a program that hangs, and then fails.
    const command = `${blocksOf(PAGE, 'Run the examples').join('').trim()} -Dexec.timeout=${PATIENCE_MS}`
    const output = await runCommands(command, home, {
      ...variables,
      NAMESRV_ADDR: cluster.namesrv,
      ROCKETMQ_ENDPOINTS: cluster.grpc,
      // The programs log below their home directory, and Maven must still find its repository.
      JAVA_TOOL_OPTIONS: [variables['JAVA_TOOL_OPTIONS'] ?? '', ...SHORT_LIVED, `-Duser.home='${home}'`].join(' '),
      MAVEN_OPTS: `-Duser.home=${userInfo().homedir} ${process.env['MAVEN_OPTS'] ?? ''}`,
    })
    for (const program of ['classic', 'grpc', 'spring']) {
      const sent = output.match(new RegExp(`(?<=sent )${program}-\\S+`, 'g')) ?? []
      assert.equal(sent.filter((order) => output.includes(`received ${order}`)).length, 3, output)
    }
  } finally {
    await cluster.stop()
    rmSync(home, { recursive: true, force: true })
  }
}

async function followPage(context: Context, section: Section): Promise<void> {
  const home = temporaryDirectory('java-guide')
  const classPath = await compile(section, home)
  const cluster = await startSecuredCluster(join(home, 'cluster'))
  let program: ChildProcess | undefined
  let lines: string[] = []
  const printed = (label: string): string[] =>
    lines.filter((line) => line.startsWith(`${label} `)).map((line) => line.slice(label.length + 1))
  const untilPrinted = (what: string, condition: () => boolean): Promise<void> =>
    until(what, condition, () => lines.slice(-30))
  try {
    const variables = await prepareUser(cluster, home)
    const startTrusting = (certificate: string): ChildProcess => {
      copyFileSync(certificatePath(certificate), join(home, 'ca.pem'))
      const environment = { ...variables, NAMESRV_ADDR: cluster.namesrv, SHOP_ORDERS: '600' }
      const child = startJava({ classPath, main: 'shop.Shop', home, environment })
      lines = []
      linesOf(child, (line) => lines.push(line))
      child.stderr?.on('data', (chunk: Buffer) => lines.push(chunk.toString()))
      return child
    }

    program = startTrusting('stranger.pem')
    await untilPrinted('the refusal of an untrusted server', () =>
      lines.join().includes('RemotingSendRequestException'),
    )
    assert.deepEqual(printed('sent'), [])
    await stop(program, 0)

    program = startTrusting('authority.pem')
    await untilPrinted('the first order', () => printed('received').length > 0)
    const { nodes } = parseJson<{ nodes: NodeStatus[] }>(await administer(cluster, home, 'raftmq status --json'))
    const pid = nodes.find(({ role }) => role === 'leader')?.pid
    assert.ok(pid !== undefined, 'the group has no leader')
    process.kill(pid, 'SIGKILL')
    const total = printed('sent').length + ORDERS_AFTER_KILL
    await untilPrinted('sends after the kill', () => printed('sent').length >= total)
    const sent = printed('sent')
    await untilPrinted('every order', () => sent.every((order) => printed('received').includes(order)))
    context.note(`received all ${sent.length} orders; the program repeated ${printed('will retry').length} sends`)
  } finally {
    if (program !== undefined) await stop(program, 0)
    await cluster.stop()
    rmSync(home, { recursive: true, force: true })
  }
}

const skip: NonNullable<Scenario['skip']> = (target) =>
  target.name === 'raftmq' ? undefined : 'only applies to RaftMQ'

export const javaGuide: readonly Scenario[] = [
  ...SECTIONS.map((section) => ({
    name: `Java guide: the program of "${section.heading}" verifies the server, logs in and survives a leader kill`,
    skip,
    isLong: true,
    timeoutMs: 300_000,
    run: (context: Context) => followPage(context, section),
  })),
  ...[false, true].map((isSecured) => ({
    name: `Java guide: the example project receives its orders ${isSecured ? 'with credentials and TLS' : 'on a new local cluster'}`,
    skip,
    isLong: true,
    timeoutMs: 600_000,
    run: () => runProject(isSecured),
  })),
]
