/**
 * The cluster-wide table of broker groups, keyed by name. The row of a removed group is kept, so that it cannot return
 * unnoticed.
 */
import { isDeepStrictEqual } from 'node:util'
import { BrokerGroupState } from '../../../domain/contracts/cluster.ts'
import { BROKER_GROUPS_MAX } from '../../../domain/contracts/fields.ts'
import { assert } from '../../../lib/assert.ts'
import { arrayOf, type Guarded, isCount, isString, maybe, shape } from '../../../lib/guards.ts'
import * as field from '../api/fields.ts'
import { command, commandHandlers, defineCommands } from '../common/commands.ts'
import type { ReplicatedTable } from '../common/ports.ts'
import { RowTable } from '../metadata/table-rows.ts'
import { BrokerGroupRow, GroupAddresses } from './shapes.ts'

const TABLE = 'brokerGroups'
const exemption = { exempt: `only nodes add rows, and at most ${BROKER_GROUPS_MAX}` }

/** `generation` is absent while the group is joining, and has no copy of the metadata yet. */
export const GroupRegistration = shape({ name: field.name, generation: maybe(isCount), ...GroupAddresses.fields })
export type GroupRegistration = Guarded<typeof GroupRegistration>

export const brokerGroupCommands = defineCommands(TABLE, {
  /** Adds the group or updates its addresses. Returns whether it is a member. */
  register: command({ registration: GroupRegistration })
    .returns<boolean>()
    .from(({ name, generation, members, nameServers }: GroupRegistration) => ({
      registration: { name, generation, members: members.map(({ id, address }) => ({ id, address })), nameServers },
    })),
  /** Changes the state if it is one of `from`. Returns whether the group now has the state. */
  setState: command({ name: isString, state: BrokerGroupState, from: arrayOf(BrokerGroupState) }).returns<boolean>(),
})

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

  readonly apply = commandHandlers(brokerGroupCommands, {
    register: ({ registration }) => this.#register(registration),
    setState: ({ name, state, from }) => {
      const row = this.get(name)
      if (row === undefined || row.state === state) return row !== undefined
      if (from.includes(row.state)) this.stored.set(name, { ...row, state })
      return from.includes(row.state)
    },
  })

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

function decode(value: unknown): BrokerGroupRow {
  assert(BrokerGroupRow(value), 'invalid broker group')
  return value
}
