/**
 * Translates `fileReservedTime` between `choice.ts`, for which the built-in age is the value `BUILT_IN_AGE`, and the
 * files and rows, which have its hours. Other settings pass unchanged.
 */
import { AGE_KEY, BUILT_IN_AGE, BUILT_IN_HOURS, inFileSyntax } from '../config/built-in-age.ts'
import type { FileSetting } from '../config/live-configuration.ts'
import type { Setting, SettingRow } from '../metadata/settings-table.ts'

export const fromFile = (key: string, setting: FileSetting): FileSetting =>
  key === AGE_KEY && setting.isDefault ? { ...setting, value: BUILT_IN_AGE } : setting

/**
 * A row without `isBuiltIn` was chosen only if that is certain: every file has the key, and none has a shorter age that
 * the group refused to adopt. A command that set 72 hours has left no trace in such a row.
 */
export function fromRow(key: string, row: SettingRow | undefined): SettingRow | undefined {
  if (key !== AGE_KEY || row?.value !== BUILT_IN_HOURS) return row
  const isInFiles = row.files.length > 0 && row.files.every((text) => Number(text) >= Number(BUILT_IN_HOURS))
  return (row.isBuiltIn ?? !isInFiles) ? { ...row, value: BUILT_IN_AGE } : row
}

/** `recordsOrigin` is whether the row may have `isBuiltIn`. */
export function toStored<Stored extends Setting>(setting: Stored, recordsOrigin: boolean): Stored {
  const value = inFileSyntax(setting.key, setting.value)
  if (setting.key !== AGE_KEY || value !== BUILT_IN_HOURS) return setting
  return { ...setting, value, ...(recordsOrigin && { isBuiltIn: setting.value === BUILT_IN_AGE }) }
}
