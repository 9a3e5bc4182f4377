/**
 * Offline recovery from a group's last surviving replica (`raftmq recover --force-single-node`). Appends one membership
 * entry that makes the stopped node the only voter.
 *
 * 1. The hard state marks the log as untrusted, so its vote would not count in the old group.
 * 2. The membership entry is a single frame, so a crash leaves either the old group or the new one.
 * 3. On its next start the node becomes leader and reports the possible loss. Only then is its log trusted again.
 *
 * Corrupt entries that are not yet applied are first marked unrecoverable (`unrecoverable-entries.ts`), because they
 * would block the state machine. Tables and queue starts that are lost start empty at the start of the log. For a node
 * that is already the only voter, these are the only changes, besides the gap in its queue offsets.
 */
import { present } from '../lib/assert.ts'
import { errorCode } from '../lib/errors.ts'
import type { Log } from '../lib/log.ts'
import { isOnlyVoter, isRemoved, forceSingleVoter, membersOf } from '../raft/membership/memberships.ts'
import type { HardState, Membership } from '../raft/protocol/types.ts'
import {
  type CorruptRange,
  DataDirectory,
  type EarlyAckState,
  type LogPosition,
  nodeFileSystem,
  saveQueueStarts,
  splitFrames,
  storeErrors,
} from '../store/index.ts'
import { brokerError } from '../broker/foundation/common/errors.ts'
import type { ReplicatedTable } from '../broker/foundation/common/ports.ts'
import { decodeMembership, encodeMembership } from '../broker/foundation/replication/raft-log.ts'
import type { BrokerOptions } from '../broker/foundation/config/options.ts'
import { formatAddress } from '../broker/foundation/config/options-values.ts'
import type { BrokerParts } from './running-broker.ts'
import {
  areTablesLost,
  derivedPathOf,
  openDataDirectory,
  openMessageStore,
  openStoredState,
  type StoredState,
} from './node-state.ts'
import { demandGap, GroupsWithOffsets } from './offline-gaps.ts'
import type { NodeStateDeps } from './state-files.ts'

/**
 * Exceeds any term the other nodes can have reached. Name servers only accept the leader with the highest term they
 * have seen, even after that leader is gone.
 */
const TERMS_AHEAD = 1_000_000
const READ_BYTES = 4 * 1024 * 1024

/** State from before the start of the log that is corrupt or missing. */
interface LostState {
  readonly tables: boolean
  readonly queueStarts: boolean
}

interface ReplicaState {
  readonly id: string
  readonly hardState: HardState
  readonly membership: Membership
  readonly hasCorruption: boolean
  readonly isCopyingLog: boolean
  readonly lost: LostState
}

/**
 * A snapshot replaces the log, and has the tables of a later entry than the one at which the new log starts. The
 * messages that the leader has moved out of deleted segments, such as pending timers, arrive only with that log.
 */
const isCopyingLog = ({ tableStore, log }: StoredState): boolean => tableStore.appliedIndex > log.end.index

/** Reasons to prefer another replica, if one survives. */
const warnings: readonly (readonly [has: (found: ReplicaState) => boolean, text: string])[] = [
  [({ hardState }) => !hardState.isSynced, "its initial sync is incomplete: it has only part of the group's data"],
  [
    ({ hardState }) => !hardState.trusted && hardState.wasForced !== true,
    'its log is untrusted: entries that this node acknowledged may be missing',
  ],
  [
    (found) => found.isCopyingLog,
    'a snapshot has replaced it, and the node was still copying the rest: even messages that it confirmed may be missing',
  ],
  [({ id, membership }) => isRemoved(membership, id), 'the node had already been removed from the group'],
  [({ hasCorruption }) => hasCorruption, 'its log has corrupt entries and no peer is left to repair them'],
  [({ lost }) => lost.tables, 'its tables are lost, and retention has deleted entries that built them'],
  [({ lost }) => lost.queueStarts, 'its queue starts are lost, and retention has deleted entries that built them'],
]

export class SingleNodeRecovery {
  readonly #id: string
  readonly #directory: DataDirectory
  readonly #state: StoredState
  readonly membership: Membership
  /** Reasons to prefer another replica, if one survives. */
  readonly warnings: readonly string[]
  /** Corrupt ranges that are not yet applied and will be skipped. */
  readonly corruptRanges: readonly CorruptRange[]
  readonly lost: LostState
  /** The consumer groups that will have to cross the gap. */
  readonly groupsBeforeGap: readonly string[]

  private constructor(id: string, directory: DataDirectory, state: StoredState, contents: Contents) {
    const { membership, corruptRanges, lost } = contents
    this.#directory = directory
    this.lost = lost
    this.groupsBeforeGap = contents.groupsBeforeGap
    this.#id = id
    this.#state = state
    this.membership = membership
    this.corruptRanges = corruptRanges
    const found = {
      id,
      membership,
      lost,
      hardState: state.stableStore.load(),
      hasCorruption: state.log.corruptRanges().length > 0,
      isCopyingLog: isCopyingLog(state),
    }
    this.warnings = warnings.filter(([has]) => has(found)).map(([, text]) => text)
  }

  /**
   * Locks the data directory and opens it as a node start would. Rejects with `STORE_*`, or with `BROKER_REJECTED` if
   * the node cannot be recovered or needs no recovery.
   */
  static async open(options: BrokerOptions, parts: BrokerParts): Promise<SingleNodeRecovery> {
    const { storePathRootDir: path, nodeId: id } = options
    const owner = await DataDirectory.ownerOf(parts.fileSystem ?? nodeFileSystem, path)
    if (owner === undefined) {
      throw storeErrors.create('STORE_NOT_DATA_DIRECTORY', `${path} is not a data directory of any node`)
    }
    if (options.role === 'slave') throw brokerError('BROKER_REJECTED', slaveRecoveryError(owner.nodeId, options))
    const directory = await openDataDirectory(options, parts)
    let state: StoredState | undefined
    try {
      const deps = { options, parts, tables: untouchedTables(), ...loggingHooks(parts.log) }
      state = await openStoredState(directory, deps)
      deps.tables.loaded(state.tableStore.appliedIndex)
      const queuesIndex = await queuesIndexOf(directory, state, deps)
      return new SingleNodeRecovery(id, directory, state, await contentsOf(state, { id, queuesIndex }))
    } catch (error) {
      await state?.log.close()
      await state?.closeFiles()
      await directory.close()
      throw error
    }
  }

  /** The position after the last entry. */
  get end(): LogPosition {
    return this.#state.log.end
  }

  /** The total size of the corrupt ranges. */
  get corruptBytes(): number {
    return this.corruptRanges.reduce((sum, { offset, end }) => sum + end - offset, 0)
  }

  /** Whether the node is already the only voter. */
  get isAlone(): boolean {
    return isOnlyVoter(this.membership, this.#id)
  }

  /** The members that the recovery removes permanently. */
  get others(): readonly string[] {
    return this.isAlone ? [] : membersOf(this.membership).filter((id) => id !== this.#id)
  }

  /** Makes the node the only voter from its next start. The change is durable when the promise resolves. */
  async forceSingleNode(): Promise<void> {
    const { log, stableStore } = this.#state
    if (this.corruptRanges.length > 0) await this.#markUnrecoverable()
    if (this.isAlone) {
      // Its log stays trusted, so its election would not count as a recovery.
      const { index } = log.end
      await demandGap(log)
      return this.#replaceLostState(index)
    }
    const hardState = stableStore.load()
    await stableStore.save({ ...hardState, isSynced: true, trusted: false, wasForced: true })
    const { index, term } = log.end
    const next = { index: index + 1, term: Math.max(term, hardState.term) + TERMS_AHEAD }
    log.appendMembership(next, encodeMembership(forceSingleVoter(this.membership, this.#id)))
    await log.flush()
    // Replace lost state last, because a replica with replaced state must never rejoin its old group.
    await this.#replaceLostState(log.end.index)
  }

  /** The entries after `lastIndex` are still to be applied. */
  async #replaceLostState(lastIndex: number): Promise<void> {
    const { log, tableStore } = this.#state
    const directory = this.#directory
    if (this.lost.tables) await tableStore.replace(log.start.index, [])
    // Otherwise the commands of the next entries would be skipped as already applied.
    if (tableStore.appliedIndex > lastIndex) await tableStore.capture(lastIndex, [])()
    if (this.lost.queueStarts) {
      await saveQueueStarts(directory.fileSystem, derivedPathOf(directory), log.start.offset, [])
    }
  }

  /** Records the number of lost bytes first, so that the next leader reports the loss. */
  async #markUnrecoverable(): Promise<void> {
    const { early, unrecoverable, log } = this.#state
    const { offset: logEnd, term } = log.end
    const pendingReport: EarlyAckState = early.value.term === 0 ? { term, all: true } : early.value
    const [offset, end] = pendingReport.corrupt ?? [logEnd, logEnd]
    await early.save({ ...pendingReport, corrupt: [offset, end + this.corruptBytes] })
    await unrecoverable.add(this.corruptRanges)
  }

  async close(): Promise<void> {
    await this.#state.log.close()
    await this.#state.closeFiles()
    await this.#directory.close()
  }
}

/** Placeholder tables. Offline tools apply no entries and leave the stored tables unchanged. */
export function untouchedTables(toLoad: readonly ReplicatedTable[] = []): NodeStateDeps['tables'] {
  let lastAppliedIndex = 0
  return {
    changedRows: 0,
    byName: new Map(toLoad.map((table) => [table.name, table])),
    get lastAppliedIndex() {
      return lastAppliedIndex
    },
    loaded(index) {
      lastAppliedIndex = index
    },
  }
}

/** Logs storage events. */
function loggingHooks(log: Log): Pick<NodeStateDeps, 'onDiskFull' | 'onCorruption' | 'fatal'> {
  return {
    onDiskFull(full) {
      if (full) log.warn({}, 'disk full: waiting for free space')
    },
    onCorruption: ({ first, last }) => log.warn({ first, last }, 'corrupt log entries detected'),
    fatal: (error) => log.error({}, error.message),
  }
}

/** The last entry that the stored queues reflect; undefined if they cannot be rebuilt from the log. */
async function queuesIndexOf(...args: Parameters<typeof openMessageStore>): Promise<number | undefined> {
  try {
    const store = await openMessageStore(...args)
    await store.abandon()
    return store.appliedIndex
  } catch (error) {
    if (errorCode(error) === 'STORE_FILE_MISSING') return undefined
    throw error
  }
}

type Contents = Pick<SingleNodeRecovery, 'membership' | 'corruptRanges' | 'lost' | 'groupsBeforeGap'>

/**
 * Reads the latest membership and the corrupt ranges. Throws `BROKER_REJECTED` if recovery is impossible or
 * unnecessary.
 */
async function contentsOf(
  state: StoredState,
  { id, queuesIndex }: { readonly id: string; readonly queuesIndex: number | undefined },
): Promise<Contents> {
  const { log, tableStore, unrecoverable } = state
  const lost = { tables: areTablesLost(state), queueStarts: queuesIndex === undefined }
  const bytes = log.state().memberships.at(-1)?.bytes
  if (bytes === undefined) {
    throw brokerError('BROKER_REJECTED', `${id} never received the group's log: there is nothing to recover`)
  }
  const membership = decodeMembership(bytes)
  const groups = new GroupsWithOffsets()
  if (!lost.tables) await tableStore.load([groups.table])
  const corrupt = await findCorruptRanges(log, Math.min(tableStore.appliedIndex, queuesIndex ?? 0), (frame) =>
    groups.add(frame, tableStore.appliedIndex),
  )
  const corruptRanges = corrupt.filter(
    ({ first, last }) => !unrecoverable.ranges.some((one) => one.first <= first && one.last >= last),
  )
  const isWhole = corruptRanges.length === 0 && !lost.tables && !lost.queueStarts && !isCopyingLog(state)
  if (isOnlyVoter(membership, id) && isWhole) {
    throw brokerError('BROKER_REJECTED', `${id} is already the only voter of its group: start it normally`)
  }
  return { membership, corruptRanges, lost, groupsBeforeGap: groups.names }
}

/**
 * Finds the corrupt ranges after `appliedIndex`, which would block a node without peers. `onEntry` gets the other
 * entries.
 */
async function findCorruptRanges(
  log: StoredState['log'],
  appliedIndex: number,
  onEntry: (frame: Buffer) => void,
): Promise<readonly CorruptRange[]> {
  const corrupt: CorruptRange[] = []
  for (let next = Math.max(log.start.index, appliedIndex) + 1; next <= log.end.index;) {
    try {
      const { last, bytes } = present(await log.read(next, log.end.index, READ_BYTES), 'retained entries are readable')
      for (const frame of splitFrames(bytes)) onEntry(frame)
      next = last + 1
    } catch (error) {
      if (errorCode(error) !== 'STORE_CORRUPT') throw error
      const range = present(
        log.corruptRanges().find(({ first, last }) => next >= first && next <= last),
        'the corrupt range is recorded',
      )
      corrupt.push(range)
      next = range.last + 1
    }
  }
  return corrupt
}

function slaveRecoveryError(id: string, { peers }: BrokerOptions): string {
  const peerList = peers.map((peer) => `${id}-${formatAddress(peer)}`).join(';')
  return (
    `${id} is configured as a slave, which cannot become leader: set enableDLegerCommitLog=true, dLegerSelfId=${id} and ` +
    `dLegerPeers=${peerList}`
  )
}
