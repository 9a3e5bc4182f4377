/** Types for the optional peer dependency `@opentelemetry/api`, which an application need not have installed. */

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
  /** Without it, the client records no metrics. */
  readonly metrics?: {
    getMeter(name: string): {
      createCounter(
        name: string,
        options: object,
      ): { add(value: number, attributes: Record<string, string | number>): void }
      createHistogram(
        name: string,
        options: object,
      ): { record(value: number, attributes: Record<string, string | number>): void }
    }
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

export function isOpenTelemetry(value: unknown): value is OpenTelemetry {
  return (
    typeof value === 'object' &&
    value !== null &&
    ['context', 'propagation', 'trace', 'SpanKind', 'SpanStatusCode'].every((name) => name in value)
  )
}
