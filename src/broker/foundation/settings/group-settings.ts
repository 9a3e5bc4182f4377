/**
 * Keeps the replicated options of this node at the group's values. Those are in the log, and until a leader has
 * recorded them, every node derives them from the files of the voters. See `choice.ts`.
 */
import { commandText } from '../../../lib/command-word.ts'
import type { Lifecycle } from '../api/feature.ts'
import type { Base } from '../base/base.ts'
import { AGE_KEY, BUILT_IN_AGE, inFileSyntax } from '../config/built-in-age.ts'
import { type FileSetting, isLiveSetting, replicatedKeys } from '../config/live-configuration.ts'
import type { PeriodicTask } from '../tasks/tasks.ts'
import { type Choice, choose, type Evidence, textsOf } from './choice.ts'
import { MemberFiles } from './member-files.ts'
import { fromFile, fromRow, toStored } from './stored-age.ts'
import { type FileSurvey, settingCommands, type SettingsTable } from '../metadata/settings-table.ts'

export interface GroupSettingsDeps extends Base {
  readonly settingsTable: SettingsTable
}

const PERIOD_MS = 1_000
/** Long enough for a rolling restart to bring an edit to every member. */
const DRIFT_WARNING_MS = 120_000

export class GroupSettings implements Lifecycle {
  readonly #deps: GroupSettingsDeps
  readonly #members: MemberFiles
  readonly #recorder: PeriodicTask
  /** What the current values were chosen from. */
  #seen = { version: -1, voters: '' }
  #surveys: readonly FileSurvey[] = []
  #isKnown = false
  #builtInKeys: readonly string[] = []
  #overridden: Readonly<Record<string, string>> = {}
  #warning = ''
  #drifts = new Map<string, { readonly differs: string; readonly warnAtMs: number }>()

  constructor(deps: GroupSettingsDeps) {
    this.#deps = deps
    this.#members = new MemberFiles({ ...deps, changed: () => this.#choose() })
    this.#recorder = deps.tasks.every(
      { name: 'record-settings', periodMs: PERIOD_MS, isLeaderOnly: true },
      async () => {
        const surveys = this.#surveys.map(toStored)
        if (surveys.length > 0) await deps.proposals.command(settingCommands.survey(...surveys))
      },
    )
    deps.tasks.every({ name: 'compare-settings', periodMs: PERIOD_MS }, () => {
      this.#members.refresh()
      if (this.#voters().join() !== this.#seen.voters) this.#choose()
      else this.entryApplied()
      this.#warnOfDrift()
    })
    this.#choose()
  }

  /**
   * False while the values are based only on the files of a minority of the voters. Nothing may be deleted on the basis
   * of such values.
   */
  get isKnown(): boolean {
    return this.#isKnown
  }

  /** Whether nobody has chosen `fileReservedTime`. */
  get hasBuiltInAge(): boolean {
    return this.isBuiltIn(AGE_KEY)
  }

  /** Whether nobody has chosen the age that is the value of `key`. */
  isBuiltIn(key: string): boolean {
    return this.#builtInKeys.includes(key)
  }

  /** The values of this node's file that are not in effect. */
  get overridden(): Readonly<Record<string, string>> {
    return this.#overridden
  }

  start(): void {
    this.#members.refresh()
  }

  /** Installing a snapshot reports no command, so this is checked after every entry. */
  entryApplied(): void {
    if (this.#deps.settingsTable.version !== this.#seen.version) this.#choose()
  }

  roleChanged(): void {
    if (this.#deps.leadership.isReady) this.#choose()
  }

  /** Commits values in file syntax. Rejects like `Proposals.command`. */
  async change(values: Readonly<Record<string, string>>): Promise<void> {
    const files = this.#filesOf(this.#voters())
    const settings = Object.entries(values).map(([key, value]) =>
      toStored({ key, value, files: textsOf(files.flatMap((file) => file.get(key) ?? [])) }),
    )
    await this.#deps.proposals.command(settingCommands.set(...settings))
  }

  /** Called after a change at run time that applies to this node only. */
  fileChanged(): void {
    this.#choose()
    this.#members.refresh(true)
  }

  #voters(): readonly string[] {
    return this.#deps.replica.status().members.voters
  }

  #filesOf(members: readonly string[]): ReadonlyMap<string, FileSetting>[] {
    const { file, options } = this.#deps.configuration
    return members.flatMap((id) => (id === options.nodeId ? file : (this.#members.all.get(id) ?? [])))
  }

  #choose(): void {
    const { settingsTable: table, configuration, leadership, clock } = this.#deps
    const voters = this.#voters()
    const answers = this.#filesOf(voters)
    this.#seen = { version: table.version, voters: voters.join() }
    const choices = [...configuration.file].flatMap(([key, own]) => {
      if (!replicatedKeys.has(key)) return []
      const files = answers.flatMap((file) => file.get(key) ?? []).map((setting) => fromFile(key, setting))
      const evidence = { key, own: fromFile(key, own), files, row: fromRow(key, table.get(key)), voters: voters.length }
      return { ...evidence, ...choose(evidence) }
    })
    configuration.adopt(new Map(choices.map(({ key, value }) => [key, inFileSyntax(key, value)])))
    this.#builtInKeys = choices.flatMap(({ key, value }) => (value === BUILT_IN_AGE ? key : []))
    this.#isKnown = answers.length > voters.length / 2 || choices.every(({ row }) => row !== undefined)
    const overridden = choices.filter(({ own, value }) => own.value !== value)
    this.#overridden = Object.fromEntries(overridden.map(({ key, own }) => [key, own.value]))
    this.#warn(overridden)
    this.#surveys = choices.flatMap(({ survey }) => survey ?? [])
    if (this.#surveys.length > 0 && leadership.isReady) clock.endOfTurn(() => void this.#recorder.run())
  }

  #warn(overridden: readonly (Evidence & Choice)[]): void {
    const { configuration, log } = this.#deps
    const text = overridden
      .map(
        ({ key, own, value }) =>
          `${key} is ${value}, but ${own.value} ${own.isDefault && own.value !== BUILT_IN_AGE ? 'by default' : "in this node's file"}`,
      )
      .join('; ')
    if (text !== '' && text !== this.#warning) {
      // `brokerPermission` is left out of the suggested command, because writes are stopped with `cluster drain`, not
      // with `config set`.
      const changes = overridden.flatMap(({ key, own }) =>
        own.isDefault || !isLiveSetting(key) || key === 'brokerPermission' ? [] : `${key}=${own.value}`,
      )
      const command = commandText(['raftmq', 'config', 'set', ...changes, '--broker', configuration.options.brokerName])
      const remedy = changes.length === 0 ? 'see docs/concepts/deletion.md' : `if the file is right, run: ${command}`
      log.warn({}, `using the group's settings: ${text}; ${remedy}`)
    }
    this.#warning = text
  }

  /**
   * The other options of the scope `group` come from each node's own file, so a difference changes behavior at a
   * failover.
   */
  #warnOfDrift(): void {
    const { configuration, leadership, clock, log } = this.#deps
    const previous = this.#drifts
    this.#drifts = new Map()
    if (!leadership.isReady) return
    for (const [member, file] of this.#members.all) {
      const differs = [...configuration.file]
        .filter(([key, { value }]) => !replicatedKeys.has(key) && (file.get(key)?.value ?? value) !== value)
        .map(([key, { value }]) => `${key} is ${value} on this node and ${file.get(key)?.value} on the member`)
        .join('; ')
      if (differs === '') continue
      const last = previous.get(member)
      const warnAtMs = last?.differs === differs ? last.warnAtMs : clock.monotonicMs() + DRIFT_WARNING_MS
      const isDue = warnAtMs <= clock.monotonicMs()
      if (isDue) {
        log.warn(
          { member, differs },
          'group-wide settings differ on a member; its values will take effect if it becomes leader',
        )
      }
      this.#drifts.set(member, { differs, warnAtMs: isDue ? Infinity : warnAtMs })
    }
  }
}
