import { AsyncLocalStorage } from 'node:async_hooks'
import { describe, expect, onTestFinished, test } from 'vitest'
import { Producer, PullConsumer, PushConsumer, TransactionProducer } from '../../../src/client/index.ts'
import type { OpenTelemetry } from '../../../src/client/index.ts'
import { ClientCore } from '../../../src/client/core/client-core.ts'
import { resolveClientOptions } from '../../../src/client/core/options.ts'
import { loadTelemetry } from '../../../src/client/core/telemetry.ts'
import { FakeCluster } from '../../support/fake-broker.ts'
import { enableMultiQueue } from '../../support/fake-parts.ts'
import { until } from '../../support/until.ts'
import { opened } from '../../support/open.ts'
import { startCluster } from '../../support/cluster.ts'

interface Span {
  readonly name: string
  readonly kind: number
  readonly traceId: string
  readonly spanId: string
  readonly parentId: string | undefined
  readonly attributes: Record<string, unknown>
  error: string | undefined
  isEnded: boolean
}

/** A minimal OpenTelemetry API with a W3C propagator, in which a context is just a span. */
function telemetry(): { api: OpenTelemetry; spans: Span[]; active: () => Span | undefined } {
  const spans: Span[] = []
  const store = new AsyncLocalStorage<unknown>()
  // An enabled AsyncLocalStorage slows down every later promise in the process.
  onTestFinished(() => store.disable())
  const spanOf = (context: unknown): Span | undefined => spans.find((span) => span === context)
  const remote = new Map<string, Pick<Span, 'traceId' | 'spanId'>>()
  const api: OpenTelemetry = {
    context: { active: () => store.getStore(), with: (context, run) => store.run(context, run) },
    propagation: {
      inject(context, carrier) {
        const span = spanOf(context)
        if (span !== undefined) carrier['traceparent'] = `00-${span.traceId}-${span.spanId}-01`
      },
      extract(_context, carrier) {
        const [, traceId, spanId] = carrier['traceparent']?.split('-') ?? []
        if (traceId === undefined || spanId === undefined) return undefined
        const key = `${traceId} ${spanId}`
        remote.set(key, { traceId, spanId })
        return key
      },
    },
    trace: {
      getTracer: () => ({
        startSpan(name, options, parent) {
          const of = spanOf(parent) ?? (typeof parent === 'string' ? remote.get(parent) : undefined)
          const n = spans.length + 1
          const span: Span = {
            name,
            kind: 'kind' in options ? Number(options.kind) : -1,
            traceId: of?.traceId ?? `${n}`.padStart(32, '0'),
            spanId: `${n}`.padStart(16, '0'),
            parentId: of?.spanId,
            attributes: { ...Reflect.get(options, 'attributes') },
            error: undefined,
            isEnded: false,
          }
          spans.push(span)
          return Object.assign(span, {
            setAttribute: (key: string, value: unknown) => {
              span.attributes[key] = value
            },
            setStatus: () => undefined,
            recordException: (error: Error) => {
              span.error = error.message
            },
            end: () => {
              span.isEnded = true
            },
          })
        },
      }),
      setSpan: (_context, span) => span,
    },
    SpanKind: { PRODUCER: 3, CONSUMER: 4, CLIENT: 2 },
    SpanStatusCode: { ERROR: 2 },
  }
  return { api, spans, active: () => spanOf(store.getStore()) }
}

function recordedMetrics(): { metrics: NonNullable<OpenTelemetry['metrics']>; points: [string, object][] } {
  const points: [string, object][] = []
  const instrument = (name: string) => {
    const record = (_value: number, attributes: object): void => void points.push([name, attributes])
    return { add: record, record }
  }
  return { metrics: { getMeter: () => ({ createCounter: instrument, createHistogram: instrument }) }, points }
}

async function started(
  api: OpenTelemetry | false,
): Promise<{ fake: FakeCluster; producer: Producer; consumer: PushConsumer }> {
  const fake = opened(await FakeCluster.start())
  fake.createTopic('T', 1)
  const options = { namesrv: fake.namesrv, openTelemetry: api }
  const producer = new Producer(options)
  const consumer = new PushConsumer({ ...options, group: 'G', from: 'first', ordered: true, retryPauseMs: 10 })
  opened(producer)
  opened(consumer)
  await producer.start()
  return { fake, producer, consumer }
}

describe('OpenTelemetry', () => {
  test('propagates the trace from send to handler through traceparent', async () => {
    const { api, spans, active } = telemetry()
    const { producer, consumer } = await started(api)
    await producer.send({ topic: 'T', body: 'hello', properties: { own: 'x' } })
    const seen: [string | undefined, string | undefined, Span | undefined][] = []
    await consumer.subscribe('T').run(async (message) => {
      await Promise.resolve()
      seen.push([message.property('traceparent'), message.property('own'), active()])
    })
    await until('the message', () => seen.length === 1)
    expect(seen[0]?.slice(0, 2)).toEqual([`00-${'1'.padStart(32, '0')}-${'1'.padStart(16, '0')}-01`, 'x'])
    expect(seen[0]?.[2]).toBe(spans[1])
    expect(spans).toMatchObject([
      { name: 'send T', kind: 3, parentId: undefined, isEnded: true, error: undefined },
      { name: 'process T', kind: 4, parentId: spans[0]?.spanId, traceId: spans[0]?.traceId },
    ])
  })

  test('follows the messaging conventions in spans and metrics', async () => {
    const { api, spans } = telemetry()
    const { metrics, points } = recordedMetrics()
    const { fake, producer, consumer } = await started({ ...api, metrics })
    await producer.send({ topic: 'T', body: 'first' })
    await consumer.subscribe('T').run((_message, { deliveries }) => {
      if (deliveries === 0) throw new RangeError('failed')
    })
    await until('the retry', () => points.length === 6)
    const { messageId } = await producer.send({ topic: 'T', body: 'second', tag: 'a' })
    await until('the second message', () => points.length === 12)

    const server = { 'server.address': '127.0.0.1', 'server.port': fake.leader?.server.port }
    const of = (operation: string): object => ({
      'messaging.system': 'rocketmq',
      'messaging.operation.name': operation,
      'messaging.operation.type': operation,
      'messaging.destination.name': 'T',
      ...server,
    })
    const send = of('send')
    const process = { ...of('process'), 'messaging.consumer.group.name': 'G' }
    expect(points.slice(0, 6)).toEqual([
      ['messaging.client.operation.duration', send],
      ['messaging.client.sent.messages', send],
      ['messaging.client.consumed.messages', process],
      ['messaging.process.duration', { ...process, 'error.type': 'RangeError' }],
      ['messaging.client.consumed.messages', process],
      ['messaging.process.duration', process],
    ])
    const details = {
      'messaging.destination.partition.id': 'broker-a:0',
      'messaging.rocketmq.queue_offset': 1,
      'messaging.message.id': messageId,
      'messaging.message.body.size': 6,
      'messaging.rocketmq.message.tag': 'a',
      'messaging.rocketmq.namespace': '',
    }
    expect(spans[3]?.attributes).toEqual({ ...send, ...details, 'messaging.client.id': producer.clientId })
    expect(spans[5]?.attributes).toEqual({ ...process, ...details, 'messaging.client.id': consumer.clientId })
  })

  test('names a bounded number of topics in its metrics, and counts failed and one-way sends', async () => {
    const { metrics, points } = recordedMetrics()
    const { producer } = await started({ ...telemetry().api, metrics })
    await producer.sendOneway({ topic: 'T', body: 'x' })
    for (let n = 0; n < 200; n++) await producer.send({ topic: `invalid ${n}`, body: 'x' }).catch(() => undefined)
    const sent = points.filter(([name]) => name === 'messaging.client.sent.messages').map(([, labels]) => labels)
    expect(sent).toHaveLength(201)
    expect(sent.at(-1)).toMatchObject({ 'error.type': 'CLIENT_MESSAGE_ILLEGAL' })
    expect(new Set(sent.map((labels) => JSON.stringify(labels))).size).toBe(101)
  })

  test('gives each message of a batch its own span, which records its own outcome', async () => {
    const { api, spans, active } = telemetry()
    const { producer, consumer } = await started(api)
    await producer.sendBatch(['a', 'b'].map((body) => ({ topic: 'T', body })))
    const seen: unknown[] = []
    await consumer.subscribe('T').runBatches((messages, { fail }) => {
      seen.push(...messages.map((message) => consumer.withSpan(message, active)))
      for (const message of messages.slice(1)) fail(message, new Error('invalid row'))
    })
    await until('the redelivery', () => seen.length === 3)
    expect(seen).toEqual(spans.slice(2))
    expect(spans.slice(2).map(({ parentId, error, isEnded }) => [parentId, error, isEnded])).toEqual([
      [spans[0]?.spanId, undefined, true],
      [spans[1]?.spanId, 'invalid row', true],
      [spans[1]?.spanId, undefined, true],
    ])
  })

  test('omits an empty tracestate instead of failing the send', async () => {
    const { api } = telemetry()
    const propagation: OpenTelemetry['propagation'] = {
      ...api.propagation,
      inject(context, carrier) {
        api.propagation.inject(context, carrier)
        carrier['tracestate'] = ''
      },
    }
    const { fake, producer } = await started({ ...api, propagation })
    await producer.send({ topic: 'T', body: 'hello' })
    expect(fake.drafts('T').map(({ properties }) => properties.toString())).toEqual([
      expect.not.stringContaining('tracestate'),
    ])
  })

  test('awaits a handler that returns a non-native thenable', async () => {
    const { api, spans } = telemetry()
    const { fake, consumer } = await started(api)
    fake.put('T', 0, 'x')
    const response = Promise.withResolvers<undefined>()
    let calls = 0
    await consumer.subscribe('T').run(() => {
      calls++
      // oxlint-disable-next-line unicorn/no-thenable -- some query builders return thenables
      return { then: response.promise.then.bind(response.promise) }
    })
    await until('the handler runs', () => calls === 1)
    expect(spans.map(({ isEnded }) => isEnded)).toEqual([false])
    response.resolve(undefined)
    await until('the span ends', () => spans[0]?.isEnded === true)
    expect(spans).toHaveLength(1)
  })

  test('records errors on failed sends and handlers', async () => {
    const { api, spans } = telemetry()
    const { fake, producer, consumer } = await started(api)
    await expect(producer.send({ topic: 'T', body: '' })).rejects.toThrow('body must not be empty')
    fake.put('T', 0, 'x')
    let failures = 1
    await consumer.subscribe('T').run(() => {
      if (failures-- > 0) throw new Error('not yet')
    })
    await until('both attempts', () => spans.length === 3 && spans.every(({ isEnded }) => isEnded))
    expect(spans.map(({ name, error, parentId }) => [name, error, parentId])).toEqual([
      ['send T', 'body must not be empty', undefined],
      ['process T', 'not yet', undefined],
      ['process T', undefined, undefined],
    ])
  })

  test('keeps a span open for each iterated message until the next one is requested', async () => {
    const { api, spans, active } = telemetry()
    const { producer, consumer } = await started(api)
    for (const body of ['a', 'b']) await producer.send({ topic: 'T', body })
    const open: unknown[] = []
    for await (const message of consumer.subscribe('T')) {
      const span = consumer.withSpan(message, active)
      open.push([span?.name, span?.parentId, spans.filter(({ isEnded }) => !isEnded).length])
      if (open.length === 2) break
    }
    expect(open).toEqual([
      ['process T', spans[0]?.spanId, 1],
      ['process T', spans[1]?.spanId, 1],
    ])
    expect(spans.slice(2)).toMatchObject([
      { isEnded: true, error: undefined },
      // Exiting the loop releases the message.
      { isEnded: true, error: 'the message was released for redelivery' },
    ])
  })

  test('keeps a span open for each polled message until it is settled or released', async () => {
    const { api, spans, active } = telemetry()
    const { fake, producer } = await started(api)
    for (const body of ['a', 'b']) await producer.send({ topic: 'T', body })
    const options = { namesrv: fake.namesrv, openTelemetry: api, group: 'P', from: 'first' } as const
    const consumer = new PullConsumer(options).subscribe('T')
    const polled = await consumer.poll()
    expect(polled.map((message) => consumer.withSpan(message, active)?.parentId)).toEqual([
      spans[0]?.spanId,
      spans[1]?.spanId,
    ])
    expect(active()).toBeUndefined()
    await consumer.commit()
    expect(spans.map(({ isEnded }) => isEnded)).toEqual([true, true, true, true])
    const [first] = polled
    if (first === undefined) throw new Error('nothing was polled')
    expect(consumer.withSpan(first, active)).toBeUndefined()
    await consumer.seekToBegin(first)
    await consumer.poll()
    await consumer.seekToBegin(first)
    await consumer.close()
    expect(spans.slice(4).map(({ error }) => error)).toEqual(Array(2).fill('the message was released for redelivery'))
  })

  test('creates a separate span for each message of a multi-queue request', async () => {
    const { api, spans } = telemetry()
    const { fake, producer } = await started(api)
    fake.createTopic('U', 1)
    const sawMultiQueueRequest = enableMultiQueue(fake)
    const topics = ['T', 'U']
    for (let turn = 0; turn < 3; turn++) {
      await Promise.all(topics.map((topic) => producer.send({ topic, body: `${turn}` })))
    }
    expect(sawMultiQueueRequest()).toBe(true)
    expect(spans.map(({ name, isEnded, error }) => [name, isEnded, error])).toEqual(
      [0, 1, 2].flatMap(() => topics.map((topic) => [`send ${topic}`, true, undefined])),
    )
    for (const [at, topic] of topics.entries()) {
      expect(fake.drafts(topic).map(({ properties }) => /-(\d{16})-/.exec(properties.toString())?.[1])).toEqual(
        [0, 2, 4].map((n) => spans[n + at]?.spanId),
      )
    }
  })

  test('creates spans for commits, rollbacks and recalls', async () => {
    const { api, spans } = telemetry()
    const cluster = await startCluster({ nodes: 1 })
    opened(cluster)
    const options = { namesrv: cluster.namesrv, openTelemetry: api }
    const transactions = new TransactionProducer({ ...options, group: 'TX', check: () => 'unknown' })
    const producer = new Producer(options)
    opened(transactions)
    opened(producer)
    await Promise.all([transactions.start(), producer.start()])
    await transactions.send({ topic: 'T', body: 'a' }, () => 'commit')
    await transactions.send({ topic: 'T', body: 'b' }, () => 'rollback')
    await transactions.send({ topic: 'T', body: 'c' }, () => 'unknown')
    const { recallHandle = '' } = await producer.send({ topic: 'T', body: 'd', delayMs: 60_000 })
    await producer.recall({ topic: 'T', recallHandle })
    await expect(producer.recall({ topic: 'T', recallHandle: 'none' })).rejects.toThrow('invalid recall handle')
    expect(spans.map(({ name, kind, error, isEnded }) => [name, kind, error, isEnded])).toEqual([
      ['send T', 3, undefined, true],
      ['commit T', 2, undefined, true],
      ['send T', 3, undefined, true],
      ['rollback T', 2, undefined, true],
      ['send T', 3, undefined, true],
      ['send T', 3, undefined, true],
      ['recall T', 2, undefined, true],
      ['recall T', 2, 'invalid recall handle: none', true],
    ])
  })

  test('puts the check of a transaction and its commit into the trace of the message', async () => {
    const { api, spans, active } = telemetry()
    const properties = { transactionTimeOut: '1', transactionCheckInterval: '100' }
    const cluster = opened(await startCluster({ nodes: 1, properties }))
    let checkedIn: Span | undefined
    const check = (): 'commit' => {
      checkedIn ??= active()
      return 'commit'
    }
    const transactions = opened(
      new TransactionProducer({ namesrv: cluster.namesrv, openTelemetry: api, group: 'TX', check }),
    )
    await transactions.start()
    await transactions.send({ topic: 'Checked', body: 'a' }, () => 'unknown')
    await until('the commit', () => spans[2]?.isEnded)
    await transactions.send({ topic: 'Direct', body: 'b' }, () => 'commit')
    const parentOf = (name: string): string | undefined => {
      const child = spans.find((span) => span.name === name)
      return spans.find(({ spanId }) => spanId === child?.parentId)?.name
    }
    expect(['check Checked', 'commit Checked', 'commit Direct'].map(parentOf)).toEqual([
      'send Checked',
      'check Checked',
      'send Direct',
    ])
    expect(checkedIn?.name).toBe('check Checked')
  })

  test('adds no properties when disabled', async () => {
    const { fake, producer } = await started(false)
    await producer.send({ topic: 'T', body: 'hello' })
    expect(fake.drafts('T')[0]?.properties.toString()).not.toContain('traceparent')
  })

  test('rejects an invalid openTelemetry option', () => {
    // @ts-expect-error -- untyped callers can pass any value
    expect(() => new Producer({ namesrv: 'a:1', openTelemetry: {} })).toThrow(
      'openTelemetry must be the @opentelemetry/api module or false',
    )
  })
})

test('an installed API package is used only if an SDK is registered', async () => {
  const core = opened(new ClientCore({ options: resolveClientOptions({ namesrv: '127.0.0.1:1' }) }))
  expect(await loadTelemetry(core)).toBeUndefined()
  const registry = Symbol.for('opentelemetry.js.api.1')
  onTestFinished(() => void Reflect.deleteProperty(globalThis, registry))
  Reflect.set(globalThis, registry, {})
  expect(await loadTelemetry(core)).toBeDefined()
})
