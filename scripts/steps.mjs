// Helpers shared by the scripts: install, build, run a program and report counts. They need only Node.js.
import { spawn } from 'node:child_process'
import { createHash } from 'node:crypto'
import {
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { constants, setPriority } from 'node:os'
import { basename, dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { bundleModules } from './bundle-modules.mjs'
import { PACKAGES } from './client-packages.mjs'
import { writeNotices } from './licenses.mjs'

export const root = join(dirname(fileURLToPath(import.meta.url)), '..')

/**
 * Runs a Node.js program and resolves with its exit code.
 * - `capture` collects the output, which is also shown unless `quiet` is set.
 * - `rewriteErrors` transforms each chunk of standard error.
 * - Aborting `abortSignal` kills the program and its children.
 * - `lowPriority`, together with `abortSignal`, runs it at the lowest CPU priority.
 */
export function runNode(
  script,
  args = [],
  { env = {}, capture, quiet = false, abortSignal, lowPriority, rewriteErrors } = {},
) {
  const isGroup = abortSignal !== undefined && process.platform !== 'win32'
  const child = spawn(process.execPath, [script, ...args], {
    cwd: root,
    env: { ...process.env, ...env },
    stdio:
      capture !== undefined ? ['ignore', 'pipe', 'pipe'] : ['inherit', 'inherit', rewriteErrors ? 'pipe' : 'inherit'],
    detached: isGroup,
  })
  if (isGroup && lowPriority) lowerPriority(child.pid)
  if (capture !== undefined) {
    for (const [stream, show] of [
      [child.stdout, process.stdout],
      [child.stderr, process.stderr],
    ]) {
      stream.on('data', (chunk) => {
        capture.push(chunk)
        if (!quiet) show.write(chunk)
      })
    }
  }
  if (rewriteErrors !== undefined) {
    child.stderr.setEncoding('utf8').on('data', (text) => process.stderr.write(rewriteErrors(text)))
  }
  const pass = (signal) => (isGroup ? killGroup(child.pid, signal) : child.kill(signal))
  // The terminal sends Ctrl-C directly to a child in our process group. The child decides how to exit.
  const interrupt = (signal) => isGroup && pass(signal)
  process.on('SIGTERM', pass).on('SIGINT', interrupt)
  const end = () => pass('SIGKILL')
  abortSignal?.addEventListener('abort', end)
  return new Promise((resolve, reject) => {
    child.on('error', reject)
    child.on('close', (code, signal) => {
      abortSignal?.removeEventListener('abort', end)
      process.off('SIGTERM', pass).off('SIGINT', interrupt)
      resolve(signal === null ? (code ?? 1) : 128)
    })
  })
}

/** Lowers the priority of a new session leader. Its future children inherit the priority. */
function lowerPriority(pid) {
  const { PRIORITY_LOW } = constants.priority
  setPriority(pid, PRIORITY_LOW)
  try {
    // Linux may divide CPU time between sessions before it applies process priorities (sched(7), autogroup).
    writeFileSync(`/proc/${pid}/autogroup`, String(PRIORITY_LOW))
  } catch {
    // Autogroups are not available.
  }
}

function killGroup(pid, signal) {
  try {
    process.kill(-pid, signal)
  } catch {
    // The process has already exited.
  }
}

/**
 * Treats the parent's exit as SIGTERM. npm signals only the shell that runs a script, and the shell does not forward
 * the signal. Has no effect on Windows, where an orphan keeps its parent PID.
 */
export function exitWithParent() {
  const parent = process.ppid
  const poll = setInterval(() => {
    if (process.ppid === parent) return
    clearInterval(poll)
    process.kill(process.pid, 'SIGTERM')
  }, 500).unref()
}

/** Returns the path of a development tool's executable, read from its package.json. */
export function tool(packageName, binName) {
  const directory = join(root, 'node_modules', packageName)
  const { bin } = readJson(join(directory, 'package.json'))
  return join(directory, typeof bin === 'string' ? bin : bin[binName ?? packageName])
}

/** Returns the path of the npm that runs this script, or of the one installed with this Node.js. */
export function npm() {
  const given = process.env.npm_execpath
  const beside = dirname(process.execPath)
  const candidates = [
    ...(given !== undefined && /npm-cli\.c?js$/.test(given) ? [given] : []),
    join(beside, 'node_modules/npm/bin/npm-cli.js'),
    join(beside, '../lib/node_modules/npm/bin/npm-cli.js'),
    join(beside, '../share/nodejs/npm/bin/npm-cli.js'),
    join(beside, '../share/npm/bin/npm-cli.js'),
  ]
  const found = candidates.find((path) => existsSync(path))
  if (found === undefined)
    throw new Error('npm was not found next to node; run this as an npm script (npm start, npm test)')
  return found
}

const PROGRESS_PERIOD_MS = 10_000
/** The steps that are running, outermost first. */
const runningSteps = []

/** Announces a step, and repeats that while it takes long, unless a step within it is reporting. */
async function withProgress(label, work) {
  console.error(label)
  const startMs = performance.now()
  const timer = setInterval(() => {
    if (runningSteps.at(-1) === label) console.error(`${label}: ${Math.round((performance.now() - startMs) / 1000)} s`)
  }, PROGRESS_PERIOD_MS)
  runningSteps.push(label)
  try {
    return await work()
  } finally {
    clearInterval(timer)
    runningSteps.splice(runningSteps.indexOf(label), 1)
  }
}

/** Runs `npm ci` unless node_modules already matches the lock file. */
export async function install() {
  if (isInstalled()) return
  // npm would hide the output of the build in its `prepare` step, so the caller builds afterwards.
  const code = await withProgress('Installing dependencies (npm ci)', () =>
    runNode(npm(), ['ci', '--no-audit', '--no-fund', '--loglevel=error'], { env: { RAFTMQ_SKIP_BUILD: '1' } }),
  )
  if (code !== 0) throw new Error('npm ci failed')
}

function isInstalled() {
  const installed = join(root, 'node_modules/.package-lock.json')
  if (!existsSync(installed)) return false
  const wanted = readJson(join(root, 'package-lock.json')).packages
  const present = readJson(installed).packages
  return Object.entries(wanted).every(([path, { version, optional, peer, link }]) => {
    if (path === '' || link) return true
    // Optional packages for other platforms are not installed.
    if (present[path] === undefined) return optional === true || peer === true
    return present[path].version === version && existsSync(join(root, path))
  })
}

/** The console's front end is cached apart from `dist/`, so that a change to `src/` does not rebuild it. */
const CONSOLE_CACHE = 'node_modules/.cache/raftmq/console'
const CONSOLE_SOURCES = [
  'console/src',
  'console/public',
  'console/index.html',
  'console/vite.config.ts',
  'src/http-api/api',
]

const PACKAGE_SOURCES = [
  'scripts/bundle-modules.mjs',
  'scripts/client-packages.mjs',
  'scripts/licenses.mjs',
  'package.json',
  ...PACKAGES.map((name) => `src/${name}/README.md`),
]

/** Builds `dist/` from `src/` and `console/` unless it is up to date. The client packages are in `dist/packages/`. */
export async function build() {
  await buildCached({
    out: 'dist',
    sources: ['src', 'tsconfig.json', 'tsconfig.build.json', ...PACKAGE_SOURCES, ...CONSOLE_SOURCES],
    entry: 'cli/main.js',
    async produce(directory) {
      await runBuildTool(tool('typescript', 'tsc'), ['-p', 'tsconfig.build.json', '--outDir', directory])
      await bundleModules(directory)
      // Users need only these files of the SDK. See src/gateway/grpc/definitions.ts.
      for (const name of ['definition.proto', 'service.proto']) {
        const path = join('proto/apache/rocketmq/v2', name)
        cpSync(join(root, 'node_modules/rocketmq-client-nodejs', path), join(directory, 'gateway/grpc', path))
      }
      await buildConsole()
      cpSync(join(root, CONSOLE_CACHE), join(directory, 'http-api/public'), { recursive: true })
      writeNotices(directory)
    },
  })
  chmodSync(join(root, 'dist/cli/main.js'), 0o755)
  for (const name of PACKAGES) linkPackage(name)
}

/** Lets the examples and tests import a client package by its name. */
function linkPackage(name) {
  const link = join(root, 'node_modules/@raftmq', name)
  if (existsSync(link)) return
  mkdirSync(dirname(link), { recursive: true })
  try {
    symlinkSync(join('../../dist/packages', name), link, 'junction')
  } catch (error) {
    // A concurrent build was first.
    if (error.code !== 'EEXIST') throw error
  }
}

/** Packs the built packages into the directory `out`. Resolves with the path of each tarball, by package name. */
export async function pack(out) {
  mkdirSync(out, { recursive: true })
  const directories = ['.', ...PACKAGES.map((name) => `./dist/packages/${name}`)]
  const options = ['--ignore-scripts', '--loglevel=error', `--pack-destination=${out}`]
  const output = []
  const code = await runNode(npm(), ['pack', ...options, ...directories], { capture: output, quiet: true })
  if (code !== 0) throw new Error(`npm pack failed: ${Buffer.concat(output).toString()}`)
  const manifests = directories.map((directory) => readJson(join(root, directory, 'package.json')))
  const tarballOf = ({ name, version }) => join(out, `${name.replace('@', '').replace('/', '-')}-${version}.tgz`)
  return Object.fromEntries(manifests.map((manifest) => [manifest.name, tarballOf(manifest)]))
}

function buildConsole() {
  return buildCached({
    out: CONSOLE_CACHE,
    label: 'the web console',
    sources: CONSOLE_SOURCES,
    entry: 'index.html',
    // Vitest sets NODE_ENV=test, which would select React's development build.
    produce: (directory) =>
      runBuildTool(tool('vite'), ['build', 'console', '--outDir', directory], { NODE_ENV: 'production' }),
  })
}

/** Builds `dist-dev/`: the chaos suite, the simulator, the benchmarks and the sources they import. */
export async function buildDev() {
  await buildCached({
    out: 'dist-dev',
    sources: ['src', 'chaos', 'bench', 'sim', 'testkit', 'tsconfig.json', 'tsconfig.dev.json'],
    entry: 'src/index.js',
    produce: (directory) => runBuildTool(tool('typescript', 'tsc'), ['-p', 'tsconfig.dev.json', '--outDir', directory]),
  })
}

async function runBuildTool(script, args, env) {
  if ((await runNode(script, args, { env })) !== 0) throw new Error('the build failed')
}

/** Calls `produce(directory)` and moves the result to `out`, unless `sources` are unchanged since the last build. */
async function buildCached({ out, label = `${out}/`, sources, entry, produce }) {
  const stampFile = join(root, 'node_modules/.cache/raftmq', `${basename(out)}.stamp`)
  const stamp = fingerprint([...sources, 'package-lock.json'])
  const target = join(root, out)
  if (existsSync(join(target, entry)) && existsSync(stampFile) && readFileSync(stampFile, 'utf8') === stamp) return
  mkdirSync(dirname(stampFile), { recursive: true })
  // Build in a temporary directory and rename it, so that a failed or concurrent build leaves no partial output.
  const temporary = join(dirname(target), `.${basename(out)}-${process.pid}`)
  try {
    await withProgress(`Building ${label}`, () => produce(temporary))
    replace(target, temporary)
  } finally {
    rmSync(temporary, { recursive: true, force: true })
  }
  writeFileSync(stampFile, stamp)
}

function replace(target, temporary) {
  for (;;) {
    rmSync(target, { recursive: true, force: true })
    try {
      return renameSync(temporary, target)
    } catch (error) {
      // A concurrent build finished first.
      if (error.code !== 'ENOTEMPTY') throw error
    }
  }
}

function fingerprint(paths) {
  const hash = createHash('sha256')
  for (const path of paths.flatMap(filesUnder).sort()) {
    hash
      .update(path)
      .update('\0')
      .update(readFileSync(join(root, path)))
      .update('\0')
  }
  return hash.digest('hex')
}

function filesUnder(path) {
  if (!existsSync(join(root, path))) return []
  if (statSync(join(root, path)).isDirectory()) {
    return readdirSync(join(root, path), { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile() && /\.(tsx?|css|svg)$/.test(entry.name))
      .map((entry) => join(entry.parentPath ?? entry.path, entry.name).slice(root.length + 1))
  }
  return [path]
}

export function readJson(path) {
  return JSON.parse(readFileSync(path, 'utf8'))
}

/** The result line that every script prints and `ci.mjs` adds up. */
export const summary = ({ passed, failed, skipped }) => `${passed} passed, ${failed} failed, ${skipped} skipped`

/** Parses the last result line in `text`. */
export function readSummary(text) {
  const [, passed, failed, skipped] = [...text.matchAll(/^(\d+) passed, (\d+) failed, (\d+) skipped$/gm)].at(-1) ?? []
  return passed === undefined ? undefined : { passed: +passed, failed: +failed, skipped: +skipped }
}

/**
 * Runs a script's main function. An error is printed on one line and sets exit code 1. A script with a `usage` text
 * accepts only `--help`.
 */
export async function main(work, usage) {
  const args = process.argv.slice(2)
  try {
    checkNodeVersion()
    if (usage !== undefined && args.includes('--help')) return console.log(usage)
    if (usage !== undefined && args.length > 0)
      throw new Error(`unexpected argument ${args[0]}: this script takes no options`)
    process.exitCode = (await work(args)) ?? 0
  } catch (error) {
    console.error(error instanceof Error ? error.message : error)
    process.exitCode = 1
  }
}

/** npm only warns about an unsupported Node.js version, and the build would later fail with an obscure import error. */
function checkNodeVersion() {
  const [oldest] = /\d[\d.]*/.exec(readJson(join(root, 'package.json')).engines.node)
  const running = process.versions.node
  if (running.localeCompare(oldest, 'en', { numeric: true }) >= 0) return
  throw new Error(`Node.js ${oldest} or later is required, found ${running}`)
}
