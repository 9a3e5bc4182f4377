/** Options for delayed, timer and transactional messages. */
import { option } from '../../../lib/options.ts'
import { boolean, integer } from '../../../lib/value-types.ts'
import { delays } from './options-values.ts'
import { DELAY_LEVEL_SECONDS } from '../../../domain/rocketmq-constants.ts'

export const timedOptions = {
  messageDelayLevel: option(delays, {
    default: DELAY_LEVEL_SECONDS.map((seconds) => seconds * 1_000),
    scope: 'replicated',
    doc: 'The delays of levels 1, 2 and so on.',
  }),
  timerWheelEnable: option(boolean, {
    default: true,
    scope: 'replicated',
    isLive: true,
    doc: 'Enables timer messages (TIMER_DELIVER_MS, TIMER_DELAY_MS, TIMER_DELAY_SEC).',
  }),
  timerMaxDelaySec: option(integer(1, 315_360_000), {
    default: 31_622_400,
    scope: 'replicated',
    isLive: true,
    doc: 'Maximum delay of a timer message. The default is 366 days.',
  }),
  recallMessageEnable: option(boolean, {
    default: true,
    scope: 'replicated',
    isLive: true,
    doc: 'Allows producers to recall pending timer messages (RECALL_MESSAGE).',
  }),
  enableTopicMessageTypeCheck: option(boolean, {
    default: false,
    scope: 'replicated',
    isLive: true,
    doc: 'Rejects messages that do not match the message.type attribute of their topic.',
  }),
  enableMixedMessageType: option(boolean, {
    default: false,
    scope: 'replicated',
    isLive: true,
    doc: 'Allows topics with the message type MIXED.',
  }),
  rejectTransactionMessage: option(boolean, {
    default: false,
    scope: 'replicated',
    isLive: true,
    doc: 'Rejects transactional messages.',
  }),
  transactionTimeOut: option(integer(1), {
    default: 6000,
    scope: 'replicated',
    isLive: true,
    unit: 'ms',
    doc: 'Age in milliseconds at which an unresolved half message is first checked with its producer.',
  }),
  transactionCheckInterval: option(integer(100), {
    default: 30_000,
    scope: 'replicated',
    isLive: true,
    unit: 'ms',
    doc: 'Milliseconds between transaction status checks.',
  }),
  transactionCheckMax: option(integer(1, 1000), {
    default: 15,
    scope: 'replicated',
    isLive: true,
    doc: 'Number of status checks after which an unresolved half message is moved to TRANS_CHECK_MAX_TIME_TOPIC.',
  }),
} as const
