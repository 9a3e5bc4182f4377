/** The rules of "Command line" in CONTRIBUTING.md, for every command. */
import { execFileSync, spawnSync } from 'node:child_process'
import type { Command, Option } from 'commander'
import { describe, expect, test } from 'vitest'
import { buildProgram } from '../../src/cli/program.ts'
import { present } from '../../src/lib/assert.ts'

const READING_VERBS = ['list', 'show', 'status', 'get']

/** Every other command must be wrapped in `confirming`. */
const WITHOUT_CONFIRMATION = {
  'only reads': [
    'audit',
    'backup verify',
    'completion',
    'doctor',
    'fault wait',
    'message find',
    'message print',
    'message trace',
    'group clients',
    'group config',
    'group keys',
    'group lag',
    'group producers',
    'topic allocate',
    'topic queue',
    'topic stats',
  ],
  'runs a server': ['up', 'namesrv', 'broker', 'proxy', 'console'],
  'sends or consumes, as an application does': [
    'produce',
    'consume',
    'probe',
    'bench send',
    'bench consume',
    'dlq resend',
    'lost resend',
  ],
  'only adds': [
    'init',
    'backup create',
    'backup restore',
    'migrate',
    'metadata export',
    'group create',
    'user create',
    'mirror create',
    'member add',
    'cert create-ca',
    'cert issue',
    'cert renew',
    'cert rotate-ca trust',
    'cert rotate-ca reissue',
    'cert rotate-ca finish',
  ],
  'changes a setting that can be changed back': [
    'acl set',
    'config set',
    'group filter set',
    'group mode',
    'group set',
    'mirror set',
    'mode set',
    'quota set',
    'user set',
  ],
  'moves something without loss or reordering': [
    'cluster place',
    'member move',
    'member promote',
    'member transfer-leader',
    'topic move',
  ],
  'does now what would happen anyway, or reverts another command': [
    'topic compact',
    'fault heal',
    'mirror cancel',
    'mirror unfence',
  ],
  'is the raw interface, whose effect is unknown': ['call'],
}

function leavesOf(command: Command, name: string): (readonly [string, Command])[] {
  const children = command.createHelp().visibleCommands(command)
  if (children.length === 0) return [[name, command]]
  return children.flatMap((child) => (child.name() === 'help' ? [] : leavesOf(child, `${name} ${child.name()}`)))
}

async function load(name: string): Promise<Command> {
  const { commands } = await buildProgram([name], '1')
  return present(
    commands.find((command) => command.name() === name),
    name,
  )
}

const names = (await buildProgram([], '1')).commands.map((command) => command.name())
const tree = new Map((await Promise.all(names.map(async (name) => leavesOf(await load(name), name)))).flat())
const where = (matches: (option: Option, name: string) => boolean): string[] =>
  [...tree].flatMap(([name, command]) => (command.options.some((option) => matches(option, name)) ? name : []))
const having = (flag: string): string[] => where(({ long }) => long === flag)

test('every command asks before it acts, or is declared not to need that', () => {
  const declared = Object.values(WITHOUT_CONFIRMATION).flat()
  const undeclared = [...tree.keys()].filter(
    (name) => !declared.includes(name) && !READING_VERBS.includes(name.split(' ').at(-1) ?? ''),
  )
  expect(having('--yes')).toEqual(undeclared)
  expect(declared.filter((name) => !tree.has(name))).toEqual([])
  expect(having('--dry-run')).toEqual(expect.arrayContaining(having('--yes')))
})

test('a command that deletes or removes is never declared harmless', () => {
  expect(
    Object.values(WITHOUT_CONFIRMATION)
      .flat()
      .filter((name) => /delete|remove|purge|prune|reset/.test(name)),
  ).toEqual([])
})

test.each(['--check', '--status', '--confirm', '--preview', '--plan', '--to'])('no command has %s', (flag) => {
  expect(having(flag)).toEqual([])
})

const isOddBroker = ({ long, mandatory, description }: Option): boolean =>
  long === '--broker' && (mandatory || !/\(default: (?:all|the only one)\)$/.test(description))

test('--broker is never required, and omitting it means all groups, of which there may have to be only one', () => {
  expect(where(isOddBroker)).toEqual([])
})

test('only cluster drain offers to stop the writes of a broker group', () => {
  const offering = [...tree].filter(([, command]) => /stop writes|write permission/.test(command.description()))
  expect(offering.map(([name]) => name)).toEqual(['cluster drain'])
})

const raftmq = (...args: string[]): string =>
  execFileSync(process.execPath, ['dist/cli/main.js', ...args], { encoding: 'utf8' })
const suggestions = (...words: string[]): string[] => raftmq('complete', '--', ...words).match(/^[^:\t\n]+/gm) ?? []

test('a surplus argument is not repeated, because it may be a password', () => {
  const { stderr } = spawnSync(process.execPath, ['dist/cli/main.js', 'user', 'create', 'bob', 'secret'])
  expect(String(stderr)).toMatch(/^error: too many arguments .* but got 2\.\n\(run raftmq user create --help/)
})

describe('completion', () => {
  test('completes a command in bash', () => {
    const script = `raftmq() { "$NODE" dist/cli/main.js "$@"; }; compopt() { :; }; source <(raftmq completion bash)
      COMP_WORDS=(raftmq topic pur); COMP_CWORD=2; __raftmq_complete_or_files; echo "\${COMPREPLY[@]}"`
    const env = { ...process.env, NODE: process.execPath }
    expect(execFileSync('bash', ['-c', script], { encoding: 'utf8', env })).toBe('purge\n')
  })

  test('suggests commands, options and choices', () => {
    expect(suggestions('to')).toEqual(['topic'])
    expect(suggestions('topic', 'purge', 'T', '--to')).toEqual(['--to-time', '--to-offset'])
    expect(suggestions('mode', 'set', '--flush', '')).toEqual(['sync', 'async'])
  })
})
