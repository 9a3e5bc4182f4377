/** TLS listeners, over real sockets. */
import { once } from 'node:events'
import { connect } from 'node:net'
import { describe, expect, onTestFinished, test } from 'vitest'
import { socketsByTls, type ClientTls } from '../../src/client/core/client-tls.ts'
import { systemClock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import { RemotingClient } from '../../src/remoting/client.ts'
import { EmptyHeader } from '../../src/remoting/header.ts'
import { route, Router } from '../../src/remoting/route.ts'
import { RemotingServer, type ServerDeps } from '../../src/remoting/server.ts'
import { nodeSockets } from '../../src/net/sockets.ts'
import { CertificateFiles } from '../../src/net/tls/certificate-files.ts'
import { clientCheck, type ClientRule, nodeCheck } from '../../src/net/tls/checks.ts'
import { tlsListener, type TlsListenerOptions } from '../../src/net/tls/listener.ts'
import { clientAs, nodePaths, pem } from '../support/certificates.ts'
import { RecordedLog } from '../support/recorded-log.ts'
import { FrozenClock } from '../support/frozen-clock.ts'
import { untilPasses } from '../support/until.ts'

const ECHO = 9_000
const host = '127.0.0.1'
const noClientCheck = clientCheck({ auth: 'none', isVerified: false })

interface Port {
  readonly server: RemotingServer
  readonly log: RecordedLog
  invoke(tls?: ClientTls | (() => ClientTls), body?: Buffer): Promise<number>
}

/** Starts a server; plain text if `tlsOptions` is undefined. */
async function open(tlsOptions?: Partial<TlsListenerOptions>, overrides: Partial<ServerDeps> = {}): Promise<Port> {
  const log = new RecordedLog()
  const clock = tlsOptions?.clock ?? systemClock
  const routes = [route({ code: ECHO, request: EmptyHeader, handle: (_, { body }) => ({ code: body?.length ?? 0 }) })]
  const files = new CertificateFiles({ paths: nodePaths, clock, log })
  const listen = tlsListener({
    sockets: nodeSockets,
    certificates: files,
    acceptsPlaintext: false,
    check: noClientCheck,
    clock,
    log,
    ...tlsOptions,
  })
  const sockets = tlsOptions === undefined ? nodeSockets : { ...nodeSockets, listen }
  const router = new Router({ routes, log })
  const server = new RemotingServer({ host, port: 0, router, clock: systemClock, log, sockets, ...overrides })
  await server.listen()
  onTestFinished(() => server.close())
  return {
    server,
    log,
    async invoke(tls, body = Buffer.alloc(1)) {
      const dialled = tls === undefined ? nodeSockets : socketsByTls(tls, { clock, log })
      const client = new RemotingClient({ clock: systemClock, log: silentLog, sockets: dialled })
      try {
        return (await client.invoke(`${host}:${server.port}`, { code: ECHO, body }, 5_000)).code
      } finally {
        client.close()
      }
    },
  }
}

/** Connects and sends `bytes`. `closed` resolves when the socket closes. */
async function connectRaw(server: RemotingServer, bytes: Buffer): Promise<{ readonly closed: Promise<unknown> }> {
  const socket = connect(server.port, host)
  socket.on('error', () => undefined)
  onTestFinished(() => void socket.destroy())
  await once(socket, 'connect')
  socket.write(bytes)
  return { closed: once(socket, 'close') }
}

describe('a listener', () => {
  test('in permissive mode accepts TLS and plain text, including large first requests', async () => {
    const port = await open({ acceptsPlaintext: true })
    const large = Buffer.alloc(3_000_000, 7)
    for (const tls of [undefined, clientAs(), clientAs('client')]) {
      expect(await port.invoke(tls)).toBe(1)
      expect(await port.invoke(tls, large)).toBe(large.length)
    }
    expect(port.log.warnings).toEqual([])
  })

  test('in enforcing mode rejects plain text and logs it once', async () => {
    const port = await open({})
    expect(await port.invoke(clientAs())).toBe(1)
    for (let times = 0; times < 3; times++) await expect(port.invoke()).rejects.toThrow('connection closed')
    expect(port.log.warnings).toEqual([
      { message: 'connection rejected: the peer does not use TLS', fields: { peer: host } },
    ])
  })

  test('without TLS rejects TLS clients and logs it once', async () => {
    const port = await open()
    for (let times = 0; times < 3; times++) {
      await expect(port.invoke(clientAs())).rejects.toMatchObject({ code: 'REMOTING_CONNECT_FAILED' })
    }
    expect(port.log.texts).toEqual(['connection closed: the peer uses TLS (see tls.server.mode)'])
  })

  test('rejects other protocols and logs it once', async () => {
    const port = await open()
    for (let times = 0; times < 3; times++) {
      await (await connectRaw(port.server, Buffer.from('GET / HTTP/1.1\r\n\r\n'))).closed
    }
    expect(port.log.texts).toEqual(['connection closed: the input is malformed and contains no remoting command'])
  })

  test('is rejected by clients that expect another CA or server name', async () => {
    const port = await open({})
    const failed = { code: 'REMOTING_CONNECT_FAILED' }
    await expect(port.invoke({ ca: pem('stranger.pem') })).rejects.toMatchObject(failed)
    await expect(port.invoke({ ...clientAs(), servername: 'elsewhere' })).rejects.toThrow('elsewhere')
    expect(await port.invoke({ ...clientAs(), servername: 'localhost' })).toBe(1)
    expect(await port.invoke({ ca: pem('stranger.pem'), rejectUnauthorized: false })).toBe(1)
  })
})

test('a client presents a renewed certificate on its next connection', async () => {
  const { server, log } = await open({ check: clientCheck({ auth: 'require', isVerified: true }) })
  let identity: ClientTls | undefined = clientAs('client')
  const tls = (): ClientTls => {
    if (identity === undefined) throw new Error('the certificate is being replaced')
    return identity
  }
  const client = new RemotingClient({
    clock: systemClock,
    log,
    sockets: socketsByTls(tls, { clock: systemClock, log }),
  })
  onTestFinished(() => client.close())
  const address = `${host}:${server.port}`
  const invoke = async (): Promise<number> => {
    client.disconnect(address, 'force a reconnect')
    return (await client.invoke(address, { code: ECHO, body: Buffer.alloc(1) }, 5_000)).code
  }
  expect(await invoke()).toBe(1)
  identity = undefined
  expect(await invoke()).toBe(1)
  expect(log.texts).toEqual(['failed to reload the tls option; using the previous value'])
  identity = clientAs('stranger')
  await expect(invoke()).rejects.toThrow('closed')
  identity = clientAs('node')
  expect(await invoke()).toBe(1)
})

describe('client certificate check', () => {
  type Identity = undefined | 'client' | 'stranger' | 'node'
  const rows: readonly (readonly [string, ClientRule, readonly Identity[], readonly Identity[]])[] = [
    ['not requested', { auth: 'none', isVerified: false }, [undefined, 'client', 'stranger'], []],
    ['optional, unverified', { auth: 'optional', isVerified: false }, [undefined, 'client', 'stranger'], []],
    ['optional, verified', { auth: 'optional', isVerified: true }, [undefined, 'client'], ['stranger']],
    ['required, unverified', { auth: 'require', isVerified: false }, ['client', 'stranger'], [undefined]],
    ['required, verified', { auth: 'require', isVerified: true }, ['client', 'node'], [undefined, 'stranger']],
  ]
  test.for(rows)('mode: %s', async ([, rule, accepted, rejected]) => {
    const port = await open({ check: clientCheck(rule) })
    for (const identity of accepted) expect(await port.invoke(clientAs(identity))).toBe(1)
    for (const identity of rejected) await expect(port.invoke(clientAs(identity))).rejects.toThrow('closed')
    expect(port.log.texts).toEqual(rejected.length > 0 ? ['connection rejected: invalid certificate'] : [])
  })

  test('nodeCheck rejects client certificates from the same CA', async () => {
    const port = await open({ check: nodeCheck })
    expect(await port.invoke(clientAs('node'))).toBe(1)
    for (const identity of [undefined, 'client', 'stranger'] as const) {
      await expect(port.invoke(clientAs(identity))).rejects.toThrow('closed')
    }
  })
})

describe('a handshake', () => {
  const partialHandshake = Buffer.from([0x16, 3, 1, 0, 200, 1])

  test('counts as a connection while incomplete, and times out', async () => {
    const clock = new FrozenClock()
    const port = await open({ clock }, { connectionsMax: 1 })
    const { closed } = await connectRaw(port.server, partialHandshake)
    // The server may not have seen the first connection yet.
    await untilPasses(() => expect(port.invoke(clientAs())).rejects.toMatchObject({ code: 'REMOTING_CONNECT_FAILED' }))
    expect(port.log.texts).toContain('connection rejected: too many connections')
    await untilPasses(() => {
      clock.advance(10_000)
      return expect(port.invoke(clientAs())).resolves.toBe(1)
    })
    await closed
  })

  test('does not delay shutdown', async () => {
    // The clock stands still, so no timeout closes the connections.
    const port = await open({ clock: new FrozenClock() })
    const { server } = port
    const both = [await connectRaw(server, partialHandshake), await connectRaw(server, Buffer.alloc(0))]
    // The server accepts connections in order, so both are pending when it serves this one.
    expect(await port.invoke(clientAs())).toBe(1)
    let closes = 0
    for (const closed of [server.close(), ...both.map((one) => one.closed)]) void closed.then(() => closes++)
    await expect.poll(() => closes).toBe(3)
  })
})
