/** Sends, replies, recalls and transactions. */
import type { RequestOf } from '../../../broker/foundation/api/operation.ts'
import type { SendStatus, SendRequest, PartResult } from '../../../broker/foundation/api/shapes.ts'
import { brokerError } from '../../../broker/foundation/common/errors.ts'
import { produceOperations } from '../../../broker/messaging/produce/operations.ts'
import { transactionOperations } from '../../../broker/messaging/transaction/operations.ts'
import { errorCode } from '../../../lib/errors.ts'
import { type PartResponse, encodePartResults, sendPartsBornMs } from '../../../message/send-parts.ts'
import { SysFlag } from '../../../message/sys-flag.ts'
import { ResponseCode, RequestCode, RaftmqCode } from '../../../remoting/codes.ts'
import type { HeaderSchema } from '../../../remoting/header.ts'
import {
  SendMessageRequestHeader,
  SendToManyQueuesRequestHeader,
  RecallMessageRequestHeader,
} from '../../../remoting/headers/send.ts'
import {
  EndTransactionRequestHeader,
  ResumeCheckHalfMessageRequestHeader,
} from '../../../remoting/headers/transaction.ts'
import { type RequestFrame, type Binding, bind, withHeader, SUCCESS } from './binding.ts'
import { replyForCode, accessDenied } from './response-codes.ts'

/** RocketMQ SendMessageProcessor.handlePutMessageResult. */
const SEND_CODES: Readonly<Record<SendStatus, number>> = {
  stored: ResponseCode.SUCCESS,
  slaveUnavailable: ResponseCode.SLAVE_NOT_AVAILABLE,
  slaveTimeout: ResponseCode.FLUSH_SLAVE_TIMEOUT,
}

const TRANSACTION_OUTCOMES: ReadonlyMap<number, RequestOf<typeof transactionOperations.endTransaction>['outcome']> =
  new Map([
    [0, 'unknown'],
    [SysFlag.transactionCommit, 'commit'],
    [SysFlag.transactionRollback, 'rollback'],
  ] as const)

function decodeSend(header: SendMessageRequestHeader, { body }: RequestFrame): SendRequest {
  return {
    topic: header.topic,
    queueId: header.queueId,
    body,
    isBatch: header.batch,
    mayPack: header.raftmqPack,
    properties: header.properties,
    bornMs: header.bornTimestamp,
    flag: header.flag,
    sysFlag: header.sysFlag,
    reconsumeTimes: header.reconsumeTimes,
    maxReconsumeTimes: header.maxReconsumeTimes,
    unitMode: header.unitMode,
    producerGroup: header.producerGroup,
    defaultTopic: header.defaultTopic,
    defaultTopicQueueNums: header.defaultTopicQueueNums,
    sendId: header.sendId,
  }
}

const send = (code: number, header: HeaderSchema<SendMessageRequestHeader>): Binding =>
  bind(produceOperations.send, {
    code,
    header,
    decode: decodeSend,
    encode: (
      { status, messageId, queueId, queueOffset, uniqueKey, batchKey, recallHandle, isIdempotent, isDuplicate },
      _header,
      { regionId, traceOn },
    ) => ({
      code: SEND_CODES[status],
      header: {
        msgId: messageId,
        queueId,
        queueOffset,
        transactionId: uniqueKey,
        batchUniqId: batchKey,
        recallHandle,
        idempotent: isIdempotent,
        duplicate: isDuplicate,
        MSG_REGION: regionId,
        TRACE_ON: traceOn ? 'true' : 'false',
      },
    }),
    releasesFrame: () => true,
    // `g` is the name in the short header.
    bornMs: ({ fields }) => Number(fields.get('g') ?? fields.get('bornTimestamp')),
  })

const sendReply = (code: number, header: HeaderSchema<SendMessageRequestHeader>): Binding =>
  bind(produceOperations.sendReply, {
    code,
    header,
    decode: decodeSend,
    encode: ({ messageId, queueId, queueOffset, deliveryError }, _header, { regionId, traceOn }) => ({
      code: deliveryError === undefined ? ResponseCode.SUCCESS : ResponseCode.SYSTEM_ERROR,
      remark: deliveryError,
      header: { msgId: messageId, queueId, queueOffset, MSG_REGION: regionId, TRACE_ON: String(traceOn) },
    }),
  })

function encodePart(part: PartResult): PartResponse {
  if (part.status === 'failed') return replyForCode(part.errorCode, part.message)
  return { code: SEND_CODES[part.status], queueId: part.queueId, queueOffset: part.queueOffset, offsets: part.offsets }
}

export const produceBindings: readonly Binding[] = [
  send(RequestCode.SEND_MESSAGE, SendMessageRequestHeader),
  send(RequestCode.SEND_MESSAGE_V2, SendMessageRequestHeader.short),
  send(RequestCode.SEND_BATCH_MESSAGE, SendMessageRequestHeader.short),
  sendReply(RequestCode.SEND_REPLY_MESSAGE, SendMessageRequestHeader),
  sendReply(RequestCode.SEND_REPLY_MESSAGE_V2, SendMessageRequestHeader.short),
  bind(produceOperations.sendMany, {
    code: RaftmqCode.SEND_TO_MANY_QUEUES,
    header: SendToManyQueuesRequestHeader,
    decode: ({ defaultTopic, defaultTopicQueueNums, sendId }, { body }) => ({
      parts: body,
      defaultTopic,
      defaultTopicQueueNums,
      sendId,
    }),
    encode: ({ parts, messageIdPrefix, isIdempotent }) => ({
      ...withHeader({ storeHost: messageIdPrefix, idempotent: isIdempotent }),
      body: encodePartResults(parts.map(encodePart)),
    }),
    encodeError: (error) =>
      errorCode(error) === 'BROKER_NO_PERMISSION'
        ? accessDenied(RaftmqCode.SEND_TO_MANY_QUEUES, error.message)
        : undefined,
    releasesFrame: ({ retainsRequest }) => !retainsRequest,
    bornMs: ({ body }) => sendPartsBornMs(body),
  }),
  bind(produceOperations.recall, {
    code: RequestCode.RECALL_MESSAGE,
    header: RecallMessageRequestHeader,
    decode: ({ topic, recallHandle }) => ({ topic, recallHandle }),
    encode: ({ uniqueKey }, _header, { regionId }) => withHeader({ msgId: uniqueKey, MSG_REGION: regionId }),
  }),
  bind(transactionOperations.endTransaction, {
    code: RequestCode.END_TRANSACTION,
    header: EndTransactionRequestHeader,
    decode({
      producerGroup,
      topic,
      commitLogOffset,
      tranStateTableOffset,
      commitOrRollback,
      fromTransactionCheck,
      msgId,
    }) {
      const outcome = TRANSACTION_OUTCOMES.get(commitOrRollback)
      if (outcome === undefined) {
        throw brokerError('BROKER_REJECTED', `commitOrRollback must be 0, 8 or 12, got ${commitOrRollback}`)
      }
      return {
        producerGroup,
        topic,
        offset: commitLogOffset,
        queueOffset: tranStateTableOffset,
        outcome,
        isFromCheck: fromTransactionCheck,
        messageId: msgId,
      }
    },
    encode: ({ wasAlreadyEnded }) => ({
      ...SUCCESS,
      remark: wasAlreadyEnded ? 'the transaction has already ended' : undefined,
    }),
  }),
  bind(transactionOperations.resumeTransactionCheck, {
    code: RequestCode.RESUME_CHECK_HALF_MESSAGE,
    header: ResumeCheckHalfMessageRequestHeader,
    decode: ({ topic, msgId = '' }) => ({ topic, messageId: msgId }),
  }),
]
