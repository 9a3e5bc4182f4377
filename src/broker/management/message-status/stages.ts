/**
 * Finds messages by key or ID, and how far each has come on its way to its topic. A half message or a scheduled message
 * ends in the same entry that stores its successor, so one that has ended and has no successor was not delivered.
 */
import { encodeOffsetMessageId } from '../../../message/message-id.ts'
import { findProperty, PropertyName } from '../../../message/properties.ts'
import { realDestination } from '../../../message/real-destination.ts'
import type { MessageStatus } from '../../../message/status.ts'
import { SysFlag, transactionType } from '../../../message/sys-flag.ts'
import { SystemTopic } from '../../../message/topic-name.ts'
import type { Messaging } from '../../messaging/messaging.ts'
import { beginMsOf, checkTimesOf } from '../../messaging/transaction/half-messages.ts'
import { type Found, idOf, isSurvivor, SCHEDULE_TOPICS, type Search } from './search.ts'

export interface Located {
  readonly status: Omit<MessageStatus, 'groups' | 'omittedGroups'>
  /** Present once it has reached its topic. */
  readonly message?: Found
  /** Present while consumers can read it. */
  readonly record?: Buffer | undefined
}

export interface KeySearch {
  readonly key: string
  readonly topics: readonly string[]
  readonly maxCount: number
  readonly mayRead: (message: Found, topic: string) => boolean
}

const { transactionHalf, transactionCheckMax } = SystemTopic
const STAGING_TOPICS = [transactionHalf, transactionCheckMax, ...SCHEDULE_TOPICS]
/** A half message may be committed, scheduled and delivered during one search. */
const STEPS_MAX = 4

const isStaged = ({ topic }: Found): boolean => STAGING_TOPICS.includes(topic)
const destinationOf = (message: Found) => (isStaged(message) ? realDestination(message) : undefined) ?? message

/** The newest messages, newest first. Those that have `key` as their ID come first, so that keys cannot hide them. */
export async function locate(deps: Messaging, search: Search, { key, topics, maxCount, mayRead }: KeySearch) {
  const wanted = new Set(topics)
  const mayBeId = /^[0-9A-F]{32,}$/i.test(key)
  const hasId = (message: Found): number => Number(idOf(message) === key)
  let isCutShort = false
  let found: Found[] = []
  for (const topic of [...STAGING_TOPICS, ...topics]) {
    const own = new Map<string, Found>()
    let needsId = mayBeId
    const visit = (message: Found): boolean => {
      if (own.size > maxCount && !hasId(message)) return false
      const destination = destinationOf(message).topic
      // Skip repeated records of one message. Half messages and timers are appended again under the same ID.
      // Compaction, or the return of a static queue, writes a message again at the same position.
      const identity = isStaged(message) ? identityOf(message) : `${message.queueId} ${message.queueOffset}`
      if (!wanted.has(destination) || own.has(identity) || !mayRead(message, destination)) return false
      if (!isStaged(message) && !isOfThisQueue(deps, message)) return false
      own.set(identity, message)
      needsId &&= !hasId(message)
      return own.size > maxCount && !needsId
    }
    if (!(await search.each({ topic, key, visit }))) isCutShort = true
    // Keep enough candidates for `maxCount` distinct messages, each of which appears once for every topic that it has
    // passed through.
    if (own.size > 0) {
      found = newestFirst([...found, ...own.values()])
        .sort((a, b) => hasId(b) - hasId(a))
        .slice(0, (STAGING_TOPICS.length + 1) * (maxCount + 1))
    }
    // If the time has ended during a complete lookup, the next one reports that the search is cut short.
    if (isCutShort && search.isOver) break
  }
  const seen = new Set<string>()
  const distinct = found.filter((message) => {
    const identity = identityOf(message)
    const isSuperseded = isStaged(message) && seen.has(identity)
    seen.add(identity)
    return !isSuperseded
  })
  const messages: Located[] = []
  for (const message of distinct.slice(0, maxCount)) {
    const located = await follow(deps, search, message)
    if (located !== undefined) messages.push(located)
  }
  return { messages, hasMore: distinct.length > maxCount, isCutShort }
}

const newestFirst = (messages: Found[]): Found[] => messages.sort((a, b) => b.offset - a.offset)

const identityOf = (message: Found): string => `${destinationOf(message).topic} ${idOf(message) ?? message.offset}`

/** False for a record of a deleted topic with the same name, or of a queue that has moved to another broker group. */
function isOfThisQueue({ store, isQueueClosed }: Messaging, message: Found): boolean {
  const { topic, queueId, queueOffset, offset } = message
  const bounds = store.queueBounds(topic, queueId)
  if (bounds === undefined || queueOffset >= bounds.max || isQueueClosed(topic, queueId)) return false
  if (store.queue(topic, queueId).afterGap(queueOffset) > queueOffset) return false
  if (isSurvivor(message) && queueOffset < store.localMin(topic, queueId)) return true
  return store.isQueued(topic, queueId, offset) || offset < store.logStart
}

async function follow(deps: Messaging, search: Search, first: Found): Promise<Located | undefined> {
  const { halfMessages } = deps
  let message = first
  for (let step = 0; isStaged(message); step++) {
    const staged = (stage: MessageStatus['stage']): Located => ({ status: statusOf(deps, search, message, stage) })
    if (message.topic === transactionCheckMax) return staged('discarded')
    const isHalf = message.topic === transactionHalf
    if (isHalf ? halfMessages.isPending(message.queueOffset) : await search.isScheduled(message)) {
      return staged(isHalf ? 'awaitingTransaction' : 'scheduled')
    }
    const next = step < STEPS_MAX ? await successorOf(search, message) : 'unknown'
    if (next === 'unknown') return staged('unknown')
    if (next === undefined) return staged(endOf(deps, search, message))
    message = next
  }
  if (!isOfThisQueue(deps, message)) return undefined
  const record = await deps.corruptMessages.recordAt(message)
  const isRemoved = message.queueOffset < deps.store.queue(message.topic, message.queueId).min
  const stage = record !== undefined ? 'stored' : isRemoved ? 'removed' : 'compacted'
  const status = statusOf(deps, search, message, stage)
  return { status, message: await originalOf(search, message), record: record && Buffer.from(record) }
}

/**
 * Finds the first record of a message that compaction has written again. Its retries come after the first record but
 * before the new one, so they can be traced only while the log has the first.
 */
async function originalOf(search: Search, message: Found): Promise<Found> {
  const { topic, queueId, queueOffset, storeTimestampMs } = message
  const key = idOf(message)
  let original = message
  const visit = (other: Found): boolean => {
    const isSame =
      other.queueId === queueId && other.queueOffset === queueOffset && other.storeTimestampMs === storeTimestampMs
    if (isSame && !isSurvivor(other)) original = other
    return original !== message
  }
  if (key !== undefined && isSurvivor(message)) await search.each({ topic, key, beginMs: storeTimestampMs, visit })
  return original
}

async function successorOf(search: Search, message: Found): Promise<Found | 'unknown' | undefined> {
  const key = idOf(message)
  if (key === undefined) return 'unknown'
  const identity = identityOf(message)
  const later: Found[] = []
  const visit = (other: Found): boolean => identityOf(other) === identity && later.push(other) > 0
  for (const topic of [...STAGING_TOPICS, destinationOf(message).topic]) {
    if (!(await search.each({ topic, key, fromOffset: message.offset + 1, visit }))) return 'unknown'
  }
  return newestFirst(later)[0]
}

/** What has become of a record that has ended without a successor in this broker group. */
function endOf({ queueLocations, identity, clock }: Messaging, search: Search, message: Found): MessageStatus['stage'] {
  const { topic, queueId } = destinationOf(message)
  if (queueLocations.homeOf(topic, queueId) !== undefined || queueLocations.activeSuccession !== undefined) {
    return 'unknown'
  }
  if (message.topic === transactionHalf) return 'rolledBack'
  const timer = { topic, uniqueKey: idOf(message) ?? '', dueMs: search.dueAtMs(message) }
  if (queueLocations.movedTimers?.mayBeElsewhere(identity.brokerName, timer) === true) return 'unknown'
  return message.topic === SystemTopic.timer && timer.dueMs > clock.nowMs() ? 'recalled' : 'dropped'
}

function statusOf(deps: Messaging, search: Search, message: Found, stage: MessageStatus['stage']): Located['status'] {
  const { topic, queueId } = destinationOf(message)
  const isHalf = message.topic === transactionHalf || message.topic === transactionCheckMax
  const wasDueAtMs = Number(findProperty(message.properties, PropertyName.TIMER_OUT_MS)) || undefined
  return {
    messageId: idOf(message) ?? encodeOffsetMessageId(message.storeHost, message.offset),
    topic,
    broker: deps.identity.brokerName,
    queueId,
    queueOffset: isStaged(message) ? undefined : message.queueOffset,
    stage,
    storedAtMs: isHalf ? beginMsOf(message) : message.storeTimestampMs,
    dueAtMs: SCHEDULE_TOPICS.includes(message.topic) ? search.dueAtMs(message) : wasDueAtMs,
    isTransactional: isHalf || transactionType(message.sysFlag) === SysFlag.transactionCommit,
    checks: isHalf ? checkTimesOf(message) : undefined,
  }
}
