/** Mutants of the two checkers that look for lost messages. One that overlooks a loss would pass every other run. */
import type { Mutant } from './mutant.ts'

const HISTORY_TESTS = 'test/tools/history/checker.test.ts'
const TRAFFIC_TESTS = 'test/tools/traffic/analyze.test.ts'

export const checkerMutants: readonly Mutant[] = [
  {
    name: 'the history checker lets a declared loss cover a durable send',
    file: 'tools/history/checker',
    find: '!messages.flags.has(message, MessageFlag.durable) && mayBeLost(',
    replace: 'mayBeLost(',
    scope: 'test',
    test: {
      file: HISTORY_TESTS,
      title: 'detects the loss of a durable send',
      failure: "to deeply equal [ 'lost' ]",
    },
    reference: 'allowed-losses.ts: a loss never covers a durable send',
  },
  {
    name: 'the history checker lets a declared loss cover any time',
    file: 'tools/history/allowed-losses',
    find: 'losses.some((loss) => overlap(loss, period))',
    replace: 'losses.length > 0',
    scope: 'test',
    test: {
      file: HISTORY_TESTS,
      title: 'detects a loss between two of them',
      failure: "to deeply equal [ 'lost' ]",
    },
    reference: 'testing.md: a loss is allowed only within its interval',
  },
  {
    name: 'the history checker ignores the bound of a declared loss',
    file: 'tools/history/allowed-losses',
    find: 'messages > loss.maxMessages)',
    replace: 'messages > Infinity)',
    scope: 'test',
    test: {
      file: HISTORY_TESTS,
      title: 'detects a loss beyond the bound',
      failure: "to deeply equal [ 'overBound' ]",
    },
    reference: 'testing.md: a loss is allowed only within its bound',
  },
  {
    name: 'the history checker passes a topic that has lost everything',
    file: 'tools/history/checker',
    find: 'if (this.#readers.size === 0)',
    replace: 'if (this.#readers.size < 0)',
    scope: 'test',
    test: {
      file: HISTORY_TESTS,
      title: 'detects the loss of every message',
      failure: "to deeply equal [ 'lost' ]",
    },
    reference: 'checker.ts: readers of an empty topic record no events',
  },
  {
    name: 'the history checker takes any missing message for an expired one',
    file: 'tools/history/checker',
    find: '(!hasRetention || ',
    replace: '(!hasRetention || false && ',
    scope: 'test',
    test: {
      file: HISTORY_TESTS,
      title: 'detects a later loss',
      failure: "to deeply equal [ 'lost' ]",
    },
    reference: 'checker.ts: retention deletes only what precedes the first message',
  },
  {
    name: 'the history checker lets any loss cover a committed entry',
    file: 'tools/history/allowed-losses',
    find: 'loss.includesCommitted && ',
    replace: '',
    scope: 'test',
    test: {
      file: HISTORY_TESTS,
      title: 'detects the loss of an unflushed offset',
      failure: "to deeply equal [ 'regressed' ]",
    },
    reference: 'durability.md: async replication loses no committed entry',
  },
  {
    name: 'the history checker forgets a skipped message whose outcome was unknown',
    file: 'tools/history/group-checker',
    find: 'if (!this.#deliveries.has(message, ANYWHERE))',
    replace: 'if (false)',
    scope: 'test',
    test: {
      file: HISTORY_TESTS,
      title: 'detects a skipped message with an unknown outcome',
      failure: "to deeply equal [ 'skipped' ]",
    },
    reference: 'testing.md: nothing excuses a consumer that misses a stored message',
  },
  {
    name: 'the traffic checker takes every acknowledged message for a stored one',
    file: 'tools/traffic/stored',
    find: 'copies > 0 || isHeld',
    replace: 'copies >= 0 || isHeld',
    scope: 'test',
    test: {
      file: TRAFFIC_TESTS,
      title: 'names the keys that a power loss takes with async flush',
      failure: 'expected [] to deeply equal',
    },
    reference: 'fault-testing.md: the report names the lost messages',
  },
  {
    name: 'the traffic checker overlooks a second copy',
    file: 'tools/traffic/stored',
    find: 'copies < 2 ||',
    replace: 'copies < 3 ||',
    scope: 'test',
    test: {
      file: TRAFFIC_TESTS,
      title: 'a lost response makes a retrying application store its message twice',
      failure: 'to match object { lost: +0, storedTwice: 2',
    },
    reference: 'fault-testing.md: the report counts the messages that were stored twice',
  },
  {
    name: 'the traffic checker calls an analysis complete without the log',
    file: 'tools/traffic/analyze',
    find: ' && lost !== undefined,',
    replace: ',',
    scope: 'test',
    test: {
      file: TRAFFIC_TESTS,
      title: 'a log that cannot be read, proves nothing',
      failure: 'to match object { isComplete: false',
    },
    reference: 'analyze.ts: losses are found only in the final log',
  },
]
