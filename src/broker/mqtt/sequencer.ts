/**
 * Turns MQTT requests into log entries, one entry at a time. Whether a record is appended depends on the table: a repeated
 * QoS 2 publish and a will that was already sent must not be. Each request is therefore planned while no other entry of this
 * table is in flight, and an entry holds at most one request per client. Requests that arrive meanwhile share the next entry.
 */
import { type Clock, oncePerTurn } from '../../lib/clock.ts'
import { errorCode, toError } from '../../lib/errors.ts'
import { brokerError } from '../common/errors.ts'
import type { SharedEntry, WritePath } from '../produce/write-path.ts'
import { type Change, mqttCommand } from './table.ts'

export interface Entry {
  readonly changes: Change[]
  readonly records: SharedEntry
  /** How much the changes so far increase the table's `sessionBytes` and its retained bytes. */
  sessionBytes: number
  retainedBytes: number
}

export interface Job {
  /** The session that it changes, if any. */
  readonly clientId: string | undefined
  readonly bytes: number
  /** Adds to `entry`. It may throw only before it has done so. */
  plan(entry: Entry): void
  /** Without an error, the entry is applied and no later one is planned yet. */
  done(error: Error | undefined): void
}

export interface SequencerDeps {
  readonly writePath: Pick<WritePath, 'openEntry'>
  readonly clock: Clock
  readonly fatal: (error: Error) => void
  readonly options: { readonly maxInFlightBytes: number }
}

const ENTRY_BYTES = 1 << 20
/** Makes small jobs count, so that an entry's size bounds the time to plan it. */
const JOB_BYTES = 512

export class Sequencer {
  readonly #deps: SequencerDeps
  readonly #schedule: () => void
  #jobs: Job[] = []
  #bytes = 0
  #isBusy = false
  /** An entry has timed out and may still commit. */
  #isUncertain = false

  constructor(deps: SequencerDeps) {
    this.#deps = deps
    this.#schedule = oncePerTurn(deps.clock, () => {
      if (!this.#isBusy && this.#jobs.length > 0) this.#run().catch((error: unknown) => deps.fatal(toError(error)))
    })
  }

  submit(job: Job): void {
    if (this.#bytes > this.#deps.options.maxInFlightBytes)
      return job.done(brokerError('BROKER_BUSY', `${this.#bytes} bytes of MQTT requests are waiting for the log`))
    this.#jobs.push(job)
    this.#bytes += JOB_BYTES + job.bytes
    this.#schedule()
  }

  async #run(): Promise<void> {
    this.#isBusy = true
    // Once an empty entry is applied, every earlier one is either applied or lost.
    const failure = this.#isUncertain ? await this.#propose([], this.#deps.writePath.openEntry()) : undefined
    if (failure === undefined) {
      this.#isUncertain = false
      await this.#commit(this.#take())
    } else {
      this.#bytes = 0
      for (const job of this.#jobs.splice(0)) job.done(failure)
    }
    this.#isBusy = false
    this.#schedule()
  }

  async #commit(jobs: readonly Job[]): Promise<void> {
    const entry: Entry = { changes: [], records: this.#deps.writePath.openEntry(), sessionBytes: 0, retainedBytes: 0 }
    const rejections = new Map<Job, Error>()
    for (const job of jobs) {
      try {
        job.plan(entry)
      } catch (error) {
        if (errorCode(error) === 'RMQ_ASSERTION') throw error
        rejections.set(job, toError(error))
      }
    }
    // Even an empty entry is proposed: it confirms that the jobs saw the state of the current leader.
    const failure = await this.#propose(entry.changes, entry.records)
    for (const job of jobs) job.done(failure ?? rejections.get(job))
  }

  async #propose(changes: readonly Change[], records: SharedEntry): Promise<Error | undefined> {
    try {
      await records.store(mqttCommand(changes))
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
    let bytes = 0
    for (const job of this.#jobs) {
      if (bytes >= ENTRY_BYTES || (job.clientId !== undefined && clients.has(job.clientId))) left.push(job)
      else {
        taken.push(job)
        clients.add(job.clientId)
        bytes += JOB_BYTES + job.bytes
      }
    }
    this.#jobs = left
    this.#bytes -= bytes
    return taken
  }
}
