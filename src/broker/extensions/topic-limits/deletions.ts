/**
 * The replicated counts of messages that were deleted before they were consumed, by `topic@group`. The table has no
 * commands of its own: the entry that raises a floor or moves the log start carries the counts, so a failover neither
 * loses nor repeats them.
 */
import { Cause, CAUSES } from '../../../domain/contracts/retention.ts'
import { assert } from '../../../lib/assert.ts'
import { arrayOf, type Guarded, isCount, isNumber, isString, shape, tupleOf } from '../../../lib/guards.ts'
import { NO_COMMANDS } from '../../foundation/common/commands.ts'
import type { AppliedAt, ReplicatedTable } from '../../foundation/common/ports.ts'
import type { RowOwners } from '../../foundation/limits/row-owners.ts'
import { keyPart, RowTable } from '../../foundation/metadata/table-rows.ts'

/** The group is empty if the topic has no consumers. */
export const Unconsumed = arrayOf(
  tupleOf<[topic: string, group: string, messages: number]>(isString, isString, isCount),
)
export type Unconsumed = Guarded<typeof Unconsumed>

const Row = shape({ counts: arrayOf(isCount), lastMs: isNumber })
type Row = Guarded<typeof Row>

export interface Deleted {
  readonly topic: string
  readonly group: string
  /** In the order of `CAUSES`. */
  readonly counts: readonly number[]
  readonly lastMs: number
}

const ROWS_MAX = 10_000
const EVICTED_ROWS = 500
const exemption = { exempt: `it keeps at most ${ROWS_MAX} rows, and drops those of the owner with the most` }

/** Limits the counts in one log entry to the largest ones. The table would not keep more anyway. */
export const largestCounts = (counts: Unconsumed): Unconsumed =>
  counts.length <= ROWS_MAX ? counts : counts.toSorted((a, b) => b[2] - a[2]).slice(0, ROWS_MAX)

export class Deletions extends RowTable<Row> implements ReplicatedTable {
  readonly name = 'unconsumedDeletions'
  readonly budget = exemption
  /** Called while an entry is applied. */
  onDeleted: (cause: Cause, unconsumed: Unconsumed) => void = () => {}
  readonly #owners: RowOwners
  readonly #byTopic = this.stored.indexBy(keyPart(0))
  readonly #byGroup = this.stored.indexBy(keyPart(1))

  constructor(owners: RowOwners) {
    super(exemption, { decode })
    this.#owners = owners
  }

  all(): Deleted[] {
    return this.#rowsOf(this.stored.keys())
  }

  ofTopic(topic: string): Deleted[] {
    return this.#rowsOf(this.#byTopic.get(topic).sort())
  }

  /** Called while applying the entry that deletes the messages. */
  add(cause: Cause, unconsumed: Unconsumed, { timestampMs }: AppliedAt): void {
    if (unconsumed.length === 0) return
    for (const [topic, group, messages] of unconsumed) {
      const key = `${topic}@${group}`
      const before = this.stored.get(key)?.counts
      const counts = CAUSES.map((one, at) => (before?.[at] ?? 0) + (one === cause ? messages : 0))
      this.stored.set(key, { counts, lastMs: timestampMs })
    }
    if (this.stored.size > ROWS_MAX) this.#evict()
    this.onDeleted(cause, unconsumed)
  }

  readonly apply = NO_COMMANDS

  forgetTopic(topic: string): void {
    for (const key of this.#byTopic.get(topic)) this.stored.delete(key)
  }

  forgetGroup(group: string, withOffsets: boolean): void {
    if (withOffsets) for (const key of this.#byGroup.get(group)) this.stored.delete(key)
  }

  #rowsOf(keys: Iterable<string>): Deleted[] {
    return [...keys].flatMap((key) => {
      const [topic = '', group = ''] = key.split('@')
      const row = this.stored.get(key)
      return row === undefined ? [] : { topic, group, ...row }
    })
  }

  /**
   * Evicts rows fairly among the users who own the topics: every user keeps its newest row, then its second newest, and
   * so on until the table is nearly full. Ties are broken by key, because replicas iterate the rows in different
   * orders.
   */
  #evict(): void {
    const kept = new Map<string, number>()
    const ranked = [...this.stored.entries()]
      .sort(([a, { lastMs: aMs }], [b, { lastMs: bMs }]) => bMs - aMs || (a < b ? -1 : 1))
      .map(([key]) => {
        const owner = this.#owners.ownerOf('topics', key.slice(0, key.indexOf('@')))
        const rank = kept.get(owner) ?? 0
        kept.set(owner, rank + 1)
        return { key, rank }
      })
    for (const { key } of ranked.sort((a, b) => a.rank - b.rank).slice(ROWS_MAX - EVICTED_ROWS)) this.stored.delete(key)
  }
}

function decode(value: unknown): Row {
  assert(Row(value), 'invalid count of deleted messages')
  return value
}
