import type { RaftConfig } from '../../src/raft/protocol/config.ts'

/** Shorter timeouts than in production, in similar proportions, so that more happens in each run. */
export const fastConfig: Partial<RaftConfig> = {
  tickMs: 25,
  heartbeatMs: 50,
  // Off by default; enabled here so that the simulator covers it.
  spareDelayMs: 20,
  electionTimeoutMinMs: 150,
  electionTimeoutMaxMs: 300,
  stallMs: 100,
}
