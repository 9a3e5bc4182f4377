/** 370: a producer takes back a message that waits for its time (RocketMQ RecallMessageProcessor). */
import { RequestCode, ResponseCode } from '../../../remoting/codes.ts'
import { RecallMessageRequestHeader } from '../../../remoting/headers/send.ts'
import { type Reply, type Route, route } from '../../../remoting/route.ts'
import { refusal } from '../../../broker/common/errors.ts'
import type { BrokerIdentity } from '../../../broker/common/identity.ts'
import { decodeRecallHandle } from '../../../broker/schedule/recall-handle.ts'
import type { TimerSchedule } from '../../../broker/schedule/timer-schedule.ts'
import type { Topics } from '../../../broker/metadata/topics.ts'

export interface RecallMessageDeps {
  readonly topics: Topics
  readonly timers: Pick<TimerSchedule, 'recall'>
  readonly identity: BrokerIdentity
  readonly clock: { nowMs(): number }
  readonly options: { readonly recallMessageEnable: boolean; readonly timerMaxDelaySec: number }
}

export function recallMessage(deps: RecallMessageDeps): Route<unknown>[] {
  const { topics, timers, identity, clock, options } = deps
  return [route({ code: RequestCode.RECALL_MESSAGE, request: RecallMessageRequestHeader, handle: recall })]

  /**
   * What does not wait (any more) and is not due yet was taken back before: that is success, as in RocketMQ, which does not
   * look whether there is such a message.
   */
  async function recall(header: RecallMessageRequestHeader): Promise<Reply> {
    if (!options.recallMessageEnable) {
      throw refusal('BROKER_NO_PERMISSION', 'recall failed, operation is forbidden')
    }
    if (!topics.has(header.topic)) {
      throw refusal('BROKER_TOPIC_NOT_EXIST', `recall failed, the topic[${header.topic}] not exist`)
    }
    const { topic, brokerName, timestampMs, uniqueKey } = decodeRecallHandle(header.recallHandle)
    if (topic !== header.topic) throw refusal('BROKER_ILLEGAL_OPERATION', 'recall failed, topic not match')
    if (brokerName !== identity.brokerName) {
      throw refusal('BROKER_ILLEGAL_OPERATION', 'recall failed, broker service not available')
    }
    const leftMs = timestampMs - clock.nowMs()
    if (leftMs <= 0) throw wrongTime()
    const dueMs = timestampMs - 1
    const isRecalled = await timers.recall({ topic, uniqueKey, dueMs })
    // It came due meanwhile: it was delivered, if it was not taken back before. Or there can be none: what came while longer
    // waits were allowed was found.
    const isPossible = dueMs > clock.nowMs() && leftMs <= options.timerMaxDelaySec * 1_000 + 1
    if (!isRecalled && !isPossible) throw wrongTime()
    return {
      code: ResponseCode.SUCCESS,
      header: { msgId: uniqueKey, MSG_REGION: identity.regionId },
    }
  }
}

function wrongTime(): Error {
  return refusal('BROKER_ILLEGAL_OPERATION', 'recall failed, timestamp invalid')
}
