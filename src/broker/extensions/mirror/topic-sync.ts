/**
 * Finds the selected topics of the source, gives them the same definition here, and keeps a follower for each queue.
 */
import type { MirrorProblem } from '../../../domain/contracts/mirrors.ts'
import { chunksOf } from '../../../lib/chunks.ts'
import { toError } from '../../../lib/errors.ts'
import { collectPaced, pace } from '../../../lib/pacing.ts'
import { Semaphore } from '../../../lib/semaphore.ts'
import { topicNameError } from '../../../message/topic-name.ts'
import {
  isTransientFailure,
  type LocalChanges,
  localChanges,
  type LocalChangesDeps,
} from '../../management/definitions/local-changes.ts'
import { BROKER_OWNER } from '../../foundation/limits/owner.ts'
import { canonicalRow } from '../../foundation/metadata/table-rows.ts'
import { clampQueueCount, queuesOf, type TopicConfig } from '../../foundation/metadata/topics.ts'
import { busy } from '../../foundation/replication/proposal-outcomes.ts'
import type { Leading } from '../../foundation/tasks/terms.ts'
import type { FencedSource } from './fenced-source.ts'
import { QueueFollower } from './follower.ts'
import { MergedCopy } from './merged-copy.ts'
import { type QueueHistory, stopOf } from './queue-history.ts'
import { type MirrorSession, reasonOf } from './session.ts'
import { describeSource, type SourceTopics } from './source.ts'
import { isOpened, type MirrorBase, mirrorCommands, selects } from './tables.ts'

export interface TopicSyncDeps extends MirrorBase, LocalChangesDeps {
  readonly fencedSource: Leading<FencedSource>
}

const TOPICS_AT_A_TIME = 64
/** The search for the removed queues of a topic ends after this many that have never had a message. */
const EMPTY_QUEUES_MAX = 8

/** Why this group cannot take `topic` from a source, if it cannot. */
export function obstacleTo(
  { closedTopics, staticTopics, store }: Pick<TopicSyncDeps, 'closedTopics' | 'staticTopics' | 'store'>,
  { id, adopts }: { readonly id: string | undefined; readonly adopts: boolean },
  source: SourceTopics,
  topic: string,
): MirrorProblem | undefined {
  const problem = (kind: MirrorProblem['kind'], text: string) => ({ kind, topic, message: `topic ${topic} ${text}` })
  const invalid = topicNameError(topic)
  if (invalid !== undefined) return problem('unsupported', `has an invalid name: ${invalid}`)
  if (source.staticTopics.has(topic) || staticTopics.live(topic) !== undefined) {
    return problem(
      'unsupported',
      'is static, and static topics cannot be mirrored; select only the other topics, by name or prefix',
    )
  }
  const closure = closedTopics.get(topic)
  if (closure?.kind === 'mirror') {
    return closure.id === id ? undefined : problem('conflict', `belongs to mirror ${closure.name}; select it only once`)
  }
  const hasMessages = store.queueIds(topic).some((queueId) => store.queue(topic, queueId).max > 0)
  if (adopts || closure !== undefined || !hasMessages) return undefined
  return problem('conflict', 'already has messages here; delete it, or make it read-only and continue it with --adopt')
}

export class TopicSync {
  /** By topic, then by queue id. */
  readonly followers = new Map<string, QueueFollower[]>()
  problems: readonly MirrorProblem[] = []
  /** As of the last `sync`. */
  source: SourceTopics | undefined
  readonly #deps: TopicSyncDeps
  readonly #session: MirrorSession
  readonly #history: QueueHistory
  readonly #local: LocalChanges
  readonly #merged = new Map<string, MergedCopy>()
  readonly #turns = new Semaphore(1)

  constructor(deps: TopicSyncDeps, session: MirrorSession, history: QueueHistory) {
    this.#deps = deps
    this.#history = history
    this.#session = session
    this.#local = localChanges(deps).topic
  }

  *queues(): Generator<QueueFollower> {
    for (const followers of this.followers.values()) yield* followers
  }

  /** Concurrent calls run one after another. */
  sync(): Promise<void> {
    if (this.#turns.waiting > 1) throw busy('the topics are being compared; retry later')
    return this.#turns.run(() => this.#sync())
  }

  async #sync(): Promise<void> {
    const { closedTopics, clock } = this.#deps
    const { mirror } = this.#session
    const source = await this.#session.source.topics()
    const problems: MirrorProblem[] = []
    const selected = await collectPaced(clock, source.configs.values(), (config) =>
      selects(mirror.topics, config.topicName) ? config : undefined,
    )
    const copied = new Set<string>()
    for (const configs of chunksOf(selected, TOPICS_AT_A_TIME)) {
      await pace(clock, 10 * configs.length)
      if (isOpened(this.#session.mirror)) return
      const usable = configs.filter(({ topicName }) => {
        const obstacle = obstacleTo(this.#deps, mirror, source, topicName)
        return obstacle === undefined || (problems.push(obstacle) && false)
      })
      await this.#close(
        usable.flatMap(({ topicName }) => (closedTopics.get(topicName)?.id === mirror.id ? [] : topicName)),
      )
      for (const problem of await Promise.all(usable.map((config) => this.#define(config, source)))) {
        if (problem !== undefined) problems.push(problem)
      }
      const absent = usable.flatMap(({ topicName }) => (this.#deps.topics.has(topicName) ? [] : topicName))
      if (absent.length > 0) await this.#session.propose(mirrorCommands.open(absent))
      for (const { topicName } of usable) if (this.#follow(topicName)) copied.add(topicName)
    }
    for (const topic of closedTopics.topicsOf(mirror.id)) {
      if (source.configs.has(topic) || !selects(mirror.topics, topic)) continue
      const message = `topic ${topic} was deleted in the source; its copy is kept until you delete it here`
      problems.push({ kind: 'deleted', topic, message })
      this.#stopDeleted(topic)
    }
    for (const topic of this.followers.keys()) if (!copied.has(topic)) this.forget(topic)
    this.source = source
    this.problems = problems
    if (problems.some(({ kind }) => kind === 'deleted')) await this.#history.save()
  }

  /**
   * Stops the queues of a topic that the source has deleted. If the source creates the topic again, its queues are
   * different ones, although a later comparison may be unable to show that.
   */
  #stopDeleted(topic: string): void {
    const { store } = this.#deps
    const reason = 'the source has deleted the topic, so it has a different queue of this name'
    for (const queueId of store.queueIds(topic)) {
      const queue = { topic, queueId }
      if (this.#history.get(queue)?.stop?.kind !== 'recreated' && store.queue(topic, queueId).max > 0) {
        this.#history.update(queue, { stop: stopOf(this.#session.mirror.name, queue, 'recreated', reason) })
      }
    }
  }

  close(): void {
    for (const topic of this.followers.keys()) this.forget(topic)
  }

  /** Stops following a topic, as when it is deleted here. */
  forget(topic: string): void {
    for (const follower of this.followers.get(topic) ?? []) follower.close()
    this.followers.delete(topic)
    this.#merged.delete(topic)
  }

  async #close(topics: readonly string[]): Promise<void> {
    if (topics.length === 0) return
    await this.#finishRetirements(topics)
    const { id, name } = this.#session.mirror
    await this.#session.propose(mirrorCommands.close({ closure: { kind: 'mirror', id, name }, keys: topics }))
    // Sends that were admitted before the topics were closed must not take the queue offsets of copies.
    await this.#session.propose(mirrorCommands.barrier())
  }

  /**
   * When failing back, this mirror replaces the fence that the earlier promotion has left on these topics. Only that
   * fence identifies the pending messages that were transferred, so they must be dropped first. Otherwise the next
   * promotion would deliver them again.
   */
  async #finishRetirements(topics: readonly string[]): Promise<void> {
    const { closedTopics, fencedSource } = this.#deps
    const fenceIds = new Set(topics.flatMap((topic) => closedTopics.get(topic)?.id ?? []))
    if (fenceIds.size === 0) return
    const { unretiredIds = [] } = (await describeSource(this.#session.source)) ?? {}
    for (const id of unretiredIds) if (fenceIds.has(id)) await fencedSource.require().retire(id)
  }

  /** Attributes that the source does not have are kept, so that a copy can have its own limits. */
  async #define(definition: TopicConfig, source: SourceTopics): Promise<MirrorProblem | undefined> {
    const { topicName: topic, attributes, ...theirs } = definition
    const queues = await this.#storedQueues(definition, source)
    const own = this.#deps.topics.get(topic)
    const isFenced = theirs.readQueueNums === 0 && theirs.writeQueueNums === 0
    const { readQueueNums, writeQueueNums } = isFenced && own !== undefined ? own : theirs
    const config = { ...theirs, readQueueNums, writeQueueNums }
    const first = { topic, queueId: 0 }
    const names = Object.keys(attributes)
    const before = (own && this.#history.get(first)?.inherited) ?? []
    const isInheriting = names.some((name) => !before.includes(name))
    if (isInheriting) this.#history.update(first, { inherited: [...new Set([...before, ...names])] })
    const changes = Object.fromEntries([
      ...Object.entries(attributes).flatMap(([name, value]) =>
        own?.attributes[name] === value ? [] : [[`+${name}`, value] as const],
      ),
      ...before.flatMap((name) =>
        name in attributes || own?.attributes[name] === undefined ? [] : [[`-${name}`, ''] as const],
      ),
    ])
    const lacksQueues = queues > Math.max(readQueueNums, writeQueueNums, own === undefined ? 0 : queuesOf(own))
    if (own !== undefined && !lacksQueues && Object.keys(changes).length === 0 && includes(own, config)) {
      return undefined
    }
    try {
      // The names of the inherited attributes are saved first. Otherwise the next leader could mistake a limit of the
      // source for the copy's own, and keep deleting messages by it after the source has dropped it.
      if (names.length > 0) await this.#history.save()
      // If the source once had more queues, the topic is first defined with that number and then reduced, so that the
      // copy has the removed queues too.
      for (const [at, one] of (lacksQueues ? [{ ...config, writeQueueNums: queues }, config] : [config]).entries()) {
        this.#session.checkOpen()
        const variant = { revision: 0, config: JSON.stringify(one), changes: at === 0 ? changes : {} }
        await this.#local.define(topic, variant, BROKER_OWNER)
      }
      if (before.some((name) => !names.includes(name))) this.#history.update(first, { inherited: names })
      return undefined
    } catch (error) {
      if (isTransientFailure(error)) throw error
      return {
        kind: 'unsupported',
        topic,
        message: `this group refuses the definition of topic ${topic}: ${reasonOf(error)}`,
      }
    }
  }

  /**
   * The number of queues to copy, including those that the source has removed. Their messages can be consumed again if
   * the number of queues is raised later.
   */
  async #storedQueues(config: TopicConfig, { reducedTopics }: SourceTopics): Promise<number> {
    const { topicName: topic } = config
    let queues = clampQueueCount(reducedTopics?.get(topic) ?? queuesOf(config))
    if (reducedTopics !== undefined || this.followers.has(topic)) return queues
    const { reads, source } = this.#session
    for (let queueId = queues; queueId < clampQueueCount(queues + EMPTY_QUEUES_MAX); queueId++) {
      if ((await reads.run(() => source.end({ topic, queueId }))) > 0) queues = queueId + 1
    }
    return queues
  }

  /**
   * Returns false if the topic does not exist here. Queues that the source has removed may still get scheduled
   * messages.
   */
  #follow(topic: string): boolean {
    const { topics, clock, fatal } = this.#deps
    const config = topics.get(topic)
    if (config === undefined) return false
    const followers = this.followers.getOrInsertComputed(topic, () => [])
    const merged = this.#merged.getOrInsertComputed(
      topic,
      () => new MergedCopy(this.#deps.queueCopier, this.#session, followers),
    )
    const { contactAtMs = clock.nowMs(), lagMs } = this.#session.mirror.progress
    const sinceMs = this.source === undefined ? contactAtMs - lagMs : clock.nowMs()
    while (followers.length < queuesOf(config)) {
      const follower = new QueueFollower(
        this.#deps,
        this.#session,
        this.#history,
        { topic, queueId: followers.length },
        sinceMs,
        merged,
      )
      followers.push(follower)
      follower.run().catch((error: unknown) => fatal(toError(error)))
    }
    return true
  }
}

/** Whether `row` has the same value for every field of `fields`. */
export const includes = (row: object, fields: object): boolean =>
  Object.entries(fields).every(
    ([name, value]) => canonicalRow([name, value]) === canonicalRow([name, Reflect.get(row, name)]),
  )
