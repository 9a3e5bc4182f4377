/** Instruments sends with RocketMQ message traces and OpenTelemetry spans. */
import type { Namespace } from '../core/namespace.ts'
import { loadTelemetry, type OpenTelemetry, type Settlement, type Telemetry } from '../core/telemetry.ts'
import type { OutgoingMessage } from './outgoing-message.ts'
import type { SendDone, SendResult } from './send-request.ts'
import type { TracedSend } from './traced-send.ts'

export interface ObservedSendsDeps {
  readonly group: string
  readonly traced: TracedSend | undefined
  readonly telemetry: Telemetry | undefined
}

/** Returns undefined if both kinds of instrumentation are disabled. */
export async function observedSends(
  options: {
    readonly group: string
    readonly namespace: Namespace
    readonly openTelemetry?: OpenTelemetry | false | undefined
  },
  traced: TracedSend | undefined,
): Promise<ObservedSends | undefined> {
  const telemetry = await loadTelemetry(options.openTelemetry)
  const group = options.namespace.unwrap(options.group)
  return (traced ?? telemetry) === undefined ? undefined : new ObservedSends({ group, traced, telemetry })
}

export class ObservedSends {
  readonly #deps: ObservedSendsDeps

  constructor(deps: ObservedSendsDeps) {
    this.#deps = deps
  }

  /**
   * Returns the message with trace context added, and a callback that ends the instrumentation before calling `done`.
   */
  begin(message: OutgoingMessage, done: SendDone): { readonly message: OutgoingMessage; readonly done: SendDone } {
    const { group, traced, telemetry } = this.#deps
    const tracedDone = traced?.wrap(message, done) ?? done
    if (telemetry === undefined) return { message, done: tracedDone }
    const { topic, body, properties } = message
    const span = telemetry.sending({ topic, group, bodyBytes: Buffer.byteLength(body) })
    return {
      message: { ...message, properties: { ...properties, ...span.properties } },
      done: (error, result) => {
        span.end(error, result?.messageId)
        tracedDone(error, result)
      },
    }
  }

  /** Like `begin`, for a batch. */
  beginBatch(messages: readonly OutgoingMessage[]): {
    readonly messages: readonly OutgoingMessage[]
    readonly done: (error: Error | undefined, results: readonly SendResult[] | undefined) => void
  } {
    const started = messages.map((message) => this.begin(message, () => undefined))
    return {
      messages: started.map(({ message }) => message),
      done: (error, results) => started.forEach(({ done }, at) => done(error, results?.[at])),
    }
  }

  /** Runs a settlement request, in a span if OpenTelemetry is enabled. */
  settle(operation: Settlement, topic: string, request: () => Promise<void>): Promise<void> {
    const { group, telemetry } = this.#deps
    return telemetry === undefined ? request() : telemetry.settling(operation, { topic, group }, request)
  }
}
