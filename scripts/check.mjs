import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { checkLicenses } from './licenses.mjs'
import { setUp } from './setup.mjs'
import { main, pack, root, runNode, summary, tool } from './steps.mjs'

const checks = [
  { name: 'format (biome)', command: () => [tool('@biomejs/biome', 'biome'), ['format', '.']] },
  { name: 'lint (oxlint, with types)', command: () => [tool('oxlint'), ['--type-aware', '--deny-warnings']] },
  { name: 'types (tsc)', command: () => [tool('typescript', 'tsc'), ['-p', '.']] },
  { name: 'types of the web console (tsc)', command: () => [tool('typescript', 'tsc'), ['-p', 'console']] },
  { name: 'unused files and exports (knip)', command: () => [tool('knip'), []] },
  { name: 'version', command: () => [join(root, 'scripts/version.mjs'), ['--check']] },
]

/** The server is an ES module only. The clients must also work with `require` and every module resolution. */
const packageChecks = ([name, tarball]) => [
  { name: `package ${name} (publint)`, command: () => [tool('publint'), ['--strict', tarball]] },
  {
    name: `types of ${name} (attw)`,
    command: () => [
      tool('@arethetypeswrong/cli', 'attw'),
      [tarball, '--profile', name === 'raftmq' ? 'esm-only' : 'strict'],
    ],
  },
]

/** The compiler and the linter each need gigabytes of memory. */
const WORKERS_MAX = 4

const USAGE =
  'npm run check: checks formatting, lint rules, types, unused code, licenses, the version and the packed packages'

await main(async () => {
  await setUp('tools', 'release')
  checkLicenses(join(root, 'dist'))
  const tarballs = await pack(join(root, 'node_modules/.cache/raftmq/release'))
  const counts = { passed: 0, failed: 0, skipped: 0 }
  // The workers share one iterator, so each check runs once.
  const pending = [...checks, ...Object.entries(tarballs).flatMap(packageChecks)].values()
  const work = async () => {
    for (const check of pending) {
      const outcome = await run(check)
      counts[outcome] += 1
    }
  }
  await Promise.all(Array.from({ length: Math.min(availableParallelism(), WORKERS_MAX) }, work))
  console.log(summary(counts))
  return counts.failed === 0 ? 0 : 1
}, USAGE)

async function run({ name, command }) {
  const started = performance.now()
  const [script, args] = command()
  const output = []
  const code = await runNode(script, args, { capture: output, quiet: true })
  const seconds = ((performance.now() - started) / 1000).toFixed(1)
  console.log(`${code === 0 ? 'ok    ' : 'FAILED'} ${name} (${seconds} s)`)
  if (code !== 0) process.stdout.write(Buffer.concat(output))
  return code === 0 ? 'passed' : 'failed'
}
