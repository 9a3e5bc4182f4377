/** Counts the failures of a pulled message at its broker, so that the count survives a restart of the consumer. */
import { errorMessage } from '../../lib/errors.ts'
import { ResponseCode } from '../../remoting/codes.ts'
import { operationRequest, succeeded } from '../core/broker-client.ts'
import type { ClientCore } from '../core/client-core.ts'
import { responseCodeOf } from '../core/errors.ts'
import type { ReceivedMessage } from '../core/received-message.ts'
import type { ResolvedGroupOptions } from './group-options.ts'

/** Adds a failure and returns their number: 1 if the broker is unavailable, and undefined if it cannot count. Never rejects. */
export type CountFailure = (message: ReceivedMessage) => Promise<number | undefined>

export function countFailureVia(core: ClientCore, options: ResolvedGroupOptions): CountFailure {
  const { group, model, identity, offsetFile, requestTimeoutMs, log } = options
  // Each member of a broadcast group gets the message, and its offset file is all that identifies it across restarts.
  const member = model === 'broadcast' ? `${identity.ip.join('.')} ${offsetFile.slice(-256)}` : undefined
  return async ({ storedTopic: topic, brokerName, queueId, queueOffset, storeTimestampMs }) => {
    const fields = { group, member, topic, queueId, queueOffset, storeTimestampMs }
    const request = operationRequest('countFailedDelivery', fields)
    try {
      const { body } = await core.callLeader(
        { topic, brokerName, queueId },
        async (address, limits) => succeeded(await core.invoke(address, request, limits)),
        { timeoutMs: requestTimeoutMs, signal: core.closing },
      )
      return Number(body.toString()) || 1
    } catch (error) {
      if (responseCodeOf(error) === ResponseCode.REQUEST_CODE_NOT_SUPPORTED) return undefined
      log.debug({ topic, queueId, queueOffset, error: errorMessage(error) }, 'failed to count a failed delivery')
      return 1
    }
  }
}
