/**
 * The cluster-wide table of broker groups, keyed by name. The row of a removed group is kept, so that it cannot return unnoticed.
 *
 * | op | arguments | effect |
 * | --- | --- | --- |
 * | `register` | `GroupRegistration` | adds the group or updates its addresses; returns whether it is a member |
 * | `setState` | name, state, allowed previous states | returns whether the group now has the state |
 */
import { isDeepStrictEqual } from 'node:util'
import { assert } from '../../../lib/assert.ts'
import { arrayOf, type Guarded, isCount, isString, maybe, shape } from '../../../lib/guards.ts'
import * as field from '../api/fields.ts'
import type { Command, ReplicatedTable } from '../common/ports.ts'
import { RowTable, unknownOperation } from '../metadata/table-rows.ts'
import { BrokerGroupRow, BrokerGroupState, GroupAddresses } from './shapes.ts'

const TABLE = 'brokerGroups'
export const BROKER_GROUPS_MAX = 1_024
const exemption = { exempt: `only nodes add rows, and at most ${BROKER_GROUPS_MAX}` }

/** `generation` is absent while the group is joining, and has no copy of the metadata yet. */
export const GroupRegistration = shape({ name: field.name, generation: maybe(isCount), ...GroupAddresses.fields })
export type GroupRegistration = Guarded<typeof GroupRegistration>

export class BrokerGroups extends RowTable<BrokerGroupRow> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget = exemption
  readonly clusterWide = this.share()

  constructor() {
    super(exemption, { decode })
  }

  get size(): number {
    return this.stored.size
  }

  get(name: string): BrokerGroupRow | undefined {
    return this.stored.get(name)
  }

  /** Sorted by name. */
  all(): BrokerGroupRow[] {
    return [...this.stored.values()].sort((a, b) => (a.name < b.name ? -1 : 1))
  }

  /** The names of the groups in one of `states`, sorted. */
  namesIn(...states: readonly BrokerGroupState[]): string[] {
    return this.all().flatMap(({ name, state }) => (states.includes(state) ? name : []))
  }

  apply(op: string, [first, state, from]: readonly unknown[]): boolean {
    if (op === 'register') {
      assert(GroupRegistration(first), 'register must have a registration')
      return this.#register(first)
    }
    if (op !== 'setState') return unknownOperation(TABLE, op)
    assert(isString(first) && BrokerGroupState(state) && arrayOf(isString)(from), 'setState must have valid states')
    const row = this.get(first)
    if (row === undefined || row.state === state) return row !== undefined
    if (from.includes(row.state)) this.stored.set(first, { ...row, state })
    return from.includes(row.state)
  }

  #register({ name, generation, members, nameServers }: GroupRegistration): boolean {
    const known = this.get(name)
    if (known === undefined && this.size >= BROKER_GROUPS_MAX) return false
    let row: BrokerGroupRow = { name, state: 'joining', generation: generation ?? 0, ...known, members, nameServers }
    if (generation === undefined) {
      if (row.state === 'removed') row = { ...row, state: 'joining', generation: row.generation + 1 }
    } else if (generation !== row.generation || row.state === 'removed') return false
    else if (row.state === 'joining') row = { ...row, state: 'active' }
    if (!isDeepStrictEqual(row, known)) this.stored.set(name, row)
    return true
  }
}

export const brokerGroupCommands = {
  register: ({ name, generation, members, nameServers }: GroupRegistration): Command => ({
    table: TABLE,
    op: 'register',
    args: [{ name, generation, members: members.map(({ id, address }) => ({ id, address })), nameServers }],
  }),
  setState: (name: string, state: BrokerGroupState, from: readonly BrokerGroupState[]): Command => ({
    table: TABLE,
    op: 'setState',
    args: [name, state, from],
  }),
}

function decode(value: unknown): BrokerGroupRow {
  assert(BrokerGroupRow(value), 'invalid broker group')
  return value
}
