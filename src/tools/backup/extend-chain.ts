/** Backs up a running broker group to an object store, by continuing its chain or by starting one. */
import type { BrokerGroup } from '../../client/core/topic-route.ts'
import { leaderAddress } from '../../client/admin/base/connection.ts'
import { Admin } from '../../client/index.ts'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import type { BackupHeader } from './backup-file.ts'
import {
  type ChainObject,
  chainName,
  groupTag,
  groupTagOf,
  isSnapshot,
  listChains,
  newObject,
  spansOf,
} from './chain.ts'
import { backupErrors } from './errors.ts'
import { type ChainAccess, ChainReader, isObjectDamage, openObject } from './read-chain.ts'
import { type Download, download, type DownloadDeps } from './take-backup.ts'

export interface ExtendChainDeps extends DownloadDeps, ChainAccess {
  /** Otherwise a new chain is started. */
  readonly isIncremental: boolean
  /** Called when an incremental backup has to start a new chain. */
  readonly onNewChain?: (reason: string) => void
  readonly logObjectBytes?: number
}

export interface ChainBackup {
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

/** Each object is read back before the next is written. Rejects with `BACKUP_*`, `CLIENT_*` or `OBJECT_*`. */
export async function extendChain(deps: ExtendChainDeps): Promise<ChainBackup> {
  const { connection, passphrase, onNewChain, logObjectBytes: maxLogBytes = LOG_OBJECT_BYTES } = deps
  const broker = deps.group.brokerName
  const tag = await tagOfGroup(deps, deps.group)
  let cursor = deps.isIncremental ? await resume(deps, broker, tag) : undefined
  let [isNewChain, needsSnapshot, hasSnapshot, bytes] = [false, false, false, 0]
  /** The moments of this run that the log has not reached yet. */
  let moments: BackupHeader[] = []

  const store = async ({ header, logStartOffset, encode }: Download): Promise<ChainObject> => {
    const isSnapshotNow = header.snapshotBytes > 0
    const reason = cursor && isSnapshotNow ? breakOf(cursor, header, needsSnapshot) : undefined
    if (reason !== undefined && isNewChain)
      throw backupErrors.create('BACKUP_REFUSED', `${reason}, which this backup had only just started; run it again`)
    if (reason !== undefined) onNewChain?.(reason)
    if (cursor === undefined || reason !== undefined) {
      cursor = { chain: chainName(header.createdMs, tag), end: header, snapshot: header }
      ;[isNewChain, moments] = [true, []]
    } else cursor = isSnapshotNow ? { ...cursor, snapshot: header } : { ...cursor, end: header }
    // A newer snapshot lets restores skip, and prunes delete, the log that retention has deleted. It is worth its size once that
    // log is larger, so snapshots never make up most of what is transferred.
    hasSnapshot ||= isSnapshotNow
    needsSnapshot = !hasSnapshot && logStartOffset - cursor.snapshot.startOffset > cursor.snapshot.snapshotBytes
    moments.push(header)
    return put(deps, newObject(header, cursor.chain), encode({ ...header, chain: cursor.chain }))
  }

  // The leader is looked up for each object, so that a long run continues after an election.
  for (let group = deps.group; ; group = await connection.brokerOf(broker)) {
    const end = needsSnapshot ? undefined : cursor?.end
    const selection = end ? { afterOffset: endOffsetOf(end), afterCrc: end.crc, maxLogBytes } : { maxLogBytes: 0 }
    const object = await download({ ...deps, group }, selection, passphrase, store)
    await readBack(deps, object)
    bytes += object.bytes
    // A snapshot counts only when the log has reached it, so the moments before it do not end the run.
    if (isSnapshot(object)) moments = moments.slice(-1)
    const reached = moments.findLast(({ commitIndex }) => commitIndex <= object.index)
    if (reached !== undefined && !needsSnapshot)
      return {
        broker,
        chain: object.chain,
        isNewChain,
        createdMs: reached.createdMs,
        index: reached.commitIndex,
        bytes,
      }
  }
}

/** Tells a group from its restored copies, which have the same name. */
async function tagOfGroup({ connection }: DownloadDeps, group: BrokerGroup): Promise<string> {
  const runtime = await new Admin(connection).runtimeInfo(leaderAddress(group))
  return groupTagOf(runtime.get('raftmq.clusterId') ?? '')
}

/** Finds the end of the group's latest chain, or reports why it cannot be continued. */
async function resume(deps: ExtendChainDeps, broker: string, tag: string): Promise<Cursor | undefined> {
  const { store, signal, onNewChain } = deps
  const startNewChain = (reason: string): undefined => {
    onNewChain?.(reason)
  }
  const chains = await listChains(store, { broker, signal })
  const chain = chains.findLast((each) => groupTag(each) === tag)
  if (chain === undefined && chains.length === 0) return startNewChain(`${store.url} has no backup of ${broker}`)
  if (chain === undefined) return startNewChain(`${broker} was restored or replaced after its backups in ${store.url}`)
  const span = spansOf(chain).at(-1)
  const [snapshot, end] = [
    span?.objects.findLast(isSnapshot),
    span?.objects.findLast(({ index }) => index === span.index),
  ]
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

/** Why a snapshot cannot join the chain. The node sends one unasked if it does not have the end of the chain. */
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
