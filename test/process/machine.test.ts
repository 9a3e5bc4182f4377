import { homedir } from 'node:os'
import { expect, test } from 'vitest'
import { homeDirectory } from '../../src/process/machine.ts'

/** Mimics `os.homedir` for a user with no passwd entry and no `HOME`. */
function unknownUser(): string {
  throw new Error('uv_os_homedir returned ENOENT')
}

test('the home directory falls back to / for an unknown user', () => {
  expect(homeDirectory()).toBe(homedir())
  expect(homeDirectory(unknownUser)).toBe('/')
})
