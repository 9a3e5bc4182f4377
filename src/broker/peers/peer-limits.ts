/** What the connections between two nodes may hold: as much as the options allow, and what lies beside that. */
import type { BrokerOptions } from '../config/options.ts'
import type { PeerSocketLimits } from './peer-socket.ts'

type Bounds = Pick<BrokerOptions, 'raftMaxInflightBytes' | 'forwardMaxInFlight' | 'forwardMaxInFlightBytes'>

const MIB = 1024 * 1024
const FRAME_BYTES_MAX = 80 * MIB
const WINDOW_BYTES_MIN = 16 * MIB
/** The append that closed a leader's window, answers, what nodes ask each other, heartbeats. */
const BESIDE_BYTES = 16 * MIB
/** What nodes ask each other beside what they forward. */
const BESIDE_REQUESTS = 6_384

export function peerSocketLimits({ raftMaxInflightBytes, forwardMaxInFlightBytes }: Bounds): PeerSocketLimits {
  return {
    maxFrameBytes: FRAME_BYTES_MAX,
    maxOutgoingBytes: Math.max(raftMaxInflightBytes, forwardMaxInFlightBytes, WINDOW_BYTES_MIN) + BESIDE_BYTES,
  }
}

/** Requests in flight to one peer. */
export const peerRequestsMax = ({ forwardMaxInFlight }: Bounds): number => forwardMaxInFlight + BESIDE_REQUESTS
