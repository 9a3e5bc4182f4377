/** Real Nest applications against an in-process cluster. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Catch, Controller, Inject, Injectable, Module, ParseIntPipe, Scope } from '@nestjs/common'
import { UseFilters, UseGuards, UseInterceptors } from '@nestjs/common'
import type { CallHandler, ExecutionContext, INestMicroservice, ModuleMetadata } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import {
  ClientsModule,
  Ctx,
  EventPattern,
  MessagePattern,
  Payload,
  RpcException,
  Transport,
} from '@nestjs/microservices'
import {
  concat,
  EMPTY,
  finalize,
  firstValueFrom,
  lastValueFrom,
  map,
  NEVER,
  of,
  Subject,
  throwError,
  toArray,
} from 'rxjs'
import type { Observable } from 'rxjs'
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import * as z from 'zod'
import {
  Admin,
  AdminConnection,
  GroupSettings,
  json,
  Producer,
  PullConsumer,
  type Log,
  type PushConsumer,
} from '../../src/client/index.ts'
import type { Cluster } from '../../src/index.ts'
import { silentLog } from '../../src/lib/log.ts'
import { formatProperties } from '../../src/lib/properties.ts'
import { RAFTMQ_TRANSPORT, RaftmqClient, RaftmqContext, RaftmqModule, RaftmqRecord } from '../../src/nestjs/index.ts'
import { RaftmqServer, topicOf, type RaftmqServerOptions } from '../../src/nestjs/index.ts'
import { clientAs, tlsProperties } from '../support/certificates.ts'
import { buildPackage } from '../support/package-processes.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'
import { startCluster } from '../support/cluster.ts'

let cluster: Cluster
let client: RaftmqClient
/** Generous timeouts: an attempt that times out on a stalled machine could duplicate a message. */
const patient = { requestTimeoutMs: 60_000, connectTimeoutMs: 60_000, log: silentLog }
const patientSends = { ...patient, attemptTimeoutMs: 60_000, sendTimeoutMs: 60_000 }

beforeAll(buildPackage)
beforeAll(async () => {
  cluster = await startCluster({ nodes: 1, properties: { messageDelayLevel: '1s', enablePropertyFilter: 'true' } })
  client = new RaftmqClient({ namesrv: cluster.namesrv, replyTimeoutMs: 60_000, ...patientSends })
})
afterAll(async () => {
  await client.close()
  await cluster.close()
})

function moduleOf(metadata: ModuleMetadata): new () => object {
  @Module(metadata)
  class AppModule {}
  return AppModule
}

async function create(metadata: ModuleMetadata, options: Partial<RaftmqServerOptions>): Promise<INestMicroservice> {
  const strategy = new RaftmqServer({ namesrv: cluster.namesrv, group: 'app', from: 'first', ...patient, ...options })
  return NestFactory.createMicroservice(moduleOf(metadata), { strategy, logger: false, abortOnError: false })
}

async function serve(metadata: ModuleMetadata, options: Partial<RaftmqServerOptions>): Promise<INestMicroservice> {
  const app = await create(metadata, options)
  onTestFinished(() => app.close())
  await app.listen()
  return app
}

/** A consumer looks for a missing topic once per second, so creating topics first only saves time. */
async function createTopics(...patterns: unknown[]): Promise<void> {
  using admin = new Admin({ namesrv: cluster.namesrv, ...patient })
  await Promise.all(patterns.map((pattern) => admin.createTopic({ topic: topicOf(pattern) })))
}

const replies = (pattern: unknown, data: unknown): Promise<unknown[]> =>
  lastValueFrom(client.send(pattern, data).pipe(toArray()))
const emit = (pattern: unknown, data: unknown): Promise<unknown> => lastValueFrom(client.emit(pattern, data))
const result = (kind: unknown): Promise<unknown[]> => replies('results/by kind', kind)
const withToken = (data: string): RaftmqRecord => new RaftmqRecord(data, { properties: { token: 'valid' } })
const askSlow = (data: string): Promise<unknown> => replies('slow', new RaftmqRecord(data, { shardingKey: 'key' }))

function warningsTo(lines: string[]): Log {
  return { ...silentLog, warn: (_fields, message) => void lines.push(message) }
}

async function firstDeadLetter(group: string): Promise<string> {
  await using reader = new PullConsumer({ namesrv: cluster.namesrv, group: `${group}-dlq`, from: 'first', ...patient })
  reader.subscribe(`%DLQ%${group}`)
  return await until('a dead letter', async () => (await reader.poll({ timeoutMs: 200 }))[0]?.body.toString(), 60_000)
}

test('reports a missing topic in its health until the topic is created', async () => {
  @Controller()
  class Handlers {
    @EventPattern<string>('Later')
    later(): void {}
  }
  const strategy = new RaftmqServer({ namesrv: cluster.namesrv, group: 'health', ...patient })
  const seen: string[] = []
  strategy.on('health', ({ status, problems }) => seen.push([status, ...problems.map(({ code }) => code)].join(' ')))
  const app = await NestFactory.createMicroservice(moduleOf({ controllers: [Handlers] }), { strategy, logger: false })
  onTestFinished(() => app.close())
  await app.listen()
  await until('the first check', () => strategy.health.status === 'unhealthy')
  await emit('Later', 1)
  await until('recovery', () => strategy.health.status === 'healthy')
  expect(client.health.status).toBe('healthy')
  await app.close()
  expect(seen).toEqual(['unhealthy CLIENT_NO_ROUTE', 'healthy', 'closed'])
})

test('validates events on both sides, and replies, with an asynchronous schema', async () => {
  const codec = json(
    z
      .string()
      .refine((word) => Promise.resolve(word !== 'bad'))
      .transform((word) => word.length),
  )
  const seen: unknown[] = []
  @Controller()
  class Handlers {
    @EventPattern<string>('Words', { codec })
    word(length: unknown): void {
      seen.push(length)
    }
    @MessagePattern('Echo', { codec: json() })
    echo(word: unknown): unknown {
      return word
    }
  }
  await createTopics('Words', 'Echo')
  await serve({ controllers: [Handlers] }, { group: 'words' })
  const typed = new RaftmqClient({ namesrv: cluster.namesrv, codec, replyTimeoutMs: 60_000, ...patientSends })
  onTestFinished(() => typed.close())
  await expect(lastValueFrom(typed.emit('Words', 'bad'))).rejects.toMatchObject({ code: 'CLIENT_PAYLOAD' })
  await lastValueFrom(typed.emit('Words', 'good'))
  await emit('Words', '"bad"')
  expect(await firstDeadLetter('words')).toBe('"bad"')
  await until('the event', () => seen.length > 0)
  expect(seen).toEqual([4])
  expect(await lastValueFrom(typed.send('Echo', 'three'))).toBe(5)
  await expect(lastValueFrom(typed.send('Echo', 'bad'))).rejects.toMatchObject({ code: 'CLIENT_PAYLOAD' })
})

test('a lite handler takes keys in parallel, each in order, and retries a failure in place', async () => {
  const seen: string[] = []
  @Controller()
  class Accounts {
    @EventPattern<string>('Accounts', { lite: true, group: 'ledger', concurrency: 4 })
    book(@Payload() step: number, @Ctx() context: RaftmqContext): void {
      const event = `${context.getMessage().liteTopic}${step}`
      // The first key can continue only after the second has finished.
      if (event === 'a0' && !seen.includes('b1')) throw new Error('not yet')
      seen.push(event)
    }
  }
  const connection = new AdminConnection({ namesrv: cluster.namesrv, ...patient })
  onTestFinished(() => connection.close())
  await new Admin(connection).createTopic({ topic: 'Accounts', messageType: 'LITE' })
  await new GroupSettings(connection).bind('ledger', { topic: 'Accounts', mode: 'wildcard' })
  await serve({ controllers: [Accounts] }, {})
  for (const liteTopic of ['a', 'b']) {
    for (const step of [0, 1]) await emit('Accounts', new RaftmqRecord(step, { liteTopic }))
  }
  await expect.poll(() => seen, { timeout: 60_000 }).toEqual(['b0', 'b1', 'a0', 'a1'])
})

describe('@MessagePattern', () => {
  const live = new Subject<number>()
  let endedStreams = 0

  class TokenGuard {
    canActivate(context: ExecutionContext): boolean {
      return context.switchToRpc().getContext<RaftmqContext>().getMessage().property('token') === 'valid'
    }
  }
  class Doubling {
    intercept(_context: ExecutionContext, next: CallHandler<number>): Observable<number> {
      return next.handle().pipe(map((value) => value * 2))
    }
  }
  @Catch()
  class Renaming {
    catch(): Observable<never> {
      return throwError(() => ({ code: 'FILTERED' }))
    }
  }

  @Controller()
  class Requests {
    @MessagePattern({ role: 'math', cmd: 'sum' })
    async sum(@Payload() values: number[], @Ctx() context: RaftmqContext): Promise<object> {
      return { sum: values.reduce((a, b) => a + b, 0), pattern: context.getPattern() }
    }

    @MessagePattern('results/by kind', RAFTMQ_TRANSPORT)
    result(@Payload() kind: string): unknown {
      if (kind === 'rpc') throw new RpcException({ code: 'INVALID' })
      if (kind === 'bug') throw new Error('secret detail')
      return {
        null: null,
        empty: EMPTY,
        stream: of(1, 2, 3),
        live: concat(of(0), live),
        endless: concat(of(0), NEVER).pipe(
          finalize(() => {
            endedStreams += 1
          }),
        ),
        broken: concat(
          of(1),
          throwError(() => new RpcException('broken')),
        ),
        bigint: 1n,
        huge: 'x'.repeat(5 * 1024 * 1024),
      }[kind]
    }

    @MessagePattern('enhanced')
    @UseGuards(TokenGuard)
    @UseInterceptors(Doubling)
    @UseFilters(Renaming)
    enhanced(@Payload(ParseIntPipe) value: number): number {
      return value + 1
    }

    @MessagePattern('metadata')
    metadata(@Ctx() context: RaftmqContext): unknown {
      return context.getMetadata()
    }

    @MessagePattern('other.*', Transport.NATS)
    otherTransport(): void {}
  }

  @Controller({ scope: Scope.REQUEST })
  class Scoped {
    #calls = 0

    @MessagePattern('scoped')
    count(): number {
      return ++this.#calls
    }
  }

  let app: INestMicroservice
  beforeAll(async () => {
    await createTopics('results/by kind', 'enhanced', 'scoped')
    app = await create({ controllers: [Requests, Scoped] }, { group: 'requests' })
    await app.listen()
  })
  afterAll(() => app.close())

  const internalError = { status: 'error', message: 'Internal server error' }

  test('answers an object pattern in any key order, on a topic that does not exist yet', async () => {
    const expected = { sum: 6, pattern: '{"role":"math","cmd":"sum"}' }
    expect(await replies({ cmd: 'sum', role: 'math' }, [1, 2, 3])).toEqual([expected])
  })

  test.each([
    ['undefined', []],
    ['null', [null]],
    ['empty', []],
    ['stream', [1, 2, 3]],
  ])('returns the result %s', async (kind, expected) => {
    expect(await result(kind)).toEqual(expected)
  })

  test.each([
    ['rpc', { code: 'INVALID' }],
    ['bug', internalError],
    ['broken', { status: 'error', message: 'broken' }],
    ['bigint', internalError],
    ['huge', internalError],
  ])('returns an error for the result %s', async (kind, expected) => {
    await expect(result(kind)).rejects.toEqual(expected)
  })

  test('streams each value before the Observable completes', async () => {
    const values = client.send<number>('results/by kind', 'live').pipe(
      map((value) => {
        if (value < 3) live.next(value + 1)
        else live.complete()
        return value
      }),
    )
    expect(await lastValueFrom(values.pipe(toArray()))).toEqual([0, 1, 2, 3])
  })

  test('ends an endless Observable when the request times out', async () => {
    // On a stalled machine a request expires before it is handled.
    await until('a stream ends', async () => {
      const request = result(new RaftmqRecord('endless', { replyTimeoutMs: 300 }))
      await expect(request).rejects.toMatchObject({ code: 'CLIENT_NO_REPLY' })
      return endedStreams > 0
    })
  })

  test('applies guards, pipes, interceptors and filters', async () => {
    expect(await replies('enhanced', withToken('20'))).toEqual([42])
    await expect(replies('enhanced', '20')).rejects.toEqual({ code: 'FILTERED' })
    await expect(replies('enhanced', withToken('twenty'))).rejects.toEqual({ code: 'FILTERED' })
  })

  test("carries the metadata of a dispatch hook, unless the record's properties override it", async () => {
    const hooked = new RaftmqClient({ namesrv: cluster.namesrv, replyTimeoutMs: 60_000, ...patientSends })
    onTestFinished(() => hooked.close())
    hooked.setOnDispatchHook((packet) => {
      packet.metadata = { tenant: 'a', token: 'default' }
    })
    expect(await lastValueFrom(hooked.send('metadata', withToken('x')))).toMatchObject({ tenant: 'a', token: 'valid' })
  })

  test('creates a request-scoped controller for each message', async () => {
    expect([await replies('scoped', {}), await replies('scoped', {})]).toEqual([[1], [1]])
  })

  test('answers a plain producer, and rejects its malformed JSON', async () => {
    await using producer = new Producer({ namesrv: cluster.namesrv, ...patientSends })
    await producer.start()
    const ask = async (body: string, properties = {}): Promise<unknown> => {
      const message = { topic: topicOf({ role: 'math', cmd: 'sum' }), body, properties }
      return JSON.parse((await producer.request(message, { timeoutMs: 60_000 })).body.toString())
    }
    expect(await ask('[4,5]')).toMatchObject({ sum: 9 })
    expect(await ask('[4,', { 'content-type': 'application/json' })).toMatchObject({ status: 'error' })
  })
})

test('skips a request whose sender has timed out', async () => {
  const handled: string[] = []
  const warnings: string[] = []
  @Controller()
  class Late {
    @MessagePattern('late')
    handle(@Payload() data: string): void {
      handled.push(data)
    }
  }
  const properties = { CORRELATION_ID: 'expired', REPLY_TO_CLIENT: 'gone', TTL: '1' }
  await emit('late', new RaftmqRecord('expired', { properties }))
  const storedMs = Date.now()
  await until('the request has expired', () => Date.now() > storedMs + 1)
  await serve({ controllers: [Late] }, { group: 'late', log: warningsTo(warnings) })
  await until('the request is skipped', () => warnings.includes('skipped a request whose sender has timed out'))
  expect(handled).toEqual([])
})

describe('@EventPattern', () => {
  test('routes by tags and SQL, to every matching handler and group', async () => {
    const seen = new Set<string>()
    @Controller()
    class Events {
      @EventPattern<string>('order.changed', { tags: ['paid', 'refunded'] })
      money(@Payload('id') id: number): void {
        seen.add(`money ${id}`)
      }

      @EventPattern<string>('order.changed', { tags: 'paid || shipped' })
      progress(@Payload('id') id: number): void {
        seen.add(`progress ${id}`)
      }

      @EventPattern<string>('order.changed', { group: 'large', sql: 'amount > 10' })
      large(@Payload('id') id: number, @Ctx() context: RaftmqContext): void {
        seen.add(`${context.getDelivery().group} ${id}`)
      }
    }
    for (const [id, tag] of ['ignored', 'paid', 'refunded', 'shipped'].entries()) {
      const fields = { tag, shardingKey: 'one queue', properties: { amount: String(id * 5) } }
      expect(await emit('order.changed', new RaftmqRecord({ id }, fields))).toMatchObject({ queueOffset: id })
    }
    const app = await serve({ controllers: [Events] }, { group: 'events' })
    expect([...app.unwrap<Map<string, PushConsumer>>().keys()]).toEqual(['events', 'large'])
    const expected = ['large 3', 'money 1', 'money 2', 'progress 1', 'progress 3']
    await until('all events are handled', () => expected.every((line) => seen.has(line)))
    expect([...seen].sort()).toEqual(expected)
  })

  test('retries a failing handler, then dead-letters the event; a malformed one immediately', async () => {
    const deliveries = new Set<number>()
    let malformedCalls = 0
    @Controller()
    class Failing {
      @EventPattern<string>('failing', { maxReconsumeTimes: 1 })
      fail(@Ctx() context: RaftmqContext): Observable<never> {
        deliveries.add(context.getDelivery().deliveries)
        if (deliveries.size === 1) throw new Error('thrown')
        return throwError(() => new RpcException('emitted'))
      }

      @EventPattern<string>('malformed', { group: 'malformed', ordered: true })
      malformed(): void {
        malformedCalls += 1
      }
    }
    await emit('failing', { id: 1 })
    await emit('malformed', new RaftmqRecord('{', { properties: { 'content-type': 'application/json' } }))
    await serve({ controllers: [Failing] }, { group: 'failing' })
    expect(await Promise.all(['failing', 'malformed'].map(firstDeadLetter))).toEqual(['{"id":1}', '{'])
    expect([[...deliveries], malformedCalls]).toEqual([[0, 1], 0])
  })

  test('dead-letters a retry whose tag no longer has a handler', async () => {
    @Controller()
    class Retagged {
      @EventPattern<string>('retagged', { tags: 'new', maxReconsumeTimes: 0 })
      handle(): void {}
    }
    let isRetried = false
    @Controller()
    class Original {
      @EventPattern<string>('retagged', { tags: 'old', maxReconsumeTimes: 1_000 })
      handle(@Ctx() context: RaftmqContext): void {
        isRetried ||= context.getDelivery().deliveries > 0
        throw new Error('try again')
      }
    }
    await emit('retagged', new RaftmqRecord('retry', { tag: 'old' }))
    const original = await serve({ controllers: [Original] }, { group: 'retagged' })
    await until('the event is retried', () => isRetried, 60_000)
    await original.close()
    await serve({ controllers: [Retagged] }, { group: 'retagged' })
    expect(await firstDeadLetter('retagged')).toBe('retry')
  })

  test('keeps the order of a sharding key across a failure, with a custom codec', async () => {
    const codec = {
      contentType: 'text/x-hex',
      encode: (n: number) => n.toString(16),
      decode: (body: Buffer) => Number.parseInt(body.toString(), 16),
    }
    const calls: number[] = []
    @Controller()
    class Ordered {
      @EventPattern<string>('steps', { ordered: true, retryPauseMs: 10, codec })
      async step(@Payload() step: number): Promise<void> {
        if (calls.push(step) === 2) throw new Error('try again')
      }
    }
    const hex = new RaftmqClient({ namesrv: cluster.namesrv, codec, ...patientSends })
    for (const step of [10, 11, 12]) hex.emit('steps', new RaftmqRecord(step, { shardingKey: 'key' }))
    // Nothing has subscribed to the events, and the client has not connected yet.
    await hex.close()
    await serve({ controllers: [Ordered] }, { group: 'ordered' })
    await until('all steps are handled', () => calls.length >= 4)
    expect(calls.slice(0, 4)).toEqual([10, 11, 11, 12])
  })
})

test('close() lets a running handler use its client and reply, and commits its message', async () => {
  const release = new Subject<void>()
  const calls: string[] = []
  @Controller()
  class Slow {
    @Inject(RaftmqClient) readonly events!: RaftmqClient

    @MessagePattern('slow')
    async slow(@Payload() data: string): Promise<string> {
      if (calls.push(data) === 1) await firstValueFrom(release)
      await lastValueFrom(this.events.emit('slow.done', data))
      return data
    }
  }
  await createTopics('slow')
  const metadata = {
    imports: [RaftmqModule.register({ namesrv: cluster.namesrv, ...patientSends })],
    controllers: [Slow],
  }
  const options = { group: 'slow', closeTimeoutMs: 60_000, concurrency: 1 }
  const app = await serve(metadata, options)
  await app.get(RaftmqClient).connect()
  const statuses: string[] = []
  app.status.subscribe((status) => statuses.push(`server ${status}`))
  app.get(RaftmqClient).on('disconnected', () => statuses.push('client disconnected'))
  const first = askSlow('first')
  await until('the handler runs', () => calls.length > 0)
  const [consumer = expect.unreachable()] = app.unwrap<Map<string, PushConsumer>>().values()
  const closeConsumer = vi.spyOn(consumer, 'close')
  const closed = app.close()
  await until('the consumer is closing', () => closeConsumer.mock.calls.length > 0)
  release.next()
  await closed
  expect(await first).toEqual(['first'])
  expect(statuses).toEqual(['server connected', 'server disconnected', 'client disconnected'])

  await serve(metadata, options)
  expect(await askSlow('second')).toEqual(['second'])
  expect(calls).toEqual(['first', 'second'])
})

test('registers clients synchronously and asynchronously, also through ClientsModule', async () => {
  const options = { namesrv: cluster.namesrv, ...patientSends }
  @Injectable()
  class Settings {
    createRaftmqOptions(): typeof options {
      return options
    }
  }
  const custom = { customClass: RaftmqClient, options }
  const imports = [
    RaftmqModule.register({ name: 'sync', isGlobal: true, ...options }),
    RaftmqModule.registerAsync({ name: 'factory', useFactory: async () => options }),
    RaftmqModule.registerAsync({ name: 'class', useClass: Settings }),
    ClientsModule.register([{ name: 'clients', customClass: RaftmqClient, options }]),
    ClientsModule.registerAsync([{ name: 'async clients', useFactory: () => custom }]),
    moduleOf({ providers: [{ provide: 'global', useExisting: 'sync' }], exports: ['global'] }),
  ]
  const inject = ['global', 'factory', 'class', 'clients', 'async clients']
  const providers = [{ provide: 'all', inject, useFactory: (...clients: RaftmqClient[]) => clients }]
  const app = await NestFactory.createApplicationContext(moduleOf({ imports, providers }), {
    logger: false,
    abortOnError: false,
  })
  const clients = app.get<RaftmqClient[]>('all')
  expect(new Set(clients).size).toBe(inject.length)
  for (const each of clients) await lastValueFrom(each.emit('registered', 1))
  await app.close()
  for (const each of clients) expect(() => each.unwrap()).toThrow('not connected')
})

test.each([
  ['a.*', {}, 'wildcard patterns are not supported'],
  [/a/, {}, 'pattern must be a string'],
  ['b', { ordered: true }, 'differ in "ordered"; give one of them its own "group"'],
  ['a', { sql: 'x > 1' }, 'differ in "sql"'],
  ['b', { tags: 'x', sql: 'x > 1' }, 'has both tags and sql'],
  ['b', { codec: JSON }, 'codec must be an object with contentType, encode and decode'],
  ['b', { tags: [] }, 'tags must be'],
  ['a', { tags: 'x|y' }, 'invalid tag'],
  ['b', { group: 'own', concurrency: 0 }, 'concurrency must be'],
])('listen() rejects a handler of %s with %j', async (pattern, options, message) => {
  @Controller()
  class Invalid {
    @EventPattern<string>('a')
    valid(): void {}

    @EventPattern<unknown>(pattern, options)
    invalid(): void {}
  }
  await expect(serve({ controllers: [Invalid] }, {})).rejects.toThrow(message)
})

test('reports an unreachable name server and misspelled options', async () => {
  const namesrv = '127.0.0.1:1'
  const warnings: string[] = []
  @Controller()
  class Misspelled {
    @EventPattern<string>('a', { tag: 'x' })
    handle(): void {}
  }
  const log = warningsTo(warnings)
  await expect(serve({ controllers: [Misspelled] }, { namesrv, log })).rejects.toMatchObject({
    code: 'CLIENT_NO_NAMESRV',
  })
  const unreachable = new RaftmqClient({ namesrv, log })
  await expect(lastValueFrom(unreachable.emit('a', 1))).rejects.toMatchObject({ code: 'CLIENT_NO_NAMESRV' })
  await unreachable.close()
  expect(warnings).toContain('unknown handler option "tag"; did you mean "tags"?')
  expect(warnings).toContain('failed to emit an event')
  const misspelled = { namesrv, secretkey: 'x' }
  expect(() => new RaftmqClient(misspelled)).toThrow('did you mean "secretKey"')
})

test('uses credentials and TLS for events, requests and replies, and survives the loss of the leader', async () => {
  const dir = temporaryDirectory()
  const enforcing = { ...tlsProperties, 'tls.server.mode': 'enforcing' }
  mkdirSync(join(dir, 'namesrv'))
  writeFileSync(join(dir, 'namesrv/namesrv.properties'), formatProperties(Object.entries(enforcing)))
  const users = { authenticationEnabled: 'true', initAuthenticationUser: '{"username":"app","password":"app-secret"}' }
  const secured = await startCluster({ dir, properties: { ...enforcing, ...users } })
  onTestFinished(() => secured.close())
  const access = { namesrv: secured.namesrv, tls: clientAs(), accessKey: 'app', secretKey: 'app-secret' }
  const seen = new Set<string>()
  @Controller()
  class Secured {
    @MessagePattern('secured')
    echo(@Payload() data: string): string {
      seen.add(data)
      return data
    }
  }
  const imports = [
    RaftmqModule.register({ ...access, ...patientSends, replyTimeoutMs: 60_000 }),
    RaftmqModule.register({ ...access, ...patientSends, secretKey: 'wrong', name: 'intruder' }),
  ]
  const app = await serve({ imports, controllers: [Secured] }, access)
  const own = app.get(RaftmqClient)
  await lastValueFrom(own.emit('secured', 'before'))
  const intrusion = lastValueFrom(app.get<RaftmqClient>('intruder').emit('secured', 'intrusion'))
  await expect(intrusion).rejects.toMatchObject({ code: 'CLIENT_REJECTED' })

  secured.kill(await until('a leader', () => secured.leader()))
  await lastValueFrom(own.emit('secured', 'after'))
  await until('both events are handled', () => seen.has('before') && seen.has('after'), 60_000)
  // A reply is not durable, so a further election can lose it.
  const ask = (): Promise<unknown> =>
    lastValueFrom(own.send('secured', new RaftmqRecord('ping', { replyTimeoutMs: 10_000 })))
  expect(await until('a reply', () => ask().catch(() => undefined), 60_000)).toBe('ping')
})
