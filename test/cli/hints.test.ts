import { expect, test } from 'vitest'
import { buildProgram } from '../../src/cli/program.ts'
import { runnableHints } from '../../src/cli/support/hints.ts'

const byNpx = { argv: ['node', '/home/u/.npm/_npx/1f/node_modules/.bin/raftmq'], env: {} }
const byNpmStart = { argv: [], env: { npm_lifecycle_event: 'start', npm_lifecycle_script: 'node bin/raftmq.js up' } }
const byNpxOnWindows = {
  argv: ['node', 'C:\\clone\\bin\\raftmq.js'],
  env: { npm_lifecycle_event: 'npx', npm_lifecycle_script: 'raftmq' },
}

test('a hint for any command is runnable where the package is not on the path', async () => {
  const names = (await buildProgram([], '1')).commands.map((command) => command.name())
  for (const launch of [byNpx, byNpmStart, byNpxOnWindows]) {
    for (const name of names) expect(runnableHints(`run "raftmq ${name} x"`, launch)).toBe(`run "npx raftmq ${name} x"`)
  }
})

test('an installed command, and other uses of the name, stay as they are', () => {
  expect(runnableHints('see raftmq status', { argv: ['node', '/usr/local/bin/raftmq'], env: {} })).toBe(
    'see raftmq status',
  )
  const text = 'npx raftmq status; raftmq: the release raftmq has no pod; .raftmq up; raftmq 0.1.0; raftmq updates'
  expect(runnableHints(text, byNpx)).toBe(text)
})
