/** Idle connections to the peer port, over real sockets. */
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import { Listeners } from '../../../../src/net/listeners.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import { type PeerSocket, streamPeerNetwork } from '../../../../src/broker/foundation/peers/peer-socket.ts'
import { encodePeerFrame, PeerFrameKind } from '../../../../src/broker/foundation/peers/peer-wire.ts'
import { nodeSockets } from '../../../../src/net/sockets.ts'
import { FrozenClock } from '../../../support/frozen-clock.ts'
import { untilPasses } from '../../../support/until.ts'

test('closes a peer connection after a ten-second handshake timeout, and keeps at most 64 pending', async () => {
  const clock = new FrozenClock()
  const limits = { maxFrameBytes: 1_000, maxOutgoingBytes: 1_000 }
  const accepted: PeerSocket[] = []
  const frames: unknown[] = []
  const network = streamPeerNetwork({
    listeners: new Listeners({ clock, log: silentLog }),
    sockets: nodeSockets,
    clock,
    limits,
  })
  const listener = await network.listen('127.0.0.1', 0, (socket) => {
    accepted.push(socket)
    const frame = ({ meta }: { meta: unknown }): void => {
      frames.push(meta)
      if (meta === 'valid hello') socket.admit()
    }
    socket.listen({ frame, closed: () => undefined })
  })
  onTestFinished(() => listener.close())
  const sockets: Socket[] = []
  const open = async (): Promise<Socket> => {
    const socket = connect(listener.port, '127.0.0.1').on('error', () => undefined)
    onTestFinished(() => void socket.destroy())
    await once(socket, 'connect')
    await untilPasses(() => expect(accepted).toHaveLength(sockets.length + 1))
    return socket
  }
  for (let calls = 0; calls < 66; calls++) sockets.push(await open())
  const closedFlags = (): boolean[] => sockets.map(({ destroyed }) => destroyed)
  await untilPasses(() => expect(closedFlags().indexOf(false)).toBe(2))
  const [peer] = sockets.slice(-1)
  for (const part of encodePeerFrame(PeerFrameKind.hello, 'valid hello', [])) peer?.write(part)
  await untilPasses(() => expect(frames).toEqual(['valid hello']))
  // Sending data does not extend the deadline.
  for (const part of encodePeerFrame(PeerFrameKind.hello, 'chatter', [])) sockets[10]?.write(part)
  await untilPasses(() => expect(frames).toHaveLength(2))
  clock.advance(9_999)
  expect(closedFlags().lastIndexOf(true)).toBe(1)
  clock.advance(1)
  await untilPasses(() => expect(closedFlags().indexOf(false, 2)).toBe(65))
})
