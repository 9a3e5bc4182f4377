import { expect, onTestFinished, test } from 'vitest'
import { streamPeerNetwork } from '../../../../src/broker/foundation/peers/peer-socket.ts'
import { PeerFrameKind } from '../../../../src/broker/foundation/peers/peer-wire.ts'
import { systemClock } from '../../../../src/lib/clock.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import { Listeners } from '../../../../src/net/listeners.ts'
import { nodeSockets } from '../../../../src/net/sockets.ts'
import { until } from '../../../support/until.ts'

test("a connection that carries clients' work lets timers run between its expensive frames", async () => {
  let nowMs = 0
  const clock = { ...systemClock, monotonicMs: () => nowMs }
  const network = streamPeerNetwork({
    listeners: new Listeners({ clock, log: silentLog }),
    sockets: nodeSockets,
    clock,
    limits: { maxFrameBytes: 1 << 20, maxOutgoingBytes: 1 << 24 },
  })
  let frames = 0
  let inTurn = 0
  let longestTurn = 0
  const frame = (): void => {
    nowMs += 20
    frames++
    if (inTurn++ === 0) {
      systemClock.after(0, () => {
        inTurn = 0
      })
    }
    longestTurn = Math.max(longestTurn, inTurn)
  }
  const listener = await network.listen('127.0.0.1', 0, (socket) => {
    socket.admit(true)
    socket.listen({ frame, closed: () => undefined })
  })
  onTestFinished(() => listener.close())
  const sender = await network.dial('127.0.0.1', listener.port, 60_000)
  onTestFinished(() => sender.close())
  for (let count = 0; count < 50; count++) sender.send(PeerFrameKind.oneway, null, [Buffer.alloc(100_000)])
  await until('every frame is handled', () => frames === 50)
  expect(longestTurn).toBeLessThanOrEqual(2)
})
