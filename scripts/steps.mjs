// Helpers shared by the scripts: run a program, pack and report counts. They need only Node.js.
import { spawn } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { PACKAGES } from './client-packages.mjs'

export const root = join(dirname(fileURLToPath(import.meta.url)), '..')

/** The result of `runNode` for a program that a signal has ended. */
export const KILLED = 128

/**
 * Runs a Node.js program and resolves with its exit code.
 * - `capture` collects the output, which is also shown unless `quiet` is set.
 * - `rewriteErrors` transforms each chunk of standard error.
 * - Aborting `abortSignal` kills the program and its children.
 * - `killOnSignal` kills the program on Ctrl-C or SIGTERM, instead of letting it decide when to exit.
 */
export function runNode(
  script,
  args = [],
  {
    env = {},
    capture,
    quiet = false,
    abortSignal,
    killOnSignal = false,
    rewriteErrors,
    stdio = ['inherit', 'inherit', rewriteErrors ? 'pipe' : 'inherit'],
  } = {},
) {
  const isGroup = abortSignal !== undefined && process.platform !== 'win32'
  const child = spawn(process.execPath, [script, ...args], {
    cwd: root,
    env: { ...process.env, ...env },
    stdio: capture !== undefined ? ['ignore', 'pipe', 'pipe'] : stdio,
    detached: isGroup,
  })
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
  const pass = (signal) => (isGroup ? killGroup(child.pid, signal) : child.kill(killOnSignal ? 'SIGKILL' : signal))
  // The terminal sends Ctrl-C directly to a child in our process group. The child decides how to exit.
  const interrupt = (signal) => (isGroup || killOnSignal) && pass(signal)
  process.on('SIGTERM', pass).on('SIGINT', interrupt)
  // A closed terminal does not reach a process group of its own either.
  if (isGroup) process.on('SIGHUP', pass)
  const end = () => pass('SIGKILL')
  abortSignal?.addEventListener('abort', end)
  return new Promise((resolve, reject) => {
    child.on('error', reject)
    child.on('close', (code, signal) => {
      abortSignal?.removeEventListener('abort', end)
      process.off('SIGTERM', pass).off('SIGINT', interrupt).off('SIGHUP', pass)
      resolve(signal === null ? (code ?? 1) : KILLED)
    })
  })
}

function killGroup(pid, signal) {
  try {
    process.kill(-pid, signal)
  } catch {
    // The process has already exited.
  }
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
  if (found === undefined) {
    throw new Error('npm was not found next to node; run this as an npm script (npm start, npm test)')
  }
  return found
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
    if (usage !== undefined && args.includes('--help')) return console.log(usage)
    if (usage !== undefined && args.length > 0) {
      throw new Error(`unexpected argument ${args[0]}: this script takes no options`)
    }
    process.exitCode = (await work(args)) ?? 0
  } catch (error) {
    console.error(error instanceof Error ? error.message : error)
    process.exitCode = 1
  }
}
