/**
 * A consumer group that has consumed a topic reads the queues that are added later from their start. The broker records
 * this as a committed offset of 0, so it holds for every protocol, and lag counts those queues.
 *
 * A consumer group with offsets in this broker group gets the new offsets from the entry that adds the queues. Other
 * consumer groups are known only to the topic's other broker groups. This replicated table lists the topics for which
 * those broker groups have yet to be asked (`offset-inheritance.ts`).
 */
import { assert } from '../../../lib/assert.ts'
import { arrayOf, isCount, isString } from '../../../lib/guards.ts'
import { isLevel1SystemTopic, isRetryTopic } from '../../../message/topic-name.ts'
import { TopicConsumer } from './topic-consumer.ts'
import {
  applyTo,
  command,
  commandGrowth,
  commandHandlers,
  defineCommands,
  growthIn,
} from '../../foundation/common/commands.ts'
import type { ReplicatedTable, TopicQueueCount } from '../../foundation/common/ports.ts'
import type { ConsumerTables } from '../../foundation/metadata/consumer-offsets.ts'
import { groupCommands } from '../../foundation/metadata/subscription-groups.ts'
import { RowTable } from '../../foundation/metadata/table-rows.ts'
import { type Growth, NO_GROWTH, sumOf, type TableBudget, totalGrowth } from '../../foundation/common/budgets.ts'
import type { GroupSubscriptions } from './group-subscriptions.ts'

export interface AddedQueuesDeps extends ConsumerTables {
  readonly groupSubscriptions: GroupSubscriptions
}

const TABLE = 'addedQueues'

export const addedQueueCommands = defineCommands(TABLE, {
  /** Starts the consumers of other broker groups at 0 in the added queues. */
  inherit: command({ topic: isString, consumers: arrayOf(TopicConsumer) }),
  /** Removes the topic from the table. */
  complete: command({ topic: isString }),
})

export class AddedQueues extends RowTable<number> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget: TableBudget = {
    parts: [this.stored],
    growth: commandGrowth(addedQueueCommands, {
      inherit: ({ topic, consumers }) => {
        const { topics, groups, offsets, groupSubscriptions } = this.#deps
        const added = Math.max(0, (topics.get(topic)?.readQueueNums ?? 0) - (this.stored.get(topic) ?? 0))
        return totalGrowth(
          consumers.flatMap(({ group, settings, subscription }) => [
            { offsets: offsets.growth(topic, group, added) },
            groupSubscriptions.provider?.growth(subscription) ?? NO_GROWTH,
            settings === undefined ? NO_GROWTH : growthIn(groups, groupCommands.create(settings)),
          ]),
        )
      },
    }),
  }
  readonly #deps: AddedQueuesDeps

  constructor(deps: AddedQueuesDeps) {
    // By topic, the first added queueId.
    super(
      { name: 'addedQueues', bytes: () => 0 },
      {
        decode: (first, topic) => {
          assert(isCount(first), 'invalid first added queue of %', topic)
          return first
        },
      },
    )
    this.#deps = deps
  }

  has(topic: string): boolean {
    return this.stored.has(topic)
  }

  /** Whether the queue was added, and the other broker groups have yet to be asked about it. */
  hasQueue(topic: string, queueId: number): boolean {
    const first = this.stored.get(topic) ?? Infinity
    return queueId >= first && queueId < (this.#deps.topics.get(topic)?.readQueueNums ?? 0)
  }

  topics(): string[] {
    return [...this.stored.keys()]
  }

  /** What `topicChanged` would add. */
  growthOfTopic({ topicName: topic, readQueueNums }: TopicQueueCount, previous: TopicQueueCount | undefined): Growth {
    const { offsets } = this.#deps
    const added = readQueueNums - (previous?.readQueueNums ?? 0)
    if (added <= 0) return NO_GROWTH
    const groups = previous === undefined ? [] : offsets.groupsOfTopic(topic)
    return {
      addedQueues: this.stored.growth(topic, 0),
      offsets: sumOf(groups, (group) => offsets.growth(topic, group, added)),
    }
  }

  /** Called while applying the entry that creates or updates a topic. */
  topicChanged({ topicName: topic, readQueueNums }: TopicQueueCount, previous: TopicQueueCount | undefined): void {
    const { offsets } = this.#deps
    const first = previous?.readQueueNums ?? 0
    if (readQueueNums <= first) return
    if (previous !== undefined) {
      for (const group of offsets.groupsOfTopic(topic)) offsets.startAtBeginning(topic, group, first, readQueueNums)
    }
    // Retry and system topics inherit no offsets. Clients read retry topics from their start anyway.
    if (isRetryTopic(topic) || isLevel1SystemTopic(topic)) return
    this.stored.set(topic, Math.min(first, this.stored.get(topic) ?? first))
  }

  /** Called while applying the entry that deletes the topic. */
  forgetTopic(topic: string): void {
    this.stored.delete(topic)
  }

  readonly apply = commandHandlers(addedQueueCommands, {
    inherit: ({ topic, consumers }, at) => {
      const { topics, groups, offsets, groupSubscriptions } = this.#deps
      const first = this.stored.get(topic)
      if (first === undefined) return
      for (const { group, settings, subscription } of consumers) {
        if (subscription !== undefined && groupSubscriptions.provider?.adopt(subscription) !== true) continue
        if (settings !== undefined) applyTo(groups, groupCommands.create(settings), at)
        offsets.startAtBeginning(topic, group, first, topics.get(topic)?.readQueueNums ?? 0)
      }
    },
    complete: ({ topic }) => void this.stored.delete(topic),
  })
}
