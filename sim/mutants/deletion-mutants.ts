/**
 * Mutants that delete or skip messages on the word of one file, one clock, a full disk, an old comparison or a name.
 */
import type { Mutant } from './mutant.ts'

export const deletionMutants: readonly Mutant[] = [
  {
    name: 'the leader deletes by the retention of its own file',
    seed: 9,
    file: 'broker/foundation/settings/group-settings',
    find: 'choices.map(({ key, value }) => [key, value])',
    replace:
      'choices.map(({ key, value, own }) => [key, leadership.isReady && leadership.term > 1 && own.value === "0" ? own.value : value])',
    scope: 'deletion',
    reference: 'past RaftMQ bug: a replaced node undid a change of fileReservedTime',
  },
  {
    name: 'the leader expires messages by its own clock',
    seed: 1,
    file: 'broker/foundation/peers/group-clock',
    find: 'nowMs: () => this.#nowMs()',
    replace: 'nowMs: () => local.nowMs()',
    scope: 'deletion',
    reference: 'past RaftMQ bug: a node that restarted 8 hours ahead emptied a topic',
  },
  {
    name: 'a full disk deletes unconsumed messages by default',
    seed: 3,
    file: 'broker/foundation/maintenance/retention-plan',
    find: 'keepsUnconsumed: !options.deletesUnconsumed',
    replace: 'keepsUnconsumed: false',
    scope: 'deletion',
    reference: 'RocketMQ cleanFileForciblyEnable: another file on the volume deletes new messages',
  },
  {
    name: 'a promotion matches retry topics by their suffix',
    seed: 6,
    file: 'broker/extensions/mirror/fenced-source',
    find: 'origin !== undefined && isFenced(origin)',
    replace: "origin !== undefined && isFenced(origin.split('_').at(-1))",
    and: {
      file: 'broker/extensions/mirror/fenced-source',
      find: 'origin === undefined || !isFenced(origin)',
      replace: 'false',
    },
    scope: 'deletion',
    reference: 'past RaftMQ bug: promoting orders skipped the POP retries of eu_orders',
  },
  {
    name: 'a mirror forgets a divergence when its copy has expired',
    seed: 4,
    file: 'broker/extensions/mirror/follower',
    find: 'last !== undefined && !isConfirmed',
    replace: 'last !== undefined && !isConfirmed && min < end',
    and: {
      file: 'broker/extensions/mirror/follower',
      find: 'const { stop, queue } = this',
      replace: "if (!('kind' in found)) this.#update({ stop: undefined }); const { stop, queue } = this",
    },
    scope: 'deletion',
    reference: 'past RaftMQ bug: a promotion succeeded with 3 of the 8 messages of a recreated topic',
  },
  {
    name: 'an election restarts every lease',
    seed: 2,
    file: 'broker/foundation/leases/lease-watcher',
    find: 'this.#liveness.heardFrom(lease, silentMs)',
    replace: 'this.#liveness.heardFrom(lease)',
    scope: 'deletion',
    reference: 'past RaftMQ bug: a crashed ordered consumer kept its queue locks while leaders were killed',
  },
]
