// npm test -- deploy: runs deploy/ on Docker, Compose, Kubernetes and systemd (docs/operations/containers.md).
import { delimiter, join } from 'node:path'
import { checkers, downloadEngines } from './deploy-downloads.mjs'
import { CANNOT_START, describeHost, inSandbox, whyNoSandbox } from './deploy-sandbox.mjs'
import { buildPreviousRelease, buildRevision } from './previous-release.mjs'
import { setUp } from './setup.mjs'
import { readSummary, root, runNode, summary } from './steps.mjs'

/** The engine of each file in test/deploy. Each file gets a new sandbox, so that no engine idles beside another. */
const SUITES = {
  files: undefined,
  alerts: undefined,
  compose: 'docker',
  'rocketmq-image': 'docker',
  helm: 'kubernetes',
  'helm-upgrade': 'kubernetes',
  systemd: 'systemd',
  'systemd-changes': 'systemd',
  'systemd-mistakes': 'systemd',
  'systemd-address': 'systemd',
  failover: 'systemd',
  scaling: 'systemd',
}
/** The POMs in test/interop/java that a suite, or every suite of an engine, needs. */
const JAVA_CLIENTS = {
  systemd: ['client-5.5', 'grpc-5.2'],
  'helm-upgrade': ['client-5.5'],
  'rocketmq-image': ['testcontainers-2'],
}
const ENGINES = ['docker', 'kubernetes', 'systemd']

export async function testDeploy(args) {
  await setUp('tools')
  // Imported lazily because the scripts load before dependencies are installed.
  const { Command, Option } = await import('commander')
  const commandLine = new Command('npm test -- deploy')
    .description(
      'The engines need root on Linux, apt-get and micromamba, and Kubernetes needs Go. They are downloaded to ~/.cache/raftmq-deploy.',
    )
    .argument('[suite...]', `${Object.keys(SUITES).join(', ')} (default: all); with --shell, a command`)
    .addOption(
      new Option('--shell <engine>', 'start an engine, and run a shell or a command instead of the tests').choices(
        ENGINES,
      ),
    )
    .option('--dist', 'make the image from dist/ as it is, instead of building the sources in Docker')
    .option('--previous <ref>', 'the Git revision to upgrade from (default: the previous release)')
    .passThroughOptions()
    .parse(args, { from: 'user' })
  const { shell, dist, previous } = commandLine.opts()
  process.env.PATH = [...checkers('helm', 'promtool'), process.env.PATH].join(delimiter)
  if (dist) process.env.DEPLOY_USES_DIST = 'true'
  if (shell === undefined) return runSuites(commandLine.args, previous)
  const reason = whyNoSandbox()
  if (reason !== undefined) throw new Error(reason)
  if (!dist) await setUp('release')
  const command = commandLine.args.length > 0 ? commandLine.args : ['bash']
  return inSandbox(shell, downloadEngines(shell), command)
}

async function runSuites(names, previous) {
  const unknown = names.find((name) => !(name in SUITES))
  if (unknown !== undefined) throw new Error(`unknown suite ${unknown}; choose from ${Object.keys(SUITES).join(', ')}`)
  await setUp('release')
  const total = { passed: 0, failed: 0, skipped: 0 }
  for (const name of names.length > 0 ? names : Object.keys(SUITES)) {
    console.log(`\n== ${name}`)
    const counts = await runSuite(name, previous)
    for (const [outcome, count] of Object.entries(counts)) total[outcome] += count
  }
  console.log(summary(total))
  return total.failed === 0 ? 0 : 1
}

async function runSuite(name, previous) {
  const engine = SUITES[name]
  const script = join(root, 'scripts/run.mjs')
  const args = ['test', '--config=test/deploy/vitest.config.ts', `test/deploy/${name}.deploy.ts`]
  const capture = []
  const count = (code) => {
    const counts = readSummary(Buffer.concat(capture).toString())
    return { ...counts, failed: Math.max(counts?.failed ?? 0, code === 0 ? 0 : 1) }
  }
  const fail = (reason) => {
    console.log(`✗ ${name} cannot run: ${reason}`)
    return { failed: 1 }
  }
  if (engine === undefined) {
    // The engines have Debian's Ansible, and this one would also replace their Python.
    const PATH = [process.env.PATH, ...checkers('ansible')].join(delimiter)
    return count(await runNode(script, args, { capture, env: { PATH } }))
  }

  const reason = whyNoSandbox() ?? (await resolveJavaClients(JAVA_CLIENTS[name] ?? JAVA_CLIENTS[engine]))
  if (reason !== undefined) return fail(reason)
  let variables
  try {
    variables = downloadEngines(engine)
  } catch (error) {
    return fail(`${engine} could not be downloaded: ${error.message}`)
  }
  if (name === 'systemd' || name === 'helm-upgrade') {
    variables.DEPLOY_PREVIOUS = previous === undefined ? buildPreviousRelease() : buildRevision(previous)
  }
  const before = describeHost()
  const code = await inSandbox(engine, variables, [process.execPath, script, ...args], capture)
  const after = describeHost()
  const changes = [...before.filter((line) => !after.includes(line)), ...after.filter((line) => !before.includes(line))]
  const counts =
    code === CANNOT_START ? fail(`${engine} cannot start on this machine; its error is above`) : count(code)
  if (changes.length === 0) return counts
  console.log(`✗ the host changed while ${engine} ran:\n${changes.join('\n')}`)
  return { ...counts, failed: counts.failed + 1 }
}

/** Maven needs the network, which a sandbox does not have. Resolves with the reason if there is no JDK or Maven. */
async function resolveJavaClients(releases) {
  if (releases === undefined) return undefined
  await setUp('tools')
  const { classPath, missingTool } = await import('../testkit/java/maven.ts')
  const missing = await missingTool()
  if (missing !== undefined) return `the stock clients need a JDK and Maven (${missing})`
  for (const release of releases) await classPath(release)
  return undefined
}
