import { pack } from 'msgpackr'
import { describe, expect, test } from 'vitest'
import { MINIMUM_LEVEL } from '../../../../src/domain/feature-levels.ts'
import { type Log, silentLog } from '../../../../src/lib/log.ts'
import { Peers } from '../../../../src/broker/foundation/peers/peers.ts'
import type { PeerSocket } from '../../../../src/broker/foundation/peers/peer-socket.ts'
import {
  encodePeerFrame,
  PEER_FORMAT_VERSION,
  PeerFrameKind,
  PeerFrameSplitter,
} from '../../../../src/broker/foundation/peers/peer-wire.ts'
import { rejectionOf, helloOf, readHello } from '../../../../src/broker/foundation/peers/peer-handshake.ts'
import type { Envelope } from '../../../../src/raft/protocol/ports.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { RecordedLog } from '../../../support/recorded-log.ts'
import { MemoryPeerNetwork } from './memory-peer-network.ts'

const addresses = new Map([
  ['n0', { host: 'a', port: 1 }],
  ['n1', { host: 'b', port: 2 }],
])
const peerLost = (): void => undefined
const link = { dialTimeoutMs: 1000, redialMinMs: 10, redialMaxMs: 100, maxInFlight: 4 }

function node(
  id: string,
  network: MemoryPeerNetwork,
  clock: ManualClock,
  more: {
    incarnation?: string
    group?: string
    clusterId?: string
    known?: typeof addresses
    maxUnflushedBytes?: number
    log?: Log
    hasRoute?: boolean
  } = {},
): Peers {
  const listen = addresses.get(id) ?? { host: 'x', port: 9 }
  const identity = {
    group: more.group ?? 'broker-a',
    id,
    clusterId: more.clusterId,
    incarnation: more.incarnation ?? `${id}-1`,
    peerAddress: `${listen.host}:${listen.port}`,
    brokerName: 'broker-a',
    brokerClusterName: 'DefaultCluster',
    featureLevel: MINIMUM_LEVEL,
    supportedLevel: MINIMUM_LEVEL,
    maxUnflushedBytes: more.maxUnflushedBytes ?? 1,
  }
  const known = more.known ?? addresses
  const { log = silentLog } = more
  return new Peers({
    identity: () => ({ ...identity, nowMs: clock.nowMs() }),
    addresses: known,
    hasRoute: () => more.hasRoute === true,
    listen,
    network,
    clock,
    log,
    link,
  })
}

const settle = async (clock: ManualClock): Promise<void> => {
  for (let round = 0; round < 20; round++) {
    await Promise.resolve()
    clock.advance(10)
  }
}

/** Two connected nodes. */
async function pair(): Promise<{
  readonly clock: ManualClock
  readonly network: MemoryPeerNetwork
  readonly a: Peers
  readonly b: Peers
}> {
  const clock = new ManualClock()
  const network = new MemoryPeerNetwork()
  const a = node('n0', network, clock)
  const b = node('n1', network, clock)
  await a.start()
  await b.start()
  await settle(clock)
  return { clock, network, a, b }
}

function envelope(from: string, to: string): Envelope {
  const message: Envelope['message'] = { type: 'timeoutNow', from, to, term: 1 }
  return { message, payload: [Buffer.from('frames')] }
}

describe('Peers', () => {
  test.each([
    ['reaches a member that has moved at the address that it announces', false],
    ['does not bypass the configured route to a member', true],
  ])('%s', async (_, hasRoute) => {
    const clock = new ManualClock()
    const network = new MemoryPeerNetwork()
    const known = new Map(addresses).set('n0', { host: 'unreachable', port: 7 })
    const lagging = node('n1', network, clock, { known, hasRoute })
    await node('n0', network, clock).start()
    await lagging.start()
    for (let round = 0; round < 3; round++) await settle(clock)
    expect([lagging.isConnected('n0'), lagging.isReachable('n0')]).toEqual([true, !hasRoute])
  })

  test('delivers a Raft message and its payload after reporting the sender’s incarnation', async () => {
    const clock = new ManualClock()
    const network = new MemoryPeerNetwork()
    const a = node('n0', network, clock)
    const b = node('n1', network, clock)
    const events: string[] = []
    b.attachRaft({
      receive: (from, { message, payload }) =>
        events.push(`${from} ${message.type} ${Buffer.concat(payload).toString()}`),
      peerStarted: (peer, incarnation) => events.push(`${peer} is ${incarnation}`),
      peerLost,
    })
    await a.start()
    await b.start()
    await settle(clock)
    a.send('n1', envelope('n0', 'n1'))
    expect(events).toEqual(['n0 is n0-1', 'n0 timeoutNow frames'])
  })

  test('reports a restarted peer before its first message', async () => {
    const { clock, network, a, b } = await pair()
    const events: string[] = []
    b.attachRaft({
      receive: (from) => events.push(`${from} sent a message`),
      peerStarted: (_, incarnation) => events.push(incarnation),
      peerLost,
    })
    await a.close()
    const restarted = node('n0', network, clock, { incarnation: 'n0-2' })
    await restarted.start()
    await settle(clock)
    restarted.send('n1', envelope('n0', 'n1'))
    expect(events).toEqual(['n0-1', 'n0-2', 'n0 sent a message'])
  })

  test('a request succeeds, fails with the remote error, times out, or finds the peer unreachable', async () => {
    const clock = new ManualClock()
    const network = new MemoryPeerNetwork()
    const a = node('n0', network, clock)
    const b = node('n1', network, clock)
    b.handle('echo', (from, meta, payload) => Promise.resolve({ meta: [from, meta], payload: [payload] }))
    b.handle('fail', () => Promise.reject(new Error('because')))
    b.handle('hang', () => new Promise(() => {}))
    await a.start()
    await b.start()
    await settle(clock)
    const response = await a.sendRequest('n1', {
      method: 'echo',
      meta: 7,
      payload: [Buffer.from('x')],
      timeoutMs: 1000,
    })
    expect([response.meta, response.payload.toString()]).toEqual([['n0', 7], 'x'])
    await expect(a.sendRequest('n1', { method: 'fail', timeoutMs: 1000 })).rejects.toMatchObject({
      code: 'PEER_FAILED',
      message: 'because',
    })
    await expect(a.sendRequest('n1', { method: 'nothing', timeoutMs: 1000 })).rejects.toMatchObject({
      code: 'PEER_FAILED',
    })
    const hanging = a.sendRequest('n1', { method: 'hang', timeoutMs: 1000 })
    const timedOut = expect(hanging).rejects.toMatchObject({ code: 'PEER_TIMEOUT' })
    clock.advance(1100)
    await timedOut
    await expect(a.sendRequest('n9', { method: 'echo', timeoutMs: 1000 })).rejects.toMatchObject({
      code: 'PEER_UNREACHABLE',
    })
    await b.close()
    await expect(a.sendRequest('n1', { method: 'echo', timeoutMs: 1000 })).rejects.toMatchObject({
      code: 'PEER_UNREACHABLE',
    })
  })

  test('accepts a response that arrived during a process pause, even past its deadline', async () => {
    const clock = new ManualClock()
    const network = new MemoryPeerNetwork()
    const a = node('n0', network, clock)
    const b = node('n1', network, clock)
    const responses: (() => void)[] = []
    b.handle('slow', () => new Promise((resolve) => responses.push(() => resolve({ meta: 'done', payload: [] }))))
    await a.start()
    await b.start()
    await settle(clock)
    const pending = a.sendRequest('n1', { method: 'slow', timeoutMs: 1000 })
    await settle(clock)
    clock.stall(3_000)
    for (const response of responses) response()
    for (let step = 0; step < 10; step++) await Promise.resolve()
    clock.turn()
    expect((await pending).meta).toBe('done')
  })

  test('carries large metadata, such as a forwarded header or subscription list', async () => {
    const clock = new ManualClock()
    const network = new MemoryPeerNetwork()
    const a = node('n0', network, clock)
    const b = node('n1', network, clock)
    b.handle('echo', (_from, meta) => Promise.resolve({ meta }))
    await a.start()
    await b.start()
    await settle(clock)
    const long = 'x'.repeat(70_000)
    expect((await a.sendRequest('n1', { method: 'echo', meta: long, timeoutMs: 1000 })).meta).toBe(long)
  })

  test('reconnects to a peer that accepts the connection but never completes the handshake', async () => {
    const clock = new ManualClock()
    const network = new MemoryPeerNetwork()
    // The peer lost power after accepting the connection, so there is neither a response nor a reset.
    const silent = await network.listen('b', 2, () => undefined)
    const a = node('n0', network, clock)
    await a.start()
    await settle(clock)
    await silent.close()
    const b = node('n1', network, clock)
    const events: string[] = []
    b.attachRaft({ receive: () => events.push('raft'), peerStarted: (peer) => events.push(peer), peerLost })
    await b.start()
    clock.advance(link.dialTimeoutMs)
    await settle(clock)
    a.send('n1', envelope('n0', 'n1'))
    expect(events).toEqual(['n0', 'raft'])
  })

  test('falls back to the configured address if the peer is not at the address in the log', async () => {
    const clock = new ManualClock()
    const network = new MemoryPeerNetwork()
    const a = node('n0', network, clock)
    const b = node('n1', network, clock)
    await a.start()
    a.setMembers({
      addresses: new Map([['n1', { host: 'gone', port: 7, fallback: { host: 'b', port: 2 } }]]),
      removed: new Set(),
    })
    await settle(clock)
    expect(a.isReachable('n1')).toBe(false)
    await b.start()
    for (let round = 0; round < 5; round++) await settle(clock)
    expect(a.isReachable('n1')).toBe(true)
    await a.close()
    await b.close()
  })

  test('reconnects after a peer’s power loss as soon as its new process sends a hello', async () => {
    const { clock, network, a } = await pair()
    network.losePower(2)
    const events: string[] = []
    const restarted = node('n1', network, clock, { incarnation: 'n1-2' })
    restarted.attachRaft({ receive: () => events.push('raft'), peerStarted: (peer) => events.push(peer), peerLost })
    await restarted.start()
    await settle(clock)
    a.send('n1', envelope('n0', 'n1'))
    expect(events).toEqual(['n0', 'raft'])
  })

  test('replaces a connection that stays open but passes no data', async () => {
    const { clock, network, a, b } = await pair()
    const events: string[] = []
    b.attachRaft({ receive: () => events.push('raft'), peerStarted: () => undefined, peerLost })
    // An idle connection stays open, because pings are answered.
    clock.advance(60_000)
    a.send('n1', envelope('n0', 'n1'))
    expect(events).toEqual(['raft'])
    network.blackhole(2)
    a.send('n1', envelope('n0', 'n1'))
    expect([events.length, a.isReachable('n1')]).toEqual([1, true])
    clock.advance(12_000)
    await settle(clock)
    a.send('n1', envelope('n0', 'n1'))
    expect(events).toHaveLength(2)
    expect(
      await a.sendRequest('n1', { method: 'nothing', timeoutMs: 1000 }).catch((error: unknown) => error),
    ).toMatchObject({
      code: 'PEER_FAILED',
    })
  })

  test('a peer’s new connection closes the old one before carrying any request', async () => {
    const clock = new ManualClock()
    const network = new MemoryPeerNetwork()
    const b = node('n1', network, clock)
    const calls: string[] = []
    b.handle('record', (_from, meta) => Promise.resolve({ meta: calls.push(String(meta)) }))
    b.onLost((peer) => calls.push(`${peer} is lost`))
    await b.start()
    const connect = async (name: string, incarnation: string): Promise<PeerSocket> => {
      const socket = await network.dial('b', 2)
      socket.listen({ frame: () => undefined, closed: () => calls.push(`${name} is closed`) })
      const fields = {
        group: 'broker-a',
        id: 'n0',
        clusterId: undefined,
        peerAddress: 'a:1',
        brokerName: 'broker-a',
        brokerClusterName: 'DefaultCluster',
        featureLevel: MINIMUM_LEVEL,
        supportedLevel: MINIMUM_LEVEL,
        maxUnflushedBytes: 1,
        nowMs: 0,
      }
      const identity = { ...fields, incarnation }
      socket.send(PeerFrameKind.hello, helloOf(identity, 'n1', 'service'), [])
      return socket
    }
    await connect('one', 'n0-1')
    const two = await connect('two', 'n0-2')
    two.send(PeerFrameKind.oneway, { method: 'record', meta: 'hello' }, [])
    expect(calls).toEqual(['one is closed', 'n0 is lost', 'hello'])
    two.close()
    expect(calls.slice(3)).toEqual(['two is closed', 'n0 is lost'])
  })

  test('reports a lost peer again after its last Raft message if the service connection closed first', async () => {
    const clock = new ManualClock()
    const network = new MemoryPeerNetwork()
    const b = node('n1', network, clock)
    const calls: string[] = []
    const record = (what: string) => (): unknown => calls.push(what)
    b.attachRaft({ receive: record('received'), peerStarted: () => undefined, peerLost: record('lost') })
    await b.start()
    const fields = {
      group: 'broker-a',
      id: 'n0',
      clusterId: undefined,
      peerAddress: 'a:1',
      brokerName: 'broker-a',
      brokerClusterName: 'DefaultCluster',
      featureLevel: MINIMUM_LEVEL,
      supportedLevel: MINIMUM_LEVEL,
      maxUnflushedBytes: 1,
      nowMs: 0,
    }
    const raft = await network.dial('b', 2)
    const service = await network.dial('b', 2)
    raft.send(PeerFrameKind.hello, helloOf({ ...fields, incarnation: 'n0-1' }, 'n1', 'raft'), [])
    service.send(PeerFrameKind.hello, helloOf({ ...fields, incarnation: 'n0-1' }, 'n1', 'service'), [])
    service.close()
    raft.send(PeerFrameKind.raft, envelope('n0', 'n1').message, [])
    raft.close()
    expect(calls).toEqual(['lost', 'received', 'lost'])
  })

  test('limits the number of requests in flight to a peer', async () => {
    const clock = new ManualClock()
    const network = new MemoryPeerNetwork()
    const a = node('n0', network, clock)
    const b = node('n1', network, clock)
    b.handle('hang', () => new Promise(() => {}))
    await a.start()
    await b.start()
    await settle(clock)
    const codes: unknown[] = []
    for (let at = 0; at < 5; at++) {
      a.request('n1', { method: 'hang', meta: at, timeoutMs: 60_000 }, (error) => codes.push(error))
    }
    expect(codes).toMatchObject([{ code: 'PEER_BUSY' }])
  })

  test('links to a new member, and notifies and unlinks a removed one', async () => {
    const clock = new ManualClock()
    const network = new MemoryPeerNetwork()
    const a = node('n0', network, clock, { clusterId: 'c', known: new Map([['n0', { host: 'a', port: 1 }]]) })
    const log = new RecordedLog()
    const b = node('n1', network, clock, { log })
    const calls: string[] = []
    b.onRemoved(() => calls.push('removed'))
    b.handle('slow', () => new Promise((resolve) => clock.after(2000, () => resolve({ meta: 'done' }))))
    await a.start()
    await b.start()
    await settle(clock)
    // n1 has no cluster id, and is not in n0's membership.
    expect([a.isReachable('n1'), b.isReachable('n0')]).toEqual([false, false])
    a.setMembers({ addresses, removed: new Set() })
    for (let round = 0; round < 10; round++) await settle(clock)
    expect([a.isReachable('n1'), b.isReachable('n0')]).toEqual([true, true])
    const pending = a.sendRequest('n1', { method: 'slow', timeoutMs: 3000 })
    const warned = log.warnings.length
    a.setMembers({ addresses: new Map([['n0', { host: 'a', port: 1 }]]), removed: new Set(['n1']) })
    await settle(clock)
    expect([calls, a.ids, log.warnings.slice(warned)]).toEqual([['removed', 'removed'], [], []])
    // In-flight requests still complete.
    clock.advance(2000)
    expect((await pending).meta).toBe('done')
    clock.advance(5000)
    await settle(clock)
    expect(b.isReachable('n0')).toBe(true)
    // A node that reconnects with the removed id is notified again.
    await b.close()
    const restarted = node('n1', network, clock, { incarnation: 'n1-2' })
    restarted.onRemoved(() => calls.push('again'))
    await restarted.start()
    await settle(clock)
    expect(calls.at(-1)).toBe('again')
  })

  test('delivers a removal received during recovery when the listener is registered', async () => {
    const { clock, a, b } = await pair()
    a.setMembers({ addresses: new Map([['n0', { host: 'a', port: 1 }]]), removed: new Set(['n1']) })
    await settle(clock)
    const calls: string[] = []
    b.onRemoved(() => calls.push('removed'))
    expect(calls).toEqual(['removed'])
  })

  test('a lagging node links back to an unknown member of its cluster', async () => {
    const clock = new ManualClock()
    const network = new MemoryPeerNetwork()
    const a = node('n0', network, clock, { clusterId: 'c' })
    const b = node('n1', network, clock, { clusterId: 'c', known: new Map([['n1', { host: 'b', port: 2 }]]) })
    await a.start()
    await b.start()
    await settle(clock)
    expect(b.isReachable('n0')).toBe(true)
    // An old membership does not close the link, but the end of the inbound connection does.
    b.setMembers({ addresses: new Map([['n1', { host: 'b', port: 2 }]]), removed: new Set() })
    expect(b.isReachable('n0')).toBe(true)
    await a.close()
    await settle(clock)
    expect(b.ids).toEqual([])
  })

  test('returns the largest maxUnflushedBytes of the members, regardless of which side connected', async () => {
    const clock = new ManualClock()
    const network = new MemoryPeerNetwork()
    const a = node('n0', network, clock)
    const b = node('n1', network, clock, { maxUnflushedBytes: 300 })
    expect(a.maxUnflushedBytesOf(['n0', 'n1'], 100)).toBe(100)
    await a.start()
    await b.start()
    await settle(clock)
    expect(a.maxUnflushedBytesOf(['n0', 'n1'], 100)).toBe(300)
    expect(a.maxUnflushedBytesOf(['n0', 'n1'], 400)).toBe(400)
    expect(a.maxUnflushedBytesOf(['n0'], 100)).toBe(100)
    expect(b.maxUnflushedBytesOf(['n0', 'n1'], 300)).toBe(300)
  })

  test('nodes of different groups do not connect', async () => {
    const clock = new ManualClock()
    const network = new MemoryPeerNetwork()
    const a = node('n0', network, clock)
    const b = node('n1', network, clock, { group: 'broker-b' })
    await a.start()
    await b.start()
    await settle(clock)
    expect([a.isReachable('n1'), b.isReachable('n0')]).toEqual([false, false])
  })
})

describe('a node of another version', () => {
  test('is rejected with the version mismatch, whatever else its hello contains', async () => {
    const network = new MemoryPeerNetwork()
    await node('n1', network, new ManualClock()).start()
    const socket = await network.dial('b', 2)
    const events: unknown[] = []
    socket.listen({ frame: ({ kind, meta }) => events.push(kind, meta), closed: () => undefined })
    socket.send(PeerFrameKind.hello, { formatVersion: PEER_FORMAT_VERSION + 1, unknownField: 'n0' }, [])
    const reason = `format version mismatch: got ${PEER_FORMAT_VERSION + 1}, expected ${PEER_FORMAT_VERSION}`
    expect(events).toEqual([PeerFrameKind.rejection, { reason, isRemoved: false }])
  })

  test('with incompatible framing is logged once', async () => {
    const network = new MemoryPeerNetwork()
    const warnings: string[] = []
    const log: Log = { ...silentLog, warn: (_, text) => warnings.push(text) }
    await node('n1', network, new ManualClock(), { log }).start()
    // A format 2 hello, whose meta length had two bytes.
    const meta = pack({ formatVersion: 2 })
    const head = Buffer.from([0, 0, 0, 3 + meta.length, PeerFrameKind.hello, 0, meta.length])
    for (let calls = 0; calls < 3; calls++) network.sendRaw(2, Buffer.concat([head, meta]))
    expect(warnings).toEqual([expect.stringContaining('uses an incompatible protocol')])
  })
})

test.each([
  [4_999, []],
  [3_600_000, ['n0: 3600000']],
])('warns once about a clock that is %i ms ahead only if it exceeds the threshold', async (aheadMs, expected) => {
  const network = new MemoryPeerNetwork()
  const warnings = new Array<string>()
  const clocks = [new ManualClock(1e12), new ManualClock(1e12 + aheadMs)]
  for (const [at, clock] of clocks.entries()) {
    const warn = (fields: object): unknown => 'aheadMs' in fields && warnings.push(`n${at}: ${String(fields.aheadMs)}`)
    await node(`n${at}`, network, clock, { log: { ...silentLog, warn } }).start()
  }
  for (const clock of [...clocks, ...clocks]) await settle(clock)
  expect(warnings.toSorted()).toEqual(expected)
})

describe('the peer handshake', () => {
  const own = {
    group: 'g',
    id: 'n0',
    clusterId: 'c1',
    incarnation: 'i',
    peerAddress: 'a:1',
    brokerName: 'broker-a',
    brokerClusterName: 'DefaultCluster',
    featureLevel: MINIMUM_LEVEL,
    supportedLevel: MINIMUM_LEVEL,
    maxUnflushedBytes: 1,
    nowMs: 0,
  }
  const members = { ids: new Set(['n0', 'n1']), removed: new Set(['n8']) }
  const hello = helloOf({ ...own, id: 'n1', incarnation: 'j', peerAddress: 'b:2' }, 'n0', 'raft')

  test.each([
    ['another group', { ...hello, group: 'h' }],
    ['another cluster', { ...hello, clusterId: 'c2' }],
    [
      'a feature level that this build does not support',
      { ...hello, featureLevel: MINIMUM_LEVEL + 1, supportedLevel: MINIMUM_LEVEL + 1 },
    ],
    [
      'a build below the minimum level',
      { ...hello, featureLevel: MINIMUM_LEVEL - 1, supportedLevel: MINIMUM_LEVEL - 1 },
    ],
    ['another format', { ...hello, formatVersion: 99 }],
    ['an unknown node without a cluster id', { ...hello, from: 'n7', clusterId: undefined }],
    ['a removed node', { ...hello, from: 'n8' }],
    ['a hello addressed to another node', { ...hello, to: 'n1' }],
  ])('rejects %s', (_, other) => {
    expect(rejectionOf(own, other, members)).toMatchObject({ isRemoved: other.from === 'n8' })
  })

  test('tells a build below the level of the group to upgrade, and one below the minimum how', () => {
    const finalized = { ...own, featureLevel: MINIMUM_LEVEL + 1, supportedLevel: MINIMUM_LEVEL + 1 }
    expect(rejectionOf(finalized, hello, members)?.reason).toMatch(
      new RegExp(`level ${MINIMUM_LEVEL + 1}, .* only level ${MINIMUM_LEVEL}: upgrade n1$`),
    )
    expect(rejectionOf(own, { ...hello, supportedLevel: MINIMUM_LEVEL - 1 }, members)?.reason).toMatch(
      /return n0 to its previous build/,
    )
  })

  test('accepts nodes of its cluster, members without a cluster id, and any node if it has no cluster id itself', () => {
    expect(rejectionOf(own, hello, members)).toBeUndefined()
    expect(rejectionOf(own, { ...hello, from: 'n7' }, members)).toBeUndefined()
    expect(rejectionOf({ ...own, clusterId: undefined }, { ...hello, from: 'n7' }, members)).toBeUndefined()
    expect(rejectionOf(own, { ...hello, clusterId: undefined }, members)).toBeUndefined()
  })

  test('rejects malformed hellos', () => {
    for (const value of [
      null,
      1,
      'x',
      {},
      { ...hello, linkKind: 'other' },
      { ...hello, from: 1 },
      { ...hello, peerAddress: 1 },
    ]) {
      expect(readHello(value)).toBeUndefined()
    }
  })
})

describe('the peer frame splitter', () => {
  test('keeps the hello framing stable, so that different versions can reject each other', () => {
    const [helloFrame] = encodePeerFrame(PeerFrameKind.hello, { formatVersion: 4 }, [])
    expect(Buffer.from(helloFrame ?? []).toString('hex')).toBe('000000170100000012de0001ad666f726d617456657273696f6e04')
    expect(PeerFrameKind).toMatchObject({ hello: 1, rejection: 7 })
  })

  test('yields the same frames however the stream is chunked', () => {
    const frames = [0, 1, 70_000].map((size) =>
      Buffer.concat(encodePeerFrame(PeerFrameKind.raft, { size }, [Buffer.alloc(size, 7)])),
    )
    const stream = Buffer.concat(frames)
    for (const step of [7, 1000, stream.byteLength]) {
      const splitter = new PeerFrameSplitter(1 << 20)
      const seen: unknown[] = []
      for (let at = 0; at < stream.byteLength; at += step) {
        for (const frame of splitter.push(stream.subarray(at, at + step))) {
          seen.push([frame.meta, frame.payload.byteLength])
        }
      }
      expect(seen).toEqual([
        [{ size: 0 }, 0],
        [{ size: 1 }, 1],
        [{ size: 70_000 }, 70_000],
      ])
    }
  })

  test('rejects an oversized frame, an unknown kind and a meta longer than its frame', () => {
    const good = Buffer.concat(encodePeerFrame(PeerFrameKind.raft, 1, []))
    const tooLong = Buffer.from(good)
    tooLong.writeUInt32BE(2 ** 21, 0)
    const unknown = Buffer.from(good)
    unknown.writeUInt8(99, 4)
    const badMetaLength = Buffer.from(good)
    badMetaLength.writeUInt32BE(60_000, 5)
    for (const bytes of [tooLong, unknown, badMetaLength]) {
      expect(() => new PeerFrameSplitter(1 << 20).push(bytes)).toThrow(
        expect.objectContaining({ code: 'PEER_BAD_FRAME' }),
      )
    }
  })
})
