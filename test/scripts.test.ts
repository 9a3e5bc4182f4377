import { spawnSync } from 'node:child_process'
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join, relative, sep } from 'node:path'
import { pathToFileURL } from 'node:url'
import { describe, expect, test } from 'vitest'
import { parse } from 'yaml'
import { smoke } from '../chaos/catalog.ts'
import { copyTree } from '../testkit/copy-tree.ts'
import { parseJson } from '../testkit/json.ts'
import { checkout } from '../testkit/paths.ts'
import { readOptions } from './interop/options.ts'
import { temporaryDirectory } from './support/temporary-directory.ts'

const scripts = join(checkout, 'scripts')
const read = (path: string): string => readFileSync(join(checkout, path), 'utf8')

interface Outcome {
  readonly code: number | null
  readonly out: string
  readonly err: string
}

function node(args: readonly string[], env?: NodeJS.ProcessEnv): Outcome {
  const options = { cwd: checkout, encoding: 'utf8', env: { ...process.env, ...env }, maxBuffer: 16 << 20 } as const
  const { status, stdout, stderr } = spawnSync(process.execPath, args, options)
  return { code: status, out: stdout, err: stderr }
}

/** Runs a script, given as its name and its arguments with spaces between them. */
function run(line: string, env?: NodeJS.ProcessEnv): Outcome {
  const [name, ...args] = line.split(' ')
  return node([join(scripts, `${name}.mjs`), ...args], env)
}

/** The value of an expression over the exports of a script, which it knows as `script`. The scripts have no types. */
// oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- The caller states the type.
function evaluate<T>(name: string, expression: string): T {
  const program = `import * as script from '${pathToFileURL(join(scripts, `${name}.mjs`)).href}'
    console.log(JSON.stringify(${expression}))`
  const { out, err } = node(['--input-type=module', '-e', program])
  expect(err).toBe('')
  return parseJson<T>(out)
}

interface Suite {
  readonly steps: Readonly<Record<string, string>>
  readonly cpuMinutes?: number
  readonly tests?: readonly string[]
  readonly covers?: readonly string[]
}

const suites = evaluate<Record<string, Suite>>('suites', '{ gate: script.GATE, ...script.SUITES }')
const filesIn = (directory: string): string[] => evaluate('suites', `script.filesIn('${directory}')`)
const affectedBy = (...paths: string[]): string[] =>
  evaluate('affected', `script.affectedSuites(${JSON.stringify(paths)}).suites`)
const expandSubjects = (...args: string[]): string[] =>
  evaluate('test-subjects', `script.expandSubjects(${JSON.stringify(args)})`)

test.each(['check', 'run docs', 'run test workflows', 'run test wine'])(
  '%s prints its usage for --help and rejects other options',
  (line) => {
    expect(run(`${line} --help`)).toMatchObject({ code: 0, out: expect.stringMatching(/^.+: .+\n$/), err: '' })
    expect(run(`${line} --nope`)).toEqual({
      code: 1,
      out: '',
      err: 'unexpected argument --nope: this script takes no options\n',
    })
  },
)

/** Whether the path of a file or directory starts with `prefix`. */
const exists = (prefix: string): boolean =>
  readdirSync(join(checkout, dirname(prefix))).some((name) =>
    `${join(dirname(prefix), name).replaceAll(sep, '/')}/`.startsWith(prefix),
  )

describe('the gate and the suites', () => {
  const commands = Object.values(suites).flatMap(({ steps }) => Object.values(steps))
  const timesRun = (command: string): number => commands.filter((one) => one === command).length

  test('run every test file once', () => {
    const listed = node(['node_modules/vitest/vitest.mjs', 'list', '--filesOnly', '--json']).out
    const projects = parseJson<{ file: string; projectName: string }[]>(listed)
    const commandsOf = (path: string): string[] => {
      if (/^console\/test\/[^/]+\.spec\.ts$/.test(path)) return ['npm test -- console']
      const [, engine] = /^test\/deploy\/([^/]+)\.deploy\.ts$/.exec(path) ?? []
      if (engine !== undefined) return [`npm test -- deploy ${engine}`]
      return projects
        .filter(({ file }) => relative(checkout, file).replaceAll(sep, '/') === path)
        .map(({ projectName }) => (projectName === 'unit' ? 'npm test' : `npm test -- --project=${projectName}`))
    }
    const files = ['bench', 'chaos', 'console/src', 'console/test', 'scripts', 'sim', 'src', 'test', 'testkit']
      .flatMap(filesIn)
      .filter((path) => /\.(test|spec|deploy)\.[cm]?[jt]sx?$/.test(path))
    expect(files.length).toBeGreaterThan(600)
    expect(files.filter((path) => commandsOf(path).map(timesRun).join() !== '1')).toEqual([])
  })

  test('run every shard of the interop scenarios once', () => {
    const shards = commands.flatMap(
      (command) => /^npm test -- interop --untimed --shard (\S+)$/.exec(command)?.[1] ?? [],
    )
    expect(shards).not.toEqual([])
    expect(timesRun('npm test -- interop --timed')).toBe(1)
    expect(shards).toEqual(shards.map((_, at) => `${at + 1}/${shards.length}`))
  })

  test('each have a budget of CPU time, and each campaign says what it adds', () => {
    expect(Object.entries(suites).filter(([, { cpuMinutes = 0 }]) => cpuMinutes <= 0)).toEqual([])
    expect(evaluate('suites', 'Object.values(script.CAMPAIGNS).filter(({ adds }) => !adds)')).toEqual([])
  })

  test('repeat the seeds and faults of the gate, which "all" leaves out', () => {
    const { seeds = '', faults = '' } = suites['gate']?.steps ?? {}
    expect(suites['seeds']?.steps['determinism']).toBe(`${seeds} --self-test`)
    expect(suites['chaos']?.steps['scenarios']).toContain(' --smoke')
    const scenarios = faults.match(/(?<=--scenario )\S+/g)
    expect(smoke).toEqual(expect.arrayContaining(scenarios ?? ['none']))
  })

  test('name only paths that exist', () => {
    const prefixes = Object.values(suites).flatMap(({ tests = [], covers = [] }) => [...tests, ...covers])
    expect(prefixes.filter((prefix) => !exists(prefix))).toEqual([])
  })

  test('leave no part of the sources to the tests of the documentation alone', () => {
    const covered = Object.entries(suites).flatMap(([name, { covers = [] }]) => (name === 'docs' ? [] : covers))
    const sources = filesIn('src').filter((path) => path.endsWith('.ts'))
    expect(sources.filter((path) => !covered.some((prefix) => path.startsWith(prefix)))).toEqual([])
  })

  test.each(readdirSync(join(checkout, 'src/broker/extensions')))('have a test of %s in the gate', (extension) => {
    const projects = evaluate('suites', `${JSON.stringify(expandSubjects(extension))}.map(script.projectOf)`)
    expect(projects).toContain('gate')
  })

  test('run once each in the GitHub workflow, and the campaigns in the nightly one', () => {
    const { strategy, steps } = parse(read('.github/workflows/ci.yml')).jobs.suites
    expect(steps).toContainEqual({ run: expect.stringMatching(/ \.ci\/run \$\{\{ matrix\.suite \}\}$/) })
    expect(strategy.matrix.suite).toEqual(Object.keys(suites))
    const nightly = parse(read('.github/workflows/nightly.yml')).jobs.campaigns
    expect(nightly.strategy.matrix.campaign).toEqual(evaluate('suites', 'Object.keys(script.CAMPAIGNS)'))
  })
})

describe('the release notes', () => {
  const url = 'https://example.com/blob/tag'

  test('are the section of one version, with absolute links', () => {
    const { code, out } = run(`release-notes 0.2.0 ${url}`)
    expect(code).toBe(0)
    expect(out).toMatch(/^\*\*Upgrade from 0\.1\.0\.\*\*/)
    expect(out).toContain('This release defines feature level 2')
    expect(out).not.toMatch(/^## |defines feature level [13]/m)
    expect(out).toContain(`](${url}/docs/operations/upgrades.md)`)
    expect(out).toContain(`](${url}/CHANGELOG.md#changed-defaults)`)
    expect(out).not.toMatch(/\]\((?!https:)/)
  })

  test.each(['0.2', '99.0.0', 'Unreleased'])('are refused for %s, which has no dated section', (version) => {
    const err = expect.stringContaining(`has no section for ${version};`)
    expect(run(`release-notes ${version} ${url}`)).toEqual({ code: 1, out: '', err })
  })
})

describe('a change', () => {
  test.each([
    ['src/raft/README.md', ['docs']],
    ['src/client/README.md', ['docs', 'packages']],
    ['test/raft/core/new.test.ts', []],
    ['test/cli/program.test.ts', ['cli']],
    ['test/lib/clock.timing.test.ts', ['timing']],
    ['console/test/login.spec.ts', ['console']],
    ['console/src/main.tsx', ['docs', 'console']],
  ])('of %s affects %j', (path, expected) => {
    expect(affectedBy(path)).toEqual(expected)
  })

  test('of a helper affects the suites whose tests import it, also indirectly', () => {
    const affected = affectedBy('test/support/tolerate-stalls.ts')
    expect(affected).toEqual(expect.arrayContaining(['cluster', 'messaging', 'cli']))
    expect(affected).not.toContain('abuse')
  })

  test.each([
    ['docs/operations/containers.md', 'helm'],
    ['docs/tutorials/deploy-a-group.md', 'virtual-ip'],
    ['examples/java/grpc/pom.xml', 'interop-1'],
    ['examples/jms/JmsExample.java', 'interop-1'],
    ['test/remoting/golden/new.json', 'abuse'],
    ['deploy/prometheus/alerts.yml', 'cluster'],
  ])('of %s affects %s, whose tests read it', (path, suite) => {
    expect(affectedBy(path)).toContain(suite)
  })

  test.each(['package-lock.json', 'test/support/stall-free-clock.ts', 'new/file'])(
    'of %s affects every suite',
    (path) => {
      expect(['gate', ...affectedBy(path)]).toEqual(Object.keys(suites))
    },
  )
})

const listedSteps = (args: string): string[] => run(`ci --list${args}`).out.match(/^\S+(?=: )/gm) ?? []

describe('.ci/run', () => {
  test('selects the gate, or what its arguments name', () => {
    expect(listedSteps('')).toEqual(Object.keys(suites['gate']?.steps ?? {}).map((step) => `gate/${step}`))
    expect(listedSteps(' console gate/check')).toEqual(['console/tools', 'console/tests', 'gate/check'])
    const everyStep = listedSteps(` ${Object.keys(suites).join(' ')}`)
    const inAll = listedSteps(' all')
    expect(everyStep.filter((name) => !inAll.includes(name))).toEqual([
      'gate/seeds',
      'gate/faults',
      'cost/tools',
      'cost/counts',
    ])
  })

  // Each of the three steps of the suite runs the npm script `chaos`, which signals the runner here.
  test.skipIf(process.platform === 'win32').each(['SIGINT', 'SIGTERM', 'SIGHUP'])(
    'starts no step after %s',
    (signal) => {
      const copy = temporaryDirectory()
      copyTree(scripts, join(copy, 'scripts'), () => true)
      mkdirSync(join(copy, '.ci'))
      // A shell would not do: a child that it is just starting can miss the signal.
      const step = `console.log('started'); process.kill(+fs.readFileSync('runner'), '${signal}'); setTimeout(Date, 60e3)`
      const chaos = `node -e "${step}" --`
      writeFileSync(join(copy, 'package.json'), JSON.stringify({ engines: { node: '>=20' }, scripts: { chaos } }))
      const runner = ['-c', 'echo $$ > runner; exec "$0" scripts/ci.mjs abuse', process.execPath]
      const { status, stdout } = spawnSync('sh', runner, { cwd: copy, encoding: 'utf8' })
      expect(stdout.match(/^started$/gm)).toHaveLength(1)
      expect(stdout).toMatch(/^0 passed, 3 failed, 0 skipped\n$/m)
      expect(status).toBe(1)
    },
  )

  test('rejects an unknown suite or commit before it runs anything', () => {
    expect(run('ci --help')).toMatchObject({ code: 0, out: expect.stringContaining('--since') })
    expect(run('ci gate nope')).toEqual({ code: 1, out: '', err: expect.stringMatching(/^unknown suite .* nope; /) })
    expect(run('ci --since nope')).toEqual({ code: 1, out: '', err: expect.stringMatching(/^cannot list .* nope: /) })
  })
})

test.each([
  ['run test console', 'cannot install chromium'],
  ['run tools haproxy', 'cannot install haproxy'],
])('%s fails if its tool is missing and cannot be installed', (line, error) => {
  const env = { PATH: temporaryDirectory(), CHROMIUM_PATH: '' }
  expect(run(line, env)).toMatchObject({ code: 1, err: expect.stringContaining(error) })
})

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
  expect(run('run test mqt')).toEqual({
    code: 1,
    out: '',
    err: expect.stringMatching(/^unknown test subject mqt; .* mqtt, /s),
  })
})

test('the prepare script builds the package, so installing from Git works', () => {
  const { scripts: named } = JSON.parse(read('package.json'))
  expect(named.prepare).toBe('node -r ./bin/node-version.cjs scripts/build.mjs --prepare')
})

test.skipIf(process.platform === 'win32')('a step timeout also kills the processes that the step started', () => {
  // The worker holds the step's output open for longer than the test waits.
  const worker = 'console.log("up"); setTimeout(() => undefined, 30_000)'
  const step = `child_process.spawn(process.execPath, ['-e', '${worker}'], { stdio: 'inherit' })`
  const program = `import { runNode } from '${scripts}/steps.mjs'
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
  expect(
    evaluate('licenses', `${JSON.stringify([...allowed, ...refused])}.filter((one) => script.isAllowed(one))`),
  ).toEqual(allowed)
})

interface Judgement {
  readonly tests: Readonly<Record<'passed' | 'failed' | 'skipped', number>>
  readonly failures: readonly string[]
}

const judge = (code: number, lines: readonly string[], excluded: readonly string[] = []): Judgement =>
  evaluate('results', `script.judge(...${JSON.stringify([code, lines.join('\n'), excluded])})`)
const failuresIn = (lines: readonly string[]): readonly string[] => judge(1, lines).failures

test('a skipped test fails its step, unless its file or scenario is excluded by name', () => {
  const output = [
    'skipped: test/a.test.ts: needs S3',
    'skipped: full-tmpfs: needs root',
    '7 passed, 0 failed, 2 skipped',
  ]
  expect(judge(0, output, ['full-tmpfs', 'test/a'])).toMatchObject({
    tests: { passed: 7, failed: 1, skipped: 1 },
    failures: ['did not run: test/a.test.ts: needs S3'],
  })
  expect(judge(0, output, ['full-tmpfs', 'test/a.test.ts']).tests).toEqual({ passed: 7, failed: 0, skipped: 2 })
  expect(judge(0, ['7 passed, 0 failed, 1 skipped']).tests).toEqual({ passed: 7, failed: 1, skipped: 0 })
})

test('a step that ran no test fails', () => {
  expect(judge(0, ['0 passed, 0 failed, 0 skipped']).tests.failed).toBe(1)
})

test('the totals count a campaign as one test and report its seeds and mutants separately', () => {
  const steps = [
    [0, 'skipped: a: why\n7 passed, 0 failed, 1 skipped', ['a']],
    [0, 'simulator seeds: 10000 run, 0 failed'],
    [1, 'simulator seeds: 500 run, 2 failed'],
    [0, 'mutants: 40 run, 0 survived'],
    [1, '3 passed, 0 failed, 0 skipped'],
  ]
  const program = `import { judge, printTotals } from '${pathToFileURL(scripts).href}/results.mjs'
    process.exitCode = printTotals(${JSON.stringify(steps)}.map((step) => judge(...step)))`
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
  [['--timed', '--untimed'], "cannot be used with option '--untimed'"],
  [['nope'], 'too many arguments'],
  [['--only', 'nope'], "'nope' is invalid. It must be part of a scenario's name."],
  [['--target', 'nope'], "'nope' is invalid. It must be raftmq, stock, mixed or dledger."],
  [['--shard', '4/3'], "'4/3' is invalid. It must be a number and the count of shards"],
  [['--lanes', '0'], "'0' is invalid. It must be an integer from 1 to 1000."],
  [['--fill', 'abc'], "'abc' is invalid. It must be a number from 0 to 999."],
  [['serve', 'abc'], 'It must be an integer from 1 to 65535.'],
  [['record', '--nope'], "unknown option '--nope'"],
])('interop rejects %j with a one-line error', (args, line) => {
  const rejected = (): unknown => readOptions(args, ['a'])
  expect(rejected).toThrow(line)
  expect(rejected).not.toThrow('\n')
})

test('the linter rejects sped-up clocks, real time in tests, and assignments inside expressions', () => {
  const allowed = [
    'const a = { after: (ms, run) => systemClock.after(ms, run) }',
    'const b = { monotonicMs: () => systemClock.monotonicMs() + aheadMs }',
    "import { setImmediate } from 'node:timers/promises'",
    'for (at = 0; at < end; at += 2) use((cached ??= create()))',
  ]
  const rejected = [
    'const c = { monotonicMs: () => systemClock.monotonicMs() * SPEED }',
    'const d = { after: (ms, run) => systemClock.after(ms / SPEED, run) }',
    'const e = { every: (ms, run) => systemClock.every(ms === 1_000 ? 10 : ms, run) }',
    "import { setTimeout as sleep } from 'node:timers/promises'",
    'const f = { monotonicMs: () => (systemClock.monotonicMs() - startMs) * SPEED }',
    'const g = { after(ms, run) { const short = ms / SPEED; return systemClock.after(short, run) } }',
    "import * as timers from 'node:timers/promises'",
    'use(new Date().getTime())',
    'expect.poll(read, { timeout: 100 })',
    'setTimeout(run, 50)',
    'expect(Date.now() - startMs).toBeLessThan(50)',
    'send(message, AbortSignal.timeout(50))',
    'batch.slice(from, (from = at + 1))',
    'const add = (bytes) => (total += bytes)',
    'for (; (row = next()); ) use(row)',
  ]
  const lines = [...allowed, ...rejected]
  const cwd = temporaryDirectory()
  const names = ['tolerate-stalls', 'no-real-time', 'assignment-as-statement']
  const rules = Object.fromEntries(names.map((name) => [`raftmq/${name}`, 'error']))
  writeFileSync(join(cwd, '.oxlintrc.json'), JSON.stringify({ jsPlugins: [join(scripts, 'lint-rules.mjs')], rules }))
  writeFileSync(join(cwd, 'sample.ts'), lines.join('\n'))
  const oxlint = [join(checkout, 'node_modules/oxlint/bin/oxlint'), '--format=unix', '--quiet', 'sample.ts']
  const { stdout } = spawnSync(process.execPath, oxlint, { cwd, encoding: 'utf8' })
  expect(lines.filter((_line, index) => stdout.includes(`sample.ts:${index + 1}:`))).toEqual(rejected)
})
