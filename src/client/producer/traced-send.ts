/**
 * Writes trace records for stored messages, transaction outcomes and recalls (RocketMQ SendMessageTraceHookImpl,
 * EndTransactionTraceHookImpl, DefaultRecallMessageTraceHook).
 */
import type { Clock } from '../../lib/clock.ts'
import type { Log } from '../../lib/log.ts'
import { KEY_SEPARATOR, PropertyName } from '../../message/properties.ts'
import { SystemTopic } from '../../message/topic-name.ts'
import { MessageTrace, type Published, type TraceMessage } from '../core/message-trace.ts'
import type { Namespace } from '../core/namespace.ts'
import { isDelayed, type OutgoingMessage } from './outgoing-message.ts'
import type { SendDone } from './send-request.ts'

export interface TracedSendDeps {
  readonly clock: Clock
  readonly log: Log
  readonly group: string
  readonly namespace: Namespace
  /** Sends one trace message. Must work while the producer is closing. */
  send(message: TraceMessage): Promise<unknown>
  /** Returns the address of a broker group's current leader. */
  readonly leader: (brokerName: string) => string | undefined
}

/** A stored half message. */
export interface EndedMessage {
  readonly topic: string
  readonly brokerName: string
  readonly messageId: string
  readonly tag: string | undefined
  readonly keys: readonly string[]
}

export class TracedSend {
  readonly #deps: TracedSendDeps
  readonly #trace: MessageTrace

  constructor(deps: TracedSendDeps) {
    this.#deps = { ...deps, group: deps.namespace.unwrap(deps.group) }
    this.#trace = new MessageTrace(deps)
  }

  /** Wraps `done` to record a successful send first. */
  wrap(message: OutgoingMessage, done: SendDone): SendDone {
    if (message.topic === SystemTopic.trace) return done
    const { clock, group, leader } = this.#deps
    const startMs = Math.round(clock.nowMs())
    const startedMs = clock.monotonicMs()
    return (error, result) => {
      if (result !== undefined) {
        const { topic, tag, body } = message
        this.#trace.published({
          group,
          topic,
          messageId: result.messageId,
          keys: keysOf(message),
          tag,
          storeHost: leader(result.queue.brokerName) ?? '',
          bodyBytes: typeof body === 'string' ? Buffer.byteLength(body) : body.length,
          startMs,
          costMs: clock.monotonicMs() - startedMs,
          kind: kindOf(message),
          offsetMessageId: result.offsetMessageId,
          isSuccess: result.status === 'SEND_OK',
        })
      }
      done(error, result)
    }
  }

  /** Records the outcome of a transaction. */
  ended(message: EndedMessage, state: 'commit' | 'rollback', isFromCheck: boolean): void {
    const { clock, group, leader } = this.#deps
    const { topic, brokerName, messageId, tag, keys } = message
    const storeHost = leader(brokerName) ?? ''
    const atMs = Math.round(clock.nowMs())
    this.#trace.ended({ group, topic, messageId, tag, keys, storeHost, atMs, state, isFromCheck })
  }

  /** Records the result of a recall. */
  recalled({ topic, messageId }: { readonly topic: string; readonly messageId: string }, isSuccess: boolean): void {
    const { clock, group } = this.#deps
    this.#trace.recalled({ group, topic, messageId, keys: [], atMs: Math.round(clock.nowMs()), isSuccess })
  }

  /** Resolves when all trace sends have finished. */
  flush(): Promise<void> {
    return this.#trace.flush()
  }
}

export function keysOf({ keys = [] }: Pick<OutgoingMessage, 'keys'>): readonly string[] {
  return typeof keys === 'string' ? keys.split(KEY_SEPARATOR).filter((key) => key !== '') : keys
}

function kindOf(message: OutgoingMessage): Published['kind'] {
  if (isDelayed(message)) return 'delay'
  return message.properties?.[PropertyName.TRAN_MSG] === 'true' ? 'half' : 'normal'
}
