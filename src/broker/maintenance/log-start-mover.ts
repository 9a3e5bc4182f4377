/**
 * Lets go of what lies before the start of the group's log: every node by itself, once its queues stand without it. Where the
 * log starts is the leader's decision (`retention-service.ts`).
 */
import { errorCode, errorMessage, toError } from '../../lib/errors.ts'
import { isBoolean, isCount, struct } from '../../lib/guards.ts'
import type { Log } from '../../lib/log.ts'
import type { ReplicaStatus } from '../../raft/core/status.ts'
import type { CommitLog } from '../../store/commitlog/commit-log.ts'
import { LACK_OF_ROOM } from '../../store/fs/resource-retry.ts'
import type { MessageStore } from '../../store/message-store.ts'
import type { LogStartTable } from '../metadata/log-start-table.ts'
import type { Leadership } from '../replication/leadership.ts'
import type { PeerServices } from '../peers/peers.ts'
import { fromPeer } from '../peers/peer-wire.ts'

export interface LogStartMoverDeps {
  readonly state: {
    readonly log: Pick<CommitLog, 'start' | 'segments' | 'dropBefore'>
    readonly store: Pick<MessageStore, 'logStart' | 'endOffset' | 'moveLogStart'>
  }
  /** Whether a leader's state is taking the place of this node's: nothing else changes its log meanwhile. */
  readonly isReplacing: () => boolean
  readonly table: Pick<LogStartTable, 'offset'>
  readonly leadership: Pick<Leadership, 'isReady'>
  readonly peers: PeerServices
  readonly status: () => Pick<ReplicaStatus, 'leader'>
  /** On a leader: whether others have room for entries, and are a quorum without `peer`. */
  readonly canSpare: (peer: string) => boolean
  /** The log let go of its front: Raft must know its new start. */
  readonly startMoved: () => void
  readonly logger: Log
  readonly fatal: (error: Error) => void
}

/** A leader is asked where the group's log starts, and whether the group can do without who asks. */
const METHOD = 'logStart'
const TIMEOUT_MS = 2_000

interface LeaderAnswer {
  readonly offset: number
  readonly isSpared: boolean
}

const isLeaderAnswer = struct<LeaderAnswer>({ offset: isCount, isSpared: isBoolean })

export class LogStartMover {
  readonly #deps: LogStartMoverDeps
  /** The last move that was asked for. */
  #moving: Promise<void> = Promise.resolve()
  /** Where the group's log starts, as its leader said. */
  #toldOffset = 0
  #isSpared = false
  /** The code of the error that the last move ended with; undefined: it ended well. */
  #obstacle: string | undefined

  constructor(deps: LogStartMoverDeps) {
    this.#deps = deps
    deps.peers.handle(METHOD, (peer) => {
      const meta: LeaderAnswer = { offset: deps.table.offset, isSpared: deps.canSpare(peer) }
      return Promise.resolve({ meta })
    })
  }

  /** What must be written before segments go finds no room. */
  get isCramped(): boolean {
    return LACK_OF_ROOM.has(this.#obstacle ?? '')
  }

  /** Others write on without this node, as their leader said: what room is left here waits for a use. */
  get isSpared(): boolean {
    return this.#isSpared
  }

  /**
   * Where this node's log may start. A follower on a full disk does not get as far as the entry that moves the group's: it goes by
   * what its leader says, for what it has applied.
   */
  get offset(): number {
    const { state, table } = this.#deps
    const told = Math.min(this.#toldOffset, state.store.endOffset)
    if (told <= table.offset) return table.offset
    const segments = state.log.segments().slice(0, -1)
    return Math.max(table.offset, segments.findLast(({ endOffset }) => endOffset <= told)?.endOffset ?? 0)
  }

  /** Asks the leader where the group's log starts. Never rejects: one that does not answer is asked again in a second. */
  async askLeader(): Promise<void> {
    const { status, leadership, peers } = this.#deps
    const { leader } = status()
    const isAsked = !leadership.isReady && leader !== null
    const asking = isAsked ? peers.ask(leader, { method: METHOD, timeoutMs: TIMEOUT_MS }) : undefined
    const answer = await asking?.then(({ meta }) => fromPeer(isLeaderAnswer, meta, 'log start')).catch(() => undefined)
    this.#isSpared = answer?.isSpared ?? false
    this.#toldOffset = Math.max(this.#toldOffset, answer?.offset ?? 0)
  }

  /**
   * The start moved, or may have: lets go of what lies before it, one move behind the other. What cannot go yet goes with a later
   * call: a disk may have no room even for what has to be written first.
   */
  move(): void {
    const { state, isReplacing, startMoved, logger, fatal } = this.#deps
    this.#moving = this.#moving
      .then(async () => {
        const { offset } = this
        if (isReplacing()) return
        const isMoved = offset <= state.log.start.offset && offset <= state.store.logStart
        if (isMoved && this.#obstacle === undefined) return
        // A follower may hear of it before it holds what the start stands on.
        if (offset > state.store.endOffset) return
        await state.store.moveLogStart(offset)
        if (isReplacing()) return
        await state.log.dropBefore(offset)
        startMoved()
      })
      .then(() => void (this.#obstacle = undefined))
      .catch((error: unknown) => {
        const code = errorCode(error) ?? ''
        // Where a queue begins may have to be read from the log: what has rotted there comes from a peer.
        if (code !== 'STORE_CORRUPT' && !LACK_OF_ROOM.has(code)) return fatal(toError(error))
        // Once: it is tried again every second, for days perhaps.
        if (this.#obstacle !== code) logger.warn({ error: errorMessage(error) }, 'old segments cannot go yet')
        this.#obstacle = code
      })
  }

  /** Resolves when no move is under way. */
  whenIdle(): Promise<void> {
    return this.#moving
  }
}
