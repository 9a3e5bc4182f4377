/**
 * The cluster-wide table of static topics (RocketMQ RIP-21): a row for each topic, and a row `topic@queueId` with the
 * home of each queue. It says where queues should be and where they were last seen. Who may serve one is decided by
 * `QueueHomes`.
 */

import { isTopicConfig } from '../../../domain/contracts/definitions.ts'
import { assert } from '../../../lib/assert.ts'
import {
  arrayOf,
  either,
  type Guarded,
  isBoolean,
  isCount,
  isString,
  maybe,
  shape,
  tupleOf,
} from '../../../lib/guards.ts'
import { dataBytes, type TableBudget } from '../../foundation/common/budgets.ts'
import {
  command,
  commandGrowth,
  commandHandlers,
  defineCommands,
  isAnyNumber,
} from '../../foundation/common/commands.ts'
import type { ReplicatedTable } from '../../foundation/common/ports.ts'
import { RowTable, TableRows } from '../../foundation/metadata/table-rows.ts'
import type { Queue } from '../../foundation/replication/queue-copier.ts'
import { whileNotEmpty } from '../../foundation/common/scopes.ts'

export const STATIC_TOPICS_TABLE = 'staticTopics'

export const TARGETS_PER_ENTRY = 2_000

export const StaticTopic = shape({
  /** Distinguishes topics that have had the same name. A later one has a greater id. */
  id: isCount,
  version: isCount,
  /**
   * The entry that every group has in its table of topics. Both queue counts are the number of queues in the whole
   * cluster.
   */
  config: isTopicConfig,
  /** If it was converted from an ordinary topic: the group that had that topic. Its messages are kept. */
  convertedIn: maybe(isString),
  /** Where its queues start, if a group may have had an earlier topic of this name. */
  start: maybe(isCount),
  isDeleted: isBoolean,
})
export type StaticTopic = Guarded<typeof StaticTopic>

const StaticQueue = shape({
  /** The id of its topic. */
  id: isCount,
  home: isString,
  /** Increases whenever the queue gets another home. */
  generation: isCount,
  /** The group to which the queue is moving, or empty. */
  target: isString,
})
export type StaticQueue = Guarded<typeof StaticQueue>

const Row = either(StaticTopic, StaticQueue)
type Row = Guarded<typeof Row>
type Target = readonly [key: string, id: number, target: string]
type Home = readonly [key: string, id: number, generation: number, home: string]
const isHome = tupleOf<[...Home]>(isString, isCount, isCount, isString)

export const keyOfQueue = ({ topic, queueId }: Queue): string => `${topic}@${queueId}`

/** The memory of a queue in this table, and in the tables and the store of each group. */
const QUEUE_BYTES = 800
const bytesOf = (row: Row): number => ('config' in row ? 2 * dataBytes(row) : QUEUE_BYTES)
const asQueue = (row: Row | undefined): StaticQueue | undefined =>
  row !== undefined && 'home' in row ? row : undefined

export const staticTopicCommands = defineCommands(STATIC_TOPICS_TABLE, {
  /** Creates or updates the topic, if it still has the previous version. Returns whether it did. */
  define: command({ row: StaticTopic, previousVersion: isString, addedHomes: arrayOf(isString) })
    .returns<boolean>()
    .from((row: StaticTopic, previous: StaticTopic | undefined, addedHomes: readonly string[]) => ({
      row,
      previousVersion: versionOf(previous),
      addedHomes,
    })),
  /** Starts, redirects or cancels moves. */
  target: command({ targets: arrayOf(tupleOf<[...Target]>(isString, isCount, isString)) }).returns<true>(),
  /** Records a finished move. Returns whether the queue exists. */
  confirm: command({ key: isString, id: isCount, generation: isCount, home: isString }).returns<boolean>(),
  /** Gives the queues of a removed group a new home. */
  recover: command({ homes: arrayOf(isHome) }).returns<true>(),
  /** Replaces the topic with a marker, which makes each group delete its part. */
  delete: command({ topic: isString }).returns<boolean>(),
  /** Removes the marker. */
  purge: command({ topic: isString, id: isAnyNumber }).returns<boolean>(),
})

export class StaticTopics extends RowTable<Row> implements ReplicatedTable {
  readonly name = STATIC_TOPICS_TABLE
  readonly clusterWide = this.share()
  readonly budget: TableBudget = {
    parts: [this.stored],
    growth: commandGrowth(staticTopicCommands, {
      define: ({ row: topic, addedHomes: homes }) => {
        const name = topic.config.topicName
        const queues = homes.length * TableRows.bytesOfNew(`${name}@0000`, QUEUE_BYTES)
        return { staticTopics: this.stored.growth(name, topic) + queues }
      },
    }),
  }
  readonly isUsed = whileNotEmpty(this.stored)
  /** Topics and their queues, in order. */
  readonly keys = this.stored.indexKeys()
  /** The keys of queues by their home, by their home unless they are moving, and by their target. */
  readonly byHome = this.stored.indexBy((row) => asQueue(row)?.home)
  readonly settledByHome = this.stored.indexBy((row) => (asQueue(row)?.target === '' ? asQueue(row)?.home : undefined))
  readonly byTarget = this.stored.indexBy((row) => asQueue(row)?.target || undefined)
  readonly #markers = this.stored.indexBy((row) => ('config' in row && row.isDeleted ? 'deleted' : undefined))

  constructor() {
    super({ name: 'staticTopics', bytes: bytesOf }, { decode })
  }

  /** Includes the marker of a deleted topic. */
  get(topic: string): StaticTopic | undefined {
    const row = this.stored.get(topic)
    return row !== undefined && 'config' in row ? row : undefined
  }

  /** The topics that have a marker, because some group may not have deleted its part yet. */
  deleted(): string[] {
    return this.#markers.get('deleted')
  }

  live(topic: string): StaticTopic | undefined {
    const row = this.get(topic)
    return row?.isDeleted === false ? row : undefined
  }

  /**
   * The row of a queue, if it belongs to the topic with this `id`. Rows arrive from the metadata group in pages, so a
   * queue may be missing for a moment although its topic exists.
   */
  queue(key: string, id: number | undefined): StaticQueue | undefined {
    const row = asQueue(this.stored.get(key))
    return row?.id === id ? row : undefined
  }

  /** By queue id. Empty unless the topic is live. */
  queuesOf(topic: string): (StaticQueue | undefined)[] {
    const { id, config } = this.live(topic) ?? {}
    return Array.from({ length: config?.readQueueNums ?? 0 }, (_, queueId) =>
      this.queue(keyOfQueue({ topic, queueId }), id),
    )
  }

  readonly apply = commandHandlers(staticTopicCommands, {
    define: ({ row, previousVersion, addedHomes: homes }) => this.#define(row, previousVersion, homes),
    target: ({ targets }) => {
      for (const [key, id, target] of targets) {
        this.#change(key, id, (row) => ({ ...row, target: target === row.home ? '' : target }))
      }
      return true
    },
    confirm: ({ key, id, generation, home }) =>
      this.#change(key, id, (row) =>
        generation > row.generation ? { ...row, home, generation, target: row.target === home ? '' : row.target } : row,
      ),
    recover: ({ homes }) => {
      // The generation increases by two, because the removed group may have used the next one for a move that it never
      // reported.
      for (const [key, id, generation, home] of homes) {
        this.#change(key, id, (row) =>
          row.generation === generation ? { id, home, generation: generation + 2, target: '' } : row,
        )
      }
      return true
    },
    delete: ({ topic }) => this.#delete(topic),
    purge: ({ topic, id }) => {
      const row = this.get(topic)
      return row?.isDeleted === true && row.id === id && this.stored.delete(topic)
    },
  })

  #define(row: StaticTopic, previous: string, homes: readonly string[]): boolean {
    const { topicName: topic, readQueueNums } = row.config
    if (versionOf(this.get(topic)) !== previous) return false
    this.stored.set(topic, row)
    for (const [at, home] of homes.entries()) {
      const key = keyOfQueue({ topic, queueId: readQueueNums - homes.length + at })
      this.stored.set(key, { id: row.id, home, generation: 0, target: '' })
    }
    return true
  }

  #change(key: string, id: number, change: (row: StaticQueue) => StaticQueue): boolean {
    const row = this.queue(key, id)
    const changed = row && change(row)
    if (changed !== undefined && changed !== row) this.stored.set(key, changed)
    return row !== undefined
  }

  #delete(topic: string): boolean {
    const row = this.live(topic)
    if (row === undefined) return false
    for (const key of this.keys.withPrefix(`${topic}@`)) this.stored.delete(key)
    this.stored.set(topic, { ...row, isDeleted: true })
    return true
  }
}

const versionOf = (row: StaticTopic | undefined): string => (row ? `${row.id} ${row.version} ${row.isDeleted}` : '')

function decode(value: unknown): Row {
  assert(Row(value), 'invalid static topic or queue')
  return value
}
