/** Cancels a timer message before it is due (RocketMQ RecallMessageProcessor). */
import { brokerError } from '../../foundation/common/errors.ts'
import type { Deduplicator } from '../deduplication/deduplicator.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'
import { decodeRecallHandle } from '../schedule/recall-handle.ts'
import type { TimerSchedule } from '../schedule/timer-schedule.ts'
import type { ProduceHandlers } from './operations.ts'
import type { SendDeps } from './send.ts'

export interface RecallDeps extends SendDeps {
  readonly timers: TimerSchedule
  readonly deduplicator: Deduplicator
}

const RECALL_USAGE = { topic: undefined, messages: 1, bytes: 0 }

export function recallHandlers(deps: RecallDeps): Pick<ProduceHandlers, 'recall'> {
  const { topics, timers, deduplicator, identity, clock, options } = deps
  return {
    async recall(request, requester) {
      if (!options.recallMessageEnable) {
        throw brokerError('BROKER_NO_PERMISSION', 'recall failed, operation is forbidden')
      }
      if (!topics.has(request.topic)) {
        throw brokerError('BROKER_TOPIC_NOT_EXIST', `recall failed, the topic[${request.topic}] not exist`)
      }
      // A recall writes to the log even if the message does not exist, so it counts as one message against its user's
      // quota.
      if (deps.writePath.throttle.isActive) await deps.writePath.throttle.awaitTurn(requester, [RECALL_USAGE])
      await deps.leadership.sendsApplied()
      const { topic, brokerName, timestampMs, uniqueKey } = decodeRecallHandle(request.recallHandle)
      if (topic !== request.topic) throw recallFailed('topic not match')
      const { movedTimers } = deps.queueLocations
      if (brokerName !== identity.brokerName && movedTimers?.standsIn(brokerName) !== true) {
        throw recallFailed('broker service not available')
      }
      const leftMs = timestampMs - clock.nowMs()
      if (leftMs <= 0) throw recallFailed('timestamp invalid')
      const dueMs = timestampMs - 1
      const target = { topic, uniqueKey, dueMs }
      const receipt = (isFound: boolean) => (isFound ? deduplicator.recallReceipt(target) : undefined)
      let isRecalled = await timers.recall(target, receipt, ownerOf(requester))
      if (movedTimers?.mayBeElsewhere(brokerName, target) === true) {
        isRecalled = await movedTimers.recall(target, isRecalled)
      }
      // A message that is not found but could still be pending counts as recalled earlier; RocketMQ does not check at
      // all.
      const couldBePending = dueMs > clock.nowMs() && leftMs <= options.timerMaxDelaySec * 1_000 + 1
      if (!isRecalled && !couldBePending) throw recallFailed('timestamp invalid')
      return { uniqueKey }
    },
  }
}

const recallFailed = (reason: string): Error => brokerError('BROKER_ILLEGAL_OPERATION', `recall failed, ${reason}`)
