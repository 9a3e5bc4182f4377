/**
 * Finds the leases of one kind whose holder has been silent for too long, across elections
 * (docs/reference/failover.md#leases-and-timeouts).
 *
 * Renewals are not replicated, so a new leader must assume that each lease has just been renewed, and repeated
 * elections would keep the lease of a dead holder forever. A leader therefore records in the log
 * for how long a holder has been silent, and the next leader continues from that time. A recorded time never exceeds
 * the true silence, and a renewal is confirmed only once the record has been removed from the table.
 */
import { type Clock, nextTurn } from '../../../lib/clock.ts'
import { errorCode } from '../../../lib/errors.ts'
import { Liveness, type LivenessDeps } from '../../../lib/liveness.ts'
import { workMeter } from '../../../lib/pacing.ts'
import { brokerError } from '../common/errors.ts'
import type { Proposals } from '../common/ports.ts'
import { type LeaseSilences, type Silence, silenceCommands } from './silences.ts'

export interface LeaseWatcherDeps {
  readonly leaseSilences: LeaseSilences
  /** Never forwards to another node, because a record states what this leader has observed. */
  readonly proposals: Proposals
  readonly clock: Clock
}

export interface LeaseKind<Lease> extends Omit<LivenessDeps<Lease>, 'clock'> {
  /** Part of the stored format. It must not contain `@`. */
  readonly name: string
  readonly idOf: (lease: Lease) => string
}

/** The state of one period of leadership. */
interface Watch<Lease extends object> {
  /** The leases that this leader has inherited and not heard from. */
  readonly unheard: WeakSet<Lease>
  /** By id, the leases whose silence is recorded, or is being recorded, and has not ended. */
  readonly silent: Map<string, Lease>
  /**
   * The ids whose silence has ended. Their records must be removed before the other records are lengthened, because one
   * command lengthens all records of a kind.
   */
  readonly ended: Set<string>
  /** The pending command that removes the records of all silences that end in this event loop turn. */
  removal: Promise<void> | undefined
  isRecording: boolean
}

const RECORD_PERIOD_MS = 1_000
const IDS_PER_COMMAND = 2_000
/**
 * The most silences that are newly recorded in one period. This limits the writes after an election in a group with
 * many leases. The remaining silences are recorded in later periods.
 */
const BEGUN_PER_PERIOD = 5 * IDS_PER_COMMAND
const UNITS_PER_LEASE = 2

export class LeaseWatcher<Lease extends object> {
  readonly #deps: LeaseWatcherDeps
  readonly #kind: LeaseKind<Lease>
  readonly #liveness: Liveness<Lease>
  #watch: Watch<Lease> | undefined
  /** The running time of `#liveness` up to which the records have been lengthened. */
  #recordedMs = 0

  constructor(deps: LeaseWatcherDeps, kind: LeaseKind<Lease>) {
    this.#deps = deps
    this.#kind = kind
    this.#liveness = new Liveness({
      ...kind,
      clock: deps.clock,
      checked: (expired) => {
        this.#record()
        kind.checked(expired)
      },
    })
  }

  /** Starts the checks, unless they are running. Only a ready leader may run them. */
  start(): void {
    if (this.#watch !== undefined) return
    const { name, idOf, peers } = this.#kind
    const watch: Watch<Lease> = {
      unheard: new WeakSet(),
      silent: new Map(),
      ended: new Set(),
      removal: undefined,
      isRecording: false,
    }
    this.#watch = watch
    this.#liveness.start()
    this.#recordedMs = this.#liveness.runningMs
    for (const lease of peers()) {
      if (this.#liveness.knows(lease)) continue
      const silentMs = this.#deps.leaseSilences.silentMs(name, idOf(lease))
      this.#liveness.heardFrom(lease, silentMs)
      watch.unheard.add(lease)
      if (silentMs !== undefined) watch.silent.set(idOf(lease), lease)
    }
  }

  stop(): void {
    this.#liveness.stop()
    this.#watch = undefined
  }

  /** Renews the lease, for a holder that does not rely on the outcome. */
  heardFrom(lease: Lease): void {
    this.renew(lease)?.catch(rethrowBug)
  }

  /**
   * Renews the lease. If this returns a promise, the renewal holds for later leaders only once that has resolved. It
   * rejects like `Proposals.command`.
   */
  renew(lease: Lease): Promise<void> | undefined {
    this.#liveness.heardFrom(lease)
    const watch = this.#watch
    if (watch === undefined) return undefined
    const id = this.#kind.idOf(lease)
    watch.unheard.delete(lease)
    if (watch.silent.delete(id) || this.#deps.leaseSilences.silentMs(this.#kind.name, id) !== undefined) {
      watch.ended.add(id)
    }
    if (!watch.ended.has(id)) return undefined
    return (watch.removal ??= nextTurn(this.#deps.clock).then(() => {
      watch.removal = undefined
      return this.#propose(watch, 0, [])
    }))
  }

  silentMs(lease: Lease): number {
    return this.#liveness.silentMs(lease)
  }

  #record(): void {
    const watch = this.#watch
    const elapsedMs = Math.floor(this.#liveness.runningMs - this.#recordedMs)
    if (watch === undefined || watch.isRecording || elapsedMs < RECORD_PERIOD_MS) return
    this.#recordedMs += elapsedMs
    watch.isRecording = true
    // If this fails, the records stay shorter than the silences, which is safe.
    void this.#recordAll(watch, elapsedMs)
      .catch(rethrowBug)
      .finally(() => {
        watch.isRecording = false
      })
  }

  /**
   * Updates the records of all leases. A silence is first recorded at half of the lease's timeout, which no live holder
   * reaches. An inherited lease that this leader has not heard from is recorded at once.
   */
  async #recordAll(watch: Watch<Lease>, elapsedMs: number): Promise<void> {
    const { leaseSilences, clock } = this.#deps
    const { name, idOf, peers, timeoutMs } = this.#kind
    const spend = workMeter(clock)
    const begun: Silence[] = []
    const continuing = new Set<string>()
    let isAging = false
    for (const lease of peers()) {
      const pause = spend(UNITS_PER_LEASE)
      if (pause !== undefined) await pause
      const id = idOf(lease)
      const silentMs = Math.floor(this.silentMs(lease))
      const recordedMs = watch.silent.get(id) === lease ? leaseSilences.silentMs(name, id) : undefined
      if (recordedMs !== undefined) isAging ||= recordedMs <= timeoutMs(lease)
      else if (begun.length >= BEGUN_PER_PERIOD || watch.ended.has(id)) continue
      else if (watch.unheard.has(lease) || silentMs > timeoutMs(lease) / 2) {
        begun.push([id, silentMs])
        watch.silent.set(id, lease)
      } else continue
      continuing.add(id)
    }
    for (const id of [...leaseSilences.ids(name), ...watch.silent.keys()]) {
      const pause = spend()
      if (pause !== undefined) await pause
      if (continuing.has(id)) continue
      watch.silent.delete(id)
      watch.ended.add(id)
    }
    // A holder may have renewed its lease during a pause.
    const stillSilent = begun.filter(([id]) => watch.silent.has(id))
    if (isAging || stillSilent.length + watch.ended.size > 0) await this.#propose(watch, elapsedMs, stillSilent)
  }

  /**
   * Removes the records of the silences that have ended, and lengthens the others only if that fits in the same
   * command.
   */
  async #propose(watch: Watch<Lease>, elapsedMs: number, begun: readonly Silence[]): Promise<void> {
    if (watch !== this.#watch) throw brokerError('BROKER_NOT_LEADER', 'leadership changed before the lease was renewed')
    const ended = [...watch.ended]
    const proposed: Promise<unknown>[] = []
    for (let at = 0; at < Math.max(ended.length, begun.length, Math.min(1, elapsedMs)); at += IDS_PER_COMMAND) {
      const some = ended.slice(at, at + IDS_PER_COMMAND)
      const others = begun.slice(at, at + IDS_PER_COMMAND)
      const agedMs = at === 0 && ended.length <= IDS_PER_COMMAND ? elapsedMs : 0
      const record = silenceCommands.record({ kind: this.#kind.name, ended: some, elapsedMs: agedMs, begun: others })
      proposed.push(this.#deps.proposals.commandWithRecords(record, []))
    }
    await Promise.all(proposed)
    for (const id of ended) watch.ended.delete(id)
  }
}

/** Ignores every error except a failed assertion. For proposals that may be lost, because a later one replaces them. */
export function rethrowBug(error: unknown): void {
  if (errorCode(error) === 'RMQ_ASSERTION') throw error
}
