/**
 * The group's durability mode, which determines when a send is acknowledged. It is a replicated table, so all nodes
 * switch at the same log position. Configuration files supply only the initial value.
 */
import { assert } from '../../../lib/assert.ts'
import { either, isString, literal, struct } from '../../../lib/guards.ts'
import { type ArgsOf, command, commandHandlers, defineCommands, unchecked } from '../common/commands.ts'
import type { Command, ReplicatedTable } from '../common/ports.ts'
import type { Mode, SyncMode } from '../config/mode.ts'

const TABLE = 'mode'
const keys = ['flush', 'replication'] as const satisfies readonly (keyof Mode)[]

/** Any other value counts as null. */
const modeChange = command({ flush: unchecked<SyncMode | null>, replication: unchecked<SyncMode | null> })

const isSyncMode = literal('sync', 'async')
const isTopicOrNull = either(isString, literal(null))

/** Marks the current mode as temporary (`management/temporary-mode`). */
export interface TemporaryMode {
  /** Chosen by the client that holds it. */
  readonly id: string
  /** The only topic that may be written in this mode, or null if all may. */
  readonly topic: string | null
  readonly returnsTo: Mode
}

const TEMPORARY_KEY = 'temporary'
const isTemporaryMode = struct<TemporaryMode>({
  id: isString,
  topic: isTopicOrNull,
  returnsTo: struct<Mode>({ flush: isSyncMode, replication: isSyncMode }),
})

export const modeCommands = defineCommands(TABLE, {
  /** Sets the initial mode if there is none. */
  initialize: modeChange,
  /** Changes the values that are not null. */
  set: modeChange.from(({ flush = null, replication = null }: Partial<{ [Key in keyof Mode]: Mode[Key] | null }>) => ({
    flush,
    replication,
  })),
  /**
   * Changes the mode, and records the one to return to in the same entry, so that no replica has one without the other.
   */
  beginTemporary: command({ flush: isSyncMode, replication: isSyncMode, id: isString, topic: isTopicOrNull }),
  /**
   * Ends the temporary mode. The arguments repeat its `returnsTo`, because a change to a sync mode must take effect as
   * soon as it is proposed (`ModeSwitch`), and the proposer reads the new mode from the command.
   */
  endTemporary: command({ flush: isSyncMode, replication: isSyncMode }),
})

type ModeChange = ArgsOf<typeof modeCommands.set>

const STRICTEST: Mode = { flush: 'sync', replication: 'sync' }

const changed = (before: Mode, { flush, replication }: ModeChange): Mode => ({
  flush: parseSyncMode(flush) ?? before.flush,
  replication: parseSyncMode(replication) ?? before.replication,
})

export class GroupMode implements ReplicatedTable {
  readonly name = TABLE
  readonly budget = { exempt: 'it has three rows at most' }
  readonly #onSyncReplication: () => void
  #mode: Mode | undefined
  #temporary: TemporaryMode | undefined
  #isChanged = false
  #isTemporaryChanged = false

  /** `onSyncReplication` is called while applying an entry that selects sync replication. */
  constructor(onSyncReplication: () => void = () => undefined) {
    this.#onSyncReplication = onSyncReplication
  }

  /** Undefined until the first leader has initialized the group. */
  get current(): Mode | undefined {
    return this.#mode
  }

  /** Defined while `current` is a temporary mode. */
  get temporary(): TemporaryMode | undefined {
    return this.#temporary
  }

  readonly apply = commandHandlers(modeCommands, {
    initialize: (change) => (this.#mode === undefined ? this.#set(change) : undefined),
    set: (change) => {
      this.#set(change)
      // An operator's change during a temporary mode also changes `returnsTo`, so that the end of the temporary mode
      // does not undo it.
      const temporary = this.#temporary
      if (temporary !== undefined) this.#setTemporary({ ...temporary, returnsTo: changed(temporary.returnsTo, change) })
    },
    beginTemporary: ({ flush, replication, id, topic }) => {
      this.#setTemporary({ id, topic, returnsTo: this.#temporary?.returnsTo ?? this.#mode ?? STRICTEST })
      this.#set({ flush, replication })
    },
    endTemporary: (change) => {
      this.#setTemporary(undefined)
      this.#set(change)
    },
  })

  #setTemporary(temporary: TemporaryMode | undefined): void {
    this.#temporary = temporary
    this.#isTemporaryChanged = true
  }

  #set(change: ModeChange): void {
    this.#mode = changed(this.#mode ?? STRICTEST, change)
    this.#isChanged = true
    if (change.replication === 'sync') this.#onSyncReplication()
  }

  takeChanges(): ReadonlyMap<string, unknown> {
    const changes = new Map<string, unknown>(this.#isChanged ? this.rows() : [])
    if (this.#isTemporaryChanged) changes.set(TEMPORARY_KEY, this.#temporary)
    this.#isChanged = false
    this.#isTemporaryChanged = false
    return changes
  }

  *rows(): Generator<readonly [key: string, value: unknown]> {
    if (this.#mode === undefined) return
    for (const key of keys) yield [key, this.#mode[key]]
    if (this.#temporary !== undefined) yield [TEMPORARY_KEY, this.#temporary]
  }

  load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    const values = new Map(rows)
    const [flush, replication] = keys.map((key) => parseSyncMode(values.get(key)))
    this.#mode = flush === undefined || replication === undefined ? undefined : { flush, replication }
    const temporary = values.get(TEMPORARY_KEY)
    assert(temporary === undefined || isTemporaryMode(temporary), 'the row of a temporary mode must be valid')
    this.#temporary = temporary
    this.#isChanged = false
    this.#isTemporaryChanged = false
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

/** The arguments of every mode command begin with the flush mode and the replication mode. */
const changeIn = (command: Command | undefined) => (isModeCommand(command) ? command?.args : undefined)

/** Validates a value from the log or another process. Returns undefined if it is invalid. */
export function parseSyncMode(value: unknown): SyncMode | undefined {
  return value === 'sync' || value === 'async' ? value : undefined
}
