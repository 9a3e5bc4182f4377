import type { BrokerOptions } from '../../broker/foundation/config/options.ts'
import { formatAddress } from '../../broker/foundation/config/options-values.ts'
import type { Clock } from '../../lib/clock.ts'
import { hostResolver } from '../../net/host-resolver.ts'
import { type HostPort, nodeSockets } from '../../net/sockets.ts'

/** A running host accepts connections quickly; an unreachable one may never respond. */
const CONNECT_TIMEOUT_MS = 2_000

/** Describes another member of the node's group that is running, if there is one. */
export async function runningPeer(
  { dialPeers }: Pick<BrokerOptions, 'dialPeers'>,
  clock: Clock,
): Promise<string | undefined> {
  const areRunning = await Promise.all(dialPeers.map((peer) => acceptsConnections(peer, clock)))
  const running = dialPeers.find((_, at) => areRunning[at])
  return running && `${running.id} is running at ${formatAddress(running)}`
}

export function acceptsConnections({ host, port }: HostPort, clock: Clock): Promise<boolean> {
  return new Promise((resolve) => {
    const end = (isReachable: boolean): void => {
      timeout.cancel()
      socket.destroy()
      resolve(isReachable)
    }
    const socket = nodeSockets.connect({ host, port }, () => end(true))
    const timeout = hostResolver.connectTimeout(host, () => clock.after(CONNECT_TIMEOUT_MS, () => end(false)))
    socket.once('error', () => end(false))
  })
}
