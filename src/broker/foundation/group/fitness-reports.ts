/**
 * Exchanges reports with the other members, so that `Fitness` can tell a fault of one node from a fault that all share.
 * Reports use the service link and never wait for a disk. Raft's replies do, so a node with a hung disk may send none.
 */
import { arrayOf, type Guarded, isBoolean, isCount, maybe, shape, stringOf } from '../../../lib/guards.ts'
import { fromPeer } from '../peers/peer-wire.ts'
import type { Peers } from '../peers/peers.ts'

export const REPORTED_NAME_SERVERS_MAX = 16

const Report = shape({
  term: isCount,
  hasLeader: isBoolean,
  appliedIndex: isCount,
  /** A later release may add causes, so any short text is accepted. */
  fault: maybe(shape({ cause: stringOf(32), detail: stringOf(1_024) })),
  /** The name servers that answer the member. */
  nameServers: arrayOf(shape({ address: stringOf(300), isLocal: isBoolean })),
  /** The member's link to the leader of `term` is so slow that it is almost unusable (`SlowLeader`). */
  isLeaderFaint: maybe(isBoolean),
  /** The member lacks CPU time, which explains late answers. */
  isStarved: maybe(isBoolean),
  /** Whether a load balancer checks the member's health regularly. */
  isChecked: maybe(isBoolean),
  /** The member to which this one has recently transferred leadership at the request of an administrator. */
  chosenLeader: maybe(stringOf(64)),
  /** How long a write has recently waited for the member's disk. Absent if it has a symptom other than a slow disk. */
  flushMs: maybe(isCount),
  /** See `Handover`. */
  backoffMs: maybe(isCount),
})
export type Report = Guarded<typeof Report>

export interface FitnessReportsDeps {
  readonly peers: Peers
  readonly own: () => Report
  /** A clock that stands still while this process is paused. */
  readonly nowMs: () => number
  /** How long a report is fresh, and how long a request waits. */
  readonly lifetimeMs: number
}

interface Member {
  report: Report | undefined
  reportedAtMs: number
  /** When the oldest request since the last response was made. */
  askedAtMs: number | undefined
  isAsking: boolean
  /** How long its last answer took. */
  roundTripMs: number
  /** When its last request arrived. */
  calledAtMs: number
}

const METHOD = 'fitness'

export class FitnessReports {
  readonly #deps: FitnessReportsDeps
  readonly #members = new Map<string, Member>()

  constructor(deps: FitnessReportsDeps) {
    this.#deps = deps
    deps.peers.handle(METHOD, (from, meta) => {
      this.#record(from, fromPeer(Report, meta, 'fitness report'))
      this.#memberOf(from).calledAtMs = deps.nowMs()
      return Promise.resolve({ meta: deps.own() })
    })
  }

  get fresh(): Report[] {
    return this.within(this.#deps.lifetimeMs)
  }

  /** The last report of every member that has sent one in the last `ageMs`. */
  within(ageMs: number): Report[] {
    return [...this.#members.keys()].flatMap((id) => this.freshOf(id, ageMs) ?? [])
  }

  freshOf(id: string, ageMs = this.#deps.lifetimeMs): Report | undefined {
    const member = this.#members.get(id)
    return member !== undefined && this.#deps.nowMs() - member.reportedAtMs < ageMs ? member.report : undefined
  }

  /** For how long the member has answered no request. */
  unansweredMs(id: string): number {
    const nowMs = this.#deps.nowMs()
    return nowMs - (this.#members.get(id)?.askedAtMs ?? nowMs)
  }

  /**
   * The longer of `unansweredMs` and the member's last round trip. A slow member therefore still counts as slow after
   * it has answered, until it answers promptly.
   */
  delayMs(id: string): number {
    return Math.max(this.unansweredMs(id), this.#members.get(id)?.roundTripMs ?? 0)
  }

  /** For how long the member has made no request. Its requests use a connection that forwarded work does not fill. */
  quietMs(id: string): number {
    const nowMs = this.#deps.nowMs()
    return nowMs - (this.#members.get(id)?.calledAtMs ?? nowMs)
  }

  /** Starts an exchange with each of `ids` that has none in flight, and forgets the former members. */
  poll(ids: readonly string[]): void {
    const linked = this.#deps.peers.ids
    for (const id of this.#members.keys()) if (!linked.includes(id)) this.#members.delete(id)
    for (const id of ids) if (linked.includes(id) && !this.#memberOf(id).isAsking) this.exchange(id)
  }

  exchange(id: string): void {
    const { peers, own, nowMs, lifetimeMs } = this.#deps
    const member = this.#memberOf(id)
    member.askedAtMs ??= nowMs()
    // A member that cannot connect to this one can still answer, and say why.
    if (!peers.isConnected(id) && !peers.isReachable(id)) return
    const sentAtMs = nowMs()
    member.isAsking = true
    peers.request(id, { method: METHOD, meta: own(), timeoutMs: lifetimeMs }, (_error, response) => {
      member.isAsking = false
      if (Report(response?.meta)) {
        member.askedAtMs = undefined
        member.roundTripMs = nowMs() - sentAtMs
        this.#record(id, response.meta)
      }
    })
  }

  #record(id: string, report: Report): void {
    const member = this.#memberOf(id)
    member.report = { ...report, nameServers: report.nameServers.slice(0, REPORTED_NAME_SERVERS_MAX) }
    member.reportedAtMs = this.#deps.nowMs()
  }

  #memberOf(id: string): Member {
    return this.#members.getOrInsertComputed(id, () => ({
      report: undefined,
      reportedAtMs: 0,
      askedAtMs: undefined,
      isAsking: false,
      roundTripMs: 0,
      calledAtMs: this.#deps.nowMs(),
    }))
  }
}
