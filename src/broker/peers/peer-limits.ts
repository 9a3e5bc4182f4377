/** Limits for peer connections, derived from the options plus a margin for other traffic. */
import type { BrokerOptions } from '../config/options.ts'
import type { PeerSocketLimits } from './peer-socket.ts'

type Bounds = Pick<BrokerOptions, 'raftMaxInflightBytes' | 'forwardMaxInFlight' | 'forwardMaxInFlightBytes'>

const MIB = 1024 * 1024
const FRAME_BYTES_MAX = 80 * MIB
const WINDOW_BYTES_MIN = 16 * MIB
/** Margin for the append that fills a leader's window, responses, peer RPCs and heartbeats. */
const MARGIN_BYTES = 16 * MIB
/** Margin for peer RPCs other than forwarded requests. */
const MARGIN_REQUESTS = 6_384

export function peerSocketLimits({ raftMaxInflightBytes, forwardMaxInFlightBytes }: Bounds): PeerSocketLimits {
  return {
    maxFrameBytes: FRAME_BYTES_MAX,
    maxOutgoingBytes: Math.max(raftMaxInflightBytes, forwardMaxInFlightBytes, WINDOW_BYTES_MIN) + MARGIN_BYTES,
  }
}

/** Maximum number of requests in flight to one peer. */
export const peerRequestsMax = ({ forwardMaxInFlight }: Bounds): number => forwardMaxInFlight + MARGIN_REQUESTS
