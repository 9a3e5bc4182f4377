/**
 * A node's data directory: its lock, its owner and its shutdown state.
 *
 *     lock         the operating-system lock (`directory-lock.ts`)
 *     identity     the owner (slot file): JSON {"format":2,"nodeId":…,"group":…,"clusterId":…|null,"featureLevel":…}
 *     manifest     what the other files must be (`manifest.ts`)
 *     clean        clean-shutdown marker: JSON {"end":[offset,index,term,crc,timestampMs],"crc":…,"trust":sequence};
 *                  removed before the first write
 *     migration-incomplete  `raftmq migrate` has not finished, so only it may open the directory
 *     archive-pending  archive the data at the next start (`archived-data.ts`)
 */
import { crc32 } from 'node:zlib'
import { allows, MINIMUM_LEVEL } from '../../domain/feature-levels.ts'
import { assert } from '../../lib/assert.ts'
import { either, type Guarded, isCount, isString, literal, maybe, shape } from '../../lib/guards.ts'
import { storeErrors, withRemedy } from '../common/errors.ts'
import { type DiskSpace, type FileSystem, type DirectoryLock, readFile, writeFile } from '../fs/file-system.ts'
import { isMarkedForArchiving, markForArchiving, archiveIfMarked } from './archived-data.ts'
import { Manifest } from './manifest.ts'
import { rejectRocketMqStore } from '../fs/rocketmq-store.ts'
import { tolerantReader } from '../fs/tolerant-read.ts'
import { throwUnlessExhausted } from '../fs/resource-retry.ts'
import { type LogPosition, isPositionFields, positionFields, positionOf } from '../common/log-position.ts'
import { segmentOffset } from '../segment/segment.ts'
import { parseSlot, SlotFile } from '../fs/slot-file.ts'
import { withSlashes } from '../../lib/platform.ts'

/** Changes belong to a feature level, which the identity records. */
const DIRECTORY_FORMAT = 2

export const MIGRATION_MARKER = 'migration-incomplete'

export interface DirectoryOwner {
  readonly nodeId: string
  readonly group: string
}

export interface DataDirectoryDeps {
  readonly fileSystem: FileSystem
  readonly path: string
  /** The segment directory, if it is not `commitlog` in the data directory (RocketMQ storePathCommitLog). */
  readonly segmentDirectory?: string | undefined
  readonly owner: DirectoryOwner
  /** The highest feature level that this build supports. Default `MINIMUM_LEVEL`. */
  readonly supportedLevel?: number | undefined
  /** Set by the migration that is filling the directory. */
  readonly isMigrating?: boolean | undefined
}

const isIdentity = shape({
  format: isCount,
  nodeId: isString,
  group: isString,
  clusterId: either(isString, literal(null)),
  featureLevel: isCount,
})
type Identity = Guarded<typeof isIdentity>

export class DataDirectory {
  readonly fileSystem: FileSystem
  readonly path: string
  readonly manifest: Manifest
  readonly #deps: DataDirectoryDeps
  readonly #slots: SlotFile
  readonly #lock: DirectoryLock
  #identity: Identity | undefined
  #wasShutDownCleanly = false
  /** Serializes saves, because they may be requested concurrently. */
  #saving: Promise<void> = Promise.resolve()

  private constructor(deps: DataDirectoryDeps, lock: DirectoryLock, slots: SlotFile, identity: Identity | undefined) {
    this.fileSystem = deps.fileSystem
    this.path = deps.path
    this.manifest = new Manifest(deps.fileSystem, `${deps.path}/manifest`)
    this.#deps = deps
    this.#lock = lock
    this.#slots = slots
    this.#identity = identity
  }

  /**
   * Locks and opens the directory, creating it if necessary. Throws `STORE_ROCKETMQ`, `STORE_LOCKED`,
   * `STORE_WRONG_OWNER`, `STORE_IDENTITY_MISSING`, `STORE_NEWER_FORMAT`, `STORE_SLOTS_CORRUPT` or
   * a file system error.
   */
  static async open(deps: DataDirectoryDeps): Promise<DataDirectory> {
    // Locking writes to the directory, so one that is not this node's must be rejected first.
    await inspect(deps)
    await deps.fileSystem.mkdir(deps.path)
    const lock = await lockAll(deps)
    try {
      await archiveIfMarked(deps.fileSystem, directoriesOf(deps))
      // Another process may have changed the directory before it was locked.
      await checkIdentity(deps)
      const slots = await SlotFile.open(deps.fileSystem, `${deps.path}/identity`)
      try {
        const identity = slots.value === undefined ? undefined : decodeIdentity(slots.value, deps)
        const directory = new DataDirectory(deps, lock, slots, identity)
        if (allows(directory.featureLevel, 'manifest')) await directory.manifest.load()
        return directory
      } catch (error) {
        await slots.close()
        throw error
      }
    } catch (error) {
      await lock.release()
      throw error
    }
  }

  /**
   * Reads the owner without locking; undefined for an uninitialized directory. Throws `STORE_ROCKETMQ` or
   * `STORE_SLOTS_CORRUPT`.
   */
  static async ownerOf(fileSystem: FileSystem, path: string): Promise<DirectoryOwner | undefined> {
    await rejectRocketMqStore(fileSystem, path)
    const value = await peekIdentity(fileSystem, path)
    if (value === undefined || (await isMarkedForArchiving(fileSystem, path))) return undefined
    const fields: unknown = JSON.parse(value.toString())
    return { nodeId: String(field(fields, 'nodeId')), group: String(field(fields, 'group')) }
  }

  /** Disk space for the data directory and for the segments, which may be on a separate disk. */
  async space(): Promise<{ readonly data: DiskSpace; readonly log: DiskSpace }> {
    const { path, segmentDirectory = path } = this.#deps
    return { data: await this.fileSystem.space(path), log: await this.fileSystem.space(segmentDirectory) }
  }

  /** True until initialization has completed. Nothing has been acknowledged from a new directory. */
  get isNew(): boolean {
    return this.#identity === undefined
  }

  /** Null until the node has joined a cluster. */
  get clusterId(): string | null {
    return this.#identity?.clusterId ?? null
  }

  /** Completes initialization. From now on a missing file is an error. */
  async markInitialized(): Promise<void> {
    assert(this.isNew, 'the directory is already initialized')
    await this.fileSystem.fsyncDirectory(this.path)
    await this.#save({ format: DIRECTORY_FORMAT, ...this.#deps.owner, clusterId: null, featureLevel: MINIMUM_LEVEL })
  }

  /** Records the cluster id permanently. Throws `STORE_WRONG_OWNER` if the directory belongs to another cluster. */
  join(clusterId: string): Promise<void> {
    return this.#update((identity) => {
      if (identity.clusterId === clusterId) return identity
      if (identity.clusterId !== null) throw wrongOwnerError(this.path, 'cluster', identity.clusterId, clusterId)
      return { ...identity, clusterId }
    })
  }

  /**
   * The feature level that the identity records. A file in the format of a higher level must not be written before this
   * is raised, because an earlier build would still open the directory.
   */
  get featureLevel(): number {
    return this.#identity?.featureLevel ?? MINIMUM_LEVEL
  }

  /** Permanently makes builds that do not support `featureLevel` refuse the directory. */
  raiseFeatureLevel(featureLevel: number): Promise<void> {
    return this.#update(async (identity) => {
      if (featureLevel <= identity.featureLevel) return identity
      // From that level on, a missing manifest is damage.
      if (allows(featureLevel, 'manifest')) await this.manifest.create()
      return { ...identity, featureLevel }
    })
  }

  #update(change: (identity: Identity) => Identity | Promise<Identity>): Promise<void> {
    const updated = this.#saving.then(async () => {
      assert(this.#identity !== undefined, 'the directory must be initialized before its identity changes')
      const identity = await change(this.#identity)
      if (identity !== this.#identity) await this.#save(identity)
    })
    this.#saving = updated.catch(() => undefined)
    return updated
  }

  /** Whether the last shutdown was clean. Valid after `takeCleanMarker`. */
  get wasShutDownCleanly(): boolean {
    return this.#wasShutDownCleanly
  }

  /** Reads and durably removes the clean-shutdown marker. Returns undefined after an unclean shutdown. */
  async takeCleanMarker(): Promise<LogPosition | undefined> {
    const path = `${this.path}/clean`
    const bytes = await readFile(this.fileSystem, path, tolerantReader)
    if (bytes === undefined) return undefined
    await this.fileSystem.unlink(path)
    await this.fileSystem.fsyncDirectory(this.path)
    const marker = decodeMarker(bytes, this.manifest.floorOf('trust').sequence)
    this.#wasShutDownCleanly = marker !== undefined
    return marker
  }

  /**
   * Records a clean shutdown with the log durable up to `end`. Skipped on a full disk; the next start then scans the
   * log.
   */
  async markCleanShutdown(end: LogPosition): Promise<void> {
    await this.#writeCleanMarker(end).catch(throwUnlessExhausted)
  }

  /** Makes the next start archive the data and begin with an empty directory (`archived-data.ts`). */
  async markForArchiving(): Promise<void> {
    await markForArchiving(this.fileSystem, directoriesOf(this.#deps))
  }

  /** Releases the lock. */
  async close(): Promise<void> {
    await this.#saving
    await this.manifest.close()
    await this.#slots.close()
    await this.#lock.release()
  }

  async #writeCleanMarker(end: LogPosition): Promise<void> {
    const fields = positionFields(end)
    const trust = allows(this.featureLevel, 'manifest') ? this.manifest.floorOf('trust').sequence : undefined
    const marker = JSON.stringify({ end: fields, crc: crc32(JSON.stringify(fields)), trust })
    await writeFile(this.fileSystem, `${this.path}/clean`, Buffer.from(marker))
    await this.fileSystem.fsyncDirectory(this.path)
  }

  async #save(identity: Identity): Promise<void> {
    await this.#slots.save(Buffer.from(JSON.stringify(identity)))
    this.#identity = identity
  }
}

/** Also locks a separate segment directory, which two misconfigured nodes could otherwise share. */
async function lockAll({ fileSystem, path, segmentDirectory }: DataDirectoryDeps): Promise<DirectoryLock> {
  const dataLock = await fileSystem.lock(path)
  if (segmentDirectory === undefined || isWithin(path, segmentDirectory)) return dataLock
  try {
    const segments = await fileSystem.lock(segmentDirectory)
    return {
      async release() {
        try {
          await segments.release()
        } finally {
          await dataLock.release()
        }
      },
    }
  } catch (error) {
    await dataLock.release()
    throw error
  }
}

const isWithin = (directory: string, path: string): boolean =>
  withSlashes(`${path}/`).startsWith(withSlashes(`${directory}/`))

function directoriesOf({ path, segmentDirectory }: DataDirectoryDeps): readonly string[] {
  return segmentDirectory === undefined ? [path] : [path, segmentDirectory]
}

function decodeIdentity(value: Buffer, { path, owner, supportedLevel = MINIMUM_LEVEL }: DataDirectoryDeps): Identity {
  const fields: unknown = JSON.parse(value.toString())
  const format = field(fields, 'format')
  const featureLevel = field(fields, 'featureLevel')
  if (format !== DIRECTORY_FORMAT) throw storeErrors.create('STORE_NEWER_FORMAT', `${path} has an unsupported format`)
  if (typeof featureLevel !== 'number' || featureLevel > supportedLevel) {
    throw storeErrors.create(
      'STORE_NEWER_FORMAT',
      `${path} is at feature level ${String(featureLevel)}, but this build supports only level ` +
        `${supportedLevel}, and left it unchanged. A finalized upgrade cannot be rolled back: run the newer build`,
    )
  }
  const identity = parseSlot(value, isIdentity, path)
  const { nodeId, group, clusterId } = identity
  if (nodeId !== owner.nodeId) {
    const hint =
      clusterId === null
        ? '; it has never joined a cluster, so delete the directory if the earlier id was a mistake'
        : ''
    throw wrongOwnerError(path, 'node', nodeId, `${owner.nodeId} (dLegerSelfId)${hint}`)
  }
  if (group !== owner.group) {
    const source = 'dLegerGroup, brokerName or by default the host name, which may have changed'
    throw wrongOwnerError(path, 'group', group, `${owner.group} (${source})`)
  }
  return identity
}

/** Rejects a directory that this node must not use. Only reads. */
async function inspect(deps: DataDirectoryDeps): Promise<void> {
  for (const directory of directoriesOf(deps)) await rejectRocketMqStore(deps.fileSystem, directory)
  // If the path is a file, let `mkdir` fail on it, which gives a clearer error.
  if ((await deps.fileSystem.stat(deps.path))?.isDirectory === false) return
  if (!(await isMarkedForArchiving(deps.fileSystem, deps.path))) await checkIdentity(deps)
}

async function checkIdentity(deps: DataDirectoryDeps): Promise<void> {
  const { fileSystem, path } = deps
  if (deps.isMigrating !== true && (await fileSystem.stat(`${path}/${MIGRATION_MARKER}`)) !== undefined) {
    const remedy = 'let the migration finish, or repeat its command; to start without the data, empty the directory'
    throw storeErrors.create('STORE_MIGRATION_INCOMPLETE', `the migration into ${path} is incomplete: ${remedy}`)
  }
  const identity = await peekIdentity(fileSystem, path)
  if (identity !== undefined) return void decodeIdentity(identity, deps)
  const hardState = await SlotFile.peek(fileSystem, `${path}/hard-state`).catch((error: unknown) => {
    throw withRemedy(error, directoriesOf(deps))
  })
  await rejectOwnerlessData(deps, hardState !== undefined && field(JSON.parse(hardState.toString()), 'term') !== 0)
}

function peekIdentity(fileSystem: FileSystem, path: string): Promise<Buffer | undefined> {
  return SlotFile.peek(fileSystem, `${path}/identity`).catch((error: unknown) => {
    throw withRemedy(error, [path])
  })
}

/**
 * Rejects a directory that has a term or log data but no identity, because initializing it would erase that data. An
 * interrupted initialization leaves neither.
 */
async function rejectOwnerlessData(deps: DataDirectoryDeps, hasTerm: boolean): Promise<void> {
  const { fileSystem, path, segmentDirectory = `${path}/commitlog` } = deps
  if (!hasTerm && !(await hasLogData(fileSystem, segmentDirectory))) return
  const found = hasTerm ? `${path}/hard-state records a term` : `${segmentDirectory} contains a CommitLog`
  const problem = `${path}/identity is missing or empty, but ${found}; nothing was modified. Check storePathRootDir and storePathCommitLog`
  throw withRemedy(storeErrors.create('STORE_IDENTITY_MISSING', problem), directoriesOf(deps))
}

async function hasLogData(fileSystem: FileSystem, directory: string): Promise<boolean> {
  if ((await fileSystem.stat(directory))?.isDirectory !== true) return false
  for (const name of await fileSystem.readdir(directory)) {
    if (segmentOffset(name) !== undefined && ((await fileSystem.stat(`${directory}/${name}`))?.size ?? 0) > 0) {
      return true
    }
  }
  return false
}

function field(fields: unknown, name: string): unknown {
  return typeof fields === 'object' && fields !== null ? Reflect.get(fields, name) : undefined
}

function wrongOwnerError(path: string, kind: string, actual: string, expected: string): Error {
  return storeErrors.create('STORE_WRONG_OWNER', `${path} belongs to ${kind} ${actual}, not to ${expected}`)
}

const isMarker = shape({ end: isPositionFields, crc: isCount, trust: maybe(isCount) })

/** A marker from before the last save of `trust` is that of an earlier shutdown, and must not excuse a power loss. */
function decodeMarker(bytes: Buffer, trustSequence: number): LogPosition | undefined {
  try {
    const fields: unknown = JSON.parse(bytes.toString())
    if (!isMarker(fields) || crc32(JSON.stringify(fields.end)) !== fields.crc) return undefined
    return (fields.trust ?? 0) >= trustSequence ? positionOf(fields.end) : undefined
  } catch {
    // A torn marker counts as missing.
    return undefined
  }
}
