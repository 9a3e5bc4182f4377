import { once } from 'node:events'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { present } from '../../src/lib/assert.ts'
import { BufferPool, BufferLoan } from '../../src/lib/buffer-pool.ts'
import { nodeSockets, shareReadBuffer, type StreamSocket, writeAll } from '../../src/net/sockets.ts'
import { untilPasses } from '../support/until.ts'

interface Pair {
  readonly dialled: StreamSocket
  readonly accepted: StreamSocket
}

async function connected(): Promise<Pair> {
  const waiting: StreamSocket[] = []
  const accept = (socket: StreamSocket): unknown => waiting.push(socket)
  const listener = await nodeSockets.listen({ host: '127.0.0.1', port: 0, accept, failed() {} })
  const dialled = await new Promise<StreamSocket>((resolve) => {
    const socket = nodeSockets.connect({ host: '127.0.0.1', port: listener.port }, () => resolve(socket))
  })
  const accepted = await untilPasses(() => present(waiting[0], 'accepted'))
  onTestFinished(async () => {
    for (const socket of [dialled, accepted]) socket.destroy()
    await listener.close()
  })
  return { dialled, accepted }
}

describe.for(['dialled', 'accepted'] as const)('a socket that was %s', (end) => {
  async function ends(): Promise<readonly [near: StreamSocket, far: StreamSocket]> {
    const { dialled, accepted } = await connected()
    return end === 'dialled' ? [dialled, accepted] : [accepted, dialled]
  }

  test('delivers data in order', async () => {
    const [near, far] = await ends()
    const chunks: Buffer[] = []
    near.on('data', (chunk: Buffer) => chunks.push(Buffer.from(chunk)))
    const sent = Buffer.alloc(300_000, 'a piece of text, ')
    const first = sent.subarray(0, 10)
    const rest = sent.subarray(10)
    far.write(first)
    await untilPasses(() => expect(Buffer.concat(chunks)).toHaveLength(10))
    far.write(rest)
    await untilPasses(() => expect(Buffer.concat(chunks)).toHaveLength(sent.length))
    expect(Buffer.concat(chunks).equals(sent)).toBe(true)
  })

  test('buffers data that arrives before a listener is attached', async () => {
    const [near, far] = await ends()
    far.write('early')
    await untilPasses(() => expect(near.readableLength).toBe(5))
    near.write('other')
    await once(far, 'data')
    const received: string[] = []
    near.on('data', (chunk: Buffer) => received.push(chunk.toString()))
    far.write(' late')
    await untilPasses(() => expect(received.join('')).toBe('early late'))
  })
})

test('an outbound socket reuses one read buffer', async () => {
  const { dialled, accepted } = await connected()
  const buffers = new Set<ArrayBufferLike>()
  dialled.on('data', (chunk: Buffer) => buffers.add(chunk.buffer))
  for (const text of ['one', 'two']) {
    accepted.write(text)
    await once(dialled, 'data')
  }
  expect(buffers.size).toBe(1)
})

test('a paused outbound socket delivers data and end-of-stream only after resume', async () => {
  const { dialled, accepted } = await connected()
  const received: string[] = []
  dialled.on('data', (chunk: Buffer) => {
    received.push(chunk.toString())
    dialled.pause()
  })
  dialled.on('end', () => received.push('end'))
  accepted.write('one')
  await untilPasses(() => expect(received).toEqual(['one']))
  accepted.write('two')
  accepted.end()
  await once(accepted, 'finish')
  await new Promise((resolve) => setImmediate(resolve))
  expect(received).toEqual(['one'])
  dialled.resume()
  await untilPasses(() => expect(received).toEqual(['one', 'two']))
  dialled.resume()
  await untilPasses(() => expect(received).toEqual(['one', 'two', 'end']))
})

test('a paused inbound socket buffers a bounded amount, in order', async () => {
  const { dialled, accepted } = await connected()
  const chunks: Buffer[] = []
  accepted.on('data', (chunk: Buffer) => chunks.push(Buffer.from(chunk))).pause()
  const sent = Buffer.alloc(1_000_000, 'a piece of text, ')
  dialled.write(sent)
  await untilPasses(() => expect(accepted.readableLength).toBeGreaterThanOrEqual(accepted.readableHighWaterMark))
  expect(accepted.readableLength).toBeLessThanOrEqual(accepted.readableHighWaterMark + 65_536)
  expect(chunks).toEqual([])
  accepted.resume()
  await untilPasses(() => expect(Buffer.concat(chunks).equals(sent)).toBe(true))
})

test('a paused inbound socket detects a disconnect', async () => {
  const { dialled, accepted } = await connected()
  accepted.on('data', () => accepted.pause())
  dialled.write('one')
  await once(accepted, 'pause')
  dialled.destroy()
  await untilPasses(() => expect(accepted.closed).toBe(true))
})

describe('shareReadBuffer', () => {
  test('reads an accepted socket into one buffer, without corrupting data that waits during a pause', async () => {
    const { dialled, accepted } = await connected()
    shareReadBuffer(accepted)
    const copies: Buffer[] = []
    const memory: unknown[] = []
    accepted.on('data', (chunk: Buffer) => {
      copies.push(Buffer.from(chunk))
      memory.push(chunk.buffer)
    })
    for (const [at, text] of ['a', 'b'].entries()) {
      dialled.write(text)
      await untilPasses(() => expect(copies).toHaveLength(at + 1))
    }
    expect(memory[0] === memory[1]).toBe(true)
    accepted.pause()
    const sent = Buffer.alloc(1_000_000, 'a piece of text, ')
    dialled.write(sent)
    await untilPasses(() => expect(accepted.readableLength).toBeGreaterThan(0))
    expect(accepted.readableLength).toBeLessThanOrEqual(131_072)
    accepted.resume()
    await vi.waitFor(() => expect(Buffer.concat(copies).subarray(2).equals(sent)).toBe(true), 10_000)
  })

  test('does not read further ahead each time that a full socket is briefly resumed', async () => {
    const { dialled, accepted } = await connected()
    shareReadBuffer(accepted)
    accepted.on('data', () => undefined).pause()
    dialled.write(Buffer.alloc(2_000_000))
    await untilPasses(() => expect(accepted.readableLength).toBeGreaterThan(0))
    for (let turn = 0; turn < 50; turn++) {
      accepted.resume().pause()
      await new Promise(setImmediate)
    }
    expect(accepted.readableLength).toBeLessThanOrEqual(131_072)
  })

  test('lets a paused socket notice a disconnect', async () => {
    const { dialled, accepted } = await connected()
    shareReadBuffer(accepted)
    accepted.on('data', () => undefined).pause()
    dialled.destroy()
    await vi.waitFor(() => expect(accepted.closed).toBe(true), 10_000)
  })
})

test('closing a listener waits for its accepted sockets', async () => {
  const accepted = Promise.withResolvers<StreamSocket>()
  const accept = (socket: StreamSocket): void => accepted.resolve(socket)
  const listener = await nodeSockets.listen({ host: '127.0.0.1', port: 0, accept, failed() {} })
  const dialled = nodeSockets.connect({ host: '127.0.0.1', port: listener.port }, () => undefined)
  const socket = await accepted.promise
  const closed = vi.fn<() => void>()
  const closing = listener.close().then(closed)
  dialled.write('still here')
  await once(socket, 'data')
  expect(closed).not.toHaveBeenCalled()
  dialled.destroy()
  await closing
})

test('writeAll holds loans until the write completes', async () => {
  const { dialled, accepted } = await connected()
  // Larger than the kernel's socket buffers.
  const bytes = 32 * 1024 * 1024
  const blocks = new BufferPool(bytes)
  const block = blocks.acquire(bytes)
  const loan = new BufferLoan()
  loan.add(block)
  block.release()
  writeAll(dialled, [Buffer.from('a head'), block.bytes], [loan])
  await untilPasses(() => expect(accepted.readableLength).toBeGreaterThan(0))
  expect(loan.isEmpty).toBe(false)
  accepted.on('data', () => undefined)
  await vi.waitFor(() => expect(loan.isEmpty).toBe(true), 10_000)
})
