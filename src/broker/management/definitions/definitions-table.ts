/**
 * The cluster-wide table of definitions: how topics and consumer groups should be configured, and in which broker
 * groups. Each change has a revision, which every group that it concerns applies once to its own tables (`applier.ts`).
 */
import { assert } from '../../../lib/assert.ts'
import {
  arrayOf,
  either,
  type Guarded,
  isCount,
  isString,
  literal,
  maybe,
  recordOf,
  shape,
} from '../../../lib/guards.ts'
import type { BrokerGroupRow } from '../../foundation/cluster/shapes.ts'
import { dataBytes, type TableBudget, textBytes } from '../../foundation/common/budgets.ts'
import {
  command,
  commandGrowth,
  commandHandlers,
  defineCommands,
  isAnyNumber,
} from '../../foundation/common/commands.ts'
import type { ReplicatedTable } from '../../foundation/common/ports.ts'
import type { AttributeChanges } from '../../foundation/metadata/attributes.ts'
import { RowTable } from '../../foundation/metadata/table-rows.ts'

/** In the order in which they are applied. The name of a request mode is `topic@group`. */
export const KINDS = ['topic', 'group', 'requestMode', 'scriptFilter'] as const
export type Kind = (typeof KINDS)[number]

export const keyOf = (kind: Kind, name: string): string => `${kind}:${name}`
export const kindOf = (key: string): Kind | undefined => KINDS.find((kind) => key.startsWith(`${kind}:`))
export const nameOf = (key: string): string => key.slice(key.indexOf(':') + 1)

/** Names a broker group in a definition. A new group with the name of a removed one must not inherit its topics. */
export const memberOf = ({ name, generation }: Pick<BrokerGroupRow, 'name' | 'generation'>): string =>
  generation === 0 ? name : `${name}@${generation}`

const Variant = shape({
  revision: isCount,
  /** Absent: every group, including those that join later. */
  members: maybe(arrayOf(isString)),
  /** The fields of the request that applies it, in JSON. */
  config: isString,
  /**
   * Attributes are changed rather than replaced, so a group that has missed a revision also needs the `earlier`
   * changes.
   */
  changes: maybe(recordOf(isString)),
  earlier: maybe(recordOf(isString)),
})
export type Variant = Guarded<typeof Variant>

/**
 * The deletion stays in the row when the name is defined again, because a group that was down must still delete the old
 * messages and offsets.
 */
const Deletion = shape({ revision: isCount, members: arrayOf(isString) })
export type Deletion = Guarded<typeof Deletion>

export const Definition = shape({ variants: arrayOf(Variant), deletion: maybe(Deletion) })
export type Definition = Guarded<typeof Definition>

export const variantOf = (row: Definition | undefined, member: string): Variant | undefined =>
  row?.variants.find(({ members }) => members?.includes(member) ?? true)

/** `later` prevails over any change to the same attribute in `first`. */
export function mergeChanges(first: AttributeChanges = {}, later: AttributeChanges = {}): AttributeChanges {
  const names = new Set(Object.keys(later).map((key) => key.slice(1)))
  return { ...Object.fromEntries(Object.entries(first).filter(([key]) => !names.has(key.slice(1)))), ...later }
}

const TABLE = 'definitions'
/** A row of `AppliedDefinitions`, and the entries in the indexes, without the key. */
const EXTRA_BYTES = 160

/** The row before the command. */
type Previous = Definition | undefined

export const definitionCommands = defineCommands(TABLE, {
  /** Sets the configuration for the variant's groups. */
  define: command({ key: isString, variant: Variant }).returns<Previous>(),
  /** Replaces all variants with a deletion. */
  delete: command({ key: isString, deletion: Deletion }).returns<Previous>(),
  /** Restores or removes the row, if it still has that revision. */
  revert: command({ key: isString, revision: isAnyNumber, row: either(Definition, literal(null)) })
    .returns<Previous>()
    .from((key: string, revision: number, row: Definition | undefined) => ({ key, revision, row: row ?? null })),
  /** Takes a group out of the variant with that revision. */
  withdraw: command({ key: isString, revision: isAnyNumber, member: isString }).returns<Previous>(),
  /** Removes the rows, and leaves what they define. */
  forget: command({ keys: arrayOf(isString) }),
})

export class Definitions extends RowTable<Definition> implements ReplicatedTable {
  readonly name = TABLE
  readonly clusterWide = this.share()
  readonly budget: TableBudget = {
    parts: [this.stored],
    growth: commandGrowth(definitionCommands, {
      define: ({ key, variant }) => ({ definitions: this.stored.growth(key, defined(this.get(key), variant)) }),
      delete: ({ key, deletion }) => ({ definitions: this.stored.growth(key, { variants: [], deletion }) }),
    }),
  }
  readonly #deleted = this.stored.indexBy(({ variants }) => (variants.length === 0 ? '' : undefined))
  readonly #byTopic = this.stored.indexBy((_row, key) => parentsOf(key).topic)
  readonly #byGroup = this.stored.indexBy((_row, key) => parentsOf(key).group)

  constructor() {
    super({ name: 'definitions', bytes: (row, key) => EXTRA_BYTES + textBytes(key) + dataBytes(row) }, { decode })
  }

  get(key: string): Definition | undefined {
    return this.stored.get(key)
  }

  keys(): Iterable<string> {
    return this.stored.keys()
  }

  /** The keys of the rows that hold only a deletion. */
  deletedKeys(): Iterable<string> {
    return this.#deleted.values('')
  }

  /** The keys of the request modes and the script filter of a topic or group. */
  dependentsOf(key: string): Iterable<string> {
    const index = kindOf(key) === 'topic' ? this.#byTopic : kindOf(key) === 'group' ? this.#byGroup : undefined
    return index?.values(nameOf(key)) ?? []
  }

  readonly apply = commandHandlers(definitionCommands, {
    define: ({ key, variant }) => this.#replace(key, defined(this.get(key), variant)),
    delete: ({ key, deletion }) => this.#replace(key, { variants: [], deletion }),
    revert: ({ key, revision, row: restored }) => {
      const row = this.get(key)
      return latestOf(row)?.revision === revision ? this.#replace(key, restored ?? undefined) : row
    },
    withdraw: ({ key, revision, member }) => {
      const row = this.get(key)
      if (row?.variants.some((variant) => variant.revision === revision) !== true) return row
      return this.#replace(key, withdrawn(row, revision, member))
    },
    forget: ({ keys }) => {
      for (const key of keys) this.stored.delete(key)
    },
  })

  #replace(key: string, row: Definition | undefined): Previous {
    const previous = this.get(key)
    this.put(key, row)
    return previous
  }
}

export const latestOf = (row: Definition | undefined): Variant | Deletion | undefined =>
  row?.variants.at(-1) ?? row?.deletion

function parentsOf(key: string): { readonly topic?: string | undefined; readonly group?: string | undefined } {
  if (kindOf(key) === 'scriptFilter') return { group: nameOf(key) }
  const [topic, group] = kindOf(key) === 'requestMode' ? nameOf(key).split('@') : []
  return { topic, group }
}

/** The groups that `change` does not name keep their variants. */
function defined(row: Definition | undefined, change: Variant): Definition {
  const isUnchanged = (member: string): boolean => change.members?.includes(member) === false
  const kept = (row?.variants ?? []).flatMap((variant) => {
    const members = variant.members?.filter(isUnchanged) ?? []
    return members.length === 0 ? [] : { ...variant, members }
  })
  /**
   * The new variants, one for each distinct history of attribute changes among the members. A group that is new to the
   * row takes the history of the latest variant.
   */
  const changed = new Map<string, Variant>()
  for (const member of change.members ?? ['']) {
    const previous = variantOf(row, member) ?? row?.variants.at(-1)
    const earlier = mergeChanges(previous?.earlier, previous?.changes)
    const id = JSON.stringify(earlier)
    const members = change.members && [...(changed.get(id)?.members ?? []), member]
    changed.set(id, { ...change, ...(members && { members }), ...(id !== '{}' && { earlier }) })
  }
  return { ...row, variants: [...kept, ...changed.values()] }
}

function withdrawn(row: Definition, revision: number, member: string): Definition | undefined {
  const variants = row.variants.flatMap((variant) => {
    if (variant.revision !== revision) return variant
    const members = variant.members?.filter((other) => other !== member) ?? []
    return members.length === 0 ? [] : { ...variant, members }
  })
  return variants.length === 0 && row.deletion === undefined ? undefined : { ...row, variants }
}

function decode(value: unknown): Definition {
  assert(Definition(value), 'invalid definition')
  return value
}
