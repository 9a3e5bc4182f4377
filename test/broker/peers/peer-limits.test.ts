import { Duplex } from 'node:stream'
import { expect, test } from 'vitest'
import { peerRequestsMax, peerSocketLimits } from '../../../src/broker/peers/peer-limits.ts'
import { type PeerSocket, streamPeerNetwork } from '../../../src/broker/peers/peer-socket.ts'
import { PeerFrameKind } from '../../../src/broker/peers/peer-wire.ts'
import type { Sockets } from '../../../src/net/sockets.ts'
import { ManualClock } from '../../support/manual-clock.ts'

const MIB = 1024 * 1024
/** By default. */
const bounds = { raftMaxInflightBytes: 8 * MIB, forwardMaxInFlightBytes: 16 * MIB, forwardMaxInFlight: 10_000 }
type Bounds = typeof bounds

/** Of machines that take a connection and read nothing. */
const standing: Sockets = {
  connect(_place, connected) {
    queueMicrotask(connected)
    const place = { remoteAddress: 'b', remotePort: 2, localAddress: 'a', localPort: 1 }
    return Object.assign(new Duplex({ read() {}, write() {} }), place, { setNoDelay: () => undefined })
  },
  listen: () => Promise.reject(new Error('nobody calls')),
}

function toStandingPeer(options: Partial<Bounds>): Promise<PeerSocket> {
  const deps = { sockets: standing, clock: new ManualClock(), limits: peerSocketLimits({ ...bounds, ...options }) }
  return streamPeerNetwork(deps).dial('b', 2, 1_000)
}

test('a follower that stands still is sent as much as raftMaxInflightBytes says, and heartbeats beside it', async () => {
  const raftMaxInflightBytes = 100 * MIB
  const socket = await toStandingPeer({ raftMaxInflightBytes })
  const append = Buffer.alloc(MIB)
  const isSent = Array.from({ length: 100 }, () => socket.send(PeerFrameKind.raft, null, [append]))
  expect(isSent).not.toContain(false)
  expect(socket.send(PeerFrameKind.raft, 'heartbeat', [])).toBe(true)
})

test('what waits to leave for a peer stays bounded, whatever else is sent', async () => {
  const socket = await toStandingPeer({})
  const body = Buffer.alloc(MIB)
  const isSent = Array.from({ length: 40 }, () => socket.send(PeerFrameKind.response, null, [body]))
  expect(isSent.indexOf(false)).toBe(32)
})

test('as many requests are on their way to a leader as forwardMaxInFlight says, and others beside them', () => {
  expect(peerRequestsMax({ ...bounds, forwardMaxInFlight: 100_000 })).toBeGreaterThan(100_000)
})
