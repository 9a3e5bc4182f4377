/**
 * The replicated floors of queues: the queue offsets below which a limit or a purge has removed the messages. The store
 * hides those from every reader, and the log drops them with their segments. A topic has at most one row.
 *
 * A `Raise` names the version of the row from which it was planned. It therefore never applies to a topic that was
 * deleted and created again meanwhile, and never counts a message twice.
 */
import { Cause } from '../../../domain/contracts/retention.ts'
import { assert } from '../../../lib/assert.ts'
import { arrayOf, type Guarded, isCount, isString, shape, tupleOf } from '../../../lib/guards.ts'
import type { TableDeps } from '../../foundation/api/feature.ts'
import { command, commandHandlers, defineCommands } from '../../foundation/common/commands.ts'
import type { AppliedAt, ReplicatedTable } from '../../foundation/common/ports.ts'
import { type RowIndex, RowTable } from '../../foundation/metadata/table-rows.ts'
import { limitsOf } from '../../foundation/metadata/topic-limits.ts'
import type { Topics } from '../../foundation/metadata/topics.ts'
import { type Deletions, Unconsumed } from './deletions.ts'
import { type Condition, indexedUnder, keysOf, type Scope, whileIndexed } from '../../foundation/common/scopes.ts'
import type { FloorProvider, QueueFloor } from '../../foundation/metadata/queue-floors.ts'

const QueueFloors = arrayOf(tupleOf<[queueId: number, queueOffset: number]>(isCount, isCount))
type QueueFloors = Guarded<typeof QueueFloors>

const Raise = shape({
  topic: isString,
  version: isCount,
  floors: QueueFloors,
  counts: arrayOf(tupleOf<[Cause, Unconsumed]>(Cause, Unconsumed)),
})
export type Raise = Guarded<typeof Raise>

interface Row {
  /** The index of the entry that last changed it. */
  readonly version: number
  readonly floors: Map<number, number>
}

export interface FloorsDeps extends TableDeps {
  readonly topics: Topics
  readonly deletions: Deletions
}

const TABLE = 'floors'
const exemption = { exempt: 'it has one number for each queue of `topics`, whose budget counts the queues' }
const isEncoded = tupleOf<[number, QueueFloors]>(isCount, QueueFloors)

export const floorCommands = defineCommands(TABLE, {
  /** Gives each existing topic a row. */
  open: command({ topics: arrayOf(isString) }),
  /** Raises floors and counts the unconsumed messages. Returns whether each has taken effect. */
  raise: command({ raises: arrayOf(Raise) }).returns<boolean[]>(),
})

export class Floors extends RowTable<Row> implements ReplicatedTable, FloorProvider {
  readonly name = TABLE
  readonly budget = exemption
  readonly #deps: FloorsDeps
  readonly #limited: Readonly<Record<'discards' | 'rejects', RowIndex>>
  readonly scope = keysOf(this.stored)

  constructor(deps: FloorsDeps) {
    super(exemption, { encode, decode })
    this.#deps = deps
    const having = (kind: 'discards' | 'rejects'): RowIndex =>
      deps.topics.indexBy((topic) => (limitsOf(topic)[kind] ? kind : undefined))
    this.#limited = { discards: having('discards'), rejects: having('rejects') }
  }

  /** The topics that have a limit of this kind. */
  topicsThat(kind: 'discards' | 'rejects'): string[] {
    return this.#limited[kind].get(kind)
  }

  anyTopic(kind: 'discards' | 'rejects'): boolean {
    return this.#limited[kind].count(kind) > 0
  }

  whileAny(kind: 'discards' | 'rejects'): Condition {
    return whileIndexed(this.#limited[kind], kind)
  }

  scopeOf(kind: 'discards' | 'rejects'): Scope {
    return indexedUnder(this.#limited[kind], kind)
  }

  get(topic: string, queueId: number): number {
    return this.stored.get(topic)?.floors.get(queueId) ?? 0
  }

  /** Undefined until the topic is opened. */
  versionOf(topic: string): number | undefined {
    return this.stored.get(topic)?.version
  }

  readonly apply = commandHandlers(floorCommands, {
    open: ({ topics }) => {
      for (const topic of topics) if (!this.stored.has(topic)) this.#change(topic)
    },
    raise: ({ raises }, at) => raises.map((raise) => this.#raise(raise, at)),
  })

  /** Sets the floor that comes with a queue from another broker group. */
  restore({ topic, queueId, queueOffset }: QueueFloor): void {
    this.#change(topic)?.set(queueId, queueOffset)
  }

  queueRestarted({ topic, queueId, queueOffset }: QueueFloor): void {
    if (!this.stored.has(topic)) return
    const floors = this.#change(topic)
    if (this.get(topic, queueId) > queueOffset) floors?.set(queueId, queueOffset)
  }

  forgetTopic(topic: string): void {
    this.stored.delete(topic)
  }

  #raise({ topic, version, floors, counts }: Raise, at: AppliedAt): boolean {
    const { isQueueClosed, deletions } = this.#deps
    // A queue that is sealed for a move is not changed, because its next home would not learn of the new floor.
    if (this.versionOf(topic) !== version || floors.some(([queueId]) => isQueueClosed(topic, queueId))) return false
    const current = this.#change(topic)
    for (const [queueId, floor] of floors) current?.set(queueId, Math.max(floor, this.get(topic, queueId)))
    for (const [cause, unconsumed] of counts) deletions.add(cause, unconsumed, at)
    return true
  }

  /** Gives the row a new version, and returns its floors. Undefined if there is no such topic. */
  #change(topic: string): Map<number, number> | undefined {
    if (!this.#deps.topics.has(topic)) return undefined
    const floors = this.stored.get(topic)?.floors ?? new Map<number, number>()
    this.stored.set(topic, { version: this.#deps.applying().index, floors })
    return floors
  }
}

const encode = ({ version, floors }: Row): unknown => [version, [...floors].sort(([a], [b]) => a - b)]

function decode(value: unknown): Row {
  assert(isEncoded(value), 'invalid floors of a topic')
  return { version: value[0], floors: new Map(value[1]) }
}
