/** The default client port over real sockets: the generated certificate and the PROXY protocol. */
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { connect as connectTls } from 'node:tls'
import * as fc from 'fast-check'
import { describe, expect, onTestFinished, test } from 'vitest'
import { systemClock } from '../../src/lib/clock.ts'
import { readOptions } from '../../src/lib/options.ts'
import { propertiesOf } from '../../src/lib/properties.ts'
import { formatProxyHeader, parseProxyHeader, PROXY_HEADER_BYTES_MAX } from '../../src/net/proxy-protocol.ts'
import { nodeSockets } from '../../src/net/sockets.ts'
import { clientPortOptions } from '../../src/net/tls/options.ts'
import { serverSockets } from '../../src/net/tls/server-sockets.ts'
import { RecordedLog } from '../support/recorded-log.ts'

const host = '127.0.0.1'
const V1 = Buffer.from(formatProxyHeader({ host: '192.0.2.7', port: 4000 }, { host, port: 1 }))
const v2 = (command: number, family: number, hex: string): Buffer => {
  const length = (hex.length / 2).toString(16).padStart(4, '0')
  return Buffer.concat([
    Buffer.from('\r\n\r\n\0\r\nQUIT\n'),
    Buffer.of(command, family),
    Buffer.from(length + hex, 'hex'),
  ])
}
const V2 = v2(0x21, 0x11, 'c00002077f0000010fa00001')

/** A server that answers the first chunk with the client's address and that chunk. */
async function open(settings: Record<string, string> = {}, alpnProtocols?: string[]) {
  const log = new RecordedLog()
  const options = readOptions(clientPortOptions, propertiesOf(settings, 'a test'))
  const sockets = serverSockets({ options, usesOutboundTls: false, sockets: nodeSockets, clock: systemClock, log })
  const listener = await sockets.clients.listen({
    host,
    port: 0,
    ...(alpnProtocols && { alpnProtocols }),
    accept: (socket) =>
      socket.once('data', (chunk) => socket.end(`${socket.remoteAddress}:${socket.remotePort} ${chunk}`)),
    failed: () => undefined,
  })
  onTestFinished(() => listener.close())
  const dial = async (...pieces: Uint8Array[]): Promise<Socket> => {
    const socket = connect({ host, port: listener.port, noDelay: true })
    for (const piece of pieces) await new Promise((resolve) => socket.write(piece, () => setImmediate(resolve)))
    return socket
  }
  return { log, sockets, dial }
}

/** Empty if the server closes the connection. */
function answerOf(socket: Socket): Promise<string> {
  let text = ''
  socket
    .on('data', (chunk) => {
      text += String(chunk)
    })
    .on('error', () => undefined)
  socket.write('hello')
  return new Promise((resolve) => socket.once('close', () => resolve(text)))
}

const secured = (socket: Socket) => connectTls({ socket, rejectUnauthorized: false, ALPNProtocols: ['h2'] })

test('accepts plain text and TLS by default, and warns once that the certificate authenticates nothing', async () => {
  const { log, sockets, dial } = await open({}, ['h2'])
  expect(await answerOf(await dial())).toMatch(/^127\.0\.0\.1:\d+ hello$/)
  const clients = [secured(await dial()), secured(await dial())]
  await Promise.all(clients.map((client) => once(client, 'secureConnect')))
  for (const client of clients) {
    expect([client.authorized, client.alpnProtocol]).toEqual([false, 'h2'])
    expect(await answerOf(client)).toMatch(/^127\.0\.0\.1:\d+ hello$/)
  }
  expect(log.texts).toEqual([expect.stringContaining('authenticates nothing')])
  expect(sockets.nodes).toBe(nodeSockets)
})

describe('a PROXY header', () => {
  const trusting = { proxyProtocolTrustedSources: '127.0.0.0/8' }

  test.for([V1, V2])(
    'version %# replaces the address before plain text and TLS, however it is split',
    async (header) => {
      const { dial } = await open(trusting)
      expect(await answerOf(await dial(header))).toBe('192.0.2.7:4000 hello')
      expect(await answerOf(await dial(...Array.from(header, (byte) => Buffer.of(byte))))).toBe('192.0.2.7:4000 hello')
      expect(await answerOf(secured(await dial(header)))).toBe('192.0.2.7:4000 hello')
    },
  )

  test('is optional, works without TLS, and is read only once', async () => {
    const { dial } = await open({ ...trusting, 'tls.server.mode': 'disabled' })
    expect(await answerOf(await dial())).toMatch(/^127\.0\.0\.1:/)
    const forged = Buffer.from('PROXY TCP4 10.0.0.1 10.0.0.2 1 2\r\n')
    expect(await answerOf(await dial(Buffer.concat([V2, forged])))).toMatch(/^192\.0\.2\.7:4000 PROXY/)
  })

  test.for([{}, { proxyProtocolTrustedSources: '10.0.0.0/8' }])(
    'is rejected from other sources: %j',
    async (settings) => {
      const { log, dial } = await open(settings)
      for (const header of [V1, V2]) expect(await answerOf(await dial(header))).toBe('')
      expect(log.texts).toEqual([expect.stringContaining('not in proxyProtocolTrustedSources')])
    },
  )

  test.for([
    ['PROXY TCP6 2001:DB8:0::1 ::1 5 6\r\n', { host: '2001:db8::1', port: 5 }],
    ['PROXY TCP6 ::ffff:a00:1 ::1 5 6\r\n', { host: '10.0.0.1', port: 5 }],
    ['PROXY UNKNOWN\r\n', undefined],
    [v2(0x21, 0x21, `20010db8${'0'.repeat(23)}1${'0'.repeat(32)}00050006`), { host: '2001:db8::1', port: 5 }],
    [v2(0x21, 0x11, 'c00002077f0000010fa00001040001ff'), { host: '192.0.2.7', port: 4000 }],
    [v2(0x20, 0x00, ''), undefined],
  ] as const)('valid header %#', ([input, source]) => {
    expect(parseProxyHeader(Buffer.from(input))).toEqual({ kind: 'complete', bytes: input.length, source })
  })

  test.for([
    'PROXY TCP4 ::1 ::1 5 6\r\n',
    'PROXY TCP4 1.2.3.4 1.2.3.4 65536 6\r\n',
    'PROXY TCP4 1.2.3.4\r\n',
    `PROXY ${'x'.repeat(200)}`,
    v2(0x31, 0x11, 'c00002077f0000010fa00001'),
    v2(0x21, 0x12, 'c00002077f0000010fa00001'),
    v2(0x21, 0x11, 'c0000207'),
    v2(0x21, 0x11, '00'.repeat(PROXY_HEADER_BYTES_MAX)).subarray(0, 16),
  ])('invalid header %#', (input) => {
    expect(parseProxyHeader(Buffer.from(input)).kind).toBe('invalid')
  })

  test('survives mutation, and its result does not depend on how much has arrived', async () => {
    const seeds = [
      V1,
      V2,
      Buffer.from('PROXY TCP6 2001:db8::1 ::ffff:1.2.3.4 5 6\r\n'),
      v2(0x21, 0x21, 'ff'.repeat(40)),
    ]
    const edits = fc.array(fc.tuple(fc.nat(60), fc.oneof(fc.nat(255), fc.integer({ min: 46, max: 58 }))), {
      maxLength: 3,
    })
    const property = fc.property(fc.constantFrom(...seeds), edits, fc.nat(120), (seed, changes, cut) => {
      const input = Buffer.concat([seed, Buffer.alloc(PROXY_HEADER_BYTES_MAX)])
      for (const [at, byte] of changes) input[at] = byte
      const whole = parseProxyHeader(input)
      const part = parseProxyHeader(input.subarray(0, cut))
      expect(whole.kind).not.toBe('incomplete')
      if (part.kind !== 'incomplete') expect(part).toEqual(whole)
    })
    await fc.assert(property, { seed: 1, numRuns: 5_000 })
  })
})
