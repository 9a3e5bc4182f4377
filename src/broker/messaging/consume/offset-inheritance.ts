/**
 * Finds the consumer groups that have consumed a topic in other broker groups when this one adds queues to it
 * (`added-queues.ts`). Until they are recorded, a group without an offset starts at the beginning of those queues.
 */
import type { Alarm } from '../../../lib/alarm.ts'
import { errorCode, errorMessage } from '../../../lib/errors.ts'
import { RateLimitedLogger } from '../../../lib/rate-limited-logger.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { consumeOperations } from './operations.ts'
import type { TopicConsumer } from './topic-consumer.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { type AddedQueues, addedQueueCommands } from './added-queues.ts'
import { BROKER_OWNER } from '../../foundation/limits/owner.ts'
import type { Task } from '../../foundation/tasks/task.ts'
import { type InTerm, whileLeading } from '../../foundation/tasks/terms.ts'
import type { Command } from '../../foundation/common/ports.ts'
import { chunksOf } from '../../../lib/chunks.ts'

export interface OffsetInheritanceDeps extends Foundation {
  readonly addedQueues: AddedQueues
  /** The names of the broker groups that have the topic; undefined if no name server responds. */
  readonly brokersOf: (topic: string) => Promise<readonly string[] | undefined>
}

const RETRY_MS = 1_000
const TOPICS_AT_A_TIME = 64
const CONSUMERS_PER_ENTRY = 100
const OFFSETS_PER_ENTRY = 100_000

export interface OffsetInheritance {
  /**
   * Call this before choosing where a group without an offset starts, and then read the offset again: the group may
   * have inherited one. True means that the group may have consumed the topic in a broker group that cannot be asked,
   * so it must start at 0. A new group then also gets the messages since the queue was added. That is better than
   * waiting, which would stop all consumers for as long as the outage lasts.
   */
  isUndecided(topic: string, queueId: number): Promise<boolean>
}

export function offsetInheritance(deps: OffsetInheritanceDeps): OffsetInheritance {
  const { addedQueues } = deps
  const finder = whileLeading(deps, ConsumerFinder)
  return {
    async isUndecided(topic, queueId) {
      if (addedQueues.hasQueue(topic, queueId)) await finder.current?.search(topic)
      return addedQueues.hasQueue(topic, queueId)
    },
  }
}

class ConsumerFinder {
  readonly #deps: InTerm<OffsetInheritanceDeps>
  readonly #alarm: Alarm
  readonly #task: Task
  readonly #warnings: RateLimitedLogger
  readonly #attempts = new Map<string, Promise<void>>()
  readonly #failed = new Set<string>()
  #isRunning = false

  constructor(deps: InTerm<OffsetInheritanceDeps>) {
    this.#deps = deps
    this.#alarm = deps.term.alarm(() => void this.#run())
    this.#warnings = new RateLimitedLogger(deps)
    this.#task = deps.tasks.define({ name: 'offset-inheritance' })
    if (deps.addedQueues.topics().length > 0) this.#alarm.fireBy(deps.clock.monotonicMs())
  }

  applied({ table }: Command): void {
    if (table === 'topics' && !this.#isRunning) this.#alarm.fireBy(this.#deps.clock.monotonicMs())
  }

  /** Consumers do not wait for a topic whose last attempt has failed. */
  async search(topic: string): Promise<void> {
    if (!this.#failed.has(topic)) await this.#attempt(topic)
  }

  async #run(): Promise<void> {
    const { addedQueues, term, clock } = this.#deps
    this.#isRunning = true
    const topics = addedQueues.topics()
    for (let at = 0; at < topics.length && term.isCurrent; at += TOPICS_AT_A_TIME) {
      await Promise.all(topics.slice(at, at + TOPICS_AT_A_TIME).map((topic) => this.#attempt(topic)))
    }
    for (const topic of this.#failed) if (!addedQueues.has(topic)) this.#failed.delete(topic)
    const hasFailed = this.#failed.size > 0
    this.#isRunning = false
    if (!hasFailed) this.#task.succeeded()
    if (addedQueues.topics().length > 0) this.#alarm.fireBy(clock.monotonicMs() + (hasFailed ? RETRY_MS : 0))
  }

  #attempt(topic: string): Promise<void> {
    if (!this.#deps.addedQueues.has(topic)) return Promise.resolve()
    return this.#attempts.getOrInsertComputed(topic, () =>
      this.#inherit(topic)
        .then(
          () => void this.#failed.delete(topic),
          (error: unknown) => {
            this.#failed.add(topic)
            this.#task.skipped(topic, error)
          },
        )
        .finally(() => this.#attempts.delete(topic)),
    )
  }

  async #inherit(topic: string): Promise<void> {
    const { brokersOf, proposals, options } = this.#deps
    const brokers = await brokersOf(topic)
    if (brokers === undefined) throw unknownConsumers(topic, 'no name server responded')
    const others = brokers.filter((brokerName) => brokerName !== options.brokerName)
    const consumers = (await Promise.all(others.map((brokerName) => this.#ask(brokerName, topic)))).flat()
    // Without its settings, the group is not created here. Its offsets then wait for an operator to create it.
    const adoptable = (one: TopicConsumer): TopicConsumer =>
      options.autoCreateSubscriptionGroup || one.subscription !== undefined ? one : { ...one, settings: undefined }
    const byOwner = Map.groupBy(consumers.map(adoptable), ({ owner = BROKER_OWNER }) => owner)
    // The cost of an entry grows with the number of queues.
    const queues = Math.max(1, this.#deps.topics.get(topic)?.readQueueNums ?? 0)
    const count = Math.min(CONSUMERS_PER_ENTRY, Math.ceil(OFFSETS_PER_ENTRY / queues))
    for (const [owner, owned] of byOwner) {
      try {
        for (const chunk of chunksOf(owned, count)) await this.#adopt(topic, chunk, owner)
      } catch (error) {
        if (errorCode(error) !== 'BROKER_LIMIT_EXCEEDED') throw error
        // This owner is skipped, because waiting for room in its budget would keep all other new groups from consuming
        // the topic.
        this.#warnings.warn(
          { topic, owner, reason: errorMessage(error) },
          'consumer groups of another broker group count as new here; make room and reset their offsets',
        )
      }
    }
    await proposals.command(addedQueueCommands.complete(topic))
  }

  async #adopt(topic: string, consumers: readonly TopicConsumer[], owner: string): Promise<void> {
    const { proposals, autoCreate } = this.#deps
    await proposals.command({ owner, ...addedQueueCommands.inherit({ topic, consumers }) })
    // Stock tools look for a group's offsets only in the broker groups that have its retry topic.
    await Promise.all(
      consumers.map(
        async ({ settings, retryTopic }) =>
          settings &&
          retryTopic &&
          Promise.resolve(autoCreate.retryTopic(settings, retryTopic, owner)).catch((error: unknown) => {
            if (errorCode(error) !== 'BROKER_LIMIT_EXCEEDED') throw error
          }),
      ),
    )
  }

  async #ask(brokerName: string, topic: string): Promise<readonly TopicConsumer[]> {
    const { otherGroups } = this.#deps
    const consumers: TopicConsumer[] = []
    try {
      let after: string | undefined
      do {
        const page = await otherGroups.call(brokerName, consumeOperations.listTopicConsumers, { topic, after })
        consumers.push(...page.consumers)
        after = page.next
      } while (after !== undefined)
      return consumers
    } catch (error) {
      // A stock broker refuses every node, and would otherwise block the topic forever.
      if (otherGroups.refusalOf(brokerName) === undefined) throw unknownConsumers(topic, errorMessage(error))
    }
    this.#warnings.warn(
      { topic, brokerName },
      'another broker group of the topic refuses this node, so its consumer groups count as new here; ' +
        'reset their offsets here, and give all groups the same cluster secret',
    )
    return []
  }
}

function unknownConsumers(topic: string, reason: string): Error {
  return brokerError('BROKER_BUSY', `the groups that have consumed ${topic} are not known yet (${reason})`)
}
