/**
 * Copies the consumer groups of the mirrored topics, with their offsets. An offset is limited to the end of the copy, so that a
 * consumer never starts beyond a message that has not arrived. It follows the source backwards too, except in a group that has
 * consumed the copy here.
 */
import type { Clock } from '../../../lib/clock.ts'
import { isCount } from '../../../lib/guards.ts'
import type { MirrorProblem } from '../../../lib/mirrors.ts'
import { collectPaced, workMeter } from '../../../lib/pacing.ts'
import { isLmq } from '../../../message/logical-queues.ts'
import { isSystemGroup } from '../../../message/topic-name.ts'
import type { MessageStore } from '../../../store/index.ts'
import { isTransientFailure, localChanges, type LocalChangesDeps } from '../../management/definitions/local-changes.ts'
import { BROKER_OWNER } from '../../foundation/limits/owner.ts'
import { type ConsumerOffsets, offsetCommands, type OffsetCommit } from '../../foundation/metadata/consumer-offsets.ts'
import { subscriptionGroup, type SubscriptionGroups } from '../../foundation/metadata/subscription-groups.ts'
import { keyParts } from '../../foundation/metadata/table-rows.ts'
import { type MirrorSession, reasonOf } from './session.ts'
import type { SourceOffsets } from './source.ts'
import { chunksOf, type ClosedTopics, mirrorCommands } from './tables.ts'
import { includes, type TopicSync } from './topic-sync.ts'

export interface OffsetSyncDeps extends LocalChangesDeps {
  readonly groups: SubscriptionGroups
  readonly offsets: ConsumerOffsets
  readonly store: Pick<MessageStore, 'logical'>
  readonly closedTopics: ClosedTopics
  readonly clock: Clock
}

const OFFSETS_PER_COMMAND = 5_000
const GROUPS_AT_A_TIME = 64

export class OffsetSync {
  problems: readonly MirrorProblem[] = []
  readonly #deps: OffsetSyncDeps
  readonly #session: MirrorSession
  readonly #topics: TopicSync
  readonly #local: ReturnType<typeof localChanges>
  /**
   * The offsets that the last pass copied, by `topic@group`. If a group has a different offset now, one of its consumers has committed
   * here.
   */
  #wanted = new Map<string, ReadonlyMap<number, number>>()

  constructor(deps: OffsetSyncDeps, session: MirrorSession, topics: TopicSync) {
    this.#deps = deps
    this.#session = session
    this.#topics = topics
    this.#local = localChanges(deps)
  }

  async apply(source: SourceOffsets): Promise<void> {
    const { offsets, closedTopics, clock } = this.#deps
    const rows = await collectPaced(clock, source, ([key, theirs]) => {
      const [topic, group] = keyParts(key)
      const isCopied = this.#isCopied(topic) && !isSystemGroup(group)
      return isCopied ? { key, topic, group, theirs } : undefined
    })
    await this.#defineGroups(new Set(rows.map(({ group }) => group)))
    const [previous, wanted] = [this.#wanted, new Map<string, ReadonlyMap<number, number>>()]
    // If a command fails, its offsets must not be mistaken for those of a consumer.
    this.#wanted = new Map()
    let [commits, readers, count]: [OffsetCommit[], string[], number] = [[], [], 0]
    const flush = async (): Promise<void> => {
      const { id, name } = this.#session.mirror
      if (readers.length > 0) await this.#session.propose(mirrorCommands.close({ kind: 'mirror', id, name }, readers))
      if (commits.length > 0) await this.#session.propose(offsetCommands.commit(commits))
      ;[commits, readers, count] = [[], [], 0]
    }
    const spend = workMeter(clock)
    for (const { key, topic, group, theirs } of rows) {
      const [own, before] = [offsets.ofTopic(topic, group), previous.get(key)]
      let isReadHere = closedTopics.isReadHere(topic, group)
      if (!isReadHere && [...(before ?? [])].some(([queueId, offset]) => (own.get(queueId) ?? offset) !== offset))
        isReadHere = readers.push(key) > 0
      const [now, changed] = [new Map<number, number>(), new Map<number, number>()]
      for (const [queueId, theirOffset] of theirs) {
        const end = this.#verifiedEnd(topic, queueId)
        if (end === undefined || !isCount(theirOffset)) continue
        const [offset, ownOffset] = [Math.min(theirOffset, end), own.get(queueId)]
        now.set(queueId, offset)
        const hasAdvanced = offset > (ownOffset ?? 0) && offset !== (before?.get(queueId) ?? offset)
        if (ownOffset === undefined || (isReadHere ? hasAdvanced : offset !== ownOffset)) changed.set(queueId, offset)
      }
      wanted.set(key, now)
      if (changed.size > 0) commits.push({ topic, group, offsets: changed })
      if ((count += changed.size) + readers.length >= OFFSETS_PER_COMMAND) await flush()
      await spend(2 + theirs.size)
    }
    await flush()
    this.#wanted = wanted
  }

  #isCopied(topic: string): boolean {
    return this.#topics.followers.has(isLmq(topic) ? (this.#deps.store.logical.state(topic)?.topic ?? '') : topic)
  }

  /** A light message queue may have higher offsets here than in the source, so its consumers can get duplicates but miss nothing. */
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
