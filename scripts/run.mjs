// Runs the npm script that its first argument names, after installing and building what the script needs.
import { spawnSync } from 'node:child_process'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { benchCost } from './bench-cost.mjs'
import { installTool, toolNames } from './external-tools.mjs'
import { setUp } from './setup.mjs'
import { main, npm, root, runNode } from './steps.mjs'
import { testConsole } from './test-console.mjs'
import { testDeploy } from './test-deploy.mjs'
import { testWine } from './test-wine.mjs'
import { runVitest } from './test.mjs'

/** A program of `chaos`, `bench` or `test`, and the parts of the build that it runs. */
const harness =
  (path, ...parts) =>
  async (args) => {
    await setUp('tools', ...parts)
    return runNode(join(root, path), args)
  }

/** Stripping the types of the broker's sources takes each worker seconds, so the workers share the results. */
const simulator = (path) => async (args) => {
  await setUp('tools')
  const env = { NODE_COMPILE_CACHE: join(root, 'node_modules/.cache/raftmq/simulator') }
  return runNode(join(root, path), args, { env })
}

/** A command of two words takes precedence over that of its first word. */
const COMMANDS = {
  test: runVitest,
  'test console': testConsole,
  'test deploy': testDeploy,
  'test fixtures': (args) => runVitest(['--config=test/formats/vitest.config.ts', 'test/formats', ...args]),
  'test interop': harness('test/interop/main.ts', 'server'),
  'test wine': withoutOptions(testWine, 'npm test -- wine: runs the last commit with Node.js for Windows, under Wine'),
  'test workflows': withoutOptions(testWorkflows, 'npm test -- workflows: checks the GitHub workflows with actionlint'),
  sim: simulator('sim/main.ts'),
  'sim mutants': simulator('sim/mutants-main.ts'),
  chaos,
  'chaos abuse': harness('chaos/abuse/main.ts', 'server', 'console'),
  'chaos cost': harness('chaos/cost/main.ts'),
  'chaos failover': harness('chaos/failover/main.ts', 'server'),
  'chaos fuzz': harness('chaos/fuzz/main.ts', 'server', 'console'),
  bench: harness('bench/main.ts', 'server', 'console'),
  'bench cost': benchCost,
  docs: withoutOptions(buildDocs, 'npm run docs: builds the site in docs/.vitepress/dist; fails on dead links'),
  tools: installTools,
}

await main(([script, ...args]) => {
  const subcommand = COMMANDS[`${script} ${args[0]}`]
  if (subcommand !== undefined) return subcommand(args.slice(1))
  const others = Object.keys(COMMANDS).flatMap((name) => (name.startsWith(`${script} `) ? name.split(' ')[1] : []))
  if (args.includes('--help') && others.length > 0) {
    console.log(`Commands with a --help of their own: npm run ${script} -- ${others.join('|')}\n`)
  }
  return COMMANDS[script](args)
})

function withoutOptions(work, usage) {
  return (args) => {
    if (args.includes('--help')) return console.log(usage)
    if (args.length > 0) throw new Error(`unexpected argument ${args[0]}: this script takes no options`)
    return work()
  }
}

async function chaos(args) {
  await setUp('tools', 'server')
  // Report an invalid option before downloading anything.
  const { readOptions } = await import('../chaos/options.ts')
  const options = readOptions(args)
  const isRun = options !== 'help' && !options.list
  try {
    if (isRun) installTool('toxiproxy')
  } catch (error) {
    // Most scenarios run without it. The others report themselves as skipped.
    console.error(error.message)
  }
  return runNode(join(root, 'chaos/main.ts'), args)
}

function testWorkflows() {
  // The files are named because actionlint finds them by itself only in a Git checkout.
  const files = readdirSync(join(root, '.github/workflows')).map((name) => `.github/workflows/${name}`)
  return spawnSync(installTool('actionlint'), files, { cwd: root, stdio: 'inherit' }).status ?? 1
}

function npmInDocs(...args) {
  return runNode(npm(), ['--prefix', join(root, 'docs'), '--loglevel=error', ...args])
}

async function buildDocs() {
  await setUp('tools')
  const code =
    (await npmInDocs('ci', '--ignore-scripts', '--no-audit', '--no-fund')) || (await npmInDocs('run', 'build'))
  if (code === 0) console.log('View the site with: npm --prefix docs run preview')
  return code
}

async function installTools(names) {
  if (names.length === 0 || names.includes('--help')) {
    return console.log(`npm run tools -- NAME...: installs programs that some tests need: ${toolNames.join(', ')}`)
  }
  // An installation of the dependencies may replace node_modules, where some tools are kept.
  await setUp('tools')
  for (const name of names) installTool(name)
  return 0
}
