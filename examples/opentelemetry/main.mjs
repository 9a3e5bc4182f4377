// Propagates an OpenTelemetry trace from a producer to its consumers, and collects the client's metrics.
// npm start; then, in this directory: npm install && npm start [namesrv]
import process from 'node:process'
import { context, metrics, propagation, SpanKind, trace } from '@opentelemetry/api'
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
import { W3CTraceContextPropagator } from '@opentelemetry/core'
import {
  AggregationTemporality,
  InMemoryMetricExporter,
  MeterProvider,
  PeriodicExportingMetricReader,
} from '@opentelemetry/sdk-metrics'
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace'
import { Producer, PullConsumer, PushConsumer } from '@raftmq/client'

// A real application would export to a collector.
const exporter = new InMemorySpanExporter()
trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] }))
context.setGlobalContextManager(new AsyncLocalStorageContextManager())
propagation.setGlobalPropagator(new W3CTraceContextPropagator())
const tracer = trace.getTracer('example')

// Register the meter provider before the clients start.
const metricExporter = new InMemoryMetricExporter(AggregationTemporality.CUMULATIVE)
const meters = new MeterProvider({ readers: [new PeriodicExportingMetricReader({ exporter: metricExporter })] })
metrics.setGlobalMeterProvider(meters)

const namesrv = process.argv[2] ?? '127.0.0.1:9876'
const topic = 'ExampleTracedOrders'

const producer = new Producer({ namesrv, group: 'example-shop' })
await producer.start()
await tracer.startActiveSpan('order', async (span) => {
  await producer.send({ topic, body: 'one loaf', keys: 'order-1' })
  span.end()
})

// Handlers run in the message's span, so spans started there become its children.
const consumer = new PushConsumer({ namesrv, group: 'example-bakery', from: 'first' }).subscribe(topic)
const { promise: finished, resolve: finish } = Promise.withResolvers()
await consumer.run(() => {
  tracer.startActiveSpan('bake', (span) => span.end())
  finish()
})
await finished
await consumer.close()

// With polling, activate each message's span explicitly.
const auditor = new PullConsumer({ namesrv, group: 'example-audit', from: 'first' }).subscribe(topic)
let messages = []
while (messages.length === 0) messages = await auditor.poll()
for (const message of messages) {
  auditor.withSpan(message, () => tracer.startActiveSpan('audit', (span) => span.end()))
}
await auditor.commit()
await auditor.close()
await producer.close()

const spans = exporter.getFinishedSpans()
const names = new Map(spans.map((span) => [span.spanContext().spanId, span.name]))
for (const { name, kind, parentSpanContext: parent } of spans) {
  console.log(
    `${name} (${SpanKind[kind].toLowerCase()})${parent === undefined ? '' : ` in ${names.get(parent.spanId)}`}`,
  )
}
console.log(`traces: ${new Set(spans.map((span) => span.spanContext().traceId)).size}`)

await meters.forceFlush()
for (const { descriptor, dataPoints } of metricExporter.getMetrics().at(-1).scopeMetrics[0].metrics) {
  console.log(`${descriptor.name}: ${dataPoints.reduce((sum, { value }) => sum + (value.count ?? value), 0)}`)
}
await meters.shutdown()
