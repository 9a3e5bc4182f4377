/**
 * Optional OpenTelemetry integration. Sends and handlers create spans, and the application's propagator carries trace
 * context in message properties. Inactive unless the peer dependency `@opentelemetry/api` is available.
 */
import { toError } from '../../lib/errors.ts'
import type { ReceivedMessage } from './received-message.ts'

/** The subset of `@opentelemetry/api` that the client uses. */
export interface OpenTelemetry {
  readonly context: { active(): unknown; with<T>(context: unknown, run: () => T): T }
  readonly propagation: {
    inject(context: unknown, carrier: Record<string, string>): void
    extract(context: unknown, carrier: Record<string, string>): unknown
  }
  readonly trace: {
    getTracer(name: string): { startSpan(name: string, options: object, context: unknown): TelemetrySpan }
    setSpan(context: unknown, span: TelemetrySpan): unknown
  }
  readonly SpanKind: { readonly PRODUCER: number; readonly CONSUMER: number; readonly CLIENT: number }
  readonly SpanStatusCode: { readonly ERROR: number }
}

/** The subset of OpenTelemetry's `Span` that the client uses. */
export interface TelemetrySpan {
  setAttribute(name: string, value: string | number): unknown
  setStatus(status: { readonly code: number; readonly message?: string }): unknown
  recordException(error: Error): unknown
  end(): void
}

export interface SpanTarget {
  readonly topic: string
  readonly group: string
  readonly bodyBytes: number
}

/** Operations that settle a stored message. */
export type Settlement = 'commit' | 'rollback' | 'recall'

/** The span of a send, with the properties that propagate its context. */
export interface SendSpan {
  readonly properties: Readonly<Record<string, string>>
  end(error: Error | undefined, messageId: string | undefined): void
}

/** The span of a message being processed. */
export interface ProcessSpan {
  /** Calls `run` with this span active. */
  withSpan<T>(run: () => T): T
  /** Ends the span. `error` is the thrown value, or undefined on success. */
  end(error: unknown): void
}

const PACKAGE = '@opentelemetry/api'
/** Where `@opentelemetry/api` 1.x keeps the registered providers. */
const GLOBAL_REGISTRY = Symbol.for('opentelemetry.js.api.1')
const NAME = 'raftmq'
/** Properties written by common propagators. */
const PROPAGATED_PROPERTIES = [
  'traceparent',
  'tracestate',
  'baggage',
  'b3',
  'uber-trace-id',
  'x-b3-traceid',
  'x-b3-spanid',
  'x-b3-sampled',
]

/**
 * Uses the given API, or by default the installed package if an SDK is registered. False disables telemetry. Never
 * rejects.
 */
export async function loadTelemetry(input: OpenTelemetry | false | undefined): Promise<Telemetry | undefined> {
  // The package is often installed only as a transitive dependency, and even no-op spans halve the throughput.
  if (input === false || (input === undefined && !(GLOBAL_REGISTRY in globalThis))) return undefined
  // Without the magic comment, webpack replaces this dynamic import with one that always fails.
  const api: unknown = input ?? (await import(/* webpackIgnore: true */ PACKAGE).catch(() => undefined))
  return isOpenTelemetry(api) ? new Telemetry(api) : undefined
}

export class Telemetry {
  readonly #api: OpenTelemetry

  constructor(api: OpenTelemetry) {
    this.#api = api
  }

  /** Starts a send span as a child of the active context. */
  sending(target: SpanTarget): SendSpan {
    const { context, propagation, trace, SpanKind } = this.#api
    const span = this.#span('send', 'send', target, SpanKind.PRODUCER, context.active())
    const carrier: Record<string, string> = {}
    propagation.inject(trace.setSpan(context.active(), span), carrier)
    return {
      // Propagators write an empty `tracestate` if the incoming one is invalid, but properties must not be empty.
      properties: Object.fromEntries(Object.entries(carrier).filter(([, value]) => value !== '')),
      end: (error, messageId) => {
        if (messageId !== undefined) span.setAttribute('messaging.message.id', messageId)
        this.#end(span, error)
      },
    }
  }

  /** Starts a process span as a child of the message's send span. */
  handling(message: ReceivedMessage, group: string): ProcessSpan {
    const { context, propagation, trace, SpanKind } = this.#api
    const sent = propagation.extract(context.active(), carrierOf(message))
    const target = { topic: message.topic, group, bodyBytes: message.storedBodyBytes }
    const span = this.#span('process', 'process', target, SpanKind.CONSUMER, sent)
    span.setAttribute('messaging.message.id', message.messageId)
    const spanContext = trace.setSpan(sent, span)
    return { withSpan: (run) => context.with(spanContext, run), end: (error) => this.#end(span, error) }
  }

  /** Runs a settlement request in a child span of the active context. */
  async settling(
    operation: Settlement,
    target: Omit<SpanTarget, 'bodyBytes'>,
    request: () => Promise<void>,
  ): Promise<void> {
    const { context, SpanKind } = this.#api
    const span = this.#span(operation, 'settle', target, SpanKind.CLIENT, context.active())
    try {
      await request()
    } catch (error) {
      this.#end(span, error)
      throw error
    }
    this.#end(span, undefined)
  }

  /** Follows OpenTelemetry's semantic conventions for messaging. */
  #span(
    operation: 'send' | 'process' | Settlement,
    type: 'send' | 'process' | 'settle',
    target: Omit<SpanTarget, 'bodyBytes'> & Partial<SpanTarget>,
    kind: number,
    parent: unknown,
  ): TelemetrySpan {
    const attributes = {
      'messaging.system': 'rocketmq',
      'messaging.operation.name': operation,
      'messaging.operation.type': type,
      'messaging.destination.name': target.topic,
      'messaging.consumer.group.name': target.group,
      ...(target.bodyBytes !== undefined && { 'messaging.message.body.size': target.bodyBytes }),
    }
    return this.#api.trace.getTracer(NAME).startSpan(`${operation} ${target.topic}`, { kind, attributes }, parent)
  }

  #end(span: TelemetrySpan, error: unknown): void {
    if (error !== undefined) {
      const thrown = toError(error)
      span.recordException(thrown)
      span.setStatus({ code: this.#api.SpanStatusCode.ERROR, message: thrown.message })
    }
    span.end()
  }
}

function carrierOf(message: ReceivedMessage): Record<string, string> {
  const carrier: Record<string, string> = {}
  for (const name of PROPAGATED_PROPERTIES) {
    const value = message.property(name)
    if (value !== undefined) carrier[name] = value
  }
  return carrier
}

export function isOpenTelemetry(value: unknown): value is OpenTelemetry {
  return (
    typeof value === 'object' &&
    value !== null &&
    ['context', 'propagation', 'trace', 'SpanKind', 'SpanStatusCode'].every((name) => name in value)
  )
}
