/**
 * Looks up stored messages and queue entries (RocketMQ QueryMessageProcessor, AdminBrokerProcessor.queryConsumeQueue).
 */
import { isOfTopic } from '../../../message/message-id.ts'
import { withStoreHost } from '../../../message/record-writer.ts'
import { decodeRecord, type Host, splitRecords } from '../../../message/record.ts'
import { TOOLS_GROUP } from '../../../message/topic-name.ts'
import { promised } from '../../foundation/api/broker-api.ts'
import { intercept, type Interceptor, invoke } from '../../foundation/api/operation.ts'
import type { PullResult } from '../../foundation/api/shapes.ts'
import { consumeOperations } from '../../messaging/consume/operations.ts'
import { onTopic } from '../../foundation/api/permissions.ts'
import { originalTopic } from '../../foundation/auth/authorizer.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { isAbandoned } from '../../foundation/api/context.ts'
import type { Messaging } from '../../messaging/messaging.ts'
import { keyPageOf } from './key-pages.ts'
import { type AdminHandlers, adminOperations } from './operations.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'

export interface MessageAdminDeps extends Messaging {
  /** The address that routes list as the master of this group, if it is known. */
  readonly masterHost: () => Promise<Host | undefined>
}

const QUEUE_ENTRIES_MAX = 10_000

/**
 * Replaces the store host of a record with the master's address. mqadmin and the RocketMQ Dashboard report a message as
 * consumed only if its store host is the master in the routes.
 */
const asServed = (record: Buffer, master: Host | undefined): Buffer => (master ? withStoreHost(record, master) : record)

/** `mqadmin queryMsgByOffset` looks its message up with a pull. */
export const lookupByPull = ({ masterHost }: MessageAdminDeps): Interceptor =>
  intercept(consumeOperations.pull, (next) => (request, context, done) => {
    if (request.maxCount !== 1 || request.group !== TOOLS_GROUP) return next(request, context, done)
    return masterHost().then(async (host) => {
      const result = await promised<PullResult>((settle) => invoke(next, request, context, settle))
      return { ...result, slices: result.slices.flatMap(splitRecords).map((record) => asServed(record, host)) }
    })
  })

export function messageAdminHandlers(deps: MessageAdminDeps) {
  const { authorizer, clients, store, leadership, masterHost, clock, options } = deps
  return {
    async queryMessages({ topic, by, key, maxCount, beginMs, endMs, cursor }, context) {
      if (maxCount < 0) throw brokerError('BROKER_REJECTED', `maxNum must be non-negative, got ${maxCount}`)
      await leadership.sendsApplied()
      // Keys and unique keys share one index.
      const query = {
        topic,
        key,
        owner: ownerOf(context),
        isAbandoned: () => isAbandoned(context, clock.monotonicMs()),
        isTag: by === 'tag',
        isUnique: by === 'uniqueKey',
        maxCount: by === 'uniqueKey' ? options.defaultQueryMaxNum : maxCount,
        beginMs,
        endMs,
      }
      if (cursor !== undefined) {
        const { records, cursors } = await keyPageOf(deps, context, query, cursor)
        const host = await masterHost()
        const served = records.map((record) => asServed(record, host))
        return { records: served, cursors, lastIndexedMs: 0, lastIndexedOffset: 0 }
      }
      const found = await store.byKey(query)
      if (found.records.length === 0 && found.isCutShort === true) {
        throw brokerError('BROKER_REJECTED', 'the query has too many candidates to examine; give a shorter time range')
      }
      if (found.records.length === 0) {
        throw brokerError('BROKER_NOT_FOUND', 'can not find message, maybe time range not correct')
      }
      const host = await masterHost()
      return {
        records: found.records.map((record) => asServed(record, host)),
        lastIndexedMs: found.lastUpdateTimestampMs,
        lastIndexedOffset: found.lastUpdateOffset,
      }
    },

    async viewMessage({ topic, offset }, context) {
      await leadership.sendsApplied()
      const record = await store.anyRecordAt(offset, ownerOf(context))
      if (record === undefined || !store.isVisible(record) || !isOfTopic(decodeRecord(record, 0), topic)) {
        throw brokerError('BROKER_REJECTED', `can not find message by the offset, ${offset}`)
      }
      authorizer.checkMessage(adminOperations.viewMessage, context, record, (message) =>
        onTopic(originalTopic(message), 'Get'),
      )
      return asServed(record, await masterHost())
    },

    async readConsumeQueue({ topic, queueId, queueOffset, count, group }) {
      await leadership.reportBarrier()
      const bounds = store.queueBounds(topic, queueId)
      if (bounds === undefined) throw brokerError('BROKER_REJECTED', `${queueId}@${topic} is not exist!`)
      const subscription = group === undefined ? undefined : clients.subscription(group, topic)?.data
      const entries = await store.entries(topic, queueId, {
        from: queueOffset,
        count: Math.max(0, Math.min(count, QUEUE_ENTRIES_MAX)),
      })
      return { minQueueOffset: bounds.min, maxQueueOffset: bounds.max, subscription, entries }
    },
  } satisfies Partial<AdminHandlers>
}
