import { Duplex } from 'node:stream'
import { expect, test } from 'vitest'
import { Listeners } from '../../../src/net/listeners.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { peerRequestsMax, peerSocketLimits } from '../../../src/broker/peers/peer-limits.ts'
import { type PeerSocket, streamPeerNetwork } from '../../../src/broker/peers/peer-socket.ts'
import { PeerFrameKind } from '../../../src/broker/peers/peer-wire.ts'
import type { Sockets } from '../../../src/net/sockets.ts'
import { ManualClock } from '../../support/manual-clock.ts'

const MIB = 1024 * 1024
/** The defaults. */
const bounds = { raftMaxInflightBytes: 8 * MIB, forwardMaxInFlightBytes: 16 * MIB, forwardMaxInFlight: 10_000 }
type Bounds = typeof bounds

/** Sockets to a peer that accepts connections but never reads. */
const stalled: Sockets = {
  connect(_address, connected) {
    queueMicrotask(connected)
    const endpoints = { remoteAddress: 'b', remotePort: 2, localAddress: 'a', localPort: 1 }
    return Object.assign(new Duplex({ read() {}, write() {} }), endpoints, { setNoDelay: () => undefined })
  },
  listen: () => Promise.reject(new Error('not used')),
}

function dialStalledPeer(options: Partial<Bounds>): Promise<PeerSocket> {
  const deps = { sockets: stalled, clock: new ManualClock(), limits: peerSocketLimits({ ...bounds, ...options }) }
  return streamPeerNetwork({ listeners: new Listeners({ clock: deps.clock, log: silentLog }), ...deps }).dial(
    'b',
    2,
    1_000,
  )
}

test('buffers raftMaxInflightBytes plus heartbeats for a stalled follower', async () => {
  const raftMaxInflightBytes = 100 * MIB
  const socket = await dialStalledPeer({ raftMaxInflightBytes })
  const append = Buffer.alloc(MIB)
  const isSent = Array.from({ length: 100 }, () => socket.send(PeerFrameKind.raft, null, [append]))
  expect(isSent).not.toContain(false)
  expect(socket.send(PeerFrameKind.raft, 'heartbeat', [])).toBe(true)
})

test('bounds the send buffer for a stalled peer', async () => {
  const socket = await dialStalledPeer({})
  const body = Buffer.alloc(MIB)
  const isSent = Array.from({ length: 40 }, () => socket.send(PeerFrameKind.response, null, [body]))
  expect(isSent.indexOf(false)).toBe(32)
})

test('allows forwardMaxInFlight requests to the leader, plus other RPCs', () => {
  expect(peerRequestsMax({ ...bounds, forwardMaxInFlight: 100_000 })).toBeGreaterThan(100_000)
})
