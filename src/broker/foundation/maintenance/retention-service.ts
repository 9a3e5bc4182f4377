/**
 * Replicated retention. The leader considers segment age and the group's disk usage and proposes a new log start; every
 * node then deletes the segments before it (`log-start-mover.ts`). No node deletes independently, so a failover never
 * changes a queue's minimum offset.
 */
import { type Clock, sleep } from '../../../lib/clock.ts'
import { errorMessage, errorCode } from '../../../lib/errors.ts'
import type { Log } from '../../../lib/log.ts'
import type { ReplicaStatus } from '../../../raft/core/status.ts'
import { hasQuorum } from '../../../raft/membership/quorum.ts'
import {
  type CommitLog,
  type DataDirectory,
  datedSegments,
  EXHAUSTION_CODES,
  isUrgent,
  type MessageStore,
  RetentionClock,
  type RetentionInput,
  retentionOffset,
  SegmentAgeTracker,
  type SpaceReserve,
  timesOf,
} from '../../../store/index.ts'
import type { Auditor } from '../audit/auditor.ts'
import { type Command, type Proposals, RETENTION_OWNER } from '../common/ports.ts'
import { logStartCommands, type LogStartTable } from '../metadata/log-start-table.ts'
import { fromPeer } from '../peers/peer-wire.ts'
import type { PeerServices } from '../peers/peers.ts'
import type { HeldQueue } from '../progress/queue-holds.ts'
import type { Leadership } from '../replication/leadership.ts'
import { diskFull } from '../replication/proposal-outcomes.ts'
import type { GroupSettings } from '../settings/group-settings.ts'
import { chooseCarry, REWRITE_FRACTION } from './carry-policy.ts'
import { reservedHeadroom, DiskHeadroom, type DiskOptions } from './disk-headroom.ts'
import { ForcedDeletion } from './forced-deletion.ts'
import {
  canSpare,
  fullerRatio,
  type KnownDisks,
  isNodeDisks,
  isReportedByQuorum,
  type NodeDisks,
  availableForLog,
  availableOn,
  allAfterDeletion,
  usedDisks,
} from './group-disks.ts'
import type { HeldMessages, HoldRules, OldestHold } from './held-messages.ts'
import { LogStartMover } from './log-start-mover.ts'
import { PinnedSegments } from './pinned-segments.ts'
import { ReplicaProgress, type ReplicaProgressDeps } from './replica-progress.ts'
import { ReserveManager } from './reserve-manager.ts'
import { WriteLimits } from './write-limits.ts'
import type { CarryPlan, LogHolds } from './log-holds.ts'
import type { Tasks } from '../tasks/tasks.ts'
import type { Task } from '../tasks/task.ts'

export interface RetentionServiceDeps extends ReplicaProgressDeps {
  readonly state: {
    readonly log: Pick<
      CommitLog,
      'start' | 'end' | 'flushed' | 'segments' | 'dropBefore' | 'isDiskFull' | 'pendingBytes' | 'retryNow'
    >
    readonly store: Pick<
      MessageStore,
      'logStart' | 'endOffset' | 'moveLogStart' | 'reusableBytes' | 'unwrittenBytes' | 'clockSteps'
    >
    readonly directory: Pick<DataDirectory, 'space'>
    readonly reserve: Pick<
      SpaceReserve,
      'isReleased' | 'stepBytes' | 'owedBytes' | 'grow' | 'release' | 'releaseStep' | 'whileReclaiming'
    >
  }
  /** Whether a snapshot is being installed. Nothing else may modify the log during that time. */
  readonly isInstallingSnapshot: () => boolean
  readonly table: Pick<LogStartTable, 'offset' | 'name'>
  readonly proposals: Pick<Proposals, 'command' | 'commandWithRecords'>
  readonly leadership: Pick<Leadership, 'isReady' | 'term'>
  readonly groupSettings: Pick<GroupSettings, 'isKnown'>
  readonly peers: PeerServices
  readonly logHolds: LogHolds
  readonly auditor: Pick<Auditor, 'isExecuting'>
  readonly heldMessages: Pick<HeldMessages, 'select' | 'oldest' | 'bytesOf'>
  /** The current leader and, on the leader, the followers' progress. */
  readonly status: () => Pick<ReplicaStatus, 'leader' | 'members' | 'progress'>
  /** Notifies Raft that a prefix of the log was deleted. */
  readonly startMoved: () => void
  readonly clock: Clock
  readonly logger: Log
  readonly fatal: (error: Error) => void
  readonly options: () => DiskOptions
  readonly tasks: Pick<Tasks, 'define' | 'every'>
}

/** A move of the log start between two CommitLog offsets. `isForced`: some of the segments have not expired. */
export interface LogDeletion {
  readonly from: number
  readonly to: number
  readonly isForced: boolean
  /** The messages that these queues hold have been carried, so the move does not delete them. */
  readonly held: readonly HeldQueue[]
}

/** What the limits of topics add to the retention of the log. */
export interface RetentionGuard {
  /** Segments are kept at least this long. */
  readonly neededAgeMs: number
  /** What the entry that moves the log start records about the messages that it deletes, if anything. */
  count(deletion: LogDeletion): Promise<unknown>
  readonly countCarried: CarryPlan['count']
}

/** The peer RPC that returns a node's disk usage. */
const METHOD = 'disk'
/** RocketMQ cleanResourceInterval. */
const PERIOD_MS = 10_000
/** The period under disk pressure. Gigabytes can arrive in ten seconds, and a full disk blocks even deletion. */
const PRESSURE_PERIOD_MS = 1_000
const TIMEOUT_MS = 2_000
const DELETION_POLL_MS = 20
/**
 * Most holds of pops and outboxes end within seconds. While the disk has room, held messages are therefore carried only
 * after they have blocked deletion for this long.
 */
const CARRY_AFTER_MS = 60_000
/** After measuring messages that did not fit, retention waits this many times as long before it reads them again. */
const MEASURE_PAUSE_FACTOR = 10
/**
 * Once the disk usage is within `THREATENED_RATIO` of forced deletion, the oldest `THREATENED_FRACTION` of the segments
 * counts as threatened (`threatenedOffset`).
 */
const THREATENED_RATIO = 0.1
const THREATENED_FRACTION = 1 / 4
/**
 * Within this margin of forced deletion, deleted segments are freed at once instead of gradually. Space that is not
 * freed yet counts as used, and would cause more messages to be deleted.
 */
const GRADUAL_MARGIN_RATIO = 0.05
const FORCED_DELETION_WARNING =
  'the disk is nearly full: deleting unexpired messages, whether consumed or not (diskSpaceCleanForciblyRatio)'
const EARLY_DELETION_WARNING =
  'the disk is nearly full: deleting consumed messages before they expire (diskSpaceCleanForciblyRatio)'

export class RetentionService {
  guard: RetentionGuard | undefined
  readonly #deps: RetentionServiceDeps
  readonly #decisions: Task
  readonly #time: RetentionClock
  readonly #seen = new SegmentAgeTracker()
  readonly #mover: LogStartMover
  readonly #reserve: ReserveManager
  readonly #progress: ReplicaProgress
  readonly #forcedDeletion = new ForcedDeletion()
  readonly #pinned: PinnedSegments
  readonly #headroom: DiskHeadroom
  readonly #limits: WriteLimits
  /** The group's disk usage at the leader's last check. */
  #knownDisks: KnownDisks | undefined
  /**
   * The hold that kept segments which were due for deletion at the last check. `#blockedSinceMs` is the time since
   * which such segments have been kept without a break, by any hold.
   */
  #blocker: OldestHold | undefined
  #blockedSinceMs: number | undefined
  /** The size of the held messages in the oldest segment, if they are to be carried. */
  #carryBytes = 0
  #nextMeasureMs = 0
  #isFull = false
  /** The usage of this node's log disk at the last check. */
  #logUsedRatio = 1
  /** See `DiskOptions.rejectUsedRatio`. */
  #isOverLimit = false
  /** The last decision failed for lack of space, as when a full disk keeps the timer index closed. */
  #isOutOfSpace = false
  #isClosed = false
  /** The decision in progress. */
  #deciding: Promise<void> | undefined
  /**
   * Whether retention runs every second. True if a disk is filling up, and also while this node is not the leader and
   * so cannot tell.
   */
  #isUnderPressure = true
  /** Times of the last retention pass and of the last check of follower progress. */
  #passMs: number
  #progressCheckMs: number

  constructor(deps: RetentionServiceDeps) {
    const options = (): DiskOptions => {
      const configured = deps.options()
      return { ...configured, reservedMs: Math.max(configured.reservedMs, this.guard?.neededAgeMs ?? 0) }
    }
    this.#deps = { ...deps, options }
    const { clock, peers, state } = deps
    this.#progress = new ReplicaProgress(deps)
    this.#pinned = new PinnedSegments({ clock, log: deps.logger })
    const endOffset = (): number => state.log.end.offset
    this.#headroom = new DiskHeadroom(endOffset)
    this.#limits = new WriteLimits({ ...state, endOffset, headroom: this.#headroom })
    this.#time = RetentionClock.atStart(timesOf(clock), state.log.end.timestampMs, deps.options().reservedMs)
    this.#mover = new LogStartMover({
      ...deps,
      hasTime: () => this.#hasTime(),
      canSpare: (peer) => {
        // The member asks because its disk is full. Sends must stop before they use up what its reserve releases.
        void this.decide()
        return this.#knownDisks !== undefined && canSpare(this.#knownDisks, peer)
      },
    })
    this.#reserve = new ReserveManager({
      ...deps,
      mover: this.#mover,
      isOutOfSpace: () => this.#mover.isOutOfSpace || this.#isOutOfSpace,
      hasDeletableSegments: () => this.#hasDeletableSegments(),
    })
    peers.handle(METHOD, async () => ({ meta: await this.#ownDisks() }))
    this.#passMs = clock.monotonicMs()
    this.#progressCheckMs = this.#passMs
    this.#decisions = deps.tasks.define({ name: 'retention', isLeaderOnly: true })
    deps.tasks.every({ name: 'disk-space-check', periodMs: PRESSURE_PERIOD_MS }, () => {
      const nowMs = clock.monotonicMs()
      this.#reserve.check()
      const isPassDue =
        this.#isUnderPressure || state.reserve.isReleased || this.#headroom.isHalfUsed || this.#limits.isBelowHeadroom
      if (!isPassDue && nowMs - this.#passMs < PERIOD_MS) return
      this.#passMs = nowMs
      this.#recordSegments(nowMs)
      // `RetentionClock` must be read regularly to advance.
      this.nowMs()
      this.apply()
      void this.decide()
    })
    void this.#updateLocalHeadroom()
  }

  /**
   * On a ready leader, proposes a new log start if any segment can be deleted. `isManual` deletes all expired segments
   * regardless of deleteWhen. Never rejects; the next pass retries.
   */
  async decide(isManual = false): Promise<void> {
    while (this.#deciding !== undefined) {
      if (!isManual) return
      // The decision in progress is not a manual one, so wait for it and then run another.
      await this.#deciding
    }
    this.#deciding = this.#decideWhileCarrying(isManual).finally(() => {
      this.#deciding = undefined
    })
    await this.#deciding
  }

  /**
   * Repeats `#decide` while the disks are full and each pass carries messages and moves the log start. Carrying a dense
   * backlog frees no space until all of it has moved, so its segments are carried without a pause.
   */
  async #decideWhileCarrying(isManual: boolean): Promise<void> {
    const { logHolds, table } = this.#deps
    for (;;) {
      const { offset } = table
      const writtenBytes = logHolds.carrier?.writtenBytes
      await this.#decide(isManual)
      if (!this.#isFull || table.offset === offset || logHolds.carrier?.writtenBytes === writtenBytes) return
      await this.#mover.whenIdle()
      await this.#awaitDeletions()
      if (this.#isClosed) return
    }
  }

  /** Gives the other members a moment to delete their segments. The next carry would fill the disk of the slowest. */
  async #awaitDeletions(): Promise<void> {
    const { status, table, clock } = this.#deps
    const deadlineMs = clock.monotonicMs() + PRESSURE_PERIOD_MS
    while (!this.#isClosed && clock.monotonicMs() < deadlineMs) {
      const { others } = await this.#disks(status(), [...(this.#knownDisks?.others.keys() ?? [])])
      if ([...others.values()].every(({ startOffset }) => startOffset >= table.offset)) return
      await sleep(clock, DELETION_POLL_MS)
    }
  }

  async #decide(isManual: boolean): Promise<void> {
    const { leadership, proposals, logger } = this.#deps
    this.#isUnderPressure = !leadership.isReady || !this.#deps.groupSettings.isKnown
    if (this.#isUnderPressure) {
      this.#knownDisks = undefined
      this.#blocker = undefined
      this.#isOutOfSpace = false
      return this.#updateLocalHeadroom()
    }
    try {
      const { term } = leadership
      const { offset, held } = await this.#desiredLogStart(isManual)
      if (offset > this.#deps.table.offset) {
        const isForced = offset > this.#expiredOffset
        const deleted =
          this.guard && (await this.guard.count({ from: this.#deps.table.offset, to: offset, isForced, held }))
        // Another leader may have changed what is held or carried since it was checked.
        if (leadership.term !== term) return
        await proposals.command(logStartCommands.move(offset, deleted))
        if (isForced) {
          logger.warn(
            { offset },
            this.#deps.options().deletesUnconsumed ? FORCED_DELETION_WARNING : EARLY_DELETION_WARNING,
          )
        } else logger.info({ offset }, 'deleting old segments')
      }
      this.#isOutOfSpace = false
      this.#decisions.succeeded()
    } catch (error) {
      this.#isOutOfSpace = EXHAUSTION_CODES.has(errorCode(error) ?? '')
      this.#decisions.failed(error)
    }
  }

  /** On the leader: the hold that kept segments which were due at the last check. */
  get blocker(): OldestHold | undefined {
    return this.#blocker
  }

  /** The state from which `DiskForecast` predicts a full disk. */
  get outlook() {
    const { forceUsedRatio, reservedMs } = this.#deps.options()
    const availableBytes = this.rejectsSends || this.#deps.state.log.isDiskFull ? 0 : this.#headroom.availableBytes
    const rules = { ...this.#holdRules(), needsSpace: true, isFull: true }
    return { availableBytes, rules, reservedMs, isForcible: forceUsedRatio < 1, obstacle: this.#pinned.reason }
  }

  /** See `ForcedDeletion.retry`. */
  retryForcedDeletion(): void {
    this.#forcedDeletion.retry(this.#deps.logHolds.rewrittenBytes)
  }

  /** Whether this node has deleted segments before applying the entries that carried their messages. */
  get isAheadOfLog(): boolean {
    const { state, table } = this.#deps
    return Math.max(this.#mover.offset, state.store.logStart) > table.offset
  }

  /**
   * On the leader: the end of the segments that a filling disk will delete first, consumed or not; 0 while there is
   * enough space.
   */
  get threatenedOffset(): number {
    const { state, options } = this.#deps
    const { forceUsedRatio, deletesUnconsumed } = options()
    const usedRatio = this.#knownDisks === undefined ? 0 : usedDisks(this.#knownDisks).needed
    if (!deletesUnconsumed || usedRatio < forceUsedRatio - THREATENED_RATIO) return 0
    const finished = state.log.segments().slice(0, -1)
    return finished[Math.floor(finished.length * THREATENED_FRACTION)]?.endOffset ?? 0
  }

  /** Deletes the segments before the group's log start. Called when it moves, and at start-up in case of a crash. */
  apply(): void {
    this.#mover.move()
  }

  /**
   * Whether sends are rejected because the remaining disk space is reserved for consumers and for deleting segments.
   */
  get rejectsSends(): boolean {
    return this.#deps.state.reserve.isReleased || this.#headroom.isExhausted || this.#isOverLimit
  }

  /** See `ProposalsDeps.spaceRefusal` and `write-limits.ts`. */
  spaceRefusal(
    command: Command | undefined,
    recordBytes: number,
    queuedBytes: number,
    owner: string,
  ): Error | undefined {
    const { auditor, table } = this.#deps
    if (recordBytes > 0) return this.#limits.admit(recordBytes, queuedBytes, owner) ? undefined : diskFull()
    if (!this.#limits.isSpent) return undefined
    // What an administrator's request proposes cannot be told from other entries, so all pass while it is executed.
    const mayFreeSpace = auditor.isExecuting || owner === RETENTION_OWNER || command?.table === table.name
    return mayFreeSpace ? undefined : diskFull()
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await this.#reserve.whenIdle()
    await this.#mover.whenIdle()
  }

  /**
   * Whether deleted segments may be freed gradually. That can take minutes, and a shutdown or a snapshot would wait for
   * it.
   */
  #hasTime(): boolean {
    const { state, options, isInstallingSnapshot } = this.#deps
    if (this.#isClosed || isInstallingSnapshot() || state.log.isDiskFull) return false
    return this.#logUsedRatio < options().forceUsedRatio - GRADUAL_MARGIN_RATIO
  }

  /** Whether segments are due for deletion, or would be if this node were the leader. */
  async #hasDeletableSegments(): Promise<boolean> {
    const { state, table, options, heldMessages } = this.#deps
    if (this.#mover.offset > state.log.start.offset) return true
    if (this.#mover.isSpared) return false
    const input = this.#retentionInput(fullerRatio(await this.#ownDisks()))
    const due = retentionOffset({ ...input, replicatedOffset: Infinity }, options()) ?? 0
    if (due <= table.offset) return false
    try {
      const hold = await heldMessages.oldest(await heldMessages.select(due, { ...this.#holdRules(), isFull: true }))
      return this.#endsUpTo(Math.min(due, hold?.offset ?? due)).length > 0
    } catch (error) {
      // A follower that lacks carried messages cannot tell what is held.
      if (errorCode(error) === 'BROKER_BUSY') return false
      throw error
    }
  }

  /** The end offsets of the sealed segments between the log start and `offset`. */
  #endsUpTo(offset: number): number[] {
    const { state, table } = this.#deps
    const ends = state.log.segments().map(({ endOffset }) => endOffset)
    return ends.slice(0, -1).filter((end) => end > table.offset && end <= offset)
  }

  #holdRules(): HoldRules {
    const options = this.#deps.options()
    return {
      expiredOffset: this.#expiredOffset,
      expiredMs: this.nowMs() - options.reservedMs,
      keepsUnconsumed: !options.deletesUnconsumed,
      needsSpace: this.#isUnderPressure || this.#headroom.isExhausted,
      isFull: this.#isFull,
    }
  }

  /** The space that sends must leave for carrying the held messages of the oldest segment. */
  async #bytesToCarry(usedRatio: number): Promise<number> {
    const { options } = this.#deps
    const [firstEnd] = this.#endsUpTo(Infinity)
    const isNear = usedRatio > options().maxUsedRatio || this.#headroom.isHalfUsed
    if (!isNear || firstEnd === undefined || options().forceUsedRatio >= 1) return 0
    return this.#heldBytes(firstEnd)
  }

  /** The size of what would be carried out of the log before an offset. */
  async #heldBytes(before: number): Promise<number> {
    const { heldMessages, logHolds } = this.#deps
    if (logHolds.carrier?.takesMessages !== true) return 0
    return heldMessages.bytesOf(await heldMessages.select(before, this.#holdRules()), before)
  }

  /**
   * If held messages keep the oldest segment, carries them out of the segments before `due`. Also drops the carried
   * messages that have expired. Resolves with the offset up to which no hold remains.
   */
  async #release(due: number, deletableEnd: number, rules: HoldRules, freeBytes: number): Promise<number> {
    const { heldMessages, logHolds, table, state, clock, options } = this.#deps
    const { offset: logStart } = table
    // Do not carry while the store is still moving its log start, because the minimum offsets of the queues change
    // meanwhile.
    const carrier = state.store.logStart < logStart ? undefined : logHolds.carrier
    const queues = await heldMessages.select(due > logStart ? due : 0, rules)
    const free = Math.min(due, (await heldMessages.oldest(queues))?.offset ?? due)
    const isBlocked = due > logStart && this.#endsUpTo(free).length === 0
    this.#blockedSinceMs = free < due ? (this.#blockedSinceMs ?? clock.monotonicMs()) : undefined
    if (carrier === undefined || queues.length === 0) return free

    const { segments, nowMs } = this.#retentionInput(0)
    const plan: Omit<CarryPlan, 'before'> = {
      logStart,
      queues,
      reservedMs: options().reservedMs,
      expiredMs: rules.expiredMs,
      agesFromMs: (offset) => segments.find(({ endOffset }) => endOffset > offset)?.lastTimestampMs ?? nowMs,
      count: this.guard?.countCarried ?? (() => Promise.resolve(undefined)),
    }
    let choice: Awaited<ReturnType<typeof chooseCarry>>
    const isTime = rules.isFull || clock.monotonicMs() - (this.#blockedSinceMs ?? 0) >= CARRY_AFTER_MS
    if (isBlocked && clock.monotonicMs() >= this.#nextMeasureMs) {
      const pin = await logHolds.lowestPin(due, false)
      const dueEnds = this.#endsUpTo(Math.min(due, pin?.offset ?? due))
      const heldBytes = async (end: number): Promise<number> =>
        heldMessages.bytesOf(end > due ? await heldMessages.select(end, rules) : queues, end)
      let measuringMs = 0
      const measure = async (end: number, maxBytes: number): Promise<number> => {
        const startMs = clock.monotonicMs()
        const bytes = await carrier.measure({ ...plan, before: end }, maxBytes)
        measuringMs += clock.monotonicMs() - startMs
        return bytes
      }
      const limits = { logStart, dueEnds, deletableEnd, freeBytes: isTime ? freeBytes : 0 }
      choice = await chooseCarry({ ...limits, heldBytes, measure })
      if (choice === undefined) this.#nextMeasureMs = clock.monotonicMs() + MEASURE_PAUSE_FACTOR * measuringMs
      // Carrying uses the space that was reserved for it, so it must not reduce the headroom of sends.
      this.#headroom.extend(Math.min(choice?.bytes ?? 0, this.#carryBytes))
    }
    const before = choice?.before ?? 0
    await this.#limits.reserving(choice?.bytes ?? 0, () => carrier.carry({ ...plan, before }))
    return Math.max(free, before)
  }

  /** RocketMQ DefaultMessageStore.CleanCommitLogService.isSpaceToDelete. */
  #checkLimit(usedRatio: number): void {
    const { forceUsedRatio, rejectUsedRatio } = this.#deps.options()
    const limit = this.#isOverLimit ? forceUsedRatio : Math.max(forceUsedRatio, rejectUsedRatio)
    this.#isOverLimit = rejectUsedRatio < 1 && usedRatio > limit
  }

  /** The offset before which everything is older than `fileReservedTime`. */
  get #expiredOffset(): number {
    const { options } = this.#deps
    const input = { ...this.#retentionInput(1), replicatedOffset: 0 }
    return retentionOffset(input, { ...options(), forceUsedRatio: 1, maxSegments: Infinity }) ?? 0
  }

  /** Records only committed segments, because uncommitted ones may be truncated and replaced. */
  #recordSegments(nowMs: number): void {
    const { log, store } = this.#deps.state
    const finished = log.segments().slice(0, -1)
    const last = finished.findLast(({ endOffset }) => endOffset <= store.endOffset)
    this.#seen.observe({ offset: last?.endOffset ?? 0, startOffset: log.start.offset, nowMs })
  }

  /** The time by which messages age (`RetentionClock`). */
  nowMs(): number {
    return this.#time.nowMs(timesOf(this.#deps.clock))
  }

  #retentionInput(diskUsedRatio: number): Omit<RetentionInput, 'replicatedOffset'> {
    const { state, clock, options } = this.#deps
    const nowMs = this.nowMs()
    return {
      segments: datedSegments(state.log.segments(), state.store.clockSteps, nowMs),
      nowMs,
      agedOffset: this.#seen.endSeenBy(clock.monotonicMs() - options().reservedMs),
      hour: new Date(clock.nowMs()).getHours(),
      diskUsedRatio,
      coveredOffset: Math.min(state.store.endOffset, state.log.flushed.offset),
    }
  }

  /**
   * The desired log start, given disk usage, the progress of followers and consumers, and pending messages in old
   * segments.
   */
  async #desiredLogStart(isManual: boolean): Promise<{ offset: number; held: readonly HeldQueue[] }> {
    const { clock, options, state, status, table, heldMessages } = this.#deps
    const others = status()
    const checkMs = clock.monotonicMs()
    // Cap the elapsed time: a leader that was paused, or was not leading, observed no stalls in between.
    const ids = this.#progress.update(others, Math.min(PERIOD_MS, checkMs - this.#progressCheckMs))
    this.#progressCheckMs = checkMs
    const { offset: checkedOffset } = state.log.end
    const reported = await this.#disks(others, ids)
    // Members that a full disk has stalled are not asked. If no quorum is left, the limits stay as they are: those of
    // the leader's own disk would admit sends, which would use up the reserves of the others.
    if (hasQuorum(others.members, (voter) => !(voter in others.progress) || ids.includes(voter))) {
      // The segments that members have yet to delete do not count as free here, because entries need their space now.
      this.#updateLimits(
        checkedOffset,
        availableForLog(reported, () => 0),
        reported.own,
      )
    }
    const disks = allAfterDeletion(reported, table.offset)
    const { fullest, needed } = usedDisks(disks)
    const input = this.#retentionInput(fullest)
    const { maxUsedRatio, forceUsedRatio } = options()
    this.#isUnderPressure = fullest > maxUsedRatio
    const segments = state.log.segments()
    this.#checkLimit(needed)
    const isForced = needed > forceUsedRatio && !isManual && isReportedByQuorum(disks, ids)
    const chosen = {
      ...options(),
      ...(isManual && { deleteHours: [input.hour], maxSegments: Infinity }),
      // A ratio of 1 disables forced deletion.
      forceUsedRatio: isForced ? forceUsedRatio : 1,
    }
    const { freeBytes } = (await state.directory.space()).log
    const forcedOffset = isForced
      ? await this.#forcedDeletion.deletableOffset({
          segments,
          rewrittenBytes: this.#deps.logHolds.rewrittenBytes,
          heldBytes: () => this.#heldBytes(state.store.endOffset),
          freeBytes,
        })
      : undefined
    this.#carryBytes = await this.#bytesToCarry(needed)
    await this.#updateHeadroom(disks, forcedOffset)
    // Disk pressure never deletes entries that a voter still needs. Expiry may, and that voter then gets a snapshot.
    const heldIndex = this.#progress.replicatedIndex(
      others,
      isUrgent(needed, options()) || this.#headroom.isNearlyExhausted,
    )
    const replicated = segments.findLast(({ lastIndex }) => lastIndex <= heldIndex)?.endOffset ?? 0
    const forcedLimit = forcedOffset ?? replicated
    const replicatedOffset = Math.min(replicated, forcedLimit)
    const due = retentionOffset({ ...input, replicatedOffset }, chosen) ?? 0
    const isFull = isForced || this.#headroom.isExhausted
    this.#isFull = isFull
    this.#progress.record(isFull)
    // Like segments, carried messages expire only at `deleteWhen` while the disks have room.
    const isDeletionTime = isForced || this.#isUnderPressure || chosen.deleteHours.includes(input.hour)
    const rules = { ...this.#holdRules(), ...(!isDeletionTime && { expiredMs: -Infinity }) }
    const deletableEnd = Math.max(rules.expiredOffset, isForced ? (this.#endsUpTo(replicated).at(-1) ?? 0) : 0)
    // Carrying must not fill the leader's own disk either, even if a quorum could do without it.
    const carryBytes = Math.min(this.#limits.retentionBytes, Math.max(freeBytes, state.reserve.stepBytes))
    const released = await this.#release(due, deletableEnd, rules, carryBytes)
    const offset = this.#endsUpTo(released).at(-1) ?? 0
    const pending = offset > table.offset ? await this.#rewriteBefore(offset, freeBytes) : Infinity
    // Select the holds again, because a consumer's offset may have been reset while messages were rewritten.
    const held = due > table.offset ? await heldMessages.select(due, rules) : []
    const hold = await heldMessages.oldest(held)
    this.#blocker = hold !== undefined && hold.offset < due ? hold : undefined
    // The pins are asked last, so that little can change between their answers and the proposal.
    const pin = due > table.offset ? await this.#deps.logHolds.lowestPin(offset, offset > table.offset) : undefined
    const coveredOffset = Math.min(offset, pending, hold?.offset ?? Infinity, pin?.offset ?? Infinity)
    const kept = retentionOffset({ ...input, replicatedOffset, coveredOffset }, chosen) ?? 0
    const firstEnd = segments.slice(0, -1).find(({ endOffset }) => endOffset > table.offset)?.endOffset ?? 0
    this.#pinned.check(isFull && kept <= table.offset, {
      firstEnd,
      isForcible: forceUsedRatio < 1,
      hold,
      replicated,
      forcedLimit,
      pending,
      pin,
    })
    return { offset: kept, held }
  }

  /**
   * Updates the space available to sends. It excludes the space for rewriting the pending messages of the oldest
   * segment, unless that segment ends after `forcedOffset` and so will not be deleted.
   */
  async #updateHeadroom(disks: KnownDisks, forcedOffset = Infinity): Promise<void> {
    const { state, options } = this.#deps
    const isNear = this.#isUnderPressure || this.#headroom.isHalfUsed
    const first = state.log.segments().slice(0, -1)[0]
    const isDeletable = isNear && first !== undefined && first.endOffset <= forcedOffset
    const pendingBytes =
      isDeletable && (await this.#deps.logHolds.hasPendingBefore(first.endOffset))
        ? first.endOffset - first.startOffset
        : this.#carryBytes
    this.#knownDisks = disks
    const reservedOf = reservedHeadroom(pendingBytes, options())
    this.#headroom.update(availableForLog(disks, reservedOf))
    this.#limits.divide(reservedOf(disks.own.log), pendingBytes)
  }

  /**
   * Rewrites the pending messages before `offset` one segment at a time, because rewriting uses space before deletion
   * frees any. Resolves with the offset before which no message is pending.
   */
  async #rewriteBefore(offset: number, freeBytes: number): Promise<number> {
    const { logHolds, state } = this.#deps
    const before = logHolds.rewrittenBytes
    for (const { startOffset, endOffset } of state.log.segments()) {
      // If the messages of a segment do not fit, deleting the earlier segments makes room for them.
      const kept = await logHolds.rewriteBefore(endOffset).catch((error: unknown) => {
        if (errorCode(error) !== 'BROKER_DISK_FULL') throw error
        return startOffset
      })
      if (kept < endOffset || endOffset >= offset) return kept
      if (logHolds.rewrittenBytes - before > freeBytes * REWRITE_FRACTION) return endOffset
    }
    return offset
  }

  /** The disk usage of this node and of `members`. */
  async #disks(status: KnownDisks['status'], members: readonly string[]): Promise<KnownDisks> {
    const { peers } = this.#deps
    const others = new Map<string, NodeDisks>()
    const sendRequest = async (peer: string): Promise<void> => {
      const { meta } = await peers.sendRequest(peer, { method: METHOD, timeoutMs: TIMEOUT_MS })
      others.set(peer, fromPeer(isNodeDisks, meta, 'disk report'))
    }
    await Promise.allSettled(members.map(sendRequest))
    return { status, own: await this.#ownDisks(), others }
  }

  /**
   * Sets the headroom from the local disk, in case this node is elected and takes sends before polling others. Never
   * rejects.
   */
  async #updateLocalHeadroom(): Promise<void> {
    const { options, logger } = this.#deps
    try {
      const { offset: checkedOffset } = this.#deps.state.log.end
      const disks = await this.#ownDisks()
      this.#updateLimits(
        checkedOffset,
        availableOn(disks, () => 0),
        disks,
      )
      this.#headroom.update(availableOn(disks, reservedHeadroom(0, options())))
      this.#isOverLimit = false
      this.#checkLimit(fullerRatio(disks))
    } catch (error) {
      logger.warn({ error: errorMessage(error) }, 'cannot determine the free disk space')
    }
  }

  #updateLimits(endOffset: number, freeBytes: number, own: NodeDisks): void {
    this.#limits.update({ endOffset, freeBytes, headroomBytes: reservedHeadroom(0, this.#deps.options())(own.log) })
  }

  async #ownDisks(): Promise<NodeDisks> {
    const { directory, store, reserve, log: commitLog } = this.#deps.state
    const { data, log } = await directory.space()
    // Queue files never shrink, so count their reusable space as free. Otherwise a log on a separate disk would be
    // deleted entirely without freeing anything here.
    const freeBytes = data.freeBytes + store.reusableBytes
    this.#logUsedRatio = 1 - log.freeBytes / log.totalBytes
    // The queues and indexes of the applied entries are written later, so their space is not free either.
    const usable = { ...log, freeBytes: Math.max(0, log.freeBytes - store.unwrittenBytes) - reserve.owedBytes }
    return { data: { ...data, freeBytes }, log: usable, startOffset: commitLog.start.offset }
  }
}
