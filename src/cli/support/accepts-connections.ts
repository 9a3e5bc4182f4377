import type { Clock } from '../../lib/clock.ts'
import { type HostPort, nodeSockets } from '../../net/sockets.ts'

/** A running host accepts connections quickly; an unreachable one may never respond. */
const CONNECT_TIMEOUT_MS = 2_000

export function acceptsConnections({ host, port }: HostPort, clock: Clock): Promise<boolean> {
  return new Promise((resolve) => {
    const end = (isReachable: boolean): void => {
      timeout.cancel()
      socket.destroy()
      resolve(isReachable)
    }
    const socket = nodeSockets.connect({ host, port }, () => end(true))
    const timeout = clock.after(CONNECT_TIMEOUT_MS, () => end(false))
    socket.once('error', () => end(false))
  })
}
