/**
 * This group's place in its cluster: the position that its cluster-wide tables have reached. In the metadata group,
 * every entry that changes one of those tables advances the position. Elsewhere only `cache` changes them.
 *
 * A command that takes a `stamp` is conditional: it has no effect, and returns false, unless the group's position still
 * has that stamp.
 */
import type { BrokerGroupState } from '../../../domain/contracts/cluster.ts'
import { MINIMUM_LEVEL } from '../../../domain/feature-levels.ts'
import { assert } from '../../../lib/assert.ts'
import {
  arrayOf,
  either,
  type Guarded,
  isBoolean,
  isCount,
  isString,
  literal,
  maybe,
  shape,
} from '../../../lib/guards.ts'
import type { TableDeps } from '../api/feature.ts'
import { brokerError } from '../common/errors.ts'
import { command, commandHandlers, commandReader, defineCommands } from '../common/commands.ts'
import type { ReplicatedTable } from '../common/ports.ts'
import { RowTable } from '../metadata/table-rows.ts'
import type { BrokerGroups } from './broker-groups.ts'
import { ChangeJournal, type ChangePage } from './change-journal.ts'
import { Position, SharedRow } from './shapes.ts'
import { SharedTables, splitId } from './shared-tables.ts'

const TABLE = 'cluster'
const KEY = 'state'
const exemption = { exempt: 'it has one row' }

const State = shape({
  ownName: isString,
  position: Position,
  /** The generation of this group's row when it got the metadata. */
  generation: maybe(isCount),
  /** Nothing but the addresses of groups has changed since this group founded the cluster. */
  isUnchanged: isBoolean,
  conflicts: arrayOf(isString),
})
type State = Guarded<typeof State>
const isRows = arrayOf(SharedRow)

const commands = defineCommands(TABLE, {
  /** Founds a cluster of this group, unless it has one. */
  found: command({ ownName: isString, clusterId: isString, logId: isString }).returns<boolean>(),
  /** Starts a full copy from a group at that position. */
  beginCopy: command({ stamp: isString, ownName: isString, position: Position }).returns<boolean>(),
  /**
   * Writes rows that were copied from another group, and adopts `position` if it is given. `isWhole` means that `rows`
   * are all the rows that differ between the current position and the new one.
   */
  cache: command({ stamp: isString, rows: isRows, position: maybe(Position), isWhole: isBoolean })
    .returns<boolean>()
    .from((stamp: string, rows: readonly SharedRow[], position?: Position, isWhole: boolean = false) => ({
      stamp,
      rows,
      position,
      isWhole,
    })),
  /** Changes the metadata group. Without a stamp, it has an effect only in the metadata group. */
  move: command({
    stamp: either(isString, literal(null)),
    to: isString,
    logId: isString,
    epochs: isCount,
  }).returns<boolean>(),
  /** Adds the missing rows of a cluster that is being merged. */
  import: command({ rows: isRows }).returns<true>(),
  /** Records the groups that belong to another cluster of the same name. */
  conflicts: command({ names: arrayOf(isString) }),
})

export const clusterCommands = {
  ...commands,
  /** An entry for `FlushBarrier`. It changes nothing, because it has no rows and no position. */
  barrier: () => commands.cache('', []),
  /** Proposed in the current metadata group, which accepts no change after this entry. */
  handOver: (to: string, logId: string) => commands.move({ stamp: null, to, logId, epochs: 1 }),
  /**
   * Raises the epoch by two, because the lost metadata group may have used the next epoch for a handover that no
   * reachable group has seen.
   */
  takeOver: (stamp: string, ownName: string, logId: string) => commands.move({ stamp, to: ownName, logId, epochs: 2 }),
}

export class ClusterState extends RowTable<State> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget = exemption
  readonly shared: SharedTables
  readonly #groups: BrokerGroups
  readonly #applying: TableDeps['applying']
  readonly #journal = new ChangeJournal()
  /** The entry of the newest step in the journal, and the rows that it has changed. */
  #step: { readonly index: number; readonly ids: Set<string> } | undefined
  /** By table, for `takeChangedKeys`. */
  #changedKeys: Map<string, string[]> | undefined = new Map()
  #levelOf: (table: string) => number = () => MINIMUM_LEVEL

  constructor({ owners, applying }: TableDeps, groups: BrokerGroups) {
    super(exemption, { decode })
    this.shared = new SharedTables(owners)
    this.#applying = applying
    this.#groups = groups
  }

  /** Undefined until this group has founded a cluster or begun to join one. */
  get position(): Position | undefined {
    return this.#state?.position
  }

  /** Undefined until this group has the metadata. */
  get generation(): number | undefined {
    return this.#state?.generation
  }

  /** Undefined until this group has the metadata. */
  get ownState(): BrokerGroupState | undefined {
    const state = this.#state
    if (state?.generation === undefined) return undefined
    // The row is missing if the metadata group has lost it. This group then registers again.
    const row = this.#groups.get(state.ownName) ?? { state: 'active', generation: state.generation }
    return row.generation === state.generation ? row.state : 'removed'
  }

  get isPristine(): boolean {
    return this.#state?.isUnchanged === true && this.#groups.size <= 1
  }

  get conflicts(): readonly string[] {
    return this.#state?.conflicts ?? []
  }

  get #state(): State | undefined {
    return this.stored.get(KEY)
  }

  /**
   * Why a command of a cluster-wide table must not be applied now. It may have been proposed before the metadata moved.
   */
  get refusal(): Error | undefined {
    if (this.#state === undefined || isSource(this.#state)) return undefined
    return brokerError('BROKER_METADATA_UNAVAILABLE', `${this.#state.ownName} is not the metadata group; retry`)
  }

  tablesCreated(tables: readonly ReplicatedTable[], levelOf: (table: string) => number): void {
    this.#levelOf = levelOf
    this.shared.track(tables, (table, key) => this.#changed(table, key))
  }

  readonly featureLevelOf = commandReader(
    commands,
    { cache: ({ rows }) => this.#levelOfRows(rows), import: ({ rows }) => this.#levelOfRows(rows) },
    MINIMUM_LEVEL,
  )

  /** See `ChangeJournal.pageSince`. */
  changesSince(stamp: string, after: string): ChangePage | undefined {
    if (stamp === this.position?.stamp) return { rows: [], reached: this.position }
    return this.#journal.pageSince(stamp, after, this.shared)
  }

  /** The keys that have changed since the last call, by table. Undefined if a snapshot was loaded. */
  takeChangedKeys(): ReadonlyMap<string, readonly string[]> | undefined {
    const keys = this.#changedKeys
    if (keys?.size !== 0) this.#changedKeys = new Map()
    return keys
  }

  override load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    super.load(rows)
    this.#journal.clear()
    this.#step = undefined
    this.#changedKeys = undefined
  }

  readonly apply = commandHandlers(commands, {
    found: ({ ownName, clusterId, logId }) => this.#state === undefined && this.#found(ownName, clusterId, logId),
    beginCopy: ({ stamp, ownName, position }) => this.#hasStamp(stamp) && this.#beginCopy(ownName, position),
    cache: ({ stamp, rows, position, isWhole }) => {
      const state = this.#state
      return (
        state !== undefined && this.#hasStamp(stamp) && !isSource(state) && this.#cache(state, rows, position, isWhole)
      )
    },
    move: ({ stamp, to: metadataGroup, logId, epochs }) => {
      const state = this.#state
      if (state === undefined || !(stamp === null ? isSource(state) : this.#hasStamp(stamp))) return false
      this.#advance(state, { metadataGroup, logId, epoch: state.position.epoch + epochs })
      return true
    },
    import: ({ rows }) => {
      if (this.refusal !== undefined) return this.refusal
      for (const row of rows) if (this.shared.read(row.id).value === undefined) this.shared.write(row)
      return true
    },
    conflicts: ({ names: conflicts }) => this.#state && this.stored.set(KEY, { ...this.#state, conflicts }),
  })

  #hasStamp(stamp: string): boolean {
    return stamp === (this.position?.stamp ?? '')
  }

  #levelOfRows(rows: readonly SharedRow[]): number {
    return Math.max(MINIMUM_LEVEL, ...rows.map(({ id }) => this.#levelOf(splitId(id)[0])))
  }

  #found(ownName: string, clusterId: string, logId: string): true {
    const position = { clusterId, founder: ownName, epoch: 1, metadataGroup: ownName, logId, version: 1 }
    const state = { ownName, generation: 0, isUnchanged: true, conflicts: [] }
    this.stored.set(KEY, { position: { ...position, stamp: clusterId }, ...state })
    return true
  }

  #beginCopy(ownName: string, position: Position): true {
    const kept = this.position?.clusterId === position.clusterId ? this.#state : undefined
    this.#journal.clear()
    this.stored.set(KEY, {
      ownName,
      position: { ...position, version: kept?.position.version ?? 0, stamp: '' },
      generation: kept?.generation,
      isUnchanged: false,
      conflicts: [],
    })
    return true
  }

  #cache(state: State, rows: readonly SharedRow[], position: Position | undefined, isWhole: boolean): true {
    const from = state.position.stamp
    for (const row of rows) this.shared.write(row)
    if (position === undefined) return true
    const generation = state.generation ?? this.#groups.get(state.ownName)?.generation ?? 0
    this.stored.set(KEY, { ...state, position, generation, isUnchanged: false, conflicts: [] })
    // Record the copied rows in the journal. This group may become the metadata group, and other groups would then ask
    // it for these changes.
    if (isWhole && from !== '') {
      const ids = this.#beginStep(from, position)
      for (const { id } of rows) this.#record(ids, id)
    } else this.#journal.clear()
    return true
  }

  #changed(table: string, key: string): void {
    this.#changedKeys?.getOrInsert(table, []).push(key)
    const state = this.#state
    if (state === undefined || !isSource(state)) return
    const ids = this.#step?.index === this.#applying().index ? this.#step.ids : this.#advance(state, {})
    this.#record(ids, `${table}/${key}`)
    if (state.isUnchanged && table !== this.#groups.name) {
      this.stored.set(KEY, { ...(this.#state ?? state), isUnchanged: false })
    }
  }

  #advance(state: State, changes: Partial<Position>): Set<string> {
    const { index, term } = this.#applying()
    const next = { ...state.position, ...changes, version: state.position.version + 1 }
    const position = { ...next, stamp: `${next.epoch}.${next.version}.${next.logId}.${term}.${index}` }
    this.stored.set(KEY, { ...state, position })
    return this.#beginStep(state.position.stamp, position)
  }

  #beginStep(from: string, to: Position): Set<string> {
    this.#step = { index: this.#applying().index, ids: new Set() }
    this.#journal.add(from, to, this.#step.ids)
    return this.#step.ids
  }

  #record(ids: Set<string>, id: string): void {
    if (ids.has(id)) return
    ids.add(id)
    this.#journal.grown()
  }
}

const isSource = ({ ownName, position }: State): boolean => position.metadataGroup === ownName && position.stamp !== ''

function decode(value: unknown): State {
  assert(State(value), 'invalid cluster state')
  return value
}
