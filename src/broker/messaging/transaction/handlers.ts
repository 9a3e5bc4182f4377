/** Ends transactions and resumes their checks (RocketMQ EndTransactionProcessor, resumeCheckHalfMessage). */
import { errorCode, errorMessage } from '../../../lib/errors.ts'
import { decodeOffsetMessageId, isNamedBy, isOfTopic } from '../../../message/message-id.ts'
import { PropertyName } from '../../../message/properties.ts'
import { decodeRecord, type RecordDraft, recordQueueOffset, recordTopic } from '../../../message/record.ts'
import { SystemTopic } from '../../../message/topic-name.ts'
import type { RequestContext } from '../../foundation/api/context.ts'
import type { RequestOf, ResultOf } from '../../foundation/api/operation.ts'
import { onTopic } from '../../foundation/api/permissions.ts'
import { originalTopic } from '../../foundation/auth/authorizer.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import type { Deduplicator } from '../deduplication/deduplicator.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'
import { type TransactionHandlers, transactionOperations } from './operations.ts'
import type { Transactions } from './transactions.ts'
import { restarted, userOf } from './half-messages.ts'

export interface CopyWriter {
  /** Stores a copy of a message that is already in the log. */
  writeCopy(requester: RequestContext, draft: RecordDraft): Promise<void>
}

export interface TransactionHandlersDeps extends Foundation {
  readonly transactions: Transactions
  readonly deduplicator: Deduplicator
  readonly writePath: CopyWriter
}

export function transactionHandlers(
  deps: TransactionHandlersDeps,
): Pick<TransactionHandlers, 'endTransaction' | 'resumeTransactionCheck'> {
  const { authorizer, store } = deps
  return {
    endTransaction(request, context) {
      if (request.outcome === 'unknown') return { wasAlreadyEnded: false }
      // Until the half message has been read and authorized, the request may affect only the sends of its own user.
      const owner = authorizer.isEnforced ? ownerOf(context) : undefined
      return deps.deduplicator.whileEnding(request.queueOffset, () => end(request, context), owner)
    },

    async resumeTransactionCheck({ topic, messageId }, context) {
      let record: Buffer | undefined
      try {
        record = await store.recordAt(decodeOffsetMessageId(messageId).offset, ownerOf(context))
      } catch (error) {
        if (errorCode(error) !== 'MESSAGE_BAD_ID') throw error
      }
      const message = record === undefined ? undefined : decodeRecord(record, 0)
      // Only a discarded half message can be resumed. A pending one is checked anyway, and an ended one must not start
      // again.
      if (record === undefined || message?.topic !== SystemTopic.transactionCheckMax || !isOfTopic(message, topic)) {
        throw brokerError(
          'BROKER_REJECTED',
          'Exception was thrown when putting message back to RMQ_SYS_TRANS_HALF_TOPIC.',
        )
      }
      authorizer.checkMessage(transactionOperations.resumeTransactionCheck, context, record, (half) =>
        onTopic(originalTopic(half), 'Update'),
      )
      const draft: RecordDraft = {
        ...message,
        topic: SystemTopic.transactionHalf,
        queueId: 0,
        properties: restarted(message.properties).with(PropertyName.TRANSACTION_CHECK_TIMES, '0').toBuffer(),
      }
      await deps.writePath.writeCopy(context, draft)
    },
  }

  async function end(
    {
      producerGroup: group,
      queueOffset,
      offset,
      outcome,
      isFromCheck = false,
      messageId,
    }: RequestOf<typeof transactionOperations.endTransaction>,
    context: RequestContext,
  ): Promise<ResultOf<typeof transactionOperations.endTransaction>> {
    // A send is acknowledged when it commits, which can be before it is applied.
    if (offset >= store.endOffset) await deps.leadership.readBarrier()
    const half = authorizer.isEnforced ? await store.recordAt(offset, ownerOf(context)) : undefined
    // A missing record is rejected here, because one that appeared later would be ended without authorization.
    if (half === undefined ? authorizer.isEnforced : !isNamedBy(decodeRecord(half, 0), messageId)) {
      throw brokerError('BROKER_REJECTED', 'Find prepared transaction message failed')
    }
    if (half !== undefined) {
      authorizer.checkMessage(transactionOperations.endTransaction, context, half, (message) => {
        const { username } = context.principal
        const isOwn = (userOf(message, authorizer) ?? username) === username
        return onTopic(originalTopic(message), isOwn ? 'Pub' : 'Update')
      })
    }
    const run = (): Promise<boolean> =>
      deps.transactions.end({ group, queueOffset, offset, messageId, isCommit: outcome === 'commit', isFromCheck })
    const isAuthorized =
      authorizer.isEnforced &&
      half !== undefined &&
      recordTopic(half, 0) === SystemTopic.transactionHalf &&
      recordQueueOffset(half, 0) === queueOffset
    try {
      const isEnded = await (isAuthorized ? deps.deduplicator.whileEnding(queueOffset, run) : run())
      return { wasAlreadyEnded: !isEnded }
    } catch (error) {
      // Ending is idempotent, so an attempt that lost its leader is retried at the next one.
      if (errorCode(error) !== 'BROKER_OUTCOME_UNKNOWN' || deps.leadership.isReady) throw error
      throw brokerError('BROKER_NOT_LEADER', errorMessage(error))
    }
  }
}
