/**
 * The group's latest recovery, and where the queues of each topic continue because of it (`recoveries.ts`). A topic
 * has a row only if it differs from the recovery's base, above all because it was created since.
 */
import { assert } from '../../../lib/assert.ts'
import { type Guarded, isCount, isString, maybe, shape } from '../../../lib/guards.ts'
import type { TableDeps } from '../../foundation/api/feature.ts'
import { command, commandHandlers, defineCommands } from '../../foundation/common/commands.ts'
import type { ReplicatedTable, TopicQueueCount } from '../../foundation/common/ports.ts'
import { RowTable } from '../../foundation/metadata/table-rows.ts'

export interface Recovery {
  /** The term of its leader. */
  readonly term: number
  /** The end of the log that survived. */
  readonly offset: number
  readonly atMs: number
}

const Row = shape({ base: isCount, recovery: maybe(shape({ term: isCount, offset: isCount, atMs: isCount })) })
type Row = Guarded<typeof Row>

const TABLE = 'recoveries'
const EXEMPTION = { exempt: 'it has at most one row for each topic' }
/** No topic has this name. */
const LATEST = '@'

export const recoveryCommands = defineCommands(TABLE, {
  /** Every present topic continues at `base`. */
  record: command({ offset: isCount, atMs: isCount, base: isCount }),
  /** The topic continues at `base` or later, because its queues come from a group that has had a recovery. */
  raise: command({ topic: isString, base: isCount }),
})

export class RecoveryTable extends RowTable<Row> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget = EXEMPTION
  readonly #deps: TableDeps & { readonly topics: { has(topic: string): boolean } }

  constructor(deps: TableDeps & { readonly topics: { has(topic: string): boolean } }) {
    super(EXEMPTION, {
      decode(value) {
        assert(Row(value), 'a row of the recoveries must have a base')
        return value
      },
    })
    this.#deps = deps
  }

  get latest(): Recovery | undefined {
    return this.stored.get(LATEST)?.recovery
  }

  get highestBase(): number {
    return [...this.stored.values()].reduce((highest, { base }) => Math.max(highest, base), 0)
  }

  /** Without a topic, the base of the latest recovery. */
  baseOf(topic = LATEST): number {
    return this.stored.size === 0 ? 0 : ((this.stored.get(topic) ?? this.stored.get(LATEST))?.base ?? 0)
  }

  readonly apply = commandHandlers(recoveryCommands, {
    record: ({ offset, atMs, base }) => {
      for (const key of Array.from(this.stored.keys())) this.stored.delete(key)
      this.stored.set(LATEST, { base, recovery: { term: this.#deps.applying().term, offset, atMs } })
    },
    raise: ({ topic, base }) => {
      if (this.#deps.topics.has(topic) && base > this.baseOf(topic)) this.stored.set(topic, { base })
    },
  })

  topicChanged({ topicName }: TopicQueueCount, previous: TopicQueueCount | undefined): void {
    if (previous === undefined && this.stored.has(LATEST)) this.stored.set(topicName, { base: 0 })
  }

  forgetTopic(topic: string): void {
    this.stored.delete(topic)
  }
}
