/**
 * Translates an age between `choice.ts`, for which the built-in age is the value `BUILT_IN_AGE`, and the
 * files and rows, which have its number. Other settings pass unchanged.
 */
import { BUILT_IN_AGE, BUILT_IN_NUMBERS, inFileSyntax } from '../config/built-in-age.ts'
import type { FileSetting } from '../config/live-configuration.ts'
import type { Setting, SettingRow } from '../metadata/settings-table.ts'

export const fromFile = (key: string, setting: FileSetting): FileSetting =>
  BUILT_IN_NUMBERS.has(key) && setting.isDefault ? { ...setting, value: BUILT_IN_AGE } : setting

/**
 * A row without `isBuiltIn` was chosen only if that is certain: every file has the key, and none has a shorter age that
 * the group refused to adopt. A command that set the same number has left no trace in such a row.
 */
export function fromRow(key: string, row: SettingRow | undefined): SettingRow | undefined {
  if (row === undefined || row.value !== BUILT_IN_NUMBERS.get(key)) return row
  const isInFiles = row.files.length > 0 && row.files.every((text) => Number(text) >= Number(row.value))
  return (row.isBuiltIn ?? !isInFiles) ? { ...row, value: BUILT_IN_AGE } : row
}

export function toStored<Stored extends Setting>(setting: Stored): Stored {
  const value = inFileSyntax(setting.key, setting.value)
  if (value !== BUILT_IN_NUMBERS.get(setting.key)) return setting
  return { ...setting, value, isBuiltIn: setting.value === BUILT_IN_AGE }
}
