/**
 * This group's place in its cluster: the position that its cluster-wide tables have reached. In the metadata group, every entry
 * that changes one of those tables advances the position. Elsewhere only `cache` changes them.
 *
 * | op | arguments | effect |
 * | --- | --- | --- |
 * | `found` | own name, cluster id, log id | founds a cluster of this group, unless it has one |
 * | `beginCopy` | stamp, own name, position | starts a full copy from a group at that position |
 * | `cache` | stamp, rows, position, isWhole | writes rows of another group, and adopts the position if there is one |
 * | `move` | stamp or null, group, its log id, epochs | changes the metadata group |
 * | `import` | rows | adds the missing rows of a cluster that is being merged |
 * | `conflicts` | names | records the groups that belong to another cluster of the same name |
 *
 * A command with a stamp has no effect, and returns false, unless the position still has that stamp.
 */
import { assert } from '../../../lib/assert.ts'
import { arrayOf, type Guarded, isBoolean, isCount, isString, maybe, shape } from '../../../lib/guards.ts'
import type { TableDeps } from '../api/feature.ts'
import { brokerError } from '../common/errors.ts'
import type { Command, ReplicatedTable } from '../common/ports.ts'
import { RowTable, unknownOperation } from '../metadata/table-rows.ts'
import type { BrokerGroups } from './broker-groups.ts'
import { ChangeJournal, type ChangePage } from './change-journal.ts'
import { type BrokerGroupState, Position, SharedRow } from './shapes.ts'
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
  #levelOf: (table: string) => number = () => 1

  constructor({ owners, applying }: Pick<TableDeps, 'owners' | 'applying'>, groups: BrokerGroups) {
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

  /** Why a command of a cluster-wide table must not be applied now. It may have been proposed before the metadata moved. */
  get refusal(): Error | undefined {
    if (this.#state === undefined || isSource(this.#state)) return undefined
    return brokerError('BROKER_METADATA_UNAVAILABLE', `${this.#state.ownName} is not the metadata group; retry`)
  }

  tablesCreated(tables: readonly ReplicatedTable[], levelOf: (table: string) => number): void {
    this.#levelOf = levelOf
    this.shared.track(tables, (table, key) => this.#changed(table, key))
  }

  featureLevelOf(op: string, args: readonly unknown[]): number {
    const rows = op === 'cache' ? args[1] : args[0]
    return isRows(rows) ? Math.max(1, ...rows.map(({ id }) => this.#levelOf(splitId(id)[0]))) : 1
  }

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

  apply(op: string, args: readonly unknown[]): unknown {
    const state = this.#state
    const [first, second, third, fourth] = args
    const isExpected = first === (state?.position.stamp ?? '')
    switch (op) {
      case 'found':
        assert(isString(first) && isString(second) && isString(third), 'found must have names')
        return state === undefined && this.#found(first, second, third)
      case 'beginCopy':
        assert(isString(second) && Position(third), 'beginCopy must have a position')
        return isExpected && this.#beginCopy(second, third)
      case 'cache':
        assert(isRows(second) && maybe(Position)(third), 'cache must have rows')
        return state !== undefined && isExpected && !isSource(state) && this.#cache(state, second, third, fourth)
      case 'move':
        assert(isString(second) && isString(third) && isCount(fourth), 'move must have a group')
        if (state === undefined || !(first === null ? isSource(state) : isExpected)) return false
        this.#advance(state, { metadataGroup: second, logId: third, epoch: state.position.epoch + fourth })
        return true
      case 'import':
        assert(isRows(first), 'import must have rows')
        if (this.refusal !== undefined) return this.refusal
        for (const row of first) if (this.shared.read(row.id).value === undefined) this.shared.write(row)
        return true
      case 'conflicts':
        assert(arrayOf(isString)(first), 'conflicts must have names')
        return state && this.stored.set(KEY, { ...state, conflicts: first })
      default:
        return unknownOperation(TABLE, op)
    }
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

  #cache(state: State, rows: readonly SharedRow[], position: Position | undefined, isWhole: unknown): true {
    const from = state.position.stamp
    for (const row of rows) this.shared.write(row)
    if (position === undefined) return true
    const generation = state.generation ?? this.#groups.get(state.ownName)?.generation ?? 0
    this.stored.set(KEY, { ...state, position, generation, isUnchanged: false, conflicts: [] })
    // This group may become the metadata group, and others would then ask it for these changes.
    if (isWhole === true && from !== '') {
      const ids = this.#beginStep(from, position)
      for (const { id } of rows) this.#record(ids, id)
    } else this.#journal.clear()
    return true
  }

  #changed(table: string, key: string): void {
    const keys = this.#changedKeys?.get(table)
    if (keys === undefined) this.#changedKeys?.set(table, [key])
    else keys.push(key)
    const state = this.#state
    if (state === undefined || !isSource(state)) return
    const ids = this.#step?.index === this.#applying().index ? this.#step.ids : this.#advance(state, {})
    this.#record(ids, `${table}/${key}`)
    if (state.isUnchanged && table !== this.#groups.name)
      this.stored.set(KEY, { ...(this.#state ?? state), isUnchanged: false })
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

const command = (op: string, ...args: readonly unknown[]): Command => ({ table: TABLE, op, args })

export const clusterCommands = {
  found: (ownName: string, clusterId: string, logId: string) => command('found', ownName, clusterId, logId),
  beginCopy: (stamp: string, ownName: string, position: Position) => command('beginCopy', stamp, ownName, position),
  /** `isWhole`: the rows are all that have changed between the two positions. */
  cache: (stamp: string, rows: readonly SharedRow[], position?: Position, isWhole = false) =>
    command('cache', stamp, rows, position, isWhole),
  /** In the metadata group. It accepts no change after this entry. */
  handOver: (to: string, logId: string) => command('move', null, to, logId, 1),
  /** Skips an epoch, so that it prevails over a handover that only the lost groups know of. */
  takeOver: (stamp: string, ownName: string, logId: string) => command('move', stamp, ownName, logId, 2),
  import: (rows: readonly SharedRow[]) => command('import', rows),
  conflicts: (names: readonly string[]) => command('conflicts', names),
}

function decode(value: unknown): State {
  assert(State(value), 'invalid cluster state')
  return value
}
