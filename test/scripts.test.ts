import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { expect, test } from 'vitest'
import { readOptions } from './interop/options.ts'

const scripts = fileURLToPath(new URL('../scripts/', import.meta.url))

function run(name: string, arg: string): { readonly code: number | null; readonly out: string; readonly err: string } {
  const { status, stdout, stderr } = spawnSync(process.execPath, [`${scripts}${name}.mjs`, arg], { encoding: 'utf8' })
  return { code: status, out: stdout, err: stderr }
}

test.each(['build', 'check', 'check-workflows', 'ci', 'nightly', 'toxiproxy'])(
  'the script %s takes no options: it says what it does when asked, and starts nothing with one',
  (name) => {
    expect(run(name, '--help')).toMatchObject({ code: 0, out: expect.stringMatching(/^.+: .+\n$/), err: '' })
    expect(run(name, '--nope')).toEqual({ code: 1, out: '', err: 'there are no options here, --nope is none\n' })
  },
)

test('npm builds the package before it packs a checkout, as for who installs it from git', () => {
  const { scripts: named } = JSON.parse(readFileSync(`${scripts}../package.json`, 'utf8'))
  expect(named.prepare).toBe('node scripts/prepare.mjs')
  expect(run('prepare', '--help')).toMatchObject({ code: 0, out: expect.stringContaining('dist/ from src/') })
})

test.skipIf(process.platform === 'win32')('what npm start runs ends with the shell that npm runs it in', async () => {
  const program = `import { endWithParent } from '${scripts}steps.mjs'
    endWithParent()
    setInterval(() => undefined, 1_000)
    console.log('up')`
  // A second command, lest the shell become the program.
  const script = '"$0" --input-type=module -e "$1"; true'
  const shell = spawn('sh', ['-c', script, process.execPath, program], { stdio: ['ignore', 'pipe', 'inherit'] })
  await once(shell.stdout, 'data')
  shell.kill('SIGTERM')
  // The program holds the other end of the pipe for as long as it lives.
  await once(shell.stdout, 'close')
})

test.skipIf(process.platform === 'win32')('what a step starts ends with it when its time is up', () => {
  // It holds the step's output open, for longer than it is waited for.
  const worker = 'console.log("up"); setTimeout(() => undefined, 30_000)'
  const step = `child_process.spawn(process.execPath, ['-e', '${worker}'], { stdio: 'inherit' })`
  const program = `import { runNode } from '${scripts}steps.mjs'
    const time = new AbortController()
    const capture = { push: () => time.abort() }
    console.log('ended with ' + (await runNode('-e', [${JSON.stringify(step)}], { capture, timeUp: time.signal })))`
  const options = { encoding: 'utf8', timeout: 15_000, killSignal: 'SIGKILL' } as const
  const { stdout } = spawnSync(process.execPath, ['--input-type=module', '-e', program], options)
  expect(stdout).toBe('up\nended with 128\n')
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

test('the end of a run says again what failed and why, each once', () => {
  const failed = ['✗ a script (1.0 s)', '    1 of 402 steps:', '        stock 0', '        here  1']
  const output = ['✓ one', '    no reason', ...failed, '    ', '✓ two', 'failed: kill: 1 lost', 'failed: kill: 1 lost']
  expect(failuresIn(output)).toEqual([failed.join('\n'), 'failed: kill: 1 lost'])
  expect(failuresIn(['✓ one'])).toEqual([])
})

test('long reasons share the room at the end of a run, and hide no other failure', () => {
  const reason = Array.from({ length: 40 }, () => '    why')
  const said = failuresIn(['✗ one', ...reason, '✗ two', `    ${'x'.repeat(999)}`, ...reason, '✗ three'])
  expect(said.map((one) => one.split('\n').length)).toEqual([10, 10, 1])
  expect(said[1]?.split('\n')[1]).toHaveLength(300)
})

test('the interop scenarios run where no verb is said, and all of them where none is named', () => {
  expect(readOptions([], ['a'])).toMatchObject({ verb: 'run', target: 'raftmq', only: [], lanes: 3, repeat: 1 })
  expect(readOptions(['run', '--only', 'a'], ['a'])).toMatchObject({ verb: 'run', only: ['a'] })
  expect(readOptions(['serve', '37000'], ['a'])).toEqual({ verb: 'serve', namesrvPort: 37_000 })
  expect(readOptions(['record'], ['a'])).toEqual({ verb: 'record' })
})

test('the interop scenarios say their options when asked, whatever the verb', () => {
  expect(['run', 'serve', 'record'].map((verb) => readOptions([verb, '--help'], []))).toEqual(['help', 'help', 'help'])
})

test.each([
  [['--nope'], "Unknown option '--nope'"],
  [['nope'], "Unexpected argument 'nope'"],
  [['--only', 'nope'], 'no scenario has nope in its name'],
  [['--target', 'nope'], '--target is one of raftmq, stock, mixed, dledger, not nope'],
  [['--lanes', '0'], '--lanes is a whole number from 1 to 1000, not 0'],
  [['--fill', 'abc'], '--fill is a number from 0, not abc'],
  [['serve', 'abc'], 'a port is a whole number from 1 to 65535, not abc'],
  [['record', '--nope'], "Unknown option '--nope'"],
])('the interop scenarios refuse %j in one line', (args, line) => {
  const refused = (): unknown => readOptions(args, ['a'])
  expect(refused).toThrow(line)
  expect(refused).not.toThrow('\n')
})
