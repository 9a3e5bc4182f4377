import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { logFiles } from '../../src/process/log-files.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

test('keeps one full file besides the current one', () => {
  const directory = join(temporaryDirectory(), 'logs')
  const append = logFiles(directory, ['broker'], 4)
  for (const line of ['a\n', 'b\n', 'c\n', 'd\n', 'e\n']) append(line)
  expect(readdirSync(directory).map((name) => readFileSync(join(directory, name), 'utf8'))).toEqual(['e\n', 'c\nd\n'])
})

test('drops lines that cannot be written', () => {
  const file = join(temporaryDirectory(), 'file')
  writeFileSync(file, '')
  expect(() => logFiles(file, ['broker'])('a\n')).not.toThrow()
})
