/**
 * Limits that no configuration file can set. They are part of `BrokerOptions` only so that the simulator can lower them
 * until its runs reach them. Any other constant belongs next to its use.
 */
import { defaultRaftConfig } from '../../../raft/protocol/config.ts'

export const fixedLimits = {
  raftMaxAppendBytes: defaultRaftConfig.maxAppendBytes,
  raftMaxInflightBytes: defaultRaftConfig.maxInflightBytes,
  /** Sends queued for the log. Further sends are rejected as busy. */
  maxWaitingSends: 200_000,
  /** Bytes of forwarded requests in flight. A single request is always allowed. */
  forwardMaxInFlightBytes: 16 * 1024 * 1024,
  /** The memory of the packs of tiered storage that are being built. An encoded pack needs as much again. */
  tierPackBytes: 8 * 1024 * 1024,
}

export type FixedLimits = Readonly<typeof fixedLimits>
