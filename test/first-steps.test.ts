/**
 * Runs the README's commands as a new user does: in a shell, in a copy of the repository where nothing is installed.
 */
import { spawn } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { basename, delimiter, join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { present } from '../src/lib/assert.ts'
import { platformHas } from '../src/lib/platform.ts'
import { copyTree } from '../testkit/copy-tree.ts'
import { missingTool } from '../testkit/java/maven.ts'
import { checkout, temporaryDirectory } from '../testkit/paths.ts'
import { freePorts } from '../testkit/ports.ts'
import { commandsOf } from './docs/pages.ts'
import { Driver } from './interop/support/driver.ts'
import { opened } from './support/open.ts'
import { type Run, watched } from './support/package-processes.ts'
import { TOLERATE_STALLS_ENVIRONMENT } from './support/tolerate-stalls.ts'
import { until } from './support/until.ts'
import { allowFetch, isWine } from './support/system.ts'

const home = temporaryDirectory('first-steps')
const clone = join(home, '我的 项目', 'raftmq')
// The default ports may belong to the developer's own cluster.
const port = await freePorts(50)
const namesrv = `127.0.0.1:${port}`
let cluster: Run | undefined

function readme(section: string, start: string): string {
  return present(
    commandsOf('README.md', section).find((command) => command.startsWith(start)),
    `${start} in the README`,
  )
}

function start(command: string): Run {
  // `npm test` has added this checkout's settings and tools to the environment.
  const inherited = Object.entries(process.env).filter(
    ([name]) => !/^(npm_(?!config_)|npm_config_local|node_env$|path$)/i.test(name),
  )
  const PATH = process.env['PATH']
    ?.split(delimiter)
    .filter((directory) => !directory.startsWith(checkout))
    .join(delimiter)
  const env = { ...Object.fromEntries(inherited), ...TOLERATE_STALLS_ENVIRONMENT, PATH, NAMESRV_ADDR: namesrv }
  // npx links the clone into its cache, and Wine creates no links.
  const line = isWine ? command.replace('npx raftmq', 'node bin/raftmq.js') : command
  return watched(spawn(line, { shell: true, cwd: clone, env, stdio: ['ignore', 'pipe', 'pipe'] }))
}

async function run(command: string): Promise<string> {
  const { exit, output, errors } = start(command)
  expect(await exit, `${command}\n${output()}${errors()}`).toBe(0)
  return output()
}

const isInstalled = (name: string): boolean => existsSync(join(clone, 'node_modules', name))

beforeAll(() => {
  const generated = /^(node_modules|\.?dist(-.*)?|\.git|\.raftmq|raftmq-(config|verify|compare)|coverage|release)$/
  copyTree(checkout, clone, (path) => path === checkout || !generated.test(basename(path)))
})

afterAll(async () => {
  const holder = join(clone, '.raftmq/lock/holder')
  if (existsSync(holder)) process.kill(Number(readFileSync(holder, 'utf8')))
  await cluster?.exit
  await rm(home, { recursive: true, force: true, maxRetries: 20 })
})

test('any command works first, and installs only what it needs', { timeout: 900_000 }, async () => {
  const [output, version] = await Promise.all([
    run(readme('Deploy three-node groups', 'npx raftmq init')),
    run('node bin/raftmq.js --version'),
  ])
  expect(output).toMatch(/^Wrote the configuration/)
  expect(output).toContain(isWine ? 'env.cmd' : 'npx raftmq doctor')
  expect(version).toMatch(/^\S+\n$/)
  expect(['level', 'react', 'typescript'].filter(isInstalled)).toEqual(['level'])
})

test('npm start runs a cluster that delivers a message and serves the console', { timeout: 900_000 }, async () => {
  const command = `${readme('Quick start', 'npm start')} -- --namesrv-port ${port} --port ${port + 10} --console-port ${port + 1}`
  cluster = start(platformHas.signals ? `exec ${command}` : command)
  await cluster.waitForOutput('Cluster ready')
  await run(readme('Quick start', 'npx raftmq produce'))
  expect(await run(readme('Quick start', 'npx raftmq consume'))).toBe('hello\n')
  allowFetch()
  expect(await (await fetch(`http://127.0.0.1:${port + 1}`)).text()).toContain('/assets/')
  await run(`node examples/batch.mjs ${namesrv}`)
  expect(['typescript', 'oxlint', 'vitest'].filter(isInstalled)).toEqual([])
  for (const name of ['package.json', 'package-lock.json']) {
    expect(readFileSync(join(clone, name), 'utf8')).toBe(readFileSync(join(checkout, name), 'utf8'))
  }
})

test('verify kills the leader and passes', async () => {
  await run(`${readme('Kill the leader', 'npx raftmq verify')} --rounds 2 --rate 100`)
  const report: unknown = JSON.parse(readFileSync(join(clone, 'raftmq-verify/verify.json'), 'utf8'))
  expect(report).toMatchObject({ passed: true, rounds: [{ lost: 0 }, { lost: 0 }] })
})

test('the stock Java client receives the earlier message and its own', { timeout: 900_000 }, async ({ skip }) => {
  const missing = await missingTool()
  skip(missing !== undefined, `${missing} is not installed`)
  const java = opened(await Driver.start({ release: 'client-5.5', namesrv }))
  await java.call('producer', { id: 'p', group: 'writers' })
  await java.send('p', { topic: 'demo', body: 'from-java' })
  await java.call('push', { id: 'c', group: 'readers', topic: 'demo' })
  const bodies = () => new Set(java.received('c').map(({ body }) => body))
  await until('both messages', () => bodies().size === 2, 120_000)
  expect(bodies()).toEqual(new Set(['hello', 'from-java']))
})

test.runIf(platformHas.signals)('the cluster stops when npm is ended', async () => {
  cluster?.child.kill('SIGTERM')
  await cluster?.exit
  expect(cluster?.output()).toContain('Stopping')
})
