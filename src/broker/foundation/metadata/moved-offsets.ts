/**
 * The queues in which a group's offset was reset or deleted, with no commit above 0 since. A consumer that is paused or
 * cut off still holds its old offset, so every later leader must be able to redirect it
 * (`consume/consumer-positions.ts`). The table has no commands: `ConsumerOffsets` changes it.
 */
import { assert } from '../../../lib/assert.ts'
import { isNumber } from '../../../lib/guards.ts'
import { NO_COMMANDS } from '../common/commands.ts'
import type { ReplicatedTable } from '../common/ports.ts'
import { RowTable } from './table-rows.ts'

interface Row {
  /** The index of the last entry that added a queue. */
  readonly index: number
  readonly queueIds: Set<number>
}

const TABLE = 'movedOffsets'
const EXEMPTION = { exempt: 'it evicts its oldest rows' }
/**
 * Limits the queues of all rows. `StaleRanges` still keeps the consumers of an evicted queue from skipping messages.
 */
const QUEUES_MAX = 20_000
/**
 * The number of queues that remain after an eviction. Eviction sorts all rows, so it makes room for 1,024 queues at
 * once. One entry must not add more than `QUEUES_KEPT` queues.
 */
export const QUEUES_KEPT = QUEUES_MAX - 1_024

/** Keyed by `topic@group`. */
export class MovedOffsets extends RowTable<Row> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget = EXEMPTION
  readonly #applyingIndex: () => number
  #queues = 0

  constructor(applyingIndex: () => number = () => 0) {
    super(EXEMPTION, { encode: ({ index, queueIds }) => [index, ...[...queueIds].sort((a, b) => a - b)], decode })
    this.#applyingIndex = applyingIndex
  }

  get isEmpty(): boolean {
    return this.#queues === 0
  }

  has(key: string, queueId: number): boolean {
    return this.stored.get(key)?.queueIds.has(queueId) === true
  }

  entries(): Iterable<readonly [key: string, row: { readonly queueIds: ReadonlySet<number> }]> {
    return this.stored.entries()
  }

  readonly apply = NO_COMMANDS

  /** The caller must call `evict` before it has finished applying the entry. */
  add(key: string, added: readonly number[]): void {
    if (added.length === 0) return
    const queueIds = this.stored.get(key)?.queueIds ?? new Set()
    this.#queues -= queueIds.size
    for (const queueId of added) queueIds.add(queueId)
    this.#queues += queueIds.size
    this.stored.set(key, { index: this.#applyingIndex(), queueIds })
  }

  remove(key: string, removed: Iterable<number>): void {
    const queueIds = this.stored.get(key)?.queueIds
    if (queueIds === undefined) return
    const before = this.#queues
    for (const queueId of removed) if (queueIds.delete(queueId)) this.#queues--
    if (queueIds.size === 0) this.stored.delete(key)
    else if (this.#queues < before) this.stored.touch(key)
  }

  /** Drops the oldest rows if there are too many, in an order that is the same on every replica. */
  evict(): void {
    if (this.#queues <= QUEUES_MAX) return
    const rows = [...this.stored.entries()].sort(([aKey, a], [bKey, b]) => a.index - b.index || (aKey < bKey ? -1 : 1))
    for (const [key, { queueIds }] of rows) {
      this.stored.delete(key)
      this.#queues -= queueIds.size
      if (this.#queues <= QUEUES_KEPT) return
    }
  }

  override load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    super.load(rows)
    this.#queues = 0
    for (const { queueIds } of this.stored.values()) this.#queues += queueIds.size
  }
}

function decode(value: unknown): Row {
  assert(Array.isArray(value) && value.every(isNumber), 'a row of moved offsets must be an index and queueIds')
  const [index = 0, ...queueIds] = value
  return { index, queueIds: new Set(queueIds) }
}
