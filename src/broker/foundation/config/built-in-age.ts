/**
 * `fileReservedTime` has one value more than it can show: the built-in age, which deletes only consumed messages
 * (docs/concepts/deletion.md#ages). It is reported as 72, because stock tools expect a number.
 */
import { brokerOptionTable } from './options-table.ts'

export const AGE_KEY = 'fileReservedTime'
/** What `raftmq config set` takes for the built-in age. It also stands for a file that omits the key. */
export const BUILT_IN_AGE = 'default'
export const BUILT_IN_HOURS = String(brokerOptionTable[AGE_KEY].default)

/** A setting in file syntax, with the hours of the built-in age in place of its name. */
export const inFileSyntax = (key: string, value: string): string =>
  key === AGE_KEY && value === BUILT_IN_AGE ? BUILT_IN_HOURS : value
