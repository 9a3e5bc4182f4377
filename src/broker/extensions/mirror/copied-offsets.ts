/**
 * The consumer offsets that a mirror has last copied from the source. They show on which side a group has moved since.
 * If a group's offset here differs from the copied one, the group consumes the copy. Its offset then follows the source
 * only when the source's offset has changed and is ahead.
 */
import { chunksOf } from '../../../lib/chunks.ts'
import { assert } from '../../../lib/assert.ts'
import { arrayOf, type Guarded, isCount, isInteger, isString, shape, tupleOf } from '../../../lib/guards.ts'
import { collectPaced } from '../../../lib/pacing.ts'
import { isLmq } from '../../../message/logical-queues.ts'
import type { Lifecycle } from '../../foundation/api/feature.ts'
import type { TableBudget } from '../../foundation/common/budgets.ts'
import {
  applyTo,
  command,
  commandGrowth,
  commandHandlers,
  defineCommands,
  growthIn,
} from '../../foundation/common/commands.ts'
import type { Command, ReplicatedTable } from '../../foundation/common/ports.ts'
import { type ConsumerOffsets, offsetCommands, type OffsetCommit } from '../../foundation/metadata/consumer-offsets.ts'
import { keyParts, RowTable } from '../../foundation/metadata/table-rows.ts'
import { isLiteTopic, type Topics } from '../../foundation/metadata/topics.ts'
import type { PeriodicTask } from '../../foundation/tasks/tasks.ts'
import type { Messaging } from '../../messaging/messaging.ts'
import { type ClosedTopics, isOpened, type Mirror, mirrorCommands } from './tables.ts'

/** By queueId. */
export type QueueOffsets = ReadonlyMap<number, number>

export interface CopiedOffsetsDeps {
  readonly offsets: ConsumerOffsets
  readonly closedTopics: ClosedTopics
  readonly topics: Topics
}

/** What copying the offsets of one group in one topic changes. */
export interface CopyPlan {
  /** The group has committed here for the first time. */
  readonly isNewReader: boolean
  /** The group's offsets that must be set. */
  readonly changed: QueueOffsets
  /** The `previous` of the next copy. */
  readonly copied: QueueOffsets
}

/**
 * Stands for a copied offset that is not known, because a leader at feature level 1 kept it only in memory. The source
 * then counts as unchanged, so that a group that was rewound here is not moved forward again.
 */
const UNKNOWN = -1

/**
 * Decides which offsets to copy. The source's offsets may omit queues. Replicas run this function when they apply
 * `copy`, so changing its rule requires a new command.
 */
export function planCopy(
  { offsets, closedTopics }: CopiedOffsetsDeps,
  { topic, group, offsets: source }: OffsetCommit,
  previous: QueueOffsets | undefined,
): CopyPlan {
  const own = offsets.ofTopic(topic, group)
  const wasReader = closedTopics.isReadHere(topic, group)
  const changed = new Map<number, number>()
  const copied = new Map<number, number>()
  let isReader = wasReader
  for (const [queueId, ownOffset] of own) {
    const last = wasReader && previous === undefined ? UNKNOWN : previous?.get(queueId)
    if (last === undefined) continue
    copied.set(queueId, last)
    isReader ||= last !== ownOffset && last !== UNKNOWN
  }
  for (const [queueId, queueOffset] of source) {
    const ownOffset = own.get(queueId)
    const last = copied.get(queueId)
    const hasSourceMoved = queueOffset !== last && last !== UNKNOWN
    if (ownOffset === undefined || (isReader ? hasSourceMoved && queueOffset > ownOffset : queueOffset !== ownOffset)) {
      changed.set(queueId, queueOffset)
    }
    copied.set(queueId, queueOffset)
  }
  return { isNewReader: isReader && !wasReader, changed, copied }
}

/** The commands that set the offsets. A lite group follows only a reset, because its scan has a position of its own. */
function offsetChanges({ topics }: CopiedOffsetsDeps, changes: readonly OffsetCommit[]): Command[] {
  const commits: OffsetCommit[] = []
  const resets: OffsetCommit[] = []
  for (const change of changes) {
    const config = topics.get(change.topic)
    if (change.offsets.size > 0) (config !== undefined && isLiteTopic(config) ? resets : commits).push(change)
  }
  return [
    ...(commits.length > 0 ? [offsetCommands.commit(commits)] : []),
    ...(resets.length > 0 ? [offsetCommands.reset(resets)] : []),
  ]
}

const TABLE = 'copiedOffsets'

const SourceRow = tupleOf(isString, isString, arrayOf(tupleOf(isCount, isCount)))
type SourceRow = Guarded<typeof SourceRow>

const commitOf = ([topic, group, offsets]: SourceRow): OffsetCommit => ({ topic, group, offsets: new Map(offsets) })

export const copiedOffsetCommands = defineCommands(TABLE, {
  /**
   * Copies offsets of the source, if the mirror `id` still copies their topic. One entry compares, sets and records
   * them, so neither a consumer's commit nor an election can come between those steps.
   */
  copy: command({ id: isString, rows: arrayOf(SourceRow) }).from((id: string, commits: readonly OffsetCommit[]) => ({
    id,
    rows: commits.map(({ topic, group, offsets }): SourceRow => [topic, group, [...offsets]]),
  })),
  /** Deletes those of the rows that are obsolete. */
  prune: command({ keys: arrayOf(isString) }),
})

/** `queueIds` is sorted, and `queueOffsets` has the same order. */
const Row = shape({ id: isString, queueIds: arrayOf(isCount), queueOffsets: arrayOf(isInteger) })
type Row = Guarded<typeof Row>

function decode(value: unknown): Row {
  assert(Row(value), 'invalid row of copied offsets')
  return value
}

/** By `topic@group`. */
export class CopiedOffsets extends RowTable<Row> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget: TableBudget = {
    parts: [],
    growth: commandGrowth(copiedOffsetCommands, {
      copy: ({ rows }) => growthIn(this.#deps.offsets, offsetCommands.commit(rows.map(commitOf))),
    }),
  }
  readonly #deps: CopiedOffsetsDeps

  constructor(deps: CopiedOffsetsDeps) {
    super({ exempt: 'only a row of consumer offsets gets a row here, which is pruned after it' }, { decode })
    this.#deps = deps
  }

  get size(): number {
    return this.stored.size
  }

  keys(): Iterable<string> {
    return this.stored.keys()
  }

  /** Undefined if the mirror `id` has not copied the row. */
  get(id: string, key: string): QueueOffsets | undefined {
    const row = this.stored.get(key)
    if (row?.id !== id) return undefined
    return new Map(row.queueIds.map((queueId, at) => [queueId, row.queueOffsets[at] ?? UNKNOWN]))
  }

  /** Whether the row's topic is no longer copied, or its group has no offsets in it. */
  isObsolete(key: string): boolean {
    const row = this.stored.get(key)
    const [topic, group] = keyParts(key)
    if (row === undefined) return false
    return this.#copying(row.id, topic) === undefined || this.#deps.offsets.ofTopic(topic, group).size === 0
  }

  readonly apply = commandHandlers(copiedOffsetCommands, {
    copy: ({ id, rows }, at) => {
      const { offsets, closedTopics } = this.#deps
      for (const source of rows.map(commitOf)) {
        const { topic, group } = source
        const mirror = this.#copying(id, topic)
        const key = `${topic}@${group}`
        if (mirror === undefined) continue
        const { isNewReader, changed, copied } = planCopy(this.#deps, source, this.get(id, key))
        if (isNewReader) applyTo(closedTopics, markReaders(mirror, [key]), at)
        for (const change of offsetChanges(this.#deps, [{ topic, group, offsets: changed }])) {
          applyTo(offsets, change, at)
        }
        // A group that does not exist here gets no offsets.
        if (offsets.ofTopic(topic, group).size === 0) continue
        const queueIds = [...copied.keys()].sort((a, b) => a - b)
        const queueOffsets = queueIds.map((queueId) => copied.get(queueId) ?? UNKNOWN)
        this.stored.set(key, { id, queueIds, queueOffsets })
      }
    },
    prune: ({ keys }) => {
      for (const key of keys) if (this.isObsolete(key)) this.stored.delete(key)
    },
  })

  /**
   * The mirror `id`, if it copies the topic. No table names the parent topic of a light message queue, so any such
   * queue is accepted here, and the leader checks it before proposing.
   */
  #copying(id: string, topic: string): Mirror | undefined {
    const { closedTopics } = this.#deps
    const mirror = isLmq(topic) || closedTopics.get(topic)?.id === id ? closedTopics.mirrorOf(id) : undefined
    return mirror === undefined || isOpened(mirror) ? undefined : mirror
  }
}

/** Records that the groups of the rows `topic@group` consume the copy. */
const markReaders = ({ id, name }: Mirror, keys: readonly string[]): Command =>
  mirrorCommands.close({ closure: { kind: 'mirror', id, name }, keys })

export interface CopiedOffsetsServiceDeps extends Messaging {
  readonly copiedOffsets: CopiedOffsets
}

const PRUNE_PERIOD_MS = 10_000
const KEYS_PER_COMMAND = 2_000

/**
 * Reports copied offsets to `DeliveryHistory` like commits, and deletes obsolete rows in the background. The table may
 * have too many rows to delete them in the entry that ends a mirror.
 */
export class CopiedOffsetsService implements Lifecycle {
  readonly #deps: CopiedOffsetsServiceDeps
  readonly #pruning: PeriodicTask

  constructor(deps: CopiedOffsetsServiceDeps) {
    this.#deps = deps
    const spec = { name: 'mirror-offset-pruning', periodMs: PRUNE_PERIOD_MS, isLeaderOnly: true, startsStopped: true }
    this.#pruning = deps.tasks.every(spec, () => this.#prune())
  }

  applied(applied: Command): void {
    if (applied.table !== TABLE) return
    this.roleChanged()
    const { offsets, deliveryHistory } = this.#deps
    const { rows = [] } = copiedOffsetCommands.copy.argsOf(applied) ?? {}
    const commits = rows.map(([topic, group, source]) =>
      commitOf([topic, group, source.filter(([queueId, to]) => offsets.get(topic, group, queueId) === to)]),
    )
    deliveryHistory.applied(offsetCommands.commit(commits))
  }

  roleChanged(): void {
    if (this.#deps.copiedOffsets.size > 0) this.#pruning.start()
    else this.#pruning.stop()
  }

  async #prune(): Promise<void> {
    const { copiedOffsets, terms, clock } = this.#deps
    const { proposals } = terms.require()
    const ifObsolete = (key: string): string | undefined => (copiedOffsets.isObsolete(key) ? key : undefined)
    for (const keys of chunksOf(await collectPaced(clock, copiedOffsets.keys(), ifObsolete, 2), KEYS_PER_COMMAND)) {
      await proposals.command(copiedOffsetCommands.prune(keys))
    }
  }
}
