/**
 * Slaves of a master: each asks to be a learner of its group, and is given an id. An id belongs to one disk: a slave that
 * knows its id keeps it wherever it is reached, and one that comes with an empty disk gets a new one in the place of the
 * learner that was reached where it is.
 */
import type { Clock } from '../../lib/clock.ts'
import { errorCode } from '../../lib/errors.ts'
import { forgetOldest } from '../../lib/evict-oldest.ts'
import type { MemberChange } from '../../raft/membership/member-change.ts'
import { hasId, highestNumber } from '../../raft/membership/removed-ids.ts'
import { refusal } from '../common/errors.ts'
import type { MemberList } from './members.ts'

export interface SlaveJoinsDeps {
  readonly members: {
    list(): MemberList
    change(change: MemberChange): Promise<void>
  }
  /** The cluster of the group. */
  readonly clusterId: () => string | null
  /** False for a member of a group that votes: nodes are added to that by an operator. */
  readonly isMaster: boolean
  readonly clock: Pick<Clock, 'monotonicMs'>
}

export interface Slave {
  /** Undefined for an empty disk. */
  readonly id: string | undefined
  readonly clusterId: string | undefined
  /** `host:port` where its master reaches it. */
  readonly place: string
}

/** The last id that a place was given. */
interface Given {
  readonly id: string
  readonly atMs: number
  /** For so long it is given no other one. */
  readonly pauseMs: number
}

/** Slaves that wait for each other's change: more are told to come again. */
const MAX_WAITING = 16
/** Places whose last id is remembered. */
const GIVEN_MAX = 64
/**
 * Between the ids of a slave that comes without its disk again and again, as one that crashes at each start: each is a change of members,
 * in the log of all. The second one is given at once, and after that the pause doubles.
 */
const PAUSE_MS = 1_000
const PAUSE_MAX_MS = 60_000
/** Who was silent for so long makes room for another slave where the group has all the members that it can have. */
const AWAY_MS = 600_000

export class SlaveJoins {
  readonly #deps: SlaveJoinsDeps
  /** By place. It may not have come to the slave, which waits for less long than a slow disk may take. */
  readonly #given = new Map<string, Given>()
  #last: Promise<unknown> = Promise.resolve()
  #waiting = 0

  constructor(deps: SlaveJoinsDeps) {
    this.#deps = deps
  }

  /**
   * Makes it a learner, or finds that it is; one after the other. Resolves with its id. Rejects with `BROKER_REMOVED` for
   * an id that is out for good, `BROKER_REFUSED`, `BROKER_BUSY`, and as `Members.change`.
   */
  async join(slave: Slave): Promise<string> {
    const { isMaster, clusterId } = this.#deps
    if (!isMaster) throw refusal('BROKER_REFUSED', 'this group has members that vote: add nodes with raftmq member add')
    if (slave.clusterId !== undefined && slave.clusterId !== clusterId()) {
      throw refusal(
        'BROKER_REFUSED',
        `the slave holds a log of cluster ${slave.clusterId}, this is ${clusterId() ?? '?'}`,
      )
    }
    if (this.#waiting >= MAX_WAITING) throw refusal('BROKER_BUSY', `${this.#waiting} slaves are joining`)
    this.#waiting++
    const joined = this.#last.then(() => this.#join(slave))
    this.#last = joined.catch(() => undefined)
    try {
      return await joined
    } finally {
      this.#waiting--
    }
  }

  async #join({ id, place }: Slave): Promise<string> {
    const { members } = this.#deps
    if (id !== undefined) {
      if (hasId(members.list().removed, id)) throw refusal('BROKER_REMOVED', `${id} was removed, for good`)
      await members.change({ kind: 'move', id, place })
      return id
    }
    const before = members.list().members.find((row) => row.role === 'learner' && row.place === place)
    const last = this.#given.get(place)
    const isUnheard = before?.matchIndex === 0 && before.id === last?.id
    const given = isUnheard ? last : this.#next(last)
    if (before !== undefined && !isUnheard) await members.change({ kind: 'remove', id: before.id })
    this.#remember(place, given)
    const add = (): Promise<void> => members.change({ kind: 'add', id: given.id, place })
    await add().catch(async (error: unknown) => {
      // A slave without a disk that stays, as in a container, comes anew and elsewhere each time: those that it was add up.
      const away = errorCode(error) === 'RAFT_TOO_MANY_MEMBERS' ? longestAway(members.list()) : undefined
      if (away === undefined) throw error
      await members.change({ kind: 'remove', id: away })
      await add()
    })
    return given.id
  }

  /** An id for a place that was given `last` before. Throws BROKER_BUSY where that was too short a while ago. */
  #next(last: Given | undefined): Given {
    const { members, clock } = this.#deps
    const id = nextId(members.list())
    const atMs = clock.monotonicMs()
    if (last === undefined || atMs - last.atMs > 2 * PAUSE_MAX_MS) return { id, atMs, pauseMs: 0 }
    // It did not become a member: there was no room, or another change was under way.
    if (last.id === id) return last
    if (atMs - last.atMs < last.pauseMs) {
      throw refusal(
        'BROKER_BUSY',
        'it comes with an empty disk again and again, and is given another id a little later',
      )
    }
    return { id, atMs, pauseMs: Math.min(Math.max(PAUSE_MS, 2 * last.pauseMs), PAUSE_MAX_MS) }
  }

  #remember(place: string, given: Given): void {
    this.#given.delete(place)
    this.#given.set(place, given)
    forgetOldest(this.#given, GIVEN_MAX)
  }
}

/** Above every id that the group ever had. */
function nextId({ members, removed }: MemberList): string {
  return `n${highestNumber([...members.map(({ id }) => id), ...removed]) + 1}`
}

function longestAway({ members }: MemberList): string | undefined {
  const away = members.filter(({ role, lastContactMs }) => role === 'learner' && lastContactMs > AWAY_MS)
  return away.sort((a, b) => b.lastContactMs - a.lastContactMs)[0]?.id
}
