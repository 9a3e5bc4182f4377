/**
 * Retention is a replicated decision: the leader looks at time and at the disks of the group and proposes where
 * the log starts; every node then drops what lies before (`log-start-mover.ts`). A failover therefore never moves a queue's
 * minimum, and no node deletes on its own.
 */
import type { Clock, Timer } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type { ReplicaStatus } from '../../raft/core/status.ts'
import type { CommitLog } from '../../store/commitlog/commit-log.ts'
import {
  datedSegments,
  isUrgent,
  RetentionClock,
  type RetentionInput,
  retentionOffset,
  type RetentionOptions,
  SeenSegments,
} from '../../store/commitlog/retention.ts'
import type { DataFolder } from '../../store/directory/data-directory.ts'
import type { SpaceReserve } from '../../store/fs/space-reserve.ts'
import type { MessageStore } from '../../store/message-store.ts'
import type { Proposals } from '../common/ports.ts'
import { logStartCommands, type LogStartTable } from '../metadata/log-start-table.ts'
import { fromPeer } from '../peers/peer-wire.ts'
import type { PeerServices } from '../peers/peers.ts'
import type { Leadership } from '../replication/leadership.ts'
import { keptFromSends, DiskHeadroom } from './disk-headroom.ts'
import { ForcedDeletion } from './forced-deletion.ts'
import {
  canSpare,
  fullerRatio,
  type KnownDisks,
  isNodeDisks,
  type NodeDisks,
  roomForLog,
  roomOn,
  settled,
  usedDisks,
} from './group-disks.ts'
import { LogStartMover } from './log-start-mover.ts'
import { PinnedSegments } from './pinned-segments.ts'
import { ReplicaProgress } from './replica-progress.ts'
import { ReserveManager } from './reserve-manager.ts'

export interface RetentionServiceDeps {
  readonly state: {
    readonly log: Pick<CommitLog, 'start' | 'end' | 'flushed' | 'segments' | 'dropBefore' | 'isDiskFull'>
    readonly store: Pick<MessageStore, 'logStart' | 'endOffset' | 'moveLogStart' | 'reusableBytes' | 'clockSteps'>
    readonly folder: Pick<DataFolder, 'space'>
    readonly reserve: Pick<SpaceReserve, 'isGiven' | 'grow' | 'give' | 'giveHalf' | 'lend'>
  }
  /** Whether a leader's state is taking the place of this node's: nothing else changes its log meanwhile. */
  readonly isReplacing: () => boolean
  readonly table: Pick<LogStartTable, 'offset'>
  readonly proposals: Pick<Proposals, 'command'>
  readonly leadership: Pick<Leadership, 'isReady'>
  readonly peers: PeerServices
  /** Messages that wait for a time of their own, or for the end of their transaction. */
  readonly timed: {
    readonly storedAgainBytes: number
    waitsBefore(offset: number): Promise<boolean>
    keepBefore(offset: number): Promise<number>
  }
  /** Popped messages that are not acknowledged yet. */
  readonly pops: { keepBefore(offset: number, needsSpace: boolean): Promise<number> }
  /** Who leads, and what a leader knows of the others. */
  readonly status: () => Pick<ReplicaStatus, 'leader' | 'members' | 'progress'>
  /** The log let go of its front: Raft must know its new start. */
  readonly startMoved: () => void
  readonly clock: Clock
  readonly logger: Log
  readonly fatal: (error: Error) => void
  readonly options: () => RetentionOptions
}

/** Others are asked how full their disks are. */
const METHOD = 'disk'
/** RocketMQ cleanResourceInterval. */
const PERIOD_MS = 10_000
/** While a disk fills up: ten seconds are gigabytes, and on a full disk nothing can be written, not even that segments may go. */
const PRESSED_PERIOD_MS = 1_000
const TIMEOUT_MS = 2_000
/** Of the room that is left, what messages may take that are stored again before segments go. */
const ROOM_SHARE = 1 / 4
const FORCED =
  'the disk is all but full: messages that have not expired are dropped, consumed or not (diskSpaceCleanForciblyRatio)'

export class RetentionService {
  readonly #deps: RetentionServiceDeps
  readonly #timer: Timer
  readonly #time: RetentionClock
  readonly #seen = new SeenSegments()
  readonly #mover: LogStartMover
  readonly #reserve: ReserveManager
  readonly #takers = new ReplicaProgress()
  readonly #rounds = new ForcedDeletion()
  readonly #staying: PinnedSegments
  readonly #sendRoom: DiskHeadroom
  /** As a leader saw them at its last look. */
  #disksSeen: KnownDisks | undefined
  /** The decision that is under way. */
  #deciding: Promise<void> | undefined
  /** Looks every second: a disk fills up, or may have where nobody led here to look at it. */
  #isPressed = true
  /** When segments were looked at last, and when a leader last looked whose disks take the log. */
  #passMs: number
  #lookMs: number

  constructor(deps: RetentionServiceDeps) {
    this.#deps = deps
    const { clock, peers, state } = deps
    this.#staying = new PinnedSegments({ clock, log: deps.logger })
    this.#sendRoom = new DiskHeadroom(() => state.log.end.offset)
    const now = { wallMs: clock.nowMs(), monotonicMs: clock.monotonicMs() }
    this.#time = RetentionClock.atStart(now, state.log.end.timestampMs, deps.options().reservedMs)
    this.#mover = new LogStartMover({
      ...deps,
      canSpare: (peer) => this.#disksSeen !== undefined && canSpare(this.#disksSeen, peer),
    })
    this.#reserve = new ReserveManager({ ...deps, mover: this.#mover, wouldGo: () => this.#wouldGo() })
    peers.handle(METHOD, async () => ({ meta: await this.#ownDisks() }))
    this.#passMs = clock.monotonicMs()
    this.#lookMs = this.#passMs
    this.#timer = clock.every(PRESSED_PERIOD_MS, () => {
      const nowMs = clock.monotonicMs()
      this.#reserve.look()
      const isSoon = this.#isPressed || state.reserve.isGiven || this.#sendRoom.isHalfUsed
      if (!isSoon && nowMs - this.#passMs < PERIOD_MS) return
      this.#passMs = nowMs
      this.#seeSegments(nowMs)
      // Its clock goes by how often it is read.
      this.#nowMs()
      this.apply()
      void this.decide()
    })
    void this.#seeOwnRoom()
  }

  /**
   * On a ready leader: proposes a new log start if something may go; `byHand` all that has expired, whatever the hour. Never
   * rejects: it is looked at again soon.
   */
  async decide(byHand = false): Promise<void> {
    while (this.#deciding !== undefined) {
      if (!byHand) return
      // Who asks is told that it is done, and that look knew nothing of it.
      await this.#deciding
    }
    this.#deciding = this.#decide(byHand).finally(() => (this.#deciding = undefined))
    await this.#deciding
  }

  async #decide(byHand: boolean): Promise<void> {
    const { leadership, proposals, logger } = this.#deps
    this.#isPressed = !leadership.isReady
    if (this.#isPressed) {
      this.#disksSeen = undefined
      return this.#seeOwnRoom()
    }
    try {
      const offset = await this.#wanted(byHand)
      if (offset !== undefined && offset > this.#deps.table.offset) {
        const isForced = offset > this.#expiredOffset
        await proposals.command(logStartCommands.move(offset))
        if (isForced) logger.warn({ offset }, FORCED)
        else logger.info({ offset }, 'old segments are dropped')
      }
    } catch (error) {
      logger.warn({ reason: errorMessage(error) }, 'retention could not be decided')
    }
  }

  /** The group's log start moved, or may have before a crash: lets go of what lies before it. */
  apply(): void {
    this.#mover.move()
  }

  /** Whether sends have to wait until old segments went: what is left of the disks is for letting go of them. */
  get refusesSends(): boolean {
    return this.#deps.state.reserve.isGiven || this.#sendRoom.isUsedUp
  }

  async close(): Promise<void> {
    this.#timer.cancel()
    await this.#reserve.whenIdle()
    await this.#mover.whenIdle()
  }

  /** Whether segments would go if this node led, or are to go already. */
  async #wouldGo(): Promise<boolean> {
    const { state, table, options } = this.#deps
    if (this.#mover.offset > state.log.start.offset) return true
    if (this.#mover.isSpared) return false
    const found = this.#found(fullerRatio(await this.#ownDisks()))
    return (retentionOffset({ ...found, heldOffset: Infinity }, options()) ?? 0) > table.offset
  }

  /** Up to where everything is older than `fileReservedTime`. */
  get #expiredOffset(): number {
    const { options } = this.#deps
    const found = { ...this.#found(1), heldOffset: 0 }
    return retentionOffset(found, { ...options(), forceUsedRatio: 1, maxSegments: Infinity }) ?? 0
  }

  /** Of those that are committed: others may be cut off, and newer ones take their place. */
  #seeSegments(nowMs: number): void {
    const { log, store } = this.#deps.state
    const finished = log.segments().slice(0, -1)
    const last = finished.findLast(({ endOffset }) => endOffset <= store.endOffset)
    this.#seen.look({ offset: last?.endOffset ?? 0, startOffset: log.start.offset, nowMs })
  }

  #nowMs(): number {
    const { clock } = this.#deps
    return this.#time.nowMs({ wallMs: clock.nowMs(), monotonicMs: clock.monotonicMs() })
  }

  #found(diskUsedRatio: number): Omit<RetentionInput, 'heldOffset'> {
    const { state, clock, options } = this.#deps
    const nowMs = this.#nowMs()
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
   * Where the log is to start, by how full the disks are, who still has to be sent the log, and what waits in old segments for a
   * time of its own. Undefined: nothing goes.
   */
  async #wanted(byHand: boolean): Promise<number | undefined> {
    const { clock, options, state, status, timed, table } = this.#deps
    const others = status()
    const lookMs = clock.monotonicMs()
    // A leader that stood still, or did not lead, saw nobody stand still meanwhile.
    const ids = this.#takers.look(others, Math.min(PERIOD_MS, lookMs - this.#lookMs))
    this.#lookMs = lookMs
    const disks = await this.#disks(others, ids)
    const { fullest, needed } = usedDisks(disks)
    const found = this.#found(fullest)
    const { maxUsedRatio, forceUsedRatio } = options()
    this.#isPressed = fullest > maxUsedRatio
    const segments = state.log.segments()
    const isForced = needed > forceUsedRatio && !byHand
    const chosen = {
      ...options(),
      ...(byHand && { deleteHours: [found.hour], maxSegments: Infinity }),
      // No disk is fuller than 1: nothing goes by force.
      forceUsedRatio: isForced ? forceUsedRatio : 1,
    }
    const { freeBytes } = (await state.folder.space()).log
    const forcedOffset = isForced
      ? this.#rounds.until({ segments, storedAgain: timed.storedAgainBytes, freeBytes })
      : undefined
    await this.#seeRoom(disks, forcedOffset)
    // Under pressure nothing goes that a voter still has to be sent; by age it may, and that voter is reset.
    const heldIndex = this.#takers.held(others, isUrgent(needed, options()) || this.#sendRoom.isUsedUp)
    const held = segments.findLast(({ lastIndex }) => lastIndex <= heldIndex)?.endOffset ?? 0
    const round = forcedOffset ?? held
    const heldOffset = Math.min(held, round)
    const offset = retentionOffset({ ...found, heldOffset }, chosen) ?? 0
    const coveredOffset = offset > table.offset ? await this.#keepBefore(offset, freeBytes) : Infinity
    const kept = coveredOffset >= offset ? offset : retentionOffset({ ...found, heldOffset, coveredOffset }, chosen)
    const firstEnd = segments.slice(0, -1).find(({ endOffset }) => endOffset > table.offset)?.endOffset ?? 0
    const isFull = isForced || this.#sendRoom.isUsedUp
    this.#staying.look(isFull && (kept ?? 0) <= table.offset, {
      firstEnd,
      isForcible: forceUsedRatio < 1,
      held,
      round,
      waiting: coveredOffset,
    })
    return kept
  }

  /**
   * How much sends may take of `disks`. What waits in the first segment has to be stored again before that goes, unless it stays: by
   * force none goes that ends behind `forcedOffset`.
   */
  async #seeRoom(disks: KnownDisks, forcedOffset = Infinity): Promise<void> {
    const { state, timed, options } = this.#deps
    const isNear = this.#isPressed || this.#sendRoom.isHalfUsed
    const first = state.log.segments().slice(0, -1)[0]
    const mayGo = isNear && first !== undefined && first.endOffset <= forcedOffset
    const waitingBytes = mayGo && (await timed.waitsBefore(first.endOffset)) ? first.endOffset - first.startOffset : 0
    this.#disksSeen = disks
    this.#sendRoom.saw(roomForLog(disks, keptFromSends(waitingBytes, options())))
  }

  /**
   * Has stored again what waits before `offset`, segment by segment: that takes room before any is made. Resolves with the offset
   * before which nobody waits for anything.
   */
  async #keepBefore(offset: number, freeBytes: number): Promise<number> {
    const { timed, pops, state } = this.#deps
    const needsSpace = this.#isPressed || this.#sendRoom.isUsedUp
    const before = timed.storedAgainBytes
    for (const { endOffset } of state.log.segments()) {
      const kept = Math.min(await timed.keepBefore(endOffset), await pops.keepBefore(endOffset, needsSpace))
      if (kept < endOffset || endOffset >= offset) return kept
      if (timed.storedAgainBytes - before > freeBytes * ROOM_SHARE) return endOffset
    }
    return offset
  }

  /** Of this node and of `asked`. */
  async #disks(status: KnownDisks['status'], asked: readonly string[]): Promise<KnownDisks> {
    const { peers, table } = this.#deps
    const others = new Map<string, NodeDisks>()
    const ask = async (peer: string): Promise<void> => {
      const { meta } = await peers.ask(peer, { method: METHOD, timeoutMs: TIMEOUT_MS })
      others.set(peer, settled(fromPeer(isNodeDisks, meta, 'disk report'), table.offset))
    }
    await Promise.allSettled(asked.map(ask))
    return { status, own: settled(await this.#ownDisks(), table.offset), others }
  }

  /** For a node that may lead in a moment, and take sends before it knows of other disks. Never rejects. */
  async #seeOwnRoom(): Promise<void> {
    const { options, logger } = this.#deps
    try {
      this.#sendRoom.saw(roomOn(await this.#ownDisks(), keptFromSends(0, options())))
    } catch (error) {
      logger.warn({ error: errorMessage(error) }, 'the room on the disk is not known')
    }
  }

  async #ownDisks(): Promise<NodeDisks> {
    const { folder, store, log: commitLog } = this.#deps.state
    const { data, log } = await folder.space()
    // Files of queues never shrink. Where the log has a disk of its own, all of it would go for what cannot come of it.
    const freeBytes = data.freeBytes + store.reusableBytes
    return { data: { ...data, freeBytes }, log, startOffset: commitLog.start.offset }
  }
}
