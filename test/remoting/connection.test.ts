/** Connections over real sockets, with a manual clock where timing matters. */
import { connect, createServer, type Socket } from 'node:net'
import { describe, expect, onTestFinished, test } from 'vitest'
import { assert, AssertionError } from '../../src/lib/assert.ts'
import { systemClock } from '../../src/lib/clock.ts'
import { errorCode } from '../../src/lib/errors.ts'
import { type Log, silentLog } from '../../src/lib/log.ts'
import { RemotingClient } from '../../src/remoting/client.ts'
import { SerializeType } from '../../src/remoting/codes.ts'
import type { RemotingCommand } from '../../src/remoting/command.ts'
import type { Connection } from '../../src/remoting/connection.ts'
import { encodeFrame } from '../../src/remoting/frame-writer.ts'
import { int32, name, optional, required } from '../../src/net/shape.ts'
import { defineHeader, EmptyHeader } from '../../src/remoting/header.ts'
import { SWEEP_MS } from '../../src/remoting/limits.ts'
import { type Call, route, type Route, Router } from '../../src/remoting/route.ts'
import { RemotingServer, type ServerDeps } from '../../src/remoting/server.ts'
import { FrozenClock } from '../support/frozen-clock.ts'
import { untilPasses } from '../support/until.ts'

const ECHO = 1000
const HOLD = 1001
const FAIL = 1002
const EchoHeader = defineHeader({ text: required(name), times: optional(int32) })

class CapturingLog implements Log {
  readonly warnings: string[] = []
  readonly errors: string[] = []
  debug = (): void => undefined
  info = (): void => undefined
  warn = (_: object, message: string): void => void this.warnings.push(message)
  error = (_: object, message: string): void => void this.errors.push(message)
  child = (): Log => this
}

interface Harness {
  readonly server: RemotingServer
  readonly address: string
  readonly held: Call[]
  readonly handled: string[]
  readonly log: CapturingLog
  readonly accepted: Connection[]
}

async function start(deps: Partial<ServerDeps> = {}, extraRoutes: readonly Route<unknown>[] = []): Promise<Harness> {
  const held: Call[] = []
  const handled: string[] = []
  const accepted: Connection[] = []
  const log = new CapturingLog()
  const routes = [
    route({
      code: ECHO,
      request: EchoHeader,
      handle(header, call) {
        handled.push(header.text)
        return { code: 0, header: { text: header.text.repeat(header.times ?? 1) }, body: call.body }
      },
    }),
    route({ code: HOLD, request: EmptyHeader, handle: (_, call) => void held.push(call) }),
    route({ code: FAIL, request: EmptyHeader, handle: () => Promise.reject(new Error('went wrong')) }),
    ...extraRoutes,
  ]
  const server = new RemotingServer({
    host: '127.0.0.1',
    port: 0,
    router: new Router({ routes, log }),
    clock: systemClock,
    log,
    onConnection: (connection) => accepted.push(connection),
    ...deps,
  })
  await server.listen()
  onTestFinished(() => server.close())
  return { server, address: `127.0.0.1:${server.port}`, held, handled, log, accepted }
}

/** Its requests never time out, unless the test passes a clock and advances it. */
function newClient(deps: Partial<ConstructorParameters<typeof RemotingClient>[0]> = {}): RemotingClient {
  const client = new RemotingClient({ clock: new FrozenClock(), log: silentLog, ...deps })
  onTestFinished(() => client.close())
  return client
}

/** A raw TCP socket for sending arbitrary bytes. */
async function rawSocket(server: RemotingServer): Promise<Socket> {
  const socket = connect({ host: '127.0.0.1', port: server.port })
  socket.on('error', () => undefined)
  onTestFinished(() => void socket.destroy())
  await new Promise((resolve) => socket.once('connect', resolve))
  return socket
}

const closed = (socket: Socket): Promise<unknown> => new Promise((resolve) => socket.once('close', resolve))
const echo = (text: string): { code: number; header: { text: string } } => ({ code: ECHO, header: { text } })
const echoFrame = (text: string, opaque: number, flag = 0): Buffer =>
  encodeFrame({ form: SerializeType.JSON, code: ECHO, language: 0, version: 0, opaque, flag }, { header: { text } })

const holdFrame = (opaque: number): Buffer =>
  encodeFrame({ form: 0, code: HOLD, language: 0, version: 0, opaque, flag: 0 }, {})

describe('a request', () => {
  test.for([SerializeType.JSON, SerializeType.ROCKETMQ])(
    'in encoding %i receives a response in the same encoding',
    async (form) => {
      const { address } = await start()
      const body = Buffer.alloc(100_000, 'x')
      const reply = await newClient().invoke(
        address,
        { code: ECHO, header: { text: 'grün', times: 2 }, body, form },
        5000,
      )
      expect([reply.code, reply.form, reply.isResponse]).toEqual([0, form, true])
      expect(reply.fields.toRecord()).toEqual({ text: 'grüngrün' })
      expect(reply.body.equals(body)).toBe(true)
    },
  )

  test('is matched with its response in any order', async () => {
    const { address, held } = await start()
    const client = newClient()
    const responses = [1, 2, 3].map(() => client.invoke(address, { code: HOLD }, 5000))
    await untilPasses(() => expect(held).toHaveLength(3))
    for (const [i, call] of held.toReversed().entries()) call.respond({ code: 100 - i })
    expect((await Promise.all(responses)).map(({ code }) => code)).toEqual([98, 99, 100])
  })

  test('shares a response write with pipelined requests', async () => {
    const { server } = await start()
    const sizes: number[] = []
    const raw = await rawSocket(server)
    raw.on('data', (chunk: Buffer) => sizes.push(chunk.length))
    raw.write(Buffer.concat(Array.from({ length: 100 }, (_, i) => echoFrame('a'.repeat(20), i))))
    const each = echoFrame('', 0).length
    await untilPasses(() => expect(sizes.reduce((sum, size) => sum + size, 0)).toBeGreaterThan(90 * each))
    expect(sizes.length).toBeLessThan(5)
  })

  test('receives no response if it is one-way', async () => {
    const { server, handled, accepted } = await start()
    const socket = await rawSocket(server)
    const received: Buffer[] = []
    socket.on('data', (chunk: Buffer) => received.push(chunk))
    socket.write(Buffer.concat([echoFrame('one way', 1, 2), echoFrame('both ways', 2)]))
    await untilPasses(() => expect(received.length).toBeGreaterThan(0))
    expect(handled).toEqual(['one way', 'both ways'])
    expect(accepted[0]?.requestsInFlight).toBe(0)
    const reply = Buffer.concat(received)
    expect(reply.readUInt32BE(0)).toBe(reply.length - 4)
    expect(String(reply)).toContain('"opaque":2')
  })

  test('times out, and a late response is ignored', async () => {
    const clock = new FrozenClock()
    const { address, held } = await start()
    const client = newClient({ clock })
    const connection = await client.connect(address)
    const reply = connection.invoke({ code: HOLD }, 3000)
    const longRequest = connection.invoke({ code: HOLD }, 10_000)
    await untilPasses(() => expect(held).toHaveLength(2))
    clock.advance(2999)
    clock.advance(SWEEP_MS)
    await expect(reply).rejects.toMatchObject({ code: 'REMOTING_TIMEOUT', retriable: true })
    for (const call of held) call.respond({ code: 7 })
    expect((await longRequest).code).toBe(7)
  })

  test('can be sent in both directions on one connection', async () => {
    const { address, accepted } = await start()
    const senders: string[] = []
    const routes = [
      route({
        code: 40,
        request: EmptyHeader,
        handle(_, call) {
          senders.push(call.connection.remoteAddress)
          return { code: 0, remark: 'ack' }
        },
      }),
    ]
    const client = newClient({ router: new Router({ routes, log: silentLog }) })
    await client.invoke(address, echo('hello'), 5000)
    expect((await accepted[0]?.invoke({ code: 40 }, 5000))?.remark).toBe('ack')
    expect((await accepted[0]?.invoke({ code: 41 }, 5000))?.code).toBe(3)
    expect(senders).toEqual([address])
  })
})

describe('a handler', () => {
  test('that throws an unexpected error yields SYSTEM_ERROR and a log entry', async () => {
    const { address, log } = await start()
    expect(await newClient().invoke(address, { code: FAIL }, 5000)).toMatchObject({ code: 1, remark: 'went wrong' })
    expect(log.errors).toEqual(['request failed with an unexpected error'])
  })

  test('that fails an assertion causes an uncaught exception', async () => {
    const thrown: unknown[] = []
    const bug = route({
      code: 9,
      request: EmptyHeader,
      handle() {
        throw new AssertionError('bug')
      },
    })
    const { server } = await start({}, [bug])
    const socket = await rawSocket(server)
    const previous = process.listeners('uncaughtException')
    process.removeAllListeners('uncaughtException')
    process.once('uncaughtException', (error) => thrown.push(error))
    onTestFinished(() => {
      for (const listener of previous) process.on('uncaughtException', listener)
    })
    socket.write(encodeFrame({ form: 0, code: 9, language: 0, version: 0, opaque: 0, flag: 0 }, {}))
    await untilPasses(() => expect(thrown.map(errorCode)).toEqual(['RMQ_ASSERTION']))
  })

  test('can respond only once', async () => {
    const { address, held } = await start()
    const reply = newClient().invoke(address, { code: HOLD }, 5000)
    await untilPasses(() => expect(held).toHaveLength(1))
    held[0]?.respond({ code: 0 })
    expect(() => held[0]?.respond({ code: 0 })).toThrow('respond was called twice')
    expect((await reply).code).toBe(0)
  })

  test('can respond after the connection has closed', async () => {
    const { address, held, server } = await start()
    const client = newClient()
    const reply = client.invoke(address, { code: HOLD }, 5000)
    await untilPasses(() => expect(held).toHaveLength(1))
    client.disconnect(address, 'aborted')
    await expect(reply).rejects.toThrow(`${address}: connection closed: aborted`)
    await untilPasses(() => expect(server.connections.size).toBe(0))
    held[0]?.respond({ code: 0 })
  })
})

describe('invalid input', () => {
  test.for<readonly [string, Buffer]>([
    ['a length over the limit', Buffer.from([0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 0])],
    ['a length below the header word', Buffer.from([0, 0, 0, 1, 0])],
    ['a header longer than the frame', Buffer.from([0, 0, 0, 4, 0, 0, 0, 9])],
    ['HTTP', Buffer.from('GET / HTTP/1.1\r\n\r\n')],
    ['TLS', Buffer.from([0x16, 3, 1, 0, 200, 1])],
  ])('such as %s closes only that connection and logs one warning', async ([, bytes]) => {
    const { address, server, log } = await start()
    const client = newClient()
    await client.connect(address)
    const socket = await rawSocket(server)
    const disconnected = closed(socket)
    socket.write(Buffer.concat([bytes, bytes, bytes]))
    await disconnected
    expect(log.warnings).toHaveLength(1)
    expect(log.errors).toEqual([])
    expect((await client.invoke(address, echo('still here'), 5000)).code).toBe(0)
  })

  test('does not affect the valid frames before it', async () => {
    const { server, handled } = await start()
    const socket = await rawSocket(server)
    const disconnected = closed(socket)
    // The server may answer the first frame before it reads the second, and a socket with unread data never closes.
    socket.resume()
    socket.write(Buffer.concat([echoFrame('good', 1), Buffer.alloc(8), echoFrame('never read', 2)]))
    await disconnected
    expect(handled).toEqual(['good'])
  })
})

describe('limits', () => {
  test('pauses reading at requestsInFlightMax until a request completes', async () => {
    const { server, held, handled } = await start({ limits: { requestsInFlightMax: 3 } })
    const socket = await rawSocket(server)
    for (const opaque of [1, 2, 3]) socket.write(holdFrame(opaque))
    await untilPasses(() => expect(held).toHaveLength(3))
    socket.write(echoFrame('queued request', 4))
    const bystander = newClient()
    await bystander.invoke(`127.0.0.1:${server.port}`, echo('bystander'), 5000)
    await bystander.invoke(`127.0.0.1:${server.port}`, echo('bystander'), 5000)
    expect(handled).toEqual(['bystander', 'bystander'])
    held[0]?.respond({ code: 0 })
    await untilPasses(() => expect(handled).toContain('queued request'))
  })

  test('responds with SYSTEM_BUSY above the shared in-flight byte limit', async () => {
    const { address, held, handled, server } = await start({ requestBytesInFlightMax: 10_000 })
    const first = newClient()
    const second = newClient()
    const big = first.invoke(address, { code: HOLD, body: Buffer.alloc(20_000) }, 5000)
    await untilPasses(() => expect(held).toHaveLength(1))
    expect(await second.invoke(address, echo('too much'), 5000)).toMatchObject({
      code: 2,
      remark: '[OVERLOAD]system busy, start flow control for a while',
    })
    held[0]?.respond({ code: 0 })
    await big
    expect((await second.invoke(address, echo('fits'), 5000)).code).toBe(0)
    // Closing a connection releases its share.
    const lost = first.invoke(address, { code: HOLD, body: Buffer.alloc(20_000) }, 5000)
    await untilPasses(() => expect(held).toHaveLength(2))
    first.close()
    await expect(lost).rejects.toMatchObject({ code: 'REMOTING_CONNECTION_CLOSED' })
    await untilPasses(() => expect(server.connections.size).toBe(1))
    held[1]?.respond({ code: 0 })
    expect((await second.invoke(address, echo('fits again'), 5000)).code).toBe(0)
    expect(handled).toEqual(['fits', 'fits again'])
  })

  test('disconnects a slow reader after slowReaderMs', async () => {
    const clock = new FrozenClock()
    const limits = { outgoingBytesSoftMax: 100_000, outgoingBytesHardMax: 1e9, slowReaderMs: 1000, idleMs: 1e9 }
    const large = Buffer.alloc(1_000_000)
    const largeResponseRoute = route({ code: 5, request: EmptyHeader, handle: () => ({ code: 0, body: large }) })
    const { server, log, accepted } = await start({ clock, limits }, [largeResponseRoute])
    const socket = await rawSocket(server)
    socket.pause()
    const requestFrame = encodeFrame({ form: 0, code: 5, language: 0, version: 0, opaque: 1, flag: 0 }, {})
    const connection = await untilPasses(() => {
      const [first] = accepted
      assert(first !== undefined, 'accepted')
      return first
    })
    // Send requests until the kernel's socket buffers are full and the backlog exceeds the soft limit.
    while (connection.outgoingBytes <= limits.outgoingBytesSoftMax) {
      const before = connection.outgoingBytes
      socket.write(requestFrame)
      await untilPasses(() =>
        expect(connection.outgoingBytes === before && connection.requestsInFlight > 0).toBe(false),
      )
      await new Promise((resolve) => setImmediate(resolve))
    }
    clock.advance(900)
    expect(connection.closed).toBe(false)
    clock.advance(200)
    // The sweep runs at the end of the turn.
    await new Promise((resolve) => setImmediate(resolve))
    expect(connection.closed).toBe(true)
    expect(log.warnings).toEqual(['connection closed: the peer reads too slowly'])
  })

  test('disconnects immediately above outgoingBytesHardMax', async () => {
    const limits = { outgoingBytesSoftMax: 1000, outgoingBytesHardMax: 50_000_000 }
    const largeResponseRoute = route({
      code: 5,
      request: EmptyHeader,
      handle: () => ({ code: 0, body: Array.from({ length: 100 }, () => Buffer.alloc(1_000_000)) }),
    })
    const { server, log } = await start({ limits }, [largeResponseRoute])
    const socket = await rawSocket(server)
    socket.pause()
    const disconnected = closed(socket)
    socket.write(encodeFrame({ form: 0, code: 5, language: 0, version: 0, opaque: 1, flag: 0 }, {}))
    await untilPasses(() => expect(log.warnings).toEqual(['connection closed: too many unsent bytes']))
    socket.resume()
    await disconnected
  })

  test('does not deadlock when both ends have a large backlog', async () => {
    const { address } = await start({ limits: { outgoingBytesSoftMax: 65_536 } })
    const client = newClient()
    const request = { ...echo('much'), body: Buffer.alloc(65_536) }
    const responses = await Promise.all(Array.from({ length: 400 }, () => client.invoke(address, request, 10_000)))
    expect(responses.every(({ code, body }) => code === 0 && body.length === 65_536)).toBe(true)
  })

  test('rejects requests above outgoingBytesRequestMax', async () => {
    const { address } = await start({ limits: { requestsInFlightMax: 1 } })
    const connection = await newClient({ limits: { outgoingBytesRequestMax: 100_000 } }).connect(address)
    while (connection.hasCapacity) connection.invoke({ code: HOLD, body: Buffer.alloc(50_000) }, 5000).catch(() => null)
    await expect(connection.invoke({ code: HOLD }, 5000)).rejects.toMatchObject({ code: 'REMOTING_TOO_MANY_REQUESTS' })
  })
  test('rejects requests above invocationsMax', async () => {
    const { address, held } = await start()
    const client = newClient({ limits: { invocationsMax: 2 } })
    const connection = await client.connect(address)
    const waiting = [connection.invoke({ code: HOLD }, 5000), connection.invoke({ code: HOLD }, 5000)]
    await expect(connection.invoke({ code: HOLD }, 5000)).rejects.toMatchObject({ code: 'REMOTING_TOO_MANY_REQUESTS' })
    await untilPasses(() => expect(held).toHaveLength(2))
    for (const call of held) call.respond({ code: 0 })
    await Promise.all(waiting)
    expect((await connection.invoke(echo('accepted again'), 5000)).code).toBe(0)
  })

  test('rejects connections above connectionsMax and logs it once', async () => {
    const { server, log } = await start({ connectionsMax: 1 })
    const first = await rawSocket(server)
    await untilPasses(() => expect(server.connections.size).toBe(1))
    for (const _ of [1, 2, 3]) await closed(await rawSocket(server))
    expect(log.warnings).toEqual(['connection rejected: too many connections'])
    expect(first.destroyed).toBe(false)
  })

  test('closes idle connections and keeps active ones', async () => {
    const clock = new FrozenClock()
    const { server, address } = await start({ clock, limits: { idleMs: 120_000 } })
    const busy = newClient()
    await busy.invoke(address, echo('a'), 5000)
    const idle = await rawSocket(server)
    await untilPasses(() => expect(server.connections.size).toBe(2))
    clock.advance(100_000)
    await busy.invoke(address, echo('b'), 5000)
    const disconnected = closed(idle)
    clock.advance(20_001)
    await disconnected
    expect(server.connections.size).toBe(1)
    expect((await busy.invoke(address, echo('c'), 5000)).code).toBe(0)
  })
})

describe('server shutdown', () => {
  test('completes in-flight requests', async () => {
    const { address, held, server } = await start()
    const client = newClient()
    const reply = client.invoke(address, { code: HOLD }, 5000)
    await untilPasses(() => expect(held).toHaveLength(1))
    const stopped = server.close(5000)
    held[0]?.respond({ code: 0, body: Buffer.alloc(300_000) })
    expect((await reply).body.length).toBe(300_000)
    await stopped
    expect(server.connections.size).toBe(0)
    await expect(newClient().connect(address)).rejects.toMatchObject({ code: 'REMOTING_CONNECT_FAILED' })
  })

  test('handles requests that arrive while draining', async () => {
    const clock = new FrozenClock()
    const { address, held, server } = await start({ clock })
    const client = newClient()
    const slow = client.invoke(address, { code: HOLD }, 5000)
    await untilPasses(() => expect(held).toHaveLength(1))
    const stopped = server.close(5000)
    clock.advance(1000)
    expect((await client.invoke(address, echo('late'), 5000)).code).toBe(0)
    held[0]?.respond({ code: 0 })
    expect((await slow).code).toBe(0)
    await stopped
  })

  test('closes remaining connections after the grace period', async () => {
    const { address, held, server } = await start()
    const reply = newClient().invoke(address, { code: HOLD }, 60_000)
    await untilPasses(() => expect(held).toHaveLength(1))
    const lost = expect(reply).rejects.toMatchObject({ code: 'REMOTING_CONNECTION_CLOSED' })
    await server.close(20)
    await lost
  })
})

describe('a client', () => {
  test('shares one connection attempt and reconnects after a disconnect', async () => {
    const { address, accepted } = await start()
    const client = newClient()
    await Promise.all([1, 2, 3].map((i) => client.invoke(address, echo(String(i)), 5000)))
    expect(accepted).toHaveLength(1)
    accepted[0]?.close()
    await untilPasses(() => expect(client.existing(address)).toBeUndefined())
    expect((await client.invoke(address, echo('again'), 5000)).code).toBe(0)
    expect(accepted).toHaveLength(2)
  })

  test('reports the address and cause of a failed connection attempt', async () => {
    const listener = createServer()
    await new Promise<void>((resolve) => listener.listen(0, '127.0.0.1', resolve))
    const address = listener.address()
    const port = typeof address === 'object' && address !== null ? address.port : 0
    await new Promise((resolve) => listener.close(resolve))
    const client = newClient()
    const failure = await client.invoke(`127.0.0.1:${port}`, echo('a'), 5000).catch((error: unknown) => error)
    expect([errorCode(failure), String(failure)]).toEqual([
      'REMOTING_CONNECT_FAILED',
      expect.stringMatching(new RegExp(`cannot connect to 127.0.0.1:${port}: .*ECONNREFUSED`)),
    ])
    for (const wrong of ['nonsense', ':1', 'host:', 'host:70000', 'host:1.5']) {
      await expect(client.connect(wrong)).rejects.toMatchObject({ code: 'REMOTING_CONNECT_FAILED' })
    }
  })

  test('flushes a one-way request on close', async () => {
    const { address, handled } = await start()
    const client = newClient()
    await client.connect(address)
    await client.invokeOneway(address, echo('final request'))
    client.close()
    await untilPasses(() => expect(handled).toEqual(['final request']))
  })

  test('fails pending and new requests after close', async () => {
    const { address, held } = await start()
    const client = newClient()
    const waiting = client.invoke(address, { code: HOLD }, 5000)
    await untilPasses(() => expect(held).toHaveLength(1))
    const dialling = client.connect('127.0.0.1:1')
    const order: string[] = []
    void dialling.catch(() => order.push('aborted'))
    client.close()
    await Promise.resolve()
    expect(order).toEqual(['aborted'])
    await expect(waiting).rejects.toMatchObject({ code: 'REMOTING_CONNECTION_CLOSED' })
    await expect(dialling).rejects.toMatchObject({ code: 'REMOTING_CLIENT_CLOSED' })
    await expect(client.connect(address)).rejects.toMatchObject({ code: 'REMOTING_CLIENT_CLOSED' })
  })

  test('supports callbacks', async () => {
    const { address } = await start()
    const client = newClient()
    const reply = await new Promise<RemotingCommand | undefined>((resolve) => {
      client.invokeCallback(address, echo('x'), 5000, (_, response) => resolve(response))
    })
    expect(reply?.fields.get('text')).toBe('x')
  })
})
