/**
 * The leader's part of tiered storage. A single worker selects the tiered topics, uploads them and prunes the objects,
 * so that its changes never overlap. Garbage is collected concurrently.
 */
import { sleep } from '../../../lib/clock.ts'
import { errorCode } from '../../../lib/errors.ts'
import { collectPaced } from '../../../lib/pacing.ts'
import { isSystemTopic } from '../../../message/topic-name.ts'
import type { Command } from '../../foundation/common/ports.ts'
import { type LimitedTopic, limitsOf } from '../../foundation/metadata/topic-limits.ts'
import { isCompacted, isLiteTopic } from '../../foundation/metadata/topics.ts'
import { restartedQueue } from '../../foundation/replication/queue-restarts.ts'
import { collectGarbage, otherClaims } from './claims.ts'
import type { Change } from './manifest.ts'
import type { ObjectRef } from './objects.ts'
import { Pruner } from './pruner.ts'
import { isDamagedObject, type TierBase } from './remote.ts'
import { repairStep } from './repair.ts'
import { Session, TOPICS_PER_CHANGE } from './session.ts'
import type { Claim } from './stored-claim.ts'
import { nextUpload, type UploaderDeps, uploadStep } from './uploader.ts'
import type { Verifier } from './verifier.ts'
import type { Task } from '../../foundation/tasks/task.ts'
import type { InTerm } from '../../foundation/tasks/terms.ts'
import type { Foundation } from '../../foundation/foundation.ts'

interface WorkerDeps extends TierBase {
  readonly verifier: Verifier
  /** A collection may outlast its term, and a node that closes waits for it. */
  readonly onCollecting: (collecting: Promise<void>) => void
}

export const TICK_MS = 1_000
const RETRY_MAX_MS = 8_000
/** Limits the size of a change, which lists the minimum queue offset of every queue of the topics that it starts. */
const QUEUES_PER_CHANGE = 50_000
/**
 * A topic stays tracked for at least this long. Each time that a topic is tracked again, the log is held back from its
 * oldest message on. Without this minimum, toggling a topic's age limit could hold back the log forever.
 */
const TRACKED_MIN_MS = 30_000
/**
 * A collection waits this long before it deletes, because followers may still be reading objects that the manifest
 * referred to a moment ago.
 */
const GRACE_MS = 3_000
const HOUR_MS = 3_600_000
/** Sweeps and collections take at most about this share of the time, however many objects there are. */
const DUTY_CYCLE = 1 / 50
const PAUSE_MIN_MS = 5_000

/** Background work that runs after something has changed, and every hour. */
class Chore {
  isNeeded = true
  #endedMs = -Infinity
  #pauseMs = 0

  isDue(nowMs: number): boolean {
    return nowMs - this.#endedMs >= (this.isNeeded ? this.#pauseMs : HOUR_MS)
  }

  ended(startedMs: number, nowMs: number): void {
    this.#endedMs = nowMs
    this.#pauseMs = Math.min(HOUR_MS, Math.max(PAUSE_MIN_MS, (nowMs - startedMs) / DUTY_CYCLE))
  }

  /**
   * Schedules the next run after the minimum pause. Use it after a failed or partial run, whose duration says nothing
   * about the cost of a complete one.
   */
  retrySoon(nowMs: number): void {
    this.isNeeded = true
    this.ended(nowMs, nowMs)
  }
}

type Step = 'upload' | 'repair' | 'cleanup' | 'sweep' | 'start of a collection' | 'collection'

/** Whether the topic asks for more than the log provides, and this node can provide it. */
export function wantsTier({ options, retentionPolicy }: Foundation, topic: LimitedTopic): boolean {
  if (options.tierUrl === undefined || (limitsOf(topic).maxAgeMs ?? 0) <= retentionPolicy.logAgeMs) return false
  return !isSystemTopic(topic.topicName) && !isCompacted(topic) && !isLiteTopic(topic)
}

export const untrackedTopics = (deps: TierBase): Promise<string[]> =>
  collectPaced(deps.clock, deps.topics.all(), (topic) =>
    wantsTier(deps, topic) && deps.tieredTopics.get(topic.topicName) === undefined ? topic.topicName : undefined,
  )

export const oldestOffset = ({ store }: TierBase, topic: string): number =>
  store.queueIds(topic).reduce((low, queueId) => Math.min(low, store.oldestOffset(topic, queueId)), Infinity)

/** It begins with a sweep and a collection, because the last leader may have left objects behind. */
export class TierWorker {
  /** The claims of other groups, as of the last collection. */
  otherWriters: readonly Claim[] = []
  /** How many objects of the manifest the store lacked at the last collection. */
  missingObjects = 0
  readonly #deps: InTerm<WorkerDeps>
  readonly #uploader: UploaderDeps
  readonly #pruner: Pruner
  readonly #task: Task
  readonly #sweep = new Chore()
  readonly #collection = new Chore()
  #session: Session | undefined
  #collecting: Promise<void> | undefined
  /** The retention of the log when the topics were last selected. Undefined if they must be selected again. */
  #selectedForMs: number | undefined
  #selectedAtMs = -Infinity
  /** By topic, the monotonic time at which it was tracked. Entries are dropped after `TRACKED_MIN_MS`. */
  readonly #newTopics = new Map<string, number>()
  /** Objects with messages before this CommitLog offset may be missing. 0 if none is suspected. */
  #suspectOffset = 0
  #retryMs = 0
  #retryAtMs = 0

  constructor(deps: InTerm<WorkerDeps>) {
    const { topics, retentionPolicy } = deps
    const periodMs = (topic: string): number =>
      retentionPolicy.maxAgeMs(topics.get(topic) ?? { topicName: topic, attributes: {} })
    this.#deps = deps
    this.#uploader = { ...deps, periodMs }
    this.#pruner = new Pruner({ ...deps, periodMs })
    this.#task = deps.tasks.define({ name: 'tiered-storage' })
  }

  applied(command: Command): void {
    const isTopics = command.table === this.#deps.topics.name
    if (!isTopics && command.table !== 'floors' && restartedQueue(command) === undefined) return
    this.#sweep.isNeeded = true
    if (isTopics) this.#selectedForMs = undefined
  }

  /** Called when the claim of another group has been deleted. */
  released(otherWriters: readonly Claim[]): void {
    this.otherWriters = otherWriters
    this.#collection.isNeeded = true
  }

  tick(): void {
    const { remote, clock } = this.#deps
    // The store may come back with fewer objects.
    if (remote.access.problem !== undefined) this.#collection.isNeeded = true
    if (clock.monotonicMs() >= this.#retryAtMs) void this.#task.attempt(() => this.#work())
  }

  async #work(): Promise<void> {
    const { clock } = this.#deps
    let hasUploaded: boolean | undefined
    do {
      hasUploaded = await this.#attempt('upload', async () => {
        await this.#selectTopics()
        return this.#upload()
      })
      if (this.#suspectOffset > 0 && (await this.#attempt('repair', () => this.#repair())) === undefined) {
        hasUploaded = undefined
      }
      await this.#attempt('cleanup', () => this.#cleanUp())
    } while (hasUploaded === true)
    this.#session?.rest()
    this.#retryMs = hasUploaded === undefined ? Math.min(RETRY_MAX_MS, 2 * this.#retryMs + TICK_MS / 2) : 0
    this.#retryAtMs = clock.monotonicMs() + this.#retryMs
  }

  /** Resolves with undefined after a failure, which may have left objects behind. */
  async #attempt<T>(step: Step, run: () => Promise<T>): Promise<T | undefined> {
    const { remote, term } = this.#deps
    try {
      const result = await run()
      this.#task.succeeded(step)
      return result
    } catch (error) {
      this.#collection.isNeeded = true
      this.#task.failed(error, step)
      if (term.isCurrent && errorCode(error) !== 'BROKER_NOT_LEADER') {
        remote.failed(step === 'upload' || step === 'repair' ? 'upload' : 'cleanup', error)
      }
      return undefined
    }
  }

  async #currentSession(): Promise<Session> {
    return this.#session?.isCurrent === true ? this.#session : this.#newSession()
  }

  async #newSession(): Promise<Session> {
    this.#session = undefined
    this.#session = await Session.begin(this.#deps)
    return this.#session
  }

  /** Makes the tracked topics match the attributes. It looks again at the next tick until nothing is left to do. */
  async #selectTopics(): Promise<void> {
    const { retentionPolicy, tieredTopics, clock } = this.#deps
    const nowMs = clock.monotonicMs()
    if (this.#selectedForMs === retentionPolicy.logAgeMs || nowMs - this.#selectedAtMs < TICK_MS / 2) return
    this.#selectedAtMs = nowMs
    for (const [topic, sinceMs] of this.#newTopics) if (nowMs - sinceMs > TRACKED_MIN_MS) this.#newTopics.delete(topic)
    this.#selectedForMs = retentionPolicy.logAgeMs
    try {
      const track = (await untrackedTopics(this.#deps)).slice(0, TOPICS_PER_CHANGE)
      for (const topic of track) this.#newTopics.set(topic, nowMs)
      if (track.length > 0) await (await this.#currentSession()).commit({ track })
      const unsettled = await collectPaced(clock, tieredTopics.all(), ([topic, { uploadedOffset }]) =>
        uploadedOffset === undefined || this.#isUnwanted(topic) ? topic : undefined,
      )
      if (track.length + unsettled.length === 0) return
      this.#selectedForMs = undefined
      const session = await this.#currentSession()
      // Topics are untracked before the store is contacted, so that a group can stop using a store that is lost.
      const { untrack } = this.#settle(unsettled)
      if (untrack.length > 0) await this.#changeTopics(session, { untrack })
      if (this.#settle(unsettled).start.length === 0) return
      await session.publish()
      await this.#changeTopics(session, { start: this.#settle(unsettled).start })
    } catch (error) {
      this.#selectedForMs = undefined
      throw error
    }
  }

  async #changeTopics(session: Session, { start = [], untrack = [] }: Change): Promise<void> {
    await session.commit({ start, untrack })
    this.#sweep.isNeeded = true
    this.#deps.log.info({ added: start.length, removed: untrack.length }, 'changed the topics in tiered storage')
  }

  /**
   * Whether the log alone can provide the topic's maximum age. It does not depend on `tierUrl`, which a leader may
   * lack.
   */
  #isUnwanted(name: string): boolean {
    const { topics, retentionPolicy } = this.#deps
    const topic = topics.get(name)
    return topic === undefined || (limitsOf(topic).maxAgeMs ?? 0) <= retentionPolicy.logAgeMs
  }

  #settle(names: readonly string[]): { [Part in 'start' | 'untrack']: NonNullable<Change[Part]> } {
    const { tieredTopics, store, logStart } = this.#deps
    const start: NonNullable<Change['start']>[number][] = []
    const untrack: NonNullable<Change['untrack']>[number][] = []
    let startedQueues = 0
    // Do nothing while the log start is moving, because the minimums of the queues are changing.
    for (const topic of store.logStart < logStart.offset ? [] : names) {
      const row = tieredTopics.get(topic)
      if (row === undefined || start.length + untrack.length >= TOPICS_PER_CHANGE) continue
      const queues = store.queueIds(topic).map((queueId) => ({ queueId, min: store.localMin(topic, queueId) }))
      if (this.#isUnwanted(topic) && !this.#newTopics.has(topic)) {
        // The topic is untracked only once its age limit has removed the tiered messages, because that removal is what
        // counts and reports the unconsumed ones.
        const isEmpty = queues.every(({ queueId, min }) => (store.queueBounds(topic, queueId)?.min ?? min) >= min)
        if (isEmpty) untrack.push([topic, row.id])
      } else if (row.uploadedOffset === undefined && startedQueues < QUEUES_PER_CHANGE) {
        startedQueues += queues.length
        const oldest = Math.min(oldestOffset(this.#deps, topic), store.endOffset)
        const minimums = Object.fromEntries(queues.flatMap(({ queueId, min }) => (min > 0 ? [[queueId, min]] : [])))
        start.push([topic, row.id, Math.max(oldest, store.logStart), minimums])
      }
    }
    return { start, untrack }
  }

  async #upload(): Promise<boolean> {
    const { remote } = this.#deps
    if (nextUpload(this.#uploader) === undefined) {
      remote.succeeded('upload')
      return false
    }
    await uploadStep(this.#uploader, await this.#currentSession())
    remote.succeeded('upload')
    return true
  }

  suspect(offset: number): void {
    this.#suspectOffset = Math.max(this.#suspectOffset, offset)
  }

  /** Uploads again what the store lacks and the log still has. */
  async #repair(): Promise<true> {
    const { manifest, log } = this.#deps
    const end = this.#suspectOffset
    this.#suspectOffset = 0
    try {
      let missing = manifest.roots.length === 0 ? [] : await this.#deps.verifier.findMissing(end)
      if (missing.length === 0) return true
      const fields = { objects: missing.length, key: missing[0]?.key }
      log.warn(fields, 'objects of tiered storage are missing or corrupt; uploading them again from the log')
      // The store may have lost the claim too, and a new session publishes it.
      await this.#newSession()
      while (missing.length > 0) {
        missing = await repairStep(this.#uploader, await this.#currentSession(), missing)
        await this.#upload()
      }
      this.#collection.isNeeded = true
      return true
    } catch (error) {
      // A step also fails on a missing object that lies beyond `end`. In that case the next attempt checks all objects.
      this.suspect(isDamagedObject(error) ? Infinity : end)
      throw error
    }
  }

  async #cleanUp(): Promise<void> {
    const { manifest, tieredTopics, remote, clock } = this.#deps
    if (manifest.current === undefined) return
    // With no tiered topics left, drop all roots. That needs no access to the store, so it works even if the store is
    // lost.
    if (tieredTopics.size === 0 && manifest.roots.length > 0) {
      const session = await this.#currentSession()
      await session.commit({ replace: { at: 0, count: session.manifest.roots.length, by: [] } })
      this.#collection.isNeeded = true
    }
    if (remote.access.state !== 'ok') return
    // Each part is attempted, so that one that keeps failing does not hold up the others.
    if (this.#collecting === undefined && this.#collection.isDue(clock.monotonicMs())) {
      await this.#attempt('start of a collection', () => this.#startCollection())
    }
    if (this.#sweep.isDue(clock.monotonicMs())) await this.#attempt('sweep', () => this.#runSweep())
    while (this.#pruner.nextRun(manifest.roots) >= 0) {
      await this.#pruner.combine(await this.#currentSession())
      this.#collection.isNeeded = true
    }
  }

  async #runSweep(): Promise<void> {
    const { clock, manifest } = this.#deps
    const startedMs = clock.monotonicMs()
    this.#sweep.isNeeded = false
    if (manifest.roots.length === 0) return this.#sweep.ended(startedMs, startedMs)
    try {
      const session = await this.#currentSession()
      const between = async (): Promise<void> => {
        session.check()
        await this.#selectTopics()
        await this.#upload()
      }
      const { hasChanged, hasMore } = await this.#pruner.sweep(session, between)
      if (hasChanged) this.#collection.isNeeded = true
      if (hasMore) this.#sweep.retrySoon(clock.monotonicMs())
      else this.#sweep.ended(startedMs, clock.monotonicMs())
    } catch (error) {
      this.#sweep.retrySoon(clock.monotonicMs())
      throw error
    }
  }

  /** Called between two changes, so the new session's claim covers every object that can still be committed. */
  async #startCollection(): Promise<void> {
    const { clock } = this.#deps
    // If it does not start, it is attempted again after a pause.
    this.#collection.retrySoon(clock.monotonicMs())
    const session = await this.#newSession()
    const { prefix, roots } = session.manifest
    this.#collection.isNeeded = false
    this.#collecting = this.#attempt('collection', () => this.#collect(session, prefix, roots)).then(() => {
      this.#collecting = undefined
    })
    this.#deps.onCollecting(this.#collecting)
  }

  async #collect(session: Session, prefix: string, roots: readonly ObjectRef[]): Promise<void> {
    const { remote, clock, options, term, log } = this.#deps
    const { claim } = session
    await session.publish()
    // With asynchronous flush, a power failure can undo a change of the manifest for this long.
    await sleep(clock, GRACE_MS + options.maxUnflushedMs, remote.signal)
    const startedMs = clock.monotonicMs()
    this.otherWriters = await otherClaims(remote, prefix, claim.writer)
    const { deleted: objects, missing } = await collectGarbage(remote, prefix, claim, () => term.isCurrent, roots)
    if (missing > 0 && missing !== this.missingObjects) {
      this.suspect(Infinity)
      // Collect again. A second count corrects this one if a faulty read has caused it.
      this.#collection.isNeeded = true
    }
    this.missingObjects = missing
    this.#collection.ended(startedMs, clock.monotonicMs())
    remote.succeeded('cleanup')
    if (objects > 0) log.info({ objects }, 'deleted unused objects from tiered storage')
  }
}
