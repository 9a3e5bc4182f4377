/** Shares the queues of all topics out anew, in rounds of which one runs at a time (RocketMQ RebalanceService). */
import type { Clock } from '../../lib/clock.ts'
import type { Log } from '../../lib/log.ts'
import { isRetryTopic } from '../../message/topic-name.ts'
import { FailureReporter } from '../core/failure-reporter.ts'
import type { Assignment, Listed } from './assignment.ts'
import type { HeldQueues } from './held-queues.ts'

export interface RebalancerDeps {
  readonly clock: Clock
  readonly log: Log
  readonly held: Pick<HeldQueues, 'assign' | 'keepTopics'>
  /** Topics subscribed to now. */
  topics(): readonly string[]
  /** The queues of a topic that are this consumer's; undefined when that cannot be told now and all stays as it is. */
  share(topic: string, listed: Listed): Promise<Assignment | undefined>
}

/** A round that could not be finished is tried again after this. */
const AGAIN_MS = 1_000

export class Rebalancer {
  readonly #deps: RebalancerDeps
  #state: 'new' | 'open' | 'closed' = 'new'
  readonly #troubles = new Map<string, FailureReporter>()
  #isRunning = false
  #isAsked = false
  /** A round is timed for later. */
  #isDue = false

  constructor(deps: RebalancerDeps) {
    this.#deps = deps
  }

  /** The first round begins, unless it is closed already. */
  open(): void {
    if (this.#state !== 'new') return
    this.#state = 'open'
    this.soon()
  }

  /** No further round; one that is under way changes nothing more. */
  close(): void {
    this.#state = 'closed'
  }

  /** At once, or once more after the round that is under way. */
  soon(): void {
    this.#isAsked = true
    if (!this.#isRunning && this.#isOpen()) void this.#rounds()
  }

  later(): void {
    if (this.#isDue) return
    this.#isDue = true
    this.#deps.clock.after(AGAIN_MS, () => {
      this.#isDue = false
      this.soon()
    })
  }

  async #rounds(): Promise<void> {
    this.#isRunning = true
    while (this.#isAsked && this.#isOpen()) {
      this.#isAsked = false
      const listed: Listed = new Map()
      const rounds: Promise<boolean>[] = []
      for (const topic of this.#deps.topics()) {
        const shared = this.#deps.share(topic, listed)
        // Not waited for one by one: to store how far a queue was consumed takes long where its broker is away.
        rounds.push(this.#round(topic, shared))
        await shared.catch(() => undefined)
      }
      const isBalanced = (await Promise.all(rounds)).every(Boolean)
      if (!this.#isOpen()) break
      await this.#deps.held.keepTopics((topic) => this.#deps.topics().includes(topic))
      if (!isBalanced) this.later()
    }
    this.#isRunning = false
  }

  /** False: it could not be finished. */
  async #round(topic: string, shared: Promise<Assignment | undefined>): Promise<boolean> {
    try {
      const assignment = await shared
      if (!this.#isOpen()) return true
      if (assignment === undefined) return false
      this.#troubles.delete(topic)
      await this.#deps.held.assign(topic, assignment)
      return true
    } catch (error) {
      // A group's retry topic is there once its brokers heard of the group.
      if (this.#isOpen() && !isRetryTopic(topic)) this.#troubleOf(topic).met(error, { topic })
      return false
    }
  }

  #troubleOf(topic: string): FailureReporter {
    const trouble =
      this.#troubles.get(topic) ?? new FailureReporter(this.#deps, 'sharing the queues of a topic out fails')
    this.#troubles.set(topic, trouble)
    return trouble
  }

  /** Asked by call: what is awaited in between may change it. */
  #isOpen(): boolean {
    return this.#state === 'open'
  }
}
