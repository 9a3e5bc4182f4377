/**
 * Copies the consumer groups of the mirrored topics, with their offsets. An offset is limited to the end of the copy,
 * so that a consumer never starts beyond a message that has not arrived. It follows the source backwards too, except in
 * a group that has consumed the copy here.
 */
import type { MirrorProblem } from '../../../domain/contracts/mirrors.ts'
import { chunksOf } from '../../../lib/chunks.ts'
import { isCount } from '../../../lib/guards.ts'
import { collectPaced, workMeter } from '../../../lib/pacing.ts'
import { isLmq } from '../../../message/logical-queues.ts'
import { isSystemGroup } from '../../../message/topic-name.ts'
import { isTransientFailure, localChanges, type LocalChangesDeps } from '../../management/definitions/local-changes.ts'
import { BROKER_OWNER } from '../../foundation/limits/owner.ts'
import type { OffsetCommit } from '../../foundation/metadata/consumer-offsets.ts'
import { subscriptionGroup } from '../../foundation/metadata/subscription-groups.ts'
import { keyParts } from '../../foundation/metadata/table-rows.ts'
import { copiedOffsetCommands, type CopiedOffsets, planCopy } from './copied-offsets.ts'
import { type MirrorSession, reasonOf } from './session.ts'
import type { SourceOffsets } from './source.ts'
import type { MirrorBase } from './tables.ts'
import { includes, type TopicSync } from './topic-sync.ts'

export interface OffsetSyncDeps extends MirrorBase, LocalChangesDeps {
  readonly copiedOffsets: CopiedOffsets
}

/** The offsets of one group in one topic of the source. */
interface Row extends OffsetCommit {
  readonly key: string
}

const OFFSETS_PER_COMMAND = 5_000
/** A row takes about as much work as this many offsets. */
const ROW_WEIGHT = 4
const GROUPS_AT_A_TIME = 64

export class OffsetSync {
  problems: readonly MirrorProblem[] = []
  readonly #deps: OffsetSyncDeps
  readonly #session: MirrorSession
  readonly #topics: TopicSync
  readonly #local: ReturnType<typeof localChanges>

  constructor(deps: OffsetSyncDeps, session: MirrorSession, topics: TopicSync) {
    this.#deps = deps
    this.#session = session
    this.#topics = topics
    this.#local = localChanges(deps)
  }

  async apply(source: SourceOffsets): Promise<void> {
    const { clock } = this.#deps
    const rows = await collectPaced(clock, source, ([key, offsets]) => {
      const [topic, group] = keyParts(key)
      return this.#isCopied(topic) && !isSystemGroup(group) ? { key, topic, group, offsets } : undefined
    })
    await this.#defineGroups(new Set(rows.map(({ group }) => group)))
    const { id } = this.#session.mirror
    for await (const changes of this.#changesOf(id, rows)) {
      this.#session.checkOpen()
      await this.#session.propose(copiedOffsetCommands.copy(id, changes))
    }
  }

  /** Yields the rows with only the offsets that must be set or recorded, as many at a time as fit in a command. */
  async *#changesOf(id: string, rows: readonly Row[]): AsyncGenerator<OffsetCommit[]> {
    const spend = workMeter(this.#deps.clock)
    let changes: OffsetCommit[] = []
    let size = 0
    for (const { key, topic, group, offsets: theirs } of rows) {
      const offsets = new Map<number, number>()
      const previous = this.#deps.copiedOffsets.get(id, key)
      for (const [queueId, theirOffset] of theirs) {
        const end = this.#verifiedEnd(topic, queueId)
        if (end !== undefined && isCount(theirOffset)) offsets.set(queueId, Math.min(theirOffset, end))
      }
      const plan = planCopy(this.#deps, { topic, group, offsets }, previous)
      for (const [queueId, queueOffset] of offsets) {
        if (queueOffset === previous?.get(queueId) && !plan.changed.has(queueId)) offsets.delete(queueId)
      }
      if (offsets.size > 0 || plan.isNewReader) {
        changes.push({ topic, group, offsets })
        size += ROW_WEIGHT + plan.copied.size
      }
      if (size >= OFFSETS_PER_COMMAND) {
        yield changes
        changes = []
        size = 0
      }
      await spend(ROW_WEIGHT + Math.max(theirs.size, plan.copied.size))
    }
    if (changes.length > 0) yield changes
  }

  #isCopied(topic: string): boolean {
    return this.#topics.followers.has(isLmq(topic) ? (this.#deps.store.logical.state(topic)?.topic ?? '') : topic)
  }

  /**
   * The end of the copy, or undefined if the queue is not known to match the source. A light message queue may number
   * the same messages higher here than in the source, so its consumers can get duplicates but miss nothing.
   */
  #verifiedEnd(topic: string, queueId: number): number | undefined {
    if (isLmq(topic)) return queueId === 0 ? this.#deps.store.logical.state(topic)?.max : undefined
    const follower = this.#topics.followers.get(topic)?.[queueId]
    return follower?.isVerified === true ? follower.bounds.max : undefined
  }

  /** A mirror of all topics also copies the groups that have not consumed yet. */
  async #defineGroups(names: ReadonlySet<string>): Promise<void> {
    const { groups, requestModes, clock } = this.#deps
    const { source, mirror } = this.#session
    const [configs, modes] = await Promise.all([source.groups(), source.requestModes()])
    const all = mirror.topics.includes('*') ? new Set([...names, ...configs.keys()]) : names
    const changes = await collectPaced(
      clock,
      all,
      (group) => {
        const own = groups.get(group)
        if (isSystemGroup(group) || (own !== undefined && !configs.has(group))) return undefined
        const { groupName: _name, attributes, ...config } = configs.get(group) ?? subscriptionGroup(group)
        if (own !== undefined && includes(own, config) && includes(own.attributes, attributes)) return undefined
        const added = Object.entries(attributes).map(([name, value]) => [`+${name}`, value] as const)
        return { kind: 'group', name: group, config, changes: Object.fromEntries(added) } as const
      },
      30,
    )
    const modeChanges = modes.flatMap(({ topic, group, ...config }) =>
      !this.#isCopied(topic) || includes(requestModes.get(topic, group) ?? {}, config)
        ? []
        : ({ kind: 'requestMode', name: `${topic}@${group}`, config, changes: {} } as const),
    )
    const problems: MirrorProblem[] = []
    const define = async (change: (typeof changes | typeof modeChanges)[number]): Promise<void> => {
      const variant = { revision: 0, config: JSON.stringify(change.config), changes: change.changes }
      try {
        this.#session.checkOpen()
        await this.#local[change.kind].define(change.name, variant, BROKER_OWNER)
      } catch (error) {
        if (isTransientFailure(error)) throw error
        const message = `this group refuses the settings of consumer group ${change.name}: ${reasonOf(error)}`
        problems.push({ kind: 'unsupported', message })
      }
    }
    for (const chunk of chunksOf(changes, GROUPS_AT_A_TIME)) await Promise.all(chunk.map(define))
    for (const chunk of chunksOf(modeChanges, GROUPS_AT_A_TIME)) await Promise.all(chunk.map(define))
    this.problems = problems
  }
}
