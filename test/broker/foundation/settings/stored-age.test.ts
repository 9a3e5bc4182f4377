import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { afterSurvey, type SettingRow } from '../../../../src/broker/foundation/metadata/settings-table.ts'
import { choose } from '../../../../src/broker/foundation/settings/choice.ts'
import { fromFile, fromRow, toStored } from '../../../../src/broker/foundation/settings/stored-age.ts'

const key = 'fileReservedTime'
const fileOf = (text: string) => fromFile(key, { value: text || '72', isDefault: text === '' })

/** The age once the leader has recorded what the voters' files say. '' is a file that omits the key. */
function ageWith(stored: SettingRow | undefined, texts: readonly string[]) {
  const files = texts.map(fileOf)
  const { survey } = choose({ key, row: fromRow(key, stored), own: fileOf(texts[0] ?? ''), files, voters: 3 })
  return fromRow(key, survey === undefined ? stored : afterSurvey(stored, toStored(survey)))?.value
}

test.each([
  ['no file has the key', '72', [''], 'default'],
  ['every file has 72', '72', ['72'], '72'],
  ['only some files have 72', '72', ['', '72'], 'default'],
  ['the files differed', '72', [], 'default'],
  ['the group refused the shorter age of its files', '72', ['48'], 'default'],
  ['a command lowered the age of the files', '72', ['100'], '72'],
  ['a command set another age', '24', [''], '24'],
])('a row of feature level 4: %s', (_case, value, files, age) => {
  expect(fromRow(key, { value, files })?.value).toBe(age)
})

test.each([
  [['', '', ''], 'default'],
  [['72', '72', '72'], '72'],
  [['72', '72', ''], 'default'],
  [['48', '48', ''], 'default'],
  [['168', '', ''], '168'],
])('a new group with the files %j has the age %s', (texts, age) => {
  expect(ageWith(undefined, texts)).toBe(age)
})

test.each([
  [{ value: '72', files: [''] }, '72', '72'],
  [{ value: '72', files: [''] }, '48', 'default'],
  [{ value: '72', files: [''] }, '168', '168'],
  [{ value: '72', files: ['72'] }, '', 'default'],
  [{ value: '72', files: ['72'] }, '48', '72'],
  [{ value: '48', files: ['48'] }, '', 'default'],
  [{ value: '168', files: ['168'] }, '', '168'],
  [{ value: '72', files: [''], isBuiltIn: false }, '', '72'],
  [{ value: '72', files: ['72'], isBuiltIn: true }, '72', 'default'],
])('the row %j, after a restart or a restore with %j in every file, has the age %s', (row, text, age) => {
  expect(ageWith(row, [text, text, text])).toBe(age)
})

test('no file that RaftMQ ships or writes chooses an age', () => {
  const paths = ['conf', 'deploy', 'src/local-cluster', 'src/tools/init']
    .flatMap((directory) => readdirSync(directory, { recursive: true, withFileTypes: true }))
    .flatMap((entry) => (entry.isFile() && entry.name !== 'alerts.yml' ? join(entry.parentPath, entry.name) : []))
  expect(paths.length).toBeGreaterThan(20)
  expect(paths.filter((path) => readFileSync(path, 'utf8').includes(key))).toEqual([])
})
