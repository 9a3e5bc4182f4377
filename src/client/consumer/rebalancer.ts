/** Runs rebalance rounds over all subscribed topics, one round at a time (RocketMQ RebalanceService). */
import type { Clock } from '../../lib/clock.ts'
import type { Log } from '../../lib/log.ts'
import { isRetryTopic } from '../../message/topic-name.ts'
import { FailureReporter } from '../core/failure-reporter.ts'
import type { GroupShares } from '../core/group-shares.ts'
import type { AssignedQueues } from './assigned-queues.ts'
import type { Assignment, Round, Shares } from './assignment.ts'

export interface RebalancerDeps {
  readonly clock: Clock
  readonly log: Log
  readonly assigned: Pick<AssignedQueues, 'assign' | 'keepTopics'>
  readonly shares: Shares & Pick<GroupShares, 'update'>
  /** The currently subscribed topics. */
  topics(): readonly string[]
  /** Returns this consumer's queues for a topic, or undefined to keep the current assignment. */
  allocate(topic: string, round: Round): Promise<Assignment | undefined>
}

/** Delay before retrying an incomplete round. */
const RETRY_MS = 1_000

export class Rebalancer {
  readonly #deps: RebalancerDeps
  #state: 'new' | 'open' | 'closed' = 'new'
  readonly #failures = new Map<string, FailureReporter>()
  #isRunning = false
  #isRequested = false
  /** Whether a delayed round is scheduled. */
  #isScheduled = false

  constructor(deps: RebalancerDeps) {
    this.#deps = deps
  }

  /** Starts the first round, unless already closed. */
  open(): void {
    if (this.#state !== 'new') return
    this.#state = 'open'
    this.soon()
  }

  /** Stops rebalancing. A running round applies no further changes. */
  close(): void {
    this.#state = 'closed'
  }

  /** Runs a round now, or after the current one. */
  soon(): void {
    this.#isRequested = true
    if (!this.#isRunning && this.#isOpen()) void this.#rounds()
  }

  later(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    this.#deps.clock.after(RETRY_MS, () => {
      this.#isScheduled = false
      this.soon()
    })
  }

  async #rounds(): Promise<void> {
    this.#isRunning = true
    while (this.#isRequested && this.#isOpen()) {
      this.#isRequested = false
      let updated: Promise<Shares> | undefined
      const round: Round = { memberLists: new Map(), shares: () => (updated ??= this.#updateShares()) }
      const rounds: Promise<boolean>[] = []
      for (const topic of this.#deps.topics()) {
        const allocation = this.#deps.allocate(topic, round)
        // Apply assignments concurrently: committing a revoked queue is slow if its broker is down.
        rounds.push(this.#round(topic, allocation))
        await allocation.catch(() => undefined)
      }
      const isBalanced = (await Promise.all(rounds)).every(Boolean)
      if (!this.#isOpen()) break
      await this.#deps.assigned.keepTopics((topic) => this.#deps.topics().includes(topic))
      if (!isBalanced) this.later()
    }
    this.#isRunning = false
  }

  async #updateShares(): Promise<Shares> {
    const { shares } = this.#deps
    if (!(await shares.update())) this.later()
    return shares
  }

  /** Returns false if the topic must be retried. */
  async #round(topic: string, allocation: Promise<Assignment | undefined>): Promise<boolean> {
    try {
      const assignment = await allocation
      if (!this.#isOpen()) return true
      if (assignment === undefined) return false
      this.#failures.delete(topic)
      await this.#deps.assigned.assign(topic, assignment)
      return true
    } catch (error) {
      // A retry topic does not exist until the group's first heartbeat, so its errors are expected.
      if (this.#isOpen() && !isRetryTopic(topic)) this.#reporterOf(topic).report(error, { topic })
      return false
    }
  }

  #reporterOf(topic: string): FailureReporter {
    return this.#failures.getOrInsertComputed(
      topic,
      () => new FailureReporter(this.#deps, 'failed to rebalance a topic'),
    )
  }

  /** A method, so that TypeScript does not narrow the state across awaits. */
  #isOpen(): boolean {
    return this.#state === 'open'
  }
}
