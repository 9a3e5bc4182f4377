/**
 * The JMS state that exists once in a cluster: the leases, which make client ids exclusive, and the temporary
 * destinations with their consumers. Other destinations are ordinary topics, which stay where they are.
 *
 * A lease may end at the source during the copy, so the import skips a row whose parent is missing, such as a consumer
 * without its lease.
 */
import type { ConsumerTables } from '../../foundation/metadata/consumer-offsets.ts'
import { groupCommands, type SubscriptionGroup } from '../../foundation/metadata/subscription-groups.ts'
import { keyParts } from '../../foundation/metadata/table-rows.ts'
import { inKeyOrder, type Movable } from '../protocol-state/placement-holdings.ts'
import { encodeBacklog } from './backlogs.ts'
import type { ConnectionLease, Consumer, DestinationsTable } from './destinations-table.ts'
import type { SubscriptionDefinition } from './shapes.ts'
import { BROKER_OWNER } from '../../foundation/limits/owner.ts'
import { decodeBindings, encodeBindings } from './message-groups.ts'
import { applyTo, trusted } from '../../foundation/common/commands.ts'
import { isTemporaryTopic, TEMPORARY_PREFIX } from '../../../message/topic-name.ts'

/** The key prefixes of the exported rows. A row sorts after those that it depends on, so they are imported first. */
const LEASE = '1'
const TEMPORARY = '2'
const SUBSCRIPTION = '3'
const CONSUMER = '4'
const BACKLOG = '5'
const BINDINGS = '6'
const END = '7'

export function movableJmsState(table: DestinationsTable, { topics, groups }: ConsumerTables): Movable {
  const { leases, temporaries, subscriptions, consumers, backlogs, messageGroups } = table

  function importLease(moved: ConnectionLease): void {
    const existing = leases.get(moved.id)
    const movedCommits = { ...existing?.movedCommits }
    for (const [slot, sequence] of [moved.commits, moved.movedCommits ?? {}].flatMap((each) => Object.entries(each))) {
      movedCommits[slot] = Math.max(sequence, movedCommits[slot] ?? 0)
    }
    // `isCopy` is also set on a lease that an earlier move left here, because its connection now renews it only at the
    // source.
    leases.set(moved.id, { ...moved, commits: existing?.commits ?? {}, movedCommits, isCopy: true })
    table.onUse()
  }

  return {
    topicPrefix: TEMPORARY_PREFIX,
    ownsTopic: isTemporaryTopic,

    *exportRows(after, ownerOf) {
      for (const [key, lease] of inKeyOrder(leases.values(), ({ id }) => LEASE + id, after)) {
        yield [key, ownerOf('jmsLeases', lease.id), lease]
      }
      for (const [key, [topic, lease]] of inKeyOrder(temporaries.entries(), (entry) => TEMPORARY + entry[0], after)) {
        yield [key, ownerOf('jmsTemporaries', topic), lease]
      }
      const moved = new Set([...temporaries.keys()].flatMap((topic) => table.groupsOfTopic(topic)))
      for (const [key, group] of inKeyOrder(moved, (name) => SUBSCRIPTION + name, after)) {
        if (subscriptions.has(group)) {
          yield [
            key,
            ownerOf('jmsSubscriptions', group),
            { definition: subscriptions.get(group), settings: groups.get(group) },
          ]
        }
      }
      for (const [key, consumer] of inKeyOrder(consumers.values(), ({ id }) => CONSUMER + id, after)) {
        if (moved.has(consumer.group)) yield [key, ownerOf('jmsConsumers', consumer.id), consumer]
      }
      for (const [key, [name, backlog]] of inKeyOrder(backlogs.rows.entries(), (entry) => BACKLOG + entry[0], after)) {
        if (isTemporaryTopic(backlog.topic)) yield [key, ownerOf('jmsBacklogs', name), encodeBacklog(backlog)]
      }
      for (const [key, [group, row]] of inKeyOrder(
        messageGroups.rows.entries(),
        (entry) => BINDINGS + entry[0],
        after,
      )) {
        if (moved.has(group)) yield [key, ownerOf('jmsMessageGroups', group), encodeBindings(row)]
      }
      if (after < END) yield [END, BROKER_OWNER, null]
    },

    importRow(key, value, timestampMs) {
      const kind = key[0]
      const name = key.slice(1)
      if (kind === LEASE) importLease(trusted(value))
      else if (kind === TEMPORARY) {
        temporaries.set(name, leases.has(String(value)) ? String(value) : '')
        table.onUse()
      } else if (kind === SUBSCRIPTION) {
        const { definition, settings }: { definition: SubscriptionDefinition; settings?: SubscriptionGroup } =
          trusted(value)
        if (!topics.has(definition.topic)) return
        if (settings !== undefined) applyTo(groups, groupCommands.create(settings), { timestampMs })
        subscriptions.set(name, definition)
      } else if (kind === CONSUMER) {
        const consumer: Consumer = trusted(value)
        if (leases.has(consumer.lease) && subscriptions.has(consumer.group)) consumers.set(name, consumer)
      } else if (kind === BACKLOG) {
        if (subscriptions.has(keyParts(name)[1])) backlogs.import(name, value)
      } else if (kind === BINDINGS) {
        if (table.consumerOfGroup(name) !== undefined) messageGroups.rows.set(name, decodeBindings(value, name))
      } else {
        // The last row. Temporary topics without a lease were deleted at the source after they had been copied, so they
        // are marked for deletion.
        for (const topic of topics.namesWithPrefix(TEMPORARY_PREFIX)) {
          if (!temporaries.has(topic) && topics.get(topic)?.readQueueNums === 1) temporaries.set(topic, '')
        }
        table.onUse()
      }
    },
  }
}
