import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { readOptions } from './interop/options.ts'
import { temporaryDirectory } from './support/temporary-directory.ts'

const scripts = fileURLToPath(new URL('../scripts/', import.meta.url))

function run(name: string, arg: string): { readonly code: number | null; readonly out: string; readonly err: string } {
  const { status, stdout, stderr } = spawnSync(process.execPath, [`${scripts}${name}.mjs`, arg], { encoding: 'utf8' })
  return { code: status, out: stdout, err: stderr }
}

test.each(['check', 'check-workflows', 'docs', 'nightly', 'seaweedfs', 'toxiproxy'])(
  '%s prints its usage for --help and rejects other options',
  (name) => {
    expect(run(name, '--help')).toMatchObject({ code: 0, out: expect.stringMatching(/^.+: .+\n$/), err: '' })
    expect(run(name, '--nope')).toEqual({
      code: 1,
      out: '',
      err: 'unexpected argument --nope: this script takes no options\n',
    })
  },
)

test('the CI pipeline prints its usage, and rejects an unknown step before it runs any', () => {
  expect(run('ci', '--help')).toMatchObject({ code: 0, out: expect.stringContaining('--list') })
  expect(run('ci', 'nope')).toEqual({
    code: 1,
    out: '',
    err: expect.stringMatching(/^unknown step nope; .* fuzz, .*\n$/),
  })
})

test('the jobs of the GitHub workflow run each step of the CI pipeline once', () => {
  const { strategy, steps } = parse(readFileSync(`${scripts}../.github/workflows/ci.yml`, 'utf8')).jobs.pipeline
  expect(steps.at(-1).run).toMatch(/^\.ci\/run \$\{\{ matrix\.steps \}\}$/)
  const listed = run('ci', '--list').out.trim().split('\n')
  expect(strategy.matrix.steps.join(' ').split(' ').sort()).toEqual(listed.sort())
})

function expandSubjects(...args: string[]): string[] {
  const program = `import { expandSubjects } from '${pathToFileURL(scripts).href}test-subjects.mjs'
    console.log(JSON.stringify(expandSubjects(${JSON.stringify(args)})))`
  return JSON.parse(spawnSync(process.execPath, ['--input-type=module', '-e', program], { encoding: 'utf8' }).stdout)
}

test.each([
  ['mqtt', ['broker/extensions/mqtt/', 'gateway/mqtt/', 'cluster/proxy/proxy-protocols'], 'gateway/amqp/'],
  ['jms', ['broker/extensions/jms/', 'gateway/amqp/'], 'gateway/mqtt/'],
  ['lite', ['cluster/extensions/lite/'], 'broker/messaging/'],
  ['messaging', ['broker/messaging/', 'cluster/messaging/', 'gateway/remoting/bindings/pop'], 'cluster/extensions/'],
  ['extensions', ['cluster/extensions/', 'gateway/mqtt/', 'gateway/amqp/'], 'broker/foundation/'],
  ['upgrade', ['cli/upgrade-commands'], 'raft/'],
])('npm test -- %s selects the tests of that subject at every level', (subject, included, excluded) => {
  const files = expandSubjects(subject)
  const has = (prefix: string): boolean => files.some((file) => file.startsWith(`test/${prefix}`))
  expect(included.filter((prefix) => !has(prefix))).toEqual([])
  expect(has(excluded)).toBe(false)
})

test('npm test passes paths and options to Vitest, and rejects an unknown subject', () => {
  const args = ['test/raft', 'pops.test', '-t', 'mqtt']
  expect(expandSubjects(...args)).toEqual(args)
  expect(run('test', 'mqt')).toEqual({
    code: 1,
    out: '',
    err: expect.stringMatching(/^unknown test subject mqt; .* mqtt, /s),
  })
})

test('the prepare script builds the package, so installing from Git works', () => {
  const { scripts: named } = JSON.parse(readFileSync(`${scripts}../package.json`, 'utf8'))
  expect(named.prepare).toBe('node scripts/prepare.mjs')
  expect(run('prepare', '--help')).toMatchObject({ code: 0, out: expect.stringContaining('dist/ from src/') })
})

test.skipIf(process.platform === 'win32')('a step timeout also kills the processes that the step started', () => {
  // The worker holds the step's output open for longer than the test waits.
  const worker = 'console.log("up"); setTimeout(() => undefined, 30_000)'
  const step = `child_process.spawn(process.execPath, ['-e', '${worker}'], { stdio: 'inherit' })`
  const program = `import { runNode } from '${scripts}steps.mjs'
    const time = new AbortController()
    const capture = { push: () => time.abort() }
    console.log('ended with ' + (await runNode('-e', [${JSON.stringify(step)}], { capture, abortSignal: time.signal })))`
  const options = { encoding: 'utf8', timeout: 15_000, killSignal: 'SIGKILL' } as const
  const { stdout } = spawnSync(process.execPath, ['--input-type=module', '-e', program], options)
  expect(stdout).toBe('up\nended with 128\n')
})

test('the license check allows only expressions that permissive licenses satisfy', () => {
  const allowed = ['MIT', '(MIT OR GPL-2.0-only)', 'MIT AND (ISC OR GPL-2.0-only)']
  const refused = ['', 'GPL-3.0-only', 'MIT AND LGPL-2.1-only', '(MIT OR ISC) AND SSPL-1.0', 'SEE LICENSE IN LICENSE']
  const program = `import { isAllowed } from '${pathToFileURL(scripts).href}licenses.mjs'
    console.log(JSON.stringify(${JSON.stringify([...allowed, ...refused])}.filter((one) => isAllowed(one))))`
  const { stdout } = spawnSync(process.execPath, ['--input-type=module', '-e', program], { encoding: 'utf8' })
  expect(JSON.parse(stdout)).toEqual(allowed)
})

function failuresIn(lines: readonly string[]): string[] {
  const program = `import { failuresIn } from '${pathToFileURL(scripts).href}failures.mjs'
    console.log(JSON.stringify(failuresIn(${JSON.stringify(lines.join('\n'))})))`
  return JSON.parse(spawnSync(process.execPath, ['--input-type=module', '-e', program], { encoding: 'utf8' }).stdout)
}

test('the totals count a campaign as one test and report its seeds and mutants separately', () => {
  const steps = [
    [0, '7 passed, 0 failed, 1 skipped'],
    [0, 'simulator seeds: 10000 run, 0 failed'],
    [1, 'simulator seeds: 500 run, 2 failed'],
    [0, 'mutants: 40 run, 0 survived'],
    [1, '3 passed, 0 failed, 0 skipped'],
  ]
  const program = `import { countStep, printTotals } from '${pathToFileURL(scripts).href}totals.mjs'
    process.exitCode = printTotals(${JSON.stringify(steps)}.map((step) => countStep(...step)))`
  expect(spawnSync(process.execPath, ['--input-type=module', '-e', program], { encoding: 'utf8' })).toMatchObject({
    status: 1,
    stdout: 'simulator seeds: 10500 run, 2 failed\nmutants: 40 run, 0 survived\n12 passed, 2 failed, 1 skipped\n',
  })
})

test('the summary repeats each failure once with its details', () => {
  const failed = ['✗ a script (1.0 s)', '    1 of 402 steps:', '        stock 0', '        here  1']
  const output = ['✓ one', '    no reason', ...failed, '    ', '✓ two', 'failed: kill: 1 lost', 'failed: kill: 1 lost']
  expect(failuresIn(output)).toEqual([failed.join('\n'), 'failed: kill: 1 lost'])
  expect(failuresIn(['✓ one'])).toEqual([])
})

test('long failure details are truncated and hide no other failure', () => {
  const reason = Array.from({ length: 40 }, () => '    why')
  const reported = failuresIn(['✗ one', ...reason, '✗ two', `    ${'x'.repeat(999)}`, ...reason, '✗ three'])
  expect(reported.map((one) => one.split('\n').length)).toEqual([10, 10, 1])
  expect(reported[1]?.split('\n')[1]).toHaveLength(300)
})

test('interop runs all scenarios by default', () => {
  expect(readOptions([], ['a'])).toMatchObject({ verb: 'run', target: 'raftmq', only: [], lanes: 3, repeat: 1 })
  expect(readOptions(['run', '--only', 'a'], ['a'])).toMatchObject({ verb: 'run', only: ['a'] })
  expect(readOptions(['serve', '37000'], ['a'])).toEqual({ verb: 'serve', namesrvPort: 37_000 })
  expect(readOptions(['record'], ['a'])).toEqual({ verb: 'record' })
})

test('every interop subcommand accepts --help', () => {
  expect(['run', 'serve', 'record'].map((verb) => readOptions([verb, '--help'], []))).toEqual(['help', 'help', 'help'])
})

test.each([
  [['--nope'], "unknown option '--nope'"],
  [['nope'], 'too many arguments'],
  [['--only', 'nope'], "'nope' is invalid. It must be part of a scenario's name."],
  [['--target', 'nope'], "'nope' is invalid. It must be raftmq, stock, mixed or dledger."],
  [['--lanes', '0'], "'0' is invalid. It must be an integer from 1 to 1000."],
  [['--fill', 'abc'], "'abc' is invalid. It must be a number from 0 to 999."],
  [['serve', 'abc'], 'It must be an integer from 1 to 65535.'],
  [['record', '--nope'], "unknown option '--nope'"],
])('interop rejects %j with a one-line error', (args, line) => {
  const rejected = (): unknown => readOptions(args, ['a'])
  expect(rejected).toThrow(line)
  expect(rejected).not.toThrow('\n')
})

test('the linter rejects sped-up clocks and real time in tests', () => {
  const allowed = [
    'const a = { after: (ms, run) => systemClock.after(ms, run) }',
    'const b = { monotonicMs: () => systemClock.monotonicMs() + aheadMs }',
    "import { setImmediate } from 'node:timers/promises'",
  ]
  const rejected = [
    'const c = { monotonicMs: () => systemClock.monotonicMs() * SPEED }',
    'const d = { after: (ms, run) => systemClock.after(ms / SPEED, run) }',
    'const e = { every: (ms, run) => systemClock.every(ms === 1_000 ? 10 : ms, run) }',
    "import { setTimeout as sleep } from 'node:timers/promises'",
    'setTimeout(run, 50)',
    'expect(Date.now() - startMs).toBeLessThan(50)',
    'send(message, AbortSignal.timeout(50))',
  ]
  const lines = [...allowed, ...rejected]
  const cwd = temporaryDirectory()
  const rules = { 'raftmq/tolerate-stalls': 'error', 'raftmq/no-real-time': 'error' }
  writeFileSync(join(cwd, '.oxlintrc.json'), JSON.stringify({ jsPlugins: [`${scripts}lint-rules.mjs`], rules }))
  writeFileSync(join(cwd, 'sample.ts'), lines.join('\n'))
  const oxlint = [`${scripts}../node_modules/oxlint/bin/oxlint`, '--format=unix', '--quiet', 'sample.ts']
  const { stdout } = spawnSync(process.execPath, oxlint, { cwd, encoding: 'utf8' })
  expect(lines.filter((_line, index) => stdout.includes(`sample.ts:${index + 1}:`))).toEqual(rejected)
})
