// Installs and builds the parts of a clone that a command needs (docs/internals/runtime.md).
// All output goes to standard error, because the first `raftmq` command may be part of a pipeline.
import { createHash } from 'node:crypto'
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs'
import { cp, mkdir, readdir, rename, rm, rmdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { writeDeclarations } from './client-packages.mjs'
import { writeNotices } from './licenses.mjs'
import { KILLED, npm, readJson, root, runNode, tool } from './steps.mjs'

const inRoot = (...names) => join(root, ...names)
const remove = (path) => rm(inRoot(path), { recursive: true, force: true, maxRetries: 5 })
const DEV_DEPENDENCIES = readJson(inRoot('package.json')).devDependencies
const PROGRESS_PERIOD_MS = 10_000

/**
 * The parts of the build, in order. `tools` matches the development dependencies that building a part needs. The file
 * `stamp` has a hash of the `sources` of its last complete build. Only `npm run check` checks types.
 */
const PARTS = {
  server: {
    label: 'the server and the clients',
    tools: /^(rolldown|rocketmq-client-nodejs)$/,
    sources: ['src', 'rolldown.config.mjs', 'scripts/client-packages.mjs'],
    stamp: 'dist/.stamp',
    async build() {
      for (const name of await namesIn('dist')) if (name !== 'console') await remove(`dist/${name}`)
      // The standard output only lists hundreds of chunks.
      await run(tool('rolldown'), ['--config', 'rolldown.config.mjs'], { stdio: ['ignore', 'ignore', 2] })
    },
  },
  console: {
    label: 'the web console',
    tools: /^(vite$|react|recharts$|lucide-react$|@mantine\/|@tanstack\/|@fontsource)/,
    sources: ['console', 'src/http-api/api', 'src/lib', 'src/domain', 'src/message', 'scripts/licenses.mjs'],
    stamp: 'dist/console/.stamp',
    // Vitest sets NODE_ENV=test, which would select React's development build.
    build: () => run(tool('vite'), ['build', 'console'], { env: { NODE_ENV: 'production' } }),
  },
  release: {
    label: 'the type declarations and license notices',
    tools: /./,
    sources: ['src', 'console', 'rolldown.config.mjs', 'scripts', 'tsconfig.build.json'],
    stamp: 'dist/types/.stamp',
    async build() {
      await run(tool('typescript', 'tsc'), ['-p', 'tsconfig.build.json'])
      writeDeclarations(inRoot('dist'))
      writeNotices(inRoot('dist'))
    },
  },
}

/** `release` stands for all parts of the npm packages. */
const PACKAGED = ['server', 'console', 'release']

/** Builds the named `PARTS` unless they are up to date. The name `tools` installs every development dependency. */
export async function setUp(...names) {
  const unknown = names.find((name) => name !== 'tools' && !(name in PARTS))
  if (unknown !== undefined) throw new Error(`unknown part ${unknown}; choose from ${Object.keys(PARTS).join(', ')}`)
  const parts = Object.entries(PARTS)
    .filter(([name]) => names.includes(name) || (names.includes('release') && PACKAGED.includes(name)))
    .map(([, part]) => ({
      hash: hashOf([...part.sources, 'package.json', 'package-lock.json', 'tsconfig.json']),
      ...part,
    }))
  const isStale = ({ stamp, hash }) => !existsSync(inRoot(stamp)) || readFileSync(inRoot(stamp), 'utf8') !== hash
  const stale = parts.filter(isStale)
  const tools = Object.keys(DEV_DEPENDENCIES).filter(
    (name) => names.includes('tools') || stale.some((part) => part.tools.test(name)),
  )
  const isUsable = stale.length === 0 && isInstalled(tools)
  if (isUsable && existsSync(inRoot('node_modules/@raftmq/client'))) return
  try {
    await lock()
  } catch (error) {
    // A service may run from a clone that another user has built.
    if (isUsable) return
    throw new Error(`cannot build in ${root} (${error.code}); run "npm run build" as its owner`, { cause: error })
  }
  try {
    if (!isInstalled(tools)) await withProgress('Installing dependencies', () => install(tools))
    for (const part of parts) {
      if (!isStale(part)) continue
      await remove(part.stamp)
      await withProgress(`Building ${part.label}`, part.build)
      await writeFile(inRoot(part.stamp), part.hash)
    }
    // Programs in the clone import the clients by name. These are copies, because not every file system has links.
    await remove('node_modules/@raftmq')
    if (existsSync(inRoot('dist/packages'))) {
      await cp(inRoot('dist/packages'), inRoot('node_modules/@raftmq'), { recursive: true })
    }
  } finally {
    await remove(`${LOCK}/${process.pid}`)
    await removeEmptyLock()
  }
}

async function run(script, args, options) {
  // npm would finish its downloads before it obeys Ctrl-C. The next run discards whatever a killed tool has left.
  const code = await runNode(script, args, { stdio: ['ignore', 2, 2], killOnSignal: true, ...options })
  if (code !== 0) throw new Error(code === KILLED ? 'it was interrupted' : 'see the errors above', { cause: code })
}

const runNpm = (...args) => run(npm(), [...args, '--loglevel=error'], { env: { RAFTMQ_SKIP_BUILD: '1' } })

async function withProgress(label, work) {
  console.error(label)
  let elapsedMs = 0
  const timer = setInterval(() => {
    elapsedMs += PROGRESS_PERIOD_MS
    console.error(`${label}: ${elapsedMs / 1000} s`)
  }, PROGRESS_PERIOD_MS)
  try {
    await work()
  } catch (error) {
    throw new Error(`${label} failed: ${error.message}`, { cause: error })
  } finally {
    clearInterval(timer)
  }
}

/**
 * Exists while npm runs. A killed npm leaves packages half extracted, and the next one would take them for complete.
 */
const INSTALLING = 'node_modules/.installing'

/** Adds to node_modules instead of replacing it as `npm ci` does, because a cluster may be running from this clone. */
async function install(tools) {
  if (existsSync(inRoot(INSTALLING))) await remove('node_modules')
  const all = Object.entries(DEV_DEPENDENCIES)
  const wanted = all.filter(([name]) => tools.includes(name) || existsSync(inRoot('node_modules', name)))
  // npm cannot select among the development dependencies, but it can treat some as production dependencies for one run.
  const selection = ['--omit=dev', '--save-prod', ...wanted.map(([name, version]) => `${name}@${version}`)]
  await mkdir(inRoot(INSTALLING), { recursive: true })
  try {
    await runNpm('install', ...(wanted.length < all.length ? selection : ['--include=dev']), '--no-save')
    // Only `npm ci` guarantees the packages of the lock file.
    if (!matchesLockFile(tools)) await runNpm('ci', '--include=dev')
  } catch (error) {
    // Without a network, npm undoes its changes, and the packages from before remain usable.
    if (error.cause !== KILLED && matchesLockFile([])) await remove(INSTALLING)
    throw error
  }
  await remove(INSTALLING)
}

const isInstalled = (tools) => !existsSync(inRoot(INSTALLING)) && matchesLockFile(tools)

function matchesLockFile(tools) {
  if (!existsSync(inRoot('node_modules/.package-lock.json'))) return false
  const installed = readJson(inRoot('node_modules/.package-lock.json')).packages
  return Object.entries(readJson(inRoot('package-lock.json')).packages).every(([path, locked]) => {
    const found = installed[path]
    const mayBeAbsent = path === '' || locked.optional || locked.peer || locked.dev || locked.devOptional
    if (found === undefined) return mayBeAbsent && !tools.includes(path.slice('node_modules/'.length))
    const isSame = found.version === locked.version && found.integrity === (locked.integrity ?? found.integrity)
    return isSame && existsSync(inRoot(path))
  })
}

function hashOf(paths) {
  const hash = createHash('sha256')
  const add = (path, entry) => {
    if (entry.isDirectory()) {
      for (const child of readdirSync(inRoot(path), { withFileTypes: true })) {
        if (child.name !== 'node_modules') add(`${path}/${child.name}`, child)
      }
    } else if (paths.includes(path) || /\.(tsx?|mjs|css|svg)$|^(src|console)\/.*\.(md|html)$/.test(path)) {
      hash.update(`${path}\0`).update(readFileSync(inRoot(path)))
    }
  }
  for (const path of paths) add(path, statSync(inRoot(path)))
  return hash.digest('hex')
}

/** Commands that start together take turns. The lock is a directory with one entry, named after its holder's pid. */
const LOCK = '.dist-lock'
const namesIn = (directory) => readdir(inRoot(directory)).catch(() => [])
const removeEmptyLock = () => rmdir(inRoot(LOCK)).catch(() => undefined)

async function lock() {
  const own = inRoot(`${LOCK}-${process.pid}`)
  await mkdir(join(own, String(process.pid)), { recursive: true })
  for (let attempt = 0; ; attempt++) {
    try {
      // A rename cannot replace a directory that has an entry.
      return await rename(own, inRoot(LOCK))
    } catch (error) {
      if (!['ENOTEMPTY', 'EEXIST', 'EPERM'].includes(error.code)) throw error
    }
    for (const pid of await namesIn(LOCK)) {
      if (!isOtherProcess(Number(pid))) await remove(`${LOCK}/${pid}`)
      else if (attempt === 0) console.error(`Waiting for the build of process ${pid}; if there is none, delete ${LOCK}`)
    }
    await removeEmptyLock()
    await sleep(100)
  }
}

function isOtherProcess(pid) {
  try {
    return pid !== process.pid && process.kill(pid, 0)
  } catch (error) {
    return error.code === 'EPERM'
  }
}
