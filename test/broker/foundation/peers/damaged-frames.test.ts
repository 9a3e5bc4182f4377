/** No damage to one byte of a peer frame goes unnoticed. */
import { connect } from 'node:net'
import { describe, expect, test } from 'vitest'
import { helloOf } from '../../../../src/broker/foundation/peers/peer-handshake.ts'
import { PEER_SOCKET_LIMITS } from '../../../../src/broker/foundation/peers/peer-limits.ts'
import { type PeerSocket, streamPeerNetwork } from '../../../../src/broker/foundation/peers/peer-socket.ts'
import {
  encodePeerFrame,
  type PeerFrame,
  PeerFrameKind,
  PeerFrameSplitter,
} from '../../../../src/broker/foundation/peers/peer-wire.ts'
import { encodeFixed } from '../../../../src/broker/foundation/peers/raft-layout.ts'
import { systemClock } from '../../../../src/lib/clock.ts'
import { errorCode } from '../../../../src/lib/errors.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import { Listeners } from '../../../../src/net/listeners.ts'
import { nodeSockets, type Sockets } from '../../../../src/net/sockets.ts'
import { damagedCopies } from '../../../support/damage.ts'
import { opened } from '../../../support/open.ts'

const header = { from: 'n0', to: 'n1', term: 7 }
const append = encodeFixed({
  type: 'append',
  ...header,
  session: 1,
  prevIndex: 4,
  prevTerm: 6,
  runs: [{ term: 7, first: 5, last: 5 }],
  memberships: [],
  commit: 4,
  durable: true,
})
const reply = { type: 'appendReply', ...header, session: 1, match: 5, end: 5, durable: 5, syncIncarnation: 0 } as const
const body = [Buffer.from('amount='), Buffer.alloc(0), Buffer.from('100')]

const frames = [
  ['a heartbeat append', PeerFrameKind.fixedLayout, append, []],
  ['an append reply', PeerFrameKind.fixedLayout, encodeFixed(reply), []],
  ['a vote', PeerFrameKind.raft, { type: 'voteReply', ...header, granted: false }, []],
  ['a snapshot chunk', PeerFrameKind.raft, { type: 'snapshotChunk', ...header, offset: 0 }, body],
  ['a forwarded request', PeerFrameKind.request, { id: 1, method: 'call', meta: null }, body],
  ['a response', PeerFrameKind.response, { id: 1, meta: null }, body],
  ['a rejection', PeerFrameKind.rejection, { reason: 'no', isRemoved: false }, []],
] as const

const ping = Buffer.concat(encodePeerFrame(PeerFrameKind.ping, null, [], true))

/** The frames in `chunks`, or the code of the error. */
function read(splitter: PeerFrameSplitter, ...chunks: Buffer[]): PeerFrame[] | string | undefined {
  try {
    return chunks.flatMap((chunk) => splitter.push(chunk))
  } catch (error) {
    return errorCode(error)
  }
}

const newSplitter = (): PeerFrameSplitter => new PeerFrameSplitter(4_096)

describe.each(frames)('%s', (_name, kind, meta, payload) => {
  const intact = Buffer.concat(encodePeerFrame(kind, meta, payload, true))

  test('is read however it is split', () => {
    for (let at = 0; at < intact.length; at++) {
      expect(read(newSplitter(), intact.subarray(0, at), intact.subarray(at))).toMatchObject([
        { kind, meta, payload: Buffer.concat(payload) },
      ])
    }
  })

  test('is reported as damaged at once, whichever byte has changed', () => {
    for (const { bytes, where } of damagedCopies(intact)) {
      expect(read(newSplitter(), ping, bytes), where).toBe('REMOTING_FRAME_DAMAGED')
    }
  })

  test('is not taken for an unchecked frame if it is the first of its connection', () => {
    for (const { bytes, where } of damagedCopies(intact)) {
      expect(read(newSplitter(), bytes), where).toMatch(/^(REMOTING_FRAME_DAMAGED|PEER_BAD_FRAME)$/)
    }
  })

  test('is refused without a checksum after a frame that had one', () => {
    expect(read(newSplitter(), ping, Buffer.concat(encodePeerFrame(kind, meta, payload)), ping)).toBe(
      'REMOTING_FRAME_DAMAGED',
    )
  })
})

test('the checksum of an append covers everything but its log frames, which have their own', () => {
  const logFrames = Buffer.from('log frames')
  const intact = Buffer.concat(encodePeerFrame(PeerFrameKind.fixedLayout, append, [logFrames], true))
  for (const { bytes, at, where } of damagedCopies(intact)) {
    const outcome = read(newSplitter(), ping, bytes)
    expect(outcome === 'REMOTING_FRAME_DAMAGED', where).toBe(at < intact.length - logFrames.length)
  }
})

const welcome = (peer: PeerSocket): void =>
  peer.listen({ frame: () => peer.send(PeerFrameKind.welcome, null, []), closed() {} })

describe('a hello', () => {
  const names = { group: 'g', brokerName: 'g', brokerClusterName: 'c', clusterId: 'cluster', incarnation: 'x' }
  const rest = { id: 'n0', peerAddress: 'host:1', featureLevel: 4, maxUnflushedBytes: 1, nowMs: 1 }
  const helloAt = (supportedLevel: number) => helloOf({ ...names, ...rest, supportedLevel }, 'n1', 'raft')
  const encode = (supportedLevel: number): Buffer =>
    Buffer.concat(encodePeerFrame(PeerFrameKind.hello, helloAt(supportedLevel), [Buffer.alloc(32, 1)]))

  test.each([4, 5])('of a node that supports level %i is read', (level) => {
    expect(read(newSplitter(), encode(level))).toMatchObject([{ meta: helloAt(level) }])
  })

  test.each([
    { supportedLevel: 5, isTls: false, isChecked: true },
    { supportedLevel: 5, isTls: true, isChecked: false },
    { supportedLevel: 4, isTls: false, isChecked: false },
  ])('with $supportedLevel as its level and TLS $isTls gets checked frames: $isChecked', async (row) => {
    const deps = { clock: systemClock, log: silentLog }
    const tls = row.isTls ? { encrypted: true } : {}
    const sockets: Sockets = {
      ...nodeSockets,
      listen: (listen) => nodeSockets.listen({ ...listen, accept: (one) => listen.accept(Object.assign(one, tls)) }),
    }
    const network = streamPeerNetwork({ ...deps, sockets, listeners: new Listeners(deps), limits: PEER_SOCKET_LIMITS })
    const { port } = opened(await network.listen('127.0.0.1', 0, welcome))
    const socket = connect(port, '127.0.0.1')
    const response = new Promise<Buffer>((resolve) => socket.once('data', resolve))
    socket.write(encode(row.supportedLevel))
    const expected = Buffer.concat(encodePeerFrame(PeerFrameKind.welcome, null, [], row.isChecked))
    expect(await response.finally(() => socket.destroy())).toEqual(expected)
  })

  test('is not read as a hello if any byte has changed', () => {
    for (const { bytes, where } of damagedCopies(encode(5))) {
      const outcome = read(newSplitter(), bytes)
      expect(Array.isArray(outcome) && outcome.some(({ kind }) => kind === PeerFrameKind.hello), where).toBe(false)
    }
  })
})
