/**
 * The replicated audit log.
 * The capacities and the order of eviction are part of the log format, because every replica must evict the same
 * entries.
 */
import { AuditEntry, type AuditPage, type AuditQuery, hasWords, searchWords } from '../../../domain/contracts/audit.ts'
import { assert, present } from '../../../lib/assert.ts'
import type { Clock } from '../../../lib/clock.ts'
import { type Guarded, literal, shape } from '../../../lib/guards.ts'
import { admitListing, workMeter } from '../../../lib/pacing.ts'
import { command, commandHandlers, defineCommands } from '../common/commands.ts'
import type { ReplicatedTable } from '../common/ports.ts'
import { RowTable } from '../metadata/table-rows.ts'

const TABLE = 'audit'
const EXEMPTION = { exempt: 'it evicts old entries, and the size of each is bounded' }

/** The entries of each pool. One pool never displaces another. */
export const POOL_CAPACITY = { administrators: 10_000, users: 2_500, denials: 500 } as const
/** Choosing what to evict takes time in proportion to the pool, so this many entries are evicted at once. */
const EVICTED_AT_ONCE = 100
/** About as many characters as a search examines in one unit of `workMeter`, if they are not ASCII. */
const CHARACTERS_PER_UNIT = 10

export const AuditRow = shape({ ...AuditEntry.fields, pool: literal('administrators', 'users', 'denials') })
export type AuditRow = Guarded<typeof AuditRow>

export const auditCommands = defineCommands(TABLE, {
  /** Adds an entry, or replaces the one with the same id. */
  put: command({ row: AuditRow }),
})

export class AuditTable extends RowTable<AuditRow> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget = EXEMPTION
  readonly #ids = this.stored.indexKeys()
  readonly #pools = this.stored.indexBy(({ pool }) => pool)

  constructor() {
    super(EXEMPTION, { decode: checked })
  }

  readonly apply = commandHandlers(auditCommands, {
    put: ({ row }) => {
      this.stored.set(row.id, { ...row, droppedBefore: this.stored.get(row.id)?.droppedBefore ?? 0 })
      if (this.#pools.count(row.pool) > POOL_CAPACITY[row.pool]) this.#evict(row.pool)
    },
  })

  list(query: AuditQuery, clock: Clock): Promise<AuditPage> {
    return admitListing(clock, this.stored.size, () => this.#page(query, workMeter(clock)))
  }

  async #page(
    { user, outcome, search = '', sinceMs = 0, before, limit }: AuditQuery,
    spend: ReturnType<typeof workMeter>,
  ): Promise<AuditPage> {
    const words = searchWords(search)
    const entries: AuditEntry[] = []
    for (const id of this.#ids.slice().toReversed()) {
      if (before !== undefined && id >= before) continue
      // It may have been evicted while this listing waited for a turn.
      const row = this.stored.get(id)
      if (row === undefined) continue
      const turn = spend(1 + words.length * (2 + row.input.length / CHARACTERS_PER_UNIT))
      if (turn !== undefined) await turn
      if (row.atMs < sinceMs || row.user !== (user ?? row.user) || row.outcome !== (outcome ?? row.outcome)) continue
      const texts = [row.user, row.address, row.node, row.action, row.summary, row.input, row.outcome, row.error]
      if (!hasWords(texts, words)) continue
      if (entries.length === limit) return { entries, hasMore: true }
      const { pool: _pool, ...entry } = row
      entries.push(entry)
    }
    return { entries, hasMore: false }
  }

  /**
   * Evicts entries of the owner that has most, and among those the oldest of the most frequent action and outcome. A
   * flood of entries therefore displaces only its own earlier entries.
   */
  #evict(pool: AuditRow['pool']): void {
    const owners = new Map<string, { length: number; readonly kinds: Map<string, string[]> }>()
    for (const id of this.#ids.slice()) {
      const row = this.#row(id)
      if (row.pool !== pool) continue
      const name = auditedOwner(row)
      const kind = `${row.action} ${row.outcome}`
      const owner = owners.getOrInsert(name, { length: 0, kinds: new Map<string, string[]>() })
      owner.length++
      owner.kinds.getOrInsert(kind, []).push(id)
    }
    for (let count = 0; count < EVICTED_AT_ONCE; count++) {
      const owner = longest(owners.values())
      const ids = longest(owner.kinds.values())
      const evicted = this.#row(present(ids.shift(), 'an audit entry to evict'))
      owner.length--
      this.stored.delete(evicted.id)
      if (ids[0] === undefined) continue
      const next = this.#row(ids[0])
      this.stored.set(next.id, { ...next, droppedBefore: next.droppedBefore + evicted.droppedBefore + 1 })
    }
  }

  #row(id: string): AuditRow {
    return present(this.stored.get(id), 'an indexed audit entry')
  }
}

/** A name that was not verified could be anybody's, so its entries count against their address. */
export const auditedOwner = ({
  user,
  userVerified,
  address,
}: Pick<AuditEntry, 'user' | 'userVerified' | 'address'>): string => (userVerified ? user : address)

/** Of several that are equally long, the first. */
function longest<Item extends { readonly length: number }>(items: Iterable<Item>): Item {
  return [...items].reduce((best, item) => (item.length > best.length ? item : best))
}

function checked(value: unknown): AuditRow {
  assert(AuditRow(value), 'invalid audit entry')
  return value
}
