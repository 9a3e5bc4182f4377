/**
 * The whole state of a node on its way to another one: this node's to a follower that is behind the start of its log, and its
 * leader's in the place of all that it has.
 */
import { present } from '../lib/assert.ts'
import type { Log } from '../lib/log.ts'
import { raftErrors } from '../raft/protocol/errors.ts'
import type { ResetMeta, ResetSource } from '../raft/protocol/ports.ts'
import type { MembershipEntry } from '../raft/protocol/types.ts'
import type { CommitLog } from '../store/commitlog/commit-log.ts'
import type { FileSystem } from '../store/fs/file-system.ts'
import type { LogPosition } from '../store/common/log-position.ts'
import type { MessageStore } from '../store/message-store.ts'
import type { ResetStart } from '../store/snapshot/snapshot-format.ts'
import { encodeMembership, membershipEntry } from '../broker/replication/raft-log.ts'
import type { StateFiles } from './node-state.ts'
import { setAsideUncommitted } from './save-uncommitted.ts'
import { stageReset } from './staged-snapshot.ts'

export interface StateSnapshotsDeps {
  readonly fileSystem: FileSystem
  /** The file that holds what a leader sent until it has taken the place of everything. */
  readonly staged: string
  readonly log: CommitLog
  readonly store: MessageStore
  readonly files: Pick<StateFiles, 'tableStore' | 'early' | 'lost'>
  /** The entry that the tables in memory stand at. */
  readonly tables: { readonly standsAt: number }
  readonly loadTables: () => Promise<void>
  /** Puts what is staged in the place of tables, queues and indexes. */
  readonly install: () => Promise<void>
  readonly logger: Log
}

export class StateSnapshots {
  readonly #deps: StateSnapshotsDeps

  constructor(deps: StateSnapshotsDeps) {
    this.#deps = deps
  }

  /** This node's state as it is now, for a follower. */
  async open(): Promise<ResetSource> {
    const { log, store, files } = this.#deps
    let membership: MembershipEntry | undefined
    const now = (): LogPosition => {
      membership = membershipOfStart(log)
      return log.start
    }
    const file = await store.openReset(now, (use) => files.tableStore.read(use))
    // The tables show entries that do not go with them. Were those lost with the power, others would come under their indexes,
    // and whoever has the tables would pass over what these command.
    await log.flush()
    const { index, term } = file.start.position
    return {
      meta: {
        start: { index, term },
        membership: present(membership, 'membership of a log start'),
        byteLength: file.byteLength,
      },
      read: (position, length) => file.read(position, length),
      // A file that cannot be removed is removed by the next start.
      close: () => void file.close().catch(() => undefined),
    }
  }

  /** Replaces everything by what a leader sent; nothing may be applied meanwhile. Rejects as `stageReset` does. */
  async replace(meta: ResetMeta, chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const { fileSystem, staged, log, store, loadTables, install } = this.#deps
    const setAside = async ({ position }: ResetStart): Promise<void> => {
      if (position.index === meta.start.index && position.term === meta.start.term) return this.#setAside(meta)
      await fileSystem.unlink(staged)
      throw raftErrors.create('RAFT_BAD_ENTRIES', 'the snapshot does not start where its sender announced')
    }
    const start = await stageReset({ fileSystem, path: staged, setAside }, chunks)
    const { index, membership } = meta.membership
    await log.reset({
      start: start.position,
      membership: { index, bytes: encodeMembership(membership) },
      install: async () => {
        await store.suspend()
        await install()
      },
    })
    await loadTables()
    await store.reopen()
    await fileSystem.unlink(staged)
  }

  async #setAside({ start }: ResetMeta): Promise<void> {
    const { log, files, tables, logger } = this.#deps
    // What follows the start stays then (`log-reset.ts`).
    if (log.termAt(start.index) === start.term) return
    await setAsideUncommitted({ log, early: files.early, lost: files.lost, logger }, tables.standsAt)
  }
}

/** What the entries behind the log's start stand on. */
function membershipOfStart(log: CommitLog): MembershipEntry | undefined {
  const { start, memberships } = log.state()
  const entry = memberships.findLast(({ index }) => index <= start.index)
  return entry === undefined ? undefined : membershipEntry(entry.index, entry.bytes)
}
