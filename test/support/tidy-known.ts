/** Where the house is not yet as it should be, for `tidy.test.ts`. Numbers here only go down. */

/** Type assertions (`value as Type`) of each source: the ends of codecs, and what the compiler cannot follow. */
export const knownAssertions: Readonly<Record<string, number>> = {
  'src/broker/metadata/command-codec.ts': 1,
  'src/broker/metadata/config-table.ts': 1,
  'src/server/node-state.ts': 1,
  'src/broker/consume/offset-commits.ts': 1,
  'src/broker/metadata/queue-locks.ts': 1,
  'src/broker/replication/raft-log.ts': 1,
  'src/client/core/options.ts': 1,
  'src/lib/options.ts': 1,
  'src/remoting/header-codec.ts': 1,
  'src/remoting/header.ts': 4,
  'src/store/directory/hard-state.ts': 1,
  'src/store/commitlog/log-start.ts': 1,
  'src/store/segment/segment-index.ts': 4,
}

/** Tests that wait for the machine: on real sockets, or for what must not happen. */
export const knownSleeps: Readonly<Record<string, number>> = {
  'test/cli/client-commands.test.ts': 1,
  'test/client/producer/producer.test.ts': 1,
  'test/client/consumer/push-consumer.test.ts': 4,
  'test/tools/load/workload.test.ts': 2,
  'test/support/until.ts': 1,
}
