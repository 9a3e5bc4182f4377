import { expect, test } from 'vitest'
import { ScriptedGroup } from './scripted-group.ts'

test('a trusted node that returns just after `recover --yes` does not help a shorter log win', async () => {
  const group = new ScriptedGroup()
  const run = async (...commands: readonly string[]): Promise<string> => {
    for (const command of commands) await group.run(command)
    return (await group.run('status')).join('\n')
  }
  // n2 is killed without a power loss. Entries 2 and 3 commit without it, and only n0 retains them.
  await run('bootstrap n0 n1 n2', 'crash n2', 'propose n0 2', 'stabilize n0 n1', 'power-loss n0 0', 'power-loss n1 2')
  await run('lose n0 n1 n2', 'boot n0 n1', 'accept-untrusted n0 n1', 'boot n2')
  // n0 is slow to reply.
  const slow = await run('tick n1 1100', 'stabilize n1 n2', 'tick n1 1100', 'stabilize n1 n2')
  expect(slow).not.toContain('leader')
  const done = await run('stabilize n0 n1 n2', 'tick n0 1100', 'stabilize n0 n1 n2')
  expect(done).toMatch(/^n0 leader .* log 1\.\.3@1 /)
})
