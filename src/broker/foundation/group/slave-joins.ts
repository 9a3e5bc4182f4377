/**
 * Admits slaves to a master's group as learners and assigns their ids. An id belongs to a data directory: a slave keeps
 * its id when its address changes, and a slave with an empty directory gets a new id that replaces the learner
 * previously at its address.
 */
import type { Clock } from '../../../lib/clock.ts'
import { errorCode } from '../../../lib/errors.ts'
import { lruCache } from '../../../lib/lru-cache.ts'
import { hasId, highestNumber } from '../../../raft/membership/removed-ids.ts'
import { brokerError } from '../common/errors.ts'
import type { Fitness } from './fitness.ts'
import type { MemberList, Members } from './members.ts'

export interface SlaveJoinsDeps {
  readonly members: Members
  readonly fitness: Fitness
  /** The group's cluster id. */
  readonly clusterId: () => string | null
  /** False in a Raft group, where an operator adds members. */
  readonly isMaster: boolean
  readonly clock: Clock
}

export interface Slave {
  /** Undefined if the data directory is empty. */
  readonly id: string | undefined
  readonly clusterId: string | undefined
  /** The `host:port` at which the master reaches the slave. */
  readonly peerAddress: string
}

/** The id last assigned to an address. */
interface Assignment {
  readonly id: string
  readonly atMs: number
  /** Minimum time before the address is assigned another id. */
  readonly backoffMs: number
}

/** Maximum number of queued joins. Further ones are rejected with `BROKER_BUSY`. */
const MAX_WAITING = 16
/** Maximum number of addresses whose last id is remembered. */
const ASSIGNMENTS_MAX = 64
/**
 * Backoff between ids for a slave that keeps joining with an empty directory, such as one in a crash loop, because each
 * new id is a replicated membership change. The second id is assigned immediately; then the delay doubles.
 */
const BACKOFF_MS = 1_000
const BACKOFF_MAX_MS = 60_000
/** When the group is full, a slave that has been unreachable for this long is removed to admit a new one. */
const EVICT_AFTER_MS = 600_000

export class SlaveJoins {
  readonly #deps: SlaveJoinsDeps
  /**
   * By address. A slave that timed out before it received its id, for example because of a slow disk, gets the same id
   * when it asks again.
   */
  readonly #assignments = lruCache<string, Assignment>(ASSIGNMENTS_MAX)
  #last: Promise<unknown> = Promise.resolve()
  #waiting = 0

  constructor(deps: SlaveJoinsDeps) {
    this.#deps = deps
  }

  /**
   * Adds the slave as a learner unless it already is one, and resolves with its id. Joins run one at a time. Rejects
   * with `BROKER_REMOVED` for a removed id, `BROKER_REJECTED`, `BROKER_BUSY`, or the errors of `Members.change`.
   */
  async join(slave: Slave): Promise<string> {
    const { isMaster, clusterId } = this.#deps
    if (!isMaster) {
      throw brokerError(
        'BROKER_REJECTED',
        'this is a Raft group and does not accept slaves; to add a node, see raftmq member add --help',
      )
    }
    if (slave.clusterId !== undefined && slave.clusterId !== clusterId()) {
      throw brokerError(
        'BROKER_REJECTED',
        `the slave's log belongs to cluster ${slave.clusterId}, but the master's cluster is ${clusterId() ?? '?'}`,
      )
    }
    if (this.#waiting >= MAX_WAITING) {
      throw brokerError('BROKER_BUSY', `${this.#waiting} slaves are joining; retry later`)
    }
    this.#waiting++
    const joined = this.#last.then(() => this.#join(slave))
    this.#last = joined.catch(() => undefined)
    try {
      return await joined
    } finally {
      this.#waiting--
    }
  }

  async #join({ id, peerAddress }: Slave): Promise<string> {
    const { members, fitness } = this.#deps
    if (id !== undefined) {
      if (hasId(members.list().removed, id)) {
        throw brokerError('BROKER_REMOVED', `${id} was permanently removed from the group`)
      }
      await members.change({ kind: 'move', id, peerAddress }, fitness)
      return id
    }
    const previous = members.list().members.find((row) => row.role === 'learner' && row.peerAddress === peerAddress)
    const last = this.#assignments.get(peerAddress)
    const isUnclaimed = previous?.matchIndex === 0 && previous.id === last?.id
    const assignment = isUnclaimed ? last : this.#next(last)
    if (previous !== undefined && !isUnclaimed) await members.change({ kind: 'remove', id: previous.id }, fitness)
    this.#assignments.set(peerAddress, assignment)
    const add = (): Promise<void> => members.change({ kind: 'add', id: assignment.id, peerAddress }, fitness)
    await add().catch(async (error: unknown) => {
      // A slave on ephemeral storage rejoins with a new address and id after each restart, so stale learners
      // accumulate.
      const stale = errorCode(error) === 'RAFT_TOO_MANY_MEMBERS' ? longestUnreachable(members.list()) : undefined
      if (stale === undefined) throw error
      await members.change({ kind: 'remove', id: stale }, fitness)
      await add()
    })
    return assignment.id
  }

  /** The next id for an address whose previous assignment was `last`. Throws `BROKER_BUSY` during the backoff. */
  #next(last: Assignment | undefined): Assignment {
    const { members, clock } = this.#deps
    const id = nextId(members.list())
    const atMs = clock.monotonicMs()
    if (last === undefined || atMs - last.atMs > 2 * BACKOFF_MAX_MS) return { id, atMs, backoffMs: 0 }
    // The previous id was never added, because the group was full or another change was in progress.
    if (last.id === id) return last
    if (atMs - last.atMs < last.backoffMs) {
      throw brokerError('BROKER_BUSY', 'the slave keeps joining with an empty data directory; retry later for a new id')
    }
    return { id, atMs, backoffMs: Math.min(Math.max(BACKOFF_MS, 2 * last.backoffMs), BACKOFF_MAX_MS) }
  }
}

/** An id higher than any the group has ever used. */
function nextId({ members, removed }: MemberList): string {
  return `n${highestNumber([...members.map(({ id }) => id), ...removed]) + 1}`
}

function longestUnreachable({ members }: MemberList): string | undefined {
  const stale = members.filter(({ role, lastContactMs }) => role === 'learner' && lastContactMs > EVICT_AFTER_MS)
  return stale.sort((a, b) => b.lastContactMs - a.lastContactMs)[0]?.id
}
