/** Entry point of `npm run bench -- cost`. See `bench/method.md`. */
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import { Argument, Command, Option } from 'commander'
import { integerArgument } from '../../src/cli/support/arguments.ts'
import { present } from '../../src/lib/assert.ts'
import { parseJson } from '../../testkit/json.ts'
import { checkout, temporaryDirectory } from '../../testkit/paths.ts'
import { Children } from '../children.ts'
import { type Variant, WORKLOADS } from './workloads.ts'

/** Only the second is not of the main thread. */
const KEYS = ['instructions', 'ioThreadInstructions', 'allocatedBytes'] as const

/** Per message. */
type Counts = Readonly<Partial<Record<(typeof KEYS)[number], number>>>

interface Baseline {
  readonly runtime: string
  readonly workloads: Readonly<Record<string, Counts>>
}

const BASELINE_PATH = join(checkout, 'bench/cost/baseline.json')
const TOLERANCE_PERCENT = 3
const RUNTIME = `Node.js ${process.versions.node} on ${process.platform} ${process.arch}`

/** With one of these options, a workload has no baseline. */
const CHANGES = ['senders', 'ioThreads', 'secured', 'follower']

const command = new Command('npm run bench -- cost')
  .description('Counts the instructions and allocated bytes per message, and fails if they exceed the baseline.')
  .addArgument(new Argument('[workloads...]', 'default: all').choices(Object.keys(WORKLOADS)))
  .option('--profile', 'also print the instructions per function')
  .option('--senders <n>', 'send this many messages together, on eight connections', integerArgument(1, 1_024))
  .option('--io-threads <n>', 'give the counted node I/O threads', integerArgument(0, 8))
  .option('--secured', 'use TLS and ACLs')
  .option('--follower', 'count a follower instead of the leader')
  .addOption(new Option('--record', 'write the counts to the baseline').conflicts(CHANGES))
  .addOption(
    new Option('--bytes', 'count only the allocated bytes, which is many times faster').conflicts([
      'profile',
      'record',
    ]),
  )
  .parse()
const options = command.opts<Omit<Variant, 'name'> & { profile?: true; record?: true; bytes?: true }>()
const hasBaseline = CHANGES.every((name) => !(name in options))
const mode = options.bytes ? 'bytes' : options.profile ? 'profile' : 'count'
const names = command.args.length > 0 ? command.args : Object.keys(WORKLOADS)
const children = Children.untilInterrupted()

async function count(name: string): Promise<Counts> {
  const dir = temporaryDirectory('cost')
  children.removeOnClose(dir)
  const program = fileURLToPath(new URL('driver.mjs', import.meta.url))
  const driver = children.start(process.execPath, [program, JSON.stringify({ ...options, name }), dir, mode], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  const [output] = await Promise.all([text(present(driver.stdout, 'a pipe')), once(driver, 'close')])
  if (driver.exitCode !== 0) throw new Error(`${name} failed; see the errors above`)
  return parseJson<Counts>(output)
}

try {
  const baseline = parseJson<Baseline>(readFileSync(BASELINE_PATH, 'utf8'))
  const workloads = hasBaseline && baseline.runtime === RUNTIME ? { ...baseline.workloads } : {}
  const failures: string[] = []
  console.log(`Per message, with ${RUNTIME}:`)
  for (const name of names) {
    const counts = await count(name)
    const cells = KEYS.map((key) => {
      const value = counts[key]
      if (value === undefined) return ''
      const percent = 100 * (value / (workloads[name]?.[key] ?? Number.NaN) - 1)
      if (Number.isNaN(percent)) failures.push(`${name} has no baseline of ${key} for ${RUNTIME}`)
      if (percent > TOLERANCE_PERCENT) failures.push(`${name} has ${percent.toFixed(1)}% more ${key} than the baseline`)
      const change = Number.isNaN(percent) ? '' : `(${percent < 0 ? '' : '+'}${percent.toFixed(1)}%)`
      return `${String(value).padStart(8)} ${key} ${change.padEnd(8)}`
    })
    console.log(`${name.padEnd(14)}${cells.join('')}`.trimEnd())
    workloads[name] = counts
  }
  if (options.record) writeFileSync(BASELINE_PATH, `${JSON.stringify({ runtime: RUNTIME, workloads }, null, 2)}\n`)
  else if (hasBaseline && failures.length > 0) {
    console.error(`${failures.join('\n')}\nFind the cause with --profile, or accept the counts with --record.`)
    process.exitCode = 1
  }
} finally {
  await children.close()
}
