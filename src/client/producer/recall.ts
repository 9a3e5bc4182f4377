/** Recalls scheduled messages (RECALL_MESSAGE). */
import * as z from 'zod/mini'
import { errorCode } from '../../lib/errors.ts'
import { RequestCode } from '../../remoting/codes.ts'
import { succeeded } from '../core/broker-client.ts'
import type { ClientCore } from '../core/client-core.ts'
import { clientErrors } from '../core/errors.ts'
import { checkTopicName } from '../core/names.ts'
import type { Namespace } from '../core/namespace.ts'
import { parseOptions, unchecked, type Fields } from '../core/validation.ts'

/** Arguments of {@link Producer.recall}. */
export interface RecallRequest {
  /** The topic name. */
  readonly topic: string
  /** The `recallHandle` of the message's `SendResult`. */
  readonly recallHandle: string
}

const schema = z.strictObject({
  topic: unchecked,
  recallHandle: unchecked,
} satisfies Fields<RecallRequest>)

export interface Recall extends RecallRequest {
  readonly group: string
  readonly namespace: Namespace
  readonly sendTimeoutMs: number
}

/**
 * Validates and returns `request`.
 * @throws `CLIENT_OPTION`, `CLIENT_MESSAGE_ILLEGAL`
 */
export function checkedRecall(request: RecallRequest): RecallRequest {
  parseOptions(schema, request, 'recall')
  checkTopicName(request.topic)
  if (typeof request.recallHandle === 'string') return request
  throw clientErrors.create('CLIENT_MESSAGE_ILLEGAL', `invalid recall handle: ${String(request.recallHandle)}`)
}

/**
 * Recalls a message. `onResponse` receives the broker's decision before the promise settles.
 * @throws `CLIENT_MESSAGE_ILLEGAL` for a malformed handle; `CLIENT_REJECTED`; `CLIENT_OUTCOME_UNKNOWN`
 */
export async function recallMessage(
  core: ClientCore,
  recall: Recall,
  onResponse?: (messageId: string, isSuccess: boolean) => void,
): Promise<void> {
  const { recallHandle, group, namespace, sendTimeoutMs } = recall
  const topic = namespace.wrap(recall.topic)
  const command = { code: RequestCode.RECALL_MESSAGE, header: { producerGroup: group, topic, recallHandle } }
  const { brokerName: origin, messageId } = parseHandle(recallHandle)
  const brokerName = await groupForRecall(core, topic, origin)
  const attempts = { wasResponseLost: false }
  const onFailure = (error: unknown): never => {
    attempts.wasResponseLost ||= ['CLIENT_CONNECTION_LOST', 'CLIENT_TIMEOUT'].includes(errorCode(error) ?? '')
    throw error
  }
  try {
    await core.callLeader(
      { topic, brokerName },
      async (address, options) => succeeded(await core.invoke(address, command, options).catch(onFailure)),
      { timeoutMs: sendTimeoutMs },
    )
  } catch (error) {
    if (attempts.wasResponseLost) {
      throw clientErrors.create(
        'CLIENT_OUTCOME_UNKNOWN',
        'a response was lost, so the message may or may not be recalled',
        error,
      )
    }
    if (errorCode(error) === 'CLIENT_REJECTED') onResponse?.(messageId, false)
    throw error
  }
  onResponse?.(messageId, true)
}

/**
 * The broker group to send a recall to: `origin` if it is still in the route. If it was drained and removed, any other
 * group of the topic answers for it.
 */
async function groupForRecall(core: ClientCore, topic: string, origin: string): Promise<string> {
  const cached = core.routes.get(topic)
  // The cached route may still list a group that has been removed.
  const isWritable = cached?.writeQueues.some(({ brokerName }) => brokerName === origin) === true
  const route = isWritable ? cached : await core.routes.refresh(topic).catch(() => undefined)
  const names = [...(route?.brokers.keys() ?? [])]
  return names.includes(origin) ? origin : (names[0] ?? origin)
}

/** Decodes a handle: `v1 topic broker time id` in base64url (RocketMQ RecallMessageHandle). */
function parseHandle(recallHandle: string): { readonly brokerName: string; readonly messageId: string } {
  const [version, , brokerName, , messageId = ''] = Buffer.from(recallHandle, 'base64url').toString().split(' ')
  if (version === 'v1' && brokerName !== undefined) return { brokerName, messageId }
  throw clientErrors.create('CLIENT_MESSAGE_ILLEGAL', `invalid recall handle: ${recallHandle.slice(0, 64)}`)
}
