/** Which messages of the topic `MQTT` a session or a shared subscription can still be given. */
import type { Clock } from '../../../lib/clock.ts'
import { forEachPaced, workMeter } from '../../../lib/pacing.ts'
import { mqttTopicOf } from '../../../message/mqtt-names.ts'
import { recordQueueOffset } from '../../../message/record.ts'
import type { RecordFilter } from '../../foundation/progress/queue-holds.ts'
import type { MqttTable } from './table.ts'
import { filterOfShare, FilterTree, isShared, plainFilter } from './topics.ts'

/** The names of sessions and shared subscriptions as members of their reader (`IndependentMember`). */
export const sessionMember = (clientId: string): string => `session ${clientId}`
export const shareMember = (key: string): string => `share ${key}`

/**
 * Matches the messages that some session or shared subscription can still be given. A device that is offline therefore
 * keeps only the messages that match its subscriptions from being deleted, not all messages of the topic.
 */
export function receivableFilter(table: MqttTable, clock: Clock, includes = (_member: string) => true): RecordFilter {
  const spend = workMeter(clock)
  let readers: ReturnType<typeof readersIn> | undefined
  return async (record) => {
    const { unacknowledged, cursors, tree } = await (readers ??= readersIn(table, clock, includes))
    const queueOffset = recordQueueOffset(record, 0)
    const work = { units: 2 }
    const filters = tree.match(mqttTopicOf(record), work)
    await spend(work.units)
    return unacknowledged.has(queueOffset) || filters.some((filter) => (cursors.get(filter) ?? 0) <= queueOffset)
  }
}

/**
 * Collects what the sessions and shared subscriptions still need. Both tables are read without an await, because a
 * message that moves from one to the other could otherwise be missed.
 */
async function readersIn({ sessions, shares }: MqttTable, clock: Clock, includes: (member: string) => boolean) {
  const unacknowledged = new Set<number>()
  /** The lowest cursor for each topic filter. */
  const cursors = new Map<string, number>()
  const add = (filter: string, cursor: number): unknown =>
    cursors.set(filter, Math.min(cursor, cursors.get(filter) ?? cursor))
  for (const { clientId, cursor, subscriptions, inflight, assignments } of sessions.values()) {
    if (!includes(sessionMember(clientId))) continue
    for (const filter of subscriptions.keys()) if (!isShared(filter)) add(filter, cursor)
    for (const { queueOffset } of inflight.values()) unacknowledged.add(queueOffset)
    for (const { queueOffset } of assignments) unacknowledged.add(queueOffset)
  }
  for (const [key, { cursor, returned }] of shares.entries()) {
    if (!includes(shareMember(key))) continue
    add(plainFilter(filterOfShare(key)), cursor)
    for (const [queueOffset] of returned) unacknowledged.add(queueOffset)
  }
  const tree = new FilterTree<string>()
  await forEachPaced(clock, cursors.keys(), (filter) => tree.add(filter, filter), 3)
  return { unacknowledged, cursors, tree }
}
