/** The values of the options whose scope is `replicated`, by key (docs/concepts/deletion.md). */
import { assert } from '../../../lib/assert.ts'
import { arrayOf, isBoolean, isString, maybe, struct } from '../../../lib/guards.ts'
import { commandHandlers, defineCommands, listCommand } from '../common/commands.ts'
import type { ReplicatedTable } from '../common/ports.ts'
import { RowTable } from './table-rows.ts'

export interface SettingRow {
  /** In file syntax. */
  readonly value: string
  /**
   * The texts that the voters' configuration files had for the key when `value` was chosen, with '' for a file that
   * omits the key. A file that still has one of these texts does not count as edited. Therefore neither a restart nor a
   * new member with a copy of an old file undoes `raftmq config set`.
   */
  readonly files: readonly string[]
  /** Whether nobody has chosen the value, where that matters and the value does not show it (`stored-age.ts`). */
  readonly isBuiltIn?: boolean | undefined
}

export interface Setting extends SettingRow {
  readonly key: string
}

/** What the files of the voters say about a key. `files` is empty unless all have answered. */
export interface FileSurvey extends Setting {
  readonly isUnanimous: boolean
}

const TABLE = 'settings'
const EXEMPTION = { exempt: 'it has one row for each replicated option' }

const rowFields = { value: isString, files: arrayOf(isString), isBuiltIn: maybe(isBoolean) }
const isRow = struct<SettingRow>(rowFields)
export const isSetting = struct<Setting>({ key: isString, ...rowFields })

export const settingCommands = defineCommands(TABLE, {
  /** An administrator's change. */
  set: listCommand(isSetting),
  /** See `afterSurvey`. */
  survey: listCommand(struct<FileSurvey>({ key: isString, ...rowFields, isUnanimous: isBoolean })),
})

/**
 * The row of a key after a survey of the voters' files. The files decide the first value. They change it later only if
 * all of them agree, on a text that is not in `row.files`. Returns `row` if nothing changes.
 */
export function afterSurvey(row: SettingRow | undefined, survey: FileSurvey): SettingRow {
  const { files, isUnanimous } = survey
  if (row === undefined) return rowOf(survey, isUnanimous ? files : [])
  const old = files.filter((text) => row.files.includes(text))
  if (isUnanimous && old.length === 0) return rowOf(survey, files)
  // Forget the texts that no file has any more. If the files are later changed back to such a text, that counts as an
  // edit.
  const isReduced = old.length > 0 && old.length === files.length && old.length < row.files.length
  return isReduced ? rowOf(row, files) : row
}

const rowOf = ({ value, isBuiltIn }: SettingRow, files: readonly string[]): SettingRow =>
  isBuiltIn === undefined ? { value, files } : { value, files, isBuiltIn }

export class SettingsTable extends RowTable<SettingRow> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget = EXEMPTION
  /** Increases whenever a row is written or loaded. It is local to this node, and differs between replicas. */
  version = 0

  constructor() {
    super(EXEMPTION, { decode })
  }

  get(key: string): SettingRow | undefined {
    return this.stored.get(key)
  }

  readonly apply = commandHandlers(settingCommands, {
    set: (settings) => {
      for (const setting of settings) {
        const { key, files } = setting
        this.#write(key, rowOf(setting, [...new Set([...(this.get(key)?.files ?? []), ...files])]))
      }
    },
    survey: (surveys) => {
      for (const survey of surveys) this.#write(survey.key, afterSurvey(this.get(survey.key), survey))
    },
  })

  override load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    super.load(rows)
    this.version++
  }

  #write(key: string, row: SettingRow): void {
    this.stored.set(key, row)
    this.version++
  }
}

function decode(value: unknown): SettingRow {
  assert(isRow(value), 'a setting must have a value and the texts of the files')
  return value
}
