/**
 * Damage in the durable part of the log is never cut away and never served: the entries are fetched from a peer, checked
 * against this node's own indexes and terms, and written in their place (FAST'18, "Protocol-Aware Recovery"). What no peer
 * has any more, and this node has yet to apply, comes to it with its leader's state (`Fitness.stuckAt`). What nobody else ever had is
 * for `lost-entries.ts`.
 */
import type { Clock, Timer } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import { isCount, struct } from '../../lib/guards.ts'
import type { Log } from '../../lib/log.ts'
import type { BadRange } from '../../store/segment/corrupt-ranges.ts'
import type { EntryBytes } from '../../store/commitlog/log-reader.ts'
import { peerErrors } from '../peers/peer-errors.ts'
import type { ReplicaStatus } from '../../raft/core/status.ts'
import type { Fitness, Membership } from '../../raft/protocol/types.ts'
import type { LostEntries } from './lost-entries.ts'
import type { Peers, PeerServices } from '../peers/peers.ts'
import { fromPeer } from '../peers/peer-wire.ts'
import type { ServiceHandler } from '../peers/service-handlers.ts'

export interface CorruptionRepairDeps {
  readonly log: {
    readonly end: { readonly index: number }
    badRanges(): readonly BadRange[]
    read(first: number, last: number, maxBytes: number): EntryBytes | undefined | Promise<EntryBytes | undefined>
    repairEntries(entries: EntryBytes): Promise<void>
  }
  readonly lost: Pick<LostEntries, 'look' | 'tidy'>
  readonly peers: PeerServices & Pick<Peers, 'ids'>
  readonly replica: {
    status(): Pick<ReplicaStatus, 'id' | 'appliedIndex' | 'commitIndex'> & {
      readonly members: Pick<Membership, 'voters'>
    }
    setFitness(change: Pick<Fitness, 'damagedFrom' | 'stuckAt'>): void
  }
  readonly clock: Clock
  readonly logger: Log
}

const METHOD = 'entries'
const PERIOD_MS = 500
const TIMEOUT_MS = 5_000
const MAX_BYTES = 4 * 1024 * 1024

interface Wanted {
  readonly first: number
  readonly last: number
}

/** What a peer has of damaged entries: some, nothing that it can give now, or a log that ends before them. */
type Answer = 'given' | 'none' | 'endsBefore'

const isWanted = struct<Wanted>({ first: isCount, last: isCount })

export class CorruptionRepair {
  readonly #deps: CorruptionRepairDeps
  readonly #timer: Timer
  #isRunning = false
  #closed = false
  /** The first entry that nobody gives and that was told of. */
  #toldStuckAt = 0

  constructor(deps: CorruptionRepairDeps) {
    this.#deps = deps
    deps.peers.handle(METHOD, (_from, meta) => this.#give(meta))
    this.#timer = deps.clock.every(PERIOD_MS, () => void this.run())
  }

  /** Tries every damaged range once, with every peer. Never rejects: what is left is tried again. */
  async run(): Promise<void> {
    if (this.#isRunning || this.#closed) return
    this.#isRunning = true
    const { log, lost } = this.#deps
    lost.tidy()
    for (const range of log.badRanges()) await this.#repair(range)
    this.#isRunning = false
    if (!this.#closed) this.#tellReplica()
  }

  async #repair(range: BadRange): Promise<void> {
    const { peers, lost } = this.#deps
    const others = peers.ids
    const answers: Answer[] = []
    for (const peer of others) {
      if (this.#closed) return
      const answer = await this.#fetch(peer, range)
      if (answer === 'given') return
      answers.push(answer)
    }
    if (!this.#closed && answers.every((answer) => answer === 'endsBefore')) await lost.look(range, others)
  }

  /** What is left after a round no peer could give. Who is the only voter leads with what there is. */
  #tellReplica(): void {
    const { log, replica } = this.#deps
    const { id, appliedIndex, commitIndex, members } = replica.status()
    const ranges = log.badRanges()
    const range = ranges.find(({ last }) => last > commitIndex)
    const stuck = ranges.find(({ first, last }) => last > appliedIndex && first <= commitIndex)
    const stuckAt = stuck && Math.max(stuck.first, appliedIndex + 1)
    if (stuckAt !== undefined) this.#tellStuck(stuckAt)
    if (members.voters.every((voter) => voter === id)) {
      return replica.setFitness({ damagedFrom: undefined, stuckAt: undefined })
    }
    replica.setFitness({ damagedFrom: range && Math.max(range.first, commitIndex + 1), stuckAt })
  }

  /** Once for each: a node that waits for this is there, and answers nothing. */
  #tellStuck(index: number): void {
    if (index === this.#toldStuckAt) return
    this.#toldStuckAt = index
    const text =
      `entry ${index} is committed and has rotted, and no other node gives it now: this one applies nothing behind it. Where none ever ` +
      'will, raftmq recover --force-single-node goes on without it'
    this.#deps.logger.error({ index }, text)
  }

  close(): void {
    this.#closed = true
    this.#timer.cancel()
  }

  async #fetch(peer: string, { first, last }: BadRange): Promise<Answer> {
    const { peers, log, logger } = this.#deps
    try {
      const wanted: Wanted = { first, last }
      const { meta, payload } = await peers.ask(peer, { method: METHOD, meta: wanted, timeoutMs: TIMEOUT_MS })
      // A peer may give fewer at a time; the rest stays a damaged range. What it gives is checked by the log.
      const { last: given } = fromPeer(isWanted, meta, 'repair answer')
      if (given < first) return 'endsBefore'
      await log.repairEntries({ first, last: given, bytes: [payload] })
      logger.warn({ first, last: given, peer }, 'damaged entries were replaced by those of a peer')
      return 'given'
    } catch (error) {
      logger.debug({ first, last, peer, reason: errorMessage(error) }, 'damaged entries could not be repaired')
      return 'none'
    }
  }

  async #give(meta: unknown): ReturnType<ServiceHandler> {
    const { log } = this.#deps
    const { first, last } = fromPeer(isWanted, meta, 'repair request')
    // Who asks may have entries behind those of any other log. That this one ends before them is an answer, too.
    const end = Math.min(last, log.end.index)
    if (first > end) return { meta: { first, last: first - 1 } satisfies Wanted }
    const found = await log.read(first, end, MAX_BYTES)
    if (found === undefined) throw peerErrors.create('PEER_FAILED', `entries ${first} to ${last} are not here`)
    const given: Wanted = { first: found.first, last: found.last }
    return { meta: given, payload: found.bytes }
  }
}
