/** Backs up a running broker group to an object store, by continuing its chain or by starting one. */
import type { ExternalMessages } from '../../broker/foundation/maintenance/backups.ts'
import { leaderAddress } from '../../client/admin/base/connection.ts'
import { readStatus } from '../../client/admin/base/node-statuses.ts'
import { Admin } from '../../client/index.ts'
import { commandWord } from '../../lib/command-word.ts'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import type { BackupHeader } from './backup-file.ts'
import {
  type Chain,
  type ChainObject,
  chainName,
  tagOfChain,
  tagOfClusterId,
  inLogOrder,
  isSnapshot,
  latestOf,
  newObject,
  spansOf,
} from './chain.ts'
import { backupsOf, type GroupBackups, recordBackups } from './chain-index.ts'
import { backupErrors, damaged } from './errors.ts'
import { knownStores, recordStore } from './known-stores.ts'
import { type ChainAccess, ChainReader, isObjectDamage, openObject } from './read-chain.ts'
import { type Download, download, type DownloadDeps } from './take-backup.ts'

export interface ExtendChainDeps extends DownloadDeps, ChainAccess {
  /** Whether to continue the latest chain. If false, a new chain is started. */
  readonly isIncremental: boolean
  /** The name under which the group remembers the store (`storeNameOf`). */
  readonly storeName: string
  /** Fails if the store has no backup of the group, even if the group does not remember the store. */
  readonly requiresExisting?: boolean
  /** Called when an incremental backup has to start a new chain. */
  readonly onNewChain?: (reason: string) => void
  readonly logObjectBytes?: number
}

export interface ChainBackup extends ExternalMessages {
  readonly broker: string
  readonly chain: string
  readonly isNewChain: boolean
  /** The latest time to which the chain can now be restored, and the commit index at that time. */
  readonly createdMs: number
  readonly index: number
  /** What was added to the store. */
  readonly bytes: number
}

/** Where a chain ends, and its latest snapshot. */
interface Cursor {
  readonly chain: string
  readonly end: BackupHeader
  readonly snapshot: BackupHeader
}

/** An interrupted run loses at most one object. */
const LOG_OBJECT_BYTES = 256 * 1024 * 1024

const endOffsetOf = ({ startOffset, logBytes }: BackupHeader): number => startOffset + logBytes

/**
 * Each object is read back before the next is written, and at the end one store must have them all. Rejects with
 * `BACKUP_*`, `CLIENT_*` or `OBJECT_*`.
 */
export async function extendChain(deps: ExtendChainDeps): Promise<ChainBackup> {
  const { connection, passphrase, onNewChain, logObjectBytes: maxLogBytes = LOG_OBJECT_BYTES } = deps
  const broker = deps.group.brokerName
  const { storeName } = deps
  const { clusterId } = await readStatus(new Admin(connection), leaderAddress(deps.group))
  // The tag distinguishes a group from its restored copies, which have the same name.
  const tag = tagOfClusterId(clusterId)
  const known = await knownStores(connection, deps.group)
  const { chains } = await backupsOf(deps, broker)
  if (chains.length === 0 && (deps.requiresExisting === true || known.has(storeName))) {
    const forget = `. If the earlier backups are gone for good, run raftmq backup forget ${commandWord(storeName)} --broker ${commandWord(broker)}`
    throw backupErrors.create(
      'BACKUP_NOT_FOUND',
      `${deps.store.url} has no backup of ${broker}; check that it is mounted, and is the right store${known.has(storeName) ? forget : ''}`,
    )
  }
  let cursor = deps.isIncremental ? await resume(deps, chains, tag) : undefined
  const written: ChainObject[] = []
  let isNewChain = false
  let needsSnapshot = false
  let hasSnapshot = false
  let bytes = 0
  /** The moments of this run that the log has not reached yet. */
  let moments: BackupHeader[] = []

  const store = async ({ header, logStartOffset, encode }: Download): Promise<ChainObject> => {
    const isSnapshotNow = header.snapshotBytes > 0
    const reason = cursor && isSnapshotNow ? breakOf(cursor, header, needsSnapshot) : undefined
    if (reason !== undefined && isNewChain) {
      throw backupErrors.create('BACKUP_REFUSED', `${reason}, which this backup had only just started; run it again`)
    }
    if (reason !== undefined) onNewChain?.(reason)
    if (cursor === undefined || reason !== undefined) {
      cursor = { chain: chainName(header.createdMs, tag), end: header, snapshot: header }
      isNewChain = true
      moments = []
    } else cursor = isSnapshotNow ? { ...cursor, snapshot: header } : { ...cursor, end: header }
    // Ask for a newer snapshot once retention has deleted more log since the last snapshot than that snapshot's size.
    // Restores can then skip that log, and prunes can delete it. With this rule, snapshots never make up most of what
    // is transferred.
    hasSnapshot ||= isSnapshotNow
    needsSnapshot = !hasSnapshot && logStartOffset - cursor.snapshot.startOffset > cursor.snapshot.snapshotBytes
    moments.push(header)
    return put(deps, newObject(header, cursor.chain), encode({ ...header, chain: cursor.chain, isIndexed: true }))
  }

  // The leader is looked up for each object, so that a long run continues after an election.
  for (let group = deps.group; ; group = await connection.brokerOf(broker)) {
    const end = needsSnapshot ? undefined : cursor?.end
    const selection = end ? { afterOffset: endOffsetOf(end), afterCrc: end.crc, maxLogBytes } : { maxLogBytes: 0 }
    const object = await download({ ...deps, group }, selection, passphrase, store)
    await readBack(deps, object)
    written.push(object)
    bytes += object.bytes
    // A new snapshot is restorable only once the log has reached it. Forget the earlier moments, so that reaching one
    // of them does not end the run.
    if (isSnapshot(object)) moments = moments.slice(-1)
    const reached = moments.findLast(({ commitIndex }) => commitIndex <= object.index)
    if (reached === undefined || needsSnapshot) continue
    const backup = {
      broker,
      chain: object.chain,
      isNewChain,
      createdMs: reached.createdMs,
      index: reached.commitIndex,
      bytes,
      externalMessages: reached.externalMessages,
      externalStore: reached.externalStore,
    }
    const stored = await backupsOf(deps, broker)
    checkStored(deps, stored, backup, written, chains)
    await recordBackups(deps, stored)
    const own = stored.chains.filter(({ name }) => tagOfChain(name) === tag).flatMap(({ objects }) => objects)
    const sinceMs = own.reduce((oldest, each) => Math.min(oldest, isSnapshot(each) ? each.createdMs : oldest), Infinity)
    if (known.get(storeName) !== sinceMs) {
      await recordStore(connection, broker, storeName, sinceMs)
    }
    return backup
  }
}

/**
 * An object can be written and read back in a directory that is not mounted, or in a bucket that was replaced. So one
 * listing must have the objects of this run, all that a restore of it needs, and something of what the store had
 * `before`.
 */
function checkStored(
  { store }: ChainAccess,
  { chains }: GroupBackups,
  { chain, index }: ChainBackup,
  written: readonly ChainObject[],
  before: readonly Chain[],
): void {
  const sizes = new Map(chains.flatMap(({ objects }) => objects.map(({ key, bytes }) => [key, bytes] as const)))
  const isStored = ({ key, bytes }: ChainObject): boolean => sizes.get(key) === bytes
  const isRestorable = chains
    .filter(({ name }) => name === chain)
    .flatMap(spansOf)
    .some((span) => span.index >= index && span.objects.some((each) => isSnapshot(each) && each.commitIndex <= index))
  const isSameStore = before.length === 0 || before.some(({ objects }) => objects.some(isStored))
  if (isRestorable && isSameStore && written.every(isStored)) return
  throw damaged(
    `${store.url}, chain ${chain},`,
    'objects vanished during the backup; check that the store is mounted, and run it again',
  )
}

/** Finds the end of the group's latest chain, or reports why it cannot be continued. */
async function resume(deps: ExtendChainDeps, chains: readonly Chain[], tag: string): Promise<Cursor | undefined> {
  const { store, onNewChain } = deps
  const broker = deps.group.brokerName
  const startNewChain = (reason: string): undefined => {
    onNewChain?.(reason)
  }
  // The chain that was started last, even if a concurrent run has since extended one that it was meant to replace.
  const own = chains.filter(({ name }) => tagOfChain(name) === tag)
  const { latest, rival = latest } = latestOf(own.flatMap(({ objects }) => objects.toSorted(inLogOrder)[0] ?? [])) ?? {}
  const chain = own.find(({ name }) => name === rival?.chain)
  if (chain === undefined && chains.length === 0) return startNewChain(`${store.url} has no backup of ${broker}`)
  if (chain === undefined) return startNewChain(`${broker} was restored or replaced after its backups in ${store.url}`)
  const span = spansOf(chain).at(-1)
  const snapshot = span?.objects.findLast(isSnapshot)
  const end = span?.objects.findLast(({ index }) => index === span.index)
  if (snapshot === undefined || end === undefined) return startNewChain(`objects of chain ${chain.name} are missing`)
  try {
    return { chain: chain.name, snapshot: (await openObject(deps, snapshot))[1], end: (await openObject(deps, end))[1] }
  } catch (error) {
    if (isObjectDamage(error)) return startNewChain(errorMessage(error))
    if (errorCode(error) !== 'BACKUP_PASSPHRASE') throw error
    // A mistyped passphrase must not start a chain that nobody can read.
    const message = `${errorMessage(error)}. To change the passphrase, start a new chain: omit --incremental once`
    throw backupErrors.create('BACKUP_PASSPHRASE', message)
  }
}

/**
 * Why a snapshot cannot be added to the chain, or undefined if it can. The node sends a snapshot without being asked if
 * its log does not have the end of the chain.
 */
function breakOf(
  { chain, end, snapshot }: Cursor,
  { startOffset }: BackupHeader,
  wasAsked: boolean,
): string | undefined {
  if (startOffset > endOffsetOf(end)) return `retention has deleted the entries that follow chain ${chain}`
  if (!wasAsked || startOffset < snapshot.startOffset) return `the log of the group no longer continues chain ${chain}`
  return undefined
}

async function put(
  { store, signal }: ChainAccess,
  object: Omit<ChainObject, 'bytes'>,
  chunks: AsyncIterable<Buffer>,
): Promise<ChainObject> {
  let bytes = 0
  async function* counted(): AsyncGenerator<Buffer> {
    for await (const chunk of chunks) {
      bytes += chunk.length
      yield chunk
    }
  }
  await store.put(object.key, counted(), { signal })
  return { ...object, bytes }
}

async function readBack(deps: ExtendChainDeps, object: ChainObject): Promise<void> {
  try {
    await new ChainReader(deps, [object], deps.progress?.('verifying')).read(object)
  } catch (error) {
    // A damaged object must not stay, because the next run would continue after it.
    if (isObjectDamage(error) || errorCode(error) === 'BACKUP_PASSPHRASE') await deps.store.delete(object.key)
    throw error
  }
}
