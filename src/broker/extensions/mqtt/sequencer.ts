/**
 * Turns MQTT requests into log entries. Whether a record is appended depends on the client's session: a repeated QoS 2
 * publish and a will that was already sent must not be. A request is therefore planned only while no entry in flight
 * changes that session. The requests of other clients do not wait for it, and those that arrive while the pipeline is
 * full share the next entry.
 */
import { oncePerTurn } from '../../../lib/clock.ts'
import { errorCode, toError } from '../../../lib/errors.ts'
import { FairShares } from '../../../lib/fair-shares.ts'
import { busy } from '../../foundation/common/errors.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { notLeader } from '../../foundation/replication/proposal-outcomes.ts'
import type { InTerm } from '../../foundation/tasks/terms.ts'
import type { SharedEntry, WritePath } from '../../messaging/produce/write-path.ts'
import { type Change, mqttCommands } from './table.ts'
import type { Growth } from '../../foundation/common/budgets.ts'
import { BROKER_OWNER } from '../../foundation/limits/owner.ts'
import type { Reservation } from '../../foundation/limits/row-owners.ts'
import type { Placements } from '../protocol-state/placements.ts'

export interface Entry {
  readonly changes: Change[]
  readonly records: SharedEntry
  /** Holds room for the current job in its owner's budgets. Returns `BROKER_LIMIT_EXCEEDED` if there is none. */
  readonly reserve: (growth: Growth) => Error | undefined
}

export interface Job {
  /** The session that it changes, if any. */
  readonly clientId: string | undefined
  /**
   * Whether it publishes a message with an idempotency key. Such jobs read and change the deduplication window, so they
   * wait for each other even if they are of different clients.
   */
  readonly isKeyed?: boolean
  /** The user who is charged for what it adds. Each user gets an equal share of the waiting jobs and of each entry. */
  readonly owner?: string | undefined
  readonly bytes: number
  /** Adds the job's changes and records to `entry`. It may throw only before it has added any. */
  plan(entry: Entry): void
  /**
   * Called with the outcome. If there is no error, the entry is applied, and no later job of the session is planned
   * yet.
   */
  done(error: Error | undefined): void
}

export interface SequencerDeps extends Foundation {
  readonly writePath: WritePath
  readonly placements: Placements
}

const ENTRY_BYTES = 1 << 20
/** Added to the size of every job, so that the size limit of an entry also bounds the time to plan many small jobs. */
const JOB_BYTES = 512
/**
 * The most entries in flight. Allowing more would spread the same jobs over smaller entries, each of which has a fixed
 * cost on every replica.
 */
const ENTRIES_MAX = 2

export class Sequencer {
  readonly #deps: InTerm<SequencerDeps>
  readonly #schedule: () => void
  #jobs: Job[] = []
  #bytes = new FairShares()
  /** The jobs of each entry in flight. */
  readonly #inFlight = new Set<readonly Job[]>()
  /** An entry has timed out and may still commit. */
  #isUncertain = false

  constructor(deps: InTerm<SequencerDeps>) {
    this.#deps = deps
    this.#schedule = oncePerTurn(deps.clock, () => {
      if (this.#mayStart) this.#run().catch((error: unknown) => deps.fatal(toError(error)))
    })
  }

  submit(job: Job): void {
    const { owner = BROKER_OWNER } = job
    if (!this.#bytes.fits(owner, 0, this.#deps.options.maxInFlightBytes)) {
      return job.done(busy(`${this.#bytes.total} bytes of MQTT requests are waiting for the log`, 'inFlightBytes'))
    }
    this.#jobs.push(job)
    this.#bytes.add(owner, JOB_BYTES + job.bytes)
    this.#schedule()
  }

  /**
   * A second entry starts only once it would be as large as the one in flight, because the fixed cost of a small entry
   * outweighs the lower latency.
   */
  get #mayStart(): boolean {
    if (this.#inFlight.size >= (this.#isUncertain ? 1 : ENTRIES_MAX)) return false
    const [first] = this.#inFlight
    return this.#jobs.length > 0 && (this.#jobs.length >= (first?.length ?? 0) || this.#bytes.total >= ENTRY_BYTES)
  }

  async #run(): Promise<void> {
    const { term, placements } = this.#deps
    // The write path is not bound to the term. Nothing is awaited between this check and the proposal.
    const refusal = term.isCurrent
      ? placements.refusal('mqtt', 'write')
      : notLeader('this node is no longer the leader')
    if (refusal !== undefined) return this.#failAll(refusal)
    const isUncertain = this.#isUncertain
    const jobs = isUncertain ? [] : this.#take()
    if (jobs.length === 0 && !isUncertain) return
    this.#inFlight.add(jobs)
    if (isUncertain) {
      // Find out what became of the entry that timed out: once an empty entry is applied, every earlier entry is either
      // applied or lost for good.
      const failure = await this.#propose([], this.#deps.writePath.openEntry())
      if (failure === undefined) this.#isUncertain = false
      else this.#failAll(failure)
    } else {
      if (this.#jobs.length > 0) this.#schedule()
      await this.#commit(jobs)
    }
    this.#inFlight.delete(jobs)
    this.#schedule()
  }

  #failAll(error: Error): void {
    this.#bytes = new FairShares()
    for (const job of this.#jobs.splice(0)) job.done(error)
  }

  async #commit(jobs: readonly Job[]): Promise<void> {
    const reservations: Reservation[] = []
    let owner = BROKER_OWNER
    let payer = BROKER_OWNER
    const reserve = (growth: Growth): Error | undefined => {
      const reservation = this.#deps.owners.reserve(owner, growth)
      if (reservation instanceof Error) return reservation
      reservations.push(reservation)
      return undefined
    }
    const entry: Entry = { changes: [], records: this.#deps.writePath.openEntry(), reserve }
    const rejections = new Map<Job, Error>()
    for (const job of jobs) {
      owner = job.owner ?? BROKER_OWNER
      if (owner !== payer) {
        payer = owner
        entry.changes.push(['charge', owner])
      }
      try {
        job.plan(entry)
      } catch (error) {
        if (errorCode(error) === 'RMQ_ASSERTION') throw error
        rejections.set(job, toError(error))
      }
    }
    // Even an empty entry is proposed: it confirms that the jobs saw the state of the current leader.
    const failure = await this.#propose(entry.changes, entry.records)
    // Releasing is safe even if the outcome is unknown, because no further job is planned until it is known.
    for (const reservation of reservations) reservation.release()
    for (const job of jobs) job.done(failure ?? rejections.get(job))
  }

  async #propose(changes: readonly Change[], records: SharedEntry): Promise<Error | undefined> {
    try {
      await records.store(mqttCommands.change(changes))
      return undefined
    } catch (error) {
      if (errorCode(error) === 'RMQ_ASSERTION') throw error
      if (errorCode(error) === 'BROKER_OUTCOME_UNKNOWN') this.#isUncertain = true
      return toError(error)
    }
  }

  #take(): Job[] {
    const taken: Job[] = []
    const left: Job[] = []
    const clients = new Set<string | undefined>()
    let isKeyedInFlight = false
    for (const jobs of this.#inFlight) {
      for (const { clientId, isKeyed = false } of jobs) {
        clients.add(clientId)
        isKeyedInFlight ||= isKeyed
      }
    }
    const bytes = new FairShares()
    const shareBytes = ENTRY_BYTES / this.#bytes.owners
    for (const job of this.#jobs) {
      const { clientId, owner = BROKER_OWNER } = job
      // A large job gets an entry of its own, so that no other fails with it if it is too large.
      const fits = taken.length === 0 || bytes.total + JOB_BYTES + job.bytes <= ENTRY_BYTES
      const mustWait = (clientId !== undefined && clients.has(clientId)) || (isKeyedInFlight && job.isKeyed === true)
      if (!fits || bytes.of(owner) >= shareBytes || mustWait) left.push(job)
      else {
        taken.push(job)
        bytes.add(owner, JOB_BYTES + job.bytes)
        this.#bytes.add(owner, -JOB_BYTES - job.bytes)
      }
      if (bytes.total < ENTRY_BYTES) clients.add(clientId)
    }
    this.#jobs = left
    return taken
  }
}
