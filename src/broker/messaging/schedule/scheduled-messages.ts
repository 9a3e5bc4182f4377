/** Redirects delayed and timer messages to their system topics (RocketMQ HookUtils.handleScheduleMessage). */
import { decodeProperties, EditedProperties, type Properties, PropertyName } from '../../../message/properties.ts'
import type { RecordDraft } from '../../../message/record.ts'
import { SysFlag, transactionType } from '../../../message/sys-flag.ts'
import { type Clock, nowMsFor } from '../../../lib/clock.ts'
import { delayedDraft, type DelayLevels } from './delay-levels.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { timerDraft } from './timer-messages.ts'

export interface ScheduledMessagesDeps {
  readonly delayLevels: DelayLevels
  readonly clock: Clock
  readonly options: { readonly timerWheelEnable: boolean; readonly timerMaxDelaySec: number }
}

export const TIMER_PROPERTIES = [
  PropertyName.TIMER_DELIVER_MS,
  PropertyName.TIMER_DELAY_SEC,
  PropertyName.TIMER_DELAY_MS,
]

export class ScheduledMessages {
  readonly #deps: ScheduledMessagesDeps

  constructor(deps: ScheduledMessagesDeps) {
    this.#deps = deps
  }

  /**
   * Returns the record to store: `draft` itself, or its scheduled form if its properties request a delay. Throws
   * `BROKER_MESSAGE_ILLEGAL`, `BROKER_REJECTED` or `BROKER_UNSUPPORTED` for an invalid delay, and
   * `MESSAGE_BAD_PROPERTIES` if the destination does not fit in the properties. A caller that has parsed the draft's
   * `properties` passes them.
   */
  schedule(draft: RecordDraft, properties: Properties = decodeProperties(draft.properties)): RecordDraft {
    const type = transactionType(draft.sysFlag)
    if (type !== 0 && type !== SysFlag.transactionCommit) return draft
    const level = levelOf(properties.get(PropertyName.DELAY))
    if (level > 0) return this.#atLevel(draft, Math.min(level, this.#deps.delayLevels.max))
    if (!properties.has(PropertyName.TIMER_OUT_MS) && TIMER_PROPERTIES.some((name) => properties.has(name))) {
      return this.#atTime(draft, properties)
    }
    return draft
  }

  /** RocketMQ's transformTimerMessage, without its rounding to timerPrecisionMs. */
  #atTime(draft: RecordDraft, properties: ReadonlyMap<string, string>): RecordDraft {
    const { clock, options } = this.#deps
    if (!options.timerWheelEnable) {
      throw brokerError('BROKER_UNSUPPORTED', 'accurate timer message is not enabled, timerWheelEnable is false')
    }
    const isRelative = properties.has(PropertyName.TIMER_DELAY_SEC) || properties.has(PropertyName.TIMER_DELAY_MS)
    const nowMs = isRelative ? clock.nowMs() : nowMsFor(clock, draft.bornTimestampMs)
    const deliverMs = deliverMsOf(properties, nowMs)
    const maxMs = options.timerMaxDelaySec * 1_000
    if (deliverMs === undefined || deliverMs - nowMs > maxMs) {
      throw brokerError(
        'BROKER_MESSAGE_ILLEGAL',
        `timer message illegal, the delay time should not be bigger than the max delay ${maxMs}ms; or if set del msg, ` +
          'the delay time should be bigger than the current time',
      )
    }
    return deliverMs > nowMs ? timerDraft(draft, deliverMs) : draft
  }

  /** A delay level takes precedence over timer properties. */
  #atLevel(draft: RecordDraft, level: number): RecordDraft {
    const others = EditedProperties.of(draft.properties).without(...TIMER_PROPERTIES)
    return delayedDraft(draft, level, others.with(PropertyName.DELAY, String(level)))
  }
}

/** Precedence: delay in seconds, delay in milliseconds, delivery time. Undefined if the value is not an integer. */
function deliverMsOf(properties: ReadonlyMap<string, string>, nowMs: number): number | undefined {
  const seconds = properties.get(PropertyName.TIMER_DELAY_SEC)
  if (seconds !== undefined) return mapInteger(seconds, (value) => nowMs + value * 1_000)
  const delay = properties.get(PropertyName.TIMER_DELAY_MS)
  if (delay !== undefined) return mapInteger(delay, (value) => nowMs + value)
  return mapInteger(properties.get(PropertyName.TIMER_DELIVER_MS) ?? '', (value) => value)
}

function mapInteger(text: string, use: (value: number) => number): number | undefined {
  return /^[+-]?\d{1,19}$/.test(text) ? use(Number(text)) : undefined
}

function levelOf(text: string | undefined): number {
  if (text === undefined) return 0
  const level = /^[+-]?\d{1,10}$/.test(text) ? Number(text) : Number.NaN
  // RocketMQ parses the level with Integer.parseInt.
  if (level >= -2_147_483_648 && level <= 2_147_483_647) return level
  throw brokerError('BROKER_REJECTED', `For input string: "${text}" as the delay level`)
}
