/**
 * The group's durability mode, which determines when a send is acknowledged. It is a replicated table, so all nodes
 * switch at the same log position. Configuration files supply only the initial value.
 */
import { assert } from '../../../lib/assert.ts'
import type { Command, ReplicatedTable } from '../common/ports.ts'
import type { Mode, SyncMode } from '../config/mode.ts'

const TABLE = 'mode'
const keys = ['flush', 'replication'] as const satisfies readonly (keyof Mode)[]

/**
 * | op | arguments | effect |
 * | --- | --- | --- |
 * | `initialize` | flush, replication | sets the initial mode if there is none |
 * | `set` | flush or null, replication or null | changes the non-null values |
 */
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

  apply(op: string, args: readonly unknown[]): undefined {
    const [flush, replication] = args
    assert(op === 'initialize' || op === 'set', 'unknown mode operation %', op)
    if (op === 'initialize' && this.#mode !== undefined) return undefined
    const before = this.#mode ?? { flush: 'sync', replication: 'sync' }
    this.#mode = {
      flush: parseSyncMode(flush) ?? before.flush,
      replication: parseSyncMode(replication) ?? before.replication,
    }
    this.#isChanged = true
    if (replication === 'sync') this.#onSyncReplication()
    return undefined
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

export const modeCommands = {
  initialize: ({ flush, replication }: Mode): Command => ({
    table: TABLE,
    op: 'initialize',
    args: [flush, replication],
  }),
  set: ({ flush = null, replication = null }: Partial<{ [Key in keyof Mode]: Mode[Key] | null }>): Command => ({
    table: TABLE,
    op: 'set',
    args: [flush, replication],
  }),
}

/** Whether `command` changes the mode. */
export function isModeCommand(command: Command | undefined): boolean {
  return command?.table === TABLE
}

/** Whether `command` selects sync replication, so that later entries need a majority before they are acknowledged. */
export function selectsSyncReplication(command: Command | undefined): boolean {
  return isModeCommand(command) && command?.args[1] === 'sync'
}

/** Validates a value from the log or another process. Returns undefined if it is invalid. */
export function parseSyncMode(value: unknown): SyncMode | undefined {
  return value === 'sync' || value === 'async' ? value : undefined
}
