/**
 * The replicated state of the tier: the roots of its trees of objects, and how far each topic is uploaded. Its size
 * grows with the logarithm of the data.
 *
 * An object is written in an epoch, and can enter the manifest only in that epoch. After `begin`, an unreferenced
 * object of an earlier epoch is therefore garbage, even if a deposed leader is still uploading it.
 */
import { assert } from '../../../lib/assert.ts'
import {
  arrayOf,
  type Guard,
  type Guarded,
  isCount,
  isNumber,
  isString,
  maybe,
  recordOf,
  shape,
  tupleOf,
} from '../../../lib/guards.ts'
import { type ArgsOf, command, commandHandlers, defineCommands, NO_COMMANDS } from '../../foundation/common/commands.ts'
import type { BackupStores } from '../../foundation/backup-stores/table.ts'
import type { QueueStart } from '../../foundation/common/queue-commands.ts'
import type { ReplicatedTable } from '../../foundation/common/ports.ts'
import { RowTable } from '../../foundation/metadata/table-rows.ts'
import { ObjectRef, type Series } from './objects.ts'
import { keysOf } from '../../foundation/common/scopes.ts'

const TABLE = 'tier'
const KEY = 'manifest'
/**
 * A backup shares the previous hold if that began less than this fraction of a hold's duration ago. This bounds the
 * number of holds.
 */
const HOLD_SHARING = 1 / 8
const HOLDS_MAX = 16

const TieredTopic = shape({
  id: isCount,
  /** All messages before this CommitLog offset are uploaded. Undefined until the topic is started. */
  uploadedOffset: maybe(isCount),
  /** By queue id: the lowest queueOffset that the tier may have, and the generation. Absent if both are 0. */
  queues: recordOf(tupleOf(isCount, isCount)),
  /** The number and the total size of the uploaded messages, from which the average size of a message is computed. */
  messages: isCount,
  bytes: isCount,
})
export type TieredTopic = Guarded<typeof TieredTopic>

const Hold = shape({ sinceMs: isNumber, untilMs: isNumber, epoch: isCount, roots: arrayOf(ObjectRef) })

const Manifest = shape({
  /** The directory in the store. Groups that are restored from a backup of this one share it. */
  prefix: isString,
  /**
   * Identifies this group among the groups that share `prefix`. It changes when `logId`, the id of the Raft group,
   * does.
   */
  writer: isString,
  logId: isString,
  epoch: isCount,
  sequence: isCount,
  nextTopicId: isCount,
  /** The messages of each queue are in the order of these objects. */
  roots: arrayOf(ObjectRef),
  /** Oldest first. */
  holds: arrayOf(Hold),
})
export type Manifest = Guarded<typeof Manifest>

/** Topics are named together with their id, so that a change does not affect a topic that was recreated meanwhile. */
const Change = shape({
  /** Topics to add. They are not uploaded until they are started. */
  track: maybe(arrayOf(isString)),
  /**
   * Topics whose upload starts. Each is its name, its id, the CommitLog offset at which its messages begin, and those
   * minimum queue offsets of its queues that are above 0.
   */
  start: maybe(arrayOf(tupleOf(isString, isCount, isCount, recordOf(isCount)))),
  untrack: maybe(arrayOf(tupleOf(isString, isCount))),
  /** New packs. Every topic whose `uploadedOffset` is in `[from, to)` is now uploaded up to `to`. */
  upload: maybe(shape({ from: isCount, to: isCount, packs: arrayOf(ObjectRef) })),
  /** Name, id, messages and bytes. */
  sizes: maybe(arrayOf(tupleOf(isString, isCount, isCount, isCount))),
  /** Replaces `count` roots, from position `at` on. */
  replace: maybe(shape({ at: isCount, count: isCount, by: arrayOf(ObjectRef) })),
})
export type Change = Guarded<typeof Change>

function checked<T>(guard: Guard<T>, value: unknown): T {
  assert(guard(value), 'the rows of the tier must be well-formed')
  return value
}

/** Changed by the commands of `ManifestTable`, and by the deletion of topics and the restart of queues. */
export class TieredTopics extends RowTable<TieredTopic> implements ReplicatedTable {
  readonly name = 'tieredTopics'
  readonly budget = { exempt: 'it has at most one row for each topic and one entry for each queue' }
  readonly has = keysOf(this.stored)

  constructor() {
    super({ exempt: 'see `budget`' }, { decode: (value) => checked(TieredTopic, value) })
  }

  get size(): number {
    return this.stored.size
  }

  get(topic: string): TieredTopic | undefined {
    return this.stored.get(topic)
  }

  all(): Iterable<readonly [topic: string, row: TieredTopic]> {
    return this.stored.entries()
  }

  /** The CommitLog offset before which the messages of all started topics are uploaded; Infinity without any. */
  get uploadedOffset(): number {
    let lowest = Infinity
    for (const { uploadedOffset = Infinity } of this.stored.values()) lowest = Math.min(lowest, uploadedOffset)
    return lowest
  }

  get hasStarted(): boolean {
    for (const { uploadedOffset } of this.stored.values()) if (uploadedOffset !== undefined) return true
    return false
  }

  set(topic: string, row: TieredTopic): void {
    this.stored.set(topic, row)
  }

  readonly apply = NO_COMMANDS

  forgetTopic(topic: string): void {
    this.stored.delete(topic)
  }

  queueRestarted({ topic, queueId, queueOffset }: QueueStart): void {
    const row = this.stored.get(topic)
    if (row === undefined) return
    const { generation } = seriesOf(row, queueId)
    this.stored.set(topic, { ...row, queues: { ...row.queues, [queueId]: [queueOffset, generation + 1] } })
  }
}

export const seriesOf = ({ id, queues }: TieredTopic, queueId: number): Series => ({
  topicId: id,
  queueId,
  generation: queues[queueId]?.[1] ?? 0,
})

export const manifestCommands = defineCommands(TABLE, {
  /** Starts a new epoch, and returns it. `prefix` and `writer` are used only if the manifest needs new ones. */
  begin: command({ logId: isString, prefix: isString, writer: isString }).returns<number>(),
  /** Protects the present and all later objects for a backup. */
  hold: command({ durationMs: isCount }),
  /** Changes the manifest. Returns false, without effect, unless `epoch` and `sequence` are both current. */
  change: command({ epoch: isCount, sequence: isCount, change: Change }).returns<boolean>(),
})

export class ManifestTable extends RowTable<Manifest> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget = { exempt: 'it has one row' }
  readonly #topics: TieredTopics
  readonly #backupStores: BackupStores

  constructor(topics: TieredTopics, backupStores: BackupStores) {
    super({ exempt: 'it has one row' }, { decode: (value) => checked(Manifest, value) })
    this.#topics = topics
    this.#backupStores = backupStores
  }

  /** Undefined until the group has its first tiered topic. */
  get current(): Manifest | undefined {
    return this.stored.get(KEY)
  }

  get roots(): readonly ObjectRef[] {
    return this.current?.roots ?? []
  }

  readonly apply = commandHandlers(manifestCommands, {
    begin: (args, { timestampMs }) => this.#begin(args, timestampMs),
    hold: ({ durationMs }, { timestampMs }) => this.#hold(durationMs, timestampMs),
    change: ({ epoch, sequence, change }) => {
      const { current } = this
      if (current?.epoch !== epoch || current.sequence !== sequence) return false
      this.#change(current, change)
      return true
    },
  })

  #begin({ logId, prefix, writer }: ArgsOf<typeof manifestCommands.begin>, nowMs: number): number {
    const last = this.current ?? { prefix, writer, logId, epoch: 0, nextTopicId: 1, roots: [], holds: [] }
    // A restored group is a new writer, and the backups that were taken before belong to the original.
    const own = last.logId === logId ? last : { ...last, writer, logId, holds: [] }
    // A hold outlasts its time while a store has a backup from before the next hold, which no later one covers.
    const { sinceMs } = this.#backupStores
    const holds = own.holds.filter(
      ({ untilMs }, at) => untilMs > nowMs || sinceMs < (own.holds[at + 1]?.sinceMs ?? Infinity),
    )
    this.stored.set(KEY, { ...own, epoch: last.epoch + 1, sequence: 0, holds })
    return last.epoch + 1
  }

  #hold(durationMs: number, nowMs: number): void {
    const { current } = this
    if (current === undefined) return
    const { holds, epoch, roots } = current
    const last = holds.at(-1)
    const untilMs = nowMs + durationMs
    const isShared =
      last !== undefined && (nowMs - last.sinceMs < durationMs * HOLD_SHARING || holds.length >= HOLDS_MAX)
    this.stored.set(KEY, {
      ...current,
      holds: isShared
        ? holds.with(holds.length - 1, { ...last, untilMs: Math.max(untilMs, last.untilMs) })
        : [...holds, { sinceMs: nowMs, untilMs, epoch, roots }],
    })
  }

  #change(current: Manifest, { track = [], start = [], untrack = [], sizes = [], upload, replace }: Change): void {
    const topics = this.#topics
    let { nextTopicId, roots } = current
    for (const topic of track) {
      if (topics.get(topic) === undefined) topics.set(topic, { id: nextTopicId++, queues: {}, messages: 0, bytes: 0 })
    }
    for (const [topic, id, uploadedOffset, minimums] of start) {
      const row = topics.get(topic)
      if (row?.id !== id) continue
      const queues = Object.entries(minimums).map(([queueId, min]) => [queueId, [min, 0] as const] as const)
      // A queue that has restarted since the leader read its minimum keeps its own entry.
      topics.set(topic, { ...row, uploadedOffset, queues: { ...Object.fromEntries(queues), ...row.queues } })
    }
    for (const [topic, id] of untrack) if (topics.get(topic)?.id === id) topics.forgetTopic(topic)
    for (const [topic, id, messages, bytes] of sizes) {
      const row = topics.get(topic)
      if (row?.id === id) topics.set(topic, { ...row, messages, bytes })
    }
    if (upload !== undefined) {
      roots = upload.packs.length === 0 ? roots : [...roots, ...upload.packs]
      for (const [topic, row] of topics.all()) {
        const { uploadedOffset = Infinity } = row
        if (upload.from <= uploadedOffset && uploadedOffset < upload.to) {
          topics.set(topic, { ...row, uploadedOffset: upload.to })
        }
      }
    }
    if (replace !== undefined) roots = roots.toSpliced(replace.at, replace.count, ...replace.by)
    this.stored.set(KEY, { ...current, sequence: current.sequence + 1, nextTopicId, roots })
  }
}
