import { homedir } from 'node:os'
import { expect, test } from 'vitest'
import { homeFolder } from '../../src/host/machine.ts'

/** What Node does for a user without an entry and `HOME`. */
function unknownUser(): string {
  throw new Error('uv_os_homedir returned ENOENT')
}

test('a user that the system does not know has a home all the same, so that a server starts under it', () => {
  expect(homeFolder()).toBe(homedir())
  expect(homeFolder(unknownUser)).toBe('/')
})
