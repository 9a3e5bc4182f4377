/** Gives a message that failed back to its broker, which delivers it again later or files it with the dead letters. */
import { sendBack } from '../core/broker-api.ts'
import type { ClientCore } from '../core/client-core.ts'
import type { SendBack } from '../core/feed.ts'

export interface SendBackOptions {
  readonly group: string
  readonly model: 'cluster' | 'broadcast'
  readonly maxReconsumeTimes: number
}

export function sendBackVia(core: ClientCore, options: SendBackOptions): SendBack {
  const { model, group, maxReconsumeTimes } = options
  const { requestTimeoutMs, log } = core.options
  return async (message, delayLevel) => {
    const { brokerName, offset, queueOffset, messageId, storedTopic } = message
    if (model === 'broadcast') {
      // Nobody else will ever handle it for this consumer: RocketMQ drops it, too.
      log.warn({ topic: message.topic, queueOffset }, 'a broadcast message failed and is skipped')
      return
    }
    const origin = { originMessageId: messageId, originTopic: storedTopic }
    const back = { group, brokerName, offset, ...origin, delayLevel, maxReconsumeTimes }
    await core.callLeader(
      { topic: storedTopic, brokerName },
      (address, limits) => sendBack(core.invoke, address, back, limits),
      { timeoutMs: requestTimeoutMs, signal: core.closing },
    )
  }
}
