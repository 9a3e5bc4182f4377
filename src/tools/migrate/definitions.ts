/** Converts RocketMQ's topics, groups and offsets to the commands that create them. */
import type { Command } from '../../broker/foundation/common/ports.ts'
import type { Tables } from '../../broker/features.ts'
import { groupAttributes, topicAttributes } from '../../broker/foundation/metadata/attributes.ts'
import { offsetCommands } from '../../broker/foundation/metadata/consumer-offsets.ts'
import { forbiddenCommands } from '../../broker/foundation/metadata/group-forbidden.ts'
import { requestModeCommands } from '../../broker/foundation/metadata/request-modes.ts'
import { type SubscriptionGroup, subscriptionGroup } from '../../broker/foundation/metadata/subscription-groups.ts'
import { TOPIC_QUEUES_MAX, type TopicConfig } from '../../broker/foundation/metadata/topics.ts'
import { popChanges, popCommands, poppedBatchKey } from '../../broker/messaging/pop/popped-batches.ts'
import { groupFromBody, topicFromBody } from '../../gateway/remoting/bindings/admin.ts'
import { Perm } from '../../domain/topic-flags.ts'
import { isLightQueue, isLmq } from '../../message/logical-queues.ts'
import type { StockPoppedBatch } from '../../message/stock-state.ts'
import { groupNameError, isBookkeepingTopic, isSystemGroup } from '../../message/topic-name.ts'
import type { StockStore } from './stock-store.ts'
import type { Findings } from '../../domain/migration-findings.ts'
import { accessOf } from './users.ts'

const ROWS_PER_COMMAND = 200

/** Whether the topic is RocketMQ's own bookkeeping, which is converted instead of copied. */
export const isInternalTopic = (topic: string): boolean => isBookkeepingTopic(topic) || isLmq(topic)

export interface GroupOffsets {
  readonly topic: string
  readonly group: string
  readonly offsets: Map<number, number>
}

export interface Definitions {
  readonly topics: ReadonlyMap<string, TopicConfig>
  readonly groups: readonly SubscriptionGroup[]
  readonly offsets: readonly GroupOffsets[]
  /** They create the users, and precede `permissions`. */
  readonly users: readonly Command[]
  readonly permissions: readonly Command[]
}

export function definitionsOf(store: StockStore, usersFile: string | undefined, findings: Findings): Definitions {
  const problems: string[] = []
  /** Some versions persist the names with the `+` of the request that set them. */
  const supported = (owner: string, all: ReadonlyMap<string, string>, specs: typeof topicAttributes) =>
    new Map(
      [...all]
        .map(([key, value]) => [key.replace(/^\+/, ''), value] as const)
        .filter(([key, value]) => {
          const isSupported = Object.hasOwn(specs, key) && specs[key]?.accepts(value) === true
          if (!isSupported) problems.push(`${key}=${value} of ${owner}`)
          return isSupported
        }),
    )
  const topics = new Map<string, TopicConfig>()
  for (const [topicName, body] of sorted(store.topics)) {
    if (isInternalTopic(topicName)) continue
    const queues = Math.max(body.readQueueNums, body.writeQueueNums)
    if (queues > TOPIC_QUEUES_MAX) problems.push(`${queues} queues of topic ${topicName} (at most ${TOPIC_QUEUES_MAX})`)
    const attributes = supported(`topic ${topicName}`, body.attributes, topicAttributes)
    topics.set(topicName, topicFromBody({ ...body, topicName, attributes }))
  }
  const groups = sorted(store.groups.subscriptionGroupTable).flatMap(([groupName, body]) => {
    if (isSystemGroup(groupName)) return []
    if (groupNameError(groupName) !== undefined) problems.push(`the name of group ${groupName}`)
    return groupFromBody({
      ...body,
      groupName,
      attributes: supported(`group ${groupName}`, body.attributes, groupAttributes),
    })
  })
  findings.list('definitions', 'not supported', problems)
  const offsets = sorted(store.offsets).flatMap(([key, queues]) => {
    const [topic = '', group = ''] = key.split('@')
    const committed = [...queues].filter(([queueId, queueOffset]) => queueId >= 0 && queueOffset >= 0)
    return (topics.has(topic) || isLightQueue(topic)) && committed.length > 0
      ? { topic, group, offsets: new Map(committed) }
      : []
  })
  const forbidden = sorted(store.groups.forbiddenTable).flatMap(([group, bits]) =>
    sorted(bits).flatMap(([topic, set]) =>
      (set & Perm.read) === 0 ? [] : forbiddenCommands.set({ group, topic, isForbidden: true }),
    ),
  )
  const modes = sorted(store.requestModes).flatMap(([topic, byGroup]) =>
    sorted(byGroup).map(([group, { mode, popShareQueueNum }]) =>
      requestModeCommands.set({ topic, group, mode: mode === 'POP' ? 'POP' : 'PULL', popShareQueueNum }),
    ),
  )
  const { users, acls } = accessOf(store, usersFile, findings)
  return { topics, groups, offsets, users, permissions: [...forbidden, ...modes, ...acls] }
}

export function* topicCommands({ topics }: Definitions, tables: Pick<Tables, 'topics'>): Generator<Command> {
  for (const rows of pages([...topics.values()])) yield tables.topics.commands.initialize(rows)
}

export function* groupCommands(
  { groups, offsets, users, permissions }: Definitions,
  pops: readonly StockPoppedBatch[],
  tables: Pick<Tables, 'groups'>,
): Generator<Command> {
  // RocketMQ keeps the offsets of a deleted group. In RaftMQ only an existing group can commit offsets, so create those
  // groups again.
  const deleted = new Set([...offsets, ...pops].map(({ group }) => group))
  for (const { groupName } of groups) deleted.delete(groupName)
  for (const rows of pages([...groups, ...[...deleted].map((name) => subscriptionGroup(name))])) {
    yield tables.groups.commands.initialize(rows)
  }
  for (const rows of pages(offsets)) yield offsetCommands.commit(rows)
  const committed = new Map(offsets.map(({ topic, group, offsets: queues }) => [`${topic}@${group}`, queues]))
  for (const rows of pages(pops)) yield popCommands.apply(rows.flatMap((row) => popChangesOf(row, committed)))
  for (const name of deleted) yield tables.groups.commands.delete(name, false)
  yield* users
  yield* permissions
}

/** A popped batch keeps its start and time, so that a consumer can still use its receipt. */
function popChangesOf(poppedBatch: StockPoppedBatch, committed: ReadonlyMap<string, ReadonlyMap<number, number>>) {
  const { topic, group, queueId, start, popTimeMs, invisibleMs, isUncounted, offsets: pending } = poppedBatch
  const from = committed.get(`${topic}@${group}`)?.get(queueId) ?? 0
  const offsets = [...new Set([start, ...pending])]
  const uncounted = isUncounted ? 1 : undefined
  const popped = popChanges.pop({ topic, group, queueId, popTimeMs, invisibleMs, from, next: from, offsets, uncounted })
  return pending.includes(start)
    ? [popped]
    : [popped, popChanges.ack({ key: poppedBatchKey(poppedBatch, start, popTimeMs), offsets: [start] })]
}

function* pages<Row>(rows: readonly Row[]): Generator<Row[]> {
  for (let at = 0; at < rows.length; at += ROWS_PER_COMMAND) yield rows.slice(at, at + ROWS_PER_COMMAND)
}

const sorted = <Value>(rows: ReadonlyMap<string, Value>): [string, Value][] =>
  [...rows].sort(([a], [b]) => (a < b ? -1 : 1))
