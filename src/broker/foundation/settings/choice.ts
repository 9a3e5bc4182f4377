/**
 * Chooses the value of a replicated option from its row and from the configuration files of the voters. Files never
 * make a group keep fewer messages, because an operator's edit cannot be distinguished from the fresh files of nodes
 * that were restored or replaced.
 */
import { AGE_KEY, BUILT_IN_AGE, inFileSyntax, SESSION_AGE_KEY } from '../config/built-in-age.ts'
import type { FileSetting } from '../config/live-configuration.ts'
import type { BrokerOptions } from '../config/options.ts'
import { afterSurvey, type FileSurvey, type SettingRow } from '../metadata/settings-table.ts'

/** For the options that can delete messages: a value with a higher rank keeps more of them. */
const RANKS: Readonly<Record<string, (value: string) => number>> = {
  fileReservedTime: (value) => Number(inFileSyntax(AGE_KEY, value)),
  diskMaxUsedSpaceRatio: Number,
  diskSpaceCleanForciblyRatio: Number,
  cleanFileForciblyEnable: (value) => ['true', 'consumed', 'false'].indexOf(value),
  tierBackupHoldHours: Number,
  compactionScheduleInternal: Number,
  minLiteTTl: Number,
  liteTtlCheckInterval: Number,
  liteSubscriptionCheckTimeoutMills: Number,
  mqttMaxSessionExpirySeconds: (value) => Number(inFileSyntax(SESSION_AGE_KEY, value)),
  transactionTimeOut: Number,
  transactionCheckInterval: Number,
  transactionCheckMax: Number,
} satisfies { [Key in keyof BrokerOptions]?: (value: string) => number }

export interface Evidence {
  readonly key: string
  readonly row: SettingRow | undefined
  readonly own: FileSetting
  /** Of the voters that have answered, including this node if it is one. */
  readonly files: readonly FileSetting[]
  readonly voters: number
}

export interface Choice {
  readonly value: string
  /** What the leader should record, if anything. */
  readonly survey: FileSurvey | undefined
}

export const textsOf = (files: readonly FileSetting[]): string[] =>
  [...new Set(files.map(({ value, isDefault }) => (isDefault ? '' : value)))].sort()

const isBuiltIn = (value: string): number => Number(value === BUILT_IN_AGE)

function safest(key: string, values: readonly string[]): string | undefined {
  const rank = RANKS[key]
  // The built-in age keeps more than the same number would if it were chosen.
  return rank && values.toSorted((a, b) => rank(b) - rank(a) || isBuiltIn(b) - isBuiltIn(a))[0]
}

/**
 * Chooses the value to use now, and the survey that the leader should record. An edit of every file takes effect before
 * it is in the log, so that a restarted group never acts on the old value.
 */
export function choose({ key, row, own, files, voters }: Evidence): Choice {
  const values = files.map(({ value }) => value)
  const common = values.find((value) => values.filter((other) => other === value).length > voters / 2)
  const isComplete = voters > 0 && files.length === voters
  const isUnanimous = isComplete && values.every((value) => value === common)
  const seen = { key, files: isComplete ? textsOf(files) : [], isUnanimous }
  if (row === undefined) {
    const value = safest(key, values) ?? common ?? own.value
    return { value, survey: isComplete || common !== undefined ? { value, ...seen } : undefined }
  }
  const safer = safest(key, [row.value, common ?? row.value])
  if (!isComplete) {
    // Some voter has not answered, and its file may have the same edit as the others. Until that is known, use
    // whichever value keeps more messages.
    const mayBeEdit = textsOf(files).every((text) => !row.files.includes(text))
    return { value: (mayBeEdit ? safer : undefined) ?? row.value, survey: undefined }
  }
  const isShorter = common === undefined || (RANKS[key]?.(common) ?? 0) < (RANKS[key]?.(row.value) ?? 0)
  const survey = { value: isShorter ? row.value : common, ...seen }
  const next = afterSurvey(row, survey)
  return { value: next.value, survey: next === row ? undefined : survey }
}
