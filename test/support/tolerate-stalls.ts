/**
 * Broker settings for tests that are not about timing. They keep a stall of the machine from causing an election, a
 * busy response or a timeout, after which a call fails or a stock client duplicates a message. Nodes that share a
 * process also share its stalls. A killed leader is still replaced at once, because its connections close.
 *
 * They also keep the handling of pauses from running, so `pauses.test.ts` stops real processes without them.
 */
export const TOLERATE_STALLS = {
  raftElectionTimeoutMinMs: '2500',
  raftElectionTimeoutMaxMs: '3500',
  slowDiskLimitMs: '60000',
  brokerFastFailureEnable: 'false',
  proposalTimeoutMs: '15000',
  // Runs any test with that many I/O threads. Without it, the machine's cores would decide.
  ioThreads: process.env['TEST_IO_THREADS'] ?? '0',
}

/** The same settings as lines of a configuration file. */
export const TOLERATE_STALLS_LINES = Object.entries(TOLERATE_STALLS).map((entry) => entry.join('='))

/** The same settings as environment variables, for the nodes of a command that takes no file. */
export const TOLERATE_STALLS_ENVIRONMENT = Object.fromEntries(
  Object.entries(TOLERATE_STALLS).map(([key, value]) => [`RAFTMQ_BROKER_${key.toUpperCase()}`, value]),
)

/** Producer options. A long `sendTimeoutMs` is not enough, because a send fails when three attempts have timed out. */
export const PATIENT_SENDS = { sendTimeoutMs: 60_000, attemptTimeoutMs: 20_000 }
