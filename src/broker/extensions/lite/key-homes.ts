/**
 * Keeps the messages of a key in one broker group, its home, wherever producers send them. The home is
 * the group that has messages of the key, so nothing else is stored. Before a group stores the first message of a key,
 * it asks the topic's other groups whether they have the key.
 */
import { sleep } from '../../../lib/clock.ts'
import { errorCode, errorMessage } from '../../../lib/errors.ts'
import { isLiteQueue } from '../../../message/logical-queues.ts'
import { SystemTopic, topicKind } from '../../../message/topic-name.ts'
import type { Leading } from '../../foundation/tasks/terms.ts'
import type { RequestOf, ResultOf } from '../../foundation/api/operation.ts'
import { type Scope, whileSeveral, within } from '../../foundation/common/scopes.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { isLiteTopic } from '../../foundation/metadata/topics.ts'
import { busy } from '../../foundation/replication/proposal-outcomes.ts'
import type { GroupTopics } from '../../management/health/group-topics.ts'
import type { PreparedSend } from '../../messaging/produce/prepared-send.ts'
import type { WriteGuard } from '../../messaging/produce/write-guards.ts'
import type { Expiration } from './expiration.ts'
import { liteOperations } from './operations.ts'

export interface KeyHomesDeps extends Foundation {
  readonly groupTopics: GroupTopics
}

export interface Home {
  readonly brokerName: string
  readonly queues: number
}

/** Reserves a key for the sends that have not reached the log yet. */
interface Claim {
  sends: number
  /** Set until the key is known to belong here. Resolves with undefined if it does. */
  search: Promise<Home | undefined> | undefined
  /** Another group has claimed the key during the search, which must therefore be repeated. */
  hasYielded: boolean
}

type ClaimKey = typeof liteOperations.claimLiteKey

/** Below the 3 s timeout of stock clients, so that they learn that a send was not stored. */
const SEARCH_MS = 2_000
const POLL_MS = 50

export class KeyHomes implements WriteGuard {
  readonly scope: Scope
  readonly #deps: KeyHomesDeps
  readonly #expiration: Expiration
  /** By logical queue. */
  readonly #claims: Leading<Map<string, Claim>>

  constructor(deps: KeyHomesDeps, expiration: Expiration) {
    this.#deps = deps
    this.#expiration = expiration
    this.#claims = deps.terms.local(() => new Map())
    const { brokerGroups, topics, identity } = deps
    this.scope = within(whileSeveral(brokerGroups), (topic) => {
      const config = topics.get(topic)
      return config !== undefined && isLiteTopic(config) && topicKind(topic, [identity]) === 'user'
    })
  }

  /** Refuses a send whose key is not known to belong to this group. It is the last check, and covers every protocol. */
  refusalOfWrite(send: PreparedSend): Error | undefined {
    const topic = send.topic?.topicName
    if (topic === undefined || this.#isAlone(topic)) return undefined
    const name = keysOf(send).find((one) => !this.#isHere(one))
    return name === undefined ? undefined : unknownHome(name, 'it has not been looked up')
  }

  /** Whether other groups may have keys of the topic. */
  isRouted(topic: string): boolean {
    return this.scope(topic) && !this.#isAlone(topic)
  }

  isShared(topic: string): boolean {
    return this.#othersWith(topic).length > 0
  }

  needsSearch(topic: string, name: string): boolean {
    return !this.#isHere(name) && !this.#isAlone(topic)
  }

  /**
   * Reserves a key until `release` is called. `search` is undefined if the key belongs here, and otherwise finds its
   * home.
   */
  claim(topic: string, name: string): Pick<Claim, 'search'> & { readonly release: () => void } {
    // A deposed leader reserves nothing, so `refusalOfWrite` refuses the send even if it leads again by then.
    const claims = this.#claims.current ?? new Map<string, Claim>()
    const claim = claims.get(name) ?? { sends: 0, search: undefined, hasYielded: false }
    const drop = (): void => void (claims.get(name) === claim && claims.delete(name))
    if (claim.sends++ === 0 && this.needsSearch(topic, name)) {
      claim.search = this.#search(topic, name, claim).finally(() => claim.search && drop())
    }
    claims.set(name, claim)
    return { search: claim.search, release: () => void (--claim.sends === 0 && drop()) }
  }

  async answer({ topic, name, from }: RequestOf<ClaimKey>): Promise<ResultOf<ClaimKey>> {
    const { leadership, cluster, flushBarrier, topics, identity } = this.#deps
    const decide = async (): Promise<ResultOf<ClaimKey>> => {
      await leadership.readBarrier()
      const queues = topics.get(topic)?.writeQueueNums ?? 0
      const claim = this.#claims.current?.get(name)
      // If two groups search at once, the one whose name sorts first gets the key.
      if (this.#isHere(name) || (claim !== undefined && identity.brokerName < from)) return { state: 'held', queues }
      if (claim !== undefined) claim.hasYielded = true
      // Answer 'unknown' if this group does not know yet that `from` has the topic. It would not ask `from` before it
      // stores the key itself, so both groups could end up with the key.
      return { state: this.#othersWith(topic).includes(from) ? 'free' : 'unknown', queues }
    }
    if (!cluster.isLeaving()) return decide()
    if (this.#isHere(name)) await this.#expiration.release(topic, name)
    return flushBarrier.before(decide)
  }

  async #search(topic: string, name: string, claim: Claim): Promise<Home | undefined> {
    const { clock } = this.#deps
    for (const endMs = clock.monotonicMs() + SEARCH_MS; ; await sleep(clock, POLL_MS)) {
      claim.hasYielded = false
      const found = await this.#survey(topic, name, Math.max(POLL_MS, endMs - clock.monotonicMs()))
      if (typeof found === 'object') return found
      if (found === undefined && !claim.hasYielded) {
        claim.search = undefined
        return undefined
      }
      if (clock.monotonicMs() >= endMs) throw unknownHome(name, found ?? 'another group is claiming it')
    }
  }

  /**
   * Asks the topic's other groups for the key. Resolves with the home as soon as a group says that it has the key, with
   * a reason if a home cannot be ruled out, or with undefined if the key is free.
   */
  #survey(topic: string, name: string, timeoutMs: number): Promise<Home | string | undefined> {
    const { otherGroups, groupTopics, identity } = this.#deps
    const from = identity.brokerName
    // This group must itself be in the cluster-wide list of the topic's groups. All groups see that list change in the
    // same order, so of any two listed groups, the one that was added later knows the other and asks it.
    const ownDoubt = groupTopics.mayHave(from, topic)
      ? undefined
      : `the metadata group has not recorded that ${from} has the topic`
    return new Promise((resolve, reject) => {
      const ask = async (brokerName: string): Promise<string | undefined> => {
        try {
          const { state, queues } = await otherGroups.call(
            brokerName,
            liteOperations.claimLiteKey,
            { topic, name, from },
            timeoutMs,
          )
          if (state === 'held') resolve({ brokerName, queues })
          return state === 'unknown' ? `${brokerName} has outdated metadata` : undefined
        } catch (error) {
          if (errorCode(error) === 'RMQ_ASSERTION') throw error
          return `${brokerName} did not respond (${errorMessage(error)})`
        }
      }
      Promise.all(this.#othersWith(topic).map(ask)).then((doubts) => resolve(doubts.find(Boolean) ?? ownDoubt), reject)
    })
  }

  #isHere(name: string): boolean {
    const { store, counters } = this.#deps
    const claim = this.#claims.current?.get(name)
    return (
      (claim !== undefined && claim.search === undefined) ||
      counters.isListing(name) ||
      store.logical.state(name) !== undefined
    )
  }

  #isAlone(topic: string): boolean {
    const { groupTopics, identity } = this.#deps
    return groupTopics.mayHave(identity.brokerName, topic) && this.#othersWith(topic).length === 0
  }

  #othersWith(topic: string): string[] {
    const { brokerGroups, groupTopics, identity } = this.#deps
    return brokerGroups
      .namesIn('active', 'draining')
      .filter((name) => name !== identity.brokerName && groupTopics.mayHave(name, topic))
  }
}

/**
 * The logical queues of the keys of a send. A half message has none, because its producer ends the transaction where it
 * sent it. The commit finds the key's home (`key-placement.ts`).
 */
export const keysOf = ({ names = [], draft }: PreparedSend): string[] =>
  draft.topic === SystemTopic.transactionHalf ? [] : [...new Set(names.filter(isLiteQueue))]

const unknownHome = (name: string, reason: string): Error =>
  busy(`another broker group may have earlier messages of ${name}: ${reason}; retry later`)
