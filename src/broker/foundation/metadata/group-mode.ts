/**
 * The group's durability mode, which determines when a send is acknowledged. It is a replicated table, so all nodes
 * switch at the same log position. Configuration files supply only the initial value.
 */
import { type ArgsOf, command, commandHandlers, defineCommands, unchecked } from '../common/commands.ts'
import type { Command, ReplicatedTable } from '../common/ports.ts'
import type { Mode, SyncMode } from '../config/mode.ts'

const TABLE = 'mode'
const keys = ['flush', 'replication'] as const satisfies readonly (keyof Mode)[]

/** Any other value counts as null. */
const modeChange = command<[flush: SyncMode | null, replication: SyncMode | null]>(unchecked, unchecked)

export const modeCommands = defineCommands(TABLE, {
  /** Sets the initial mode if there is none. */
  initialize: modeChange.from(({ flush, replication }: Mode) => [flush, replication]),
  /** Changes the values that are not null. */
  set: modeChange.from(({ flush = null, replication = null }: Partial<{ [Key in keyof Mode]: Mode[Key] | null }>) => [
    flush,
    replication,
  ]),
})

export class GroupMode implements ReplicatedTable {
  readonly name = TABLE
  readonly budget = { exempt: 'it has one row' }
  readonly #onSyncReplication: () => void
  #mode: Mode | undefined
  #isChanged = false

  /** `onSyncReplication` is called while applying an entry that selects sync replication. */
  constructor(onSyncReplication: () => void = () => undefined) {
    this.#onSyncReplication = onSyncReplication
  }

  /** Undefined until the first leader has initialized the group. */
  get current(): Mode | undefined {
    return this.#mode
  }

  readonly apply = commandHandlers(modeCommands, {
    initialize: (change) => (this.#mode === undefined ? this.#set(change) : undefined),
    set: (change) => this.#set(change),
  })

  #set([flush, replication]: ArgsOf<typeof modeCommands.set>): void {
    const before = this.#mode ?? { flush: 'sync', replication: 'sync' }
    this.#mode = {
      flush: parseSyncMode(flush) ?? before.flush,
      replication: parseSyncMode(replication) ?? before.replication,
    }
    this.#isChanged = true
    if (replication === 'sync') this.#onSyncReplication()
  }

  takeChanges(): ReadonlyMap<string, unknown> {
    const changes = new Map<string, unknown>(this.#isChanged ? this.rows() : [])
    this.#isChanged = false
    return changes
  }

  *rows(): Generator<readonly [key: string, value: unknown]> {
    if (this.#mode === undefined) return
    for (const key of keys) yield [key, this.#mode[key]]
  }

  load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    const values = new Map(rows)
    const [flush, replication] = keys.map((key) => parseSyncMode(values.get(key)))
    this.#mode = flush === undefined || replication === undefined ? undefined : { flush, replication }
    this.#isChanged = false
  }
}

/** Whether `command` changes the mode. */
export function isModeCommand(command: Command | undefined): boolean {
  return command?.table === TABLE
}

/** Whether `command` selects sync replication, so that later entries need a majority before they are acknowledged. */
export function selectsSyncReplication(command: Command | undefined): boolean {
  return changeIn(command)?.[1] === 'sync'
}

export const selectsSyncFlush = (command: Command): boolean => changeIn(command)?.[0] === 'sync'

const changeIn = (command: Command | undefined) =>
  modeCommands.initialize.argsOf(command) ?? modeCommands.set.argsOf(command)

/** Validates a value from the log or another process. Returns undefined if it is invalid. */
export function parseSyncMode(value: unknown): SyncMode | undefined {
  return value === 'sync' || value === 'async' ? value : undefined
}
