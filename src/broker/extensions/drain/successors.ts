/**
 * Finds the active groups that can take over the messages of a topic. It asks the groups rather than the name servers,
 * whose routes may also list groups of other clusters.
 */
import type { BrokerGroupState } from '../../../domain/contracts/cluster.ts'
import { javaHashCode } from '../../../message/tags-code.ts'
import type { ResultOf } from '../../foundation/api/operation.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { drainOperations, TOPICS_PER_CALL } from './operations.ts'

export interface Findings {
  /** The response of each group, in the order of the `groups` argument of `ask`. */
  readonly found: ReadonlyMap<string, ResultOf<typeof drainOperations.findTopics>>
  readonly unreachable: readonly string[]
}

const FRESH_MS = 5_000

export class Successors {
  readonly #deps: Foundation
  /** By topic, the groups that have it. */
  readonly #known = new Map<string, readonly string[]>()
  #responsive: readonly string[] = []
  #unreachable: readonly string[] = []
  #expiresMs = 0

  constructor(deps: Foundation) {
    this.#deps = deps
  }

  /** The other groups in one of `states`, sorted. */
  others(...states: BrokerGroupState[]): string[] {
    const { brokerGroups, identity } = this.#deps
    return brokerGroups
      .namesIn(...states)
      .filter((name) => name !== identity.brokerName)
      .sort()
  }

  /** Never rejects. */
  async ask(groups: readonly string[], topics: readonly string[], withGroups = false): Promise<Findings> {
    const askOne = async (name: string) => {
      const pages = []
      for (let at = 0; at === 0 || at < topics.length; at += TOPICS_PER_CALL) {
        const request = { topics: topics.slice(at, at + TOPICS_PER_CALL), withGroups }
        pages.push(await this.#deps.otherGroups.call(name, drainOperations.findTopics, request))
      }
      return [[name, pages.flat()] as const]
    }
    const found = new Map((await Promise.all(groups.map((name) => askOne(name).catch(() => [])))).flat())
    return { found, unreachable: groups.filter((name) => !found.has(name)) }
  }

  /** Refreshes the cache from which `of` answers for `topics`. Never rejects. */
  async lookUp(topics: Iterable<string>): Promise<void> {
    const { clock } = this.#deps
    const isExpired = clock.monotonicMs() >= this.#expiresMs
    const wanted = [...new Set(topics)].filter((topic) => isExpired || !this.#known.has(topic))
    if (wanted.length === 0 && !isExpired) return
    // Until the cache expires, skip the groups that did not respond. Each would delay every lookup by the timeout.
    const groups = this.others('active').filter((name) => isExpired || !this.#unreachable.includes(name))
    const { found, unreachable } = await this.ask(groups, wanted)
    if (isExpired) {
      this.#known.clear()
      this.#expiresMs = clock.monotonicMs() + FRESH_MS
    }
    this.#unreachable = isExpired ? unreachable : [...this.#unreachable, ...unreachable]
    this.#responsive = [...found.keys()]
    const holders = new Map(wanted.map((topic): [string, string[]] => [topic, []]))
    for (const [name, rows] of found) {
      for (const { topic, isWritable } of rows) if (isWritable) holders.get(topic)?.push(name)
    }
    for (const [topic, names] of holders) this.#known.set(topic, names)
  }

  /** An active group that had `topic` at the last lookup. It is the same for all messages of a queue. */
  of(topic: string, queueId = 0): string | undefined {
    return this.#choose(this.#known.get(topic) ?? [], javaHashCode(topic) + queueId)
  }

  /** An active group that responded to the last lookup. */
  any(): string | undefined {
    return this.#choose(this.#responsive, 0)
  }

  #choose(groups: readonly string[], key: number): string | undefined {
    const active = groups.filter((name) => this.#deps.brokerGroups.get(name)?.state === 'active')
    return active[(key >>> 0) % active.length]
  }
}
