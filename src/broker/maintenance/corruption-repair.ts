/**
 * Repairs corruption in the durable part of the log, which is never truncated or served. The entries are fetched from a
 * peer, verified against this node's indexes and terms, and rewritten in place (FAST'18, "Protocol-Aware Recovery"). If
 * no peer still has entries that this node must apply, it needs a snapshot from the leader (`Fitness.stuckAt`). Entries
 * that no other node ever had are handled by `lost-entries.ts`.
 */
import type { Clock, Timer } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import { isCount, struct } from '../../lib/guards.ts'
import type { Log } from '../../lib/log.ts'
import type { BadRange, EntryBytes } from '../../store/index.ts'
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

/** The result of asking a peer for corrupt entries: repaired, unavailable for now, or its log ends before them. */
type Answer = 'repaired' | 'unavailable' | 'endsBefore'

const isWanted = struct<Wanted>({ first: isCount, last: isCount })

export class CorruptionRepair {
  readonly #deps: CorruptionRepairDeps
  readonly #timer: Timer
  #isRunning = false
  #closed = false
  /** The unrepairable index that was last logged. */
  #toldStuckAt = 0

  constructor(deps: CorruptionRepairDeps) {
    this.#deps = deps
    deps.peers.handle(METHOD, (_from, meta) => this.#give(meta))
    this.#timer = deps.clock.every(PERIOD_MS, () => void this.run())
  }

  /** Tries each corrupt range once with every peer. Never rejects; the next run retries the rest. */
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
      if (answer === 'repaired') return
      answers.push(answer)
    }
    if (!this.#closed && answers.every((answer) => answer === 'endsBefore')) await lost.look(range, others)
  }

  /** Reports the ranges that no peer could repair. A sole voter must remain able to lead, so it reports none. */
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

  /** Logs once per index, because a node that is stuck here looks alive but serves nothing. */
  #tellStuck(index: number): void {
    if (index === this.#toldStuckAt) return
    this.#toldStuckAt = index
    const text =
      `committed entry ${index} is corrupt and no peer can currently supply it, so this node cannot apply later entries. If no copy ` +
      'exists, run raftmq recover --force-single-node to continue without it'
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
      // A peer may return only a prefix, leaving the rest marked corrupt. The log verifies what it receives.
      const { last: given } = fromPeer(isWanted, meta, 'repair response')
      if (given < first) return 'endsBefore'
      await log.repairEntries({ first, last: given, bytes: [payload] })
      logger.warn({ first, last: given, peer }, 'repaired corrupt entries from a peer')
      return 'repaired'
    } catch (error) {
      logger.debug({ first, last, peer, reason: errorMessage(error) }, 'failed to repair corrupt entries')
      return 'unavailable'
    }
  }

  async #give(meta: unknown): ReturnType<ServiceHandler> {
    const { log } = this.#deps
    const { first, last } = fromPeer(isWanted, meta, 'repair request')
    // The requester's log may be longer than this one. An empty range signals that this log ends earlier.
    const end = Math.min(last, log.end.index)
    if (first > end) return { meta: { first, last: first - 1 } satisfies Wanted }
    const found = await log.read(first, end, MAX_BYTES)
    if (found === undefined)
      throw peerErrors.create('PEER_FAILED', `entries ${first} to ${last} are not available on this node`)
    const given: Wanted = { first: found.first, last: found.last }
    return { meta: given, payload: found.bytes }
  }
}
