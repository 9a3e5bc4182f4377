/**
 * The replicated table of this group's role in each placement (`HoldingState`), and the interface of the tables whose
 * rows move with it.
 *
 * The epoch of a placement increases with each move. Only the holder starts a move, and it commits the name of its
 * successor in its own log before the successor serves anything. There is therefore at most one holder at any time,
 * however stale the cluster-wide table is.
 */
import type { HoldingState, PlacementName } from '../../../domain/contracts/placements.ts'
import { assert, present } from '../../../lib/assert.ts'
import { command, commandHandlers, defineCommands, trusted, unchecked } from '../../foundation/common/commands.ts'
import { restartQueue, sealQueue } from '../../foundation/common/queue-commands.ts'
import type { AppliedAt, Command, ReplicatedTable } from '../../foundation/common/ports.ts'
import type { TableDeps } from '../../foundation/api/feature.ts'
import { RowTable } from '../../foundation/metadata/table-rows.ts'
import { type Attempt, compareAttempts } from './attempts.ts'
import type { Topics } from '../../foundation/metadata/topics.ts'
import { whileNotEmpty, withPrefix } from '../../foundation/common/scopes.ts'

/** A row on its way to another group. `value` is JSON data, and the target charges it to the budget of `owner`. */
export type MovedRow = readonly [key: string, owner: string, value: unknown]

/**
 * The prefix of the moved rows that carry the state of a topic's consumers, such as their offsets. The topic and a
 * space follow it. Rows are imported in key order, so the keys of a `Movable` must sort after this prefix.
 */
export const QUEUE_ROW = '0'

export interface HoldingsDeps {
  readonly owners: TableDeps['owners']
  readonly topics: Topics
}

/** State that can move between groups: rows of a table, and topics with one queue. */
export interface Movable {
  /** Whether a topic of this name is part of the state. */
  ownsTopic(topic: string): boolean
  /** The common prefix of the names of those topics. */
  readonly topicPrefix: string
  /** The rows whose key is above `after`, in key order, which is also the order in which they are imported. */
  exportRows(after: string, ownerOf: TableDeps['owners']['ownerOf']): Iterable<MovedRow>
  /** Called during apply, after the topics are copied. */
  importRow(key: string, value: unknown, timestampMs: number): void
  /** The rows that deleting the topics does not remove. A group that gives the state away discards them one by one. */
  readonly leftovers?: { keys(): Iterable<string>; discard(key: string): void }
}

export interface Holding {
  readonly state: HoldingState
  readonly epoch: number
  /** See `Holder`. */
  readonly origin: string
  /** The group that holds the placement, or will if the move completes. */
  readonly target: string
}

interface Row extends Holding {
  /** While receiving. */
  readonly attempt?: Attempt
  /** While receiving: the key of the last imported row. */
  readonly cursor?: string | undefined
  /** While receiving: the first parts of a page, in base64. */
  readonly partial?: readonly string[] | undefined
}

/**
 * A part of a page, which is a JSON list of `MovedRow`. A page has several parts if a single row is too large for a log
 * entry.
 */
export interface PagePart {
  readonly name: PlacementName
  readonly epoch: number
  /** The cursor at which the page starts. */
  readonly after: string
  readonly attempt: Attempt
  readonly position: number
  readonly isLast: boolean
  readonly bytes: Buffer
}

export const holdingCommands = defineCommands('holdings', {
  /** Compare-and-set: replaces the row with `to` if it is still `from`, and otherwise returns false. */
  change: command({
    change: unchecked<{
      readonly name: PlacementName
      readonly from: Pick<Holding, 'state' | 'epoch'> | undefined
      readonly to: Holding | undefined
    }>,
  }).returns<boolean>(),
  /** Makes a later attempt the current one. */
  attempt: command({
    attempted: unchecked<{ readonly name: PlacementName; readonly epoch: number; readonly attempt: Attempt }>,
  }),
  /** Returns false if the part does not continue the copy. */
  import: command({ part: unchecked<PagePart> }).returns<boolean>(),
  discard: command({ discarded: unchecked<{ readonly name: PlacementName; readonly keys: readonly string[] }> }),
  /** Changes nothing. Once it is applied, so is everything that was proposed before. */
  sealQueue: sealQueue({}),
  restartQueue: restartQueue({}),
})

export class Holdings extends RowTable<Row> implements ReplicatedTable {
  readonly name = holdingCommands.change.table
  readonly budget = { exempt: 'it has one row for each placement, and imported rows were admitted by their source' }
  /** Set by the feature `state-moves`, because the import needs tables that are built after this one. */
  importQueueRow: (topic: string, row: unknown, at: AppliedAt) => void = () => {}
  readonly scope = whileNotEmpty(this.stored)
  readonly #topicPrefixes: string[] = []
  /** A cheap test by prefix. It is true for every topic for which `placementOf` has a result, and may be for others. */
  readonly mayOwn = withPrefix(this.#topicPrefixes)
  readonly #movables = new Map<PlacementName, Movable>()
  readonly #deps: HoldingsDeps

  constructor(deps: HoldingsDeps) {
    super({ exempt: 'one row for each placement' }, { decode: trusted })
    this.#deps = deps
  }

  /** Declares the state of a placement. Called while the tables are built. */
  register<State extends Movable>(name: PlacementName, state: State): State {
    this.#movables.set(name, state)
    this.#topicPrefixes.push(state.topicPrefix)
    return state
  }

  movable(name: PlacementName): Movable {
    return present(this.#movables.get(name), 'the state of a placement')
  }

  /**
   * The placement to which the topic belongs. Placements have only topics with one queue, so one with more is ordinary,
   * whatever its name.
   */
  placementOf(topic: string): PlacementName | undefined {
    for (const [name, state] of this.#movables) {
      if (!state.ownsTopic(topic)) continue
      const { readQueueNums = 1, writeQueueNums = 1 } = this.#deps.topics.get(topic) ?? {}
      return readQueueNums === 1 && writeQueueNums === 1 ? name : undefined
    }
    return undefined
  }

  closesQueue(topic: string): boolean {
    const name = this.placementOf(topic)
    const { state = 'held' } = (name && this.stored.get(name)) ?? {}
    return state !== 'held' && state !== 'copying'
  }

  /** Undefined if this group has never been the source or the target of a move. */
  get(name: PlacementName): Row | undefined {
    return this.stored.get(name)
  }

  /** The command that replaces the current row. Its result is false if another change is applied first. */
  commandToChange(name: PlacementName, to: Holding | undefined): Command<boolean> {
    const row = this.stored.get(name)
    return holdingCommands.change({ name, from: row && { state: row.state, epoch: row.epoch }, to })
  }

  readonly apply = commandHandlers(holdingCommands, {
    change: ({ change: { name, from, to } }) => {
      const row = this.stored.get(name)
      if (row?.state !== from?.state || row?.epoch !== from?.epoch) return false
      if (to === undefined) this.stored.delete(name)
      else this.stored.set(name, to)
      return true
    },
    attempt: ({ attempted: { name, epoch, attempt } }) => {
      const row = this.stored.get(name)
      if (row?.state === 'receiving' && row.epoch === epoch && compareAttempts(attempt, row.attempt) > 0) {
        this.stored.set(name, { ...row, attempt, partial: undefined })
      }
    },
    import: ({ part: { name, epoch, attempt, after, position, isLast, bytes } }, { timestampMs }) => {
      const row = this.stored.get(name)
      if (row?.state !== 'receiving' || row.epoch !== epoch || compareAttempts(attempt, row.attempt) !== 0) return false
      const { cursor: expected = '', partial: parts = [] } = row
      if (expected !== after || parts.length !== position) return false
      if (!isLast) {
        this.stored.set(name, { ...row, partial: [...parts, bytes.toString('base64')] })
        return true
      }
      const text = Buffer.concat([...parts.map((part) => Buffer.from(part, 'base64')), bytes]).toString()
      const rows: readonly MovedRow[] = trusted(JSON.parse(text))
      let cursor = after
      for (const [key, owner, value] of rows) {
        assert(key > cursor, 'the rows of a page are in key order')
        cursor = key
        this.#deps.owners.chargeTo(owner)
        const topic = key.startsWith(QUEUE_ROW) ? key.slice(QUEUE_ROW.length, key.indexOf(' ')) : undefined
        if (topic === undefined) this.movable(name).importRow(key, value, timestampMs)
        else if (this.#deps.topics.get(topic) !== undefined) this.importQueueRow(topic, value, { timestampMs })
      }
      this.stored.set(name, { ...row, cursor, partial: undefined })
      return true
    },
    discard: ({ discarded: { name, keys } }) => {
      if (this.stored.get(name)?.state !== 'discarding') return
      for (const key of keys) this.movable(name).leftovers?.discard(key)
    },
    sealQueue() {},
    restartQueue() {},
  })
}

/** For `Movable.exportRows`: the items whose key is above `after`, in key order. */
export function* inKeyOrder<Item>(
  items: Iterable<Item>,
  keyOf: (item: Item) => string,
  after: string,
): Generator<readonly [key: string, item: Item]> {
  const keyed = Array.from(items, (item) => [keyOf(item), item] as const).filter(([key]) => key > after)
  yield* keyed.sort(([a], [b]) => (a < b ? -1 : 1))
}
