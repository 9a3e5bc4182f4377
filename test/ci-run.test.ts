/** Runs `.ci/run` in a small repository, whose suites have steps that only write down when they start and end. */
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { copyTree } from '../testkit/copy-tree.ts'
import { checkout } from '../testkit/paths.ts'
import { temporaryDirectory } from './support/temporary-directory.ts'

/** Stands in for npm. A step does what the variable of its name says, after those that it waits for have started. */
const NPM = `
const fs = require('node:fs')
const [name, ...others] = process.argv.slice(2)
const note = (line) => fs.appendFileSync('events.log', line + '\\n')
note('+' + name)
const timer = setInterval(() => {
  const events = fs.readFileSync('events.log', 'utf8').split('\\n')
  if (!others.every((other) => events.includes('+' + other))) return
  clearInterval(timer)
  note('-' + name)
  const action = process.env['STEP_' + name]
  if (action === 'fail') process.exitCode = 1
  if (action === 'skip') console.log('skipped: one: it needs root\\n1 passed, 0 failed, 1 skipped')
  if (action === 'edit') fs.appendFileSync('source.txt', 'edited')
  if (action === 'work') while (process.cpuUsage().user < 700_000);
  if (action === 'interrupt') {
    process.kill(process.ppid, 'SIGINT')
    setInterval(() => {}, 1000)
  }
}, 20)`

type Suites = Readonly<Record<string, { readonly steps: readonly string[] } & Readonly<Record<string, unknown>>>>

class Repository {
  readonly root = temporaryDirectory()

  /** A step is its name, followed by those that it waits for. `loads` has the cores that it used in the record. */
  constructor(suites: Suites, loads: Readonly<Record<string, number>> = {}) {
    copyTree(join(checkout, 'scripts'), join(this.root, 'scripts'))
    const rows: string[] = []
    const defined = Object.entries(suites).map(([suite, { steps, ...rest }]) => {
      const commands = steps.map((words) => {
        const [name = ''] = words.split(' ')
        rows.push(`${suite}/${name}\t600\t${600 * (loads[name] ?? 0.1)}\n`)
        return [name, `npm ${words}`]
      })
      return [suite, { cpuMinutes: 10, steps: Object.fromEntries(commands), ...rest }]
    })
    this.write(
      'scripts/suites.mjs',
      `export const { gate: GATE, ...SUITES } = ${JSON.stringify(Object.fromEntries(defined))}
      export const CAMPAIGNS = { night: { adds: 'new seeds', steps: { long: 'npm long' } } }
      export const NOT_IN_ALL = { 'gate/repeated': 'a suite repeats it' }
      export const ONLY_THE_GATE = [], filesIn = undefined, projectOf = undefined`,
    )
    mkdirSync(join(this.root, '.ci'))
    this.write('.ci/times.tsv', rows.join(''))
    this.write('.gitignore', readFileSync(join(checkout, '.gitignore'), 'utf8'))
    this.write('package.json', JSON.stringify({ engines: { node: '>=26' }, devDependencies: {} }))
    this.write('npm-cli.cjs', NPM)
    this.write('source.txt', 'committed')
    this.git('init', '--quiet')
    this.commit()
  }

  write(path: string, text: string): void {
    writeFileSync(join(this.root, path), text)
  }

  read(path: string): string {
    return existsSync(join(this.root, path)) ? readFileSync(join(this.root, path), 'utf8') : ''
  }

  git(...args: string[]): void {
    execFileSync('git', ['-c', 'user.name=Test', '-c', 'user.email=test@example.com', ...args], { cwd: this.root })
  }

  commit(): void {
    this.git('add', '--all')
    this.git('commit', '--quiet', '--no-gpg-sign', '--message=test')
  }

  /** `actions` says what the steps of these names do. */
  run(args: string, actions: Readonly<Record<string, string>> = {}) {
    rmSync(join(this.root, 'events.log'), { force: true })
    const { status, stdout } = this.#script('ci', args, actions)
    const events = this.read('events.log').split('\n').slice(0, -1)
    const started = events.filter((event) => event.startsWith('+')).map((event) => event.slice(1))
    return { status, stdout, events, started, totals: stdout.split('\n').at(-2) }
  }

  /** The steps for whose sake packaging a release refuses. */
  missing(): string[] {
    // Packaging gets no further than this in a repository without sources.
    const { status, stderr } = this.#script('package', '--release', {})
    expect(status).toBe(1)
    return stderr.includes('cannot be released') ? (stderr.match(/(?<=^ {2}).+/gm) ?? ['no reason']) : []
  }

  #script(name: string, args: string, actions: Readonly<Record<string, string>>) {
    const variables = Object.fromEntries(Object.entries(actions).map(([step, action]) => [`STEP_${step}`, action]))
    const env = { ...process.env, ...variables, npm_execpath: join(this.root, 'npm-cli.cjs') }
    const words = [`scripts/${name}.mjs`, ...args.split(' ').filter((word) => word !== '')]
    return spawnSync(process.execPath, words, { cwd: this.root, env, encoding: 'utf8', timeout: 120_000 })
  }
}

const small = (): Repository =>
  new Repository({
    gate: { runsAlone: true, steps: ['check', 'repeated'] },
    suite: { steps: ['tools', 'first', 'second'] },
  })
const EVERY_STEP = ['check', 'tools', 'first', 'second']

/** The sets of steps that ran at the same time, such as `a+b`. */
function overlaps(events: readonly string[]): string[] {
  const running = new Set<string>()
  return events.flatMap((event) => {
    if (event.startsWith('+')) running.add(event.slice(1))
    else running.delete(event.slice(1))
    return running.size > 1 ? [...running].sort().join('+') : []
  })
}

describe.skipIf(process.platform === 'win32')('.ci/run all', () => {
  test('continues after an interruption, and counts the earlier results', () => {
    const repository = small()
    expect(repository.run('all', { first: 'interrupt' })).toMatchObject({
      status: 1,
      started: ['check', 'tools', 'first'],
      totals: '2 passed, 2 failed, 0 skipped',
    })
    expect(repository.missing()).toEqual(['suite/first: has not run', 'suite/second: has not run'])
    const { status, started, totals, stdout } = repository.run('all')
    expect([status, started, totals]).toEqual([0, ['tools', 'first', 'second'], '4 passed, 0 failed, 0 skipped'])
    expect(stdout).toContain('  gate/repeated: a suite repeats it\nLeft to the campaigns:\n  night: new seeds\n')
    expect(repository.missing()).toEqual([])
  })

  test('repeats a step that failed, and does not hide that it did', () => {
    const repository = small()
    expect(repository.run('all', { first: 'fail' })).toMatchObject({ status: 1, started: EVERY_STEP })
    expect(repository.missing()).toEqual(['suite/first: failed'])
    const { started, stdout } = repository.run('all')
    expect(started).toEqual(['tools', 'first'])
    expect(stdout).toMatch(/^suite\/first: 1 passed, .* \(1 earlier runs on these files failed\)$/m)
  })

  test('gives changed or new files no result of the commit, and the commit none of theirs', () => {
    const repository = small()
    repository.run('all')
    repository.git('update-index', '--assume-unchanged', 'source.txt')
    repository.write('source.txt', 'different')
    expect(repository.missing()).toHaveLength(4)
    repository.write('source.txt', 'committed')
    repository.write('untracked.txt', '')
    expect(repository.run('all', { second: 'fail' }).started).toEqual(EVERY_STEP)
    rmSync(join(repository.root, 'untracked.txt'))
    expect(repository.missing()).toEqual([])
  })

  test('stores no result of a step during which the files changed', () => {
    const repository = small()
    const { status, stdout } = repository.run('all', { second: 'edit' })
    expect(status).toBe(1)
    expect(stdout).toContain("suite/second: not stored, because the run's files changed: source.txt")
    expect(repository.missing()).toHaveLength(4)
    repository.git('checkout', '--quiet', 'source.txt')
    expect(repository.missing()).toEqual(['suite/second: has not run'])
  })

  test('accepts excluded steps and tests for one run, but not for a release', () => {
    const repository = small()
    const args = 'all --exclude one --exclude suite/second'
    expect(repository.run(args, { first: 'skip' }).totals).toBe('3 passed, 0 failed, 2 skipped')
    expect(repository.run(args).started).toEqual(['tools'])
    expect(repository.missing()).toEqual(['suite/first: skipped tests', 'suite/second: has not run'])
    expect(repository.run('all').started).toEqual(['tools', 'first', 'second'])
  })

  test('lists the steps that have passed, says which was interrupted, and refuses a misspelled step', () => {
    const repository = small()
    expect(repository.run('all', { second: 'interrupt' }).stdout).toContain('suite/second: interrupted')
    expect(repository.run('all --list').stdout).toMatch(/^gate\/check: passed earlier$.*^suite\/second: npm second$/ms)
    expect(repository.run('all --exclude suite/secnd')).toMatchObject({ status: 1, started: [] })
  })

  test('runs two steps at a time, after those that need the machine for themselves', () => {
    // The steps a and b end only if they run together, and so do c and d.
    const { status, events } = new Repository({
      gate: { runsAlone: true, steps: ['check'] },
      one: { steps: ['a b', 'c d'] },
      two: { steps: ['tools', 'b a', 'd c'] },
      three: { steps: ['e'] },
      timing: { runsAlone: true, steps: ['timed'] },
    }).run('all')
    expect(status).toBe(0)
    expect(events.slice(0, 6)).toEqual(['+check', '-check', '+tools', '-tools', '+timed', '-timed'])
    expect(overlaps(events)).toContain('a+b')
    expect(overlaps(events).filter((steps) => steps.split('+').length > 2)).toEqual([])
  })

  test('separates suites that share something, and steps that together overload the machine', () => {
    const suites = {
      gate: { runsAlone: true, steps: ['check'] },
      one: { shares: 'engines', steps: ['a'] },
      two: { shares: 'engines', steps: ['b'] },
      three: { steps: ['busy'] },
    }
    const { status, events } = new Repository(suites, { busy: 1_000 }).run('all', { a: 'work' })
    expect([status, events.length, overlaps(events)]).toEqual([0, 8, []])
  })

  test('predicts its duration from the recorded times', () => {
    const repository = new Repository({
      gate: { runsAlone: true, steps: ['check'] },
      one: { steps: ['a', 'b'] },
      two: { steps: ['c'] },
    })
    expect(repository.run('all --list').stdout).toContain('The recorded times predict 30 minutes')
  })

  test.skipIf(process.platform !== 'linux')('records the CPU time of each step, and enforces the budgets', () => {
    const repository = new Repository({
      gate: { runsAlone: true, steps: ['check'] },
      slow: { cpuMinutes: 0.005, steps: ['a b'] },
      quick: { steps: ['b a'] },
    })
    repository.run('all', { a: 'work' })
    const { status, started, stdout } = repository.run('all --record')
    expect([status, started]).toEqual([1, []])
    expect(stdout.match(/^budget: \w+ needs/gm)).toEqual(['budget: slow needs'])
    const cpuOf = (name: string): number =>
      Number(new RegExp(`^${name}\t.+\t(.+)$`, 'm').exec(repository.read('.ci/times.tsv'))?.[1])
    expect(cpuOf('quick/b')).toBeLessThan(cpuOf('slow/a') / 2)
    // Committing the record does not outdate the results.
    repository.commit()
    expect(repository.missing()).toEqual([])
  })
})

describe('.ci/run', () => {
  test('runs every step of the gate each time, and a failure replaces the stored result', () => {
    const repository = small()
    repository.run('all')
    expect(repository.run('')).toMatchObject({
      started: ['check', 'repeated'],
      totals: '2 passed, 0 failed, 0 skipped',
    })
    expect(repository.run('', { check: 'fail' })).toMatchObject({ status: 1, started: ['check'] })
    expect(repository.missing()).toEqual(['gate/check: failed'])
  })

  test('passes while files are edited, but then stores nothing', () => {
    const repository = small()
    expect(repository.run('', { check: 'edit' }).status).toBe(0)
    expect(repository.missing()).toContain('gate/check: has not run')
    repository.git('checkout', '--quiet', 'source.txt')
    expect(repository.missing()).toContain('gate/check: has not run')
  })
})
