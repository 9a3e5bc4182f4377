import { Duplex } from 'node:stream'
import { expect, test } from 'vitest'
import { Listeners } from '../../../../src/net/listeners.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import { fixedLimits } from '../../../../src/broker/foundation/config/fixed-limits.ts'
import { PEER_SOCKET_LIMITS } from '../../../../src/broker/foundation/peers/peer-limits.ts'
import { type PeerSocket, streamPeerNetwork } from '../../../../src/broker/foundation/peers/peer-socket.ts'
import { PeerFrameKind } from '../../../../src/broker/foundation/peers/peer-wire.ts'
import type { Sockets } from '../../../../src/net/sockets.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

const MIB = 1024 * 1024

/** Sockets to a peer that accepts connections but never reads. */
const stalled: Sockets = {
  connect(_address, connected) {
    queueMicrotask(connected)
    const endpoints = { remoteAddress: 'b', remotePort: 2, localAddress: 'a', localPort: 1 }
    return Object.assign(new Duplex({ read() {}, write() {} }), endpoints, { setNoDelay: () => undefined })
  },
  listen: () => Promise.reject(new Error('not used')),
}

function dialStalledPeer(): Promise<PeerSocket> {
  const deps = { sockets: stalled, clock: new ManualClock(), limits: PEER_SOCKET_LIMITS }
  return streamPeerNetwork({ listeners: new Listeners({ clock: deps.clock, log: silentLog }), ...deps }).dial(
    'b',
    2,
    1_000,
  )
}

test('buffers a replication window, forwarded requests and heartbeats for a stalled peer', async () => {
  const length = (fixedLimits.raftMaxInflightBytes + fixedLimits.forwardMaxInFlightBytes) / MIB
  const socket = await dialStalledPeer()
  const append = Buffer.alloc(MIB)
  const isSent = Array.from({ length }, () => socket.send(PeerFrameKind.raft, null, [append]))
  expect(isSent).not.toContain(false)
  expect(socket.send(PeerFrameKind.raft, 'heartbeat', [])).toBe(true)
})

test('bounds the send buffer for a stalled peer', async () => {
  const socket = await dialStalledPeer()
  const body = Buffer.alloc(MIB)
  const isSent = Array.from({ length: 40 }, () => socket.send(PeerFrameKind.response, null, [body]))
  expect(isSent.indexOf(false)).toBe(32)
})
