/**
 * A node's data folder: who works on it, whose it is, and whether it was left in order.
 *
 *     lock         the operating-system lock (`directory-lock.ts`)
 *     identity     whose it is (slot file): JSON {"format":1,"nodeId":…,"group":…,"clusterId":…|null}
 *     clean        left in order: JSON {"end":[offset,index,term,crc,timestampMs],"crc":…}; taken away before anything is
 *                  written
 *     anew         it begins anew at the next start (`archived-data.ts`)
 */
import { crc32 } from 'node:zlib'
import { assert } from '../../lib/assert.ts'
import { errorCode } from '../../lib/errors.ts'
import { storeErrors } from '../common/errors.ts'
import { type DiskSpace, type FileSystem, type FolderLock, readFile } from '../fs/file-system.ts'
import { isLeftForNew, leaveForNew, moveFormer } from './archived-data.ts'
import { givenBy } from '../fs/tolerant-read.ts'
import { LACK_OF_ROOM } from '../fs/resource-retry.ts'
import { type LogPosition, asPosition, positionFields } from '../common/log-position.ts'
import { segmentOffset } from '../segment/segment.ts'
import { SlotFile } from '../fs/slot-file.ts'

/** Of everything in the folder: raised when an older version could no longer read it. */
const FOLDER_FORMAT = 1

export interface FolderOwner {
  readonly nodeId: string
  readonly group: string
}

export interface FolderDeps {
  readonly fileSystem: FileSystem
  readonly path: string
  /** Where the segments lie, when not in `commitlog` of the folder (RocketMQ storePathCommitLog). */
  readonly segmentFolder?: string | undefined
  readonly owner: FolderOwner
}

interface Identity {
  readonly format: number
  readonly nodeId: string
  readonly group: string
  readonly clusterId: string | null
}

export class DataFolder {
  readonly fileSystem: FileSystem
  readonly path: string
  readonly #deps: FolderDeps
  readonly #slots: SlotFile
  readonly #lock: FolderLock
  #identity: Identity | undefined
  #wasLeftInOrder = false
  /** One save after the other: joining may be asked for again while it is under way. */
  #saving: Promise<void> = Promise.resolve()

  private constructor(deps: FolderDeps, lock: FolderLock, slots: SlotFile, identity: Identity | undefined) {
    this.fileSystem = deps.fileSystem
    this.path = deps.path
    this.#deps = deps
    this.#lock = lock
    this.#slots = slots
    this.#identity = identity
  }

  /**
   * Takes the folder, making it when it is not there. Throws `STORE_LOCKED`, `STORE_FOREIGN_FOLDER`,
   * `STORE_NAMELESS_LOG`, `STORE_NEWER_FORMAT`, `STORE_SLOTS_CORRUPT`, or what the disk says.
   */
  static async open(deps: FolderDeps): Promise<DataFolder> {
    await deps.fileSystem.mkdir(deps.path)
    const lock = await lockAll(deps)
    try {
      await moveFormer(deps.fileSystem, foldersOf(deps))
      const isNameless = (await SlotFile.peek(deps.fileSystem, `${deps.path}/identity`)) === undefined
      if (isNameless) await refuseLogOfOthers(deps)
      const slots = await SlotFile.open(deps.fileSystem, `${deps.path}/identity`)
      try {
        const identity = slots.value === undefined ? undefined : decodeIdentity(slots.value, deps)
        return new DataFolder(deps, lock, slots, identity)
      } catch (error) {
        await slots.close()
        throw error
      }
    } catch (error) {
      await lock.release()
      throw error
    }
  }

  /** Whose the folder at `path` is, without taking it; undefined where none was begun. Throws `STORE_SLOTS_CORRUPT`. */
  static async ownerOf(fileSystem: FileSystem, path: string): Promise<FolderOwner | undefined> {
    const value = await SlotFile.peek(fileSystem, `${path}/identity`)
    if (value === undefined || (await isLeftForNew(fileSystem, path))) return undefined
    const fields: unknown = JSON.parse(value.toString())
    return { nodeId: String(field(fields, 'nodeId')), group: String(field(fields, 'group')) }
  }

  /** Room where the folder lies, and where the log's segments do: they may have a disk of their own. */
  async space(): Promise<{ readonly data: DiskSpace; readonly log: DiskSpace }> {
    const { path, segmentFolder = path } = this.#deps
    return { data: await this.fileSystem.space(path), log: await this.fileSystem.space(segmentFolder) }
  }

  /** Nothing was ever acknowledged out of it: it was not begun, or its making did not end. */
  get isNew(): boolean {
    return this.#identity === undefined
  }

  /** Null until the node has joined a cluster. */
  get clusterId(): string | null {
    return this.#identity?.clusterId ?? null
  }

  /** The folder's files are made: from now on each of them must be there. */
  async begun(): Promise<void> {
    assert(this.isNew, 'a folder is begun once')
    await this.fileSystem.fsyncFolder(this.path)
    await this.#save({ format: FOLDER_FORMAT, ...this.#deps.owner, clusterId: null })
  }

  /** Joins a cluster, for good. Throws `STORE_FOREIGN_FOLDER` when the folder belongs to another one. */
  join(clusterId: string): Promise<void> {
    const joined = this.#saving.then(async () => {
      const identity = this.#identity
      assert(identity !== undefined, 'a folder is begun before it joins')
      if (identity.clusterId === clusterId) return
      if (identity.clusterId !== null) throw foreign(this.path, 'cluster', identity.clusterId, clusterId)
      await this.#save({ ...identity, clusterId })
    })
    this.#saving = joined.catch(() => undefined)
    return joined
  }

  /** Whether the last stop was in order: known once the marker was taken. */
  get wasLeftInOrder(): boolean {
    return this.#wasLeftInOrder
  }

  /** Reads the marker of an orderly stop and takes it away, durably. Undefined when the last stop was none. */
  async takeCleanMarker(): Promise<LogPosition | undefined> {
    const path = `${this.path}/clean`
    const bytes = await readFile(this.fileSystem, path, givenBy)
    if (bytes === undefined) return undefined
    await this.fileSystem.unlink(path)
    await this.fileSystem.fsyncFolder(this.path)
    const marker = decodeMarker(bytes)
    this.#wasLeftInOrder = marker !== undefined
    return marker
  }

  /** Everything is durable, the log ends at `end`: the next start need not look. On a full disk it looks for itself. */
  async leaveCleanMarker(end: LogPosition): Promise<void> {
    try {
      await this.#writeCleanMarker(end)
    } catch (error) {
      if (!LACK_OF_ROOM.has(errorCode(error) ?? '')) throw error
    }
  }

  /** The next start begins with an empty folder, and keeps what was here (`archived-data.ts`). */
  async leaveForNew(): Promise<void> {
    await leaveForNew(this.fileSystem, foldersOf(this.#deps))
  }

  /** Lets the folder go. */
  async close(): Promise<void> {
    await this.#saving
    await this.#slots.close()
    await this.#lock.release()
  }

  async #writeCleanMarker(end: LogPosition): Promise<void> {
    const fields = JSON.stringify(positionFields(end))
    const file = await this.fileSystem.open(`${this.path}/clean`, 'create')
    try {
      await file.truncate(0)
      await file.writev([Buffer.from(JSON.stringify({ end: positionFields(end), crc: crc32(Buffer.from(fields)) }))], 0)
      await file.fdatasync()
    } finally {
      await file.close()
    }
    await this.fileSystem.fsyncFolder(this.path)
  }

  async #save(identity: Identity): Promise<void> {
    await this.#slots.save(Buffer.from(JSON.stringify(identity)))
    this.#identity = identity
  }
}

/**
 * With the folder that of the segments, where it lies elsewhere: a file may name another node's, and two that begin there together
 * would take the log from each other.
 */
async function lockAll({ fileSystem, path, segmentFolder }: FolderDeps): Promise<FolderLock> {
  const own = await fileSystem.lock(path)
  if (segmentFolder === undefined || isWithin(path, segmentFolder)) return own
  try {
    const segments = await fileSystem.lock(segmentFolder)
    return {
      async release() {
        try {
          await segments.release()
        } finally {
          await own.release()
        }
      },
    }
  } catch (error) {
    await own.release()
    throw error
  }
}

const isWithin = (folder: string, path: string): boolean => path === folder || path.startsWith(`${folder}/`)

function foldersOf({ path, segmentFolder }: FolderDeps): readonly string[] {
  return segmentFolder === undefined ? [path] : [path, segmentFolder]
}

function decodeIdentity(value: Buffer, { path, owner }: FolderDeps): Identity {
  const fields: unknown = JSON.parse(value.toString())
  const format = field(fields, 'format')
  if (typeof format !== 'number' || format > FOLDER_FORMAT) {
    throw storeErrors.create(
      'STORE_NEWER_FORMAT',
      `${path} has format ${String(format)}, this version knows ${FOLDER_FORMAT}`,
    )
  }
  const nodeId = String(field(fields, 'nodeId'))
  const group = String(field(fields, 'group'))
  const clusterId = field(fields, 'clusterId')
  if (nodeId !== owner.nodeId) {
    const way =
      clusterId === null ? '; it never was in a group: if its file named a wrong id before, delete the folder' : ''
    throw foreign(path, 'node', nodeId, `${owner.nodeId} (dLegerSelfId of its file)${way}`)
  }
  if (group !== owner.group) {
    const source = 'dLegerGroup or brokerName of its file, else the name of the host, which may be another one now'
    throw foreign(path, 'group', group, `${owner.group} (${source})`)
  }
  return { format, nodeId, group, clusterId: typeof clusterId === 'string' ? clusterId : null }
}

/**
 * A log without an identity is that of a broker of RocketMQ, or the identity got lost: beginning anew would empty it.
 * Between the making of our log and that of its identity no byte is written to a segment.
 */
async function refuseLogOfOthers({ fileSystem, path, segmentFolder = `${path}/commitlog` }: FolderDeps): Promise<void> {
  if ((await fileSystem.stat(segmentFolder))?.isFolder !== true) return
  for (const name of await fileSystem.readdir(segmentFolder)) {
    const file = await fileSystem.stat(`${segmentFolder}/${name}`)
    if (segmentOffset(name) === undefined || file === undefined || file.size === 0) continue
    throw storeErrors.create(
      'STORE_NAMELESS_LOG',
      `${segmentFolder} holds a CommitLog, and ${path} has no identity: it is the store of a broker of RocketMQ, or its ` +
        'file identity got lost; nothing was touched',
    )
  }
}

function field(fields: unknown, name: string): unknown {
  return typeof fields === 'object' && fields !== null ? Reflect.get(fields, name) : undefined
}

function foreign(path: string, what: string, theirs: string, ours: string): Error {
  return storeErrors.create('STORE_FOREIGN_FOLDER', `${path} belongs to ${what} ${theirs}, not to ${ours}`)
}

function decodeMarker(bytes: Buffer): LogPosition | undefined {
  try {
    const fields: unknown = JSON.parse(bytes.toString())
    if (typeof fields !== 'object' || fields === null || !('end' in fields) || !('crc' in fields)) return undefined
    if (crc32(Buffer.from(JSON.stringify(fields.end))) !== fields.crc) return undefined
    return asPosition(fields.end)
  } catch {
    // Torn: as good as none.
    return undefined
  }
}
