/** Hostile HTTP/2 clients against the transport, with a manual clock. */
import {
  type ClientHttp2Session,
  type ClientHttp2Stream,
  connect,
  constants,
  type OutgoingHttpHeaders,
} from 'node:http2'
import { connect as connectTcp } from 'node:net'
import { Duplex } from 'node:stream'
import { status } from '@grpc/grpc-js'
import { expect, onTestFinished, test } from 'vitest'
import { Listeners } from '../../../src/net/listeners.ts'
import { type StreamCall, Transport, type TransportDeps } from '../../../src/gateway/grpc/transport.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { nodeSockets } from '../../../src/net/sockets.ts'
import { grpcFrame, methodNamed } from '../../../testkit/grpc-client.ts'
import { Frame, headerBlocks, HTTP2_PREFACE, http2Frame } from '../../../testkit/http2-frames.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { until } from '../../support/until.ts'

const MiB = 1024 * 1024
const GRPC = { 'content-type': 'application/grpc' }
const EMPTY = grpcFrame(Buffer.alloc(0))

async function start(overrides: Partial<TransportDeps> = {}) {
  const clock = new ManualClock()
  const rejected: string[] = []
  const transport = new Transport({
    host: '127.0.0.1',
    port: 0,
    listeners: new Listeners({ clock, log: silentLog }),
    sockets: nodeSockets,
    clock,
    log: silentLog,
    connectionsMax: 100,
    sendBytesMax: 2 * MiB,
    bufferBytesMax: 8 * MiB,
    methods: ['SendMessage', 'Heartbeat', 'Telemetry', 'ReceiveMessage'],
    onRejected: (_, reason) => rejected.push(reason),
    ...overrides,
    async handle(served, request) {
      // Authentication is asynchronous, as in the gateway. Within a read, `decode` would wait for the manual clock.
      await Promise.resolve()
      served.connection.socket.inbound.authenticated()
      await served.decode(request, async () =>
        overrides.handle ? overrides.handle(served, request) : served.write({}),
      )
    },
  })
  await transport.listen()
  onTestFinished(() => transport.close(0))
  const dial = (): ClientHttp2Session => {
    const session = connect(`http://127.0.0.1:${transport.port}`, { maxSessionMemory: 1_000 }).on('error', () => {})
    onTestFinished(() => destroy(session))
    return session
  }
  return { transport, clock, dial, rejected }
}

/** Waits until no stream of the session is emitting an event. */
async function destroy(session: ClientHttp2Session): Promise<void> {
  await new Promise(setImmediate)
  session.destroy()
}

function open(session: ClientHttp2Session, method: string, headers: OutgoingHttpHeaders = {}): ClientHttp2Stream {
  const common = { ':method': 'POST', ':path': methodNamed(method).path, ...GRPC }
  return session.request({ ...common, ...headers }).on('error', () => {})
}

function statusOf(stream: ClientHttp2Stream): Promise<string> {
  return new Promise((resolve) => {
    const read = (headers: OutgoingHttpHeaders): void => {
      if ('grpc-status' in headers) resolve(status[Number(headers['grpc-status'])] ?? '')
      else if (headers[':status'] !== 200) resolve(`HTTP ${String(headers[':status'])}`)
    }
    stream.on('response', read).on('trailers', read).resume()
    stream.on('close', () => resolve('reset'))
  })
}

const call = (session: ClientHttp2Session, method: string, bytes: Buffer, headers?: OutgoingHttpHeaders) =>
  statusOf(open(session, method, headers).end(bytes))

/** Lets time pass in steps, between which the client answers keepalive pings. */
async function advance(clock: ManualClock, session: ClientHttp2Session, ms: number): Promise<void> {
  for (let passedMs = 0; passedMs < ms; passedMs += 5_000) {
    clock.advance(5_000)
    for (let trip = 0; trip < 2; trip++) if (!session.destroyed) await new Promise((answered) => session.ping(answered))
  }
}

test.each<[string, string, Buffer, OutgoingHttpHeaders, string]>([
  ['a valid request', 'Heartbeat', EMPTY, {}, 'OK'],
  ['the 60-year timeout of the Java SDK', 'Heartbeat', EMPTY, { 'grpc-timeout': '31535999M' }, 'OK'],
  ['a malformed timeout', 'Heartbeat', EMPTY, { 'grpc-timeout': 'soon' }, 'INTERNAL'],
  ['invalid protobuf', 'Heartbeat', grpcFrame(Buffer.of(0x0a, 0x7f)), {}, 'INTERNAL'],
  ['a truncated message', 'Heartbeat', grpcFrame(Buffer.alloc(9)).subarray(0, 8), {}, 'INTERNAL'],
  ['no message', 'Heartbeat', Buffer.alloc(0), {}, 'INTERNAL'],
  ['two messages', 'Heartbeat', Buffer.concat([EMPTY, EMPTY]), {}, 'INTERNAL'],
  ['a million empty fields', 'SendMessage', grpcFrame(Buffer.alloc(2 * MiB - 8, '0a00', 'hex')), {}, 'INTERNAL'],
  ['an oversized length', 'SendMessage', Buffer.of(0, 0x7f, 0, 0, 0), {}, 'RESOURCE_EXHAUSTED'],
  ['a large request that is not a send', 'Heartbeat', grpcFrame(Buffer.alloc(MiB)), {}, 'RESOURCE_EXHAUSTED'],
  ['large metadata', 'Heartbeat', EMPTY, { 'x-large': 'x'.repeat(20_000) }, 'RESOURCE_EXHAUSTED'],
  ['compression', 'Heartbeat', EMPTY, { 'grpc-encoding': 'gzip' }, 'UNIMPLEMENTED'],
  ['a compressed message without an encoding', 'Heartbeat', Buffer.of(1, 0, 0, 0, 0), {}, 'INTERNAL'],
  ['another content type', 'Heartbeat', EMPTY, { 'content-type': 'text/plain' }, 'HTTP 415'],
  ['another HTTP method', 'Heartbeat', EMPTY, { ':method': 'PUT' }, 'HTTP 405'],
  ['an unsupported method', 'SyncLiteSubscription', EMPTY, {}, 'UNIMPLEMENTED'],
  ['a flood of commands', 'Telemetry', Buffer.alloc(5 * 5_000), {}, 'RESOURCE_EXHAUSTED'],
])('%s', async (_, method, bytes, headers, expected) => {
  const { transport, dial, clock } = await start()
  const session = dial()
  expect(await call(session, method, bytes, headers)).toBe(expected)
  expect(await call(session, 'Heartbeat', EMPTY)).toBe('OK')
  await until('the memory is released', () => {
    clock.advance(1_000)
    return transport.bufferBytes === 0
  })
})

test('fails a call whose request does not arrive, or whose deadline passes', async () => {
  const { transport, dial, clock } = await start({ handle: (held) => new Promise((resolve) => held.onClose(resolve)) })
  const session = dial()
  const late = call(session, 'ReceiveMessage', EMPTY, { 'grpc-timeout': '5S' })
  const silent = statusOf(open(session, 'SendMessage'))
  await until('both calls are open', () => transport.bufferBytes > 16_384)
  clock.advance(7_000)
  expect(await late).toBe('DEADLINE_EXCEEDED')
  await advance(clock, session, 30_000)
  expect(await silent).toBe('DEADLINE_EXCEEDED')
  await until('the memory is released', () => {
    clock.advance(1_000)
    return transport.bufferBytes === 0
  })
})

test('keeps a stream on which the client writes nothing', async () => {
  const calls: StreamCall[] = []
  const { dial, clock } = await start({ handle: async (opened) => void calls.push(opened) })
  const session = dial()
  const outcome = statusOf(open(session, 'Telemetry'))
  await until('the stream is handled', () => calls.length === 1)
  await advance(clock, session, 300_000)
  calls[0]?.end()
  expect(await outcome).toBe('OK')
})

test('reassembles messages wherever the frames divide them', async () => {
  const received: string[] = []
  const { dial } = await start({ handle: async (_, request) => void received.push(request.toString('hex')) })
  const messages = ['', '0a00', '0a020801']
  const bytes = Buffer.concat(messages.map((text) => grpcFrame(Buffer.from(text, 'hex'))))
  const session = dial()
  for (const size of [1, 3, 6, bytes.length]) {
    const stream = open(session, 'Telemetry')
    for (let at = 0; at < bytes.length; at += size) {
      await new Promise((written) => stream.write(bytes.subarray(at, at + size), written))
    }
    expect([await statusOf(stream.end()), received.splice(0)]).toEqual(['OK', ['', ...messages]])
  }
})

test('closes a connection that does not answer pings, and later one without calls', async () => {
  const { transport, dial, clock } = await start()
  const session = dial()
  const mute = connectTcp(transport.port, '127.0.0.1').on('error', () => {})
  onTestFinished(() => void mute.destroy())
  const [headers] = headerBlocks({ ':method': 'POST', ':path': methodNamed('Telemetry').path, ...GRPC })
  const opening = [http2Frame(Frame.HEADERS, Frame.END_HEADERS, 1, headers), http2Frame(Frame.DATA, 0, 1, EMPTY)]
  let hasResponse = false
  mute.on('data', (chunk: Buffer) => {
    hasResponse ||= chunk.includes(http2Frame(Frame.DATA, 0, 1, EMPTY))
  })
  mute.write(Buffer.concat([HTTP2_PREFACE, ...opening]))
  await until('the mute client is authenticated', () => hasResponse)
  expect(await call(session, 'Heartbeat', EMPTY)).toBe('OK')
  await advance(clock, session, 25_000)
  expect(transport.connections).toBe(2)
  await advance(clock, session, 10_000)
  await until('the mute client is disconnected', () => transport.connections === 1)
  await advance(clock, session, 80_000)
  expect(session.closed).toBe(false)
  clock.advance(10_000)
  await until('the idle client is sent GOAWAY', () => session.closed || session.destroyed)
})

test('survives a response to a client that has just ended its side of the connection', async () => {
  const handling = Promise.withResolvers<void>()
  const ending = Promise.withResolvers<void>()
  const answer = Promise.withResolvers<void>()
  const { transport } = await start({
    async handle(served) {
      handling.resolve()
      await answer.promise
      served.write({})
    },
  })
  // Its shutdown never completes. That of a real socket takes a turn of the event loop.
  const socket = new Duplex({ read() {}, write: (_chunk, _encoding, done) => done(), final: () => ending.resolve() })
  const address = { remoteAddress: '127.0.0.1', remotePort: 1, localAddress: '127.0.0.1', localPort: 2 }
  transport.accept(Object.assign(socket, address, { setNoDelay() {} }))
  const [headers] = headerBlocks({ ':method': 'POST', ':path': methodNamed('Heartbeat').path, ...GRPC })
  const opening = http2Frame(Frame.HEADERS, Frame.END_HEADERS, 1, headers)
  socket.push(Buffer.concat([HTTP2_PREFACE, opening, http2Frame(Frame.DATA, Frame.END_STREAM, 1, EMPTY)]))
  await handling.promise
  for (let turn = 0; turn < 5; turn++) await new Promise(setImmediate)
  socket.push(null)
  await ending.promise
  await new Promise(setImmediate)
  answer.resolve()
  await until('the connection is gone', () => transport.connections === 0)
})

test('incomplete requests stay within the budget and do not lock out other clients', async () => {
  const { transport, dial, rejected } = await start()
  const attacker = dial()
  const incomplete = grpcFrame(Buffer.alloc(MiB)).subarray(0, -1)
  for (let at = 0; at < 40; at++) open(attacker, 'SendMessage').write(incomplete)
  await until('most are evicted', () => {
    expect(transport.bufferBytes).toBeLessThan(9 * MiB)
    return rejected.length >= 32
  })
  expect(await call(dial(), 'Heartbeat', EMPTY)).toBe('OK')
})

test('unread responses stay within the budget, and are dropped after a timeout', async () => {
  let handled = 0
  const { transport, dial, clock } = await start({
    async handle(served) {
      served.write({ message: { body: Buffer.alloc(MiB) } })
      handled++
    },
  })
  const attacker = dial()
  for (let at = 1; at <= 30; at++) {
    open(attacker, 'ReceiveMessage').end(EMPTY)
    await until('the call is handled', () => handled === at)
    expect(transport.bufferBytes).toBeLessThan(10 * MiB)
  }
  await advance(clock, attacker, 35_000)
  await until('the memory is released', () => {
    return transport.bufferBytes === 0
  })
  expect(transport.connections).toBe(1)
})

test('consumers that only wait do not use up the budget, however many are connected', async () => {
  const done = Promise.withResolvers<void>()
  onTestFinished(() => done.resolve())
  let held = 0
  const { dial, rejected } = await start({
    bufferBytesMax: MiB,
    async handle(served) {
      if (served.method.name === 'SendMessage') return served.write({})
      held += 1
      await done.promise
    },
  })
  for (let consumer = 1; consumer <= 50; consumer++) {
    const session = dial()
    open(session, 'Telemetry')
    for (let poll = 0; poll < 3; poll++) open(session, 'ReceiveMessage').end(EMPTY)
    await until('its calls have arrived', () => held + rejected.length >= 4 * consumer)
  }
  expect(rejected).toEqual([])
  expect(
    await call(dial(), 'SendMessage', grpcFrame(Buffer.from([0x7a, 0x80, 0x80, 0x04, ...Buffer.alloc(65_536)]))),
  ).toBe('OK')
})

test('cancelled calls count until they have been executed', async () => {
  const finish: (() => void)[] = []
  const { transport, dial } = await start({
    bufferBytesMax: MiB,
    handle: () => new Promise((done) => finish.push(done)),
  })
  const session = dial()
  for (let at = 1; at <= 80; at++) {
    const stream = open(session, 'Heartbeat').end(EMPTY)
    while (finish.length < at) await new Promise(setImmediate)
    stream.close(8)
  }
  const outcomes = Array.from({ length: 100 }, () => call(session, 'Heartbeat', EMPTY))
  expect(await Promise.race(outcomes)).toMatch(/RESOURCE_EXHAUSTED|reset/)
  await destroy(session)
  await until('the memory is released', () => {
    for (const done of finish) done()
    return transport.bufferBytes === 0
  })
})

test('limits connections, and closes those that do not speak HTTP/2', async () => {
  const { transport, dial } = await start({ connectionsMax: 1 })
  const garbage = connectTcp(transport.port, '127.0.0.1').on('error', () => {})
  await new Promise((closed) => garbage.end('GET / HTTP/1.1\r\nHost: example\r\n\r\n').resume().on('close', closed))
  await until('the connection is gone', () => transport.connections === 0)
  expect(await call(dial(), 'Heartbeat', EMPTY)).toBe('OK')
  expect(await call(dial(), 'Heartbeat', EMPTY)).toBe('reset')
})

test('a connection survives any number of cancelled calls, which end on the server too', async () => {
  let held = 0
  const { transport, dial } = await start({
    bufferBytesMax: 64 * MiB,
    async handle(served) {
      if (served.method.name !== 'ReceiveMessage') return served.write({})
      held++
      await new Promise<void>((resolve) => served.onClose(resolve))
      held--
    },
    listeners: new Listeners({ clock: systemClock, log: silentLog }),
  })
  const session = dial()
  for (const count of [1_500, 2_048, 2_048]) {
    const streams = Array.from({ length: count }, () => open(session, 'ReceiveMessage').end(EMPTY))
    await until('the calls are held', () => held === count || session.closed || session.destroyed)
    for (const stream of streams) stream.close(constants.NGHTTP2_CANCEL)
    expect(await call(session, 'Heartbeat', EMPTY)).toBe('OK')
    await until('the calls have ended', () => held === 0 && transport.bufferBytes === 0)
    expect(session.closed).toBe(false)
  }
})
