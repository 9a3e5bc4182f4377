/** A batch as a send: one request made of several messages, and its answer as one result for each of them. */
import { Loan } from '../../lib/buffer-pool.ts'
import { decodeBatch, encodeBatch } from '../../message/batch.ts'
import { clientErrors } from '../core/errors.ts'
import { queueKey } from '../core/message-queue.ts'
import type { Namespace } from '../core/namespace.ts'
import type { BatchDone } from './batcher.ts'
import { checkMessage } from './message-check.ts'
import { isDelayed } from './outgoing-message.ts'
import type { OutgoingMessage, PreparedMessage } from './outgoing-message.ts'
import type { ResolvedProducerOptions } from './producer-options.ts'
import { requestMemory } from './request-buffers.ts'
import type { QueueChoice, SendRequest, SendResult } from './send-request.ts'
import type { Sender } from './sender.ts'
import { nothing } from './settling.ts'

export interface BatchCarrier {
  readonly sender: Pick<Sender, 'send' | 'giveUp'>
  readonly options: Pick<ResolvedProducerOptions, 'clock' | 'namespace' | 'maxBodyBytes'>
}

/** Sends `members` as one request to the destination of the first message. Returns a function that gives it up. */
export function sendMembers(
  { sender, options }: BatchCarrier,
  { first, members }: { readonly first: OutgoingMessage; readonly members: readonly PreparedMessage[] },
  done: BatchDone<SendResult>,
): (error: Error) => void {
  const { clock, namespace, maxBodyBytes } = options
  const loan = new Loan()
  const request = batchRequest(first, members, { bornMs: clock.nowMs(), namespace, loan })
  // What a callback names lives until the answer: their ids, and not the members with their bodies.
  const ids = members.map(({ messageId }) => messageId)
  const unpack = (): PreparedMessage[] => unpacked(request.body, ids)
  if (request.body.length > maxBodyBytes) {
    const why = `the batch has ${request.body.length} bytes, over ${maxBodyBytes} (maxBodyBytes)`
    done(clientErrors.create('CLIENT_MESSAGE_ILLEGAL', why), undefined, unpack)
    return nothing
  }
  const handle = sender.send(request, (error, answer) => {
    // Only so has a broker answered, and thus read, each attempt that was written: another may wait in a socket yet.
    if (answer?.mayBeTwice === false) loan.end()
    done(error, answer && batchResults(ids, answer), unpack)
  })
  return (error) => sender.giveUp(handle, error)
}

function batchRequest(
  { topic, queue, shardingKey }: OutgoingMessage,
  members: readonly PreparedMessage[],
  { bornMs, namespace, loan }: { readonly bornMs: number; readonly namespace: Namespace; readonly loan: Loan },
): SendRequest {
  return {
    topic: namespace.wrap(topic),
    messageId: members[0]?.messageId ?? '',
    messages: members.length,
    body: encodeBatch(members, requestMemory(loan)),
    properties: '',
    sysFlag: 0,
    flag: 0,
    isBatch: true,
    isGathered: true,
    choice: queue === undefined ? shardingKey : namespace.wrapQueue(queue),
    bornMs,
  }
}

function unpacked(batch: Buffer, ids: readonly string[]): PreparedMessage[] {
  return decodeBatch(batch, undefined, ids.length).map(({ flag, body, properties }, n) => ({
    messageId: ids[n] ?? '',
    body,
    properties: properties.toString(),
    sysFlag: 0,
    flag,
  }))
}

/** What each member is told: `answer` is that of the whole, with all offset ids in a comma list. */
function batchResults(ids: readonly string[], answer: SendResult): SendResult[] {
  const { status, queue, queueOffset, mayBeTwice } = answer
  const offsetIds = answer.offsetMessageId.split(',')
  return ids.map((messageId, n) => ({
    status,
    messageId,
    offsetMessageId: offsetIds[n] ?? '',
    queue,
    queueOffset: queueOffset + n,
    mayBeTwice,
  }))
}

/** The first of them. Errors: `CLIENT_MESSAGE_ILLEGAL` for what is no list of messages that fit in one batch. */
export function checkBatch(messages: readonly OutgoingMessage[]): OutgoingMessage | undefined {
  const given: unknown = messages
  if (!Array.isArray(given)) {
    throw clientErrors.create('CLIENT_MESSAGE_ILLEGAL', `a batch is a list of messages, not ${String(given)}`)
  }
  for (const message of messages) checkMessage(message)
  const [first] = messages
  if (first !== undefined) for (const message of messages) checkBatchMember(first, message)
  return first
}

function checkBatchMember(first: OutgoingMessage, message: OutgoingMessage): void {
  if (message.topic !== first.topic) {
    throw clientErrors.create(
      'CLIENT_MESSAGE_ILLEGAL',
      `a batch of ${first.topic} holds a message for ${message.topic}`,
    )
  }
  if (isDelayed(message)) {
    throw clientErrors.create('CLIENT_MESSAGE_ILLEGAL', 'a message with a delay cannot be sent in a batch')
  }
  if (choiceKey(message.queue ?? message.shardingKey) !== choiceKey(first.queue ?? first.shardingKey)) {
    throw clientErrors.create('CLIENT_MESSAGE_ILLEGAL', 'the messages of a batch are for different queues')
  }
}

/** Equal keys: equal choice of a queue. */
function choiceKey(choice: QueueChoice): string {
  return choice === undefined ? '' : typeof choice === 'string' ? `key ${choice}` : `queue ${queueKey(choice)}`
}
