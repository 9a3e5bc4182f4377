/** Finds the queues in which a consumer group has messages to consume and does not advance, and what stops it. */
import type { Clock } from '../../../lib/clock.ts'
import { workMeter } from '../../../lib/pacing.ts'
import { Perm } from '../../../domain/topic-flags.ts'
import { findProperty, PropertyName } from '../../../message/properties.ts'
import { decodeRecord, type StoredMessage } from '../../../message/record.ts'
import type { StuckQueue, StuckQueues } from '../../../message/status.ts'
import { isRetryTopic, isSystemGroup, RESEND_GROUP } from '../../../message/topic-name.ts'
import type { MessageStore } from '../../../store/index.ts'
import { isAbandoned, type RequestContext } from '../../foundation/api/context.ts'
import type { RequestOf } from '../../foundation/api/operation.ts'
import { onSubscription } from '../../foundation/api/permissions.ts'
import type { Authorizer } from '../../foundation/auth/authorizer.ts'
import type { BrokerIdentity } from '../../foundation/common/identity.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'
import type { CorruptMessages } from '../../foundation/maintenance/corrupt-messages.ts'
import type { ConsumerOffsets } from '../../foundation/metadata/consumer-offsets.ts'
import type { GroupForbidden } from '../../foundation/metadata/group-forbidden.ts'
import type { QueueLocks } from '../../foundation/metadata/queue-locks.ts'
import type { SubscriptionGroups } from '../../foundation/metadata/subscription-groups.ts'
import { keyParts } from '../../foundation/metadata/table-rows.ts'
import type { Topics } from '../../foundation/metadata/topics.ts'
import { type ConsumerProgress, READ_UNITS } from '../../foundation/progress/consumer-progress.ts'
import type { Clients } from '../../foundation/sessions/clients.ts'
import type { Deliveries, Witness } from '../../messaging/consume/deliveries.ts'
import type { PopCheckpoints } from '../../messaging/pop/checkpoints.ts'
import { statusOperations } from './operations.ts'
import { type Position, unlessBug, type Witnesses } from './witnesses.ts'

export interface StuckQueuesDeps {
  readonly authorizer: Pick<Authorizer, 'allows' | 'allowsMessage'>
  readonly offsets: Pick<ConsumerOffsets, 'all' | 'topicsOfGroup'>
  readonly topics: Pick<Topics, 'get'>
  readonly groups: Pick<SubscriptionGroups, 'get'>
  readonly forbidden: Pick<GroupForbidden, 'isReadForbidden'>
  readonly locks: Pick<QueueLocks, 'holderOf'>
  readonly checkpoints: Pick<PopCheckpoints, 'inFlight' | 'ordered'>
  readonly progress: Pick<ConsumerProgress, 'lagOf' | 'nextOf' | 'hasOwnPosition'>
  readonly deliveries: Pick<Deliveries, 'unchangedSinceMs'>
  readonly witnesses: Pick<Witnesses, 'of' | 'clientAt'>
  readonly clients: Pick<Clients, 'consumerGroup' | 'consumerGroups'>
  readonly store: Pick<MessageStore, 'timeOfQueueOffset'>
  readonly corruptMessages: Pick<CorruptMessages, 'recordAt'>
  readonly identity: BrokerIdentity
  readonly clock: Clock
  readonly options: { readonly popInflightMessageThreshold: number; readonly brokerPermission: number }
}

type Stalled = Position & Pick<StuckQueue, 'messages' | 'sinceMs'> & { readonly isAttended: boolean }

const LISTED_MAX = 100
const TIME_LIMIT_MS = 20_000
const operation = statusOperations.getStuckQueues

export async function stuckQueues(
  deps: StuckQueuesDeps,
  { group: only, minMs }: RequestOf<typeof operation>,
  context: RequestContext,
): Promise<StuckQueues> {
  const { authorizer, progress, checkpoints, deliveries, clients, store, clock } = deps
  const spend = workMeter(clock, ownerOf(context))
  const endMs = clock.monotonicMs() + TIME_LIMIT_MS
  let stalled: Stalled[] = []
  let count = 0
  let isCutShort = false
  for (const { topic, group } of readers(deps, only)) {
    isCutShort = clock.monotonicMs() > endMs || isAbandoned(context, clock.monotonicMs())
    if (isCutShort) break
    await spend(READ_UNITS)
    const members = clients.consumerGroup(group)
    if (isSystemGroup(group) || group === RESEND_GROUP || members?.messageModel === 'BROADCASTING') continue
    if (!authorizer.allows(operation, context, onSubscription({ topic, group }, 'Get'))) continue
    const { spans, isLocated } = await progress.lagOf({ topic, group })
    for (const { queueId, min, messages } of isLocated ? spans : []) {
      const queue = { topic, group, queueId }
      // Skip a queue whose whole lag is in flight: popped messages that wait for their acknowledgement block no others.
      if (progress.hasOwnPosition(queue) || messages <= checkpoints.inFlight(queue)) continue
      const next = progress.nextOf(queue, 'replicated')
      const unchangedMs = deliveries.unchangedSinceMs(queue)
      if (clock.nowMs() - unchangedMs < minMs || progress.nextOf(queue, 'reported') > next) continue
      const queueOffset = Math.max(min, next)
      await spend(READ_UNITS)
      const storedMs = await store.timeOfQueueOffset(topic, queueId, queueOffset, true).catch(unlessBug)
      const sinceMs = Math.max(unchangedMs, storedMs ?? 0)
      if (clock.nowMs() - sinceMs < minMs) continue
      count++
      if (
        stalled.push({ queueOffset, messages, sinceMs, isAttended: members !== undefined, ...queue }) >
        2 * LISTED_MAX
      ) {
        stalled = mostUrgent(stalled)
      }
    }
  }
  stalled = mostUrgent(stalled)
  const witnesses = await deps.witnesses.of(stalled)
  const queues: StuckQueue[] = []
  for (const [at, { isAttended: _isAttended, ...queue }] of stalled.entries()) {
    const record = await deps.corruptMessages.recordAt(queue).catch(unlessBug)
    const message: StoredMessage | undefined = record && decodeRecord(record, 0)
    const mayRead = message && authorizer.allowsMessage(operation, context, message, onSubscription(queue, 'Get'))
    const messageId =
      mayRead === true ? findProperty(message.properties, PropertyName.UNIQ_KEY)?.slice(0, 256) : undefined
    queues.push({ broker: deps.identity.brokerName, messageId, ...queue, ...causeOf(deps, queue, witnesses[at]) })
    await spend(10 * READ_UNITS)
  }
  return { queues, omitted: count - queues.length, isCutShort }
}

/**
 * The queues to list, oldest first. Groups with running consumers come before the others, so that abandoned groups
 * cannot crowd them out.
 */
const mostUrgent = (stalled: Stalled[]): Stalled[] =>
  stalled.sort((a, b) => Number(b.isAttended) - Number(a.isAttended) || a.sinceMs - b.sinceMs).slice(0, LISTED_MAX)

/**
 * The topics that each group reads, by its offsets and by its subscriptions. Offsets alone would miss a consumer that
 * hangs on its first message and has never committed one.
 */
function* readers({ offsets, clients }: StuckQueuesDeps, only: string | undefined) {
  if (only !== undefined) for (const topic of offsets.topicsOfGroup(only)) yield { topic, group: only }
  else for (const [key] of offsets.all()) yield { topic: keyParts(key)[0], group: keyParts(key)[1] }
  for (const group of only === undefined ? clients.consumerGroups() : [only]) {
    const known = new Set(offsets.topicsOfGroup(group))
    for (const topic of clients.consumerGroup(group)?.subscriptions.keys() ?? []) {
      if (!known.has(topic)) yield { topic, group }
    }
  }
}

function causeOf(
  { groups, topics, forbidden, locks, checkpoints, clients, witnesses, clock, options }: StuckQueuesDeps,
  position: Position,
  witness: Witness | undefined,
): Pick<StuckQueue, 'cause' | 'client' | 'attempt' | 'isOrdered'> {
  const { topic, group, queueOffset } = position
  const members = clients.consumerGroup(group)
  const locker = locks.holderOf(group, position)
  const popped = checkpoints.ordered.deliveryOf(position, queueOffset)
  const reader = witnesses.clientAt(group, witness?.reader.address)
  const isOrdered = locker !== undefined || popped !== undefined
  const isReadable = ((topics.get(topic)?.perm ?? Perm.read) & options.brokerPermission & Perm.read) !== 0
  if (groups.get(group)?.consumeEnable === false) return { cause: 'disabled', isOrdered }
  if (!isReadable || forbidden.isReadForbidden(group, topic)) return { cause: 'unreadable', isOrdered }
  if (checkpoints.inFlight(position) >= options.popInflightMessageThreshold) {
    return { cause: 'inFlightLimit', client: reader, isOrdered }
  }
  if (popped !== undefined && (members !== undefined || popped.visibleMs > clock.nowMs())) {
    return {
      cause: 'held',
      client: reader ?? (witness?.reader.address || undefined),
      attempt: popped.attempt,
      isOrdered,
    }
  }
  if (reader !== undefined && queueOffset < (witness?.reader.next ?? 0)) {
    return { cause: 'held', client: reader, isOrdered }
  }
  if (locker !== undefined) return { cause: 'locked', client: locker, isOrdered }
  if (members === undefined) return { cause: 'noConsumer', isOrdered }
  const isSubscribed = members.subscriptions.has(topic) || isRetryTopic(topic)
  return isSubscribed ? { cause: 'unread', client: reader, isOrdered } : { cause: 'unsubscribed', isOrdered }
}
