/** Instruments sends with RocketMQ message traces and OpenTelemetry spans. */
import { loadTelemetry, type Settlement, type Telemetry, type TelemetryClient } from '../core/telemetry.ts'
import type { OutgoingMessage } from './outgoing-message.ts'
import type { SendDone, SendResult } from './send-request.ts'
import type { TracedSend } from './traced-send.ts'

export interface ObservedSendsDeps {
  readonly traced: TracedSend | undefined
  readonly telemetry: Telemetry | undefined
}

/** Returns undefined if both kinds of instrumentation are disabled. */
export async function observedSends(
  client: TelemetryClient,
  traced: TracedSend | undefined,
): Promise<ObservedSends | undefined> {
  const telemetry = await loadTelemetry(client)
  return (traced ?? telemetry) === undefined ? undefined : new ObservedSends({ traced, telemetry })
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
    const { traced, telemetry } = this.#deps
    const tracedDone = traced?.wrap(message, done) ?? done
    if (telemetry === undefined) return { message, done: tracedDone }
    const span = telemetry.sending(message)
    return {
      message: { ...message, properties: { ...message.properties, ...span.properties } },
      done: (error, result) => {
        span.end(error, result)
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

  /** Runs a one-way send, in a span if OpenTelemetry is enabled. `send` resolves with whether it wrote the message. */
  async oneway(message: OutgoingMessage, send: (message: OutgoingMessage) => Promise<boolean>): Promise<boolean> {
    const span = this.#deps.telemetry?.sending(message)
    if (span === undefined) return send(message)
    try {
      const isWritten = await send({ ...message, properties: { ...message.properties, ...span.properties } })
      span.end(isWritten ? undefined : new Error('the message could not be written'), undefined)
      return isWritten
    } catch (error) {
      span.end(error, undefined)
      throw error
    }
  }

  /** Runs a settlement request, in a span if OpenTelemetry is enabled. */
  settle(operation: Settlement, topic: string, request: () => Promise<void>): Promise<void> {
    const { telemetry } = this.#deps
    return telemetry === undefined ? request() : telemetry.settling(operation, { topic }, request)
  }
}
