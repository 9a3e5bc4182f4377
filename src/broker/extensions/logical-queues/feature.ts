/**
 * The broker's rules for logical queues, which the store indexes: who may create them and how many, and which topics
 * can have them (docs/client/light-message-queues.md). Consumers read a light message queue like a topic with one queue
 * (`consumableTopic`).
 */
import { commandWord } from '../../../lib/command-word.ts'
import { workMeter } from '../../../lib/pacing.ts'
import { LiteAttribute } from '../../../domain/topic-flags.ts'
import { isLiteQueue, isListable } from '../../../message/logical-queues.ts'
import { isSystemGroup, MQTT_TOPIC } from '../../../message/topic-name.ts'
import { defineFeature, type Remainder } from '../../foundation/api/feature.ts'
import type { LimitedTopic } from '../../foundation/metadata/topic-limits.ts'
import { isCompacted, isLiteTopic } from '../../foundation/metadata/topics.ts'
import type { Messaging } from '../../messaging/messaging.ts'
import { NameBudget } from './budget.ts'

const PERIOD_MS = 2_000
const QUEUES_PER_PAGE = 1_000

export const logicalQueueFeature = defineFeature({
  directory: 'extensions/logical-queues',
  services(deps: Messaging) {
    const nameBudget = new NameBudget(deps)
    deps.retentionPolicy.addRule((topic, previous) => attributesProblem(deps, topic, previous))
    deps.writeGuards.chargeListings = (sends) => nameBudget.admit(sends)
    deps.topicDependents.add({
      immovableState: (topic) => (deps.store.logical.isParent(topic) ? 'logical queues' : undefined),
    })
    maintain(deps, nameBudget)
    return { nameBudget }
  },
  remains: (deps) => unreadMessages(deps),
  metrics: [
    {
      name: 'raftmq_logical_queues',
      type: 'gauge',
      help: 'Keys of lite topics and light message queues that have messages on this node',
      samples: ({ store }) => [{ value: store.logical.count() }],
    },
  ],
})

/**
 * Periodically trims the logical queues to the floors of their parent topics, and updates the budget. The timer starts
 * with the first logical queue, so broker groups without any pay nothing.
 */
function maintain(deps: Messaging, nameBudget: NameBudget): void {
  const { store, machine, polls, tasks } = deps
  const task = tasks.every({ name: 'logical-queue-trimming', periodMs: PERIOD_MS, startsStopped: true }, () => {
    nameBudget.measure()
    // After a restart, the tables may be behind the queues. The floor of a deleted topic would then hide the messages
    // of a new topic of that name.
    if (machine.appliedIndex >= store.appliedIndex) void task.attempt(() => store.logical.trim(), 'index')
  })
  deps.listen({
    start() {
      if (store.logical.count() > 0) task.start()
    },
    listed(name, next) {
      task.start()
      if (!isLiteQueue(name)) polls.arrived(name, 0, next)
    },
    topicDeleted: (topic) => nameBudget.forgetTopic(topic),
  })
}

function attributesProblem(
  { store }: Messaging,
  topic: LimitedTopic,
  previous: LimitedTopic | undefined,
): string | undefined {
  const { topicName } = topic
  const isLite = isLiteTopic(topic)
  if (previous !== undefined && isLiteTopic(previous) !== isLite && store.queueIds(topicName).length > 0) {
    return `topic ${topicName} has had messages, so its message.type cannot change ${isLite ? 'to' : 'from'} LITE; create another topic, or delete it first`
  }
  if (!isLite) {
    const minutes = Number(topic.attributes[LiteAttribute.expirationMinutes] ?? -1)
    return minutes > 0
      ? `${LiteAttribute.expirationMinutes}=${minutes} applies only to topics with message.type=LITE; limit the age of the messages of ${topicName} instead`
      : undefined
  }
  if (isCompacted(topic)) return 'a LITE topic cannot be compacted, because each key is a queue of all of its messages'
  if (isListable(topicName) && topicName !== MQTT_TOPIC) return undefined
  return `the broker writes messages without a key to topic ${topicName}, so it cannot have message.type=LITE`
}

/** The messages of light message queues that their slowest consumer group has yet to read, by parent topic. */
async function unreadMessages({ store, offsets, clock }: Messaging): Promise<Remainder[]> {
  const counts = new Map<string, number>()
  const spend = workMeter(clock)
  for (let cursor: number | undefined = 0; cursor !== undefined;) {
    const page = store.logical.list({ cursor, limit: QUEUES_PER_PAGE })
    for (const { name, topic, max } of page.queues) {
      if (isLiteQueue(name)) continue
      const groups = offsets.groupsOfTopic(name).filter((group) => !isSystemGroup(group))
      const slowest = groups.reduce(
        (low, group) => Math.min(low, offsets.get(name, group, 0) ?? 0),
        groups.length > 0 ? max : 0,
      )
      counts.set(topic, (counts.get(topic) ?? 0) + store.queue(name, 0).count(slowest, max))
    }
    if (page.queues.length > 0) await spend(page.queues.length)
    cursor = page.cursor
  }
  return Array.from(counts, ([topic, count]) => ({
    kind: 'unread messages',
    name: `light message queues of ${topic}`,
    count,
    remedy: `consume them, wait until they expire, or give them up: raftmq topic purge ${commandWord(topic)} --all`,
  }))
}
