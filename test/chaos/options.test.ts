import { expect, test } from 'vitest'
import { readOptions } from '../../chaos/options.ts'

test('--help takes precedence over other options', () => {
  expect(readOptions(['--help', '--rounds', 'abc'])).toBe('help')
})

test('by default every scenario runs once in sync mode with the RaftMQ client', () => {
  expect(readOptions([])).toMatchObject({
    scenarios: [],
    families: [],
    rounds: 1,
    minutes: undefined,
    mode: { flush: 'sync', replication: 'sync' },
    workload: 'own',
  })
})

test.each([
  [['--nope'], "Unknown option '--nope'"],
  [['nope'], "Unexpected argument 'nope'"],
  [['--scenario', 'nope'], 'unknown scenario nope; use --list to see all'],
  [['--family', 'nope'], '--family must be one of kill, pause,'],
  [['--rounds', 'abc'], '--rounds must be an integer of at least 1, got abc'],
  [['--rounds', '0'], '--rounds must be an integer of at least 1, got 0'],
  [['--minutes', '0'], '--minutes must be positive, got 0'],
  [['--flush', 'never'], '--flush must be one of sync, async, got never'],
  [['--workload', 'nope'], '--workload must be one of own, java, java-quick-pulls, java-from-follower, got nope'],
])('rejects %j with a one-line error', (args, line) => {
  const rejected = (): unknown => readOptions(args)
  expect(rejected).toThrow(line)
  expect(rejected).not.toThrow('\n')
})
