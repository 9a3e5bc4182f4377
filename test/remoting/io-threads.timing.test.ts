/** A node's real I/O threads, in front of a broker that the test plays. */
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import { outcomeUnknown } from '../../src/broker/foundation/replication/proposal-outcomes.ts'
import { UnknownOutcomes } from '../../src/broker/messaging/produce/unknown-outcomes.ts'
import { refusalFor } from '../../src/gateway/remoting/overdue-sends.ts'
import { systemClock as clock } from '../../src/lib/clock.ts'
import { silentLog as log } from '../../src/lib/log.ts'
import { systemRandom } from '../../src/lib/prng.ts'
import { Arrivals } from '../../src/net/arrivals.ts'
import { FrameSplitter } from '../../src/net/frame.ts'
import { Listeners } from '../../src/net/listeners.ts'
import { RequestCode, ResponseCode, SerializeType } from '../../src/remoting/codes.ts'
import { decodeCommand, Flag } from '../../src/remoting/command.ts'
import { encodeFrame } from '../../src/remoting/frame-writer.ts'
import { type Call, Router } from '../../src/remoting/route.ts'
import { RemotingServer } from '../../src/remoting/server.ts'
import { clientPortLimits } from '../../src/server/client-port.ts'
import { nodeThreads } from '../../src/server/node-threads.ts'
import { nodeConfiguration } from '../support/cluster.ts'
import { untilPasses } from '../support/until.ts'

const MiB = 1024 * 1024
const STORED = { code: ResponseCode.SUCCESS }
const block = (ms: number): void => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)

function frameOf(code: number, id: string, bodyBytes: number, flag = 0): Buffer {
  const head = { form: SerializeType.JSON, code, language: 0, version: 0, opaque: 1, flag }
  return encodeFrame(head, { header: { b: 'T', i: `UNIQ_KEY\u0001${id}\u0002` }, body: Buffer.alloc(bodyBytes) })
}
const send = (id: string, bytes = 1, flag = 0): Buffer => frameOf(RequestCode.SEND_MESSAGE_V2, id, bytes, flag)
const idOf = ({ fields }: Call): string | undefined => fields.get('i')?.slice('UNIQ_KEY\u0001'.length, -1)

async function start(count: number, handle: (call: Call) => void) {
  const options = {
    ...nodeConfiguration({ storePathRootDir: 'unused' }).options,
    brokerFastFailureEnable: true,
    waitTimeMillsInSendQueue: 10,
    proposalTimeoutMs: 60_000,
    maxConnectionBufferBytes: 20 * MiB,
  }
  const arrivals = new Arrivals(clock, options.proposalTimeoutMs)
  const listeners = new Listeners({ arrivals, clock, log })
  const refused: Record<string, number> = {}
  const onRefused = (cause: string, _client: string, more: number): void => {
    refused[cause] = (refused[cause] ?? 0) + more
  }
  const threads = nodeThreads(count, {
    options,
    parts: { clock, log, random: systemRandom, pid: 1 },
    listeners,
    arrivals,
    onRefused,
  })
  const intercept = (call: Call): boolean => {
    handle(call)
    return true
  }
  const router = new Router({ routes: [], log, intercept })
  const port = { host: '127.0.0.1', port: 0, ...clientPortLimits(options), ...threads.clientPort }
  const server = new RemotingServer({ router, listeners, clock, log, ...port })
  onTestFinished(async () => {
    arrivals.close()
    await server.close()
    await threads.pool.stop()
  })
  await Promise.all([threads.pool.start(), server.listen()])
  async function open(): Promise<{ socket: Socket; codes: number[] }> {
    const socket = connect(server.port, '127.0.0.1').on('error', () => {})
    onTestFinished(() => void socket.destroy())
    const codes: number[] = []
    const onFrame = (frame: Buffer): boolean => {
      const { isResponse, code } = decodeCommand(frame)
      if (isResponse) codes.push(code)
      return true
    }
    const splitter = new FrameSplitter({ maxBytes: MiB, onFrame })
    await once(
      socket.setNoDelay().on('data', (chunk: Buffer) => splitter.push(chunk)),
      'connect',
    )
    return { socket, codes }
  }
  return { options, arrivals, threads, server, refused, open }
}

test('a thread refuses the excess of sends, but no one-way send, other request or retry of an unknown outcome', async () => {
  const passed: Call[] = []
  const { options, threads, refused, open } = await start(1, (call) => {
    if (idOf(call) === 'refused') call.respond(refusalFor('logBacklog').reply)
    else passed.push(call)
  })
  const outcomes = new UnknownOutcomes(clock)
  outcomes.sharedIds = threads.unknownIds
  outcomes.errorFor('T', 'UNIQ_KEY\u0001retry\u0002', outcomeUnknown('timed out'))
  const { socket, codes } = await open()
  const modest = await open()
  socket.write(Buffer.concat([send('waiting', 100_000), send('refused')]))
  await untilPasses(() => expect(codes).toHaveLength(1))
  block(20)

  const others = [send('retry'), send('one-way', 1, Flag.ONEWAY), frameOf(RequestCode.HEART_BEAT, 'other', 1)]
  socket.write(Buffer.concat([send('excess'), send('excess'), ...others]))
  await untilPasses(() => expect([refused, passed.length]).toEqual([{ logBacklog: 2 }, 4]))
  modest.socket.write(send('modest'))
  await untilPasses(() => expect(passed).toHaveLength(5))
  expect(codes).toEqual([ResponseCode.SYSTEM_BUSY, ResponseCode.SYSTEM_BUSY, ResponseCode.SYSTEM_BUSY])

  options.brokerFastFailureEnable = false
  threads.optionsChanged()
  // The response shows that the thread has read the earlier notice.
  passed[4]?.respond(STORED)
  await untilPasses(() => expect(modest.codes).toHaveLength(1))
  socket.write(send('allowed'))
  await untilPasses(() =>
    expect(passed.map(idOf)).toEqual(['waiting', 'retry', 'one-way', 'other', 'modest', 'allowed']),
  )
})

test.each([1, 2])('with %d threads, a flood waits in its socket, keeps its order and is overtaken', async (count) => {
  const ids: (string | undefined)[] = []
  let inFlightMax = 0
  const { server, open } = await start(count, (call) => {
    for (const { requestsInFlight } of server.connections) inFlightMax = Math.max(inFlightMax, requestsInFlight)
    if (ids.push(idOf(call)) === 100) modest.socket.write(frameOf(RequestCode.HEART_BEAT, 'modest', 1))
    block(0.1)
    call.respond(STORED)
  })
  const flood = await open()
  const modest = await open()
  const sent = Array.from({ length: 5_000 }, (_, at) => `${at}`)
  flood.socket.write(Buffer.concat(sent.map((id) => frameOf(RequestCode.HEART_BEAT, id, 1))))
  await untilPasses(() => expect(ids).toHaveLength(5_001))
  expect(ids.filter((id) => id !== 'modest')).toEqual(sent)
  expect(ids.indexOf('modest')).toBeLessThan(4_000)
  expect(inFlightMax).toBeLessThan(1_200)
})

test('requests are stamped with a pause of only the main thread, in the channel and in the socket', async () => {
  const calls: Call[] = []
  const { arrivals, open } = await start(1, (call) => calls.push(call))
  const { socket } = await open()
  const request = encodeFrame(
    { form: SerializeType.ROCKETMQ, code: 34, language: 0, version: 0, opaque: 1, flag: 0 },
    {},
  )
  socket.write(request)
  await untilPasses(() => expect(calls).toHaveLength(1))
  socket.write(Buffer.concat(Array.from({ length: 1_500 }, () => request)))
  block(1_500)
  const resumedMs = clock.monotonicMs()
  await untilPasses(() => expect(calls).toHaveLength(1_501))
  const stamps = calls.slice(1).flatMap(({ arrival }) => arrival ?? [])
  expect(stamps.filter(({ hasWaited }) => hasWaited)).toHaveLength(1_500)
  expect(Math.max(...stamps.map(({ deadlineMs }) => deadlineMs)) - arrivals.timeoutMs).toBeLessThan(resumedMs)
})

test('the threads share one buffer budget, which still has room for the largest frame', async () => {
  const { open, server } = await start(2, (call) => call.respond(STORED))
  for (let at = 0; at < 4; at++) (await open()).socket.write(send('stalled', 8 * MiB - 1_024).subarray(0, -1))
  await untilPasses(() => expect(server.connections.size).toBe(2))
  block(300)
  const { socket, codes } = await open()
  socket.write(send('large', 16 * MiB - 1_024))
  await untilPasses(() => expect(codes).toEqual([ResponseCode.SUCCESS]))
})
