/** Mutants of backups, restores and the replication to slaves. */
import type { Mutant } from './mutant.ts'

export const recoveryMutants: readonly Mutant[] = [
  {
    name: 'a restore leaves out the log after its snapshot',
    seed: 1,
    file: 'tools/backup/restore-backup',
    find: 'const frame of frames',
    replace: 'const frame of frames.slice(0, 0)',
    scope: 'backup',
    reference: 'docs/operations/backup.md: a backup has messages, offsets, scheduled messages and open transactions',
  },
  {
    name: 'a SYNC_MASTER reports success when its slave is gone',
    seed: 1,
    file: 'broker/foundation/replication/slave-acks',
    find: 'index <= this.#replicatedIndex',
    replace: 'index <= this.#replicatedIndex || this.#slaves.every(({ isConnected }) => !isConnected)',
    scope: 'slaves',
    reference: 'RocketMQ 5: with inSyncReplicas=1, a SYNC_MASTER does not wait for a slave',
  },
]
