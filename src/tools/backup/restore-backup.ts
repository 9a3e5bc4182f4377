/**
 * Builds a node's data directory from a backup, as a follower would: it installs the snapshot and appends the entries.
 *
 * The result belongs to a new Raft group, whose cluster id is derived from the backup and its voters
 * (`restored-members.ts`). Nodes restored from the same file therefore have the same log, and reject both the old
 * group's nodes and nodes restored from another file. The old membership entries become no-ops of the same length, so
 * that no node ever dials a former member, and every message keeps its offset.
 */
import { createHash } from 'node:crypto'
import { join, relative } from 'node:path'
import type { BrokerOptions } from '../../broker/foundation/config/options.ts'
import { supportedLevelOf } from '../../broker/foundation/node/replicated-state.ts'
import { lossCommands } from '../../broker/foundation/metadata/losses.ts'
import { frameIndex, FrameKind, frameKind, frameTerm, rechainFrame } from '../../message/entry-frame.ts'
import { withoutEmpty } from '../../raft/membership/memberships.ts'
import type { Membership } from '../../raft/protocol/types.ts'
import { type NodeState, openDataDirectory, openNodeState } from '../../server/node-state.ts'
import { appendCommand, demandGap, GroupsWithOffsets } from '../../server/offline-gaps.ts'
import { type BrokerParts, featuresOf } from '../../server/running-broker.ts'
import { untouchedTables } from '../../server/single-node-recovery.ts'
import {
  type CommitLog,
  type DataDirectory,
  type FileSystem,
  nodeFileSystem,
  rejectRocketMqStore,
} from '../../store/index.ts'
import type { BackupSink, OnProgress, ReadBackup, VerifiedBackup } from './backup-file.ts'
import { backupErrors } from './errors.ts'
import { chooseMembers, listMembers, type Member, type MemberSource, verifyWithMembership } from './restored-members.ts'

export interface RestoreDeps {
  /** Names the backup in errors. */
  readonly path: string
  readonly options: BrokerOptions
  readonly parts: BrokerParts
  /** Where the members of the restored group come from. Default: the log, unless the group is restored elsewhere. */
  readonly membersFrom?: MemberSource | undefined
  /** Called before anything is written, and may reject. */
  readonly checkMembers?: (members: readonly Member[], source: MemberSource) => Promise<void>
  /** Makes every check, and writes nothing. */
  readonly isDryRun?: boolean | undefined
  readonly signal?: AbortSignal | undefined
  readonly progress?: ((phase: 'verifying' | 'restoring') => OnProgress) | undefined
}

export interface RestoredBackup extends VerifiedBackup {
  readonly members: readonly Member[]
  readonly membersFrom: MemberSource
  /** The consumer groups that have to cross the gap. A dry run does not find them. */
  readonly groupsBeforeGap?: readonly string[]
}

/** Created by `mkfs` at the top of a volume. */
const LOST_AND_FOUND = 'lost+found'

const refused = (message: string): Error => backupErrors.create('BACKUP_REFUSED', message)

/** Rejects with `BACKUP_*` before anything is written. After a later failure, it removes what it has written. */
export async function restoreFrom(read: ReadBackup, deps: RestoreDeps): Promise<RestoredBackup> {
  const { path, options, parts, signal } = deps
  const { fileSystem = nodeFileSystem } = parts
  const progress = (phase: 'verifying' | 'restoring'): OnProgress => {
    const report = deps.progress?.(phase)
    return (...bytes) => {
      signal?.throwIfAborted()
      report?.(...bytes)
    }
  }
  if (options.role === 'slave') {
    throw refused('a slave copies its master: restore the master, and start the slave empty')
  }
  for (const directory of [options.storePathRootDir, options.storePathCommitLog]) {
    await rejectRocketMqStore(fileSystem, directory)
  }
  await checkEmpty(options, fileSystem)
  const [backup, logged] = await verifyWithMembership(read, path, progress('verifying'))
  checkSupported(path, backup, parts)
  if (backup.broker !== options.brokerName) {
    throw refused(`${path} is a backup of ${backup.broker}, but this node's brokerName is ${options.brokerName}`)
  }
  const { source, membership } = chooseMembers(logged, options, deps.membersFrom)
  const members = listMembers(membership)
  await deps.checkMembers?.(members, source)
  if (deps.isDryRun === true) return { ...backup, members, membersFrom: source }
  // Check again: verification can take hours, and the directory may have been used in the meantime.
  await checkEmpty(options, fileSystem)
  const directory = await openDataDirectory(options, parts)
  const { isNew } = directory
  const groups = new GroupsWithOffsets()
  try {
    if (!isNew) throw refused(`a node was started in ${directory.path} during the restore`)
    await fill(directory, backup, membership, { ...deps, groups }, (sink) => read(sink, progress('restoring')))
  } catch (error) {
    await directory.close()
    if (isNew) for (const entry of await entriesOf(options, fileSystem)) await remove(fileSystem, entry)
    throw error
  }
  await directory.close()
  return { ...backup, members, membersFrom: source, groupsBeforeGap: groups.names }
}

/** Throws `BACKUP_REFUSED` if this build could not run the restored node. */
export function checkSupported(
  path: string,
  { featureLevel }: VerifiedBackup,
  parts: Pick<BrokerParts, 'moreFeatures'>,
): void {
  const supported = supportedLevelOf(featuresOf(parts))
  if (featureLevel <= supported) return
  throw refused(
    `${path} is at feature level ${featureLevel}, but this build supports only level ${supported}; use the newer build, or a ` +
      'backup from before the upgrade was finalized',
  )
}

async function remove(fileSystem: FileSystem, path: string): Promise<void> {
  const isDirectory = (await fileSystem.stat(path))?.isDirectory === true
  await (isDirectory ? fileSystem.removeDirectory(path) : fileSystem.unlink(path))
}

async function checkEmpty(options: BrokerOptions, fileSystem: FileSystem): Promise<void> {
  const [entry] = await entriesOf(options, fileSystem)
  if (entry !== undefined) {
    throw refused(`the data directory is not empty: it contains ${entry}; move its contents away`)
  }
}

/** The contents of the node's directories, other than the directories themselves, which may be mount points. */
export async function entriesOf(
  { storePathRootDir, storePathCommitLog }: BrokerOptions,
  fileSystem: FileSystem,
): Promise<string[]> {
  const entries: string[] = []
  for (const directory of [storePathRootDir, storePathCommitLog]) {
    const names = (await fileSystem.stat(directory)) === undefined ? [] : await fileSystem.readdir(directory)
    for (const name of names) if (name !== LOST_AND_FOUND) entries.push(join(directory, name))
  }
  return entries.filter((entry) => relative(entry, storePathCommitLog) !== '')
}

async function fill(
  directory: DataDirectory,
  backup: VerifiedBackup,
  members: Membership,
  { path, options, parts, groups }: RestoreDeps & { readonly groups: GroupsWithOffsets },
  read: (sink: BackupSink) => Promise<VerifiedBackup>,
): Promise<void> {
  const clusterId = clusterIdOf(backup, members)
  let state: NodeState | undefined = undefined
  let failure: Error | undefined
  const fail = (error: Error): void => {
    failure ??= error
    state?.abortRetries()
  }
  const tables = untouchedTables([groups.table])
  state = await openNodeState(directory, {
    options,
    parts,
    tables,
    onDiskFull: (isFull) => isFull && fail(refused(`the disk of ${options.storePathCommitLog} is full`)),
    onCorruption: () => undefined,
    fatal: fail,
  })
  const opened = state
  const { log, stableStore } = state
  try {
    // Until the end, the node counts as not synchronized, so it cannot vote or lead if the restore is killed.
    const hardState = { vote: null, isSynced: false, trusted: true, clusterId }
    const { checksum } = await read({
      async snapshot({ startIndex: index, startTerm: term, snapshotBytes: byteLength }, chunks) {
        await stableStore.save({ ...hardState, term })
        await directory.join(clusterId)
        const membership = { index, membership: withoutEmpty({ ...members, clusterId }) }
        await opened.installSnapshot({ start: { index, term }, membership, byteLength }, chunks)
      },
      frames(frames) {
        for (const frame of frames) {
          groups.add(frame, tables.lastAppliedIndex)
          append(log, frame)
        }
        return log.flush()
      },
    })
    if (checksum !== backup.checksum) throw refused(`${path} changed during the restore`)
    // The backup lacks what the old group acknowledged after it, so the first leader must declare an unbounded loss.
    await appendCommand(log, lossCommands.early({ term: log.end.term, maxBytes: Infinity }))
    await demandGap(log)
    await stableStore.save({ ...hardState, term: log.end.term, isSynced: true })
  } catch (error) {
    await state.abandon()
    throw failure ?? error
  }
  await state.close()
  if (failure !== undefined) throw failure
}

function append(log: CommitLog, frame: Buffer): void {
  const kind = frameKind(frame, 0)
  rechainFrame(frame, log.end.crc, kind === FrameKind.membership ? FrameKind.empty : kind)
  const index = frameIndex(frame, 0)
  const entry = { first: index, last: index }
  log.appendFrames({ ...entry, bytes: [frame] }, [{ ...entry, term: frameTerm(frame, 0) }])
}

function clusterIdOf({ checksum }: VerifiedBackup, { voters }: Membership): string {
  return createHash('sha256').update(`${checksum} ${voters.toSorted().join()}`).digest().toString('hex', 0, 16)
}
