/** Checked frames between a remoting client and a server, through a relay that damages them. */
import { once } from 'node:events'
import { createServer } from 'node:net'
import { PassThrough } from 'node:stream'
import { expect, test, vi } from 'vitest'
import { systemClock } from '../../src/lib/clock.ts'
import { errorCode } from '../../src/lib/errors.ts'
import { silentLog } from '../../src/lib/log.ts'
import { DamagedFrames } from '../../src/net/frame-checksum.ts'
import { FrameSplitter } from '../../src/net/frame.ts'
import { Listeners } from '../../src/net/listeners.ts'
import { nodeSockets, type Sockets } from '../../src/net/sockets.ts'
import { checksumOffers, isChecksumOffer } from '../../src/remoting/checksum-offer.ts'
import { RemotingClient } from '../../src/remoting/client.ts'
import { RequestCode, SerializeType } from '../../src/remoting/codes.ts'
import { decodeCommand, Flag } from '../../src/remoting/command.ts'
import { encodeFrame, FrameWriter } from '../../src/remoting/frame-writer.ts'
import { EmptyHeader } from '../../src/remoting/header.ts'
import { route, Router } from '../../src/remoting/route.ts'
import { RemotingServer } from '../../src/remoting/server.ts'
import { Link } from '../../testkit/link.ts'
import { freePorts } from '../../testkit/ports.ts'
import { damagedCopies } from '../support/damage.ts'
import { thrown } from '../support/error-code.ts'
import { opened } from '../support/open.ts'
import { RecordedLog } from '../support/recorded-log.ts'

const deps = { clock: systemClock, log: silentLog }
const head = { form: SerializeType.JSON, code: 10, language: 0, version: 1, opaque: 1, flag: 0 }
const ECHO = 1

function splitterInto(frames: Buffer[]): FrameSplitter {
  const splitter = new FrameSplitter({ maxBytes: 1 << 20, onFrame: (frame) => frames.push(frame) > 0 })
  splitter.acceptsChecks = true
  return splitter
}

test.each([
  ['a JSON header', SerializeType.JSON, 10, [Buffer.from('amount=100')]],
  ['a binary header that outgrows its block', SerializeType.ROCKETMQ, 1_100, [Buffer.from('amount=100')]],
  [
    'a body that is not copied',
    SerializeType.ROCKETMQ,
    10,
    [Buffer.alloc(4_000, 1), Buffer.alloc(0), Buffer.alloc(99)],
  ],
])('reports damage to any byte of a frame with %s', (_what, form, fieldBytes, body) => {
  const header = { topic: 'T', properties: 'p'.repeat(fieldBytes) }
  const writer = new FrameWriter()
  writer.startChecks()
  writer.write(head, undefined, undefined, undefined)
  const first = Buffer.concat(writer.take())
  writer.write({ ...head, form }, header, 'a remark', body)
  const intact = Buffer.concat(writer.take())
  const frames: Buffer[] = []
  splitterInto(frames).push(intact)
  expect(frames).toEqual([encodeFrame({ ...head, form }, { header, remark: 'a remark', body }).subarray(4)])

  const missed = [...damagedCopies(intact, [])].filter(({ bytes }) => {
    const splitter = splitterInto([])
    splitter.push(first)
    return thrown(() => splitter.push(bytes)) !== 'REMOTING_FRAME_DAMAGED'
  })
  expect(missed.map(({ where }) => where)).toEqual([])
})

test.each(Object.entries(checksumOffers))('a damaged offer to a %s is an offer or malformed', (_server, offer) => {
  const intact = encodeFrame({ ...head, code: offer.code }, { header: { ...offer.header }, body: offer.body }).subarray(
    4,
  )
  for (const { bytes, where } of damagedCopies(intact)) {
    const code = thrown(() => expect(isChecksumOffer(decodeCommand(bytes)), where).toBe(true))
    expect([undefined, 'REMOTING_FRAME_MALFORMED']).toContain(code)
  }
})

function checkingClient(): { readonly client: RemotingClient; readonly damagedFrames: DamagedFrames } {
  const damagedFrames = new DamagedFrames(deps)
  const client = new RemotingClient({ ...deps, checksums: { serverAt: () => 'broker', damagedFrames } })
  return { client: opened(client), damagedFrames }
}

test('the first request of a connection and its response are dropped and counted if they are damaged', async () => {
  const log = new RecordedLog()
  const listeners = new Listeners({ ...deps, log })
  const executed: string[] = []
  const echo = route({
    code: ECHO,
    request: EmptyHeader,
    handle(_, { body }) {
      executed.push(body.toString())
      return { code: 0, body: Buffer.from('total=100') }
    },
  })
  const router = new Router({ routes: [echo], log })
  const server = opened(new RemotingServer({ host: '127.0.0.1', port: 0, router, listeners, ...deps }))
  await server.listen()
  const link = opened(new Link())
  const address = await link.relay(`127.0.0.1:${server.port}`)
  const { client, damagedFrames } = checkingClient()
  const invokeDamaging = (text: string): Promise<string | undefined> => {
    link.damage = (bytes) => void (bytes.includes(text) && bytes.write('9', bytes.indexOf(text) + text.length))
    return client
      .invoke(address, { code: ECHO, body: Buffer.from('amount=100') }, 30_000)
      .then(({ body }) => body.toString(), errorCode)
  }

  expect(await invokeDamaging('amount=')).toBe('REMOTING_CONNECTION_CLOSED')
  expect([executed, listeners.damagedFrames.counts.remoting]).toEqual([[], 1])
  expect(JSON.stringify(log.warnings)).toContain('check the network cards')
  expect(await invokeDamaging('total=')).toBe('REMOTING_CONNECTION_CLOSED')
  expect([executed, damagedFrames.counts.remoting]).toEqual([['amount=100'], 1])
  expect(await invokeDamaging('nothing=')).toBe('total=100')
})

test('sends unchecked frames to a server that has no others and ignores unknown request codes', async () => {
  const known: readonly number[] = [RequestCode.UNREGISTER_CLIENT, ECHO]
  const server = createServer((socket) => {
    const onFrame = (frame: Buffer): boolean => {
      const { code, opaque, body } = decodeCommand(frame)
      if (known.includes(code)) socket.write(encodeFrame({ ...head, code: 0, opaque, flag: Flag.RESPONSE }, { body }))
      return true
    }
    const splitter = new FrameSplitter({ maxBytes: 1 << 20, onFrame })
    socket.on('data', (chunk: Buffer) => splitter.push(chunk)).on('error', () => undefined)
  })
  opened({ close: () => void server.close() })
  const port = await freePorts(1)
  await once(server.listen(port, '127.0.0.1'), 'listening')
  const request = { code: ECHO, body: Buffer.from('amount=100') }
  const { body } = await checkingClient().client.invoke(`127.0.0.1:${port}`, request, 30_000)
  expect(body.toString()).toBe('amount=100')
})

test('offers no checksums over TLS', async () => {
  const socket = Object.assign(new PassThrough(), { encrypted: true, setNoDelay() {}, localAddress: '', localPort: 0 })
  const sockets: Sockets = {
    ...nodeSockets,
    connect(_endpoint, connected) {
      queueMicrotask(connected)
      return Object.assign(socket, { remoteAddress: '', remotePort: 0 })
    },
  }
  const checksums = { serverAt: () => 'broker' as const, damagedFrames: new DamagedFrames(deps) }
  const write = vi.spyOn(socket, 'write')
  const connection = await opened(new RemotingClient({ ...deps, sockets, checksums })).connect('127.0.0.1:1')
  connection.close()
  expect(write).not.toHaveBeenCalled()
})
