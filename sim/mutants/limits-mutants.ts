/** Mutants of limits per topic and of compaction, detected by the limits scope. */
import type { Mutant } from './mutant.ts'

export const limitsMutants: readonly Mutant[] = [
  {
    name: 'a backlog limit ignores the messages that are stored',
    file: 'broker/extensions/topic-limits/gates',
    find: 'base[part] + arrived[part] + held[part]',
    replace: 'held[part]',
    scope: 'limits',
    reference: 'RaftMQ code review',
  },
  {
    name: 'a backlog limit ignores delayed and transactional messages',
    file: 'broker/extensions/topic-limits/gates',
    find: ' + pending[part]',
    replace: '',
    scope: 'limits',
    reference: 'past RaftMQ bug: they took a topic above its limit',
  },
  {
    name: 'an ended transaction keeps its room in a topic',
    file: 'broker/extensions/topic-limits/pending',
    find: 'this.#end(HALF_MESSAGES, queueOffset)',
    replace: 'void queueOffset',
    scope: 'limits',
    reference: 'RaftMQ code review',
  },
  {
    name: 'a retry ages from its own store time',
    file: 'broker/messaging/delivery/retry-ages',
    find: 'findProperty(message.properties, PropertyName.FIRST_STORE_MS)',
    replace: 'undefined',
    scope: 'limits',
    reference: 'past RaftMQ bug: retries outlived the maximum age of their topic',
  },
  {
    name: "retention deletes compaction's survivors",
    file: 'broker/extensions/compaction/feature',
    find: 'deps.logHolds.addRewritten(keeper)',
    replace: '',
    scope: 'limits',
    reference: 'Kafka: a compacted topic keeps the latest value of each key',
  },
  {
    name: 'retention does not count the unconsumed messages that it deletes',
    file: 'broker/extensions/topic-limits/feature',
    find: 'deletions.add(...deleted, at)',
    replace: '',
    scope: 'limits',
    reference: 'RocketMQ: a deletion of unconsumed messages is silent',
  },
  {
    name: 'a limit does not count the unconsumed messages that it removes',
    file: 'broker/extensions/topic-limits/floors',
    find: 'deletions.add(cause, unconsumed, at)',
    replace: 'void unconsumed',
    scope: 'limits',
    reference: 'RocketMQ: a deletion of unconsumed messages is silent',
  },
  {
    name: 'snapshots omit the floors of queues',
    file: 'broker/extensions/topic-limits/floors',
    find: '[...floors].sort(([a], [b]) => a - b)',
    replace: '[]',
    scope: 'limits',
    reference: 'Raft §7: a snapshot has the whole state',
  },
]
