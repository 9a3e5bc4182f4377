/**
 * A mirror on the leader: it keeps the definitions and offsets in step, reports its progress, and carries out a
 * promotion.
 */
import { type MirrorProblem, type MirrorProgress, PROGRESS_LISTED_MAX } from '../../../domain/contracts/mirrors.ts'
import { OffsetSync, type OffsetSyncDeps } from './offset-sync.ts'
import { type Copy, Promoter } from './promoter.ts'
import { isStop, QueueHistory, type QueueHistoryDeps } from './queue-history.ts'
import { MirrorSession, reasonOf, type SessionDeps } from './session.ts'
import { isOpened, type Mirror, selects } from './tables.ts'
import { TopicSync, type TopicSyncDeps } from './topic-sync.ts'

export type RunningMirrorDeps = SessionDeps & TopicSyncDeps & OffsetSyncDeps & QueueHistoryDeps

const STEP_MS = 100
/** Definitions and offsets are compared this often, and less often if there are many. */
const SYNC_MS = 1_000
const SYNC_MS_PER_ROW = 0.1
const SURVEY_MS = 30_000
const SAVE_MS = 5_000
/** Until the source has been silent for this long, a queue that waits for messages counts as complete. */
const SILENCE_MS = 3_000

export class RunningMirror implements Copy {
  readonly session: MirrorSession
  readonly history: QueueHistory
  readonly topics: TopicSync
  readonly offsets: OffsetSync
  readonly promoter: Promoter
  readonly revision: number
  readonly #deps: RunningMirrorDeps
  #uncovered: readonly MirrorProblem[] = []
  /** Why the last step has failed. */
  #failure: string | undefined
  #logged = ''
  readonly #dueMs = { sync: 0, survey: 0 }

  constructor(deps: RunningMirrorDeps, mirror: Mirror) {
    this.#deps = deps
    this.revision = mirror.revision
    this.session = new MirrorSession(deps, mirror)
    this.history = new QueueHistory(deps, this.session, () => this.#save(this.progress()))
    this.topics = new TopicSync(deps, this.session, this.history)
    this.offsets = new OffsetSync(deps, this.session, this.topics)
    this.promoter = new Promoter(deps, this.session, this)
  }

  async run(): Promise<void> {
    await Promise.all([
      this.session.keepContact(),
      this.#keepStepping(),
      this.#keepSaving(),
      this.promoter.keepCounting(),
    ])
  }

  /** Called when the mirror's row or a topic has changed. */
  reconcile(): void {
    if (isOpened(this.session.mirror)) this.topics.close()
  }

  async survey(): Promise<void> {
    const { source, mirror } = this.session
    await this.topics.sync()
    const known = new Set([mirror.sourceBroker, ...mirror.otherBrokers])
    const others = (await source.brokerNames()).filter((name) => !known.has(name))
    const problems = await Promise.all(
      others.map(async (name): Promise<MirrorProblem[]> => {
        const finding = await source.topics(name).then(
          ({ configs }) => [...configs.keys()].some((topic) => selects(mirror.topics, topic)) && 'has selected topics',
          (error: unknown) => `may have selected topics (${reasonOf(error)})`,
        )
        const message = `broker ${name} of the source ${finding}, but no group copies it; add a group and run raftmq mirror set ${mirror.name} --from ADDRESSES --topics TOPICS, with the other options of the mirror`
        return finding === false ? [] : [{ kind: 'uncovered', message }]
      }),
    )
    this.#uncovered = problems.flat()
  }

  problems(): MirrorProblem[] {
    const { topics } = this
    // A topic that is not followed, such as a deleted one, has a problem of its own.
    const stops = this.history
      .problems()
      .filter(({ topic = '' }) => topics.source === undefined || topics.followers.has(topic))
    const problems = [...stops, ...this.#uncovered, ...topics.problems, ...this.offsets.problems]
    // A new leader that cannot reach the source knows only what its predecessor has saved.
    if (topics.source === undefined) {
      problems.push(
        ...this.session.mirror.progress.problems.filter((one) => one.kind !== 'unreachable' && !isStop(one)),
      )
    }
    for (const { queue, stop, failure } of topics.queues()) {
      if (stop !== undefined || failure === undefined) continue
      const message = `queue ${queue.queueId} of topic ${queue.topic} cannot be copied: ${failure}`
      problems.push({ kind: 'failing', ...queue, message })
    }
    return problems
  }

  progress(): MirrorProgress {
    const { session } = this
    const saved = session.mirror.progress
    if (isOpened(session.mirror)) return saved
    const nowMs = this.#deps.clock.nowMs()
    const contactAtMs = session.hasContact ? Math.round(nowMs - session.silentMs) : saved.contactAtMs
    const problems = this.problems()
    const isSilent = session.silentMs >= SILENCE_MS || (!session.hasContact && session.failure !== undefined)
    if (isSilent) {
      problems.unshift({
        kind: 'unreachable',
        message: `the source is unreachable: ${session.failure ?? 'it does not respond'}`,
      })
    } else if (this.#failure !== undefined) problems.unshift({ kind: 'failing', message: this.#failure })
    const isKnown = this.topics.source !== undefined
    let completeAtMs = isKnown
      ? isSilent
        ? (contactAtMs ?? nowMs)
        : nowMs
      : (saved.contactAtMs ?? nowMs) - saved.lagMs
    let queueCount = 0
    let lagMessages = 0
    const behind: (readonly [lacking: number, queue: MirrorProgress['behind'][number]])[] = []
    for (const { queue, bounds, sourceEnd = 0, behindSinceMs, lagMessages: lacking } of this.topics.queues()) {
      queueCount++
      completeAtMs = Math.min(completeAtMs, behindSinceMs ?? Infinity)
      if (lacking === 0) continue
      lagMessages = Math.min(Number.MAX_SAFE_INTEGER, lagMessages + lacking)
      behind.push([lacking, { ...queue, end: bounds.max, sourceEnd }])
    }
    const listed = behind.sort(([a], [b]) => b - a).slice(0, PROGRESS_LISTED_MAX)
    return {
      ...(isKnown
        ? { lagMessages, topicCount: this.topics.followers.size, queueCount, behind: listed.map(([, queue]) => queue) }
        : saved),
      contactAtMs,
      lagMs: Math.max(0, Math.round(nowMs - completeAtMs)),
      problems: problems.slice(0, PROGRESS_LISTED_MAX),
      problemCount: problems.length,
    }
  }

  async #keepStepping(): Promise<void> {
    const { session } = this
    for (let failures = 0; session.isOpen; await session.sleep(failures === 0 ? STEP_MS : SYNC_MS)) {
      try {
        if (session.mirror.phase === 'copying') await this.#sync()
        else await this.promoter.step()
        failures = 0
        this.#failure = undefined
        session.succeeded('next step')
      } catch (error) {
        const reason = reasonOf(error)
        session.failed('next step', error)
        // A single failure is usually an election.
        if (++failures > 1) this.#failure = reason
      }
    }
  }

  async #sync(): Promise<void> {
    const { session, topics } = this
    const { clock } = this.#deps
    if (!session.hasContact || clock.monotonicMs() < this.#dueMs.sync) return
    // The history is saved before the source is asked, because those requests fail if the source has just become
    // unreachable.
    await this.history.save()
    const isSurveyDue = clock.monotonicMs() >= this.#dueMs.survey
    await (isSurveyDue ? this.survey() : topics.sync())
    if (isSurveyDue) this.#dueMs.survey = clock.monotonicMs() + SURVEY_MS
    const offsets = await session.source.offsets()
    await this.offsets.apply(offsets)
    if (!session.mirror.isPositioned && [...topics.queues()].every(({ sourceEnd }) => sourceEnd !== undefined)) {
      await session.change(['copying'], { isPositioned: true })
    }
    const rows = offsets.size + (topics.source?.configs.size ?? 0)
    this.#dueMs.sync = clock.monotonicMs() + Math.max(SYNC_MS, rows * SYNC_MS_PER_ROW)
  }

  async #keepSaving(): Promise<void> {
    const { session } = this
    for (await session.sleep(SAVE_MS); session.isOpen && !isOpened(session.mirror); await session.sleep(SAVE_MS)) {
      const progress = this.progress()
      this.#log(progress)
      await this.#save(progress).catch(reasonOf)
    }
  }

  #save(progress: MirrorProgress): Promise<void> {
    const { session } = this
    // `lagMs` is saved as of the last contact, and grows from there.
    const lagMs = Math.max(0, progress.lagMs - (this.#deps.clock.nowMs() - (progress.contactAtMs ?? 0)))
    return session.change(['copying', 'preparing', 'fencing', 'cancelling'], {
      progress: { ...progress, lagMs: Math.min(progress.lagMs, Math.round(lagMs)) },
    })
  }

  #log({ problems, problemCount }: MirrorProgress): void {
    const { log } = this.#deps
    const { name } = this.session.mirror
    const summary = problems.map(({ kind, topic, queueId }) => `${kind} ${topic} ${queueId}`).join()
    if (summary === this.#logged) return
    this.#logged = summary
    if (problemCount === 0) log.info({ mirror: name }, 'the mirror has no problems any more')
    else {
      log.warn(
        { mirror: name, problemCount, problems: problems.map(({ message }) => message) },
        'the mirror has problems',
      )
    }
  }
}
