/** Mutants of what broker groups do together, detected by the cluster, mirror and mqtt scopes. */
import type { Mutant } from './mutant.ts'

export const clusterMutants: readonly Mutant[] = [
  {
    name: 'a group that catches up skips the intermediate metadata changes',
    file: 'broker/foundation/cluster/change-journal',
    find: 'ids.add(id)',
    replace: 'void id',
    scope: 'cluster',
    reference: 'RocketMQ: a broker that is down misses mqadmin changes',
  },
  {
    name: 'a queue moves without its consumer offsets',
    file: 'broker/extensions/static-topics/mover',
    find: '[...this.#deps.queueHomes.state.offsetRows(this.#move)]',
    replace: '[]',
    scope: 'cluster',
    reference: 'RocketMQ RIP-21: offsets stay on the old broker',
  },
  {
    name: 'a queue moves without the results of recent sends',
    file: 'broker/messaging/queue-state/queue-state',
    find: 'sends.sessions.latestTo(queueId, SENDS_MAX)',
    replace: '[]',
    scope: 'cluster',
    reference: 'Raft thesis §6.3: sessions are part of the state that moves',
  },
  {
    name: 'a new leader reopens a queue that was released',
    file: 'broker/extensions/static-topics/reconciler',
    find: "if (state === 'sealed')",
    replace: "if (state === 'sealed' || state === 'released')",
    scope: 'cluster',
    reference: 'two-phase commit: a prepared participant must not abort',
  },
  {
    name: 'a promotion leaves the scheduled messages behind',
    file: 'broker/extensions/mirror/fenced-source',
    find: 'yield* this.#messages(isFenced, next)',
    replace: 'void 0',
    scope: 'mirror',
    reference: 'RocketMQ: a timer exists only in the store of its broker',
  },
  {
    name: 'a promotion carries over the timers that have fired since its early copy',
    file: 'broker/extensions/mirror/staging',
    find: 'of pending.timers)',
    replace: 'of this.#messages.get(0)?.keys() ?? [])',
    scope: 'mirror',
    reference: 'pre-copy live migration: what changes during the copy must be sent again',
  },
  {
    name: 'an MQTT subscriber reads its shards independently',
    file: 'gateway/mqtt/shard-reader',
    find: 'other === this || other.isIdle',
    replace: 'true',
    scope: 'mqtt',
    reference: 'MQTT 5 §4.6',
  },
  {
    name: 'a closing MQTT shard does not wait for sessions',
    file: 'broker/extensions/mqtt/shard-watcher',
    find: 'next < this.end &&',
    replace: 'false &&',
    scope: 'mqtt',
    reference: 'MQTT 5 §4.1',
  },
]
